// What the tests share: a browser, and pages that report what went wrong in them.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createServer } from 'node:http'
import { unescape } from 'node:querystring'
import { after } from 'node:test'
import { AxeBuilder } from '@axe-core/playwright'
import { chromium } from 'playwright-core'

const { CONSOLE_URL: url, ADMIN: admin } = process.env

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
  // Without a graphics card, Chromium would emulate one.
  args: ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--disable-gpu'],
})
after(() => browser.close())

/** open makes a window. seen collects its errors, its requests, and each address that it has had. */
async function open(login, locale) {
  const [username, password] = login.split(':')
  const context = await browser.newContext({
    httpCredentials: { username, password },
    locale,
    reducedMotion: 'reduce',
  })
  context.setDefaultTimeout(90_000)
  await context.addInitScript(() => void (window.name === 'no timers' && (window.setInterval = () => 0)))
  const page = await context.newPage()
  const seen = { errors: [], requests: [], addresses: [] }
  page.on('pageerror', (error) => seen.errors.push(error.message))
  page.on('console', (message) => {
    // The first request of a login is answered with 401, wrong configs with 400, and the restart of a task that fails
    // again with 500, as in Kafka Connect.
    if (message.type() !== 'error' || /status of (4\d\d|500)/.test(message.text())) return
    seen.errors.push(`${message.text()} at ${message.location().url}`)
  })
  page.on('request', (request) => seen.requests.push(request.url()))
  page.on('framenavigated', (frame) => seen.addresses.push(unescape(frame.url())))
  return Object.assign(page, { seen })
}

/** shared is the administrator's window. A new window for each test would take most of the processor's time. */
let shared

/** visit loads the console as a user. What the browser reports as an error fails the test at its end. */
export async function visit(t, login, { locale = 'en-US', viewport = { width: 1280, height: 720 }, view } = {}) {
  const own = login !== admin || locale !== 'en-US'
  const page = own ? await open(login, locale) : (shared ??= await open(login, locale))
  t.after(async () => {
    if (own) await page.context().close()
    else await page.unrouteAll()
    assert.deepEqual(page.seen.errors.splice(0), [])
  })
  await page.setViewportSize(viewport)
  await page.evaluate(() => (window.name = ''))
  await page.goto(url)
  page.seen.requests.length = page.seen.addresses.length = 0
  if (view) await page.goto(`${url}#/${view}`)
  return page
}

/** withoutTimers loads the page again without setInterval, so that only the stream can bring news. */
export async function withoutTimers(page) {
  await page.evaluate(() => (window.name = 'no timers'))
  await page.reload()
}

/** accessible has axe look at the page, with all its rules or only with some. */
export async function accessible(page, where, rules) {
  // The default loads axe twice for each look, once into a new window. The console has no frames, which need that.
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(new AxeBuilder({ page }).script())
  const axe = new AxeBuilder({ page, axeSource: '0' }).setLegacyMode().options({ resultTypes: ['violations'] })
  const { violations } = await (rules ? axe.withRules(rules) : axe).analyze()
  assert.deepEqual(
    violations.map((v) => `${where}: ${v.id}: ${v.nodes.map((n) => n.html).join(' ')}`),
    [],
  )
}

/** serve starts a server of the test's own, and returns its address. */
export async function serve(t, handler) {
  const server = createServer(handler)
  await new Promise((done) => server.listen(0, '127.0.0.1', done))
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${server.address().port}`
}

/** ask sends a request to the node as the administrator, and returns the response's JSON. */
export async function ask(method, path, body) {
  const response = await fetch(new URL(`..${path}`, url), {
    method,
    headers: { Authorization: `Basic ${btoa(admin)}`, 'Content-Type': 'application/json' },
    body: body && JSON.stringify(body),
  })
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${response.ok ? '' : await response.text()}`)
  return response.json().catch(() => undefined)
}
