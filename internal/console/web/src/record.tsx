// One record: a line that says what it is about, and all of it when it is opened.

import type { ComponentChildren, JSX } from 'preact'
import type { Cell, FieldValue, RowChange, TopicRecord } from './api-records.ts'
import { pretty } from './json.ts'
import { Badge } from './parts.tsx'
import { refine, route } from './route.ts'
import { Said } from './said.tsx'
import { language, texts } from './texts.ts'

/** place names a record as people and the command line do. */
export const place = (r: { partition: number; offset: number }): string => `${r.partition}@${r.offset}`

export function Value({ cell }: { cell?: Cell }): JSX.Element {
  const t = texts.value
  if (!cell) return <span class="soft">–</span>
  if (cell.null) return <span class="soft">null</span>
  if (cell.text === '') return <span class="soft">{t.emptyText}</span>
  return (
    <>
      {cell.text}
      {cell.bytes ? <span class="soft"> … ({t.bytes(cell.bytes)})</span> : null}
    </>
  )
}

/** short is a value in a few words. */
const short = (cell?: Cell): string => {
  const text = !cell || cell.null ? 'null' : cell.text
  return text.length > 40 ? `${text.slice(0, 39)}…` : text
}

/** summary says what a row is about: of an update what has changed, of others the first fields. */
function summary(row: RowChange): ComponentChildren {
  if (row.sql) return row.sql
  const changed = row.fields.filter((f) => f.changed)
  return (changed.length > 0 ? changed : row.fields).slice(0, 4).map((f) => (
    <span key={f.name} class="pair">
      <span class="soft">{f.name}</span>{' '}
      {f.changed ? `${short(f.before)} → ${short(f.after)}` : short(f.after ?? f.before)}
    </span>
  ))
}

export const exactTime = (ms: number): string =>
  new Date(ms).toLocaleString(language.value, { dateStyle: 'short', timeStyle: 'medium', hourCycle: 'h23' })

interface RecordProps {
  record: TopicRecord
  open?: boolean
  toggled?: (open: boolean) => void
  /** before stands in front of the line. */
  before?: ComponentChildren
}

function Record({ record: r, open, toggled, before }: RecordProps): JSX.Element {
  const t = texts.value
  const row = r.rows[0]
  const problem = r.failure?.reason.split('\n')[0] || r.error
  return (
    <details class="record" open={open} onToggle={(e) => toggled?.(e.currentTarget.open)}>
      <summary>
        {before}
        <time dateTime={new Date(r.timestamp_ms).toISOString()}>{exactTime(r.timestamp_ms)}</time>
        <code class="key">{r.key.null ? t.noKey : short(r.key)}</code>
        {row?.op ? (
          <Badge text={t.operations[row.op] ?? row.op} />
        ) : r.format === 'null' ? (
          <Badge text={t.tombstone} />
        ) : null}
        <span class="about">{problem ? <Said text={problem} /> : row && summary(row)}</span>
        {r.rows.length > 1 && <span class="soft">{t.moreRows(r.rows.length - 1)}</span>}
      </summary>
      <Whole record={r} />
    </details>
  )
}

/** ListedRecord is a record in a list. The address says which one is open. */
export function ListedRecord({ record, id = place(record), before }: RecordProps & { id?: string }): JSX.Element {
  const at = (): string | null => route.value.query.get('at')
  const toggled = (open: boolean): void => {
    if (open || at() === id) refine({ at: open ? id : '' })
  }
  return <Record record={record} before={before} open={at() === id} toggled={toggled} />
}

/** Whole shows everything of a record: decoded, and as it is beside it. */
export function Whole({ record: r }: { record: TopicRecord }): JSX.Element {
  const t = texts.value
  return (
    <div class="whole">
      <div>
        {r.failure && (
          <p class="cause">
            <Said text={r.failure.reason} /> {r.failure.replayed && <Badge text={t.replayed} />}
          </p>
        )}
        {r.error && (
          <p class="cause" lang="en">
            {r.error}
          </p>
        )}
        {r.rows.map((row, i) => (
          <Row key={i} row={row} />
        ))}
        {r.format === 'null' && <p>{t.tombstoneText}</p>}
      </div>
      <div>
        <dl class="details short">
          <div>
            <dt>{t.place}</dt>
            <dd>
              {r.topic} {place(r)}
            </dd>
          </div>
          <div>
            <dt>{t.key}</dt>
            <dd>
              <Value cell={r.key} />
            </dd>
          </div>
          <div>
            <dt>{t.format}</dt>
            <dd>
              {r.format}, {t.bytes(r.size)}
            </dd>
          </div>
          {r.headers.map((h, i) => (
            <div key={i}>
              <dt>{h.name}</dt>
              <dd>
                <Value cell={h.value} />
              </dd>
            </div>
          ))}
        </dl>
        {!r.raw.null && (
          <pre class="raw" tabIndex={0} aria-label={t.raw}>
            {pretty(r.raw.text)}
            {r.raw.bytes ? ` … (${t.bytes(r.raw.bytes)})` : ''}
          </pre>
        )}
      </div>
    </div>
  )
}

/** Row shows the fields of a row, before and after where it has changed. */
function Row({ row }: { row: RowChange }): JSX.Element {
  const t = texts.value
  const both = row.fields.some((f) => f.before) && row.fields.some((f) => f.after)
  const columns = both ? [t.before, t.after] : [row.op === 'delete' ? t.before : t.value]
  return (
    <>
      {(row.table || row.sql) && (
        <p class="soft">
          {t.operations[row.op] ?? row.op} {row.table} {row.sql && <code>{row.sql}</code>}
        </p>
      )}
      {row.fields.length > 0 && (
        <Fields
          label={row.table ?? t.value}
          columns={columns}
          rows={row.fields.map((f) => ({
            field: f,
            cells: both ? [f.before, f.after] : [f.after ?? f.before],
            marked: !!f.changed,
          }))}
        />
      )}
    </>
  )
}

export interface Line {
  field: FieldValue
  cells: (Cell | undefined)[]
  marked: boolean
}

/** Fields puts values side by side; what differs is marked, for eyes and for readers. */
export function Fields(p: { label: string; columns: ComponentChildren[]; rows: Line[] }): JSX.Element {
  const t = texts.value
  return (
    <div class="scroll" role="region" aria-label={p.label} tabIndex={0}>
      <table class="fields" style={{ '--columns': p.columns.length }}>
        <thead>
          <tr>
            <th scope="col">{t.field}</th>
            {p.columns.map((column, i) => (
              <th key={i} scope="col">
                {column}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {p.rows.map((row) => (
            <tr key={row.field.name} class={row.marked ? 'marked' : ''}>
              <th scope="row" title={row.field.type}>
                {row.field.name}
                {row.field.key && <span class="soft"> {t.keyColumn}</span>}
                {row.marked && <span class="hidden"> ({t.differs})</span>}
              </th>
              {row.cells.map((cell, i) => (
                <td key={i}>
                  <Value cell={cell} />
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
