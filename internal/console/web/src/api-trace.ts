// The answers of a pipeline's /trace, /deliveries and /failed-inputs.

export interface Delivery {
  at_unix_ms: number
  table: string
  key: string
  transaction?: string
  outcome: 'delivered' | 'omitted' | 'retrying' | 'rejected' | 'skipped'
  attempts: number
  answer?: string
  topic: string
  offset: number
}

export interface TargetDeliveries {
  target: string
  deliveries: Delivery[]
  trouble?: string
  notes?: string[]
}

export interface Verdict {
  target: string
  state: 'delivered' | 'filtered' | 'rejected' | 'skipped' | 'waiting' | 'absent' | 'unknown'
  reason?: string
}

export interface TracedChange {
  at_unix_ms: number
  op: 'insert' | 'update' | 'delete'
  origin: 'log' | 'load' | 'reload'
  columns?: string[]
  topic: string
  offset: number
  targets: Verdict[]
}

export interface TracedRow {
  source: string
  table: string
  key: string
  at_source: 'present' | 'absent' | 'unknown'
  targets: Verdict[]
  changes: TracedChange[]
  search?: { since_unix_ms?: number }
  notes?: string[]
}

export interface FailedInput {
  connector: string
  function?: string
  step?: string
  table: string
  key: string
  reason: string
  at_unix_ms: number
  text: string
  hidden?: string[]
}
