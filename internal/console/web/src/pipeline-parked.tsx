// The rows on which a step has failed, and the ways to release them.

import type { JSX } from 'preact'
import { pipelinePath, type ParkedRow } from './api-pipelines.ts'
import { ask } from './api.ts'
import { me } from './live.ts'
import { Paged } from './paged.tsx'
import { Ago, attempt, number, question, Table } from './parts.tsx'
import { sharedSteps, tablesOf, type ParkedGroup } from './problem-groups.ts'
import { Advice, ProblemLine } from './problem-line.tsx'
import { texts } from './texts.ts'

export function Parked(p: { name: string; group: ParkedGroup; changed: () => void }): JSX.Element {
  const t = texts.value.pipeline.parked
  const { target, rows, problems } = p.group
  const send = (action: string, row?: ParkedRow): Promise<void> =>
    ask('POST', pipelinePath(p.name, '/parked'), {
      action,
      target,
      table: row?.table,
      key: row?.whole_table ? undefined : row?.key,
    }).then(p.changed)
  const confirmSkip = (row?: ParkedRow): void => {
    question.value = {
      title: row ? `${t.skip} ${row.table} ${row.key}` : t.skipAll,
      text: t.skipText,
      detail: <Rows label={t.skip} rows={row ? [row] : rows} />,
      action: t.skip,
      danger: true,
      run: () => send('skip', row),
    }
  }
  const buttons = (row?: ParkedRow): JSX.Element => (
    <>
      <button class="small" onClick={() => void attempt(() => send('retry', row))}>
        {row ? t.retry : t.retryAll}
      </button>{' '}
      <button class="small" onClick={() => confirmSkip(row)}>
        {row ? t.skip : t.skipAll}
      </button>
    </>
  )
  const admin = me.value.role === 'admin'
  const only = rows.length === 1 ? rows[0] : undefined
  const tables = texts.value.pipeline.tableCount(number(tablesOf(rows).length))
  const title = [`${t.title} (${number(rows.length)})`, tables, target !== sharedSteps && target]
    .filter(Boolean)
    .join(' · ')
  return (
    <ProblemLine title={title} example={`${rows[0].step}: ${rows[0].cause}`} buttons={admin && buttons(only)}>
      <Rows label={title} rows={rows} buttons={admin && !only ? buttons : undefined} />
      <Advice of={problems} />
    </ProblemLine>
  )
}

function Rows(p: { label: string; rows: ParkedRow[]; buttons?: (row: ParkedRow) => JSX.Element }): JSX.Element {
  const t = texts.value.pipeline.parked
  return (
    <Paged list={p.rows} first={10}>
      {(shown) => (
        <Table
          label={p.label}
          rows={shown}
          id={(row) => JSON.stringify([row.step, row.table, row.key])}
          columns={[
            { name: texts.value.pipeline.table, long: true, show: (row) => row.table },
            { name: texts.value.key, wide: true, show: (row) => <code>{row.key}</code> },
            { name: t.cause, wide: true, show: (row) => <span lang="en">{`${row.step}: ${row.cause}`}</span> },
            { name: t.waiting, number: true, show: (row) => (row.whole_table ? t.wholeTable : number(row.waiting)) },
            { name: t.since, show: (row) => row.since_unix_ms > 0 && <Ago at={row.since_unix_ms} /> },
            ...(p.buttons ? [{ name: '', show: p.buttons }] : []),
          ]}
        />
      )}
    </Paged>
  )
}
