// Makes the pictures of the docs. make screenshots runs it beside the demo, whose console is at CONSOLE_URL.

import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { chromium } from 'playwright-core'

const url = process.env.CONSOLE_URL
const folder = new URL('../../../../docs/images/', import.meta.url)

async function put(name, config) {
  const response = await fetch(new URL(`../connectors/${name}/config`, url), {
    method: 'PUT',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(config),
  })
  if (!response.ok) throw new Error(`${name}: ${await response.text()}`)
}

// Some trouble, so that the pictures show how it looks: a target that takes its time, and a mapping that fails.
const target = createServer((request, response) => {
  request.resume().on('end', () => setTimeout(() => response.end(), 100))
})
await new Promise((done) => target.listen(0, '127.0.0.1', done))
await put('mailing', {
  'connector.class': 'http',
  topics: 'orders.big',
  'http.api.url': `http://127.0.0.1:${target.address().port}/`,
  'batch.max.size': '5',
})
const discounts = {
  'connector.class': 'transform',
  topics: 'orders.clean',
  'transform.output.topic': 'orders.discounts',
  'transform.mapping': 'int(value.data[0].quantity) > 5 ? keep : drop',
}
await put('discounts', discounts)
await put('discounts', { ...discounts, 'transform.mapping': 'int(value.data[0].quantity) > 3 ? keep : drop' })
await put('discounts', { ...discounts, 'transform.mapping': 'int(value.data[0].note) > 3 ? keep : drop' })

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
  args: ['--disable-background-networking', '--disable-component-update', '--disable-sync'],
})
const context = await browser.newContext({ viewport: { width: 1180, height: 500 }, locale: 'en-US', bypassCSP: true })
const page = await context.newPage()
const pen = await context.newPage()

/** webp packs a picture as a browser can: no other tool is needed. */
const webp = (png) =>
  pen.evaluate(async (data) => {
    const image = await createImageBitmap(await (await fetch(`data:image/png;base64,${data}`)).blob())
    const canvas = new OffscreenCanvas(image.width, image.height)
    canvas.getContext('2d').drawImage(image, 0, 0)
    const blob = await canvas.convertToBlob({ type: 'image/webp', quality: 0.82 })
    return [...new Uint8Array(await blob.arrayBuffer())]
  }, png.toString('base64'))

mkdirSync(folder, { recursive: true })
for (const [name, view, ready, height] of [
  ['console-flow', '', 'main:has(.attention li:nth-child(2)) .flows', 640],
  ['console-connector', 'connectors/mailing', '.notice', 560],
  ['console-timeline', 'connectors/discounts/events', '.timeline li:nth-child(4)', 620],
]) {
  await page.bringToFront()
  await page.setViewportSize({ width: name === 'console-flow' ? 1344 : 1180, height })
  await page.goto(`${url}#/${view}`)
  // A horizontal edge has no height, and would never count as visible.
  await page.waitForSelector(ready, { state: 'attached', timeout: 120_000 })
  // The name of the other language needs a font that many machines lack.
  await page.addStyleTag({ content: '.top .plain { visibility: hidden }' })
  await page.waitForTimeout(name === 'console-connector' ? 20_000 : 1500) // its curves need some points
  writeFileSync(new URL(`${name}.webp`, folder), Uint8Array.from(await webp(await page.screenshot())))
}
await browser.close()
target.closeAllConnections()
target.close()
