// The inputs on which a pipeline's functions have failed.

import type { JSX } from 'preact'
import { pipelinePath } from './api-pipelines.ts'
import type { FailedInput } from './api-trace.ts'
import { get } from './api.ts'
import { Paged } from './paged.tsx'
import { Ago, Answered, useAnswer } from './parts.tsx'
import { traceAddress } from './pipeline-trace.tsx'
import { texts } from './texts.ts'

export function FailedInputs({ name }: { name: string }): JSX.Element {
  const t = texts.value.pipeline.trace
  const path = pipelinePath(name, '/failed-inputs')
  const failed = useAnswer((signal) => get<{ inputs: FailedInput[]; unreachable?: string[] }>(path, signal), name)
  return (
    <Answered of={failed}>
      {({ inputs, unreachable }) => (
        <>
          {unreachable && <p class="notice">{t.unreachable(unreachable.join(', '))}</p>}
          {inputs.length === 0 ? (
            <p class="soft">{t.noFailedInputs}</p>
          ) : (
            <p>
              {t.runLocally} <code>{`millrace function dev --failed --pipeline ${name}`}</code>
            </p>
          )}
          <Paged list={inputs} first={10}>
            {(shown) => shown.map((x) => <Input key={`${x.connector} ${x.table} ${x.key}`} pipeline={name} of={x} />)}
          </Paged>
        </>
      )}
    </Answered>
  )
}

function Input({ pipeline, of }: { pipeline: string; of: FailedInput }): JSX.Element {
  const t = texts.value.pipeline.trace
  return (
    <section>
      <h2>
        {of.function ?? of.step} · <a href={traceAddress(pipeline, of.table, of.key)}>{`${of.table} ${of.key}`}</a>
      </h2>
      <p>
        <Ago at={of.at_unix_ms} /> · <span lang="en">{of.reason}</span>
      </p>
      <pre class="lines" lang="en">
        {of.text}
      </pre>
      {of.hidden && <p class="soft">{t.hidden(of.hidden.join(', '))}</p>}
    </section>
  )
}
