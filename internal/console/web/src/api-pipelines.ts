// The bodies of the REST API for pipelines. A stored spec has more fields than these types, and an edit keeps them.

import { own, type Config, type FunctionLoad, type KeyChange } from './api.ts'

export interface StepSpec {
  mapping?: string
  function?: string
  join?: { table: string }
  sum?: { table: string }
  tables?: string[]
  on_error?: string
  on_slow?: string
  config?: Config
}

export interface SourceSpec {
  name?: string
  url?: string
  config?: Config
  /** table, key, columns and complete describe the table of a source of records. */
  table?: string
  key?: string[]
  columns?: Record<string, string>
  complete?: string
}

export interface TargetSpec extends SourceSpec {
  function?: string
  class?: string
  tables?: string[]
  steps?: StepSpec[]
  when?: string
  origins?: string[]
  for?: string
  shape?: string
  on_drop?: string
  on_existing?: string
}

export interface PipelineSpec {
  pipeline: string
  sources: SourceSpec[]
  tables?: string[]
  exclude?: string[]
  paused?: string[]
  steps?: StepSpec[]
  protect?: string[]
  targets: TargetSpec[]
}

export interface Leftover {
  message: string
  fix: string
}

export interface StoredPipeline {
  spec: PipelineSpec
  connectors: { name: string; role: 'source' | 'step' | 'target'; part: string }[]
  leftovers?: Leftover[]
}

export interface PipelineSummary {
  pipeline: StoredPipeline
  state: string
  tables: number
  problems: number
  digest: { lag_ms: number; proofs?: Record<string, number>; unproven?: number; proven_unix_ms?: number }
}

/** System is a kind of source or target, as the node lists it. */
export interface System {
  scheme: string
  aliases?: string[]
  label: string
  port?: string
  example: string
  help: string
  /** whole_url means that the form asks for a URL instead of host and login. */
  whole_url: boolean
  /** shapes is missing for a source, for a log of changes, and for a target of events. */
  shapes?: string[]
  purposes?: string[]
  events?: boolean
}

export interface Systems {
  sources: [System, ...System[]]
  targets: [System, ...System[]]
}

export interface PipelineProblem {
  severity: 'error' | 'warning' | 'note'
  code?: string
  /** routine marks a plan's note that needs no decision. */
  routine?: boolean
  part: string
  message: string
  fix?: string
}

export interface PlannedCopy {
  target: string
  name: string
  load?: boolean
  repair?: boolean
  columns?: { name: string; source_type: string; target_type: string; loss?: string }[]
}

export interface PlannedTable {
  source: string
  table: string
  rows: number
  bytes: number
  value_columns?: string[]
  copies: PlannedCopy[]
}

export interface Plan {
  action: 'create' | 'change' | 'reload' | 'unchanged'
  changes: KeyChange[]
  tables: PlannedTable[]
  calls?: { step: string; message: string }[]
  problems: PipelineProblem[]
}

export interface PreviewRow {
  /** number is that of the source's row. A sum has 0. */
  number: number
  action: 'read' | 'keep' | 'change' | 'drop' | 'fail'
  table?: string
  row?: Record<string, unknown>
  reason?: string
}

export interface PreviewedTable {
  source: string
  table: string
  /** columns are set for a source of records. */
  columns?: { name: string; type: string }[]
  stages: { step: string; rows: PreviewRow[] | null }[]
}

export interface PipelinePreview {
  tables: PreviewedTable[] | null
  remarks?: string[]
}

export interface TableProof {
  sink: string
  source: string
  table: string
  result: string
  as_of_unix_ms: number
  rows: number
  reason?: string
  keys?: string[]
  excluded?: string[]
  repaired?: boolean
}

export interface PipelineTable {
  source: string
  target: string
  table: string
  state: string
  rows_loaded: number
  changes: number
  lag_ms: number
  proof?: TableProof
  recent_check?: { as_of_unix_ms?: number; left_to_sweep?: string }
}

export interface Incident {
  code: string
  part: string
  message: string
  tables?: string[]
  count: number
  began_unix_ms: number
  ended_unix_ms?: number
  quiet_ms?: number
}

export interface Backlog {
  target: string
  limit: 'source' | 'step' | 'kafka' | 'target'
  part: string
  rate_limited?: boolean
  loading?: boolean
  trend: 'catching-up' | 'falling-behind' | 'stalled' | 'unknown'
  catch_up_ms?: number
  message: string
  fix?: string
}

export interface PipelineStatus {
  state: string
  tables: PipelineTable[]
  problems: PipelineProblem[]
  notes: string[]
  backlogs?: Backlog[]
  incidents?: Incident[]
  functions?: { function: string; step: string; load: FunctionLoad }[]
}

export interface ParkedRow {
  target?: string
  /** step is empty for a table that its copy has suspended. */
  step: string
  table: string
  key: string
  cause: string
  whole_table: boolean
  slow?: boolean
  waiting: number
  since_unix_ms: number
}

export interface StartCheck {
  tables?: string[]
  repair?: boolean
  cutover?: boolean
  accept?: string[]
  prepare?: boolean
  reverse?: boolean
}

export interface SchemaObject {
  sink: string
  kind: string
  name: string
  outcome: 'moved' | 'left' | 'failed'
  reason?: string
  waiver?: string
}

export interface Check {
  id: string
  done: boolean
  step?: string
  error?: string
  tables: TableProof[] | null
  objects?: SchemaObject[]
  /** reverse is the name of the pipeline back to the source. */
  reverse?: string
}

export const pipelinePath = (name: string, rest = ''): string => `${own}/pipelines/${encodeURIComponent(name)}${rest}`
