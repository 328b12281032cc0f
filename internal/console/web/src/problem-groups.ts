// Groups the problems of a pipeline, and chooses their buttons. Nothing here touches the page.

import type { ParkedRow } from './api-pipelines.ts'
import type { Status, StatusProblem, WaitingRepair } from './api-status.ts'

export type MissedAnswer = 'send-missed' | 'accept-missed'

export type Remedy =
  | 'confirm'
  | 'keep'
  | 'compare'
  | 'repair'
  | 'reload'
  | 'remove'
  | 'reset'
  | 'resume'
  | 'accept'
  | MissedAnswer

export interface ProblemGroup {
  id: string
  problems: [StatusProblem, ...StatusProblem[]]
  remedies: Remedy[]
}

/** ParkedGroup has the rows that wait for one target, or at a shared step, and the problems that report them. */
export interface ParkedGroup {
  target?: string
  rows: [ParkedRow, ...ParkedRow[]]
  problems: StatusProblem[]
  /** hold is the code with which a step holds the tables of these rows. It is missing if the rows have failed. */
  hold?: string
  /** partial means that the target has further parked rows, so a request must name each row. */
  partial?: boolean
}

/** sharedSteps is the target of a row that waits at a step before all targets. */
export const sharedSteps = '-'

export const distinct = (names: (string | undefined)[]): string[] => [...new Set(names.flatMap((x) => x || []))]

export const tablesOf = (list: { table?: string }[]): string[] => distinct(list.map((x) => x.table))

function groupBy<T, K>(list: T[], keyOf: (item: T) => K): [K, [T, ...T[]]][] {
  const groups = new Map<K, [T, ...T[]]>()
  for (const item of list) {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group) group.push(item)
    else groups.set(key, [item])
  }
  return [...groups]
}

/** isAboutTable reports whether a step holds a table for its shape. The node refuses to skip a row of it. */
export const isAboutTable = (code = ''): boolean => ['contract-broken', 'table-uncovered'].includes(code)

export const isHold = (p: StatusProblem): boolean =>
  Boolean(p.table) && (isAboutTable(p.code) || p.code === 'value-exposed')

export const reportsParkedRows = (p: StatusProblem): boolean =>
  isHold(p) || (Boolean(p.table) && ['rows-parked', 'step-fails', 'row-rejected'].includes(p.code ?? ''))

export const holdRemedies = (code?: string): Remedy[] =>
  code === 'table-uncovered' ? ['remove', 'accept'] : ['accept']

function remediesOf(p: StatusProblem, waiting: WaitingRepair[]): Remedy[] {
  if (p.code === 'repair-unconfirmed' && p.table) return ['confirm', 'keep']
  if (p.code === 'changes-missed') return ['send-missed', 'accept-missed']
  if (isHold(p)) return holdRemedies(p.code)
  if (p.action === 'reload') return [p.table ? 'reload' : 'reset']
  if (p.action === 'reset') return ['reset']
  if (p.action === 'exclude' && p.table) return ['remove']
  if (p.code === 'records-lost' && waiting.some((x) => x.target === p.part && !x.table)) return ['confirm']
  if (p.code === 'comparison-differs') return ['compare', 'repair']
  if (p.code === 'comparison-overdue') return ['compare']
  return p.code === 'connector-paused' || p.severity === 'error' ? ['resume'] : []
}

/** urgency puts failures first, then questions, and then the other problems that have a button. */
function urgency({ problems, remedies }: ProblemGroup): number {
  if (problems[0].severity === 'error') return 0
  if (remedies.includes('confirm') || remedies.includes('send-missed')) return 1
  return remedies.length > 0 ? 2 : 3
}

/** groupParked keeps the rows of each kind of hold apart, because they have other buttons than failed rows. */
function groupParked(status: Status, rows: ParkedRow[]): ParkedGroup[] {
  const targets = new Set(status.tables.map((x) => x.target))
  const problemsAt = (target?: string): StatusProblem[] =>
    status.problems.filter(
      (p) => reportsParkedRows(p) && (!target || target === (targets.has(p.part) ? p.part : sharedSteps)),
    )
  return groupBy(rows, (row) => row.target).flatMap(([target, own]) => {
    const problems = problemsAt(target)
    const holds = new Map(problems.filter(isHold).map((p) => [p.table, p.code]))
    const kinds = groupBy(own, (row) => holds.get(row.table))
    return kinds.map(([hold, rows]) => ({
      target,
      rows,
      problems: problems.filter((p) => (hold ? p.code === hold : !isHold(p))),
      ...(hold && { hold }),
      ...(kinds.length > 1 && { partial: true }),
    }))
  })
}

/**
 * groupProblems merges equal problems. Problems of tables are equal if they have the same code and buttons. Others
 * need the same message too, because a code such as task-failed has many causes.
 */
export function groupProblems(status: Status, rows: ParkedRow[]): { groups: ProblemGroup[]; parked: ParkedGroup[] } {
  const waiting = status.actions.confirm ?? []
  const failed = rows.filter((row) => !row.slow)
  const parked = groupParked(status, failed)
  const merged = new Set(parked.flatMap((group) => group.problems))
  const groups = groupBy(
    status.problems.filter((p) => !merged.has(p)),
    (p) => JSON.stringify([p.severity, p.code, remediesOf(p, waiting), p.code && p.table ? '' : p.message]),
  ).map(([id, problems]) => ({ id, problems, remedies: remediesOf(problems[0], waiting) }))
  return { groups: groups.sort((a, b) => urgency(a) - urgency(b)), parked }
}

export interface AnswerScope {
  target: string
  /** tables is missing if the answer is for all waiting copies of the target. */
  tables?: string[]
}

/** answerScopes names each copy, so that an answer does not cover a question that the user has not seen. */
export const answerScopes = (problems: StatusProblem[]): AnswerScope[] =>
  groupBy(problems, (p) => p.part).map(([target, own]) => ({
    target,
    tables: own.every((p) => p.code === 'repair-unconfirmed') ? tablesOf(own) : undefined,
  }))

/** concerns reports whether a request for some tables covers a table. Without a list, it covers all. */
export const concerns = (tables?: string[], table = ''): boolean => tables?.includes(table) ?? true

/** repairsIn returns the waiting repairs that an answer covers, the most destructive first. */
export const repairsIn = (scopes: Partial<AnswerScope>[], status: Status): WaitingRepair[] =>
  (status.actions.confirm ?? [])
    .filter((x) => scopes.some((s) => (s.target ?? x.target) === x.target && concerns(s.tables, x.table)))
    .sort((a, b) => b.deletes + b.overwrites - a.deletes - a.overwrites)

export const isCounted = (x: WaitingRepair): boolean => x.deletes + x.overwrites + x.inserts > 0
