// The bodies of the REST API for pipelines.

import { own } from './api.ts'

export interface StepSpec {
  mapping?: string
  function?: string
  tables?: string[]
}

export interface PipelineSpec {
  pipeline: string
  sources: { url: string }[]
  tables?: string[]
  exclude?: string[]
  paused?: string[]
  steps?: StepSpec[]
  targets: { url: string; shape?: string; on_drop?: string; on_existing?: string }[]
}

export interface StoredPipeline {
  spec: PipelineSpec
  connectors: { name: string }[]
}

export interface PipelineProblem {
  severity: 'error' | 'warning' | 'note'
  part: string
  message: string
  fix?: string
}

export interface PlannedTable {
  table: string
  rows: number
  bytes: number
  value_columns?: string[]
  copies: { name: string; columns?: { name: string; source_type: string; target_type: string; loss?: string }[] }[]
}

export interface Plan {
  action: string
  tables: PlannedTable[]
  problems: PipelineProblem[]
}

export interface PipelineTable {
  source: string
  target: string
  table: string
  state: string
  rows_loaded: number
  changes: number
  lag_ms: number
  proof?: { result: string; as_of_unix_ms: number; reason?: string; keys?: string[] }
}

export interface PipelineStatus {
  state: string
  tables: PipelineTable[]
  problems: PipelineProblem[]
  notes: string[]
}

export const pipelinePath = (name: string, rest = ''): string => `${own}/pipelines/${encodeURIComponent(name)}${rest}`
