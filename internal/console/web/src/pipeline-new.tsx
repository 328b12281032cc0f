// The form "New pipeline": source, tables, steps, target and plan. It has passwords, so it stays out of the address.

import type { JSX } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type { PipelineProblem, Plan, PlannedTable } from './api-pipelines.ts'
import { ask, get, own } from './api.ts'
import { me } from './live.ts'
import { Answered, attempt, number, Table, trouble, useAnswer, useChange } from './parts.tsx'
import { emptyDraft, shapeOf, specOf, type Draft, type Systems } from './pipeline-draft.ts'
import { Input, Picker, ServerFields, StepFields, TableFields, type Stage } from './pipeline-fields.tsx'
import { Problems } from './pipeline-page.tsx'
import { go } from './route.ts'
import { texts } from './texts.ts'

const stages = ['source', 'tables', 'steps', 'target', 'plan'] as const

export function NewPipeline(): JSX.Element {
  const systems = useAnswer((signal) => get<Systems>(`${own}/pipeline-systems`, signal), 'systems')
  return <Answered of={systems}>{(answer) => <Form systems={answer} />}</Answered>
}

function Form({ systems }: { systems: Systems }): JSX.Element {
  const t = texts.value.pipeline
  const [draft, setDraft] = useState(() => emptyDraft(systems))
  const [position, setPosition] = useState(0)
  const [tables, setTables] = useState<PlannedTable[]>([])
  const [planned, setPlanned] = useState<PlannedTable[]>([])
  const [problems, setProblems] = useState<PipelineProblem[]>([])
  const [busy, setBusy] = useState(false)
  const heading = useRef<HTMLHeadingElement>(null)
  useChange(problems, () => heading.current?.focus()) // each move and each refusal sets a new list
  if (me.value.role !== 'admin') return <p>{texts.value.mayRead}</p>

  const stage = stages[position] ?? 'source'
  const change = (part: Partial<Draft>): void => setDraft((old) => ({ ...old, ...part }))
  const moveTo = (next: number, found: PipelineProblem[] = []): void => {
    trouble.value = ''
    setProblems(found)
    if (!found.some((p) => p.severity === 'error')) setPosition(next)
  }
  const advance = async (): Promise<void> => {
    let plan: Plan | undefined
    if (stage === 'source') {
      const { pipeline, sources } = specOf(draft, [])
      plan = await ask<Plan>('POST', `${own}/pipeline-surveys`, { pipeline, source: sources[0] })
      setTables(plan.tables)
    } else if (stage === 'target') {
      plan = await ask<Plan>('POST', `${own}/pipeline-plans`, specOf(draft, tables))
      setPlanned(plan.tables)
    } else if (stage === 'plan') {
      await ask('POST', `${own}/pipelines`, specOf(draft, tables))
      return go(['pipelines', draft.name])
    }
    moveTo(position + 1, plan?.problems)
  }
  const submit = (event: Event): void => {
    event.preventDefault()
    setBusy(true)
    void attempt(advance).then(() => setBusy(false))
  }
  const props = { draft, tables, change }
  const nothing = stage === 'tables' && !draft.newTables && tables.every((x) => draft.skipped.has(x.table))
  return (
    <form class="editor wizard" onSubmit={submit}>
      <h1>{t.create}</h1>
      <ol class="stages">
        {stages.map((name) => (
          <li key={name} aria-current={name === stage ? 'step' : undefined}>
            {t.stages[name]}
          </li>
        ))}
      </ol>
      <h2 ref={heading} tabIndex={-1}>
        {t.questions[stage]}
      </h2>
      <Problems list={problems} />
      <fieldset disabled={busy}>
        {stage === 'source' && <SourceFields {...props} systems={systems} />}
        {stage === 'tables' && <TableFields {...props} />}
        {stage === 'steps' && <StepFields {...props} />}
        {stage === 'target' && <TargetFields {...props} systems={systems} />}
        {stage === 'plan' && <PlannedTables tables={planned} />}
      </fieldset>
      <div class="bar actions">
        <button class="primary" disabled={busy || nothing}>
          {busy ? t.checking : stage === 'plan' ? t.start : t.next}
        </button>
        {position > 0 && (
          <button type="button" disabled={busy} onClick={() => moveTo(position - 1)}>
            {t.back}
          </button>
        )}
      </div>
    </form>
  )
}

function SourceFields({ draft, change, systems }: Stage & { systems: Systems }): JSX.Element {
  const t = texts.value.pipeline
  return (
    <>
      <Input
        label={t.name}
        hint={t.nameHint}
        value={draft.name}
        set={(name) => change({ name })}
        attributes={{ required: true }}
      />
      <ServerFields systems={systems.sources} server={draft.source} set={(source) => change({ source })} />
    </>
  )
}

function TargetFields({ draft, change, systems }: Stage & { systems: Systems }): JSX.Element {
  const t = texts.value.pipeline
  return (
    <>
      <ServerFields systems={systems.targets} server={draft.target} set={(target) => change({ target })} />
      {draft.target.system.shapes && (
        <div class="pairs">
          <Picker
            label={t.shape}
            value={shapeOf(draft)}
            options={Object.entries(t.shapes).filter(([shape]) => draft.target.system.shapes?.includes(shape))}
            set={(shape) => change({ shape })}
          />
          <Picker
            label={t.onDrop}
            value={draft.onDrop}
            options={Object.entries(t.dropPolicies)}
            set={(onDrop) => change({ onDrop })}
          />
          <Picker
            label={t.onExisting}
            value={draft.onExisting}
            options={Object.entries(t.existingPolicies)}
            set={(onExisting) => change({ onExisting })}
          />
        </div>
      )}
    </>
  )
}

function PlannedTables({ tables }: { tables: PlannedTable[] }): JSX.Element {
  const t = texts.value.pipeline
  const types = ({ copies }: PlannedTable): JSX.Element => {
    const columns = copies[0]?.columns ?? []
    const lossy = columns.filter((c) => c.loss).length
    return (
      <details>
        <summary class={lossy ? 'late' : ''}>{t.columnCount(columns.length, lossy)}</summary>
        {columns.map((c) => (
          <p key={c.name} class="fine" lang="en">
            {c.name}: {c.source_type} → {c.target_type} <span class="late">{c.loss}</span>
          </p>
        ))}
      </details>
    )
  }
  return (
    <Table
      label={t.stages.plan}
      rows={tables}
      id={(x) => x.table}
      columns={[
        { name: t.table, show: (x) => x.table },
        { name: t.rows, number: true, show: (x) => (x.rows < 0 ? '?' : number(x.rows)) },
        {
          name: t.size,
          number: true,
          show: (x) => (x.bytes < 0 ? '?' : `${number(Math.ceil(x.bytes / 1e5) / 10)} MB`),
        },
        { name: t.copy, show: (x) => x.copies[0]?.name },
        { name: t.types, wide: true, show: types },
      ]}
    />
  )
}
