// The groups of problems and the grid of tables. Run by TestConsoleStatusLogic; needs no browser and no node.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { transformSync } from 'esbuild'

function load(file) {
  const { code } = transformSync(readFileSync(new URL(`../src/${file}`, import.meta.url), 'utf8'), { loader: 'ts' })
  return import(`data:text/javascript;base64,${Buffer.from(code).toString('base64')}`)
}
const { answerScopes, groupProblems, repairsIn } = await load('problem-groups.ts')
const { gridOf, resultRank, stateRank } = await load('table-grid.ts')

const problem = (code, table, more) => ({ severity: 'warning', part: 'dw', code, table, message: `${table}`, ...more })
const statusOf = (problems, confirm) => ({ problems, tables: [{ target: 'dw' }], actions: { confirm } })
const lines = (status) => groupProblems(status, []).groups.map((g) => [g.problems.length, ...g.remedies].join(' '))
const repair = (target, table, deletes = 0) => ({ target, table, deletes, overwrites: 0, inserts: 0 })

test('equal problems are one line, and urgent ones come first', () => {
  const problems = [
    ...Array.from({ length: 1000 }, (_, i) => problem('table-locked', `t${i}`)),
    problem('table-suspended', 'a', { action: 'reload' }),
    problem('repair-unconfirmed', 'a'),
    problem('repair-unconfirmed', 'a', { part: 'lake' }),
    problem('task-failed', undefined, { severity: 'error' }),
  ]
  assert.deepEqual(lines(statusOf(problems)), ['1 resume', '2 confirm keep', '1 reload', '1000'])
})

test('other causes or other buttons keep problems apart', () => {
  const retrying = (message) => problem('task-retrying', undefined, { message })
  assert.deepEqual(lines(statusOf([retrying('login'), retrying('disk'), retrying('login')])), ['2', '1'])
  assert.deepEqual(lines(statusOf([problem(undefined, 'a'), problem(undefined, 'b')])), ['1', '1'])
  const problems = ['reload', 'exclude'].flatMap((action) => ['a', ''].map((table) => problem('x', table, { action })))
  assert.deepEqual(lines(statusOf(problems)), ['1 reload', '1 reset', '1 remove', '1'])
})

test('parked rows replace only the problems of their own place', () => {
  const problems = [problem('rows-parked', 'a', { part: 'source' }), problem('step-fails', 'a')]
  const rows = [{ target: '-' }, { target: '-' }, { target: 'dw', slow: true }]
  const { groups, parked } = groupProblems(statusOf(problems), rows)
  assert.deepEqual(parked, [{ target: '-', rows: rows.slice(0, 2), problems: [problems[0]] }])
  assert.deepEqual(groups[0].problems, [problems[1]])
})

test('each kind of hold is a line of its own, with or without its rows', () => {
  const codes = ['step-fails', 'contract-broken', 'table-uncovered', 'value-exposed']
  const status = statusOf(codes.map((code) => problem(code, code)))
  assert.deepEqual(lines(status), ['1 accept', '1 remove accept', '1 accept', '1'])
  const rows = codes.map((table) => ({ target: 'dw', table }))
  const { groups, parked } = groupProblems(status, rows)
  assert.deepEqual(groups, [])
  assert.deepEqual(
    parked.map((group) => [group.hold, group.partial, group.rows, group.problems]),
    codes.map((code, i) => [i > 0 ? code : undefined, true, [rows[i]], [status.problems[i]]]),
  )
})

test('an answer covers only the shown copies', () => {
  const waiting = [repair('dw', 'a', 1), repair('dw', 'b'), repair('lake', 'a'), repair('lake', 'b', 2)]
  const status = statusOf([], waiting)
  const shown = [problem('repair-unconfirmed', 'a'), problem('repair-unconfirmed', 'b', { part: 'lake' })]
  assert.deepEqual(repairsIn(answerScopes(shown), status), [waiting[3], waiting[0]])
  assert.deepEqual(repairsIn([{ tables: ['a'] }], status), [waiting[0], waiting[2]])
})

test('a confirmation for a whole target lists all its repairs', () => {
  const [lost, waiting] = [[problem('records-lost', 'a')], [repair('dw', ''), repair('dw', 'b')]]
  assert.deepEqual(lines(statusOf(lost)), ['1'])
  assert.deepEqual(lines(statusOf(lost, waiting)), ['1 confirm'])
  assert.deepEqual(repairsIn(answerScopes(lost), statusOf(lost, waiting)), waiting)
})

const titles = (grid) => grid.rows.map((row) => row.title)

test('three tables in two targets are three rows, and a difference comes first', () => {
  const cells = Object.entries({ a: 'equal', b: 'unknown', c: 'different' }).flatMap(([table, result]) => [
    { table, target: 'lake', result },
    { table, target: 'dw', result: 'equal' },
  ])
  const grid = gridOf(cells, (x) => resultRank(x.result))
  assert.deepEqual(titles(grid), ['c', 'b', 'a'])
  assert.deepEqual(grid.targets, ['dw', 'lake'])
})

test('only problems move a row, and each source has its own', () => {
  const cells = [
    { source: 'eu', table: 't10', state: 'paused' },
    { source: 'us', table: 't2', state: 'streaming' },
    { source: 'eu', table: 't2', state: 'streaming' },
    { source: 'eu', table: 'x', state: 'degraded' },
    { source: 'eu', table: 'y', state: 'suspended' },
    { source: 'eu', table: 'z', state: 'degraded', proof: { result: 'different' } },
  ]
  assert.deepEqual(titles(gridOf(cells, stateRank)), ['eu: z', 'eu: y', 'eu: x', 'eu: t2', 'us: t2', 'eu: t10'])
})

test('a finding that the pipeline only notes is no problem of its target', async () => {
  const { badgeOf, judgedBy } = await load('pipelines.ts')
  const target = { state: 'RUNNING', problem: 'An update lacks old values' }
  assert.deepEqual(judgedBy({ problems: [] }, [target]).map(badgeOf), ['RUNNING'])
  assert.deepEqual(judgedBy({ problems: [{}] }, [target]).map(badgeOf), ['FLAWED'])
})

test('a target has the lag of its suspended tables', async () => {
  const { withWaitingTables } = await load('pipelines.ts')
  const [dw, lake] = ['p.dw.1', 'p.lake.1'].map((name) => ({ name, lag_records: 0, lag_ms: 0 }))
  const tables = [
    { target: 'dw', state: 'suspended', lag_ms: 5000 },
    { target: 'lake', state: 'streaming', lag_ms: 20 },
  ]
  assert.deepEqual(withWaitingTables(tables, [dw, lake]), [{ ...dw, lag_records: -1, lag_ms: 5000 }, lake])
})
