// One pipeline: its problems, its way from sources to targets, and the state of each table.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import {
  pipelinePath,
  type Incident,
  type Leftover,
  type PipelineSpec,
  type PipelineStatus,
  type PipelineTable,
  type StoredPipeline,
  type Systems,
} from './api-pipelines.ts'
import { ask, get, own } from './api.ts'
import { Loads } from './function-load.tsx'
import { may, me, overview } from './live.ts'
import { Ago, Answered, attempt, duration, number, question, Table, useAnswer, useEvery } from './parts.tsx'
import { Checks, startCheck } from './pipeline-check.tsx'
import { systemOf, targetName } from './pipeline-draft.ts'
import { Parked } from './pipeline-parked.tsx'
import { lagText, Leftovers, Problems, refreshMS, StateBadge, TableChecks } from './pipeline-parts.tsx'
import { Charts, Route } from './pipeline-route.tsx'
import { refine, route, to } from './route.ts'
import { texts } from './texts.ts'

/** shownAtFirst keeps a page of a thousand tables quick. */
const shownAtFirst = 200

interface View {
  name: string
  /** spec is missing for a user who may not see configs. */
  spec?: PipelineSpec
  status: PipelineStatus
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
          <Problems list={answer.status.problems} />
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
  const tabs: Record<string, JSX.Element> = {
    overview: (
      <>
        {me.value.records && <Parked name={name} news={JSON.stringify(status.problems)} />}
        <Route name={name} spec={spec} connectors={connectors} />
        <Charts connectors={connectors} />
        {status.functions && <Loads title={texts.value.functions} rows={status.functions} />}
        <Tables {...view} />
        {status.notes.map((note) => (
          <p key={note} class="soft" lang="en">
            {note}
          </p>
        ))}
      </>
    ),
    incidents: <Incidents list={status.incidents ?? []} />,
    ...(spec && {
      proof: <Checks name={name} />,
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
            {t.tabs[tab]}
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
    let clean = true
    question.value = {
      title: t.deleteTitle(p.name),
      text: t.deleteText,
      detail: (
        <p>
          <label>
            <input type="checkbox" defaultChecked onChange={(e) => (clean = e.currentTarget.checked)} /> {t.clean}
          </label>
        </p>
      ),
      action: t.delete,
      danger: true,
      run: async () => {
        const { leftovers } = await ask<{ leftovers: Leftover[] }>('DELETE', pipelinePath(p.name, `?clean=${clean}`))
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

/** Row is the way of a table to one target. Without a way, it heads the rows of a table that has several. */
interface Row {
  table: string
  way?: PipelineTable
  /** all are the table's ways, in the one row that has its buttons. An action concerns them all. */
  all?: PipelineTable[]
}

function rowsOf(ways: PipelineTable[], headed: boolean): Row[] {
  const groups = new Map<string, PipelineTable[]>()
  for (const way of ways) groups.set(way.table, [...(groups.get(way.table) ?? []), way])
  // Only problems move a table to the top. Otherwise a click would put another table's buttons under the pointer.
  const rank = (all: PipelineTable[]): number => (all.some((x) => ['suspended', 'degraded'].includes(x.state)) ? 0 : 1)
  return [...groups]
    .sort(([, a], [, b]) => rank(a) - rank(b))
    .flatMap(([table, all]) =>
      headed ? [{ table, all }, ...all.map((way) => ({ table, way }))] : [{ table, all, way: all[0] }],
    )
}

function Tables({ name, spec, status, changed }: View & { changed: () => void }): JSX.Element {
  const t = texts.value.pipeline
  const { query } = route.value
  const words = query.get('q') ?? ''
  const systems = useAnswer<Systems>((signal) => get(`${own}/pipeline-systems`, signal), 'systems').answer
  const several = (key: 'source' | 'target'): boolean => new Set(status.tables.map((x) => x[key])).size > 1
  const [sources, targets] = [several('source'), several('target')]
  const matching = rowsOf(
    status.tables.filter((x) => x.table.toLowerCase().includes(words.toLowerCase())),
    sources || targets,
  )
  const shown = query.has('all') ? matching : matching.slice(0, shownAtFirst)
  const send = (action: string, table: string): Promise<void> =>
    ask('POST', pipelinePath(name, '/tables'), { action, table }).then(changed)
  const button = (action: keyof typeof t.actions, table: string, text?: string): JSX.Element => {
    const label = { ...t.actions, ...(targets && t.ofCopies) }[action]
    const [title, run] = [
      `${label} ${table}`,
      () => (action === 'compare' ? startCheck(name, { tables: [table] }) : send(action, table)),
    ]
    const click = () => (text ? (question.value = { title, text, action: label, run }) : attempt(run))
    return (
      <button class="small" aria-label={title} onClick={() => void click()}>
        {label}
      </button>
    )
  }
  const buttons = ({ table, all }: Row): JSX.Element | null => {
    if (!all || !systems || !spec) return null
    // A target of events can neither pause a table, nor be compared.
    const copies = spec.targets
      .filter((x) => all.some((way) => way.target === targetName(x)))
      .some((x) => !x.class && !systemOf(x, systems.targets)?.events)
    const paused = spec.paused?.includes(table)
    return (
      <>
        {copies && button('compare', table)} {(copies || paused) && button(paused ? 'resume' : 'pause', table)}{' '}
        {button('reload', table, t.reloadText)} {button('remove', table, targets ? t.removeEverywhere : t.removeText)}
      </>
    )
  }
  const title = ({ table, way }: Row): string =>
    way ? (sources ? `${way.source}: ` : '') + table + (targets ? ` → ${way.target}` : '') : table
  return (
    <>
      <div class="summary">
        <h2>{t.stages.tables}</h2>
        <input
          type="search"
          aria-label={t.findTable}
          placeholder={t.findTable}
          value={words}
          onInput={(e) => refine({ q: e.currentTarget.value })}
        />
        {me.value.role === 'admin' && <a href={to(['pipelines', name, 'edit'], { at: 'tables' })}>{t.chooseTables}</a>}
      </div>
      <Table
        label={t.stages.tables}
        rows={shown}
        id={title}
        columns={[
          { name: t.table, long: true, show: (x) => (x.way ? title(x) : <strong>{x.table}</strong>) },
          { name: texts.value.state, show: ({ way }) => way && <StateBadge state={way.state} /> },
          { name: t.loaded, number: true, show: ({ way }) => way && number(way.rows_loaded) },
          { name: t.changes, number: true, show: ({ way }) => way && number(way.changes) },
          { name: t.lag, number: true, show: ({ way }) => way && lagText(way.lag_ms) },
          { name: t.verified, wide: true, show: ({ way }) => way && <TableChecks table={way} /> },
          ...(me.value.role === 'admin' ? [{ name: '', number: true, show: buttons }] : []),
        ]}
      />
      {matching.length > shown.length && (
        <button onClick={() => refine({ all: 'true' })}>{texts.value.clearFilter}</button>
      )}
    </>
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
