// Arranges copies in a grid, with tables as rows and targets as columns. Nothing here touches the page.

import type { PipelineTable } from './api-pipelines.ts'

export interface Cell {
  source: string
  table: string
  target: string
}

export interface GridRow<T> {
  id: string
  table: string
  /** title also names the source if there are several. */
  title: string
  /** cells has an entry for each target that gets the table. */
  cells: Map<string, T>
  /** rank is that of the worst cell. Lower is worse. */
  rank: number
}

export interface Grid<T> {
  targets: string[]
  rows: GridRow<T>[]
}

/** resultRank orders the results of comparisons, the worst first. */
export const resultRank = (result: string): number =>
  ['different', 'unknown', 'partial', 'kept', 'equal'].indexOf(result)

/** stateRank moves only problems up. Otherwise a pause would put another table's buttons under the pointer. */
export function stateRank({ proof, state }: PipelineTable): number {
  if (proof?.result === 'different') return 0
  if (state === 'suspended') return 1
  return state === 'degraded' ? 2 : 3
}

/** gridOf sorts the rows by their worst cell, and then by name. */
export function gridOf<T extends Cell>(cells: T[], rankOf: (cell: T) => number): Grid<T> {
  const severalSources = new Set(cells.map((x) => x.source)).size > 1
  const rows = new Map<string, GridRow<T>>()
  for (const cell of cells) {
    const { source, table, target } = cell
    const id = JSON.stringify([table, source])
    const title = severalSources ? `${source}: ${table}` : table
    const row = rows.get(id) ?? { id, table, title, cells: new Map<string, T>(), rank: Infinity }
    row.cells.set(target, cell)
    row.rank = Math.min(row.rank, rankOf(cell))
    rows.set(id, row)
  }
  const { compare } = new Intl.Collator('en', { numeric: true })
  return {
    targets: [...new Set(cells.map((x) => x.target))].sort(compare),
    rows: [...rows.values()].sort((a, b) => a.rank - b.rank || compare(a.table, b.table) || compare(a.id, b.id)),
  }
}
