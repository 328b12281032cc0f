// A new user loads a nightly CSV export by console alone. Run by TestConsoleFiles; EXPORTS is an empty directory.

import assert from 'node:assert/strict'
import { renameSync, utimesSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { visit } from './browser.js'
import { arrives, sql, userOf } from './pipeline-user.js'

const { ADMIN: admin, EXPORTS, POSTGRES } = process.env

function deliver(day, ...lines) {
  const [path, night] = [`${EXPORTS}/members-${day}.csv`, new Date(day)]
  writeFileSync(`${path}.tmp`, ['id;email;joined;credit;zip', ...lines, ''].join('\n'))
  utimesSync(`${path}.tmp`, night, night)
  renameSync(`${path}.tmp`, path)
}

test('a nightly CSV export reaches PostgreSQL through a mask', async (t) => {
  const ann = '9007199254740993;ann@example.com;01/02/2024;12,50;10115'
  deliver('2024-05-01', ann, '2;bob@example.com;03/04/2024;;80331')
  const page = await visit(t, admin, { view: 'new-pipeline' })
  const { click, follow, fillServer, inspect } = userOf(page)
  const cell = (name) => page.getByRole('cell', { name, exact: true })

  await page.getByLabel('Name of the pipeline').fill('nightly')
  await page.getByLabel('System').selectOption('s3')
  await page.getByLabel('Files to read').fill(`${EXPORTS}/members-*.csv`)
  await click('Next')

  // The dates have two readings.
  await page.getByRole('alert').getByText('01/02/2024').waitFor()
  await inspect('files-decision')
  await page.getByLabel('The files contain').selectOption('newest')
  await page.getByRole('alert').getByText('01/02/2024').waitFor()
  await page.getByLabel('Dates', { exact: true }).selectOption('dmy')
  await cell('2024-02-01').waitFor()
  await cell('9007199254740993').waitFor()
  assert.deepEqual(
    await page.getByRole('table').locator('option:checked').allTextContents(),
    ['bigint', 'text', 'date', 'decimal', 'bigint'].map((type) => `${type} (inferred)`),
  )

  // A wrong type is refused, and can be undone in place.
  await page.getByLabel('Type of email').selectOption('int')
  await page.getByRole('alert').waitFor()
  await page.getByLabel('Type of email').selectOption('')
  await page.getByLabel('Type of zip').selectOption('text')
  await page.getByLabel('id is in the key').check()
  await page.getByText('Inferred types come from').waitFor()
  await inspect('files-table')
  await click('Next')

  await page.getByLabel('System').selectOption('clickhouse')
  assert.equal(await page.getByLabel('The copy is for').inputValue(), 'analytics')
  await page.getByLabel('System').selectOption('postgres')
  await fillServer(POSTGRES)
  await click('Next')
  await click('Mask a text column')
  await page.getByLabel('Column').selectOption('email')
  await click('Preview on real rows')
  await page.getByRole('row', { name: /^email.* ann@example\.com \*\*\*$/ }).waitFor()
  await click('Next')
  await page.getByText('The plan has no errors or warnings.').waitFor()
  await inspect('files-plan')
  await click('Start the pipeline')

  const copy = "SELECT string_agg(concat_ws(' ', id, email, joined), ', ' ORDER BY id) FROM members"
  await arrives(copy, '2 *** 2024-04-03, 9007199254740993 *** 2024-02-01')
  assert.equal(await sql('target', 'SELECT pg_typeof(zip)::text FROM members'), 'text')
  deliver('2024-05-02', ann, '3;cy@example.com;02/05/2024;1,00;01067')
  await arrives(copy, '3 *** 2024-05-02, 9007199254740993 *** 2024-02-01')

  // Files cannot be compared.
  await page.getByRole('button', { name: 'Reload public.members' }).waitFor()
  assert.doesNotMatch(await page.locator('main').innerText(), /Compare\b|left to the sweep|whole transactions/)

  // An edit shows the same answers, and changes nothing by itself.
  await follow('Edit: Source')
  assert.equal(await page.getByLabel('Files to read').inputValue(), `${EXPORTS}/members-*.csv`)
  await click('Tables')
  await cell('ann@example.com').first().waitFor()
  assert.ok(await page.getByLabel('id is in the key').isChecked())
  await click('Show the plan')
  await page.getByText('Nothing has changed.', { exact: true }).waitFor()
})
