// The plan of a new or changed pipeline: what changes, and which copies are loaded.

import type { JSX } from 'preact'
import type { Plan, PlannedCopy } from './api-pipelines.ts'
import { Diff } from './diff.tsx'
import { number, Table } from './parts.tsx'
import { texts } from './texts.ts'

export function PlanView({ plan }: { plan: Plan }): JSX.Element {
  const t = texts.value.pipeline
  const copies = plan.tables.flatMap((table) => table.copies.map((copy) => ({ ...table, copy })))
  const shown = plan.action === 'create' ? copies : copies.filter(({ copy }) => copy.load || copy.repair)
  const several = new Set(copies.map((x) => x.copy.target)).size > 1
  return (
    <>
      {plan.action !== 'create' && (
        <p class={plan.action === 'reload' ? 'notice' : ''}>{t.effects[plan.action](shown.length)}</p>
      )}
      {plan.calls?.map(({ step, message }) => (
        <p key={step} class="notice" lang="en">
          {message}
        </p>
      ))}
      <Diff changes={plan.changes} />
      {shown.length > 0 && (
        <Table
          label={t.stages.plan}
          rows={shown}
          id={(x) => `${x.source} ${x.table} ${x.copy.target}`}
          columns={[
            { name: t.table, long: true, show: (x) => x.table },
            { name: t.rows, number: true, show: (x) => (x.rows < 0 ? '?' : number(x.rows)) },
            {
              name: t.size,
              number: true,
              show: (x) => (x.bytes < 0 ? '?' : `${number(Math.ceil(x.bytes / 1e5) / 10)} MB`),
            },
            { name: t.copy, show: ({ copy }) => (several ? `${copy.target}: ` : '') + copy.name },
            { name: t.work, show: ({ copy }) => t.works[copy.load ? 'load' : copy.repair ? 'repair' : 'none'] },
            { name: t.types, wide: true, show: ({ copy }) => <Types copy={copy} /> },
          ]}
        />
      )}
    </>
  )
}

function Types({ copy: { columns } }: { copy: PlannedCopy }): JSX.Element | null {
  if (!columns) return null
  const lossy = columns.filter((c) => c.loss).length
  return (
    <details>
      <summary class={lossy ? 'late' : ''}>{texts.value.pipeline.columnCount(columns.length, lossy)}</summary>
      {columns.map((c) => (
        <p key={c.name} class="fine" lang="en">
          {c.name}: {c.source_type} → {c.target_type} <span class="late">{c.loss}</span>
        </p>
      ))}
    </details>
  )
}
