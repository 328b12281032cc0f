// The way of a pipeline's rows: its sources, steps and targets, and their rate and lag.

import type { ComponentChildren, JSX } from 'preact'
import type { PipelineSpec, StepSpec, Systems, TargetSpec } from './api-pipelines.ts'
import { connectorPath, get, own, type Brief, type Moment } from './api.ts'
import { lagOf, rateOf } from './figures.tsx'
import { me } from './live.ts'
import { Answered, Badge, useAnswer, useEvery } from './parts.tsx'
import { actionOf, sourceName, systemOf, targetName, type Stage } from './pipeline-draft.ts'
import { endText, kindOf, stepText } from './pipeline-parts.tsx'
import { badgeOf, partOf } from './pipelines.ts'
import { to } from './route.ts'
import { Curves } from './tasks.tsx'
import { texts } from './texts.ts'

/** Route shows the parts of a pipeline. A user who may not see the spec gets those that the connectors tell. */
export function Route({
  name,
  spec,
  connectors,
  planned,
}: {
  name: string
  spec?: PipelineSpec
  connectors: Brief[]
  /** planned is set in the form. Its addresses still have their secrets, and a link would discard its answers. */
  planned?: Systems
}): JSX.Element {
  const t = texts.value.pipeline
  const textOf = (x: TargetSpec, list: keyof Systems): string =>
    planned && x.url ? (systemOf(x, planned[list])?.label ?? '') : endText(x)
  const named = (kind: string) => connectors.filter((c) => c.kind === kind).map((c) => ({ name: partOf(c.name) }))
  const { sources, targets, steps = [], protect = [] }: Omit<PipelineSpec, 'pipeline'> = spec ?? {
    sources: named('source'),
    targets: named('sink'),
  }
  const column = (stage: Stage, children: ComponentChildren): JSX.Element => (
    <section>
      <header>
        <h2>{t.stages[stage]}</h2>
        {me.value.role === 'admin' && !planned && (
          <a href={to(['pipelines', name, 'edit'], { at: stage })} aria-label={t.editStage(t.stages[stage])}>
            {t.edit}
          </a>
        )}
      </header>
      <ol>{children}</ol>
    </section>
  )
  const end = (part: string, text: string, more?: ComponentChildren): JSX.Element => {
    const c = connectors.find((x) => partOf(x.name) === part)
    return (
      <li key={part}>
        <p>
          {c ? <a href={to(['connectors', c.name])}>{part}</a> : part} {c && <Badge state={badgeOf(c)} />}
          {c && <span class="soft fine">{[rateOf(c), lagOf(c)].filter(Boolean).join(' · ')}</span>}
        </p>
        <code>{text}</code>
        {more}
      </li>
    )
  }
  return (
    <div class="route">
      {column(
        'source',
        sources.map((source) => end(sourceName(source), textOf(source, 'sources'))),
      )}
      {spec &&
        column(
          'steps',
          <>
            {steps.map((step, i) => (
              <li key={i}>
                <OneStep step={step} index={i} linked={!planned} />
              </li>
            ))}
            {steps.length === 0 && (
              <li class="soft">{targets.some((x) => x.steps?.length || x.when) ? t.onlyTargetSteps : t.noSteps}</li>
            )}
            {protect.length > 0 && (
              <li>
                <p>{t.protect.title}</p>
                <code>{protect.join(', ')}</code>
                <p class="soft fine">{t.protect.effect}</p>
              </li>
            )}
          </>,
        )}
      {column(
        'target',
        targets.map((x) =>
          end(
            targetName(x),
            textOf(x, 'targets'),
            <>
              <p class="soft fine">
                {[x.for && t.purposes[x.for], x.shape && t.shapes[x.shape], x.tables?.join(', '), x.when]
                  .filter(Boolean)
                  .join(' · ')}
              </p>
              {x.steps?.map((step, i) => (
                <OneStep key={i} step={step} index={i} linked={!planned} />
              ))}
            </>,
          ),
        ),
      )}
    </div>
  )
}

function OneStep({ step, index, linked }: { step: StepSpec; index: number; linked: boolean }): JSX.Element {
  const t = texts.value.pipeline
  return (
    <>
      <p>
        {`${index + 1}. ${t.stepKinds[actionOf(step) ?? kindOf(step)]}`}{' '}
        <span class="soft fine">{step.tables?.join(', ')}</span>
      </p>
      <code>
        {step.function && linked ? <a href={to(['functions', step.function])}>{step.function}</a> : stepText(step)}
      </code>
    </>
  )
}

/** historyMS is the distance between two points of a curve. */
const historyMS = 10_000

/** historyOf returns the sum of the sources' rates, and the largest lag of any connector. */
async function historyOf(connectors: Brief[], signal: AbortSignal): Promise<Moment[]> {
  const merged = new Map<number, Moment>()
  for (const c of connectors) {
    const { points } = await get<{ points: Moment[] }>(own + connectorPath(c.name, '/history'), signal)
    for (const m of points) {
      const old = merged.get(m.at_unix_ms)
      merged.set(m.at_unix_ms, {
        at_unix_ms: m.at_unix_ms,
        records_per_second: (old?.records_per_second ?? 0) + (c.kind === 'source' ? m.records_per_second : 0),
        lag_ms: Math.max(old?.lag_ms ?? -1, m.lag_ms),
        lag_records: Math.max(old?.lag_records ?? -1, m.lag_records),
      })
    }
  }
  return [...merged.values()].sort((a, b) => a.at_unix_ms - b.at_unix_ms)
}

export function Charts({ connectors }: { connectors: Brief[] }): JSX.Element {
  const history = useAnswer((signal) => historyOf(connectors, signal), `of ${connectors.map((c) => c.name).join()}`)
  useEvery(historyMS, history.again)
  return (
    <section>
      <h2>{texts.value.lastHour}</h2>
      <Answered of={history}>{(points) => <Curves points={points} />}</Answered>
    </section>
  )
}
