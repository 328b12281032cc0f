// Comparisons, repairs and cut-overs that a user starts. The address has the id of the one that is shown.

import type { JSX } from 'preact'
import { pipelinePath, type Check, type SchemaObject, type StartCheck, type TableProof } from './api-pipelines.ts'
import type { Status } from './api-status.ts'
import { ask, get } from './api.ts'
import { me } from './live.ts'
import { Answered, attempt, number, Problem, question, Table, useAnswer, useEvery } from './parts.tsx'
import { Verified } from './pipeline-parts.tsx'
import { repairQuestion, startCheck } from './pipeline-remedies.tsx'
import { TableGrid } from './pipeline-tables.tsx'
import { partOf } from './pipelines.ts'
import { route, to } from './route.ts'
import { gridOf, resultRank } from './table-grid.ts'
import { texts } from './texts.ts'

export function Checks({ status }: { status: Status }): JSX.Element {
  const t = texts.value.pipeline.checks
  const id = route.value.query.get('check')
  const { name } = status
  return (
    <>
      <p>{t.text}</p>
      {me.value.role === 'admin' && (
        <div class="actions">
          <button class="primary" onClick={() => void attempt(() => startCheck(name, {}))}>
            {texts.value.compare}
          </button>
          <button onClick={() => (question.value = repairQuestion(status))}>{texts.value.repair}</button>
          {status.actions.cutover && (
            <>
              <button onClick={() => confirmCutover(name, true)}>{t.prepare}</button>
              <button onClick={() => confirmCutover(name, false)}>{t.cutover}</button>
            </>
          )}
        </div>
      )}
      {id && <One key={id} name={name} id={id} />}
    </>
  )
}

function confirmCutover(name: string, prepare: boolean): void {
  const t = texts.value.pipeline.checks
  const request: StartCheck = { cutover: true, prepare: prepare || undefined }
  question.value = {
    title: prepare ? t.prepare : t.cutoverTitle(name),
    text: prepare ? t.prepareText : t.cutoverText,
    detail: (
      <>
        <label class="field">
          {t.accept}
          <textarea
            rows={2}
            placeholder="view:reports.*"
            onInput={(e) => (request.accept = e.currentTarget.value.split('\n').filter(Boolean))}
          />
        </label>
        <p>
          <label>
            <input type="checkbox" onChange={(e) => (request.reverse = e.currentTarget.checked)} />{' '}
            {prepare ? t.planReverse : t.reverse}
          </label>
        </p>
      </>
    ),
    action: prepare ? t.prepare : t.cutover,
    danger: !prepare,
    run: () => startCheck(name, request),
  }
}

function One({ name, id }: { name: string; id: string }): JSX.Element {
  const t = texts.value.pipeline
  const path = pipelinePath(name, `/checks/${encodeURIComponent(id)}`)
  const answer = useAnswer((signal) => get<Check>(path, signal), path)
  useEvery(1000, () => answer.answer?.done === false && answer.again())
  const kind = route.value.query.get('kind')
  const compared = answer.answer?.tables?.some((x) => x.result === 'kept') ? t.checks.kept : t.checks.equal
  const success = kind === 'cutover' ? t.checks.ready : kind === 'prepare' ? t.checks.prepared : compared
  return (
    <Answered of={answer}>
      {({ done, step, error, tables, objects, reverse }) => (
        <>
          <div class="actions" role="status">
            {done ? !error && <strong>{success}</strong> : <span lang="en">{step ?? t.checking}</span>}
            {!done && me.value.role === 'admin' && (
              <button class="small" onClick={() => void attempt(() => ask('DELETE', path))}>
                {texts.value.stop}
              </button>
            )}
          </div>
          {error && <Problem text={error} />}
          {reverse && <a href={to(['pipelines', reverse])}>{t.title(reverse)}</a>}
          {objects && <Objects list={objects} />}
          {tables?.[0] && <Results proofs={tables} />}
        </>
      )}
    </Answered>
  )
}

function Results({ proofs }: { proofs: TableProof[] }): JSX.Element {
  const cells = proofs.map((x) => ({ ...x, source: partOf(x.source), target: partOf(x.sink) }))
  const cell = (x: TableProof): JSX.Element => (
    <>
      <Verified proof={x} />
      {x.result !== 'unknown' && <span class="soft fine">{texts.value.pipeline.checks.rowCount(number(x.rows))}</span>}
    </>
  )
  return <TableGrid grid={gridOf(cells, (x) => resultRank(x.result))} cell={cell} />
}

/** Objects lists the parts of the schema, beginning with those that keep the target from being ready. */
function Objects({ list }: { list: SchemaObject[] }): JSX.Element {
  const t = texts.value.pipeline.checks
  const blocks = (x: SchemaObject): boolean => x.outcome !== 'moved' && !x.waiver
  return (
    <Table
      label={t.object}
      rows={list.map((x, i) => ({ ...x, i })).sort((a, b) => Number(blocks(b)) - Number(blocks(a)))}
      id={(x) => x.i}
      columns={[
        { name: t.object, wide: true, show: (x) => <code>{`${x.kind}:${x.name}`}</code> },
        { name: texts.value.pipeline.target, show: (x) => partOf(x.sink) },
        {
          name: t.result,
          show: (x) => <span class={blocks(x) ? 'cause' : ''}>{t.outcomes[x.waiver ?? x.outcome]}</span>,
        },
        { name: texts.value.detail, wide: true, show: (x) => <span lang="en">{x.reason}</span> },
      ]}
    />
  )
}
