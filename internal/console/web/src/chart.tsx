// A curve over the last hour, with its points in a table for those who can't see or point.

import type { JSX } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import 'uplot/dist/uPlot.min.css'
import { language, texts } from './texts.ts'

export function Curve<T extends { at_unix_ms: number }>(p: {
  title: string
  points: T[]
  value: (m: T) => number
  show: (n: number) => string
}): JSX.Element {
  const place = useRef<HTMLDivElement>(null)
  const t = texts.value
  useEffect(() => {
    const element = place.current
    if (!element) return undefined
    let plot: uPlot | undefined
    const draw = (): void => {
      plot?.destroy()
      const style = getComputedStyle(element)
      const color = (name: string): string => style.getPropertyValue(name).trim()
      const axis = {
        stroke: color('--soft'),
        grid: { stroke: color('--line'), width: 1 },
        ticks: { show: false },
        font: '12px system-ui',
      }
      const points = { show: p.points.some((m) => p.value(m) < 0), size: 4 } // a value between two gaps has no line
      plot = new uPlot(
        {
          width: element.clientWidth,
          height: 150,
          padding: [8, 28, 0, 0],
          legend: { show: false },
          cursor: { y: false },
          scales: {
            x: { range: (_, min, max) => [Math.min(min, max - 900), max] }, // a few points look like what they are
            y: { range: (_, __, max) => [0, max > 0 ? max * 1.1 : 1] },
          },
          axes: [
            {
              ...axis,
              values: (_, ticks) =>
                ticks.map((s) =>
                  new Date(s * 1000).toLocaleTimeString(language.value, {
                    hour: '2-digit',
                    minute: '2-digit',
                    hourCycle: 'h23',
                  }),
                ),
            },
            { ...axis, size: 64, values: (_, ticks) => ticks.map(p.show) },
          ],
          series: [{}, { stroke: color('--accent'), width: 2, fill: color('--flow'), points }],
        },
        [p.points.map((m) => m.at_unix_ms / 1000), p.points.map((m) => (p.value(m) < 0 ? null : p.value(m)))],
        element,
      )
    }
    const resized = new ResizeObserver(draw)
    resized.observe(element)
    const theme = matchMedia('(prefers-color-scheme: dark)')
    theme.addEventListener('change', draw)
    return () => {
      resized.disconnect()
      theme.removeEventListener('change', draw)
      plot?.destroy()
    }
  }, [p.points, language.value])
  const last = p.points.filter((_, i) => i % 6 === 0).reverse()
  return (
    <figure>
      <figcaption>{p.title}</figcaption>
      <div ref={place} class="curve" aria-hidden="true" />
      <details>
        <summary>{t.asTable}</summary>
        <table>
          <tbody>
            {last.map((m) => (
              <tr key={m.at_unix_ms}>
                <th scope="row">{new Date(m.at_unix_ms).toLocaleTimeString(language.value)}</th>
                <td class="number">{p.value(m) < 0 ? '–' : p.show(p.value(m))}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </details>
    </figure>
  )
}
