// Follows one row to all targets of a pipeline.

import type { JSX, TargetedSubmitEvent } from 'preact'
import { pipelinePath } from './api-pipelines.ts'
import type { Status } from './api-status.ts'
import type { Delivery, TracedChange, TracedRow, Verdict } from './api-trace.ts'
import { get } from './api.ts'
import { Ago, Answered, Badge, Table, useAnswer } from './parts.tsx'
import { distinct } from './problem-groups.ts'
import { route, to } from './route.ts'
import { language, texts } from './texts.ts'

type Outcome = Verdict['state'] | Delivery['outcome']

const badges: Partial<Record<Outcome, string>> = {
  delivered: 'running',
  rejected: 'failed',
  retrying: 'retrying',
  skipped: 'flawed',
  waiting: 'late',
}

export function OutcomeBadge({ of }: { of: Outcome }): JSX.Element {
  return <Badge state={badges[of] ?? 'stopped'} text={texts.value.pipeline.trace.states[of]} />
}

/** traceAddress is the address of a row's trace. */
export const traceAddress = (pipeline: string, table: string, key: string): string =>
  to(['pipelines', pipeline, 'trace'], { table, key })

export function Trace({ status }: { status: Status }): JSX.Element {
  const t = texts.value.pipeline
  const { query, visit } = route.value
  const [table, key] = [query.get('table') ?? '', query.get('key') ?? '']
  const submit = (event: TargetedSubmitEvent<HTMLFormElement>): void => {
    event.preventDefault()
    const given = new FormData(event.currentTarget)
    const address = traceAddress(status.name, String(given.get('table')).trim(), String(given.get('key')).trim())
    if (location.hash === address) dispatchEvent(new HashChangeEvent('hashchange'))
    else location.hash = address
  }
  return (
    <>
      <p>{t.trace.text}</p>
      <form key={visit} class="trace" onSubmit={submit}>
        <label>
          {t.table}
          <input name="table" list="traced-tables" defaultValue={table} required />
        </label>
        <datalist id="traced-tables">
          {distinct(status.tables.map((x) => x.table)).map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
        <label>
          {texts.value.key}
          <input name="key" defaultValue={key} placeholder={t.trace.keyHint} required />
        </label>
        <button class="primary">{t.trace.run}</button>
      </form>
      {table && key && <Result pipeline={status.name} table={table} rowKey={key} visit={visit} />}
    </>
  )
}

/** Result asks once for each visit, because a trace searches a topic. */
function Result(p: { pipeline: string; table: string; rowKey: string; visit: number }): JSX.Element {
  const path = pipelinePath(p.pipeline, `/trace?${new URLSearchParams({ table: p.table, key: p.rowKey })}`)
  const trace = useAnswer((signal) => get<{ rows: TracedRow[] }>(path, signal), `${path} ${p.visit}`)
  return (
    <Answered of={trace}>
      {({ rows }) => rows.map((row) => <Row key={`${row.source} ${row.table}`} row={row} alone={rows.length === 1} />)}
    </Answered>
  )
}

function Row({ row, alone }: { row: TracedRow; alone: boolean }): JSX.Element {
  const t = texts.value.pipeline.trace
  const title = [!alone && row.source, row.table, row.key].filter(Boolean).join(' · ')
  const since = row.search?.since_unix_ms
  return (
    <section>
      <h2>{title}</h2>
      <p>{t.atSource[row.at_source]}</p>
      <Table
        label={title}
        rows={row.targets}
        id={(x) => x.target}
        columns={[
          { name: t.target, show: (x) => <strong>{x.target}</strong> },
          { name: t.result, show: (x) => <OutcomeBadge of={x.state} /> },
          { name: t.reason, wide: true, show: (x) => <span lang="en">{x.reason}</span> },
        ]}
      />
      <h3>{t.changes}</h3>
      {row.changes.length > 0 ? <Changes row={row} label={`${t.changes}: ${title}`} /> : <p>{t.noChanges}</p>}
      {since && <p class="soft">{t.searchedSince(new Date(since).toLocaleString(language.value))}</p>}
      {row.notes?.map((note) => (
        <p key={note} class="soft" lang="en">
          {note}
        </p>
      ))}
    </section>
  )
}

/** Changes lists the newest first. */
function Changes({ row, label }: { row: TracedRow; label: string }): JSX.Element {
  const t = texts.value.pipeline.trace
  const describe = (c: TracedChange): string =>
    [t.ops[c.op], t.origins[c.origin], c.columns?.join(', ')].filter(Boolean).join(' · ')
  const verdictOf = (target: string) => (c: TracedChange) => {
    const verdict = c.targets.find((x) => x.target === target)
    return (
      verdict && (
        <span title={verdict.reason}>
          <OutcomeBadge of={verdict.state} />
        </span>
      )
    )
  }
  return (
    <Table
      label={label}
      rows={[...row.changes].reverse()}
      id={(c) => `${c.topic} ${c.offset} ${c.op}`}
      columns={[
        { name: t.time, show: (c) => <Ago at={c.at_unix_ms} /> },
        { name: t.change, wide: true, show: describe },
        ...row.targets.map(({ target }) => ({ name: target, show: verdictOf(target) })),
      ]}
    />
  )
}
