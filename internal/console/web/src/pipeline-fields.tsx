// The fields for a pipeline's sources, tables and targets.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { PlannedTable, System, Systems, TargetSpec } from './api-pipelines.ts'
import { number } from './parts.tsx'
import { literal, select, selector, type Selection } from './patterns.ts'
import { FileFields, MailFields, Password, ReadingFields, type PartProps } from './pipeline-address-fields.tsx'
import { hidden, isFiles, isMail, readingKeys, withEntry } from './pipeline-address.ts'
import {
  isFunction,
  newPart,
  notifies,
  purposesOf,
  readsOnlyFiles,
  schemeOf,
  sourceName,
  targetName,
  textKey,
  urlOf,
  type Draft,
  type Issue,
  type Login,
  type Part,
} from './pipeline-draft.ts'
import { FunctionPicker } from './pipeline-function-picker.tsx'
import { InferredTable } from './pipeline-inferred.tsx'
import { Code, ConfigFields, Input, issuesUnder, Picker, TablesPicker } from './pipeline-inputs.tsx'
import { Problems } from './pipeline-parts.tsx'
import { formTexts } from './texts-form.ts'
import { texts } from './texts.ts'

/** Form is what each stage of the form gets. */
export interface Form {
  draft: Draft
  change: (part: Partial<Draft>) => void
  issues: Issue[]
  systems: Systems
  /** tables are all that the sources have. */
  tables: PlannedTable[]
  /** survey checks the sources as they are now. */
  survey: () => Promise<Issue[]>
}

export const selectedTables = ({ draft, tables }: Form): string[] =>
  [...new Set(tables.map((x) => x.table))].filter(selector(draft.spec))

export const replaced = <T,>(list: T[], at: number, entry: T): T[] => list.map((old, i) => (i === at ? entry : old))

function SystemPicker({ part, set, systems }: PartProps & { systems: System[] }): JSX.Element | null {
  if (part.stored) return null // another system is another source or target
  return (
    <Picker
      label={texts.value.pipeline.server.system}
      value={part.system?.scheme ?? ''}
      options={systems.map((s) => [s.scheme, formTexts.value.systems[s.scheme] ?? s.label])}
      set={(chosen) => systems.filter((s) => s.scheme === chosen).forEach((s) => set(newPart(s, part)))}
    />
  )
}

function AddressFields({ part, set, role }: PartProps & { role: 'source' | 'target' }): JSX.Element | null {
  const t = texts.value.pipeline
  const { spec, login, address, system, stored } = part
  if (address && isMail(address)) return <MailFields part={part} set={set} address={address} />
  if (address) return <FileFields part={part} set={set} address={address} role={role} />
  if (spec.url === undefined) return null
  if (!login) {
    return (
      <Input
        label={t.server.url}
        value={spec.url}
        set={(url) => set({ ...part, spec: { ...spec, url } })}
        hint={spec.url.includes(hidden) ? t.hiddenHint : system && t.example(system.example)}
        help={system?.help}
        attributes={{ required: true }}
      />
    )
  }
  const field = (key: keyof Login) => ({
    label: t.server[key],
    value: login[key],
    set: (value: string): void => {
      const next = { ...login, [key]: value }
      const url = urlOf(schemeOf(spec.url), next)
      set({ ...part, login: next, spec: { ...spec, url: url === `${stored?.url}/` ? stored?.url : url } })
    },
  })
  const helpAt = /\bport\b/.test(system?.help ?? '') ? 'port' : 'options'
  const help = (key: keyof Login) => (key === helpAt ? system?.help : undefined)
  return (
    <div class="pairs">
      <Input {...field('host')} attributes={{ required: !stored, placeholder: 'db.example.com' }} />
      <Input {...field('port')} help={help('port')} attributes={{ placeholder: system?.port, inputMode: 'numeric' }} />
      <Input {...field('user')} />
      <Password {...field('password')} part={part} />
      <Input {...field('database')} attributes={{ required: !stored }} />
      <Input {...field('options')} help={help('options')} />
    </div>
  )
}

export function SourceFields({ draft, change, issues, systems }: Form): JSX.Element {
  const t = texts.value.pipeline
  const named = issues.filter((issue) => issue.path === 'pipeline')
  return (
    <>
      {draft.sources[0]?.stored ? (
        <Problems list={named} placed />
      ) : (
        <Input
          label={t.name}
          hint={t.nameHint}
          value={draft.spec.pipeline}
          set={(pipeline) => change({ spec: { ...draft.spec, pipeline } })}
          issues={named}
          attributes={{ required: true }}
        />
      )}
      {draft.sources.map((part, i) => {
        const set = (next: Part): void => change({ sources: replaced(draft.sources, i, next) })
        // A choice of tables does not fit another system.
        const replace = (next: Part): void =>
          change({ sources: [next], spec: { ...draft.spec, tables: undefined, exclude: undefined } })
        const { rest } = issuesUnder(issues, `sources[${i}]`, [])
        const files = isFiles(part.address)
        return (
          <fieldset key={i}>
            <legend>{part.stored ? `${sourceName(part.spec)} · ${part.system?.label ?? ''}` : t.stages.source}</legend>
            <Problems list={rest} placed />
            <SystemPicker part={part} set={replace} systems={systems.sources} />
            <AddressFields part={part} set={set} role="source" />
            {files && <ReadingFields part={part} set={set} open={rest.length > 0} />}
            <ConfigFields
              config={part.spec.config}
              stored={part.stored?.config}
              except={files ? readingKeys : undefined}
              set={(config) => set({ ...part, spec: { ...part.spec, config } })}
            />
          </fieldset>
        )
      })}
    </>
  )
}

const isOfSource = ({ path }: Issue, index: number): boolean =>
  path === `files[${index}]` || path.startsWith(`sources[${index}]`)

export function TableFields(form: Form): JSX.Element {
  const { draft, change, issues } = form
  return (
    <>
      <Problems list={issues.filter((issue) => !issue.path.startsWith('files'))} placed />
      {draft.sources.map(
        (part, i) =>
          isFiles(part.address) && (
            <InferredTable
              key={i}
              pipeline={draft.spec.pipeline}
              part={part}
              set={(next) => change({ sources: replaced(draft.sources, i, next) })}
              issues={issues.filter((issue) => issue.path === `files[${i}]`)}
              survey={async () => (await form.survey()).filter((issue) => isOfSource(issue, i))}
            />
          ),
      )}
      {(!readsOnlyFiles(draft) || draft.spec.tables || draft.spec.exclude) && <TableChoice {...form} />}
    </>
  )
}

function TableChoice(form: Form): JSX.Element {
  const t = texts.value.pipeline
  const { draft, change } = form
  const [words, setWords] = useState('')
  const rows = new Map(form.tables.map((x) => [x.table, x.rows]))
  const shown = [...rows.keys()].filter((name) => name.toLowerCase().includes(words.toLowerCase()))
  const selected = new Set(selectedTables(form))
  const set = (selection: Selection): void => change({ spec: { ...draft.spec, ...selection } })
  const selectable = selector(select(draft.spec, shown, true))
  const copyNew = (on: boolean): void =>
    set(
      on
        ? select(
            { exclude: draft.spec.exclude, tables: undefined },
            [...rows.keys()].filter((x) => !selected.has(x)),
            false,
          )
        : { tables: [...selected].map(literal) },
    )
  return (
    <>
      <div class="actions">
        <input
          type="search"
          aria-label={t.findTable}
          placeholder={t.findTable}
          onInput={(e) => setWords(e.currentTarget.value)}
        />
        <button type="button" onClick={() => set(select(draft.spec, shown, true))}>
          {t.selectAll}
        </button>
        <button type="button" onClick={() => set(select(draft.spec, shown, false))}>
          {t.selectNone}
        </button>
        <span class="soft">{t.selected(selected.size, rows.size)}</span>
      </div>
      <div class="tables">
        <ul>
          {shown.map((name) => (
            <li key={name}>
              <label>
                <input
                  type="checkbox"
                  checked={selected.has(name)}
                  disabled={!selectable(name)}
                  onChange={(e) => set(select(draft.spec, [name], e.currentTarget.checked))}
                />{' '}
                {name}
              </label>
              {(rows.get(name) ?? -1) >= 0 && <span class="soft">{t.aboutRows(number(rows.get(name) ?? 0))}</span>}
            </li>
          ))}
        </ul>
      </div>
      <label>
        <input type="checkbox" checked={!draft.spec.tables} onChange={(e) => copyNew(e.currentTarget.checked)} />{' '}
        {t.newTables}
      </label>
      <details open={shown.some((name) => !selectable(name))}>
        <summary>{t.patterns}</summary>
        <div class="pairs">
          {(['tables', 'exclude'] as const).map((key) => (
            <Patterns
              key={key}
              label={t.patternLists[key]}
              value={draft.spec[key]}
              set={(list) => set({ [key]: list })}
            />
          ))}
        </div>
      </details>
    </>
  )
}

/** Patterns edits a list as lines. It keeps the typed text, because the list has no empty lines. */
function Patterns(p: { label: string; value?: string[]; set: (value?: string[]) => void }): JSX.Element {
  const [typed, setTyped] = useState('')
  const linesOf = (text: string): string[] => text.split('\n').filter(Boolean)
  const text = (p.value ?? []).join('\n')
  return (
    <Code
      label={p.label}
      hint={texts.value.pipeline.patternHint}
      value={linesOf(typed).join('\n') === text ? typed : text}
      set={(next) => {
        setTyped(next)
        p.set(linesOf(next).length ? linesOf(next) : undefined)
      }}
    />
  )
}

export function TargetFields(form: Form): JSX.Element {
  const t = texts.value.pipeline
  const { draft, change, systems } = form
  const add = (system: System, prefix: string): void => {
    const taken = draft.targets.map((x) => targetName(x.spec))
    let name = prefix
    for (let n = 2; taken.includes(name); n++) name = `${prefix}${n}`
    change({ targets: [...draft.targets, newPart(system, { spec: { name } })] })
  }
  const kinds = [
    ['copy', systems.targets[0]],
    ['notification', systems.targets.find((s) => s.scheme === 'slack')],
    ['mail', systems.targets.find((s) => s.scheme === 'smtp')],
    ['function', systems.targets.find(isFunction)],
  ] as const
  return (
    <>
      <Problems list={form.issues.filter((issue) => issue.path === 'targets')} placed />
      {draft.targets.map((part, i) => (
        <Target key={`${i} ${part.stored?.name}`} form={form} part={part} index={i} />
      ))}
      <div class="actions">
        {kinds.map(
          ([kind, system]) =>
            system && (
              <button key={kind} type="button" onClick={() => add(system, kind)}>
                {kind === 'mail' ? formTexts.value.mail.add : t.addTarget[kind]}
              </button>
            ),
        )}
      </div>
    </>
  )
}

function FunctionFields({ spec, edit }: { spec: TargetSpec; edit: (more: TargetSpec) => void }): JSX.Element {
  const origins = spec.origins ?? ['log']
  const loads = origins.includes('load')
  const setLoad = (on: boolean): void => {
    const next = on ? [...origins, 'load'] : origins.filter((origin) => origin !== 'load')
    edit({ origins: next.some((origin) => origin !== 'log') ? next : undefined })
  }
  return (
    <>
      <FunctionPicker value={spec.function ?? ''} set={(name) => edit({ function: name })} />
      <label>
        <input type="checkbox" checked={loads} onChange={(e) => setLoad(e.currentTarget.checked)} />{' '}
        {formTexts.value.existingRows}
      </label>
    </>
  )
}

function Target({ form, part, index }: { form: Form; part: Part; index: number }): JSX.Element {
  const t = texts.value.pipeline
  const { draft, change } = form
  const { spec, system, stored } = part
  const set = (next: Part): void => change({ targets: replaced(draft.targets, index, next) })
  const edit = (more: TargetSpec): void => set({ ...part, spec: { ...spec, ...more } })
  const named = !stored && draft.targets.length > 1
  const events = system?.events ?? !!spec.class
  const purposes = purposesOf(part)
  const fields = [named && 'name', events && 'when', purposes.length && 'for'].filter((x) => typeof x === 'string')
  const { at, rest } = issuesUnder(form.issues, `targets[${index}]`, fields)
  const field = (key: 'name' | 'when' | 'for' | 'shape' | 'on_drop' | 'on_existing', fallback = '') => ({
    label: t.targetFields[key],
    value: spec[key] ?? fallback,
    set: (value: string) => edit({ [key]: value || undefined }),
    issues: fields.includes(key) ? at(key) : [],
  })
  const setText = (text: string): void => edit({ config: withEntry(spec.config, textKey, text) })
  const dropPolicy = spec.for === 'application' ? 'drop' : 'keep'
  const offered = (labels: Record<string, string>, values: string[] = []): [string, string][] =>
    values.map((value) => [value, labels[value] ?? value])
  return (
    <fieldset>
      <legend>{targetName(spec) + (stored ? ` · ${system?.label ?? spec.class ?? ''}` : '')}</legend>
      <Problems list={rest} placed />
      <div class="pairs">
        <SystemPicker part={part} set={set} systems={form.systems.targets} />
        {named && <Input {...field('name')} attributes={{ placeholder: targetName() }} />}
      </div>
      <AddressFields part={part} set={set} role="target" />
      {spec.function !== undefined && <FunctionFields spec={spec} edit={edit} />}
      <div class="pairs">
        {purposes.length > 0 && <Picker {...field('for')} options={offered(t.purposes, ['', ...purposes])} />}
        {system?.shapes && (
          <>
            <Picker {...field('shape', 'mirror')} options={offered(t.shapes, system.shapes)} />
            <Picker {...field('on_drop', dropPolicy)} options={Object.entries(t.dropPolicies)} />
            <Picker {...field('on_existing', 'refuse')} options={Object.entries(t.existingPolicies)} />
          </>
        )}
      </div>
      {events && <Code {...field('when')} hint={t.whenHint} />}
      {notifies(system) && <Code label={t.text} hint={t.textHint} value={spec.config?.[textKey] ?? ''} set={setText} />}
      <ConfigFields
        config={spec.config}
        stored={stored?.config}
        except={notifies(system) ? [textKey] : undefined}
        set={(config) => edit({ config })}
      />
      <TablesPicker names={selectedTables(form)} value={spec.tables} set={(tables) => edit({ tables })} />
      {draft.targets.length > 1 && (
        <div>
          <button
            type="button"
            class="small"
            onClick={() => change({ targets: draft.targets.filter((x) => x !== part) })}
          >
            {t.removeTarget}
          </button>
        </div>
      )}
    </fieldset>
  )
}
