// The plan of a new or changed pipeline: what needs a decision, what changes, and which copies are loaded.

import type { ComponentChildren, JSX } from 'preact'
import type { PipelineProblem, Plan, PlannedCopy } from './api-pipelines.ts'
import { Diff } from './diff.tsx'
import { number, Table } from './parts.tsx'
import { sortFindings } from './pipeline-draft.ts'
import { Problems } from './pipeline-parts.tsx'
import { formTexts } from './texts-form.ts'
import { texts } from './texts.ts'

/** PlanView shows its children between the effects and the notes. plan is missing if the node has refused the spec. */
export function PlanView(p: { plan?: Plan; findings: PipelineProblem[]; children: ComponentChildren }): JSX.Element {
  const t = formTexts.value.plan
  const { errors, warnings, notes, routine } = sortFindings(p.findings)
  const costly = p.plan?.action === 'reload' || !!p.plan?.calls?.length
  return (
    <>
      <Findings title={t.errors(errors.length)} list={errors} />
      <Findings title={t.warnings(warnings.length)} list={warnings} />
      {!errors.length && !warnings.length && !costly && <p>{t.clear}</p>}
      {p.plan && <Effects plan={p.plan} />}
      {p.children}
      <Findings title={t.notes} list={notes} />
      {routine.length > 0 && (
        <details class="own">
          <summary>{t.routine(routine.length)}</summary>
          <Problems list={routine} />
        </details>
      )}
      {p.plan && <Copies plan={p.plan} />}
    </>
  )
}

function Findings({ title, list }: { title: string; list: PipelineProblem[] }): JSX.Element | null {
  if (!list.length) return null
  return (
    <section class="plan-findings">
      <h3>{title}</h3>
      <Problems list={list} />
    </section>
  )
}

/** affectedCopies returns all copies of a new pipeline, or those that a change loads or repairs. */
const affectedCopies = (plan: Plan) =>
  plan.tables
    .flatMap((table) => table.copies.map((copy) => ({ ...table, copy })))
    .filter(({ copy }) => plan.action === 'create' || copy.load || copy.repair)

function Effects({ plan }: { plan: Plan }): JSX.Element {
  const t = texts.value.pipeline
  return (
    <>
      {plan.action !== 'create' && (
        <p class={plan.action === 'reload' ? 'notice' : ''}>{t.effects[plan.action](affectedCopies(plan).length)}</p>
      )}
      {plan.calls?.map(({ step, message }) => (
        <p key={step} class="notice" lang="en">
          {message}
        </p>
      ))}
      <Diff changes={plan.changes} />
    </>
  )
}

function Copies({ plan }: { plan: Plan }): JSX.Element | null {
  const t = texts.value.pipeline
  const shown = affectedCopies(plan)
  const several = new Set(plan.tables.flatMap((table) => table.copies.map((copy) => copy.target))).size > 1
  if (!shown.length) return null
  return (
    <Table
      label={t.stages.plan}
      rows={shown}
      id={(x) => `${x.source} ${x.table} ${x.copy.target}`}
      columns={[
        { name: t.table, wide: true, show: (x) => x.table },
        { name: t.rows, number: true, show: (x) => (x.rows < 0 ? '?' : number(x.rows)) },
        {
          name: t.size,
          number: true,
          show: (x) => (x.bytes < 0 ? '?' : `${number(Math.ceil(x.bytes / 1e5) / 10)} MB`),
        },
        { name: t.copy, wide: true, show: ({ copy }) => (several ? `${copy.target}: ` : '') + copy.name },
        { name: t.work, show: ({ copy }) => t.works[copy.load ? 'load' : copy.repair ? 'repair' : 'none'] },
        { name: t.types, wide: true, show: ({ copy }) => <Types copy={copy} /> },
      ]}
    />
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
