// The answers of the form "New pipeline", and the spec that follows from them. Nothing here touches the page.

import type { PipelineSpec, PlannedTable, StepSpec } from './api-pipelines.ts'

/** System is a kind of source or target, as the node lists it. */
export interface System {
  scheme: string
  label: string
  port?: string
  example: string
  help: string
  /** whole_url means that the form asks for a URL instead of host and login. */
  whole_url: boolean
  /** shapes is missing for a source, and for a log of changes. */
  shapes?: string[]
}

export interface Systems {
  sources: [System, ...System[]]
  targets: [System, ...System[]]
}

export interface Server {
  system: System
  host: string
  port: string
  database: string
  user: string
  password: string
  options: string
  url: string
}

export interface Step {
  kind: 'mask' | 'omit' | 'mapping' | 'function'
  /** table is empty for all tables. */
  table: string
  /** value is the column, the expression or the function's name. */
  value: string
}

export interface Draft {
  name: string
  source: Server
  skipped: Set<string>
  newTables: boolean
  steps: Step[]
  target: Server
  shape: string
  onDrop: string
  onExisting: string
}

const blank = { host: '', port: '', database: '', user: '', password: '', options: '', url: '' }

export const emptyDraft = ({ sources, targets }: Systems): Draft => ({
  name: '',
  source: { ...blank, system: sources[0] },
  skipped: new Set(),
  newTables: true,
  steps: [],
  target: { ...blank, system: targets[0] },
  shape: 'mirror',
  onDrop: 'keep',
  onExisting: 'refuse',
})

const escape = (text: string): string => (/^\$\{\w+:[^}]*\}$/.test(text) ? text : encodeURIComponent(text))

function urlOf(s: Server): string {
  if (s.system.whole_url) return s.url.trim()
  const login = s.user && `${escape(s.user.trim())}${s.password && `:${escape(s.password)}`}@`
  const host = s.host.trim().replace(/^[\da-f]*(:[\da-f.]*){2,}$/i, '[$&]')
  const options = s.options.trim().replace(/^\??(?=.)/, '?')
  return `${s.system.scheme}://${login}${host}${s.port && `:${s.port}`}/${escape(s.database.trim())}${options}`
}

/** literal is the pattern that matches only this table. */
const literal = (table: string): string => table.replaceAll('*', '[*]')

function stepOf({ kind, table, value }: Step): StepSpec {
  const column = JSON.stringify(value)
  const action = {
    mask: { mapping: `row.change(${column}, "***")` },
    omit: { mapping: `row.without(${column})` },
    mapping: { mapping: value },
    function: { function: value },
  }[kind]
  return { ...action, tables: table ? [literal(table)] : undefined }
}

/** shapeOf is the chosen shape, unless it was chosen for another target and this one lacks it. */
export const shapeOf = ({ target, shape }: Draft): string => (target.system.shapes?.includes(shape) ? shape : 'mirror')

export function specOf(draft: Draft, tables: PlannedTable[]): PipelineSpec {
  const names = (skipped: boolean): string[] =>
    tables.filter((t) => draft.skipped.has(t.table) === skipped).map((t) => literal(t.table))
  const policy = draft.target.system.shapes ? { shape: shapeOf(draft), on_drop: draft.onDrop } : {}
  return {
    pipeline: draft.name,
    sources: [{ url: urlOf(draft.source) }],
    ...(draft.newTables ? { exclude: names(true) } : { tables: names(false) }),
    steps: draft.steps.map(stepOf),
    targets: [{ url: urlOf(draft.target), ...policy, on_existing: draft.onExisting }],
  }
}
