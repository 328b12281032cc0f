// What has happened to a connector, as a list that people can read: hundreds of tasks that start together are one line,
// and so is a task that fails again and again. No part of the page is touched here.

import type { Change, Event } from './api.ts'

/** Happening is a line of the timeline: what a user changed, or what became of tasks. */
export interface Happening {
  at: number
  kind: Kind
  change?: Change
  event?: Event
  /** tasks that this happened to; empty: to the connector itself. */
  tasks: number[]
  /** times is how often in a row, the first time at since. */
  times: number
  since: number
  /** from is the worker that had the task before. */
  from?: string
}

/** Kind is what a filter selects. */
export type Kind = 'changes' | 'schema' | 'failures' | 'moves' | 'restarts'
export const kinds: Kind[] = ['changes', 'schema', 'failures', 'moves', 'restarts']

export const failures = new Set(['FAILED', 'HUNG', 'PANICKED', 'QUARANTINED', 'STALLED', 'RETRYING'])

/** together is how far apart tasks may start and still be one line, again how far apart failures of a task may be. */
const together = 5000
const again = 600_000

/** alike drops what differs each time that the same thing happens: waiting times and numbers. */
const alike = (detail = ''): string => detail.replace(/[\d.]+/g, '')

function kindOf(event: Event, from?: string): Kind {
  if (event.event === 'SCHEMA CHANGED') return 'schema'
  if (event.event === 'MOVED' || from) return 'moves'
  return failures.has(event.event) ? 'failures' : 'restarts'
}

/** happenings joins changes and events, newest first. */
export function happenings(changes: Change[], events: Event[]): Happening[] {
  const out: Happening[] = changes.map((change) => ({
    at: change.at_unix_ms,
    since: change.at_unix_ms,
    kind: change.kind === 'restarted' ? 'restarts' : 'changes',
    change,
    tasks: [],
    times: 1,
  }))
  const workers = new Map<number, string>()
  // The newest lines that another event may join. A schema change tells its own time, so the order is made here.
  const open: Happening[] = []
  for (const event of [...events].sort((a, b) => a.at_unix_ms - b.at_unix_ms)) {
    if (event.event === 'STARTING') continue // its next state says more
    const task = event.task ?? -1
    const before = workers.get(task)
    const from = event.event === 'RUNNING' && before && before !== event.worker ? before : undefined
    workers.set(task, event.worker)
    const kind = kindOf(event, from)
    const fails =
      kind === 'failures' || open.some((h) => h.kind === 'failures' && h.times > 1 && h.tasks.includes(task))
    const same = open.find(
      (h) =>
        h.event?.event === event.event &&
        h.event.worker === event.worker &&
        h.from === from &&
        alike(h.event.detail) === alike(event.detail) &&
        event.at_unix_ms - h.at < (h.tasks.includes(task) ? (fails ? again : 0) : together),
    )
    if (same) {
      if (same.tasks.includes(task)) same.times++
      else same.tasks.push(task)
      same.at = event.at_unix_ms
      same.event = event
      continue
    }
    const line: Happening = {
      at: event.at_unix_ms,
      since: event.at_unix_ms,
      kind,
      event,
      tasks: [task],
      times: 1,
      from,
    }
    out.push(line)
    open.unshift(line)
    open.length = Math.min(open.length, 8)
  }
  return out.sort((a, b) => b.at - a.at)
}

/** ranges writes numbers in a few words: 0–4, 7. */
export function ranges(numbers: number[]): string {
  const parts: [number, number][] = []
  for (const n of [...numbers].sort((a, b) => a - b)) {
    const last = parts.at(-1)
    if (last && n === last[1] + 1) last[1] = n
    else parts.push([n, n])
  }
  return parts.map(([a, b]) => (a === b ? `${a}` : b === a + 1 ? `${a}, ${b}` : `${a}–${b}`)).join(', ')
}
