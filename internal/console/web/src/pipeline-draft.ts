// The answers of the form "New pipeline", and the spec that follows from them. Nothing here touches the page.

import type { PipelineSpec, PlannedTable, StepSpec } from './api-pipelines.ts'

/** System is a kind of source or target. One with an example takes a whole URL instead of host and login. */
export interface System {
  scheme: string
  label: string
  port?: string
  example?: string
}

const mysql = { scheme: 'mysql', label: 'MySQL, MariaDB', port: '3306' }
const postgres = { scheme: 'postgres', label: 'PostgreSQL', port: '5432' }

export const sourceSystems: System[] = [mysql, postgres, { scheme: 'mongodb', label: 'MongoDB', port: '27017' }]
export const targetSystems: System[] = [
  postgres,
  mysql,
  { scheme: 'clickhouse', label: 'ClickHouse', port: '8123' },
  { scheme: 'clickhouse+https', label: 'ClickHouse (HTTPS)', port: '8443' },
  { scheme: 'iceberg', label: 'Apache Iceberg', example: 'iceberg+https://client:secret@catalog/api?warehouse=lake' },
  { scheme: 'search', label: 'Elasticsearch, OpenSearch', example: 'elasticsearch+https://user:secret@search:9200' },
  { scheme: 'file', label: 'Parquet, CSV, S3', example: 's3://bucket/shop?format=parquet, file:///data/shop' },
]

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

export const emptyDraft: Draft = {
  name: '',
  source: { ...blank, system: mysql },
  skipped: new Set(),
  newTables: true,
  steps: [],
  target: { ...blank, system: postgres },
  shape: 'mirror',
  onDrop: 'keep',
  onExisting: 'refuse',
}

const escape = (text: string): string => (/^\$\{\w+:[^}]*\}$/.test(text) ? text : encodeURIComponent(text))

function urlOf(s: Server): string {
  if (s.system.example) return s.url.trim()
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

export function specOf(draft: Draft, tables: PlannedTable[]): PipelineSpec {
  const names = (skipped: boolean): string[] =>
    tables.filter((t) => draft.skipped.has(t.table) === skipped).map((t) => literal(t.table))
  const policy = draft.target.system.scheme === 'file' ? {} : { shape: draft.shape, on_drop: draft.onDrop }
  return {
    pipeline: draft.name,
    sources: [{ url: urlOf(draft.source) }],
    ...(draft.newTables ? { exclude: names(true) } : { tables: names(false) }),
    steps: draft.steps.map(stepOf),
    targets: [{ url: urlOf(draft.target), ...policy, on_existing: draft.onExisting }],
  }
}
