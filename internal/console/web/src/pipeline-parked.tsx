// The rows on which a step has failed or which it holds, and the ways to release them.

import type { JSX } from 'preact'
import { pipelinePath, type ParkedRow } from './api-pipelines.ts'
import type { Status } from './api-status.ts'
import { ask } from './api.ts'
import { me } from './live.ts'
import { Paged } from './paged.tsx'
import { Ago, attempt, number, question, Table } from './parts.tsx'
import { applyRemedy } from './pipeline-remedies.tsx'
import { holdRemedies, isAboutTable, sharedSteps, tablesOf, type ParkedGroup } from './problem-groups.ts'
import { Advice, ProblemLine } from './problem-line.tsx'
import { to } from './route.ts'
import { texts } from './texts.ts'

export function Parked(p: { status: Status; group: ParkedGroup; changed: () => void }): JSX.Element {
  const t = texts.value.pipeline.parked
  const { target, rows, problems, hold, partial } = p.group
  const send = async (action: string, row?: ParkedRow): Promise<void> => {
    for (const x of !row && partial ? rows : [row]) {
      const key = x?.whole_table ? undefined : x?.key
      await ask('POST', pipelinePath(p.status.name, '/parked'), { action, target, table: x?.table, key })
    }
    p.changed()
  }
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
  const buttons = (row?: ParkedRow): JSX.Element => {
    const own = problems.filter((x) => !row || x.table === row.table)
    return (
      <div class="actions">
        {hold ? (
          holdRemedies(hold).map((remedy) => (
            <button key={remedy} class="small" onClick={() => applyRemedy(remedy, p.status, own)}>
              {texts.value.pipeline.remedies[remedy]}
            </button>
          ))
        ) : (
          <button class="small" onClick={() => void attempt(() => send('retry', row))}>
            {row ? t.retry : t.retryAll}
          </button>
        )}
        {!isAboutTable(hold) && (
          <button class="small" onClick={() => confirmSkip(row)}>
            {row ? t.skip : t.skipAll}
          </button>
        )}
      </div>
    )
  }
  const admin = me.value.role === 'admin'
  const only = rows.length === 1 ? rows[0] : undefined
  const tables = texts.value.pipeline.tableCount(number(tablesOf(rows).length))
  const kind = hold ? texts.value.pipeline.problems.kinds[hold] : `${t.title} (${number(rows.length)})`
  const title = [kind, tables, target !== sharedSteps && target].filter(Boolean).join(' · ')
  const example = (hold && problems[0]?.message) || `${rows[0].step}: ${rows[0].cause}`
  const mainButtons = (
    <>
      {hold && (
        <a class="button small" href={to(['pipelines', p.status.name, 'edit'], { at: 'steps' })}>
          {texts.value.pipeline.problems.editSteps}
        </a>
      )}
      {buttons(only)}
    </>
  )
  return (
    <ProblemLine title={title} example={example} buttons={admin && mainButtons}>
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
