// The actions that resolve problems. Each one that can change rows first shows its effect.

import type { JSX } from 'preact'
import { pipelinePath, type Check, type StartCheck } from './api-pipelines.ts'
import type { Status, StatusProblem, WaitingRepair } from './api-status.ts'
import { ask } from './api.ts'
import { DiscardChoice, discardQuery } from './discard-choice.tsx'
import { Paged } from './paged.tsx'
import { attempt, number, question, Table, type Question } from './parts.tsx'
import { answerScopes, concerns, isCounted, isHold, repairsIn, tablesOf } from './problem-groups.ts'
import type { MissedAnswer, Remedy } from './problem-groups.ts'
import { Advice } from './problem-line.tsx'
import { to } from './route.ts'
import { texts } from './texts.ts'

/** startCheck starts a check, and shows it. */
export async function startCheck(name: string, request: StartCheck): Promise<void> {
  const { id } = await ask<Check>('POST', pipelinePath(name, '/checks'), request)
  const kind = request.prepare ? 'prepare' : request.cutover ? 'cutover' : ''
  location.hash = to(['pipelines', name, 'proof'], { check: id, kind })
}

/** applyRemedy runs a harmless remedy at once, and asks before any other. */
export function applyRemedy(remedy: Remedy, status: Status, problems: StatusProblem[]): void {
  const t = texts.value.pipeline
  const tables = tablesOf(problems)
  switch (remedy) {
    case 'resume':
      return void attempt(() => ask('PUT', pipelinePath(status.name, '/resume')))
    case 'compare':
      return void attempt(() => startCheck(status.name, { tables }))
    case 'confirm':
    case 'keep':
      question.value = answerQuestion(remedy, status, problems)
      return
    case 'send-missed':
    case 'accept-missed':
      question.value = missedQuestion(remedy, status, problems)
      return
    case 'accept':
      question.value = acceptQuestion(status, problems)
      return
    case 'repair':
      question.value = repairQuestion(status, tables)
      return
    case 'reload':
    case 'remove':
      question.value = tableQuestion(remedy, status, tables, problems)
      return
    case 'reset': {
      let discards = false
      question.value = {
        title: t.remedies.reset,
        text: t.problems.resetText,
        detail: (
          <>
            <Effects status={status} problems={problems} />
            <DiscardChoice change={(chosen) => (discards = chosen)} />
          </>
        ),
        action: t.remedies.reset,
        danger: true,
        run: () => ask('POST', pipelinePath(status.name, `/reload${discardQuery(discards)}`)),
      }
    }
  }
}

function answerQuestion(action: 'confirm' | 'keep', status: Status, problems: StatusProblem[]): Question {
  const t = texts.value.pipeline
  const scopes = answerScopes(problems)
  return {
    title: t.answers[action].title,
    text: t.answers[action].text,
    detail: (
      <>
        {action === 'confirm' && <Losses repairs={repairsIn(scopes, status)} />}
        <Causes problems={problems} />
      </>
    ),
    action: t.remedies[action],
    danger: action === 'confirm',
    run: async () => {
      for (const scope of scopes) await ask('POST', pipelinePath(status.name, '/confirmations'), { action, ...scope })
    },
  }
}

/** missedQuestion shows all missed changes of the targets, because a problem of several tables does not list them. */
function missedQuestion(action: MissedAnswer, status: Status, problems: StatusProblem[]): Question {
  const t = texts.value.pipeline
  const targets = [...new Set(problems.map((p) => p.part))]
  const answered = status.problems.filter((p) => p.code === 'changes-missed' && targets.includes(p.part))
  return {
    title: t.answers[action].title,
    text: t.answers[action].text,
    detail: (
      <>
        <Causes problems={answered} />
        <Advice of={answered} />
      </>
    ),
    action: t.remedies[action],
    danger: true,
    run: async () => {
      for (const target of targets) await ask('POST', pipelinePath(status.name, '/confirmations'), { action, target })
    },
  }
}

/** acceptQuestion shows all holds of the tables, because an acceptance ends those of other steps and targets too. */
function acceptQuestion(status: Status, problems: StatusProblem[]): Question {
  const t = texts.value.pipeline
  const tables = tablesOf(problems)
  return {
    title: t.accept.title(tables.length === 1 ? tables.join() : t.tableCount(number(tables.length))),
    text: t.accept.text,
    detail: <Causes problems={status.problems.filter((p) => isHold(p) && concerns(tables, p.table))} />,
    action: t.remedies.accept,
    danger: true,
    run: async () => {
      for (const table of tables) await ask('POST', pipelinePath(status.name, '/acceptances'), { table })
    },
  }
}

/** repairQuestion asks before a repair of some tables, or of all. */
export function repairQuestion(status: Status, tables?: string[]): Question {
  const differences = status.problems.filter(
    (p) => ['comparison-differs', 'repair-unconfirmed'].includes(p.code ?? '') && concerns(tables, p.table),
  )
  return {
    title: texts.value.repairTitle,
    text: texts.value.pipeline.checks.repairText,
    detail: <Effects status={status} tables={tables} problems={differences} />,
    action: texts.value.repair,
    danger: true,
    run: () => startCheck(status.name, { repair: true, tables }),
  }
}

/** tableQuestion asks before a reload or removal, which concerns all targets of the tables. */
export function tableQuestion(
  action: 'reload' | 'remove',
  status: Status,
  tables: string[],
  problems: StatusProblem[] = [],
): Question {
  const t = texts.value.pipeline
  const removeText = new Set(status.tables.map((x) => x.target)).size > 1 ? t.removeEverywhere : t.removeText
  let discards = false
  return {
    title: `${t.actions[action]} ${tables.length === 1 ? tables[0] : t.tableCount(number(tables.length))}`,
    text: action === 'reload' ? t.reloadText : removeText,
    detail: (
      <>
        {action === 'reload' && problems.length > 0 && <p class="notice">{t.problems.causeFirst}</p>}
        <Effects status={status} tables={action === 'reload' ? tables : []} problems={problems} />
        {action === 'remove' && <DiscardChoice change={(chosen) => (discards = chosen)} />}
      </>
    ),
    action: t.actions[action],
    danger: true,
    run: async () => {
      const choice = discards ? { discard_waiting: true } : {}
      for (const table of tables) await ask('POST', pipelinePath(status.name, '/tables'), { action, table, ...choice })
    },
  }
}

/** Effects warns that a user's repair or reload also confirms the waiting repairs of its tables. */
function Effects(p: { status: Status; tables?: string[]; problems: StatusProblem[] }): JSX.Element {
  const repairs = repairsIn([{ tables: p.tables }], p.status)
  return (
    <>
      {repairs.length > 0 && <p class="notice">{texts.value.pipeline.answers.implied}</p>}
      <Losses repairs={repairs} />
      <Causes problems={p.problems} />
      <Advice of={p.problems} />
    </>
  )
}

/** Losses counts the rows that repairs would delete or overwrite. */
function Losses({ repairs }: { repairs: WaitingRepair[] }): JSX.Element | null {
  const t = texts.value.pipeline
  if (repairs.length === 0) return null
  const count = (list: WaitingRepair[], kind: 'deletes' | 'overwrites' | 'inserts'): string => {
    if (!list.some(isCounted)) return t.answers.uncounted
    const sum = number(list.reduce((total, x) => total + x[kind], 0))
    return list.some((x) => x.at_least || !isCounted(x)) ? `≥ ${sum}` : sum
  }
  const columns = [
    { name: t.table, long: true, show: (x: WaitingRepair) => x.table || t.all },
    { name: t.target, show: (x: WaitingRepair) => x.target },
    ...(['deletes', 'overwrites', 'inserts'] as const).map((kind) => ({
      name: t.answers[kind],
      number: true,
      show: (x: WaitingRepair) => count([x], kind),
    })),
  ]
  return (
    <>
      {repairs.some(isCounted) && (
        <p class="cause">{t.answers.total(count(repairs, 'deletes'), count(repairs, 'overwrites'))}</p>
      )}
      <Paged list={repairs} first={5}>
        {(shown) => <Table label={t.checks.rows} rows={shown} id={(x) => JSON.stringify(x)} columns={columns} />}
      </Paged>
    </>
  )
}

const Causes = ({ problems }: { problems: StatusProblem[] }): JSX.Element => (
  <Paged list={problems} first={3}>
    {(shown) =>
      shown.map((p, i) => (
        <p key={i} class="fine" lang="en">
          {p.part}: {p.message} {p.keys && <code class="soft">{p.keys}</code>}
        </p>
      ))
    }
  </Paged>
)
