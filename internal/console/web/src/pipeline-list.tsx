// The home page: all pipelines with their ends, state, lag and last proof.

import type { JSX } from 'preact'
import type { PipelineSummary, StoredPipeline } from './api-pipelines.ts'
import { get, own } from './api.ts'
import { Attention } from './attention.tsx'
import { FirstSteps } from './flow.tsx'
import { overview } from './live.ts'
import { Ago, Answered, number, Table, useAnswer, useEvery } from './parts.tsx'
import { endText, lagText, refreshMS, StateBadge } from './pipeline-parts.tsx'
import { refine, route, to } from './route.ts'
import { resultRank } from './table-grid.ts'
import { texts } from './texts.ts'

/** endsOf describes the sources or targets. A user who may not see configs gets only their names. */
function endsOf({ spec, connectors }: StoredPipeline, role: 'source' | 'target'): string[] {
  const ends = (role === 'source' ? spec.sources : spec.targets).map(endText)
  return ends.length ? ends : connectors.filter((c) => c.role === role).map((c) => c.part)
}

export function PipelineList(): JSX.Element {
  const list = useAnswer((signal) => get<{ pipelines: PipelineSummary[] }>(`${own}/pipelines`, signal), 'pipelines')
  useEvery(refreshMS, list.again)
  return (
    <Answered of={list}>{({ pipelines }) => (pipelines.length ? <List all={pipelines} /> : <FirstSteps />)}</Answered>
  )
}

function List({ all }: { all: PipelineSummary[] }): JSX.Element {
  const t = texts.value.pipeline
  const words = route.value.query.get('find') ?? ''
  const rank = (p: PipelineSummary): number => ['degraded', 'failed'].indexOf(p.state)
  const text = ({ pipeline }: PipelineSummary): string =>
    [pipeline.spec.pipeline, ...endsOf(pipeline, 'source'), ...endsOf(pipeline, 'target')].join(' ').toLowerCase()
  const shown = all.filter((p) => text(p).includes(words.toLowerCase())).sort((a, b) => rank(b) - rank(a))
  const ends = (role: 'source' | 'target') => (p: PipelineSummary) =>
    endsOf(p.pipeline, role).map((end, i) => (
      <p key={i} class="fine">
        {end}
      </p>
    ))
  return (
    <>
      <header class="title">
        <h1>{t.list}</h1>
        <input
          type="search"
          aria-label={t.findPipeline}
          placeholder={t.findPipeline}
          value={words}
          onInput={(e) => refine({ find: e.currentTarget.value })}
        />
      </header>
      <Table
        label={t.list}
        rows={shown}
        id={(p) => p.pipeline.spec.pipeline}
        columns={[
          {
            name: texts.value.name,
            show: ({ pipeline: { spec } }) => (
              <a href={to(['pipelines', spec.pipeline])}>
                <strong>{spec.pipeline}</strong>
              </a>
            ),
          },
          {
            name: texts.value.state,
            show: (p) => (
              <>
                <StateBadge state={p.state} />
                {p.problems > 0 && <p class="soft fine">{texts.value.problems(p.problems)}</p>}
              </>
            ),
          },
          { name: t.stages.source, wide: true, show: ends('source') },
          { name: t.stages.target, wide: true, show: ends('target') },
          { name: t.stages.tables, number: true, show: (p) => number(p.tables) },
          { name: t.lag, number: true, show: (p) => lagText(p.digest.lag_ms) },
          { name: t.verified, wide: true, show: (p) => <Proofs digest={p.digest} /> },
        ]}
      />
      <Attention connectors={[...(overview.value?.connectors.values() ?? [])].filter((c) => !c.pipeline)} />
    </>
  )
}

function Proofs({ digest }: Pick<PipelineSummary, 'digest'>): JSX.Element {
  const t = texts.value.pipeline
  if (!digest.proofs) return <span class="soft">{digest.unproven ? t.notYet : '–'}</span>
  const counts = Object.entries(digest.proofs)
    .sort(([a], [b]) => resultRank(a) - resultRank(b))
    .map(([result, n]) => `${t.results[result] ?? result} (${t.copyCount(number(n))})`)
  if (digest.unproven) counts.push(`${t.notYet} (${t.copyCount(number(digest.unproven))})`)
  return (
    <>
      <span class={digest.proofs['different'] ? 'cause' : ''}>{counts.join(texts.value.comma)}</span>
      <p class="soft fine">{digest.proven_unix_ms && <Ago at={digest.proven_unix_ms} />}</p>
    </>
  )
}
