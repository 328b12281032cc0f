// The recent deliveries of a pipeline's targets of events.

import type { JSX } from 'preact'
import { pipelinePath } from './api-pipelines.ts'
import type { Delivery, TargetDeliveries } from './api-trace.ts'
import { get } from './api.ts'
import { Paged } from './paged.tsx'
import { Ago, Answered, number, Table, useAnswer, useEvery } from './parts.tsx'
import { refreshMS } from './pipeline-parts.tsx'
import { OutcomeBadge, traceAddress } from './pipeline-trace.tsx'
import { texts } from './texts.ts'

export function Deliveries({ name }: { name: string }): JSX.Element {
  const path = pipelinePath(name, '/deliveries')
  const recent = useAnswer((signal) => get<{ targets: TargetDeliveries[] }>(path, signal), name)
  useEvery(refreshMS, recent.again)
  return (
    <Answered of={recent}>
      {({ targets }) => targets.map((target) => <Target key={target.target} pipeline={name} of={target} />)}
    </Answered>
  )
}

function Target({ pipeline, of }: { pipeline: string; of: TargetDeliveries }): JSX.Element {
  const t = texts.value.pipeline.trace
  const row = ({ table, key, transaction }: Delivery): JSX.Element | string => {
    const text = `${table} ${key}`.trim()
    return key && !transaction ? <a href={traceAddress(pipeline, table, key)}>{text}</a> : text
  }
  return (
    <section>
      <h2>{of.target}</h2>
      {of.trouble && (
        <p class="notice" lang="en">
          {of.trouble}
        </p>
      )}
      {of.deliveries.length === 0 ? (
        <p class="soft">{t.noDeliveries}</p>
      ) : (
        <Paged list={of.deliveries} first={10}>
          {(shown) => (
            <Table
              label={of.target}
              rows={shown}
              id={(x) => `${x.topic} ${x.offset} ${x.key}`}
              columns={[
                { name: t.time, show: (x) => <Ago at={x.at_unix_ms} /> },
                { name: t.row, long: true, show: row },
                { name: t.result, show: (x) => <OutcomeBadge of={x.outcome} /> },
                { name: t.attempts, number: true, show: (x) => number(x.attempts) },
                { name: t.answer, wide: true, show: (x) => <span lang="en">{x.answer}</span> },
              ]}
            />
          )}
        </Paged>
      )}
      {of.notes?.map((note) => (
        <p key={note} class="soft" lang="en">
          {note}
        </p>
      ))}
    </section>
  )
}
