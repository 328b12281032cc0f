// The problems of a pipeline, one line for each kind, with the buttons that resolve them.

import type { JSX } from 'preact'
import { pipelinePath, type ParkedRow } from './api-pipelines.ts'
import type { Status, StatusProblem } from './api-status.ts'
import { Failure, get } from './api.ts'
import { may, me } from './live.ts'
import { Paged } from './paged.tsx'
import { number, Problem, Table, useAnswer, useChange } from './parts.tsx'
import { Parked } from './pipeline-parked.tsx'
import { applyRemedy } from './pipeline-remedies.tsx'
import { distinct, groupProblems, reportsParkedRows, tablesOf, type ProblemGroup } from './problem-groups.ts'
import { Advice, ProblemLine } from './problem-line.tsx'
import { texts } from './texts.ts'

async function parkedRows(name: string, signal: AbortSignal): Promise<ParkedRow[]> {
  if (!me.value.records) return []
  try {
    const { rows } = await get<{ rows: ParkedRow[] }>(pipelinePath(name, '/parked'), signal)
    // The status reports the tables that copies have suspended, and no retry or skip applies to them.
    return rows.filter((row) => row.step)
  } catch (error) {
    // The role records can be limited to other pipelines.
    if (error instanceof Failure && error.status === 403) return []
    throw error
  }
}

export function ProblemList({ status }: { status: Status }): JSX.Element {
  const { name } = status
  const rows = useAnswer((signal) => parkedRows(name, signal), `${name} ${me.value.records}`)
  useChange(JSON.stringify(status.problems), rows.again) // no timer, because each request reads a topic
  const { groups, parked } = groupProblems(status, rows.answer ?? [])
  const line = (group: ProblemGroup): JSX.Element => <Group key={group.id} group={group} status={status} />
  const lines = [
    ...groups.filter((group) => group.remedies.length > 0).map(line),
    ...parked.map((group) => (
      <Parked key={`${group.target} ${group.hold}`} status={status} group={group} changed={rows.again} />
    )),
    ...groups.filter((group) => group.remedies.length === 0).map(line),
  ]
  return (
    <>
      {lines.length > 0 && (
        <Paged list={lines} first={6}>
          {(shown) => <ul class="problem-lines">{shown}</ul>}
        </Paged>
      )}
      {rows.error && <Problem text={rows.error.message} />}
    </>
  )
}

function titleOf({ problems }: ProblemGroup): string {
  const t = texts.value.pipeline
  const tables = tablesOf(problems).length
  const parts = distinct(problems.map((p) => p.part)).join(texts.value.comma)
  const kind = t.problems.kinds[problems[0].code ?? '']
  const count = tables > 0 ? t.tableCount(number(tables)) : !kind && texts.value.problems(problems.length)
  return [kind, count, parts].filter(Boolean).join(' · ')
}

function Group({ group, status }: { group: ProblemGroup; status: Status }): JSX.Element {
  const t = texts.value.pipeline
  const { problems, remedies } = group
  const [first] = problems
  const allowed = remedies.filter((x) => (x === 'resume' ? may('controls', status.name) : me.value.role === 'admin'))
  const buttons = (list: StatusProblem[]): JSX.Element[] =>
    allowed.map((remedy) => (
      <button key={remedy} class="small" onClick={() => applyRemedy(remedy, status, list)}>
        {t.remedies[remedy]}
      </button>
    ))
  const describe = (p: StatusProblem): JSX.Element => (
    <>
      <p class="lines" lang="en">
        {p.message}
      </p>
      {p.keys && <code>{p.keys}</code>}
      <Advice of={[p]} />
    </>
  )
  const ownButtons = { name: '', show: (p: StatusProblem) => <div class="actions">{buttons([p])}</div> }
  return (
    <ProblemLine
      title={titleOf(group)}
      example={first.message}
      fix={remedies.length > 0 || reportsParkedRows(first) ? undefined : first.fix}
      error={first.severity === 'error'}
      buttons={buttons(problems)}
    >
      <Paged list={problems.map((p, index) => ({ ...p, index }))} first={10}>
        {(shown) => (
          <Table
            label={titleOf(group)}
            rows={shown}
            id={(p) => p.index}
            columns={[
              { name: t.problems.where, long: true, show: (p) => distinct([p.table, p.part]).join(' · ') },
              { name: t.parked.cause, wide: true, show: describe },
              ...(problems.length > 1 && first.table && allowed.length > 0 ? [ownButtons] : []),
            ]}
          />
        )}
      </Paged>
    </ProblemLine>
  )
}
