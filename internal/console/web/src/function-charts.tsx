// A function's calls, errors and durations over the last hour.

import type { JSX } from 'preact'
import { get, own } from './api.ts'
import { Curve } from './chart.tsx'
import { Answered, duration, number, useAnswer, useEvery } from './parts.tsx'
import { texts } from './texts.ts'

interface FunctionHistory {
  step_ms: number
  points: { at_unix_ms: number; calls: number; changes: number; errors: number; duration_ms: number }[]
}

const refreshMS = 10_000

export function FunctionCharts({ name }: { name: string }): JSX.Element {
  const t = texts.value
  const path = `${own}/functions/${encodeURIComponent(name)}/history`
  const history = useAnswer((signal) => get<FunctionHistory>(path, signal), name)
  useEvery(refreshMS, history.again)
  const curves = ({ points, step_ms: stepMS }: FunctionHistory): JSX.Element => {
    if (points.length < 2) return <p class="soft">{t.historyShort}</p>
    const perMinute = (count: number): number => (count * 60_000) / stepMS
    return (
      <div class="curves">
        <Curve title={t.functionCharts.calls} points={points} value={(m) => perMinute(m.calls)} show={number} />
        <Curve title={t.functionCharts.errors} points={points} value={(m) => perMinute(m.errors)} show={number} />
        <Curve title={t.functionCharts.duration} points={points} value={(m) => m.duration_ms} show={duration} />
      </div>
    )
  }
  return (
    <section>
      <h2>{t.lastHour}</h2>
      <Answered of={history}>{curves}</Answered>
    </section>
  )
}
