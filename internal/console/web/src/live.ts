// What the page knows of the cluster: one stream of changes, which rests while nobody looks at the page.

import { signal } from '@preact/signals'
import { get, own, type Brief, type Link, type Me, type OverviewChange, type Progress, type Revisions } from './api.ts'
import { useChange } from './parts.tsx'
import { covers } from './patterns.ts'

export interface Overview {
  leader: string
  workers: number
  workersAlive: number
  connectors: Map<string, Brief>
  links: Link[]
}

/** overview is undefined until the first event has come. */
export const overview = signal<Overview | undefined>(undefined)
/** progress is that of the connector that is looked at. */
export const progress = signal<Progress | undefined>(undefined)
/** revisions are those of the same connector, or of the function that is looked at. */
const revisions = signal<Revisions | undefined>(undefined)
/** away: the node does not answer; what the page shows is old. */
export const away = signal(false)
export const me = signal<Me>({ user: '', role: 'read', records: false })
/** may reports whether the user may see the config of a name, or control it. Without a name, it asks for all. */
export const may = (right: 'configs' | 'controls', name?: string): boolean =>
  name === undefined ? (me.value[right]?.includes('*') ?? false) : covers(me.value[right], name)
/** identified: the node has said who the user is. */
export const identified = signal(false)

let source: EventSource | undefined
let opening: ReturnType<typeof setTimeout> | undefined
let watched = ''
let watchedFunction = ''
let tailed = false

/** apply adds an event to what is known. */
export function apply(old: Overview | undefined, change: OverviewChange): Overview {
  const connectors = new Map(old?.connectors)
  for (const name of change.gone) connectors.delete(name)
  for (const brief of change.connectors) connectors.set(brief.name, brief)
  return {
    leader: change.leader,
    workers: change.workers,
    workersAlive: change.workers_alive,
    connectors,
    links: change.links ?? old?.links ?? [],
  }
}

/** reopen ends the stream, and opens one that fits the view. Several calls of one navigation open only one stream. */
function reopen(delayMS = 0): void {
  source?.close()
  clearTimeout(opening)
  opening = setTimeout(() => document.hidden || open(), delayMS)
}

function open(): void {
  if (!identified.value) identify()
  const wanted = { connector: watched, logs: watched && tailed ? 'true' : '', function: watchedFunction }
  const query = new URLSearchParams(Object.entries(wanted).filter(([, value]) => value))
  let first = true
  source = new EventSource(`..${own}/overview/stream?${query}`)
  source.onmessage = (event: MessageEvent<string>) => {
    const change = JSON.parse(event.data) as OverviewChange
    overview.value = apply(first ? undefined : overview.value, change)
    if (change.progress) progress.value = change.progress
    if (change.revisions) revisions.value = change.revisions
    if (away.value) identify() // the node may have been away for this request, too, or have other logins now
    first = false
    away.value = false
  }
  source.onerror = () => {
    away.value = true
    first = true
    // The browser tries again by itself, unless the answer was no stream at all.
    if (source?.readyState === EventSource.CLOSED) reopen(2000)
  }
}

/** watch has the stream bring the progress of a connector, too; an empty name: of none. */
export function watch(connector: string): void {
  if (connector === watched) return
  watched = connector
  progress.value = undefined
  reopen()
}

/** watchFunction has the stream tell of changes of a function; an empty name: of none. */
export function watchFunction(name: string): void {
  if (name === watchedFunction) return
  watchedFunction = name
  reopen()
}

/** tail has the stream tell of new log lines of the watched connector, or ends that. */
export function tail(on: boolean): void {
  if (on === tailed) return
  tailed = on
  if (watched) reopen()
}

/** useRevision calls again whenever the stream says that an endpoint of the watched connector or function has news. */
export function useRevision(endpoint: keyof Revisions, again: () => void): void {
  useChange(revisions.value?.[endpoint], again)
}

function identify(): void {
  get<Me>(`${own}/me`).then(
    (answer) => {
      me.value = answer
      identified.value = true
    },
    () => {
      away.value = true
      reopen(2000)
    },
  )
}

export function start(): void {
  document.addEventListener('visibilitychange', () => reopen())
  if (!document.hidden) open()
}
