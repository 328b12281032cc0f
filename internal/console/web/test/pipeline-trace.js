// A pipeline with six targets and three problems, and the questions of a user about its rows. Run by TestConsoleTrace.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ask, serve, visit } from './browser.js'
import { sql, until, userOf } from './pipeline-user.js'

const { ADMIN: admin, FUNCTION, LAKE, MAIL, MAIL_CA, MYSQL, POSTGRES } = process.env
const path = '/millrace/v1/pipelines/shop'

/** startShop creates the pipeline. Its warehouse and its function then fail on a row, and its mail on an address. */
async function startShop(t) {
  const receiver = await serve(t, (request, response) => request.resume().on('end', () => response.end()))
  await ask('PUT', '/millrace/v1/functions/ship', { settings: { 'function.command': FUNCTION } })
  const mail = { url: `${MAIL}/?to={{row.email}}`, config: { 'https.ssl.ca': MAIL_CA } }
  const targets = [
    { name: 'warehouse', url: POSTGRES },
    { name: 'lake', url: `file://${LAKE}/lake` },
    { name: 'audit', url: `audit://${LAKE}/audit` },
    { name: 'welcome-mail', ...mail, tables: ['customers'], when: "op == 'insert'" },
    { name: 'crm', url: receiver },
    { name: 'shipping', function: 'ship', tables: ['items'] },
  ]
  await ask('PUT', path, { pipeline: 'shop', sources: [{ url: MYSQL }], targets })
  await until('the load ends', async () => (await sql('target', 'SELECT count(*) FROM items')) === '1')
  await sql('target', "ALTER TABLE items ADD CONSTRAINT positive CHECK (amount NOT LIKE '-%')")
  await sql('source', "INSERT INTO items VALUES (2, '-1')")
  await sql('source', "INSERT INTO customers VALUES (2, 'unknown@example.com', NULL)")
  await until('the problems show', async () => {
    const { problems } = await ask('GET', `${path}/status`)
    return ['warehouse', 'welcome-mail', 'shipping'].every((part) => problems.some((p) => p.part === part))
  })
}

test('six targets and three problems fit a screen of 1,280 pixels', async (t) => {
  await startShop(t)
  const page = await visit(t, admin, { view: 'pipelines/shop' })
  const { inspect } = userOf(page)
  const grid = page.getByRole('region', { name: 'Tables' })
  const firstRow = grid.getByRole('row').filter({ hasText: 'suspended' }).first()
  await firstRow.waitFor()
  await inspect('six-targets')
  const { y, height } = await firstRow.boundingBox()
  assert.ok(y + height <= 720 && height < 130, `the first row is at ${y}, and ${height} pixels high`)
  assert.ok(await grid.evaluate((e) => e.scrollWidth <= e.clientWidth), 'the tables need no scrolling to the side')

  await page.evaluate(() => (location.hash = '#/functions/ship'))
  for (const name of ['Calls a minute', 'Errors a minute', 'Mean duration of a call']) {
    await page.getByText(name).waitFor()
  }
  await inspect('function-charts')
})

test('a user learns why a row is missing, why a mail was not sent, and what broke a function', async (t) => {
  const page = await visit(t, admin, { view: 'pipelines/shop' })
  const { click, follow, inspect } = userOf(page)
  const verdict = (target, text) => page.getByRole('row').filter({ hasText: target }).getByText(text).first().waitFor()
  await follow('Trace a row')
  await page.getByLabel('Table', { exact: true }).fill('items')
  await page.getByLabel('Key', { exact: true }).fill('2')
  await click('Trace')
  await verdict('warehouse', /positive/)
  await verdict('crm', 'delivered')
  await verdict('welcome-mail', 'filtered out')
  await inspect('trace')

  await follow('Deliveries')
  const mail = page.getByRole('region', { name: 'welcome-mail' })
  await mail.getByText(/no such user/).waitFor()
  await inspect('deliveries')
  await mail.getByRole('link', { name: /id=2/ }).click()
  await verdict('welcome-mail', /no such user/)
  await verdict('warehouse', 'delivered')

  await follow('Failed inputs')
  await page.getByText(/"data":\[\{"id":"2",/).waitFor()
  await inspect('failed-inputs')
})
