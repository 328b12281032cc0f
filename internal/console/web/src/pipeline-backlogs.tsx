// The targets that are behind: what limits each, and when it will have caught up.

import type { JSX } from 'preact'
import type { Backlog } from './api-pipelines.ts'
import { duration, Table } from './parts.tsx'
import { Advice } from './problem-line.tsx'
import { texts } from './texts.ts'

/** stepMS rounds an estimate, which would otherwise flicker. */
const stepMS = 5000

export function Backlogs({ rows }: { rows: Backlog[] }): JSX.Element {
  const t = texts.value.pipeline.backlogs
  const limit = (b: Backlog): string => (b.rate_limited ? t.rateLimit(b.part) : t.limits[b.limit](b.part))
  const end = ({ trend, catch_up_ms: ms = 0 }: Backlog): string =>
    trend === 'catching-up' ? t.after(duration(Math.max(1, Math.round(ms / stepMS)) * stepMS)) : t.trends[trend]
  return (
    <section>
      <h2>{t.title}</h2>
      <Table
        label={t.title}
        rows={rows}
        id={(b) => b.target}
        columns={[
          { name: texts.value.pipeline.target, show: (b) => b.target },
          { name: t.work, show: (b) => (b.loading ? t.load : t.changes) },
          { name: t.limit, show: (b) => <strong>{limit(b)}</strong> },
          { name: t.end, wide: true, show: end },
        ]}
      />
      {rows
        .filter((b) => b.fix)
        .map((b) => (
          <div key={b.target} class="notice">
            <span lang="en">
              <strong>{b.target}:</strong> {b.message}
            </span>
            <Advice of={[b]} />
          </div>
        ))}
    </section>
  )
}
