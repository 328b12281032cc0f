// Dead letters: records that a connector could not process, by cause, and their way back.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { ask, get, own } from './api.ts'
import { recordsOf, type Cause, type Queue, type TopicRecord } from './api-records.ts'
import { me } from './live.ts'
import { Ago, Answered, gist, number, Problem, question, useAnswer } from './parts.tsx'
import { ListedRecord, place } from './record.tsx'
import { Connectors } from './records.tsx'
import { refine, refiner, route, to } from './route.ts'
import { Said } from './said.tsx'
import { texts } from './texts.ts'

export function LettersPage(): JSX.Element {
  const t = texts.value
  const answer = useAnswer(() => get<Queue[]>(`${own}/dead-letters`), '')
  const [, topic, id] = route.value.path
  return (
    <Answered of={answer}>
      {(queues) => {
        const queue = queues.find((q) => q.topic === topic)
        const cause = queue?.causes.find((c) => c.cause === id)
        if (queue && cause) return <CausePage key={id} queue={queue} cause={cause} again={answer.again} />
        return (
          <>
            <h1>{t.letters}</h1>
            {queues.every((q) => q.causes.length === 0 && !q.error) ? (
              <section class="first">
                <h2>{t.noDeadLetters}</h2>
                <p>{t.noDeadLettersText}</p>
              </section>
            ) : (
              queues.map((q) => <QueueSection key={q.topic} queue={q} again={answer.again} />)
            )}
          </>
        )
      }}
    </Answered>
  )
}

function QueueSection({ queue: q, again }: { queue: Queue; again: () => void }): JSX.Element {
  const t = texts.value
  const [done, say] = useState('')
  return (
    <section>
      <h2>{q.topic}</h2>
      <p class="soft">
        {t.deadLettersOf} <Connectors names={q.connectors} /> · {t.waiting(number(q.records))}
        {q.replayed > 0 && ` · ${t.replayedCount(number(q.replayed))}`}
      </p>
      {q.error && <Problem text={q.error} action={<button onClick={again}>{t.retry}</button>} />}
      {q.limited && (
        <p class="notice">
          {t.stillCounting} <button onClick={again}>{t.countOn}</button>
        </p>
      )}
      {done && (
        <p class="notice" role="status">
          {done}
        </p>
      )}
      <ul class="records causes" hidden={q.causes.length === 0}>
        {q.causes.map((c) => (
          <li key={c.cause}>
            <strong class="count">{number(c.records)}</strong>
            <div>
              {c.cause ? (
                <a href={to(['letters', q.topic, c.cause])}>{c.reason ? <Said text={gist(c.reason)} /> : t.noReason}</a>
              ) : (
                t.otherCauses
              )}
              <p class="soft">
                {c.connector} {c.stage && t.stages[c.stage]} · <Times cause={c} />
              </p>
            </div>
            {me.value.role === 'admin' && c.cause && c.records > 0 && (
              <button
                class="small"
                onClick={() =>
                  askToReplay(q.topic, c.records, { cause: c.cause }, (text) => {
                    say(text)
                    again()
                  })
                }
              >
                {t.replay}
              </button>
            )}
          </li>
        ))}
      </ul>
    </section>
  )
}

function Times({ cause }: { cause: Cause }): JSX.Element {
  const t = texts.value
  return (
    <>
      {t.first} <Ago at={cause.first_unix_ms} /> · {t.last} <Ago at={cause.last_unix_ms} />
      {cause.replayed > 0 && ` · ${t.replayedCount(number(cause.replayed))}`}
    </>
  )
}

type Choice = { cause: string } | { letters: { partition: number; offset: number }[] }

/** askToReplay asks first, and tells in a sentence what it has done. */
function askToReplay(topic: string, count: number, choice: Choice, done: (text: string) => void): void {
  const t = texts.value
  question.value = {
    title: t.replayTitle(number(count)),
    text: t.replayText,
    action: t.replay,
    run: async () => done(t.replayDone(number(await replay(topic, choice)))),
  }
}

/** replay writes letters back, as many requests as that needs, and returns how many it were. */
async function replay(topic: string, choice: Choice): Promise<number> {
  let written = 0
  for (let more = true; more;) {
    const answer = await ask<{ records: Record<string, number>; more: boolean }>(
      'POST',
      `${own}/dead-letters/${encodeURIComponent(topic)}/replay`,
      choice,
    )
    written += Object.values(answer.records).reduce((sum, n) => sum + n, 0)
    more = answer.more
  }
  return written
}

function CausePage({ queue, cause, again }: { queue: Queue; cause: Cause; again: () => void }): JSX.Element {
  const t = texts.value
  const [done, say] = useState('')
  const admin = me.value.role === 'admin'
  const here = refiner()
  const send = (count: number, choice: Choice): void =>
    askToReplay(queue.topic, count, choice, (text) => {
      here({ chosen: '' })
      say(text)
      again()
    })
  return (
    <>
      <header class="title">
        <div>
          <h1>{t.causeTitle(number(cause.records))}</h1>
          <p class="soft">
            <a href={to(['letters'])}>{t.letters}</a> · {queue.topic} · <Times cause={cause} />
          </p>
        </div>
        {admin && (
          <div class="actions">
            {cause.connector && (
              <a
                class="button"
                href={to(['lab'], { topic: queue.topic, cause: cause.cause, connector: cause.connector })}
              >
                {t.tryChange}
              </a>
            )}
            {cause.records > 0 && (
              <button class="primary" onClick={() => send(cause.records, { cause: cause.cause })}>
                {t.replayAll}
              </button>
            )}
          </div>
        )}
      </header>
      {done && (
        <p class="notice" role="status">
          {done}
        </p>
      )}
      <Problem text={cause.reason || t.noReason} own={!cause.reason} />
      <p>
        {t.connector} <Connectors names={cause.connector ? [cause.connector] : []} />{' '}
        {t.failedAt(t.stages[cause.stage] ?? '')}
      </p>
      {me.value.records ? (
        <Letters queue={queue} cause={cause} send={send} />
      ) : (
        <p class="notice">{t.mayNotSeeRecords}</p>
      )}
    </>
  )
}

function Letters(p: { queue: Queue; cause: Cause; send: (count: number, choice: Choice) => void }): JSX.Element {
  const t = texts.value
  const chosen = new Set((route.value.query.get('chosen') ?? '').split(',').filter((at) => /^\d+@\d+$/.test(at)))
  const cursor = route.value.query.get('cursor') ?? ''
  const state = `${p.cause.cause} ${cursor} ${p.cause.replayed}`
  const answer = useAnswer((signal) => recordsOf(p.queue.topic, { cause: p.cause.cause, cursor }, signal), state)
  const mark = (r: TopicRecord, on: boolean): void => {
    const next = new Set(chosen)
    if (on) next.add(place(r))
    else next.delete(place(r))
    refine({ chosen: [...next].join() })
  }
  return (
    <Answered of={answer}>
      {(page) => (
        <>
          <div class="records">
            {page.records.map((r) => (
              <div key={place(r)} class="chosen">
                {me.value.role === 'admin' && (
                  <input
                    type="checkbox"
                    aria-label={t.choose(place(r))}
                    checked={chosen.has(place(r))}
                    onChange={(e) => mark(r, e.currentTarget.checked)}
                  />
                )}
                <ListedRecord record={r} />
              </div>
            ))}
          </div>
          <div class="actions">
            {page.next && <button onClick={() => refine({ cursor: page.next })}>{t.nextPage}</button>}
            {cursor && <button onClick={() => refine({ cursor: '' })}>{t.firstPage}</button>}
            {chosen.size > 0 && me.value.role === 'admin' && (
              <button
                onClick={() =>
                  p.send(chosen.size, {
                    letters: [...chosen].map((at) => {
                      const [partition, offset] = at.split('@').map(Number)
                      return { partition: partition ?? 0, offset: offset ?? 0 }
                    }),
                  })
                }
              >
                {t.replayChosen(number(chosen.size))}
              </button>
            )}
          </div>
        </>
      )}
    </Answered>
  )
}
