// The rows on which a step has failed, and the ways to release them.

import type { JSX } from 'preact'
import { pipelinePath, type ParkedRow } from './api-pipelines.ts'
import { ask, Failure, get } from './api.ts'
import { me } from './live.ts'
import { Ago, attempt, number, Problem, question, Table, useAnswer, useChange } from './parts.tsx'
import { texts } from './texts.ts'

/** shownMax keeps the page quick when a step fails on all rows. */
const shownMax = 100

/** Parked asks again when news changes, because each request reads a topic. */
export function Parked({ name, news }: { name: string; news: string }): JSX.Element | null {
  const t = texts.value.pipeline.parked
  const parked = useAnswer((signal) => get<{ rows: ParkedRow[] }>(pipelinePath(name, '/parked'), signal), name)
  useChange(news, parked.again)
  const rows = parked.answer?.rows.filter((row) => !row.slow) ?? []
  // The role records can be limited to other pipelines.
  if (parked.error instanceof Failure && parked.error.status === 403) return null
  if (parked.error) return <Problem text={parked.error.message} />
  if (rows.length === 0) return null
  const send = (action: string, row?: ParkedRow): Promise<void> =>
    ask('POST', pipelinePath(name, '/parked'), {
      action,
      target: row?.target,
      table: row?.table,
      key: row?.whole_table ? undefined : row?.key,
    }).then(parked.again)
  const buttons = (row?: ParkedRow): JSX.Element => (
    <div class="actions">
      <button class="small" onClick={() => void attempt(() => send('retry', row))}>
        {row ? t.retry : t.retryAll}
      </button>
      <button
        class="small"
        onClick={() =>
          (question.value = {
            title: row ? `${t.skip} ${row.table} ${row.key}` : t.skipAll,
            text: t.skipText,
            action: t.skip,
            danger: true,
            run: () => send('skip', row),
          })
        }
      >
        {row ? t.skip : t.skipAll}
      </button>
    </div>
  )
  const admin = me.value.role === 'admin'
  return (
    <section>
      <header class="title">
        <h2>{`${t.title} (${number(rows.length)})`}</h2>
        {admin && rows.length > 1 && buttons()}
      </header>
      <Table
        label={t.title}
        rows={rows.slice(0, shownMax)}
        id={(row) => JSON.stringify([row.step, row.table, row.key])}
        columns={[
          { name: texts.value.pipeline.table, long: true, show: (row) => row.table },
          { name: texts.value.key, wide: true, show: (row) => <code>{row.key}</code> },
          { name: t.cause, wide: true, show: (row) => <span lang="en">{`${row.step}: ${row.cause}`}</span> },
          { name: t.waiting, number: true, show: (row) => (row.whole_table ? t.wholeTable : number(row.waiting)) },
          { name: t.since, show: (row) => row.since_unix_ms > 0 && <Ago at={row.since_unix_ms} /> },
          ...(admin ? [{ name: '', show: buttons }] : []),
        ]}
      />
    </section>
  )
}
