// A pipeline from the empty form to its deletion. Run by TestConsolePipeline; MYSQL has the tables customers, items
// and scratch. With SCREENSHOTS set to a directory, the test saves a picture of each page there.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { accessible, visit } from './browser.js'

const { ADMIN: admin, MYSQL, POSTGRES, SCREENSHOTS } = process.env
const database = new URL(MYSQL).pathname.slice(1)

async function fillServer(page, address) {
  const { hostname, port, username, password, pathname } = new URL(address)
  const values = { Host: hostname, Port: port, User: username, Password: password, Database: pathname.slice(1) }
  for (const [label, value] of Object.entries(values)) await page.getByLabel(label, { exact: true }).fill(value)
}

test('create, operate and delete a pipeline', async (t) => {
  const page = await visit(t, admin)
  const click = (name, within = page) => within.getByRole('button', { name, exact: true }).click()
  const row = (table, state) => page.getByRole('row').filter({ hasText: table }).getByText(state, { exact: true })
  const inspect = async (name) => {
    if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}.png` })
    await accessible(page, name)
  }

  await page.getByRole('main').getByRole('link', { name: 'New pipeline' }).click()
  await page.getByLabel('Name of the pipeline').fill('shop')
  await fillServer(page, MYSQL)
  await page.getByLabel('Password').fill('wrong@pass/word')
  await click('Next')
  assert.doesNotMatch(await page.getByRole('alert').innerText(), /wrong@pass/)
  await inspect('source')
  await fillServer(page, MYSQL)
  await click('Next')

  await page.getByLabel(`${database}.scratch`).uncheck()
  await inspect('tables')
  await click('Next')

  await click('Mask a text column')
  await page.getByLabel('Table').selectOption(`${database}.customers`)
  await page.getByLabel('Column').selectOption('email')
  await inspect('steps')
  await click('Next')

  await fillServer(page, POSTGRES)
  await inspect('target')
  await click('Next')

  await page.getByText('3 columns').click()
  await inspect('plan')
  await click('Start the pipeline')
  await row('customers', 'streaming').waitFor()
  await row('items', 'streaming').waitFor()

  await click(`Pause ${database}.items`)
  await row('items', 'paused').waitFor()
  await inspect('status')
  await click(`Resume ${database}.items`)
  await row('items', 'streaming').waitFor()

  await page.getByRole('link', { name: 'Flow' }).click()
  await page.locator('.pipeline').waitFor()
  await inspect('map')
  await page.getByRole('link', { name: 'Pipeline shop' }).click()
  await page.setViewportSize({ width: 360, height: 720 })
  await row('items', 'streaming').waitFor()
  await inspect('phone')
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360)
  await click('Delete')
  await click('Delete', page.getByRole('dialog'))
  await page.getByText('The pipeline shop is deleted').waitFor()
})
