// What is in topics: which there are, and their records by time, offset or key.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { get, own } from './api.ts'
import { recordsOf, type Records, type Topic } from './api-records.ts'
import { me } from './live.ts'
import { Answered, number, Table, useAnswer } from './parts.tsx'
import { exactTime, ListedRecord, place } from './record.tsx'
import { refine, route, to } from './route.ts'
import { texts } from './texts.ts'
import { TrailPage } from './trail.tsx'

export function RecordsPage(): JSX.Element {
  const [, topic, view] = route.value.path
  if (!topic) return <Topics />
  if (!me.value.records) return <NoRecords topic={topic} />
  return view === 'trail' ? <TrailPage key={topic} topic={topic} /> : <TopicPage key={topic} topic={topic} />
}

/** NoRecords says why there is nothing to see. */
function NoRecords({ topic }: { topic: string }): JSX.Element {
  return (
    <>
      <h1>{topic}</h1>
      <p class="notice">{texts.value.mayNotSeeRecords}</p>
    </>
  )
}

export const Connectors = ({ names }: { names: string[] }): JSX.Element => (
  <>
    {names.length === 0 && <span class="soft">–</span>}
    {names.map((name, i) => (
      <span key={name}>
        {i > 0 && ', '}
        <a href={to(['connectors', name])}>{name}</a>
      </span>
    ))}
  </>
)

/** shownAtFirst keeps the page of a cluster with thousands of topics quick. */
const shownAtFirst = 200

function Topics(): JSX.Element {
  const t = texts.value
  const answer = useAnswer(() => get<Topic[]>(`${own}/topics`), '')
  const words = (route.value.query.get('q') ?? '').toLowerCase()
  return (
    <>
      <h1>{t.recordsTitle}</h1>
      <input
        type="search"
        aria-label={t.findTopic}
        placeholder={t.findTopic}
        value={words}
        onInput={(e) => refine({ q: e.currentTarget.value })}
      />
      <Answered of={answer}>
        {(all) => {
          const found = all.filter((topic) =>
            [topic.name, ...topic.written_by, ...topic.read_by].join(' ').toLowerCase().includes(words),
          )
          return all.length === 0 ? (
            <section class="first">
              <h2>{t.noTopics}</h2>
              <p>{t.noTopicsText}</p>
            </section>
          ) : found.length === 0 ? (
            <p>{t.noTopicMatches}</p>
          ) : (
            <>
              <Table
                label={t.recordsTitle}
                rows={found.slice(0, shownAtFirst)}
                id={(topic) => topic.name}
                columns={[
                  {
                    name: t.topic,
                    wide: true,
                    show: (topic) => <a href={to(['records', topic.name])}>{topic.name}</a>,
                  },
                  { name: t.partitions, number: true, show: (topic) => number(topic.partitions) },
                  {
                    name: t.writtenBy,
                    wide: true,
                    show: (topic) =>
                      topic.dead_letters_of.length > 0 ? (
                        <>
                          {t.deadLettersOf} <Connectors names={topic.dead_letters_of} />
                        </>
                      ) : (
                        <Connectors names={topic.written_by} />
                      ),
                  },
                  { name: t.readBy, wide: true, show: (topic) => <Connectors names={topic.read_by} /> },
                ]}
              />
              {found.length > shownAtFirst && <p class="soft">{t.moreTopics(found.length - shownAtFirst)}</p>}
            </>
          )
        }}
      </Answered>
    </>
  )
}

/** starts are where people begin to read; the last two need a value. */
const starts = ['', 'earliest', '1h', '24h', 'time', 'offset']

function TopicPage({ topic }: { topic: string }): JSX.Element {
  const { query } = route.value
  const given = Object.fromEntries(
    ['key', 'from', 'partition', 'cursor', 'connector'].map((name) => [name, query.get(name) ?? '']),
  )
  const answer = useAnswer((signal) => recordsOf(topic, given, signal), `${topic} ${JSON.stringify(given)}`)
  return (
    <>
      <h1>{topic}</h1>
      <Search key={JSON.stringify(given)} topic={topic} given={given} partitions={answer.answer?.partitions ?? []} />
      <Answered of={answer}>{(page) => <Page page={page} />}</Answered>
    </>
  )
}

function Search(p: {
  topic: string
  given: { [name: string]: string }
  partitions: Records['partitions']
}): JSX.Element {
  const t = texts.value
  const from = p.given['from'] ?? ''
  const kind = starts.includes(from) ? from : /^\d+$/.test(from) ? 'offset' : 'time'
  const [start, choose] = useState(kind)
  const [partition, pick] = useState(p.given['partition'])
  const exact = start === 'time' || start === 'offset'
  return (
    <form
      class="search"
      onSubmit={(e) => {
        e.preventDefault()
        const form = new FormData(e.currentTarget)
        const text = (name: string): string => String(form.get(name) ?? '').trim()
        const at = text('at')
        if ((e.submitter as HTMLButtonElement | null)?.value === 'trail' && text('key')) {
          location.hash = to(['records', p.topic, 'trail'], { key: text('key') })
          return
        }
        location.hash = to(['records', p.topic], {
          key: text('key'),
          partition: text('partition'),
          from: start === 'time' && at ? new Date(at).toISOString() : start === 'offset' ? at : exact ? '' : start,
        })
      }}
    >
      <label>
        {t.key}
        <input
          name="key"
          type="search"
          defaultValue={p.given['key']}
          placeholder={t.keyHint}
          autocomplete="off"
          spellcheck={false}
        />
      </label>
      <label>
        {t.start}
        <select value={start} onChange={(e) => choose(e.currentTarget.value)}>
          {starts.map((s) => (
            <option key={s} value={s}>
              {t.starts[s]}
            </option>
          ))}
        </select>
      </label>
      {exact && (
        <label>
          {t.starts[start]}
          <input
            name="at"
            required
            type={start === 'time' ? 'datetime-local' : 'number'}
            min={start === 'offset' ? 0 : undefined}
            step={1}
            key={start}
            defaultValue={kind !== start ? '' : start === 'time' ? localTime(from) : from}
          />
        </label>
      )}
      {p.partitions.length > 1 && (
        <label>
          {t.partition}
          <select name="partition" value={partition} onChange={(e) => pick(e.currentTarget.value)}>
            <option value="">{t.all}</option>
            {p.partitions.map((x) => (
              <option key={x.partition} value={x.partition}>
                {x.partition}
              </option>
            ))}
          </select>
        </label>
      )}
      <button class="primary">{t.show}</button>
      <button value="trail" title={t.followHint}>
        {t.followAKey}
      </button>
    </form>
  )
}

/** localTime is what a field for a time takes. */
function localTime(iso: string): string {
  const at = new Date(iso)
  return isNaN(at.getTime()) ? '' : new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 19)
}

function Page({ page }: { page: Records }): JSX.Element {
  const t = texts.value

  const cursor = route.value.query.get('cursor')
  return (
    <>
      {page.records.length === 0 && <p>{page.next ? t.notFoundYet : t.noRecords}</p>}
      {page.records.length > 0 && (
        <div class="records">
          {page.records.map((r) => (
            <ListedRecord key={place(r)} record={r} />
          ))}
        </div>
      )}
      <div class="actions">
        {page.next && (
          <button onClick={() => refine({ cursor: page.next, at: '' })}>
            {page.limited ? t.searchOn : t.nextPage}
          </button>
        )}
        {cursor && <button onClick={() => refine({ cursor: '', at: '' })}>{t.firstPage}</button>}
        <span class="soft" role="status">
          {page.limited && page.reached_unix_ms > 0
            ? t.searched(number(page.looked_at), exactTime(page.reached_unix_ms))
            : ''}
          {page.connector && page.records.some((r) => /avro|protobuf|number/.test(r.format))
            ? ` ${t.decodedBy(page.connector)}`
            : ''}
        </span>
      </div>
      {page.records.some((r) => r.format === 'bytes' && r.raw.text.startsWith('0x00')) && (
        <p class="notice">{t.needsRegistry}</p>
      )}
    </>
  )
}
