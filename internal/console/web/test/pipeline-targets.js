// The forms of a function, mail and files as targets. Run by TestConsoleTargets, which checks the mails and the files.

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { ask, visit } from './browser.js'
import { database, sql, until, userOf } from './pipeline-user.js'

const { ADMIN: admin, FUNCTION, LAKE, MAIL, MAIL_CA, MYSQL } = process.env
const path = '/millrace/v1/pipelines/shipping'

async function synced() {
  const { token } = await ask('POST', `${path}/sync`, {})
  await until('the targets catch up', async () => (await ask('POST', `${path}/sync`, { token })).done)
}

test('a pipeline gets a new function, mail and files as its targets', async (t) => {
  await sql('source', 'CREATE TABLE orders (id int PRIMARY KEY, quantity int, unit_price int)')
  await sql('source', 'INSERT INTO orders VALUES (1, 1, 5)')
  const page = await visit(t, admin, { view: 'new-pipeline' })
  const { click, follow, group, fillServer, inspect } = userOf(page)
  await page.getByLabel('Name of the pipeline').fill('shipping')
  await fillServer(MYSQL)
  await click('Next')
  await click('Select none')
  await page.getByLabel(`${database}.orders`).check()
  await click('Next')

  await page.getByLabel('System').selectOption('function')
  await page.getByLabel('Name of the function').fill('ship')
  await page.getByLabel('Command on the workers').fill(FUNCTION)
  await inspect('function-target')
  await click('Deploy now')
  await page.getByLabel('Name of the function').waitFor({ state: 'detached' })
  await page.getByLabel('Also call the function').check()

  // The form never replaces a deployed function.
  await click('Add a function')
  await page.getByText('Deploy a new function').click()
  await page.getByLabel('Name of the function').fill('ship')
  await page.getByLabel('Command on the workers').fill('false')
  await click('Deploy now')
  await page.getByText('The function ship exists.').waitFor()
  await click('Remove this target', group('function'))

  await click('Add a mail')
  const { hostname, port, username, password } = new URL(MAIL)
  const mail = {
    'Mail server': hostname,
    Port: port,
    User: username,
    Recipients: 'sales+eu@example.com, ops@example.com',
    Subject: 'Order {{row.id}}: 100% paid & packed?',
    'Further options': `https.ssl.ca=${MAIL_CA}`,
  }
  for (const [label, value] of Object.entries(mail)) await group('mail').getByLabel(label).fill(value)
  await page.getByLabel('Password').fill(password)
  await click('Add a copy')
  await group('copy').getByLabel('System').selectOption('s3')
  await page.getByLabel('Directory').fill(LAKE)
  await page.getByLabel('Format').selectOption('csv')
  await inspect('mail-and-files')
  await click('Next')
  await page.getByRole('heading', { name: /^Should rows change/ }).waitFor()
  const [plan] = await Promise.all([page.waitForResponse(/pipeline-plans$/), click('Next')])
  await page.getByRole('button', { name: 'Start the pipeline' }).waitFor()
  for (const { message, routine } of (await plan.json()).problems) {
    assert.equal(await page.getByText(message).first().isVisible(), !routine, message)
  }
  await inspect('targets-plan')
  await click('Start the pipeline')
  await page.getByRole('link', { name: 'Edit: Targets' }).waitFor()
  await synced()
  await sql('source', 'INSERT INTO orders VALUES (2, 3, 5)')
  await synced()
  const { spec } = await ask('GET', path)
  assert.deepEqual(spec.targets[0], { function: 'ship', origins: ['log', 'load'] })
  assert.ok((await ask('GET', '/millrace/v1/functions/ship')).scale.auto)

  // An edit reads the node's spelling of the URL, and keeps the password.
  await follow('Edit: Targets')
  assert.equal(await page.getByLabel('Subject').inputValue(), mail.Subject)
  await page.getByLabel('Recipients').fill('other@example.com')
  await page.getByText('enter the password again').waitFor()
  await page.getByLabel('Recipients').fill(mail.Recipients)
  await click('Show the plan')
  await page.getByText('Nothing has changed.', { exact: true }).waitFor()

  // The function's page shows its metering, and a function without instances says so.
  const load = { backlog: 0, calls_in_flight: 0, instances: {}, suspended_tables: ['orders'] }
  const json = [{ ...(await ask('GET', '/millrace/v1/functions/ship')), load }]
  await page.route('**/v1/functions', (route) => route.fulfill({ json }))
  await page.evaluate(() => (location.hash = '#/functions/ship'))
  await page.getByRole('row', { name: 'ship 0 + suspended tables 0 0' }).waitFor()
  for (const name of ['Memory (GB·s)', 'Cold starts']) await page.getByRole('columnheader', { name }).waitFor()
})

test('the form in Chinese waits for the first file, and takes its encoding', async (t) => {
  const page = await visit(t, admin, { locale: 'zh-CN', view: 'new-pipeline' })
  const { click, inspect } = userOf(page)
  await page.getByLabel('管道名称').fill('cities')
  await page.getByLabel('系统').selectOption('s3')
  await page.getByLabel('存储位置').selectOption('s3')
  await inspect('zh-bucket')
  await page.getByLabel('存储位置').selectOption('file')
  await page.getByLabel('要读取的文件').fill(`${LAKE}/cities*.csv`)
  await click('下一步')
  await page.getByText('没有读到任何行').waitFor()
  await page.getByLabel('主键列').fill('id')
  await inspect('zh-empty')
  writeFileSync(`${LAKE}/cities.csv`, 'id,name\n1,\xb1\xb1\xbe\xa9\n', 'latin1')
  await click('重新读取文件')
  await page.getByRole('alert').waitFor()
  await inspect('zh-encoding')
  await page.getByLabel('非 Unicode').fill('gb18030')
  await page.getByRole('cell', { name: '北京' }).waitFor()
  await inspect('zh-table')
})
