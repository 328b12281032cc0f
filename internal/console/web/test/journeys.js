// What people do in the console, in a real browser. Run by TestConsole of internal/dev/systest, which starts the node:
// CONSOLE_URL is its page, ADMIN and READER are logins as name:password, DATA is a folder with orders.jsonl, OUT an
// empty one. STAMP is the program of a function.

import assert from 'node:assert/strict'
import { mkdtempSync, renameSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { test } from 'node:test'
import { accessible, ask, serve, visit, withoutTimers } from './browser.js'

const { CONSOLE_URL: url, ADMIN: admin, READER: reader, DATA: data, OUT: out } = process.env

/** patient is for a machine on which all other tests run at the same time. */
const patient = { timeout: 400_000 }

const field = (page, key) => page.locator(`[id="field ${key}"]`)
const logins = (page) => page.seen.requests.filter((path) => path.endsWith('/config/validate')).length
const validations = (page) => page.seen.requests.filter((path) => path.endsWith('/validate')).length
const inAddress = (page, text) => page.waitForURL((at) => decodeURIComponent(at.hash).includes(text))

async function create(page, kind, name, fields) {
  await page.getByRole('link', { name: 'New connector' }).click()
  await page.locator('main').getByRole('link', { name: kind, exact: true }).click()
  for (const [key, value] of Object.entries({ name, ...fields })) await field(page, key).fill(value)
  await page.getByRole('button', { name: 'Create connector' }).click()
  await page.getByRole('heading', { name }).waitFor()
}

test('from nothing to a pipeline, a failure found and mended', patient, async (t) => {
  const page = await visit(t, admin)
  await page.getByRole('heading', { name: 'Copy a database' }).waitFor()
  await accessible(page, 'first steps')
  await create(page, 'file-source', 'orders', { 'file.path': data, topic: 'orders' })
  await create(page, 'transform', 'score', {
    topics: 'orders',
    'transform.output.topic': 'orders.scored',
    'function.command': 'sh -c "echo no model >&2; exit 3"',
  })
  await create(page, 'file', 'archive', { topics: 'orders.scored', 'file.path': out })

  // The map names the sick one and its page the cause.
  await page.getByRole('link', { name: 'Connectors', exact: true }).click()
  await page
    .locator('.figures', { hasText: /^(failed|restarting)/ })
    .first()
    .waitFor()
  await page
    .getByRole('link', { name: /^score (failed|restarting)/ })
    .first()
    .click()
  await page
    .getByRole('alert')
    .getByText(/no model/)
    .first()
    .waitFor()
  await accessible(page, 'failed connector')

  // Its command goes, an expression comes, and the change is shown before it is made.
  await page.getByRole('link', { name: 'Config' }).click()
  await page.getByRole('button', { name: 'Edit' }).click()
  await field(page, 'function.command').fill('')
  await field(page, 'transform.mapping').fill('value.total > 10.0 ? keep : drop')
  await accessible(page, 'editor')
  // A field among the further settings keeps the focus while somebody types.
  await page.getByText(/^\d+ more settings$/).click()
  await field(page, 'errors.retry.timeout').focus()
  await page.keyboard.type('500')
  assert.doesNotMatch(page.url(), /errors\.retry\.timeout/, 'the address has a value that is not finished')
  // A colleague's change in the meantime stays.
  await ask('PATCH', '/connectors/score/config', { 'errors.log.enable': 'true' })
  await page.getByRole('button', { name: 'Review changes' }).click()
  const dialog = page.getByRole('dialog')
  await dialog.getByText('value.total > 10.0 ? keep : drop').waitFor()
  await dialog.getByRole('button', { name: 'Apply' }).click()
  await page.getByRole('button', { name: 'Edit' }).waitFor()
  const mended = await ask('GET', '/connectors/score/config')
  assert.deepEqual([mended['errors.retry.timeout'], mended['errors.log.enable']], ['500', 'true'])
  assert.doesNotMatch(page.url(), /draft/)
  await page.getByRole('link', { name: 'Tasks' }).click()
  await page.getByRole('cell', { name: 'running' }).waitFor()

  // Pausing and stopping finish the file, so what came through can be read.
  await page.goto(`${url}#/connectors/archive`)
  await page.waitForFunction(() => Number(document.querySelector('tbody td:nth-child(7)')?.textContent) >= 2)
  await page.getByRole('button', { name: 'Stop' }).click()
  await dialog.getByRole('button', { name: 'Stop' }).click()
  await page.getByText('stopped').first().waitFor()
  await page.getByRole('link', { name: 'Offsets' }).click()
  await page.getByRole('button', { name: 'Reset all offsets' }).waitFor()
  await page.getByRole('button', { name: 'Change offsets' }).click()
  const partition = { kafka_topic: 'orders.scored', kafka_partition: 0 }
  const offsets = JSON.stringify({ offsets: [{ partition, offset: { kafka_offset: 0 } }] })
  await page.getByRole('textbox').fill(offsets)
  await page.keyboard.press('Tab')
  await inAddress(page, offsets)
  await page.reload()
  assert.equal(await page.getByRole('textbox').inputValue(), offsets)

  // Escape ends a question, and the focus returns to the button that asked.
  await page.getByRole('button', { name: 'Delete' }).press('Enter')
  await dialog.getByRole('button', { name: 'Cancel' }).and(page.locator(':focus')).press('Escape')
  await page.locator('main button:focus', { hasText: 'Delete' }).waitFor()

  await page.getByRole('button', { name: 'Delete' }).click()
  await dialog.getByRole('button', { name: 'Delete' }).click()
  await page
    .getByRole('link', { name: /^orders / })
    .first()
    .waitFor()
  await page
    .getByRole('link', { name: /^archive/ })
    .first()
    .waitFor({ state: 'detached' })
})

test('who changed this config, and back', patient, async (t) => {
  const page = await visit(t, admin)
  await page
    .getByRole('link', { name: /^score / })
    .first()
    .click()
  await page.getByRole('link', { name: 'Timeline' }).click()
  await page.getByText('alice changed the config of').first().waitFor()
  await page.getByText('value.total > 10.0 ? keep : drop').first().waitFor()
  await accessible(page, 'timeline')
  // The expression is changed once more, and put back.
  await page.getByRole('link', { name: 'Config' }).click()
  await page.getByRole('button', { name: 'Edit' }).click()
  await field(page, 'transform.mapping').fill('value.total > 1.0 ? keep : drop')
  await page.getByRole('button', { name: 'Review changes' }).click()
  const dialog = page.getByRole('dialog')
  await dialog.getByRole('button', { name: 'Apply' }).click()
  await page.getByRole('link', { name: 'Timeline' }).click()
  const changed = page.getByRole('listitem').filter({ hasText: 'value.total > 1.0 ? keep : drop' }).first()
  await changed.getByRole('button', { name: 'Undo' }).click()
  await dialog.getByText('The tasks restart with this config.').waitFor()
  await accessible(page, 'preview of an undo')
  await dialog.getByRole('button', { name: 'Undo' }).click()
  await page.getByText('by undoing a change').waitFor()
  await page.getByRole('link', { name: 'Config' }).click()
  await page.getByRole('definition').getByText('value.total > 10.0 ? keep : drop').waitFor()

  // What was deleted comes back from the history of the cluster.
  await page.getByRole('link', { name: 'Cluster' }).click()
  await page.getByRole('link', { name: 'History' }).click()
  await page
    .getByRole('listitem')
    .filter({ hasText: 'alice deleted archive' })
    .getByRole('button', { name: 'Undo' })
    .click()
  await dialog.getByText('The connector is created again').waitFor()
  await dialog.getByRole('button', { name: 'Undo' }).click()
  await page.getByText('alice created archive by undoing a change').waitFor()
})

test('from a database over a function into another, and proof', { ...patient, skip: !process.env.MYSQL }, async (t) => {
  const page = await visit(t, admin)
  const [host, port, user, password, database] = process.env.MYSQL.split(' ')
  await page.getByRole('link', { name: 'New connector' }).click()
  await page.locator('main').getByRole('link', { name: 'mysql', exact: true }).click()
  const fill = async (fields) => {
    for (const [key, value] of Object.entries(fields)) await field(page, key).fill(value)
  }
  await fill({ name: 'shop', 'database.hostname': host, 'database.user': user, 'topic.prefix': 'shop' })

  // The address has the draft with its references, but never a password.
  await fill({ 'database.password': '${env:SHOP_PASSWORD}' })
  await page.keyboard.press('Tab')
  await inAddress(page, '${env:SHOP_PASSWORD}')
  await fill({ 'database.password': 'hunter2' })
  await page.keyboard.press('Tab')
  await page.getByText('no value that may be secret: database.password').waitFor()
  await inAddress(page, 'omitted=database.password')
  // The node does not connect to the server of a link before the user agrees.
  await page.reload()
  await page.getByText('Enter these again: database.password').waitFor()
  assert.equal(await field(page, 'database.hostname').inputValue(), host)
  assert.equal(await field(page, 'database.password').inputValue(), '')
  const validated = validations(page)
  await fill({ 'database.password': 'hunter2!' })
  await accessible(page, 'draft of a link')
  await page.waitForTimeout(600) // longer than the editor waits before it validates
  assert.equal(validations(page), validated)
  await page.getByRole('button', { name: 'Continue with this draft' }).click()
  // Typing never logs in to the database, which may lock the account. The button does.
  await fill({ 'database.port': port, 'database.password': 'half' })
  await page.getByText('No problems so far.').waitFor()
  assert.equal(logins(page), 0)
  await page.getByRole('button', { name: 'Check', exact: true }).click()
  await page.getByText(/^\d problems?$/).waitFor()
  assert.equal(logins(page), 1)

  const json = page.getByLabel('JSON')
  await json.fill(
    JSON.stringify({ ...JSON.parse(await json.inputValue()), 'database.port': port, 'database.password': password }),
  )
  await page.getByRole('button', { name: 'Select in the database' }).click()
  await page.getByRole('checkbox', { name: `${database}.items` }).check()
  await page.getByRole('button', { name: 'Show the first events' }).click()
  await page.getByText('"teapot"').first().waitFor()
  await accessible(page, 'first events')
  await page.getByRole('button', { name: 'Create connector' }).click()
  await page.getByRole('heading', { name: 'shop' }).waitFor()
  const topic = `shop.${database}.items`
  await create(page, 'transform', 'cheap', {
    topics: topic,
    'transform.output.topic': 'cheap',
    'transform.mapping': 'double(value.data[0].price) < 10.0 ? keep : drop',
  })
  await create(page, 'sql', 'copies', { topics: 'cheap', 'connection.url': process.env.POSTGRES })
  const { username, password: secret } = new URL(process.env.POSTGRES)
  assert.deepEqual(
    page.seen.addresses.filter((at) => at.includes('hunter2') || at.includes(`${username}:${secret}`)),
    [],
  )
  await page.waitForFunction(() => Number(document.querySelector('tbody td:nth-child(7)')?.textContent) >= 1)

  // The config and its editor hide the password until the user asks, and an edit of the JSON keeps it.
  await page.getByRole('link', { name: 'Config' }).click()
  await page.getByRole('definition').getByText(`${username}:[hidden]@`).waitFor()
  await page.getByRole('button', { name: 'Edit' }).click()
  await field(page, 'connection.url').and(page.locator('[type=password]')).waitFor()
  assert.match(await json.inputValue(), /:\[hidden\]@/)
  await json.fill(JSON.stringify({ ...JSON.parse(await json.inputValue()), 'errors.log.enable': 'true' }))
  await page.getByRole('button', { name: 'Show secrets' }).click()
  await page.getByRole('button', { name: 'Hide secrets' }).waitFor()
  assert.equal(JSON.parse(await json.inputValue())['connection.url'], process.env.POSTGRES)

  await page.getByRole('link', { name: 'Proof' }).click()
  await page.getByLabel('Tables', { exact: true }).fill('items')
  await page.waitForURL(/tables=items/) // else the browser may load the address before
  await page.reload() // the form is in the address
  assert.equal(await page.getByLabel('Tables', { exact: true }).inputValue(), 'items')
  await page.getByRole('button', { name: 'Compare' }).click()
  await page
    .getByText(/^(compared|failed)$/)
    .first()
    .waitFor()
  await accessible(page, 'comparison')
})

test('the map says up to where the ledger has verified an edge', patient, async (t) => {
  await ask('PUT', '/connectors/proven/config', {
    'connector.class': 'transform',
    topics: 'orders',
    'transform.output.topic': 'orders.proven',
    'transform.mapping': 'keep',
    'ledger.audit.interval.ms': '200',
  })
  const page = await visit(t, admin)
  await page
    .locator('.figures', { hasText: /^[\d.]+\/s · lag 0$/ })
    .first()
    .waitFor()
  await page.locator('.edge [href$="/proven/proof"]', { hasText: /verified to \d\d:\d\d:\d\d/ }).click()
  await page.getByText('The topics match the ledger').waitFor()
  await ask('DELETE', '/connectors/proven')
})

test('a bad record goes to the dead letters, and open pages follow', patient, async (t) => {
  await ask('PUT', '/connectors/picky/config', {
    'connector.class': 'transform',
    topics: 'orders',
    'transform.output.topic': 'orders.picked',
    'transform.mapping': 'value.total > 100.0 ? fail("too large") : keep',
  })
  const page = await visit(t, admin, { view: 'connectors/picky' })
  await page.getByRole('link', { name: 'Show the record' }).click()
  await page.locator('.record[open] .raw', { hasText: '"total": 250' }).waitFor()
  await page.waitForFunction(() => document.title.startsWith('(1) '))
  await page.goBack()
  await page.getByRole('button', { name: 'Send to dead letters' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Send to dead letters' }).click()
  await page.getByRole('cell', { name: 'running' }).waitFor()
  const { records } = await ask('GET', '/millrace/v1/records/picky.dead-letters')
  assert.deepEqual(
    records.map((r) => [JSON.parse(r.raw.text).id, r.failure.origin.topic]),
    [[3, 'orders']],
  )
  await page.getByRole('link', { name: 'Dead letters' }).click()
  await page.getByRole('link', { name: /too large/ }).click()
  await page.getByRole('checkbox').check()
  await page.reload()
  await page.getByRole('button', { name: 'Replay 1 chosen' }).waitFor()
  await accessible(page, 'dead letters of a cause')

  // A fix is tried on them. The address keeps the fix, and leaves out a secret.
  await page.getByRole('link', { name: 'Try a change' }).click()
  await page.getByRole('textbox', { name: 'Mapping' }).fill('true ? drop : keep')
  await page.getByLabel('Changed settings').fill('tasks.max=1\nfunction.env.TOKEN=hunter2')
  await page.keyboard.press('Tab')
  await inAddress(page, 'omitted=function.env.TOKEN')
  await page.reload()
  assert.equal(await page.getByLabel('Changed settings').inputValue(), 'tasks.max=1')
  await page.getByRole('button', { name: 'Run' }).click()
  await page.getByText('picky: 1 dropped').waitFor()
  assert.doesNotMatch(page.seen.addresses.join(' '), /hunter2/)

  // The stream tells the pages when to read again: they have no timers.
  await page.goto(`${url}#/connectors/picky/logs`)
  await withoutTimers(page)
  await page.locator('.log li').first().waitFor()
  const lines = await page.locator('.log li').count()
  const times = await page.locator('.log time').evaluateAll((all) => all.map((time) => time.dateTime))
  assert.deepEqual(times, times.toSorted(), 'a traceback must read downwards')
  await ask('POST', '/connectors/picky/restart?includeTasks=true')
  await page.locator('.log li').nth(lines).waitFor()
  await page.getByRole('checkbox').uncheck()
  await page.reload()
  assert.equal(await page.getByRole('checkbox').isChecked(), false)
  await page.getByRole('link', { name: 'Timeline' }).click()
  await page.getByText('became the leader').waitFor()
  await ask('PUT', '/connectors/picky/pause')
  await page.getByText('running → paused').waitFor()

  // A hidden tab has no stream, and catches up when it is shown.
  await page.addInitScript(() => {
    window.streams = []
    window.EventSource = class extends EventSource {
      constructor(address) {
        super(address)
        window.streams.push(this)
      }
    }
  })
  await page.reload()
  await page.getByText('running → paused').waitFor()
  const hide = (value) =>
    page.evaluate(async (value) => {
      Object.defineProperty(document, 'hidden', { value, configurable: true })
      document.dispatchEvent(new Event('visibilitychange'))
      await new Promise((done) => setTimeout(done)) // after the console's own timer
      return window.streams.filter((stream) => stream.readyState !== EventSource.CLOSED).length
    }, value)
  assert.equal(await hide(true), 0)
  await ask('PUT', '/connectors/picky/resume')
  assert.equal(await hide(false), 1)
  await page.getByText('paused → running').waitFor()
  await ask('DELETE', '/connectors/picky')
})

test('a function is tried on real events, promoted and rolled back', patient, async (t) => {
  const folder = mkdtempSync(`${out}-numbers`)
  writeFileSync(`${folder}/numbers.jsonl`, '1\n2\n3\n')
  await ask('PUT', '/connectors/numbers/config', {
    'connector.class': 'file-source',
    'file.path': folder,
    topic: 'numbers',
  })
  const deploy = (plus, more) =>
    ask('PUT', '/millrace/v1/functions/stamp', {
      settings: { 'function.command': process.env.STAMP, 'function.config.plus': plus },
      ...more,
    })
  await deploy('0')
  await ask('PUT', '/connectors/stamped/config', {
    'connector.class': 'transform',
    topics: 'numbers',
    'transform.output.topic': 'numbers.stamped',
    'function.name': 'stamp',
  })
  const page = await visit(t, admin)
  await page.goto(`${url}#/connectors/stamped`)
  await page.waitForFunction(() => document.querySelector('tbody td:nth-child(7)')?.textContent === '3')
  await deploy('100', { shadow: {} })

  await page.getByRole('link', { name: 'Functions' }).click()
  await page.getByRole('link', { name: 'stamp', exact: true }).click()
  await page.getByRole('row', { name: /^2 / }).getByRole('link', { name: 'Test' }).click()
  await page.getByRole('combobox', { name: 'Records' }).press('ArrowDown')
  await inAddress(page, 'from=1h')
  await page.getByRole('button', { name: 'Run' }).click()
  await page.getByText('3 records tested').waitFor()
  await page.getByText('order.total').first().waitFor()
  await accessible(page, 'two versions in the lab')
  await page.goBack()

  // The figures of the shadow follow the stream: the page has no timers.
  await withoutTimers(page)
  await page.getByText('0 results are equal, 0 differ').waitFor()
  let files = 0
  const feeder = setInterval(() => {
    writeFileSync(`${folder}.next`, '4\n')
    renameSync(`${folder}.next`, `${folder}/z${1000 + files++}.jsonl`)
  }, 500)
  await page
    .getByText(/0 results are equal, [1-9]\d* differ/)
    .waitFor()
    .finally(() => clearInterval(feeder))
  for (const [action, confirm, version] of [
    ['Promote', 'Promote', '2'],
    ['Roll back', 'Make current', '1'],
  ]) {
    await page.getByRole('button', { name: action }).click()
    await page.getByRole('dialog').getByRole('button', { name: confirm }).click()
    await page.getByRole('row', { name: new RegExp(`^${version} current`) }).waitFor()
    assert.equal((await ask('GET', '/millrace/v1/functions/stamp')).current, version)
  }
  for (const name of ['stamped', 'numbers']) await ask('DELETE', `/connectors/${name}`)
})

test('records that other consoles have shown wrongly', patient, async (t) => {
  const page = await visit(t, admin, { viewport: { width: 360, height: 740 } })
  await page.goto(`${url}#/records/odd`)
  for (const [key, part, text] of [
    ['digits', '.fields', /23958446825181076828.*0\.1234567890123456789/],
    ['digits', '.raw', /^\{\n {2}"id": 23958446825181076828,\n {2}"price": 0\.12345678901234567890\n\}$/],
    ['0x0000fffe', '.fields', /binary/],
    ['gone', '.whole', /This record is a tombstone/],
    ['line', '.raw', /^\[WARN\] disk a, b: 90 % \]\] full$/],
    ['markup', '.fields', /<b>x<\/b><img src=x>/],
    ['huge', '.raw', /… \(800012 bytes\)$/],
  ]) {
    const record = page.locator('.record', { has: page.locator('.key', { hasText: key }) })
    if ((await record.getAttribute('open')) === null) await record.locator('summary').click()
    assert.match(await record.locator(part).textContent(), text)
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${key} is too wide`)
  }
})

test('a large number in a preview, and an odd name', patient, async (t) => {
  const folder = mkdtempSync(`${out}-large`)
  writeFileSync(`${folder}/large.jsonl`, '{"id":9007199254740993}\n')
  const name = 'eu/west 100% #1?订单'
  const path = `/connectors/${encodeURIComponent(name)}`
  const page = await visit(t, admin)
  await page.goto(`${url}#/new`)
  await page.getByText('Start from a config').click()
  await page
    .getByLabel('Paste a config')
    .fill(JSON.stringify({ name, 'connector.class': 'file-source', 'file.path': folder, topic: 'large' }))
  await page.getByRole('button', { name: 'Show the first events' }).click()
  assert.match(await page.locator('.preview pre').textContent(), /9007199254740993/)
  await page.getByRole('button', { name: 'Create connector' }).click()
  await page.getByRole('cell', { name: 'running' }).waitFor()
  await page.getByRole('link', { name: 'Timeline' }).click()
  await page.reload()
  await page.getByText(`alice created ${name}`).waitFor()
  await ask('DELETE', path)
  await page.goto(`${url}#/connectors/100%`)
  await page.getByText('Connector 100% does not exist.').waitFor()
})

test('a large pipeline is cut, and a search finds the way to one connector', patient, async (t) => {
  const names = Array.from({ length: 24 }, (_, i) => `branch-${i + 10}`)
  const config = { 'connector.class': 'file', topics: 'orders', 'file.path': out }
  for (const name of names) await ask('POST', '/connectors', { name, config, initial_state: 'STOPPED' })
  const page = await visit(t, admin)
  await page.getByRole('button', { name: /^Show \d+ more connectors$/ }).click()
  for (const name of names) await page.locator('.spot strong', { hasText: name }).waitFor()
  await page.getByRole('searchbox').fill('branch-33')
  await page.locator('.spot strong', { hasText: 'branch-10' }).waitFor({ state: 'detached' })
  assert.deepEqual(await page.locator('.spot strong').allTextContents(), ['branch-33', 'orders'])
  for (const name of names) await ask('DELETE', `/connectors/${name}`)
})

test('a reader sees everything and can change nothing', patient, async (t) => {
  const page = await visit(t, reader)
  await page
    .getByRole('link', { name: /^orders / })
    .first()
    .click()
  await page.getByRole('cell', { name: 'running' }).waitFor()
  for (const view of [
    'connectors/orders/tasks',
    'connectors/orders/config',
    'connectors/orders/events',
    'connectors/orders/proof',
    'cluster',
    'cluster/history',
    'cluster/levels',
    'new/mysql',
  ]) {
    await page.goto(`${url}#/${view}`)
    await page.waitForFunction(() => !/Loading…/.test(document.querySelector('main').innerText))
    for (const name of [
      'Restart',
      'Pause',
      'Stop',
      'Delete',
      'Edit',
      'Undo',
      'Return to this config',
      'Compare',
      'Drain',
      'New connector',
      'Create connector',
    ]) {
      assert.equal(await page.getByRole('button', { name, exact: true }).count(), 0, `${name} at ${view}`)
    }
    assert.equal(await page.locator('main select').count(), 0, view)
  }
  // Nor by hand: the node itself refuses.
  const refused = await page.evaluate(() =>
    fetch('../connectors/orders/pause', { method: 'PUT' }).then((r) => r.status),
  )
  assert.equal(refused, 403)
})

const views = [
  '',
  'pipelines',
  'new-pipeline',
  'new',
  'new/mysql',
  'records',
  'records/orders',
  'letters',
  'functions',
  'lab',
  'cluster',
  'cluster/history',
  'cluster/levels',
  ...['tasks', 'config', 'config?edit=true', 'offsets', 'events', 'logs', 'proof'].map(
    (tab) => `connectors/orders/${tab}`,
  ),
]

/** look opens each view and hands it to a check. */
async function look(page, check) {
  for (const view of views) {
    await page.goto(`${url}#/${view}`)
    await page.evaluate(() => new Promise(requestAnimationFrame)) // until then, the page may show the view before
    await page.waitForFunction(() => !/Loading…|正在加载…/.test(document.querySelector('main').innerText))
    await check(view || 'flow')
  }
}

async function fits(page, view) {
  const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)
  assert.ok(wide <= 0, `${view} is ${wide} pixels too wide`)
}

const phone = { width: 360, height: 740 }

test('every page is accessible, light and dark, and validates nothing', patient, async (t) => {
  const page = await visit(t, admin)
  await look(page, async (view) => {
    await page.emulateMedia({ colorScheme: 'dark' })
    await accessible(page, `${view}, dark`, ['color-contrast', 'link-in-text-block']) // a theme has only colours
    await page.emulateMedia({ colorScheme: 'light' })
    await accessible(page, view)
  })
  assert.equal(validations(page), 0)
  assert.deepEqual(
    page.seen.requests.filter((to) => new URL(to).origin !== new URL(url).origin),
    [],
  )
})

test('every page fits a phone', patient, async (t) => {
  const page = await visit(t, admin, { viewport: phone })
  await look(page, (view) => fits(page, view))
})

test('Chinese pages fit a phone, and mark the English of the node', patient, async (t) => {
  const page = await visit(t, admin, { locale: 'zh-CN', viewport: phone })
  await page.getByRole('link', { name: '集群', exact: true }).waitFor()
  await look(page, async (view) => {
    await fits(page, view)
    const unmarked = await page.evaluate(() => {
      const found = []
      for (const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT); texts.nextNode();) {
        const { data, parentElement } = texts.currentNode
        const ofUsers = parentElement.closest('.diff, noscript')
        if (/([a-z]+ ){3}[a-z]/.test(data) && !ofUsers && !parentElement.matches(':lang(en)')) found.push(data)
      }
      return found
    })
    assert.deepEqual(unmarked, [], view)
    if (view === 'new') await page.getByText('捕获 MySQL 和 MariaDB 表的行').waitFor()
    if (view === 'new/mysql') await page.locator('legend', { hasText: '错误处理' }).waitFor({ state: 'attached' })
  })
})

test('text from users stays text', patient, async (t) => {
  const page = await visit(t, admin, { view: `?state=valueOf&q=${encodeURIComponent('<img src=x onerror=alert(1)>')}` })
  await page.getByText('No connector matches.').waitFor()
  assert.equal(await page.locator('main img').count(), 0)
  assert.equal(await page.getByRole('searchbox').inputValue(), '<img src=x onerror=alert(1)>')
  await page.goto(`${url}#/new/mysql?draft=${encodeURIComponent('{"name":"cut')}`)
  await page.getByText('The draft in the page’s address is incomplete').waitFor()
})

// The other server is on the same host, so the browser takes both for one site: the hardest case for the node.
test('a page of another origin changes nothing, and a proxy with a path works', patient, async (t) => {
  const node = new URL(url).origin
  const restart = `${node}/connectors/orders/restart?includeTasks=true`
  const other = await serve(t, (asked, answer) => {
    if (!asked.url.startsWith('/millrace/')) {
      answer.setHeader('Content-Type', 'text/html')
      answer.end(`<form method="post" action="${restart}"><button>Send</button></form><iframe src="${url}"></iframe>`)
      return
    }
    const { method, headers } = asked
    const passed = request(node + asked.url.slice('/millrace'.length), { method, headers }, (got) =>
      got.pipe(answer.writeHead(got.statusCode, got.headers)),
    )
    asked.pipe(passed.on('error', () => answer.destroy()))
    answer.on('close', () => passed.destroy())
  })
  const changes = async () => (await ask('GET', '/millrace/v1/cluster/history?limit=1000')).changes.length
  const before = await changes()
  const signedIn = await visit(t, admin)
  const page = await signedIn.context().newPage()
  await page.goto(other)
  assert.equal(await page.frames()[1].locator('header.top').count(), 0, 'the console is shown in a frame')
  await page.evaluate(
    ([node, restart]) => {
      const send = (to, more) => fetch(to, { credentials: 'include', ...more })
      return Promise.allSettled([
        send(restart, { method: 'POST', mode: 'no-cors' }),
        send(`${node}/connectors/orders/pause`, { method: 'PUT' }),
        send(`${node}/connectors/orders`, { method: 'DELETE' }),
      ])
    },
    [node, restart],
  )
  const [refused] = await Promise.all([page.waitForResponse(restart), page.getByRole('button').click()])
  assert.equal(await changes(), before)
  assert.equal(refused.status(), 403)
  await page.getByText('may not send POST').waitFor()

  // Clients of Kafka Connect send the same request without any token. So does the console, also through a proxy.
  await ask('POST', restart.slice(node.length))
  assert.equal(await changes(), before + 1)
  await page.goto(`${other}/millrace/ui#/connectors/orders/events`)
  await page.getByText('alice restarted orders').waitFor()
  await page.getByRole('button', { name: 'Restart', exact: true }).click()
  await page.getByText('alice restarted orders').nth(1).waitFor()
  await page.close()
})
