// A look into a source before its connector exists: its tables, and the first events that it would write.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { ask, exchange, own, type Config, type Preview, type SourceTable } from './api.ts'
import { parseExactly } from './json.ts'
import { number, Problem } from './parts.tsx'
import { texts } from './texts.ts'

/** lists are the keys that name a source's tables. */
export const tableList = 'table.include.list'

/** pattern is a table's name as a regular expression, which is what the lists have. */
const pattern = (table: SourceTable): string => `${table.schema}.${table.name}`.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')

/** Tables lets people pick what is captured. */
export function Tables({ config, pick }: { config: Config; pick: (list: string) => void }): JSX.Element {
  const t = texts.value
  const [state, set] = useState<{ tables?: SourceTable[]; error?: string; busy?: boolean }>({})
  const [search, find] = useState('')
  const list = (config[tableList] ?? '').split(',').filter(Boolean)
  const load = (): void => {
    set({ busy: true })
    ask<{ tables: SourceTable[] }>('POST', `${own}/tables`, config).then(
      ({ tables }) => set({ tables }),
      (error: Error) => set({ error: error.message }),
    )
  }
  const shown = state.tables?.filter((table) =>
    `${table.schema}.${table.name}`.toLowerCase().includes(search.toLowerCase()),
  )
  return (
    <div class="tables">
      <button type="button" class="small" disabled={state.busy} onClick={load}>
        {state.busy ? t.loading : t.pickTables}
      </button>
      {state.error && <Problem text={state.error} />}
      {state.tables && (state.tables.length > 12 || search) && (
        <input
          type="search"
          aria-label={t.searchTables}
          placeholder={t.searchTables}
          value={search}
          onInput={(e) => find(e.currentTarget.value)}
        />
      )}
      {state.tables?.length === 0 && <p>{t.noTables}</p>}
      {shown && shown.length > 0 && (
        <ul>
          {shown.slice(0, 500).map((table) => {
            const name = pattern(table)
            return (
              <li key={name}>
                <label>
                  <input
                    type="checkbox"
                    checked={
                      list.includes(name) ||
                      (list.length > 0 && table.captured && list.includes(`${table.schema}.${table.name}`))
                    }
                    onChange={(e) =>
                      pick(
                        (e.currentTarget.checked
                          ? [...list, name]
                          : list.filter((item) => item !== name && item !== `${table.schema}.${table.name}`)
                        ).join(','),
                      )
                    }
                  />{' '}
                  {table.schema}.{table.name}
                </label>
                {table.rows >= 0 && <span class="soft">{t.about(number(table.rows))}</span>}
              </li>
            )
          })}
        </ul>
      )}
    </div>
  )
}

/** Events shows the first events that the source would write. */
export function Events({ config, ready }: { config: Config; ready: boolean }): JSX.Element {
  const t = texts.value
  const [state, set] = useState<{ preview?: Preview; of?: Config; error?: string; busy?: boolean }>({})
  const look = (): void => {
    set({ busy: true })
    exchange('POST', `${own}/preview`, JSON.stringify(config)).then(
      (text) => set({ preview: parseExactly(text) as Preview, of: config }),
      (error: Error) => set({ error: error.message }),
    )
  }
  const { preview } = state
  return (
    <section class="preview" aria-busy={state.busy ?? false}>
      <div class="actions">
        <button type="button" disabled={!ready || state.busy} onClick={look}>
          {state.busy ? t.loading : t.firstEvents}
        </button>
        <span class="soft">{t.firstEventsText}</span>
      </div>
      {state.error && <Problem text={state.error} />}
      {preview && state.of !== config && <p class="soft">{t.outdated}</p>}
      {preview?.remarks.map((remark) => (
        <p key={remark} class="soft" lang="en">
          {remark}
        </p>
      ))}
      {preview?.records.length === 0 && <p>{t.noEventsYet}</p>}
      <ol>
        {preview?.records.map((record, i) => (
          <li key={i}>
            <p>
              <strong>{record.topic}</strong> <code>{JSON.stringify(record.key)}</code>
            </p>
            <pre tabIndex={0}>{JSON.stringify(record.value, null, 2)}</pre>
          </li>
        ))}
      </ol>
    </section>
  )
}
