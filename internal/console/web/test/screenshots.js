// Makes the pictures of the docs. make screenshots runs it beside the demo, whose console is at CONSOLE_URL.

import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { chromium } from 'playwright-core'

const url = process.env.CONSOLE_URL
const folder = new URL('../../../../docs/images/', import.meta.url)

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

/** save takes the page from its top to the end of an element. */
async function save(name, last) {
  await page.bringToFront()
  await page.setViewportSize({ width: 1344, height: 860 })
  // The name of the other language needs a font that many machines lack.
  await page.addStyleTag({ content: '.top .plain { visibility: hidden }' })
  const { y, height } = await page.locator(last).boundingBox()
  await page.setViewportSize({ width: 1344, height: Math.ceil(y + height) + 24 })
  writeFileSync(new URL(`${name}.webp`, folder), Uint8Array.from(await webp(await page.screenshot())))
}

mkdirSync(folder, { recursive: true })
await page.goto(`${url}#/pipelines`)
await page.locator('tbody a').first().click()
for (const ready of ['.copy :text("equal")', '.curve canvas']) await page.waitForSelector(ready, { timeout: 120_000 })
await save('console-pipeline', '.table-grid')
await browser.close()
