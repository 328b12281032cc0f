// One pipeline: its problems, and the state of each table.

import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import {
  pipelinePath,
  type PipelineProblem,
  type PipelineStatus,
  type PipelineTable,
  type StoredPipeline,
} from './api-pipelines.ts'
import { ask, get } from './api.ts'
import { me } from './live.ts'
import { Ago, Answered, attempt, Badge, duration, number, question, Table, useAnswer } from './parts.tsx'
import { refine, route, to } from './route.ts'
import { texts } from './texts.ts'

const refreshMS = 2000
/** shownAtFirst keeps a page of a thousand tables quick. */
const shownAtFirst = 200
/** tones give the colours of states. */
const tones: Record<string, string> = {
  failed: 'failed',
  suspended: 'failed',
  degraded: 'flawed',
  paused: 'paused',
  streaming: 'running',
}

const StateBadge = ({ state }: { state: string }): JSX.Element => (
  <Badge state={tones[state]} text={texts.value.pipeline.states[state] ?? state} />
)

export function Problems({ list }: { list: PipelineProblem[] }): JSX.Element {
  return (
    <>
      {list.map((p, i) => (
        <div
          key={i}
          lang="en"
          class={{ error: 'problem', warning: 'notice', note: 'soft' }[p.severity]}
          role={p.severity === 'error' ? 'alert' : undefined}
        >
          <p>{`${p.part}: ${p.message}`}</p>
          {p.fix && <code>{p.fix}</code>}
        </div>
      ))}
    </>
  )
}

interface View {
  stored: StoredPipeline
  status: PipelineStatus
}

type Leftover = { message: string; fix: string }

export function PipelinePage({ name }: { name: string }): JSX.Element {
  const t = texts.value
  const [leftovers, setLeftovers] = useState<Leftover[]>()
  const view = useAnswer<View>(
    async (signal) => ({
      stored: await get(pipelinePath(name), signal),
      status: await get(pipelinePath(name, '/status'), signal),
    }),
    name,
  )
  useEffect(() => {
    const timer = setInterval(() => document.hidden || leftovers || view.again(), refreshMS)
    return () => clearInterval(timer)
  }, [leftovers])
  if (leftovers) {
    return (
      <>
        <h1>{t.pipeline.deleted(name)}</h1>
        <Problems list={leftovers.map((left) => ({ ...left, severity: 'warning', part: name }))} />
        <a href={to([])}>{t.toFlow}</a>
      </>
    )
  }
  return (
    <Answered of={view}>
      {({ stored, status }) => (
        <>
          <header class="title">
            <div>
              <h1>{name}</h1>
              <StateBadge state={status.state} />
              <p class="soft fine neighbours">
                {stored.connectors.map((c) => (
                  <a key={c.name} href={to(['connectors', c.name])}>
                    {c.name}
                  </a>
                ))}
              </p>
            </div>
            {me.value.role === 'admin' && <Actions name={name} state={status.state} deleted={setLeftovers} />}
          </header>
          <Problems list={status.problems} />
          <Tables stored={stored} status={status} changed={view.again} />
          {status.notes.map((note) => (
            <p key={note} class="soft" lang="en">
              {note}
            </p>
          ))}
          <details>
            <summary>{t.pipeline.definition}</summary>
            <pre class="log" tabIndex={0}>
              {JSON.stringify(stored.spec, null, 2)}
            </pre>
          </details>
        </>
      )}
    </Answered>
  )
}

function Actions(p: { name: string; state: string; deleted: (left: Leftover[]) => void }): JSX.Element {
  const t = texts.value.pipeline
  const put = (action: string) => () => void attempt(() => ask('PUT', pipelinePath(p.name, `/${action}`)))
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
      {['paused', 'failed'].includes(p.state) && <button onClick={put('resume')}>{t.actions.resume}</button>}
      {p.state !== 'paused' && <button onClick={put('pause')}>{t.actions.pause}</button>}
      <button class="danger" onClick={confirmDelete}>
        {t.delete}
      </button>
    </div>
  )
}

function Tables({ stored: { spec }, status, changed }: View & { changed: () => void }): JSX.Element {
  const t = texts.value.pipeline
  const { query } = route.value
  const words = query.get('q') ?? ''
  // Only problems move a row to the top. Otherwise a click would put another table's buttons under the pointer.
  const rank = (x: PipelineTable): number => (['suspended', 'degraded'].includes(x.state) ? 0 : 1)
  const matching = status.tables
    .filter((x) => x.table.toLowerCase().includes(words.toLowerCase()))
    .sort((a, b) => rank(a) - rank(b))
  const shown = query.has('all') ? matching : matching.slice(0, shownAtFirst)
  const send = (action: string, table: string): Promise<void> =>
    ask('POST', pipelinePath(spec.pipeline, '/tables'), { action, table }).then(changed)
  const button = (action: keyof typeof t.actions, table: string, text?: string): JSX.Element => {
    const [title, run] = [`${t.actions[action]} ${table}`, () => send(action, table)]
    const click = () => (text ? (question.value = { title, text, action: t.actions[action], run }) : attempt(run))
    return (
      <button class="small" aria-label={title} onClick={() => void click()}>
        {t.actions[action]}
      </button>
    )
  }
  const buttons = ({ table }: PipelineTable): JSX.Element => (
    <>
      {button(spec.paused?.includes(table) ? 'resume' : 'pause', table)} {button('reload', table, t.reloadText)}{' '}
      {button('remove', table, t.removeText)}
    </>
  )
  const title = (x: PipelineTable): string =>
    (spec.sources.length > 1 ? `${x.source}: ` : '') + x.table + (spec.targets.length > 1 ? ` → ${x.target}` : '')
  return (
    <>
      <div class="summary">
        <input
          type="search"
          aria-label={t.findTable}
          placeholder={t.findTable}
          value={words}
          onInput={(e) => refine({ q: e.currentTarget.value })}
        />
        {me.value.role === 'admin' && <AddTable add={(table) => send('add', table)} />}
      </div>
      <Table
        label={t.stages.tables}
        rows={shown}
        id={title}
        columns={[
          { name: t.table, wide: true, show: title },
          { name: texts.value.state, show: (x) => <StateBadge state={x.state} /> },
          { name: t.loaded, number: true, show: (x) => number(x.rows_loaded) },
          { name: t.changes, number: true, show: (x) => number(x.changes) },
          { name: t.lag, number: true, show: (x) => (x.lag_ms < 0 ? '?' : duration(x.lag_ms)) },
          { name: t.verified, wide: true, show: (x) => <Verified proof={x.proof} /> },
          ...(me.value.role === 'admin' ? [{ name: '', number: true, show: buttons }] : []),
        ]}
      />
      {matching.length > shown.length && (
        <button onClick={() => refine({ all: 'true' })}>{texts.value.clearFilter}</button>
      )}
    </>
  )
}

function AddTable({ add }: { add: (table: string) => Promise<void> }): JSX.Element {
  const t = texts.value.pipeline
  const open = (): void => {
    let table = ''
    question.value = {
      title: t.addTable,
      detail: (
        <label class="field">
          {t.table}
          <input placeholder="shop.orders" onInput={(e) => (table = e.currentTarget.value.trim())} />
        </label>
      ),
      action: t.actions.add,
      run: () => add(table),
    }
  }
  return <button onClick={open}>{t.addTable}</button>
}

function Verified({ proof }: Pick<PipelineTable, 'proof'>): JSX.Element {
  const t = texts.value.pipeline
  if (!proof) return <span class="soft">{t.notYet}</span>
  return (
    <>
      <span class={proof.result === 'different' ? 'cause' : ''}>{t.results[proof.result]}</span>
      {texts.value.comma}
      <Ago at={proof.as_of_unix_ms} />
      <p class="soft fine" lang="en">
        {proof.keys?.join('; ') ?? proof.reason}
      </p>
    </>
  )
}
