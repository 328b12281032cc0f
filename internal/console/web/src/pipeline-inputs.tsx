// The controls of the form for a pipeline. Each shows the problems of its field.

import type { ComponentChildren, InputHTMLAttributes, JSX } from 'preact'
import { useId } from 'preact/hooks'
import type { Config } from './api.ts'
import { literal } from './patterns.ts'
import { hidden } from './pipeline-address.ts'
import type { Issue } from './pipeline-draft.ts'
import { Problems } from './pipeline-parts.tsx'
import { texts } from './texts.ts'

export interface Field {
  label: string
  value: string
  set: (value: string) => void
  hint?: string
  /** help is a hint that the node has written, in English. */
  help?: string
  issues?: Issue[]
}

/** issuesUnder sorts the issues of one source, step or target: at has those of a field, and rest all others. */
export function issuesUnder(
  all: Issue[],
  path: string,
  fields: string[],
): { at: (field: string) => Issue[]; rest: Issue[] } {
  const own = all.filter((issue) => `${issue.path}.`.startsWith(`${path}.`))
  const at = (field: string): Issue[] => own.filter((issue) => issue.path === `${path}.${field}`)
  const shown = fields.flatMap(at)
  return { at, rest: own.filter((issue) => !shown.includes(issue)) }
}

interface Control {
  id: string
  'aria-describedby'?: string
  'aria-invalid'?: boolean
}

function Labelled(p: Field & { children: (control: Control) => ComponentChildren }): JSX.Element {
  const id = useId()
  const invalid = p.issues?.some((issue) => issue.severity === 'error') || undefined
  return (
    <div class="field">
      <label for={id}>{p.label}</label>
      {p.children({ id, 'aria-describedby': `${id}-hint`, 'aria-invalid': invalid })}
      <div id={`${id}-hint`}>
        <Problems list={p.issues ?? []} placed />
        {p.help && (
          <p class="soft" lang="en">
            {p.help}
          </p>
        )}
        {p.hint && <p class="soft">{p.hint}</p>}
      </div>
    </div>
  )
}

export function Input(p: Field & { attributes?: InputHTMLAttributes<HTMLInputElement> }): JSX.Element {
  return (
    <Labelled {...p}>
      {(control) => (
        <input
          {...control}
          value={p.value}
          onInput={(e) => p.set(e.currentTarget.value)}
          autocomplete="off"
          spellcheck={false}
          {...p.attributes}
        />
      )}
    </Labelled>
  )
}

/** Secret is empty while it keeps a stored secret. */
export function Secret(p: Field & { stored: boolean; required?: boolean }): JSX.Element {
  return (
    <Input
      {...p}
      value={p.value === hidden ? '' : p.value}
      set={(value) => p.set(value === '' && p.stored ? hidden : value)}
      attributes={{
        type: 'password',
        autocomplete: 'new-password',
        required: p.required,
        placeholder: p.stored && !p.required ? texts.value.pipeline.unchanged : undefined,
      }}
    />
  )
}

/** Code is for values that can have several lines. */
export function Code(p: Field & { required?: boolean }): JSX.Element {
  return (
    <Labelled {...p}>
      {(control) => (
        <textarea
          {...control}
          rows={Math.min(8, p.value.split('\n').length)}
          required={p.required}
          spellcheck={false}
          value={p.value}
          onInput={(e) => p.set(e.currentTarget.value)}
        />
      )}
    </Labelled>
  )
}

/** Picker chooses one of the options, which are pairs of value and label. It always offers the present value. */
export function Picker(p: Field & { options: [string, string][]; required?: boolean }): JSX.Element {
  const options = p.options.some(([value]) => value === p.value) ? p.options : [...p.options, [p.value, p.value]]
  return (
    <Labelled {...p}>
      {(control) => (
        <select {...control} value={p.value} required={p.required} onChange={(e) => p.set(e.currentTarget.value)}>
          {options.map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      )}
    </Labelled>
  )
}

export const choices = (none: string, names: string[] = []): [string, string][] =>
  ['', ...names].map((name) => [name, name || none])

/** TablesPicker limits a step or target to some tables. Without a choice, it has all. */
export function TablesPicker(p: { names: string[]; value?: string[]; set: (value?: string[]) => void }): JSX.Element {
  const t = texts.value.pipeline
  const chosen = p.value ?? []
  const toggle = (pattern: string, on: boolean): void => {
    const next = on ? [...chosen, pattern] : chosen.filter((other) => other !== pattern)
    p.set(next.length ? next : undefined)
  }
  return (
    <details class="tables">
      <summary>{t.tablesOf(chosen.join(texts.value.comma) || t.all)}</summary>
      <ul>
        {[...new Set([...p.names.map(literal), ...chosen])].map((pattern) => (
          <li key={pattern}>
            <label>
              <input
                type="checkbox"
                checked={chosen.includes(pattern)}
                onChange={(e) => toggle(pattern, e.currentTarget.checked)}
              />{' '}
              {pattern}
            </label>
          </li>
        ))}
      </ul>
    </details>
  )
}

/** ConfigFields edit the connector's keys that a pipeline's file has set, because some of them are logins. */
export function ConfigFields(p: {
  config?: Config
  stored?: Config
  /** except has the keys with fields of their own. */
  except?: readonly string[]
  set: (config: Config) => void
}): JSX.Element | null {
  const { config } = p
  const entries = Object.entries(config ?? {}).filter(([key]) => !p.except?.includes(key))
  if (!entries.length) return null
  return (
    <div class="pairs">
      {entries.map(([key, value]) => {
        const field = { label: key, value, set: (next: string) => p.set({ ...config, [key]: next }) }
        return p.stored?.[key] === hidden ? <Secret key={key} {...field} stored /> : <Code key={key} {...field} />
      })}
    </div>
  )
}
