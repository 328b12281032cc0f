// Who changed what and when, and the way back.

import type { ComponentChildren, JSX } from 'preact'
import { ask, get, own, type Change, type Changes, type Undo } from './api.ts'
import { Diff } from './diff.tsx'
import { me, overview } from './live.ts'
import { Ago, Answered, attempt, Clock, question, useAnswer } from './parts.tsx'
import { refine, route, to } from './route.ts'
import { texts } from './texts.ts'

export const historyPath = `${own}/cluster/history`

/**
 * undo shows what taking a change back means, and does it when that is confirmed. back returns to the config that the
 * change left.
 */
function undo(change: Change, back: boolean, done: () => void): void {
  const t = texts.value
  const path = `${historyPath}/${change.id}/${back ? 'return' : 'undo'}`
  void attempt(async () => {
    const preview = await get<Undo>(path)
    question.value = {
      title: back ? t.returnTitle(preview.name) : t.undoTitle(preview.name),
      action: back ? t.returnHere : t.undo,
      danger: preview.action === 'delete',
      impossible: preview.problems.length > 0 || preview.action === 'none',
      detail: (
        <>
          {preview.text.map((line) => (
            <p key={line} lang="en">
              {line}
            </p>
          ))}
          {preview.problems.map((problem) => (
            <p key={problem} class="cause" lang="en">
              {problem}
            </p>
          ))}
          <Diff changes={preview.diff} />
        </>
      ),
      run: async () => {
        await ask('POST', path, { state: preview.state })
        done()
      },
    }
  })
}

/** Who names a user, or the address that a change came from where nodes ask for no login. */
const who = (change: Change): string => change.user || change.address || '–'

/** newest are the changes that left the present configs: there is nothing to return to. Changes come newest first. */
export function newest(changes: Change[]): Set<number> {
  const found = new Map<string, number>()
  for (const c of changes) {
    if (['config', 'created', 'deleted'].includes(c.kind) && !found.has(c.name)) found.set(c.name, c.id)
  }
  return new Set(found.values())
}

/** ChangeItem shows a change with what differs, and the buttons that take it back. */
export function ChangeItem(p: { change: Change; named: boolean; current: boolean; again: () => void }): JSX.Element {
  const { change, named, current, again } = p
  const t = texts.value
  const leftConfig = !current && (change.kind === 'config' || change.kind === 'created')
  const long = change.diff.length > 6 || change.kind === 'created' || change.kind === 'deleted'
  const [state] = change.kind === 'state' ? change.diff : []
  return (
    <Item
      at={change.at_unix_ms}
      tone={change.kind === 'deleted' || change.kind === 'function_deleted' ? 'bad' : 'change'}
    >
      <p>
        <strong>{who(change)}</strong> {t.changedBy[change.kind] ?? change.kind}{' '}
        {named && overview.value?.connectors.has(change.name) ? (
          <a href={to(['connectors', change.name])}>{change.name}</a>
        ) : (
          change.name
        )}{' '}
        <span class="soft">
          {state && `${t.states[state.old ?? '']} → ${t.states[state.new ?? '']} `}
          <span lang="en">{change.detail}</span> {change.undoes ? t.undid : ''}
        </span>
      </p>
      {state || change.diff.length === 0 ? null : long ? (
        <details>
          <summary>{t.settingsChanged(change.diff.length)}</summary>
          <Diff changes={change.diff} />
        </details>
      ) : (
        <Diff changes={change.diff} />
      )}
      {me.value.role === 'admin' && change.undoable && (
        <div class="actions">
          <button class="small" onClick={() => undo(change, false, again)}>
            {t.undo}
          </button>
          {leftConfig && (
            <button class="small" onClick={() => undo(change, true, again)}>
              {t.returnHere}
            </button>
          )}
        </div>
      )}
    </Item>
  )
}

/** Item is a point on the line of time. */
export function Item(p: { at: number; tone: string; children: ComponentChildren }): JSX.Element {
  return (
    <li class={p.tone}>
      <div class="when">
        <Clock at={p.at} />
        <Ago at={p.at} />
      </div>
      <div>{p.children}</div>
    </li>
  )
}

/** History lists the changes of the whole cluster. */
export function History(): JSX.Element {
  const t = texts.value
  const limit = Number(route.value.query.get('limit') ?? 50)
  const name = route.value.query.get('name') ?? ''
  const answer = useAnswer(
    () => get<Changes>(`${historyPath}?${new URLSearchParams({ limit: String(limit), name })}`),
    `${name} ${limit}`,
  )
  return (
    <>
      {name && (
        <p>
          {name} <button onClick={() => refine({ name: '' })}>{t.clearFilter}</button>
        </p>
      )}
      <Answered of={answer}>
        {({ changes, more }) => {
          const current = newest(changes)
          return changes.length === 0 ? (
            <p>{t.noHistory}</p>
          ) : (
            <>
              <ol class="timeline">
                {changes.map((change) => (
                  <ChangeItem
                    key={`${change.id} ${change.name}`}
                    change={change}
                    named
                    current={current.has(change.id)}
                    again={answer.again}
                  />
                ))}
              </ol>
              {more && <button onClick={() => refine({ limit: String(limit * 4) })}>{t.older}</button>}
            </>
          )
        }}
      </Answered>
    </>
  )
}
