// How far the initial snapshot is, in all and by table.

import type { JSX } from 'preact'
import { connectorPath, get, type Offset, type TaskProgress } from './api.ts'
import { Answered, number, Table, useAnswer, useChange } from './parts.tsx'
import { texts } from './texts.ts'

export function Snapshot({ name, tasks }: { name: string; tasks: TaskProgress[] }): JSX.Element | null {
  const t = texts.value
  const reading = tasks.filter((task) => task.detail?.['phase'] === 'snapshot')
  if (reading.length === 0) return null
  const sum = (key: string): number => reading.reduce((n, task) => n + (Number(task.detail?.[key]) || 0), 0)
  const [rows, all] = [sum('snapshot_rows'), sum('snapshot_rows_estimated')]
  const share = all > 0 ? Math.min(99, Math.floor((rows / all) * 100)) : 0
  const tables = reading.map((task) => task.detail?.['snapshot_tables'] ?? '').join(', ')
  return (
    <section>
      <h2>{t.snapshot}</h2>
      <p>
        <progress value={share} max={100} aria-label={t.snapshot} /> <strong>{share} %</strong>{' '}
        {t.snapshotRows(number(rows), number(all), tables)}
      </p>
      <details>
        <summary>{t.byTable}</summary>
        <Tables name={name} commit={Math.max(...reading.map((task) => task.last_commit_unix_ms))} />
      </details>
    </section>
  )
}

/** Tables come from the stored offset: true is a table that is done, a list the key up to which one has been read. */
function Tables({ name, commit }: { name: string; commit: number }): JSX.Element {
  const t = texts.value
  const answer = useAnswer(() => get<{ offsets: Offset[] }>(connectorPath(name, '/offsets')), name)
  useChange(commit, answer.again)
  return (
    <Answered of={answer}>
      {({ offsets }) => {
        const rows = offsets.flatMap(({ offset }) => Object.entries((offset?.['snapshot_tables'] ?? {}) as object))
        return rows.length === 0 ? (
          <p class="soft">{t.noTableYet}</p>
        ) : (
          <Table
            label={t.byTable}
            rows={rows}
            id={([table]) => table}
            columns={[
              { name: t.tables, show: ([table]) => table },
              { name: t.state, show: ([, at]) => (at === true ? t.tableDone : t.tableAt((at as string[]).join(', '))) },
            ]}
          />
        )
      }}
    </Answered>
  )
}
