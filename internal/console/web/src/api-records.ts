// The bodies of the REST API about what is in topics: records, dead letters, trials.

import { get, own } from './api.ts'

export interface Cell {
  text: string
  null?: boolean
  bytes?: number
}

export interface FieldValue {
  name: string
  type?: string
  key?: boolean
  before?: Cell
  after?: Cell
  changed?: boolean
}

export interface RowChange {
  op: string
  table?: string
  sql?: string
  changed_unix_ms?: number
  fields: FieldValue[]
}

export interface Place {
  topic: string
  partition: number
  offset: number
}

export interface TopicRecord extends Place {
  timestamp_ms: number
  key: Cell
  format: string
  rows: RowChange[]
  raw: Cell
  size: number
  headers: { name: string; value: Cell }[]
  failure?: {
    cause: string
    connector: string
    task: string
    stage: string
    reason: string
    origin: Place
    replayed: boolean
  }
  error?: string
}

export interface Records {
  topic: string
  connector: string
  records: TopicRecord[]
  partitions: { partition: number; first: number; end: number }[]
  next: string
  limited: boolean
  looked_at: number
  reached_unix_ms: number
}

export interface Topic {
  name: string
  partitions: number
  written_by: string[]
  read_by: string[]
  dead_letters_of: string[]
}

export interface Trail {
  key: string
  hops: {
    topic: string
    connectors: string[]
    dead_letters: boolean
    found: number
    complete: boolean
    only_partition?: number
    reached_unix_ms: number
    error?: string
  }[]
  steps: { record: TopicRecord; at_unix_ms: number; exact: boolean; took_ms?: number; of?: Place }[]
  rows: { connector: string; table: string; fields: FieldValue[]; behind: number; error?: string }[]
}

export interface Cause {
  cause: string
  connector: string
  stage: string
  reason: string
  records: number
  replayed: number
  first_unix_ms: number
  last_unix_ms: number
  example: Place
}

export interface Queue {
  topic: string
  connectors: string[]
  records: number
  replayed: number
  causes: Cause[]
  limited: boolean
  error?: string
}

export interface Run {
  function?: string
  version?: string
  mapping?: string
  connector?: string
  changes?: Record<string, string>
}

export interface Counts {
  kept: number
  changed: number
  dropped: number
  failed: number
}

export interface Outcome {
  action: 'keep' | 'change' | 'drop' | 'fail'
  reason?: string
  records: TopicRecord[]
}

export interface Tried {
  worker: string
  records: number
  run: Counts
  against?: Counts
  different: number
  fields: { field: string; records: number }[]
  samples: { input: TopicRecord; run: Outcome; against?: Outcome; different: string[] }[]
  next: string
  reached_unix_ms: number
}

export const topicPath = (topic: string, rest = ''): string => `${own}/records/${encodeURIComponent(topic)}${rest}`

/** recordsOf asks for a page of a topic. */
export const recordsOf = (topic: string, query: Record<string, string>, signal: AbortSignal): Promise<Records> => {
  const given = new URLSearchParams(Object.entries(query).filter(([, value]) => value !== ''))
  return get(`${topicPath(topic)}?${given}`, signal)
}
