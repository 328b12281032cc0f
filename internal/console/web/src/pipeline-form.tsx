// The form that creates or changes a pipeline. It has passwords, so its answers stay out of the address.

import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import {
  pipelinePath,
  type Leftover,
  type PipelineProblem,
  type PipelineSpec,
  type Plan,
  type PlannedTable,
  type StoredPipeline,
  type Systems,
} from './api-pipelines.ts'
import { ask, Failure, get, own } from './api.ts'
import { DiscardChoice, discardQuery } from './discard-choice.tsx'
import { me } from './live.ts'
import { Answered, attempt, useAnswer, useChange } from './parts.tsx'
import { isFiles } from './pipeline-address.ts'
import {
  draftOf,
  emptyDraft,
  locator,
  otherSystem,
  placeIssue,
  readsOnlyFiles,
  specOf,
  stageOf,
  stages,
  withoutSteps,
  type Draft,
  type Issue,
  type Stage,
} from './pipeline-draft.ts'
import { SourceFields, TableFields, TargetFields } from './pipeline-fields.tsx'
import './pipeline-form.css'
import { Leftovers } from './pipeline-parts.tsx'
import { PlanView } from './pipeline-plan.tsx'
import { Route } from './pipeline-route.tsx'
import { StepFields } from './pipeline-steps.tsx'
import { go, route, to } from './route.ts'
import { formTexts } from './texts-form.ts'
import { texts } from './texts.ts'

interface Known {
  systems: Systems
  /** stored is missing for a new pipeline. */
  stored?: PipelineSpec
}

/** PipelineForm changes the pipeline with a name, or else creates one. */
export function PipelineForm({ name }: { name?: string }): JSX.Element {
  const known = useAnswer<Known | null>(
    async (signal) =>
      me.value.role !== 'admin'
        ? null
        : {
            systems: await get(`${own}/pipeline-systems`, signal),
            stored: name ? (await get<StoredPipeline>(pipelinePath(name), signal)).spec : undefined,
          },
    `form ${name}`,
  )
  return <Answered of={known}>{(answer) => (answer ? <Form {...answer} /> : <p>{texts.value.mayRead}</p>)}</Answered>
}

/** surveyOf lists all tables of a spec's sources, also those that it leaves out. */
function surveyOf(spec: PipelineSpec, stored?: PipelineSpec): Promise<Plan> {
  if (!stored) return ask('POST', `${own}/pipeline-surveys`, { pipeline: spec.pipeline, source: spec.sources[0] })
  // Only a plan can use the stored secrets.
  const whole = { ...withoutSteps(stored), sources: spec.sources, tables: undefined, exclude: undefined }
  return ask('POST', `${own}/pipeline-plans`, whole)
}

/** issuesOf runs a request, and returns the problems that it finds in the draft. */
async function issuesOf(draft: Draft, request: () => Promise<Plan>): Promise<{ plan?: Plan; issues: Issue[] }> {
  const locate = locator(specOf(draft))
  const place = (p: PipelineProblem): Issue => placeIssue({ ...p, path: locate(p.part) }, draft)
  try {
    const plan = await request()
    return { plan, issues: plan.problems.map(place) }
  } catch (error) {
    if (!(error instanceof Failure) || !error.field) throw error
    const message = error.message.replace(`${error.field}: `, '')
    return { issues: [place({ severity: 'error', part: error.field, message })] }
  }
}

/** strayAddresses finds the addresses that belong to another system than the chosen one. */
const strayAddresses = (draft: Draft, systems: Systems): Issue[] =>
  (['sources', 'targets'] as const).flatMap((list) =>
    draft[list].flatMap((part, i): Issue[] => {
      const other = otherSystem(part, systems[list])
      if (!other || !part.system) return []
      const message = texts.value.pipeline.otherSystem(other.label, part.system.label, part.system.example)
      return [{ severity: 'error', part: '', path: `${list}[${i}].url`, message }]
    }),
  )

const isError = (issue: Issue): boolean => issue.severity === 'error'
const position = (stage: Stage): number => stages.indexOf(stage)

function Form({ systems, stored }: Known): JSX.Element {
  const t = texts.value.pipeline
  const [draft, setDraft] = useState(() => (stored ? draftOf(stored, systems) : emptyDraft(systems)))
  const [stage, setStage] = useState<Stage>('source')
  const [survey, setSurvey] = useState<{ of: string; tables: PlannedTable[] }>()
  const [plan, setPlan] = useState<Plan>()
  const [issues, setIssues] = useState<Issue[]>([])
  const [leftovers, setLeftovers] = useState<Leftover[]>()
  const discards = useRef(false)
  const [moves, setMoves] = useState(0)
  const [busy, setBusy] = useState(false)
  const element = useRef<HTMLFormElement>(null)
  const spec = specOf(draft)

  const show = (next: Stage, found: Issue[]): void => {
    setStage(next)
    setIssues(found)
    setMoves((n) => n + 1)
  }
  useChange(`${moves} ${busy}`, () => {
    if (busy) return // a disabled field takes no focus
    const find = (selector: string) => element.current?.querySelector<HTMLElement>(selector)
    ;(find('[aria-invalid=true]') ?? find('h2'))?.focus()
    find('[role=alert]')?.scrollIntoView({ block: 'nearest' })
  })
  /** moveTo checks the stages before the next one, and stays at the first that has an error. */
  const moveTo = async (next: Stage): Promise<void> => {
    const stray = strayAddresses(draft, systems).filter((issue) => position(stageOf(issue.path)) < position(next))
    if (stray[0]) return show(stageOf(stray[0].path), stray)
    const of = JSON.stringify([spec.pipeline, spec.sources])
    // A file can have arrived since the survey.
    const outdated = survey?.of !== of || (stage === 'tables' && draft.sources.some((part) => isFiles(part.address)))
    if (next !== 'source' && outdated && !(stored && next === 'plan')) {
      const found = await issuesOf(draft, () => surveyOf(spec, stored))
      // A database lists its tables despite errors if leaving out some of them ends these errors.
      const listed = new Set(found.plan?.tables.map((table) => table.source))
      const canChoose = listed.size === spec.sources.length && !draft.sources.some((part) => isFiles(part.address))
      const blocks = canChoose ? /^pipeline\b/ : /^(pipeline|sources|files)\b/
      const errors = found.issues.filter((issue) => isError(issue) && blocks.test(issue.path))
      // A stored target can be corrected while the source is away.
      if (errors[0] && !(stored && next === 'target')) return show(stageOf(errors[0].path), errors)
      if (!errors.length) setSurvey({ of, tables: found.plan?.tables ?? [] })
    }
    if (next !== 'plan' && (stored || position(next) <= Math.max(position(stage), position('target'))))
      return show(next, [])
    const planned = next === 'plan' ? spec : withoutSteps(spec)
    const found = await issuesOf(draft, () => ask('POST', `${own}/pipeline-plans`, planned))
    const first = stages.find((s) => found.issues.some((issue) => isError(issue) && stageOf(issue.path) === s))
    setPlan(found.plan)
    if (stage !== 'plan') discards.current = false
    if (first && position(first) < position(next)) return show(first, found.issues)
    show(next, next === 'plan' ? found.issues : [])
  }
  const save = async (): Promise<void> => {
    const path = pipelinePath(spec.pipeline)
    if (stored && JSON.stringify((await get<StoredPipeline>(path)).spec) !== JSON.stringify(stored)) {
      throw new Error(t.changedMeanwhile)
    }
    const edit = path + discardQuery(discards.current)
    const saved = await ask<StoredPipeline>(stored ? 'PUT' : 'POST', stored ? edit : `${own}/pipelines`, spec)
    if (saved.leftovers) setLeftovers(saved.leftovers)
    else go(['pipelines', spec.pipeline])
  }
  const run = (work: () => Promise<void>): void => {
    setBusy(true)
    void attempt(work).then(() => setBusy(false))
  }
  useEffect(() => {
    const first = stages.find((s) => s === route.peek().query.get('at'))
    if (stored && first) run(() => moveTo(first))
  }, [])

  if (leftovers) {
    return (
      <>
        <h1>{t.changed(spec.pipeline)}</h1>
        <Leftovers list={leftovers} />
        <a href={to(['pipelines', spec.pipeline])}>{t.title(spec.pipeline)}</a>
      </>
    )
  }
  const submit = (event: Event): void => {
    event.preventDefault()
    run(stage === 'plan' ? save : () => moveTo(stored ? 'plan' : (stages[position(stage) + 1] ?? 'plan')))
  }
  const form = {
    draft,
    systems,
    tables: survey?.tables ?? [],
    survey: async () => (await issuesOf(draft, () => surveyOf(spec, stored))).issues,
    issues: issues.filter((issue) => stageOf(issue.path) === stage),
    change: (part: Partial<Draft>): void => {
      const next = { ...draft, ...part }
      const sizes = (d: Draft): string =>
        [d.steps, d.targets, ...d.targets.map((x) => x.steps)].map((x) => x.length).join()
      if (sizes(next) !== sizes(draft)) setIssues([]) // their paths have moved
      if (stage === 'tables' && part.sources) setIssues([]) // the preview checks the new settings
      setDraft(next)
    },
  }
  const questions = { ...t.questions, source: formTexts.value.sourceQuestion }
  if (readsOnlyFiles(draft)) questions.tables = formTexts.value.tableQuestion
  const blocked = stage === 'plan' && (!plan || plan.action === 'unchanged' || issues.some(isError))
  return (
    <form ref={element} class="editor wizard" onSubmit={submit}>
      <h1>{stored ? t.editTitle(stored.pipeline) : t.create}</h1>
      <ol class="stages">
        {stages.map((name) => (
          <li key={name} aria-current={name === stage ? 'step' : undefined}>
            <button
              type="button"
              disabled={busy || (!stored && position(name) > position(stage))}
              onClick={() => run(() => moveTo(name))}
            >
              {t.stages[name]}
            </button>
          </li>
        ))}
      </ol>
      <h2 tabIndex={-1}>{questions[stage]}</h2>
      <fieldset disabled={busy}>
        {stage === 'source' && <SourceFields {...form} />}
        {stage === 'tables' && <TableFields {...form} />}
        {stage === 'target' && <TargetFields {...form} />}
        {stage === 'steps' && <StepFields {...form} />}
        {stage === 'plan' && (
          <PlanView plan={plan} findings={issues}>
            <Route name={spec.pipeline} spec={spec} connectors={[]} planned={systems} />
          </PlanView>
        )}
        {stage === 'plan' && plan?.problems.some((p) => p.code === 'changes-wait') && (
          <DiscardChoice change={(chosen) => (discards.current = chosen)} />
        )}
      </fieldset>
      <div class="bar actions">
        <button class="primary" disabled={busy || blocked}>
          {busy ? t.checking : stage === 'plan' ? (stored ? t.apply : t.start) : stored ? t.review : t.next}
        </button>
        {stored ? (
          <a class="button" href={to(['pipelines', stored.pipeline])}>
            {texts.value.cancel}
          </a>
        ) : (
          stage !== 'source' && (
            <button type="button" disabled={busy} onClick={() => show(stages[position(stage) - 1] ?? 'source', [])}>
              {t.back}
            </button>
          )
        )}
      </div>
    </form>
  )
}
