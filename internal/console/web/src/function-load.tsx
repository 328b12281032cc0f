// The present work of functions, and the form that scales one.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { FunctionLoad, FunctionScale } from './api.ts'
import { number, question, Table } from './parts.tsx'
import { Input } from './pipeline-inputs.tsx'
import { to } from './route.ts'
import { texts } from './texts.ts'

interface Row {
  function: string
  step?: string
  load: FunctionLoad
}

export function Loads({ title, rows }: { title: string; rows: Row[] }): JSX.Element {
  const t = texts.value.pipeline.load
  const label = (x: Row): string => [x.function, x.step].filter(Boolean).join(' · ')
  const instances = ({ load }: Row): string =>
    Object.entries(load.instances)
      .map(([worker, count]) => t.onWorker(count, worker))
      .join(texts.value.comma) || '–'
  return (
    <section>
      <h2>{title}</h2>
      <Table
        label={title}
        rows={rows}
        id={label}
        columns={[
          {
            name: texts.value.name,
            show: (x) => (x.function && x.step ? <a href={to(['functions', x.function])}>{label(x)}</a> : label(x)),
          },
          { name: t.backlog, number: true, show: (x) => number(x.load.backlog) },
          { name: t.inFlight, number: true, show: (x) => number(x.load.calls_in_flight) },
          { name: texts.value.instances, wide: true, show: instances },
        ]}
      />
      {rows
        .filter((x) => x.load.cause)
        .map((x) => (
          <p key={label(x)} class="notice" lang="en">
            <strong>{label(x)}:</strong> {x.load.cause} {x.load.fix}
          </p>
        ))}
    </section>
  )
}

export function ScaleForm(p: { scale: FunctionScale; save: (scale: FunctionScale) => Promise<void> }): JSX.Element {
  const t = texts.value.pipeline.load
  const [max, setMax] = useState(p.scale.auto ? 'auto' : String(p.scale.max))
  const [calls, setCalls] = useState(String(p.scale.max_calls || ''))
  const [rate, setRate] = useState(String(p.scale.max_rate || ''))
  const submit = (e: Event): void => {
    e.preventDefault()
    const instances = max === 'auto' ? { auto: true } : { max: Number(max) }
    question.value = {
      title: t.scale,
      text: max === 'auto' ? t.autoText : t.fixedText,
      action: t.save,
      run: () => p.save({ ...instances, max_calls: Number(calls), max_rate: Number(rate) }),
    }
  }
  const cap = { type: 'number', min: 0, placeholder: t.noCap } as const
  return (
    <section>
      <h2>{t.scale}</h2>
      <form class="scale" onSubmit={submit}>
        <div class="pairs">
          <Input
            label={t.max}
            hint={t.maxHint}
            value={max}
            set={setMax}
            attributes={{ required: true, pattern: 'auto|[0-9]+' }}
          />
          <Input label={t.maxCalls} value={calls} set={setCalls} attributes={cap} />
          <Input label={t.maxRate} value={rate} set={setRate} attributes={{ ...cap, step: 'any' }} />
        </div>
        <button>{t.save}</button>
      </form>
    </section>
  )
}
