// Small pieces that the pages for pipelines share.

import type { JSX } from 'preact'
import type { Leftover, PipelineProblem, PipelineTable, StepSpec, TableProof, TargetSpec } from './api-pipelines.ts'
import { Ago, Badge, duration } from './parts.tsx'
import { texts } from './texts.ts'

/** refreshMS is the pause between two requests for a status. */
export const refreshMS = 2000

/** tones give the colours of states. */
const tones: Record<string, string> = {
  failed: 'failed',
  suspended: 'failed',
  degraded: 'flawed',
  paused: 'paused',
  streaming: 'running',
}

export const StateBadge = ({ state }: { state: string }): JSX.Element => (
  <Badge state={tones[state]} text={texts.value.pipeline.states[state] ?? state} />
)

export const lagText = (ms = -1): string => (ms < 0 ? '–' : duration(ms))

/** Problems shows problems with their fixes. placed means that they stand at their part, which needs no name then. */
export function Problems({ list, placed }: { list: PipelineProblem[]; placed?: boolean }): JSX.Element {
  return (
    <>
      {list.map((p, i) => (
        <div
          key={i}
          lang="en"
          class={{ error: 'problem', warning: 'notice', note: 'soft' }[p.severity]}
          role={p.severity === 'error' ? 'alert' : undefined}
        >
          <p class="lines">{placed || !p.part ? p.message : `${p.part}: ${p.message}`}</p>
          {p.fix && <code class="lines">{p.fix}</code>}
        </div>
      ))}
    </>
  )
}

export const Leftovers = ({ list }: { list: Leftover[] }): JSX.Element => (
  <Problems list={list.map((left) => ({ ...left, severity: 'warning', part: '' }))} />
)

/** endText describes a source or target without its login and parameters. */
export const endText = (end: TargetSpec): string =>
  end.function ? `function://${end.function}` : (end.class ?? end.url ?? '').replace(/(:\/\/)[^?]*?@|\?.*/gs, '$1')

export const kindOf = (step: StepSpec): string =>
  (['mapping', 'function', 'join', 'sum'] as const).find((kind) => step[kind] !== undefined) ?? 'config'

export const stepText = (step: StepSpec): string =>
  step.mapping ?? step.function ?? JSON.stringify(step.join ?? step.sum ?? step.config)

export function TableChecks({ table, brief }: { table: PipelineTable; brief?: boolean }): JSX.Element {
  const t = texts.value.pipeline
  const check = table.recent_check
  const details = { keys: undefined, reason: undefined, excluded: undefined }
  if (brief && (table.proof?.result ?? 'unknown') === 'unknown') return <></>
  if (brief) return <Verified proof={table.proof && { ...table.proof, ...details }} />
  return (
    <>
      <Verified proof={table.proof && { ...table.proof, keys: undefined }} />
      {check?.as_of_unix_ms && (
        <p class="soft fine">
          {t.changesChecked}
          <Ago at={check.as_of_unix_ms} />
        </p>
      )}
      {check?.left_to_sweep && (
        <p class="soft fine">
          {t.leftToSweep}
          <span lang="en">{check.left_to_sweep}</span>
        </p>
      )}
    </>
  )
}

export function Verified({ proof }: { proof?: TableProof }): JSX.Element {
  const t = texts.value.pipeline
  if (!proof) return <span class="soft">{t.notYet}</span>
  return (
    <>
      <span class={proof.result === 'different' ? 'cause' : ''}>
        {proof.repaired && proof.result === 'equal' ? t.repaired : t.results[proof.result]}
      </span>
      {proof.result !== 'unknown' && (
        <span class="soft fine">
          <Ago at={proof.as_of_unix_ms} />
        </span>
      )}
      {(proof.reason || proof.keys) && (
        <p class="soft fine" lang="en">
          {[proof.reason, proof.keys?.join('; ')].filter(Boolean).join(': ')}
        </p>
      )}
      {proof.excluded && <p class="soft fine">{t.unchecked + proof.excluded.join(', ')}</p>}
    </>
  )
}
