// The fields for a pipeline's protected columns.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { protectionOf, withoutProtection, withProtection } from './pipeline-draft.ts'
import { selectedTables, type Form } from './pipeline-fields.tsx'
import { choices, Picker } from './pipeline-inputs.tsx'
import { Problems } from './pipeline-parts.tsx'
import { texts } from './texts.ts'

export function ProtectFields(form: Form): JSX.Element {
  const t = texts.value.pipeline
  const { draft, change } = form
  const names = selectedTables(form)
  const [table, setTable] = useState<string>() // undefined until the user asks for the choice
  const entries = draft.spec.protect ?? []
  const columns = form.tables.find((x) => x.table === table)?.value_columns ?? []
  const offered = new Map(columns.map((column) => [protectionOf(table ?? '', column), column]))
  const toggle = (entry: string, on: boolean): void =>
    change(on ? withProtection(draft, table ?? '', offered.get(entry) ?? '') : withoutProtection(draft, entry))
  return (
    <fieldset>
      <legend>{t.protect.title}</legend>
      <p class="soft">{t.protect.effect}</p>
      <Problems list={form.issues.filter((issue) => issue.path.startsWith('protect'))} placed />
      {table !== undefined && (
        <Picker
          label={t.protect.table}
          hint={t.protect.hint}
          value={table}
          options={choices(t.choose, names)}
          set={setTable}
        />
      )}
      {[...entries.filter((entry) => !offered.has(entry)), ...offered.keys()].map((entry) => (
        <label key={entry}>
          <input
            type="checkbox"
            checked={entries.includes(entry)}
            onChange={(e) => toggle(entry, e.currentTarget.checked)}
          />{' '}
          {entry}
        </label>
      ))}
      {table === undefined && (
        <div class="actions">
          <button type="button" onClick={() => setTable(names.length === 1 ? names[0] : '')}>
            {t.protect.add}
          </button>
        </div>
      )}
    </fieldset>
  )
}
