// An edit of a pipeline changes only what the user has changed. Needs no browser and no node.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { buildSync } from 'esbuild'

function load(file) {
  const entryPoints = [fileURLToPath(new URL(`../src/${file}`, import.meta.url))]
  const code = buildSync({ entryPoints, bundle: true, format: 'esm', write: false }).outputFiles[0].text
  return import(`data:text/javascript;base64,${Buffer.from(code).toString('base64')}`)
}
const { actionOf, draftOf, locator, loginOf, otherSystem, specOf, urlOf } = await load('pipeline-draft.ts')
const { columnsOf, newPart, placeIssue, settingsOf, sortFindings, stageOf, withAddress, withSettings } =
  await load('pipeline-draft.ts')
const { withoutProtection, withoutSteps, withProtection } = await load('pipeline-draft.ts')
const { emptyAddress, formatAddress, parseAddress } = await load('pipeline-address.ts')
const { covers, matcher, select, selector } = await load('patterns.ts')

const spec = {
  pipeline: 'shop',
  sources: [{ url: 'mariadb://cdc:[hidden]@db/shop?ssl-mode=required', config: { 'ssh.password': '[hidden]' } }],
  routes: [{ from: 'a', to: 'b' }],
  steps: [{ sum: { table: 'a', by: ['b'] } }],
  protect: ['a.c/d'],
  targets: [
    { name: 'dw', url: 'postgres://u@/dw?host=/run', types: { 'a.b': 'text' }, steps: [{ mapping: 'true' }] },
    { name: 'plugin', class: 'Other', config: { a: 'b' } },
  ],
}

test('a draft keeps the fields that the form does not show', () => {
  const draft = draftOf(spec, { sources: [{ scheme: 'mysql', aliases: ['mariadb'] }], targets: [] })
  assert.deepEqual(JSON.parse(JSON.stringify(specOf(draft))), spec)
  assert.equal(draft.sources[0].system.scheme, 'mysql')
})

test('a protected column gets one mask, before all other steps', () => {
  const draft = withProtection(draftOf(spec, { sources: [], targets: [] }), 'shop.a', 'email')
  assert.deepEqual(specOf(draft).protect, ['a.c/d', 'shop.a.email'])
  assert.deepEqual(specOf(draft).steps, [{ tables: ['shop.a'], mapping: 'row.change("email", "***")' }, ...spec.steps])
  assert.deepEqual(withProtection(withoutProtection(draft, 'shop.a.email'), 'shop.a', 'email'), draft)
  assert.equal(withProtection(draft, 'shop.b', 'email').steps.length, 3)
  assert.equal(withoutSteps(specOf(draft)).protect, undefined)
})

test('the fields of a URL give that URL again', () => {
  const pieces = ['a', '@', ':', '/', '?', '%41', '%', '[', ']', ' ', '订', '${file:/a@b:c}', '[hidden]']
  for (const a of pieces) {
    for (const b of pieces) {
      const login = { host: 'db', port: '1', database: `d${b}d`, user: `u${a}u`, password: a + b, options: 'x=y' }
      assert.deepEqual(loginOf(urlOf('mysql', login)), login)
      const odd = `mysql://u:${a}${b}@db${b}/${a}`
      assert.equal(loginOf(odd) ? urlOf('mysql', loginOf(odd)) : odd, odd)
    }
  }
  const kept = 'mysql://${env:U}:[hidden]@[::1]:${env:P}/shop'
  assert.equal(urlOf('mysql', loginOf(kept)), kept)
})

test('an address of another system is noticed', () => {
  const systems = [{ scheme: 'slack', aliases: ['slack+http'] }, { scheme: 'https', aliases: ['http'] }]
  const other = (url) => otherSystem({ system: systems[0], spec: { url } }, systems)?.scheme
  assert.deepEqual([' HTTP://h', 'slack+http://h', 'odd://h'].map(other), ['https', undefined, undefined])
})

test('a stored mask keeps its name', () => {
  const steps = ['mask', 'omit'].map((action) => ({ action, column: 'email', spec: {} }))
  const stored = specOf({ spec: {}, sources: [], targets: [], steps }).steps
  assert.deepEqual([...stored, { mapping: 'row.id > 1' }].map(actionOf), ['mask', 'omit', undefined])
})

test('problems find their fields', () => {
  const parts = ['source', 'source url', 'dw', 'step 1', 'step 1 of dw', 'steps[0].mapping', 'source.url']
  assert.deepEqual(parts.map(locator(spec)), [
    'sources[0]',
    'sources[0]',
    'targets[0]',
    'steps[0]',
    'targets[0].steps[0]',
    'steps[0].mapping',
    'sources[0].url',
  ])
})

test('a choice of tables keeps the patterns', () => {
  const names = ['s.a', 's.a*', 's.ab', 's.tmp_1', 's.(x)']
  const chosen = (selection) => names.filter(selector(selection))
  const fewer = select({ tables: ['a*'], exclude: ['tmp_*'] }, ['s.a*'], false)
  assert.deepEqual(fewer, { tables: ['a*'], exclude: ['tmp_*', 's.a[*]'] })
  assert.deepEqual(chosen(fewer), ['s.a', 's.ab'])
  assert.deepEqual(chosen(select(fewer, names, true)), ['s.a', 's.a*', 's.ab', 's.(x)'])
  assert.deepEqual(names.filter(matcher([])), [])
  assert.deepEqual(['shop', 'shop.source.1', 'shopping'].map(covers.bind(null, ['shop'])), [true, true, false])
})

const plain = (value) => JSON.parse(JSON.stringify(value))
const storedDraft = (...sources) => draftOf({ sources, targets: [] }, { sources: [], targets: [] })

test('the fields of files and mail survive their URL', () => {
  const pieces = [...'a@:/?&=#+% 订*', '%41', '${file:/a@b:c}', '{{row.id}}']
  for (const text of pieces.flatMap((a) => pieces.map((b) => `x${a}${b}x`))) {
    const login = { host: 'h', user: text, password: text }
    for (const address of [
      { ...emptyAddress('file'), path: `/${text}`, options: 'a.b=%20' },
      { ...emptyAddress('s3'), ...login, path: text, params: { 'store.url': text } },
      { ...emptyAddress('smtps'), ...login, port: '1', params: { to: text, subject: text } },
    ]) {
      assert.deepEqual(parseAddress(formatAddress(address)), address)
    }
  }
  assert.equal(parseAddress('mysql://db/shop'), undefined)
})

test('a directory gets no login of a bucket', () => {
  const address = parseAddress('s3://key:secret@bucket/in/*.csv?region=eu&format=csv')
  assert.equal(formatAddress({ ...address, scheme: 'file' }), 'file:///in/*.csv?format=csv')
})

test('a stored address keeps its spelling until it changes', () => {
  const url = 's3://key:[hidden]@bucket/in/%2A.csv?batch.size=5&region=eu'
  const [part] = storedDraft({ url }).sources
  const moved = withAddress(part, { ...part.address, host: 'other' })
  assert.equal(moved.spec.url, 's3://key:[hidden]@other/in/*.csv?region=eu&batch.size=5')
  assert.equal(withAddress(moved, part.address).spec.url, url)
  assert.deepEqual(withSettings(part, { key: ['id'] }).spec, { url, key: ['id'] })
})

test('settings in the URL or the config do not override the form', () => {
  const url = 'file:///in?table.key=a,b&table.columns.n=int&csv.separator=%3B&batch.size=5'
  const [part] = storedDraft({ url, config: { 'table.name': 't' } }).sources
  assert.deepEqual(settingsOf(part).key, ['a', 'b'])
  assert.deepEqual(plain(withSettings(part, { key: undefined }).spec), {
    url: 'file:///in?batch.size=5',
    table: 't',
    columns: { n: 'int' },
    config: { 'csv.separator': ';' },
  })
})

test('the purpose follows the kind of a new target', () => {
  const clickhouse = newPart({ scheme: 'clickhouse', purposes: ['analytics'] })
  assert.equal(clickhouse.spec.for, 'analytics')
  assert.equal(newPart({ scheme: 'postgres', purposes: ['application'] }, clickhouse).spec.for, undefined)
  const system = { scheme: 's3', whole_url: true, purposes: ['analytics'] }
  const as = (part, format) => withAddress(part, { ...part.address, params: { format } })
  const csv = as(newPart(system), 'csv')
  assert.deepEqual([csv.spec.for, as(csv, 'parquet').spec.for], [undefined, 'analytics'])
  const [stored] = draftOf({ sources: [], targets: [{ url: 's3://lake' }] }, { targets: [system] }).targets
  assert.deepEqual(plain(as(as(stored, 'csv'), '').spec), { url: 's3://lake' })
})

test('a column that the files lack stays editable', () => {
  const table = { columns: [{ name: 'constructor', type: 'text' }] }
  assert.deepEqual(plain(columnsOf({ key: ['id'], columns: { n: 'int' } }, table)), [
    { name: 'constructor', declared: '', inferred: 'text' },
    { name: 'id', declared: '' },
    { name: 'n', declared: 'int' },
  ])
})

test('problems with the content of files appear at their table', () => {
  const draft = storedDraft({ url: 'file:///in' }, { url: 'kafka:///in' })
  const stage = (path, code) => stageOf(placeIssue({ path, code }, draft).path)
  assert.equal(stage('sources[0]', 'record-unfit'), 'tables')
  assert.equal(stage('sources[0].key[0]'), 'tables')
  assert.equal(stage('sources[0]', 'check-failed'), 'source')
  assert.equal(stage('sources[1]', 'record-unfit'), 'source')
})

test('a plan folds only routine notes', () => {
  const [routine, note] = [{ severity: 'note', routine: true }, { severity: 'note' }]
  const [warning, error] = [{ severity: 'warning', routine: true }, { severity: 'error' }]
  assert.deepEqual(sortFindings([routine, note, warning, error]), {
    errors: [error],
    warnings: [warning],
    notes: [note],
    routine: [routine],
  })
})
