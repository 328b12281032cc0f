// Functions that are deployed: who uses them, their versions, and how a new one is brought in with care.

import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { ask, connectorPath, get, own, type Fn, type FunctionUsage, type LogLine, type Progress } from './api.ts'
import { FunctionCharts } from './function-charts.tsx'
import { Loads, ScaleForm } from './function-load.tsx'
import { me, useRevision, watchFunction } from './live.ts'
import {
  Ago,
  Answered,
  attempt,
  Badge,
  duration,
  Log,
  number,
  Problem,
  question,
  Table,
  useAnswer,
  useEvery,
} from './parts.tsx'
import { refreshMS } from './pipeline-parts.tsx'
import { Connectors } from './records.tsx'
import { route, to } from './route.ts'
import { texts } from './texts.ts'

export function Functions(): JSX.Element {
  const t = texts.value
  const [, name] = route.value.path
  const answer = useAnswer(() => get<Fn[]>(`${own}/functions`), '')
  useEvery(refreshMS, answer.again)
  return (
    <Answered of={answer}>
      {(list) => {
        const chosen = list.find((f) => f.name === name)
        if (chosen) return <FunctionPage key={name} f={chosen} again={answer.again} />
        return (
          <>
            <header class="title">
              <h1>{t.functions}</h1>
              {me.value.role === 'admin' && (
                <a class="button" href={to(['lab'])}>
                  {t.openLab}
                </a>
              )}
            </header>
            {name && <p class="notice">{t.noFunction(name)}</p>}
            {list.length === 0 ? (
              <section class="first">
                <h2>{t.noFunctions}</h2>
                <p>{t.noFunctionsText}</p>
              </section>
            ) : (
              <Table
                label={t.functions}
                rows={list}
                id={(f) => f.name}
                columns={[
                  { name: t.name, show: (f) => <a href={to(['functions', f.name])}>{f.name}</a> },
                  { name: t.version, show: (f) => f.current },
                  { name: t.usedBy, wide: true, show: (f) => <Connectors names={f.connectors} /> },
                  {
                    name: t.instances,
                    number: true,
                    show: (f) => number(f.tasks.reduce((sum, task) => sum + task.instances, 0)),
                  },
                  { name: t.pipeline.load.backlog, number: true, show: (f) => number(f.load?.backlog ?? 0) },
                  {
                    name: t.trials,
                    show: (f) =>
                      f.shadow
                        ? t.shadowOf(f.shadow.version)
                        : f.canary && !f.canary.ended
                          ? t.canary(f.canary.version, f.canary.share_percent)
                          : '–',
                  },
                ]}
              />
            )}
          </>
        )
      }}
    </Answered>
  )
}

const pathOf = (f: Fn): string => `${own}/functions/${encodeURIComponent(f.name)}`

function FunctionPage({ f, again }: { f: Fn; again: () => void }): JSX.Element {
  const t = texts.value
  const admin = me.value.role === 'admin'
  useEffect(() => {
    watchFunction(f.name)
    return () => watchFunction('')
  }, [f.name])
  useRevision('function', again)
  const errors = [...new Set(f.tasks.map((task) => task.error).filter((error) => error !== undefined))]
  const change = (title: string, text: string, action: string, run: () => Promise<unknown>): void =>
    void (question.value = {
      title,
      text,
      action,
      run: async () => {
        await run()
        again()
      },
    })
  const canary = f.canary && !f.canary.ended ? f.canary : undefined
  const actions = (version: string): JSX.Element => (
    <div class="actions">
      <a
        class="button small"
        href={to(['lab'], { function: f.name, version, against: version === f.current ? '' : f.current })}
      >
        {t.tryIt}
      </a>
      {version !== f.current && f.shadow?.version !== version && (
        <button
          class="small"
          onClick={() =>
            change(t.shadowTitle(version), t.shadowText, t.shadow, () => ask('PUT', `${pathOf(f)}/shadow`, { version }))
          }
        >
          {t.shadow}
        </button>
      )}
      {version !== f.current && canary?.version !== version && (
        <button
          class="small"
          onClick={() =>
            change(t.canaryTitle(version), t.canaryText, t.canaryWord, () =>
              ask('PUT', `${pathOf(f)}/canary`, { version, share_percent: 5 }),
            )
          }
        >
          {t.canaryWord}
        </button>
      )}
      {version !== f.current && (
        <button
          class="small"
          onClick={() =>
            change(t.makeCurrentTitle(version), t.makeCurrentText, t.makeCurrent, () =>
              ask('POST', `${pathOf(f)}/rollback`, { version }),
            )
          }
        >
          {f.before.includes(version) ? t.rollBack : t.makeCurrent}
        </button>
      )}
    </div>
  )
  return (
    <>
      <div>
        <h1>{f.name}</h1>
        <p class="soft">
          <a href={to(['functions'])}>{t.functions}</a> · {t.usedBy}
          {t.colon}
          <Connectors names={f.connectors} />
        </p>
      </div>
      {errors.map((error) => (
        <Problem key={error} text={error} />
      ))}
      {f.load && <Loads title={t.pipeline.load.title} rows={[{ function: f.name, load: f.load }]} />}
      {f.shadow && <Shadow f={f} shadow={f.shadow} admin={admin} change={change} />}
      {canary && <Canary f={f} canary={canary} admin={admin} change={change} />}
      {f.canary?.ended && (
        <p class="notice">
          {t.canaryEnded(f.canary.version)}
          <span lang="en">{f.canary.ended}</span>
        </p>
      )}
      {f.connectors.length > 0 && <FunctionCharts name={f.name} />}
      <section>
        <h2>{t.versions}</h2>
        <Table
          label={t.versions}
          rows={[...f.versions].reverse()}
          id={(v) => v.version}
          columns={[
            { name: t.version, show: (v) => v.version },
            {
              name: t.state,
              show: (v) =>
                v.version === f.current ? (
                  <Badge text={t.current} />
                ) : f.shadow?.version === v.version ? (
                  <Badge text={t.shadow.toLowerCase()} />
                ) : canary?.version === v.version ? (
                  <Badge text={t.canaryWord.toLowerCase()} />
                ) : (
                  '–'
                ),
            },
            { name: t.deployed, show: (v) => <Ago at={v.created_unix_ms} /> },
            ...(admin
              ? [{ name: t.actionsWord, wide: true, show: (v: Fn['versions'][number]) => actions(v.version) }]
              : []),
          ]}
        />
      </section>
      {admin && (
        <ScaleForm
          key={JSON.stringify(f.scale)}
          scale={f.scale}
          save={(scale) => ask('PUT', `${pathOf(f)}/scale`, scale).then(again)}
        />
      )}
      {f.connectors.length > 0 && <Usage connectors={f.connectors} />}
      {Object.entries(f.usage_outside_tasks ?? {}).map(([purpose, used]) => (
        <p key={purpose} class="soft">
          {t.pipeline.load.purposes[purpose] ?? purpose}
          {t.colon}
          {number(used.records_in)}
        </p>
      ))}
      <FunctionLogs f={f} />
    </>
  )
}

interface TrialProps {
  f: Fn
  admin: boolean
  change: (title: string, text: string, action: string, run: () => Promise<unknown>) => void
}

/** Shadow shows how a version that runs beside the current one compares with it. */
function Shadow({ f, shadow, admin, change }: TrialProps & { shadow: NonNullable<Fn['shadow']> }): JSX.Element {
  const t = texts.value
  return (
    <section>
      <h2>{t.shadowOf(shadow.version)}</h2>
      <p>{t.shadowing(shadow.version, number(shadow.equal), number(shadow.different))}</p>
      {shadow.differences.length > 0 && (
        <ul class="chips" aria-label={t.changedFields}>
          {shadow.differences.map((d) => (
            <li key={d.field}>
              <code>{d.field}</code> <span class="soft count">{number(d.records)}</span>{' '}
              {d.accepted && <span class="soft">{t.accepted}</span>}
              {admin && !d.accepted && (
                <button
                  class="small"
                  aria-label={t.acceptField(d.field)}
                  onClick={() => void attempt(() => ask('POST', `${pathOf(f)}/accept`, { fields: [d.field] }))}
                >
                  {t.accept}
                </button>
              )}
            </li>
          ))}
        </ul>
      )}
      {admin && (
        <div class="actions">
          <button
            class="primary"
            onClick={() =>
              change(t.makeCurrentTitle(shadow.version), t.makeCurrentText, t.promote, () =>
                ask('POST', `${pathOf(f)}/promote`),
              )
            }
          >
            {t.promote}
          </button>
          <button
            onClick={() => change(t.endShadow, t.endShadowText, t.end, () => ask('DELETE', `${pathOf(f)}/shadow`))}
          >
            {t.end}
          </button>
        </div>
      )}
    </section>
  )
}

/** Canary shows how a version does that some keys go through, and changes their share. */
function Canary({ f, canary, admin, change }: TrialProps & { canary: NonNullable<Fn['canary']> }): JSX.Element {
  const t = texts.value
  const [share, set] = useState(String(canary.share_percent))
  return (
    <section>
      <h2>{t.canary(canary.version, canary.share_percent)}</h2>
      <p>{t.canaryRecords(number(canary.records), number(canary.worse))}</p>
      {admin && (
        <form
          class="actions"
          onSubmit={(e) => {
            e.preventDefault()
            change(t.shareTitle(share), t.canaryText, t.applyIt, () =>
              ask('PUT', `${pathOf(f)}/canary`, { share_percent: Number(share) }),
            )
          }}
        >
          <label>
            {t.share}{' '}
            <input
              type="number"
              min="0.01"
              max="99.99"
              step="any"
              required
              value={share}
              onInput={(e) => set(e.currentTarget.value)}
            />
          </label>
          <button>{t.applyIt}</button>
          <button
            type="button"
            class="primary"
            onClick={() =>
              change(t.makeCurrentTitle(canary.version), t.makeCurrentText, t.promote, () =>
                ask('POST', `${pathOf(f)}/promote`),
              )
            }
          >
            {t.promote}
          </button>
          <button
            type="button"
            onClick={() => change(t.endCanary, t.endCanaryText, t.end, () => ask('DELETE', `${pathOf(f)}/canary`))}
          >
            {t.end}
          </button>
        </form>
      )}
    </section>
  )
}

/** Usage is what the function has used in each connector since its tasks started. */
function Usage({ connectors }: { connectors: string[] }): JSX.Element {
  const t = texts.value
  const answer = useAnswer(
    () => Promise.all(connectors.slice(0, 20).map((name) => get<Progress>(own + connectorPath(name, '/progress')))),
    connectors.join(),
  )
  return (
    <section>
      <h2>{t.usage}</h2>
      <Answered of={answer}>
        {(list) => (
          <Table
            label={t.usage}
            rows={list}
            id={(p) => p.name}
            columns={[
              { name: t.connectorWord, wide: true, show: (p) => <a href={to(['connectors', p.name])}>{p.name}</a> },
              ...usages.map(({ name, of, show }) => ({
                name: t[name],
                number: true,
                show: (p: Progress) =>
                  show(p.tasks.reduce((sum, task) => sum + (task.function ? of(task.function) : 0), 0)),
              })),
            ]}
          />
        )}
      </Answered>
    </section>
  )
}

const usages: {
  name: 'instances' | 'records' | 'errorsWord' | 'busy' | 'processor' | 'memoryTime' | 'coldStarts'
  of: (u: FunctionUsage) => number
  show: (n: number) => string
}[] = [
  { name: 'instances', of: (u) => u.instances, show: number },
  { name: 'records', of: (u) => u.records_in, show: number },
  { name: 'errorsWord', of: (u) => u.record_errors, show: number },
  { name: 'busy', of: (u) => u.busy_seconds * 1000, show: duration },
  { name: 'processor', of: (u) => u.cpu_seconds * 1000, show: duration },
  { name: 'memoryTime', of: (u) => u.gigabyte_seconds, show: (n) => n.toFixed(2) },
  { name: 'coldStarts', of: (u) => u.cold_starts, show: number },
]

function FunctionLogs({ f }: { f: Fn }): JSX.Element {
  const t = texts.value
  const answer = useAnswer(() => get<{ lines: LogLine[] }>(`${pathOf(f)}/logs`), f.name)
  return (
    <section>
      <h2>{t.tabs['logs']}</h2>
      <Answered of={answer}>
        {({ lines }) => (lines.length === 0 ? <p class="soft">{t.noFunctionLogs}</p> : <Log lines={lines} />)}
      </Answered>
    </section>
  )
}
