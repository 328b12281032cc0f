// The bodies of the REST API that the console uses, and how it asks. The page lies below the API, so all paths are
// relative: the console works behind a proxy that puts a path of its own before ours.

import { texts } from './texts.ts'

export type State = 'FAILED' | 'STALLED' | 'UNASSIGNED' | 'RESTARTING' | 'RUNNING' | 'PAUSED' | 'STOPPED'

export interface Brief {
  pipeline?: string
  name: string
  class: string
  kind: string
  state: State
  tasks: number
  running: number
  failed: number
  problem?: string
  function?: string
  records_per_second: number
  lag_records: number
  lag_ms: number
  ledger?: 'off' | 'waiting' | 'verified' | 'partly' | 'differs' | 'failed'
  verified_unix_ms?: number
}

export interface Link {
  from: string
  to: string
  topics: number
  names: string[]
}

export interface OverviewChange {
  cluster_id: string
  leader: string
  workers: number
  workers_alive: number
  connectors: Brief[]
  gone: string[]
  links: Link[] | null
  progress?: Progress
  revisions?: Revisions
}

/** Revisions change with the responses of the endpoints of a connector or function. */
export interface Revisions {
  events: string
  history: string
  comparisons: string
  logs: string
  function?: string
}

export interface Progress {
  name: string
  type: string
  state: State
  tasks: TaskProgress[]
  notices?: string[]
}

export interface TaskProgress {
  id: number
  state: State
  worker: string
  error?: string
  attempts?: number
  max_attempts?: number
  retry_at_unix_ms?: number
  retrying?: string
  stalled?: { waits_for: string; since_unix_ms: number }
  records_out: number
  records_dropped: number
  records_per_second: number
  lag_records: number
  lag_ms: number
  last_commit_unix_ms: number
  detail?: Record<string, string>
  function?: FunctionUsage
}

export interface FunctionUsage {
  name: string
  version: string
  instances: number
  invocations: number
  records_in: number
  record_errors: number
  busy_seconds: number
  cpu_seconds: number
  gigabyte_seconds: number
  cold_starts: number
}

export interface Moment {
  at_unix_ms: number
  records_per_second: number
  lag_records: number
  lag_ms: number
}

export interface Event {
  at_unix_ms: number
  task?: number
  worker: string
  event: string
  attempt?: number
  max_attempts?: number
  detail?: string
}

/** Events begin at since: when the leader was elected. */
export interface Events {
  events: Event[]
  since_unix_ms: number
  restored?: boolean
}

export interface LogLine {
  at_unix_ms: number
  node: string
  seq: number
  level: string
  task?: number
  text: string
}

export interface Offset {
  partition: Record<string, unknown>
  offset: Record<string, unknown> | null
}

export interface Audit {
  summary: string
  ledger: boolean
  at_unix_ms: number
  batches: number
  records: number
  missing: number
  extra: number
  changed: number
  expired: number
  pending: number
  differences: {
    kind: string
    topic: string
    partition: number
    from_offset: number
    to_offset: number
    records: number
    detail: string
  }[]
}

export interface KeyChange {
  key: string
  old: string | null
  new: string | null
}

export interface Change {
  id: number
  at_unix_ms: number
  user: string
  node: string
  address: string
  kind: string
  name: string
  diff: KeyChange[]
  detail?: string
  undoes?: number
  undoable: boolean
}

export interface Changes {
  changes: Change[]
  more: boolean
}

export interface Undo {
  change: number
  name: string
  action: string
  text: string[]
  diff: KeyChange[]
  problems: string[]
  state: number
}

export interface OffsetsPreview {
  moves: {
    partition: Record<string, unknown>
    from: Record<string, unknown> | null
    to: Record<string, unknown> | null
    records: number | null
  }[]
  text: string[]
}

export interface Preview {
  records: { topic: string; key: unknown; value: unknown }[]
  remarks: string[]
}

export interface SourceTable {
  schema: string
  name: string
  rows: number
  captured: boolean
  topic: string
}

export interface RowDifference {
  kind: 'missing' | 'extra' | 'changed'
  key: { column: string; value: string }[]
  columns: { column: string; source: string | null; copy: string | null; hidden: boolean }[]
  repaired: boolean
}

export interface TableReport {
  source: string
  copy: string
  summary: string
  rows: number
  missing: number
  extra: number
  changed: number
  complete: boolean
  columns_not_compared: string[]
  differences: RowDifference[]
  seconds: number
}

/** Trouble is a reason why a connector is not healthy. */
export interface Trouble {
  task: number
  kind: 'failed' | 'stalled' | 'unassigned' | 'finding' | 'rejected' | 'retrying'
  message: string
  fix: string
}

export interface CompareTables {
  source: string
  sink: string
  tables?: string[]
  sink_table?: string
  except?: string[]
  repair?: boolean
}

export interface Comparison {
  id: string
  asked: CompareTables
  user: string
  state: 'running' | 'done' | 'failed' | 'stopped'
  error?: string
  started_unix_ms: number
  ended_unix_ms?: number
  table?: string
  rows: number
  remarks: string[]
  reports: TableReport[]
}

export interface Class {
  class: string
  aliases: string[]
  kind: string
  doc: string
}

export interface ConfigKey {
  name: string
  type: string
  required: boolean
  default_value: string | null
  importance: 'HIGH' | 'MEDIUM' | 'LOW'
  documentation: string
  group: string | null
  display_name: string
}

export interface ConfigInfo {
  definition: ConfigKey
  value: { name: string; value: string | null; recommended_values: string[]; errors: string[]; visible: boolean }
}

export interface ConfigInfos {
  name: string
  error_count: number
  groups: string[]
  configs: ConfigInfo[]
}

export interface FunctionLoad {
  backlog: number
  suspended_tables?: string[]
  calls_in_flight: number
  instances: Record<string, number>
  cause?: string
  fix?: string
}

export interface FunctionScale {
  max?: number
  auto?: boolean
  max_calls?: number
  max_rate?: number
}

export interface Fn {
  name: string
  current: string
  before: string[]
  versions: { version: string; digest: string; settings: Record<string, string>; created_unix_ms: number }[]
  connectors: string[]
  tasks: {
    connector: string
    task: number
    state: string
    worker: string
    version: string
    error?: string
    instances: number
  }[]
  shadow?: {
    version: string
    equal: number
    different: number
    differences: { field: string; records: number; accepted: boolean }[]
  }
  canary?: { version: string; share_percent: number; records: number; worse: number; ended?: string }
  scale: FunctionScale
  load?: FunctionLoad
  usage_outside_tasks?: Record<string, FunctionUsage>
}

export interface Node {
  id: string
  rest_addr: string
  coordinator: boolean
  worker: boolean
  leader: boolean
  alive: boolean
  version: string
  vote?: string
  drained: boolean
  capacity: number
  units: string[]
}

export interface Cluster {
  cluster_id: string
  version: string
  leader: string
  brokers: string[]
  embedded_broker: boolean
  nodes: Node[]
}

export interface Me {
  user: string
  role: 'admin' | 'read'
  records: boolean
  /** configs and controls have the patterns of the names that the user may inspect, and pause or restart. */
  configs?: string[]
  controls?: string[]
}

export type Config = Record<string, string>

/** Failure is an answer that is an error; its message is the server's own. Status 0: no answer came. */
export class Failure extends Error {
  constructor(
    readonly status: number,
    message: string,
    /** field is the wrong field of a pipeline's spec. */
    readonly field?: string,
  ) {
    super(message)
  }
}

/**
 * exchange sends text to the node that served the page and returns its answer as text: numbers keep all their digits.
 */
export async function exchange(method: string, path: string, body?: string, signal?: AbortSignal): Promise<string> {
  const response = await fetch('..' + path, {
    method,
    headers: { Accept: 'application/json', ...(body === undefined ? {} : { 'Content-Type': 'application/json' }) },
    body,
    signal,
  }).catch(() => {
    throw new Failure(0, texts.value.noAnswer)
  })
  const text = await response.text()
  if (response.ok) return text
  let error: { message?: string; field?: string } = { message: text }
  try {
    error = { ...JSON.parse(text) }
  } catch {
    // A proxy answers in its own form.
  }
  throw new Failure(response.status, error.message || `HTTP ${response.status}`, error.field)
}

/** ask sends a request and returns the answer's body. */
export async function ask<T>(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const text = await exchange(method, path, body === undefined ? undefined : JSON.stringify(body), signal)
  return (text === '' ? undefined : JSON.parse(text)) as T
}

export const get = <T>(path: string, signal?: AbortSignal): Promise<T> => ask<T>('GET', path, undefined, signal)

export const own = '/millrace/v1'

/** connectorPath is where the API has a connector. */
export const connectorPath = (name: string, rest = ''): string => `/connectors/${encodeURIComponent(name)}${rest}`

/** formOf asks for the keys of a class. Unlike a validation, this reaches no database and starts no function. */
export const formOf = (kind: string): Promise<ConfigInfos> => get(`${own}/classes/${encodeURIComponent(kind)}`)
