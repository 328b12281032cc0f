// The tasks of a connector: how each one does, why the connector is behind, and how to help a single task.

import type { JSX } from 'preact'
import { ask, connectorPath, get, own, type Moment, type TaskProgress } from './api.ts'
import { Curve } from './chart.tsx'
import { Lagging } from './lagging.tsx'
import { may, me, progress, useRevision } from './live.ts'
import { Ago, Answered, attempt, Badge, duration, gist, number, question, Table, useAnswer } from './parts.tsx'
import { failedAt, Said, waitOf } from './said.tsx'
import { Snapshot } from './snapshot.tsx'
import { texts } from './texts.ts'

/** known writes a number that may not be known. */
const known = (n: number, show: (n: number) => string): string => (n < 0 ? '–' : show(n))

export function Tasks({ name }: { name: string }): JSX.Element {
  const t = texts.value
  const tasks = progress.value?.name === name ? progress.value.tasks : undefined
  const history = useAnswer(() => get<{ points: Moment[] }>(own + connectorPath(name, '/history')), name)
  useRevision('history', history.again)
  if (!tasks) return <p class="soft">{t.loading}</p>
  return (
    <>
      <Lagging tasks={tasks} points={history.answer?.points ?? []} />
      {tasks.length === 0 ? (
        <p>{t.noTasks}</p>
      ) : (
        <Table
          label={t.tabs['tasks'] ?? ''}
          rows={[...tasks].sort((a, b) => Number(b.state === 'FAILED') - Number(a.state === 'FAILED'))}
          id={(task) => task.id}
          columns={[
            { name: t.task, show: (task) => task.id },
            { name: t.state, wide: true, show: (task) => <TaskState task={task} alone={tasks.length === 1} /> },
            { name: t.worker, show: (task) => task.worker || '–' },
            { name: t.rate, number: true, show: (task) => number(Math.round(task.records_per_second)) },
            { name: t.lag, number: true, show: (task) => known(task.lag_records, number) },
            { name: t.delay, number: true, show: (task) => known(task.lag_ms, duration) },
            { name: t.done, number: true, show: (task) => number(task.records_out) },
            {
              name: t.lastCommit,
              show: (task) => (task.last_commit_unix_ms ? <Ago at={task.last_commit_unix_ms} /> : '–'),
            },
            ...(may('controls', name)
              ? [{ name: '', show: (task: TaskProgress) => <TaskActions name={name} task={task} /> }]
              : []),
          ]}
        />
      )}
      <Snapshot name={name} tasks={tasks} />
      <Details tasks={tasks} />
      <section>
        <h2>{t.lastHour}</h2>
        <Answered of={history}>{({ points }) => <Curves points={points} />}</Answered>
      </section>
    </>
  )
}

/** TaskActions restarts one task, or takes it past the record that it fails at. */
function TaskActions({ name, task }: { name: string; task: TaskProgress }): JSX.Element {
  const t = texts.value
  const record = task.state === 'FAILED' && failedAt.exec(task.error ?? '')?.[1]
  const skip = (title: string, text: string, action: string, kept: boolean): void =>
    void (question.value = {
      title,
      text,
      action,
      danger: !kept,
      run: () => ask('POST', own + connectorPath(name, '/skip'), { task: task.id, dead_letter: kept }),
    })
  return (
    <div class="actions">
      <button
        class="small"
        aria-label={t.restartTask(task.id)}
        onClick={() => void attempt(() => ask('POST', connectorPath(name, `/tasks/${task.id}/restart`)))}
      >
        {t.restart}
      </button>
      {record && me.value.role === 'admin' && (
        <>
          <button class="small" onClick={() => skip(t.skipTitle(record), t.skipText, t.skip, false)}>
            {t.skip}
          </button>
          <button class="small" onClick={() => skip(t.toLettersTitle(record), t.toLettersText, t.toLetters, true)}>
            {t.toLetters}
          </button>
        </>
      )}
    </div>
  )
}

/** TaskState says how a task is. Why a lone task fails stands at the top of the page already. */
function TaskState({ task, alone }: { task: TaskProgress; alone: boolean }): JSX.Element {
  const t = texts.value
  return (
    <>
      <Badge state={task.stalled ? 'STALLED' : task.state} />{' '}
      {task.stalled && <span class="soft">{t.waitsFor(waitOf(task.stalled.waits_for))}</span>}
      {task.retrying && (
        <span class="soft" lang="en">
          {' '}
          {task.retrying}
        </span>
      )}
      {task.error && !alone && (
        <div class="cause">
          <Said text={gist(task.error)} />
        </div>
      )}
      {task.retry_at_unix_ms ? (
        <span class="soft">
          <Ago at={task.retry_at_unix_ms} />
        </span>
      ) : null}
    </>
  )
}

/** shown leaves out what Snapshot says better. */
const shown = (task: TaskProgress): [string, string][] =>
  Object.entries(task.detail ?? {}).filter(
    ([key]) => task.detail?.['phase'] !== 'snapshot' || !key.startsWith('snapshot_'),
  )

/** Details are what the tasks say of themselves, such as their position in the source's log. */
function Details({ tasks }: { tasks: TaskProgress[] }): JSX.Element | null {
  const told = tasks.filter((task) => task.detail && Object.keys(task.detail).length > 0)
  if (told.length === 0) return null
  return (
    <dl class="details">
      {told.flatMap((task) =>
        shown(task).map(([key, value]) => (
          <div key={`${task.id} ${key}`}>
            <dt>{tasks.length > 1 ? `${texts.value.task} ${task.id}: ${key}` : key}</dt>
            <dd lang="en">{value}</dd>
          </div>
        )),
      )}
    </dl>
  )
}

export function Curves({ points }: { points: Moment[] }): JSX.Element {
  const t = texts.value
  if (points.length < 2) return <p class="soft">{t.historyShort}</p>
  return (
    <div class="curves">
      <Curve title={t.rate} points={points} value={(m) => m.records_per_second} show={number} />
      {points.some((m) => m.lag_ms >= 0) && (
        <Curve title={t.delay} points={points} value={(m) => m.lag_ms} show={duration} />
      )}
      {points.some((m) => m.lag_records >= 0) && (
        <Curve title={t.lag} points={points} value={(m) => m.lag_records} show={number} />
      )}
    </div>
  )
}
