// Rate, lag and state of the map's nodes and edges, in a few characters.

import { computed } from '@preact/signals'
import type { JSX } from 'preact'
import type { Brief } from './api.ts'
import { late } from './lagging.tsx'
import { duration } from './parts.tsx'
import type { Drawing } from './pipelines.ts'
import { language, texts } from './texts.ts'

const compact = computed(() => new Intl.NumberFormat(language.value, { notation: 'compact' }))

const rests = (c: Brief): boolean => c.state === 'PAUSED' || c.state === 'STOPPED'

export const rateOf = (c: Brief): string => texts.value.perSecond(compact.value.format(c.records_per_second))

/** lagOf returns the lag as a time if the time is what matters, and otherwise in records. It is empty if unknown. */
export function lagOf(c: Brief): string {
  const t = texts.value
  if (c.lag_ms >= 10_000 || (c.lag_records < 0 && c.lag_ms >= 0)) return t.lagOf(duration(c.lag_ms))
  return c.lag_records < 0 ? '' : t.lagOf(compact.value.format(c.lag_records))
}

/**
 * Traffic describes an edge by its reader. An edge without a reader has its writer's figures, if it is the only one.
 */
export interface Traffic {
  of?: Brief
  /** total: the figures include other edges, because connectors do not count by topic. */
  total: boolean
  tone: 'broken' | 'slow' | 'rests' | 'flows' | ''
}

export function trafficOf({ from, to }: Drawing['edges'][number], edges: Drawing['edges']): Traffic {
  const shared = edges.filter((e) => (to.connector ? e.to === to : e.from === from)).length > 1
  const of = to.connector ?? (shared ? undefined : from.connector)
  const total = shared && !!of
  if (!of) return { total, tone: '' }
  if (of.state === 'FAILED' || from.connector?.state === 'FAILED') return { of, total, tone: 'broken' }
  if (rests(of)) return { of, total, tone: 'rests' }
  if (of.state !== 'RUNNING' || (to.connector && late(of))) return { of, total, tone: 'slow' }
  return { of, total, tone: of.records_per_second > 0 ? 'flows' : '' }
}

/** EdgeFigures shows the rate, or the state if the connector does not run. */
export function EdgeFigures({ traffic, withLag }: { traffic: Traffic; withLag: boolean }): JSX.Element | null {
  const t = texts.value
  const { of, total, tone } = traffic
  if (!of) return null
  const sum = total ? 'Σ ' : ''
  const lag = withLag ? lagOf(of) : ''
  const [head, more] = of.state === 'RUNNING' ? [sum + rateOf(of), lag] : [t.states[of.state], lag && sum + lag]
  return (
    <span class="figures" title={[head, more, total && t.totalOf(of.name)].filter(Boolean).join('\n')}>
      <span class={{ broken: 'cause', slow: 'late', rests: 'soft', flows: '', '': 'soft' }[tone]}>
        {head}
        {more && ` · ${more}`}
      </span>
    </span>
  )
}
