// Why a connector is behind, in a sentence, and whether it catches up.

import type { JSX } from 'preact'
import { useRef } from 'preact/hooks'
import type { Brief, Moment, TaskProgress } from './api.ts'
import { duration, number } from './parts.tsx'
import { waitOf } from './said.tsx'
import { texts } from './texts.ts'

/** late tells of a connector, or of a task, whether it is so far behind that somebody should know. */
export const late = (c: Pick<Brief, 'lag_ms' | 'lag_records'>): boolean => c.lag_ms >= 10_000 || c.lag_records >= 1000

/**
 * trend is how fast the records to do become fewer, each second, over the last two minutes; undefined: not known yet.
 */
export function trend(points: Moment[]): number | undefined {
  const last = points.at(-1)
  const first = points.find((p) => last && last.at_unix_ms - p.at_unix_ms <= 120_000 && p.lag_records >= 0)
  if (!last || !first || last.at_unix_ms - first.at_unix_ms < 15_000 || last.lag_records < 0) return undefined
  return ((first.lag_records - last.lag_records) * 1000) / (last.at_unix_ms - first.at_unix_ms)
}

/** useBusy is the share of the time that the functions of tasks have worked since the page was opened; 1: all of it. */
function useBusy(tasks: TaskProgress[]): number | undefined {
  const first = useRef<{ at: number; busy: number } | null>(null)
  const used = tasks.flatMap((task) => task.function ?? [])
  const busy = used.reduce((sum, f) => sum + f.busy_seconds, 0)
  const instances = used.reduce((sum, f) => sum + Math.max(1, f.instances), 0)
  const now = Date.now() / 1000
  if (!first.current || busy < first.current.busy) first.current = { at: now, busy }
  const seconds = now - first.current.at
  return instances > 0 && seconds >= 3 ? (busy - first.current.busy) / seconds / instances : undefined
}

export function Lagging({ tasks, points }: { tasks: TaskProgress[]; points: Moment[] }): JSX.Element | null {
  const t = texts.value
  const busy = useBusy(tasks)
  const slow = tasks.filter((task) => task.state === 'RUNNING' && late(task))
  if (slow.length === 0) return null
  const records = slow.reduce((sum, task) => sum + Math.max(0, task.lag_records), 0)
  const rate = slow.reduce((sum, task) => sum + task.records_per_second, 0)
  const gains = trend(points)
  const stalled = slow.find((task) => task.stalled)?.stalled
  const retrying = slow.find((task) => task.retrying)?.retrying
  const why = stalled ? (
    t.lateWaits(waitOf(stalled.waits_for))
  ) : retrying ? (
    <>
      {t.lateRetries}
      <span lang="en">{retrying}</span>
      {t.period}
    </>
  ) : busy !== undefined && busy > 0.7 ? (
    t.lateFunction(number(Math.min(100, Math.round(busy * 100))))
  ) : records > 0 ? (
    t.lateRate(number(Math.round(rate)))
  ) : (
    ''
  )
  return (
    <div class="notice" role="status">
      <p>
        <strong>{t.behind(duration(Math.max(...slow.map((task) => task.lag_ms), 0)))}</strong>
        {records > 0 && t.comma + t.toDo(number(records))}
        {slow.length < tasks.length && t.brackets(`${t.task} ${slow.map((task) => task.id).join(', ')}`)}
        {t.period}
        {why}
        {t.space}
        {gains !== undefined &&
          records > 0 &&
          (gains > 0.5 ? t.catchesUp(duration((records / gains) * 1000)) : t.fallsBack)}
      </p>
    </div>
  )
}
