// The answers of the form for a pipeline, and the spec that follows from them. Nothing here touches the page.

import type {
  PipelineProblem,
  PipelineSpec,
  PreviewedTable,
  SourceSpec,
  StepSpec,
  System,
  Systems,
  TargetSpec,
} from './api-pipelines.ts'
import { literal, matcher } from './patterns.ts'
import {
  emptyAddress,
  formatAddress,
  hidden,
  isFiles,
  liftSettings,
  parseAddress,
  reference,
  type Address,
} from './pipeline-address.ts'

export type Login = Record<'host' | 'port' | 'database' | 'user' | 'password' | 'options', string>

export interface Step {
  spec: StepSpec
  stored?: StepSpec
  /** action and column are set for a step whose mapping the form writes. */
  action?: 'mask' | 'omit'
  column?: string
}

/** Part is a source or target. */
export interface Part {
  spec: TargetSpec
  /** stored is the spec before the edit. A new part has none. */
  stored?: TargetSpec
  /** system is missing for a connector class. */
  system?: System
  /** login is set if the form shows the URL as several fields. */
  login?: Login
  /** address takes the place of login for files and mail. */
  address?: Address
  steps: Step[]
}

export interface Draft {
  /** spec has all fields besides these lists, also those that the form does not show. */
  spec: Omit<PipelineSpec, 'sources' | 'steps' | 'targets'>
  sources: Part[]
  steps: Step[]
  targets: Part[]
}

const isKept = (text: string): boolean => text === hidden || text.match(reference)?.[0] === text
const escape = (text: string): string => (isKept(text) ? text : encodeURIComponent(text))

export const schemeOf = (url = ''): string => url.slice(0, Math.max(0, url.indexOf('://')))

export function urlOf(scheme: string, l: Login): string {
  const login = l.user || l.password ? `${escape(l.user.trim())}${l.password && `:${escape(l.password)}`}@` : ''
  const host = l.host.trim().replace(/^[\da-f]*(:[\da-f.]*){2,}$/i, '[$&]')
  const options = l.options.trim().replace(/^\??(?=.)/, '?')
  return `${scheme}://${login}${host}${l.port && `:${l.port}`}/${escape(l.database.trim())}${options}`
}

/** loginOf splits a URL into fields. It returns undefined unless these fields give the same URL again. */
export function loginOf(url: string): Login | undefined {
  const masked = url.replace(reference, (text) => 'x'.repeat(text.length))
  const form = /^[^/]+:\/\/(?:([^:@/]*)(?::([^@/]*))?@)?(\[[^\]]*\]|[^:/?]*)(?::([^/?]*))?(?:\/([^?]*))?(?:\?(.*))?$/d
  const parts = form.exec(masked)?.indices?.map((at) => (at ? url.slice(...at) : ''))
  if (!parts) return undefined
  const decode = (text = ''): string => {
    try {
      return isKept(text) ? text : decodeURIComponent(text)
    } catch {
      return text
    }
  }
  const [, user, password, host = '', port = '', database, options = ''] = parts
  const login = { user: decode(user), password: decode(password), host, port, database: decode(database), options }
  return [url, `${url}/`].includes(urlOf(schemeOf(url), login)) ? login : undefined
}

export const isFunction = (system?: System): boolean => system?.scheme === 'function'

/** purposesOf returns the purposes that a target can have. Only Parquet files have types for analytics. */
export function purposesOf({ system, address }: Pick<Part, 'system' | 'address'>): string[] {
  return (address?.params['format'] || 'parquet') === 'parquet' ? (system?.purposes ?? []) : []
}

/** usualPurpose is never application, because such a copy also drops the tables that its source drops. */
const usualPurpose = (part: Pick<Part, 'system' | 'address'>): string | undefined =>
  purposesOf(part).find((purpose) => purpose === 'analytics')

/** newPart returns an empty source or target. It keeps the name and the login of the part that it replaces. */
export function newPart(system: System, old?: Partial<Part>): Part {
  const blank = { host: '', port: '', database: '', user: '', password: '', options: '' }
  const login = system.whole_url ? undefined : (old?.login ?? blank)
  const scheme = { s3: 'file', smtp: 'smtp' }[system.scheme]
  const address = scheme ? emptyAddress(scheme) : undefined
  const url = address ? formatAddress(address) : login ? urlOf(system.scheme, login) : ''
  const place = isFunction(system) ? { function: '' } : { url }
  return {
    system,
    login,
    address,
    spec: { name: old?.spec?.name, tables: old?.spec?.tables, for: usualPurpose({ system }), ...place },
    steps: old?.steps ?? [],
  }
}

/** withAddress changes the address of files or mail. An unchanged one keeps its spelling, and so its secret. */
export function withAddress(part: Part, address: Address): Part {
  const [url, stored] = [formatAddress(address), parseAddress(part.stored?.url)]
  const spec = { ...part.spec, url: stored && formatAddress(stored) === url ? part.stored?.url : url }
  const next = { ...part, address, spec }
  const usual = usualPurpose(next)
  if (usual !== usualPurpose(part)) spec.for = usual && (part.stored ? part.stored.for : usual)
  return next
}

/** settingsOf returns the spec of a file source, with the settings of its URL as fields. */
export const settingsOf = (part: Part): SourceSpec => liftSettings(part.spec, part.address?.options ?? '').spec

/** withSettings changes fields of the result of settingsOf. */
export function withSettings(part: Part, more: SourceSpec): Part {
  const { spec, options } = liftSettings(part.spec, part.address?.options ?? '')
  const next = { ...part, spec: { ...spec, ...more } }
  return part.address ? withAddress(next, { ...part.address, options }) : next
}

/** columnsOf lists the columns that were read, and then those that only the spec names. */
export function columnsOf(
  spec: SourceSpec,
  table?: PreviewedTable,
): { name: string; declared: string; inferred?: string }[] {
  const read = new Map(table?.columns?.map((c) => [c.name, c.type]))
  const declared = new Map(Object.entries(spec.columns ?? {}))
  return [...new Set([...read.keys(), ...(spec.key ?? []), ...declared.keys()])].map((name) => ({
    name,
    declared: declared.get(name) ?? '',
    inferred: declared.has(name) ? undefined : read.get(name),
  }))
}

export const readsOnlyFiles = (draft: Draft): boolean => draft.sources.every((part) => isFiles(part.address))

export const emptyDraft = ({ sources, targets }: Systems): Draft => ({
  spec: { pipeline: '' },
  sources: [newPart(sources[0])],
  steps: [],
  targets: [newPart(targets[0])],
})

export function systemOf(spec: TargetSpec, systems: System[]): System | undefined {
  const scheme = spec.function ? 'function' : schemeOf(spec.url)
  return systems.find((s) => s.scheme === scheme) ?? systems.find((s) => s.aliases?.includes(scheme))
}

/** otherSystem returns the system of a part's address if it is not the chosen one. The node sees only the address. */
export function otherSystem({ spec, system }: Part, systems: System[]): System | undefined {
  const url = spec.url?.trim().toLowerCase()
  return system && !systemOf({ url }, [system]) ? systemOf({ url }, systems) : undefined
}

/** textKey has the text of a notification. It is no part of the address, whose secret an edit would need again. */
export const textKey = 'message.template'
export const notifies = (system?: System): boolean => ['slack', 'smtp'].includes(system?.scheme ?? '')

export function draftOf({ sources, steps, targets, ...spec }: PipelineSpec, systems: Systems): Draft {
  const stepsOf = (list: StepSpec[] = []): Step[] => list.map((step) => ({ spec: step, stored: step }))
  const partOf = (stored: TargetSpec, known: System[]): Part => ({
    spec: stored,
    stored,
    system: systemOf(stored, known),
    address: parseAddress(stored.url),
    // A rotated password needs its own field, also where a new part has only a URL.
    login:
      stored.url?.includes(`:${hidden}@`) || !systemOf(stored, known)?.whole_url
        ? loginOf(stored.url ?? '')
        : undefined,
    steps: stepsOf(stored.steps),
  })
  return {
    spec,
    sources: sources.map((source) => partOf(source, systems.sources)),
    steps: stepsOf(steps),
    targets: targets.map((target) => partOf(target, systems.targets)),
  }
}

function stepSpecOf({ spec, action, column = '' }: Step): StepSpec {
  const name = JSON.stringify(column)
  if (!action) return spec
  return { ...spec, mapping: action === 'mask' ? `row.change(${name}, "***")` : `row.without(${name})` }
}

/** actionOf recognizes the mappings that stepSpecOf writes. */
export function actionOf({ mapping = '' }: StepSpec): Step['action'] {
  if (/^row\.change\("[^"]*", "\*\*\*"\)$/.test(mapping)) return 'mask'
  return /^row\.without\("[^"]*"\)$/.test(mapping) ? 'omit' : undefined
}

export function specOf(draft: Draft): PipelineSpec {
  const steps = (list: Step[]): StepSpec[] | undefined => (list.length ? list.map(stepSpecOf) : undefined)
  return {
    ...draft.spec,
    sources: draft.sources.map((source) => source.spec),
    steps: steps(draft.steps),
    targets: draft.targets.map((target) => ({ ...target.spec, steps: steps(target.steps) })),
  }
}

export const protectionOf = (table: string, column: string): string => `${literal(table)}.${column}`

/** withProtection protects a column. It adds a mask as the first step, unless a mapping seems to hide the column. */
export function withProtection(draft: Draft, table: string, column: string): Draft {
  const calls = ['change', 'without'].flatMap((call) => [`.${call}("${column}"`, `.${call}('${column}'`])
  const isMasked = draft.steps
    .map(stepSpecOf)
    .some((step) => matcher(step.tables ?? ['*'])(table) && calls.some((call) => step.mapping?.includes(call)))
  const mask: Step = { action: 'mask', column, spec: { tables: [literal(table)] } }
  return {
    ...draft,
    spec: { ...draft.spec, protect: [...(draft.spec.protect ?? []), protectionOf(table, column)] },
    steps: isMasked ? draft.steps : [mask, ...draft.steps],
  }
}

/** withoutProtection removes an entry of protect. Its mask stays. */
export function withoutProtection(draft: Draft, entry: string): Draft {
  const protect = draft.spec.protect?.filter((other) => other !== entry)
  return { ...draft, spec: { ...draft.spec, protect: protect?.length ? protect : undefined } }
}

/**
 * withoutSteps returns a spec whose steps end after the first ones of the pipeline, or of one target. A spec without
 * steps loses protect too, which the plan refuses without its masks.
 */
export function withoutSteps(spec: PipelineSpec, keep = 0, target?: number): PipelineSpec {
  return {
    ...spec,
    steps: target === undefined ? spec.steps?.slice(0, keep) : spec.steps,
    protect: target === undefined && keep === 0 ? undefined : spec.protect,
    targets: spec.targets.map((t, i) => ({ ...t, steps: i === target ? t.steps?.slice(0, keep) : undefined })),
  }
}

export const sourceName = (source?: TargetSpec): string => source?.name || 'source'
export const targetName = (target?: TargetSpec): string => target?.name || 'target'

/** stepLabel is the node's name of a step. */
export const stepLabel = (index: number, target?: TargetSpec): string =>
  `step ${index + 1}${target ? ` of ${targetName(target)}` : ''}`

/** Issue is a problem at a path of the spec, such as targets[0].when. */
export interface Issue extends PipelineProblem {
  path: string
}

/** locator returns a function that finds the path of a problem's part. That can be a label, or a path already. */
export function locator(spec: PipelineSpec): (part: string) => string {
  const steps = (path: string, list: StepSpec[] = [], target?: TargetSpec): [string, string][] =>
    list.map((_, i) => [stepLabel(i, target), `${path}steps[${i}]`])
  const labels: [string, string][] = [
    ...spec.targets.flatMap((t, i) => steps(`targets[${i}].`, t.steps, t)),
    ...steps('', spec.steps),
    ...spec.sources.map((s, i): [string, string] => [sourceName(s), `sources[${i}]`]),
    ...spec.targets.map((t, i): [string, string] => [targetName(t), `targets[${i}]`]),
  ]
  return (part) =>
    labels.find(([label]) => `${part} `.startsWith(`${label} `))?.[1] ?? part.replace(/^source\./, 'sources[0].')
}

/** placeIssue moves an issue about protect or the content of files to the place where the user can resolve it. */
export function placeIssue(issue: Issue, draft: Draft): Issue {
  if (issue.path === 'pipeline' && issue.message.startsWith('protect ')) return { ...issue, path: 'protect' }
  const [, index, field] = /^sources\[(\d+)\](?:$|\.(table|key|columns|complete)\b)/.exec(issue.path) ?? []
  const isContent = field || issue.code === 'types-inferred' || issue.code === 'record-unfit'
  return isContent && isFiles(draft.sources[Number(index)]?.address) ? { ...issue, path: `files[${index}]` } : issue
}

/** sortFindings groups a plan's findings by their urgency. Only a note can be routine. */
export function sortFindings(
  all: PipelineProblem[],
): Record<'errors' | 'warnings' | 'notes' | 'routine', PipelineProblem[]> {
  const of = (severity: string): PipelineProblem[] => all.filter((p) => p.severity === severity)
  return {
    errors: of('error'),
    warnings: of('warning'),
    notes: of('note').filter((p) => !p.routine),
    routine: of('note').filter((p) => p.routine),
  }
}

export const stages = ['source', 'tables', 'target', 'steps', 'plan'] as const
export type Stage = (typeof stages)[number]

/** stageOf returns the stage of the form that has the field of a path. */
export function stageOf(path: string): Stage {
  if (/^(targets\[\d+\]\.)?steps\b|^protect\b/.test(path)) return 'steps'
  if (/^(pipeline|sources)\b/.test(path)) return 'source'
  if (/^(tables|exclude|files)\b/.test(path)) return 'tables'
  return /^targets\b/.test(path) ? 'target' : 'plan'
}
