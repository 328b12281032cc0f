// The fields of the form "New pipeline".

import type { InputHTMLAttributes, JSX } from 'preact'
import { useId, useState } from 'preact/hooks'
import type { PlannedTable } from './api-pipelines.ts'
import { get, own, type Fn } from './api.ts'
import { number, useAnswer } from './parts.tsx'
import type { Draft, Server, Step, System } from './pipeline-draft.ts'
import { texts } from './texts.ts'

interface Field {
  label: string
  value: string
  set: (value: string) => void
}

export function Input(p: Field & { hint?: string; attributes?: InputHTMLAttributes<HTMLInputElement> }): JSX.Element {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{p.label}</label>
      <input
        id={id}
        value={p.value}
        onInput={(e) => p.set(e.currentTarget.value)}
        aria-describedby={p.hint && `${id}-hint`}
        autocomplete="off"
        spellcheck={false}
        {...p.attributes}
      />
      {p.hint && (
        <p id={`${id}-hint`} class="soft">
          {p.hint}
        </p>
      )}
    </div>
  )
}

/** Picker chooses one of the options, which are pairs of value and label. */
export function Picker(p: Field & { options: [string, string][]; required?: boolean }): JSX.Element {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{p.label}</label>
      <select id={id} value={p.value} required={p.required} onChange={(e) => p.set(e.currentTarget.value)}>
        {p.options.map(([value, label]) => (
          <option key={value} value={value}>
            {label}
          </option>
        ))}
      </select>
    </div>
  )
}

export function ServerFields(p: { systems: System[]; server: Server; set: (server: Server) => void }): JSX.Element {
  const t = texts.value.pipeline
  const { server, systems } = p
  const { scheme, example, help, port, whole_url } = server.system
  const field = (key: Exclude<keyof Server, 'system'>): Field => ({
    label: t.server[key],
    value: server[key],
    set: (value) => p.set({ ...server, [key]: value }),
  })
  return (
    <>
      <Picker
        label={t.server.system}
        value={scheme}
        options={systems.map((s) => [s.scheme, s.label])}
        set={(chosen) => p.set({ ...server, system: systems.find((s) => s.scheme === chosen) ?? server.system })}
      />
      {whole_url ? (
        <Input {...field('url')} hint={`${t.example(example)} ${help}`} attributes={{ required: true }} />
      ) : (
        <div class="pairs">
          <Input {...field('host')} attributes={{ required: true, placeholder: 'db.example.com' }} />
          <Input {...field('port')} attributes={{ placeholder: port, inputMode: 'numeric' }} />
          <Input {...field('user')} />
          <Input
            {...field('password')}
            hint={t.passwordHint}
            attributes={{ type: 'password', autocomplete: 'new-password' }}
          />
          <Input {...field('database')} attributes={{ required: true }} />
          <Input {...field('options')} hint={help} />
        </div>
      )}
    </>
  )
}

export interface Stage {
  draft: Draft
  tables: PlannedTable[]
  change: (part: Partial<Draft>) => void
}

export function TableFields({ draft, tables, change }: Stage): JSX.Element {
  const t = texts.value.pipeline
  const [words, setWords] = useState('')
  const shown = tables.filter(({ table }) => table.toLowerCase().includes(words.toLowerCase()))
  const select = (some: PlannedTable[], on: boolean): void => {
    const skipped = new Set(draft.skipped)
    for (const { table } of some) skipped[on ? 'delete' : 'add'](table)
    change({ skipped })
  }
  return (
    <>
      <div class="actions">
        <input
          type="search"
          aria-label={t.findTable}
          placeholder={t.findTable}
          onInput={(e) => setWords(e.currentTarget.value)}
        />
        <button type="button" onClick={() => select(shown, true)}>
          {t.selectAll}
        </button>
        <button type="button" onClick={() => select(shown, false)}>
          {t.selectNone}
        </button>
        <span class="soft">{t.selected(tables.filter((x) => !draft.skipped.has(x.table)).length, tables.length)}</span>
      </div>
      <div class="tables">
        <ul>
          {shown.map((x) => (
            <li key={x.table}>
              <label>
                <input
                  type="checkbox"
                  checked={!draft.skipped.has(x.table)}
                  onChange={(e) => select([x], e.currentTarget.checked)}
                />{' '}
                {x.table}
              </label>
              {x.rows >= 0 && <span class="soft">{t.aboutRows(number(x.rows))}</span>}
            </li>
          ))}
        </ul>
      </div>
      <label>
        <input
          type="checkbox"
          checked={draft.newTables}
          onChange={(e) => change({ newTables: e.currentTarget.checked })}
        />{' '}
        {t.newTables}
      </label>
    </>
  )
}

const choices = (none: string, names: string[] = []): [string, string][] =>
  ['', ...names].map((name) => [name, name || none])

export function StepFields({ draft, tables, change }: Stage): JSX.Element {
  const t = texts.value.pipeline
  const functions = useAnswer(() => get<Fn[]>(`${own}/functions`), 'functions').answer?.map((f) => f.name)
  const names = tables.map((x) => x.table).filter((name) => !draft.skipped.has(name))
  const fields = (step: Step, i: number): JSX.Element => {
    const edit = (part: Partial<Step>): void =>
      change({ steps: draft.steps.map((s) => (s === step ? { ...s, ...part } : s)) })
    const value = { value: step.value, set: (value: string) => edit({ value }) }
    const ofColumn = step.kind === 'mask' || step.kind === 'omit'
    const columns = tables.find((x) => x.table === step.table)?.value_columns
    return (
      <fieldset key={i}>
        <legend>{`${i + 1}. ${t.stepKinds[step.kind]}`}</legend>
        <div class="pairs">
          <Picker
            label={t.table}
            value={step.table}
            required={ofColumn}
            options={choices(ofColumn ? t.choose : t.allTables, names)}
            set={(table) => edit({ table, value: ofColumn ? '' : step.value })}
          />
          {ofColumn && <Picker {...value} required label={t.column} options={choices(t.choose, columns)} />}
          {step.kind === 'function' && (
            <Picker {...value} required label={t.function} options={choices(t.choose, functions)} />
          )}
          {step.kind === 'mapping' && (
            <Input {...value} label={t.expression} hint={t.expressionHint} attributes={{ required: true }} />
          )}
        </div>
        <div>
          <button type="button" class="small" onClick={() => change({ steps: draft.steps.filter((s) => s !== step) })}>
            {t.removeStep}
          </button>
        </div>
      </fieldset>
    )
  }
  return (
    <>
      {draft.steps.map(fields)}
      <div class="actions">
        {(['mask', 'omit', 'mapping', 'function'] as const).map((kind) => (
          <button
            key={kind}
            type="button"
            onClick={() => change({ steps: [...draft.steps, { kind, table: '', value: '' }] })}
          >
            {t.stepKinds[kind]}
          </button>
        ))}
      </div>
    </>
  )
}
