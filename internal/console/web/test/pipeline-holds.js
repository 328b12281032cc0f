// Protected columns, and the tables that steps hold. Run by TestConsolePipelineHolds.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ask, visit } from './browser.js'
import { arrives, database, sql, userOf } from './pipeline-user.js'

const { ADMIN: admin, MYSQL, POSTGRES } = process.env
const shop = '/millrace/v1/pipelines/shop'
const viewport = { width: 1440, height: 900 }

test('protect a column, and release the held tables', async (t) => {
  const steps = [{ tables: ['items'], mapping: 'row.change("amount", "***")' }]
  await ask('PUT', shop, { pipeline: 'shop', sources: [{ url: MYSQL }], targets: [{ url: POSTGRES, steps }] })
  const page = await visit(t, admin, { viewport, view: 'pipelines/shop' })
  const { click, follow, row, inspect } = userOf(page)
  const dialog = page.getByRole('dialog')
  const line = (title) => page.locator('.problem-lines > li').filter({ hasText: title })
  const buttonsOf = async (title) => {
    await line(title).getByRole('link', { name: 'Change the steps' }).waitFor()
    return line(title).getByRole('button').allInnerTexts()
  }
  const email = `${database}.customers.email`

  await t.test('the plan refuses a misspelled exclusion', async () => {
    const { spec } = await ask('GET', shop)
    const findings = async (...exclude) =>
      (await ask('POST', '/millrace/v1/pipeline-plans', { ...spec, exclude })).problems
        .filter((p) => p.part === 'exclude')
        .map((p) => p.severity)
    assert.deepEqual(await findings('scratch', `${database}.scratch`, 'scr*'), [])
    assert.deepEqual(await findings('scratch_old', 'scartch'), ['warning', 'error'])
  })

  await t.test('the form adds a mask with the protection, and an edit keeps both', async () => {
    await page.getByText('No shared steps.').waitFor()
    await row('customers', 'streaming').waitFor()
    await page.goto(`${page.url()}/edit?at=steps`)
    await click('Protect a column')
    await page.getByLabel('Table to protect').selectOption(`${database}.customers`)
    await page.getByLabel(email).check()
    await page.getByRole('button', { name: 'Preview on real rows' }).first().click()
    await page.getByRole('row', { name: /^email.* \*\*\*$/ }).waitFor()
    await inspect('protect-form')
    await click('Show the plan')
    await click('Apply the change')
    await follow('Choose tables')
    await page.getByLabel(`${database}.scratch`).uncheck()
    await click('Show the plan')
    await click('Apply the change')
    await page.getByRole('link', { name: 'Overview' }).waitFor()
    await page.getByText(email, { exact: true }).waitFor()
    await arrives('SELECT email FROM customers', '***')
  })

  await t.test('each hold has its title and its buttons', async () => {
    await sql('source', 'CREATE TABLE leads LIKE customers')
    await sql('source', "INSERT INTO leads VALUES (1, 'lead@example.com', NULL)")
    await sql('source', 'ALTER TABLE items CHANGE amount total varchar(20)')
    await sql('source', "INSERT INTO items VALUES (2, '7')")
    await sql('source', 'ALTER TABLE customers ADD contact varchar(40)')
    await sql('source', "INSERT INTO customers VALUES (2, 'bob@example.com', NULL, 'bob@example.com')")
    assert.deepEqual(await buttonsOf('Would bypass a step'), ['Stop copying', 'Accept', 'Details'])
    assert.deepEqual(await buttonsOf('No longer fits a step'), ['Accept', 'Details'])
    assert.deepEqual(await buttonsOf('Would expose a protected value'), ['Accept', 'Skip', 'Details'])
    assert.doesNotMatch(await page.locator('main').innerText(), /bob@example/)
    await inspect('holds')
    for (const details of await page.getByRole('button', { name: 'Details' }).all()) await details.click()
    await inspect('holds-details')
    const chinese = await visit(t, admin, { viewport, locale: 'zh-CN', view: 'pipelines/shop' })
    await chinese.getByRole('link', { name: '修改处理步骤' }).first().waitFor()
    await userOf(chinese).inspect('holds-chinese')
  })

  await t.test('an acceptance repeats the cause, and releases the table', async () => {
    await click('Accept', line('Would bypass a step'))
    await dialog.getByText(/its rows would bypass the step/).waitFor()
    await inspect('accept')
    await click('Cancel', dialog)
    await click('Stop copying', line('Would bypass a step'))
    await click('Remove', dialog)
    await line('Would bypass a step').waitFor({ state: 'detached' })
    await click('Accept', line('Would expose a protected value'))
    await click('Accept', dialog)
    await arrives('SELECT contact FROM customers WHERE id = 2', 'bob@example.com')
  })
})
