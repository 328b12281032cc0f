// The present work of functions, and the form that scales one.

import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import { ask, get, own, type Fn, type FunctionLoad, type FunctionScale } from './api.ts'
import { may, me } from './live.ts'
import { number, Problem, question, Table, useAnswer, useEvery } from './parts.tsx'
import { Input } from './pipeline-inputs.tsx'
import { distinct } from './problem-groups.ts'
import { Advice } from './problem-line.tsx'
import { to } from './route.ts'
import { texts } from './texts.ts'

interface Row {
  function: string
  step?: string
  load: FunctionLoad
}

/** scaleRefreshMS is long, because only users change a scale. */
const scaleRefreshMS = 10_000

const functionPath = (name: string): string => `${own}/functions/${encodeURIComponent(name)}`

function scaleText({ auto, max = 1, max_calls: calls, max_rate: rate }: FunctionScale): string {
  const t = texts.value.pipeline.load
  return [auto ? t.auto : t.upTo(max), calls && t.callsCap(number(calls)), rate && t.rateCap(number(rate))]
    .filter(Boolean)
    .join(texts.value.comma)
}

/** PipelineFunctions shows the work and the scale of a pipeline's functions, and lets an admin change the scale. */
export function PipelineFunctions({ rows }: { rows: Row[] }): JSX.Element {
  const t = texts.value.pipeline.load
  const names = may('configs') ? distinct(rows.map((x) => x.function)) : []
  const deployed = useAnswer(
    (signal) => Promise.all(names.map((name) => get<Fn>(functionPath(name), signal))),
    JSON.stringify(names),
  )
  useEvery(scaleRefreshMS, deployed.again)
  const [edited, setEdited] = useState<Fn>()
  const scaleOf = (row: Row): ComponentChildren => {
    const f = deployed.answer?.find((x) => x.name === row.function)
    if (!f) return '–'
    const open = edited?.name === f.name
    return (
      <div class="actions">
        <span>{scaleText(f.scale)}</span>
        {me.value.role === 'admin' && (
          <button class="small" aria-expanded={open} onClick={() => setEdited(open ? undefined : f)}>
            {open ? texts.value.cancel : t.change}
          </button>
        )}
      </div>
    )
  }
  const save = async (name: string, scale: FunctionScale): Promise<void> => {
    await ask('PUT', `${functionPath(name)}/scale`, scale)
    setEdited(undefined)
    deployed.again()
  }
  return (
    <>
      <Loads title={texts.value.functions} rows={rows} scaleOf={names.length > 0 ? scaleOf : undefined} />
      {deployed.error && <Problem text={deployed.error.message} />}
      {edited && (
        <ScaleForm key={edited.name} name={edited.name} scale={edited.scale} save={(x) => save(edited.name, x)} />
      )}
    </>
  )
}

export function Loads(p: { title: string; rows: Row[]; scaleOf?: (row: Row) => ComponentChildren }): JSX.Element {
  const { title, rows, scaleOf } = p
  const t = texts.value.pipeline.load
  const label = (x: Row): string => [x.function, x.step].filter(Boolean).join(' · ')
  const instances = ({ load, function: name }: Row): string =>
    Object.entries(load.instances)
      .map(([worker, count]) => t.onWorker(count, worker))
      .join(texts.value.comma) || (name ? '0' : '–')
  const backlog = ({ load }: Row): string =>
    number(load.backlog) + (load.suspended_tables ? ` + ${texts.value.suspendedTables}` : '')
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
          { name: t.backlog, number: true, show: backlog },
          { name: t.inFlight, number: true, show: (x) => number(x.load.calls_in_flight) },
          { name: texts.value.instances, wide: true, show: instances },
          ...(scaleOf ? [{ name: t.scale, wide: true, show: scaleOf }] : []),
        ]}
      />
      {rows
        .filter((x) => x.load.cause)
        .map((x) => (
          <div key={label(x)} class="notice">
            <span lang="en">
              <strong>{label(x)}:</strong> {x.load.cause}
            </span>
            <Advice of={[x.load]} />
          </div>
        ))}
    </section>
  )
}

export function ScaleForm(p: {
  name?: string
  scale: FunctionScale
  save: (scale: FunctionScale) => Promise<void>
}): JSX.Element {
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
      detail: <p>{t.sharedText}</p>,
      action: t.save,
      run: () => p.save({ ...instances, max_calls: Number(calls), max_rate: Number(rate) }),
    }
  }
  const cap = { type: 'number', min: 0, placeholder: t.noCap } as const
  return (
    <section>
      <h2>{p.name ? t.scaleOf(p.name) : t.scale}</h2>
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
