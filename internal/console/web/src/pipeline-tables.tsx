// The tables of a pipeline as rows, with a column for each target.

import type { ComponentChildren, JSX } from 'preact'
import { pipelinePath, type PipelineSpec, type PipelineTable } from './api-pipelines.ts'
import type { Status } from './api-status.ts'
import { ask } from './api.ts'
import { me } from './live.ts'
import { Paged } from './paged.tsx'
import { attempt, number, question, Table } from './parts.tsx'
import { lagText, StateBadge, TableChecks } from './pipeline-parts.tsx'
import { startCheck, tableQuestion } from './pipeline-remedies.tsx'
import { refine, route, to } from './route.ts'
import { gridOf, stateRank, type Grid, type GridRow } from './table-grid.ts'
import { texts } from './texts.ts'

/** manyTargets is the number of targets from which their columns need all of the page's width. */
export const manyTargets = 4

/** TableGrid shows a grid with its count and a search. Its children stand beside the search. */
export function TableGrid<T>(p: {
  grid: Grid<T>
  cell: (cell: T) => ComponentChildren
  buttons?: (row: GridRow<T>) => ComponentChildren
  children?: ComponentChildren
}): JSX.Element {
  const t = texts.value.pipeline
  const words = route.value.query.get('q') ?? ''
  const matching = p.grid.rows.filter((row) => row.title.toLowerCase().includes(words.toLowerCase()))
  const cellOf = (target: string) => (row: GridRow<T>) => {
    const cell = row.cells.get(target)
    return cell ? <div class="copy">{p.cell(cell)}</div> : <span class="soft">–</span>
  }
  const isDense = p.grid.targets.length >= manyTargets
  const title = (row: GridRow<T>): JSX.Element => (
    <>
      <strong>{row.title}</strong>
      {isDense && p.buttons && <div class="actions">{p.buttons(row)}</div>}
    </>
  )
  const columns = [
    { name: t.table, long: true, show: title },
    ...p.grid.targets.map((target) => ({ name: target, wide: true, show: cellOf(target) })),
    ...(p.buttons && !isDense ? [{ name: '', number: true, show: p.buttons }] : []),
  ]
  return (
    <section class={isDense ? 'table-grid dense' : 'table-grid'}>
      <div class="summary">
        <h2>{t.tableCount(number(p.grid.rows.length))}</h2>
        <input
          type="search"
          aria-label={t.findTable}
          placeholder={t.findTable}
          value={words}
          onInput={(e) => refine({ q: e.currentTarget.value })}
        />
        {p.children}
      </div>
      <Paged list={matching} first={25}>
        {(shown) => <Table label={t.stages.tables} rows={shown} id={(row) => row.id} columns={columns} />}
      </Paged>
    </section>
  )
}

export function Tables(p: { status: Status; spec?: PipelineSpec; changed: () => void }): JSX.Element {
  const t = texts.value.pipeline
  const { status } = p
  const { name, actions } = status
  const admin = me.value.role === 'admin'
  const grid = gridOf(status.tables, stateRank)
  const keepsCopies = (target: string): boolean => Boolean(actions.copies?.includes(target))
  const run = (action: keyof typeof t.actions, table: string): void => {
    if (action === 'reload' || action === 'remove') question.value = tableQuestion(action, status, [table])
    else if (action === 'compare') void attempt(() => startCheck(name, { tables: [table] }))
    else void attempt(() => ask('POST', pipelinePath(name, '/tables'), { action, table }).then(p.changed))
  }
  const labels = { ...t.actions, ...(grid.targets.length > 1 && t.ofCopies) }
  const buttons = ({ table, cells }: GridRow<PipelineTable>): JSX.Element => {
    const button = (action: keyof typeof labels): JSX.Element => (
      <button class="small" aria-label={`${labels[action]} ${table}`} onClick={() => run(action, table)}>
        {labels[action]}
      </button>
    )
    // A target of events can neither pause a table, nor be compared.
    const copied = [...cells.keys()].some(keepsCopies)
    const comparable = [...cells.values()].some((x) => !actions.incomparable?.includes(x.source))
    const paused = p.spec?.paused?.includes(table)
    return (
      <>
        {copied && comparable && button('compare')} {(copied || paused) && button(paused ? 'resume' : 'pause')}{' '}
        {button('reload')} {button('remove')}
      </>
    )
  }
  const isDense = grid.targets.length >= manyTargets
  const cell = (x: PipelineTable): JSX.Element => {
    const loaded = x.rows_loaded > 0 && t.loaded(number(x.rows_loaded))
    const figures = [loaded, t.changes(number(x.changes)), t.lags(lagText(x.lag_ms))].filter(Boolean)
    const lines = isDense ? figures.slice(x.state === 'loading' ? 0 : -2) : [figures.join(' · ')]
    // An earlier comparison says nothing about a copy whose changes wait.
    const isOutdated = ['suspended', 'paused'].includes(x.state) && ['equal', 'kept'].includes(x.proof?.result ?? '')
    return (
      <>
        <StateBadge state={x.state} />
        {keepsCopies(x.target) && !isOutdated && <TableChecks table={x} brief={isDense} />}
        {lines.map((line) => (
          <p key={line} class="soft fine">
            {line}
          </p>
        ))}
      </>
    )
  }
  return (
    <TableGrid grid={grid} cell={cell} buttons={admin ? buttons : undefined}>
      {admin && <a href={to(['pipelines', name, 'edit'], { at: 'tables' })}>{t.chooseTables}</a>}
    </TableGrid>
  )
}
