// One pipeline: its problems, its way from sources to targets, and the state of each table.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { pipelinePath, type Incident, type Leftover, type PipelineSpec, type StoredPipeline } from './api-pipelines.ts'
import type { Status } from './api-status.ts'
import { ask, get } from './api.ts'
import { DiscardChoice } from './discard-choice.tsx'
import { PipelineFunctions } from './function-load.tsx'
import { may, me, overview } from './live.ts'
import { Ago, Answered, attempt, duration, number, question, Table, useAnswer, useEvery } from './parts.tsx'
import { Backlogs } from './pipeline-backlogs.tsx'
import { Checks } from './pipeline-check.tsx'
import { Deliveries } from './pipeline-deliveries.tsx'
import { FailedInputs } from './pipeline-failed-inputs.tsx'
import { Leftovers, refreshMS, StateBadge } from './pipeline-parts.tsx'
import { ProblemList } from './pipeline-problems.tsx'
import { Replays } from './pipeline-replay.tsx'
import { Charts, Route } from './pipeline-route.tsx'
import { Saved } from './pipeline-saved.tsx'
import { manyTargets, Tables } from './pipeline-tables.tsx'
import { Trace } from './pipeline-trace.tsx'
import { judgedBy, withWaitingTables } from './pipelines.ts'
import { route, to } from './route.ts'
import { texts } from './texts.ts'

interface View {
  name: string
  /** spec is missing for a user who may not see configs. */
  spec?: PipelineSpec
  status: Status
}

export function PipelinePage({ name }: { name: string }): JSX.Element {
  const t = texts.value
  const [leftovers, setLeftovers] = useState<Leftover[]>()
  const view = useAnswer<View>(
    async (signal) => ({
      name,
      spec: may('configs', name) ? (await get<StoredPipeline>(pipelinePath(name), signal)).spec : undefined,
      status: await get(pipelinePath(name, '/status'), signal),
    }),
    name,
  )
  useEvery(refreshMS, () => leftovers || view.again())
  if (leftovers) {
    return (
      <>
        <h1>{t.pipeline.deleted(name)}</h1>
        <Leftovers list={leftovers} />
        <a href={to(['pipelines'])}>{t.pipeline.list}</a>
      </>
    )
  }
  return (
    <Answered of={view}>
      {(answer) => (
        <>
          <header class="title">
            <div>
              <h1>{name}</h1>
              <p class="neighbours">
                <StateBadge state={answer.status.state} />
                <a href={to(['flow'], { q: `${name}.` })}>{t.onMap}</a>
              </p>
            </div>
            <Actions name={name} state={answer.status.state} deleted={setLeftovers} />
          </header>
          <ProblemList status={answer.status} />
          <Tabs {...answer} changed={view.again} />
        </>
      )}
    </Answered>
  )
}

function Tabs(view: View & { changed: () => void }): JSX.Element {
  const t = texts.value.pipeline
  const { name, spec, status } = view
  const connectors = [...(overview.value?.connectors.values() ?? [])].filter((c) => c.pipeline === name)
  const hasCopies = status.actions.copies
  const hasEvents = status.tables.some((x) => !status.actions.copies?.includes(x.target))
  const callers = [...(spec?.steps ?? []), ...(spec?.targets ?? []).flatMap((x) => [x, ...(x.steps ?? [])])]
  const hasFunctions = callers.some((x) => x.function)
  const hasOriginals = spec && spec.sources.length > (status.actions.incomparable?.length ?? 0)
  const hasReplays = status.replays || (me.value.role === 'admin' && status.actions.replay)
  const parts = withWaitingTables(status.tables, judgedBy(status, connectors))
  const way = <Route name={name} spec={spec} connectors={parts} />
  // A long list of targets would push the tables off the first screen.
  const hasManyTargets = connectors.filter((c) => c.kind === 'sink').length >= manyTargets
  const tabs: Record<string, JSX.Element> = {
    overview: (
      <>
        {!hasManyTargets && way}
        {status.backlogs && <Backlogs rows={status.backlogs} />}
        {hasManyTargets && <Tables {...view} />}
        {hasManyTargets && way}
        {status.functions && <PipelineFunctions rows={status.functions} />}
        {!hasManyTargets && <Tables {...view} />}
        <Charts connectors={connectors} />
        {status.notes.map((note) => (
          <p key={note} class="soft" lang="en">
            {note}
          </p>
        ))}
      </>
    ),
    ...(me.value.records && { trace: <Trace status={status} /> }),
    ...(me.value.records && hasEvents && { deliveries: <Deliveries name={name} /> }),
    ...(me.value.role === 'admin' && hasFunctions && { failed: <FailedInputs name={name} /> }),
    incidents: (
      <>
        <Incidents list={status.incidents ?? []} />
        <Saved status={status} changed={view.changed} />
      </>
    ),
    ...(hasOriginals && hasCopies && { proof: <Checks status={status} /> }),
    ...(hasReplays && { replay: <Replays status={status} /> }),
    ...(spec && {
      definition: (
        <pre class="log" tabIndex={0}>
          {JSON.stringify(spec, null, 2)}
        </pre>
      ),
    }),
  }
  const chosen = Object.keys(tabs).find((tab) => tab === route.value.path[2]) ?? 'overview'
  return (
    <>
      <nav class="tabs" aria-label={name}>
        {Object.keys(tabs).map((tab) => (
          <a key={tab} href={to(['pipelines', name, tab])} aria-current={tab === chosen ? 'page' : undefined}>
            {t.tabs[tab === 'proof' && !status.actions.cutover ? 'compare' : tab]}
            {tab === 'incidents' && status.incidents && ` (${status.incidents.length})`}
          </a>
        ))}
      </nav>
      {tabs[chosen]}
    </>
  )
}

function Actions(p: { name: string; state: string; deleted: (left: Leftover[]) => void }): JSX.Element {
  const t = texts.value.pipeline
  const put = (action: string) => () => void attempt(() => ask('PUT', pipelinePath(p.name, `/${action}`)))
  const controls = may('controls', p.name)
  const confirmDelete = (): void => {
    let clean = false
    let keepSlots = false
    let discards = false
    question.value = {
      title: t.deleteTitle(p.name),
      text: t.deleteText,
      detail: (
        <>
          <p>
            <label>
              <input type="checkbox" onChange={(e) => (clean = e.currentTarget.checked)} /> {t.clean}
            </label>
            <br />
            <label>
              <input type="checkbox" onChange={(e) => (keepSlots = e.currentTarget.checked)} /> {t.keepSlots}
            </label>
          </p>
          <DiscardChoice change={(checked) => (discards = checked)} />
        </>
      ),
      action: t.delete,
      danger: true,
      run: async () => {
        const query = `?clean=${clean}&keep_slots=${keepSlots}&discard_waiting=${discards}`
        const { leftovers } = await ask<{ leftovers: Leftover[] }>('DELETE', pipelinePath(p.name, query))
        p.deleted(leftovers)
      },
    }
  }
  return (
    <div class="actions">
      {controls && ['paused', 'failed'].includes(p.state) && (
        <button onClick={put('resume')}>{t.actions.resume}</button>
      )}
      {controls && p.state !== 'paused' && <button onClick={put('pause')}>{t.actions.pause}</button>}
      {me.value.role === 'admin' && (
        <>
          <a class="button" href={to(['pipelines', p.name, 'edit'])}>
            {t.edit}
          </a>
          <button class="danger" onClick={confirmDelete}>
            {t.delete}
          </button>
        </>
      )}
    </div>
  )
}

/** Incidents lists the newest first. */
function Incidents({ list }: { list: Incident[] }): JSX.Element {
  const t = texts.value.pipeline.incidents
  const lasted = ({ began_unix_ms: began, ended_unix_ms: ended, quiet_ms: quiet = 0 }: Incident): string =>
    !ended ? t.lasts : ended > began + quiet ? duration(ended - began - quiet) : ''
  const describe = (x: Incident): JSX.Element => (
    <span lang="en">
      {x.part}: {x.message} {x.tables && x.tables.length > 1 && `(${x.tables.join(', ')})`}
    </span>
  )
  if (list.length === 0) return <p>{t.none}</p>
  return (
    <Table
      label={texts.value.pipeline.tabs['incidents'] ?? ''}
      rows={[...list].reverse()}
      id={(x) => `${x.code} ${x.part} ${String(x.began_unix_ms)}`}
      columns={[
        { name: t.what, wide: true, show: describe },
        { name: t.began, show: (x) => <Ago at={x.began_unix_ms} /> },
        { name: t.lasted, number: true, show: lasted },
        { name: t.count, number: true, show: (x) => number(x.count) },
      ]}
    />
  )
}
