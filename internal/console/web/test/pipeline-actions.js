// The buttons of a pipeline with three targets. Run by TestConsolePipelineActions; FUNCTION is a function's program.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ask, serve, visit } from './browser.js'
import { arrives, sql, until, userOf } from './pipeline-user.js'

const { ADMIN: admin, CLICKHOUSE, FUNCTION, MYSQL, POSTGRES } = process.env
const shop = '/millrace/v1/pipelines/shop'
const viewport = { width: 1440, height: 900 }

async function synced() {
  const { token } = await ask('POST', `${shop}/sync`, {})
  await until('the targets catch up', async () => (await ask('POST', `${shop}/sync`, { token })).done)
}

test('the page of a pipeline leads with the action', async (t) => {
  let received = ''
  const hook = await serve(t, (request, response) => {
    request.on('data', (data) => (received += data)).on('end', () => response.end())
  })
  await ask('PUT', '/millrace/v1/functions/enrich', { settings: { 'function.command': FUNCTION } })
  const spec = {
    pipeline: 'shop',
    verify: { every: '5s' }, // otherwise a copy that differs asks only after a minute
    sources: [{ url: MYSQL }],
    steps: [{ mapping: 'row.id < 100 || row.id > 200 || 1 / (row.id - row.id) > 0', on_error: 'suspend-row' }],
    targets: [
      { name: 'replica', url: POSTGRES },
      { name: 'reports', url: CLICKHOUSE, for: 'analytics' },
      { name: 'hook', url: hook, tables: ['customers'], steps: [{ function: 'enrich' }] },
    ],
  }
  await ask('PUT', shop, spec)
  await synced()
  const page = await visit(t, admin, { viewport, view: 'pipelines/shop' })
  const { click, follow, row, inspect } = userOf(page)
  const dialog = page.getByRole('dialog')
  const heading = (name) => page.getByRole('heading', { name, exact: true })
  const showsNoCommand = async () => assert.doesNotMatch(await page.locator('main').innerText(), /millrace pipeline/)

  await t.test('tables are rows, and targets their columns', async () => {
    await heading('3 tables').waitFor()
    const grid = page.getByRole('region', { name: 'Tables' })
    assert.deepEqual(await grid.getByRole('columnheader').allInnerTexts(), ['Table', 'hook', 'replica', 'reports'])
    assert.equal(await grid.locator('tbody tr').count(), 3)
  })

  await t.test('a replay sends a change again', async () => {
    await sql('source', "INSERT INTO customers VALUES (987654321, 'bob@example.com', NULL)")
    await synced()
    received = ''
    await follow('Replay')
    assert.deepEqual(await page.getByRole('option').allInnerTexts(), ['hook'])
    await page.getByLabel('Changes since').fill('yesterday')
    await click('Preview the replay')
    await page.getByRole('alert').getByText('yesterday').waitFor()
    await page.getByLabel('Changes since').fill('30m')
    await click('Preview the replay')
    await dialog.getByText('You cannot cancel a replay.').waitFor()
    await inspect('replay')
    assert.equal(received, '')
    await dialog.getByRole('button', { name: /^Start/ }).click()
    await page.getByText('The replay for hook has begun').waitFor()
    await synced()
    assert.match(received, /987654321/)
  })

  await t.test('a function is scaled', async () => {
    await follow('Overview')
    await click('Change')
    await page.getByLabel('Most instances').fill('auto')
    await page.getByLabel('Most calls a second').fill('50')
    await inspect('scale')
    await click('Change the scale')
    await click('Change the scale', dialog)
    await row('enrich', 'follows the backlog, at most 50 a second').waitFor()
  })

  await t.test('parked rows of three tables are one line', async () => {
    const tables = ['customers', 'items', 'scratch']
    for (const table of tables) await sql('source', `INSERT INTO ${table} (id) VALUES (150)`)
    await heading('Suspended rows (3) · 3 tables').waitFor()
    assert.equal(await page.locator('.problem-lines > li').count(), 1)
    await showsNoCommand()
    await inspect('three-parked')
    await click('Skip all')
    await dialog.getByRole('cell', { name: 'scratch' }).first().waitFor()
    await inspect('skip')
    await click('Skip', dialog)
    await page.getByRole('heading', { name: 'Suspended rows' }).waitFor({ state: 'detached' })
    await ask('PUT', shop, { ...spec, steps: undefined })
    await synced()
  })

  await t.test('a confirmation counts the rows that it destroys', async () => {
    await sql('target', 'INSERT INTO items (id) SELECT generate_series(1001, 1030)')
    await sql('target', 'INSERT INTO scratch SELECT generate_series(1001, 1020)')
    await follow('Compare and cut over')
    await click('Compare')
    await heading('Needs your decision · 2 tables · replica').waitFor()
    await heading('3 tables').waitFor()
    await showsNoCommand()
    await inspect('decision')
    for (const button of ['Make equal', 'Repair']) {
      await click(button)
      await dialog.getByText('Rows to delete: 50. Rows to overwrite: 0.').waitFor()
      await inspect(button.toLowerCase().replace(' ', '-'))
      await click('Cancel', dialog)
    }
    const chinese = await visit(t, admin, { viewport, locale: 'zh-CN', view: 'pipelines/shop' })
    await userOf(chinese).click('以源为准')
    await chinese.getByText('将删除 50 行').waitFor()
    await userOf(chinese).inspect('chinese')
    await chinese.close()

    await click('Details')
    await inspect('details')
    await click('Keep the rows', page.getByRole('row').filter({ hasText: 'scratch' }))
    await click('Keep the rows', dialog)
    await heading('Needs your decision · 1 table · replica').waitFor()
    await click('Make equal')
    await dialog.getByText('Rows to delete: 30.').waitFor()
    await click('Make equal', dialog)
    await arrives('SELECT count(*) FROM items WHERE id BETWEEN 1001 AND 1030', '0')
    assert.equal(await sql('target', 'SELECT count(*) FROM scratch WHERE id > 1000'), '20')
  })

  await t.test('saved rows are put back', async () => {
    await sql('target', 'INSERT INTO customers (id, email) VALUES (987654322, NULL)')
    await page.getByRole('link', { name: /^Incidents/ }).click()
    const saved = page.getByRole('region', { name: 'Saved rows' }).getByRole('row').filter({ hasText: 'customers' })
    await saved.getByText(/customers__saved_/).waitFor()
    await arrives('SELECT count(*) FROM customers WHERE id = 987654322', '0')
    await inspect('saved-rows')
    await click('Undo', saved)
    await dialog.getByText('The source does not change.').waitFor()
    await click('Undo', dialog)
    await saved.getByText('put back').waitFor()
    await arrives('SELECT count(*) FROM customers WHERE id = 987654322', '1')
  })

  await t.test('ClickHouse alone gets no cut-over and no replay', async () => {
    await ask('PUT', shop, { ...spec, steps: undefined, targets: [spec.targets[1]] })
    await follow('Compare')
    await page.getByRole('button', { name: 'Repair', exact: true }).waitFor()
    assert.doesNotMatch(await page.locator('main').innerText(), /cut.over|replay/i)
  })
})
