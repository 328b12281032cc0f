// The parts of a pipeline's status that say what a user can do.

import type { PipelineProblem, PipelineStatus } from './api-pipelines.ts'

export interface StatusProblem extends PipelineProblem {
  code?: string
  action?: string
  table?: string
  keys?: string
}

export interface WaitingRepair {
  source: string
  target: string
  /** table is empty if the repair concerns all tables of the target. */
  table: string
  deletes: number
  overwrites: number
  inserts: number
  at_least?: boolean
}

export interface Replay {
  target: string
  since_unix_ms: number
  gap?: string
  records: number
  notes?: string[]
}

export interface SavedRows {
  incident: string
  target: string
  table: string
  saved_in: string
  rows: number
  counting?: boolean
  began_unix_ms: number
  expires_unix_ms?: number
  undone_unix_ms?: number
  newer_rows?: number
  refused_rows?: number
  left_out_keys?: string
  no_undo?: string
}

export interface Status extends PipelineStatus {
  name: string
  problems: StatusProblem[]
  replays?: Replay[]
  saved_rows?: SavedRows[]
  actions: {
    copies?: string[]
    incomparable?: string[]
    replay?: string[]
    cutover: boolean
    confirm?: WaitingRepair[]
  }
}
