// Small pieces that several views share.

import { computed, signal } from '@preact/signals'
import { type ComponentChildren, type JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { Failure, type LogLine, type State } from './api.ts'
import { route } from './route.ts'
import { Said } from './said.tsx'
import { language, texts } from './texts.ts'

/** formats are kept, because making one takes much longer than using it. */
const formats = computed(() => ({
  number: new Intl.NumberFormat(language.value),
  relative: new Intl.RelativeTimeFormat(language.value, { numeric: 'auto', style: 'short' }),
}))

/** number writes a number as people of the chosen language do. */
export const number = (n: number | bigint): string => formats.value.number.format(n)

/** duration writes milliseconds in the largest unit that fits. */
export function duration(ms: number): string {
  const unit = (n: number, name: string): string =>
    new Intl.NumberFormat(language.value, {
      style: 'unit',
      unit: name,
      unitDisplay: 'short',
      maximumFractionDigits: n < 10 ? 1 : 0,
    }).format(n)
  if (ms < 1000) return unit(ms, 'millisecond')
  if (ms < 60_000) return unit(ms / 1000, 'second')
  if (ms < 3_600_000) return unit(ms / 60_000, 'minute')
  return ms < 86_400_000 ? unit(ms / 3_600_000, 'hour') : unit(ms / 86_400_000, 'day')
}

const now = signal(Date.now())
setInterval(() => document.hidden || (now.value = Date.now()), 1000)

const today = computed(() => new Date(now.value).toDateString())

/** Ago shows a time as its distance from now, and exactly when pointed at. */
export function Ago({ at }: { at: number }): JSX.Element {
  const seconds = Math.round((at - now.value) / 1000)
  const [amount, unit]: [number, Intl.RelativeTimeFormatUnit] =
    Math.abs(seconds) < 60
      ? [seconds, 'second']
      : Math.abs(seconds) < 3600
        ? [seconds / 60, 'minute']
        : Math.abs(seconds) < 86400
          ? [seconds / 3600, 'hour']
          : [seconds / 86400, 'day']
  const date = new Date(at)
  return (
    <time dateTime={date.toISOString()} title={date.toLocaleString(language.value)}>
      {formats.value.relative.format(Math.round(amount), unit)}
    </time>
  )
}

/** Clock shows a time as clocks do, with the date where that is not today. */
export function Clock({ at }: { at: number }): JSX.Element {
  const date = new Date(at)
  const style: Intl.DateTimeFormatOptions =
    date.toDateString() === today.value
      ? { timeStyle: 'medium' }
      : { month: 'short', day: 'numeric', hour: '2-digit', minute: '2-digit' }
  return (
    <time class="clock" dateTime={date.toISOString()}>
      {date.toLocaleString(language.value, { ...style, hourCycle: 'h23' })}
    </time>
  )
}

/** LogTime shows the time of a log line with milliseconds, in the browser's time zone like all other times. */
function LogTime({ at }: { at: number }): JSX.Element {
  const date = new Date(at)
  return <time dateTime={date.toISOString()}>{date.toTimeString().slice(0, 8) + date.toISOString().slice(19, 23)}</time>
}

/** Log shows the oldest line first, so that a traceback reads downwards. It stays scrolled to the newest. */
export function Log({ lines }: { lines: LogLine[] }): JSX.Element {
  const t = texts.value
  return (
    <div class="log tail" role="group" tabIndex={0} aria-label={t.tabs['logs']}>
      <ol>
        {lines.map((line) => (
          <li key={`${line.node} ${line.seq}`} class={line.level.toLowerCase()}>
            <LogTime at={line.at_unix_ms} /> {line.level} {line.node}
            {line.task === undefined ? '' : ` ${t.task} ${line.task}`} <span lang="en">{line.text}</span>
          </li>
        ))}
      </ol>
    </div>
  )
}

/** Badge names a state, or says a text in the colour of that state. Only what needs attention has a colour. */
export function Badge({ state = '', text }: { state?: State | string; text?: string }): JSX.Element {
  return <span class={`badge ${state.toLowerCase()}`}>{text ?? texts.value.states[state] ?? state.toLowerCase()}</span>
}

/**
 * useAnswer asks the node and shows what it says. It asks again when the key changes or again is called. The signal
 * ends a request whose view is gone. One request runs at a time, so that frequent news cannot starve a slow answer.
 */
export function useAnswer<T>(
  fetcher: (signal: AbortSignal) => Promise<T>,
  key: string,
): { answer?: T; error?: Error; again: () => void } {
  const [state, set] = useState<{ key: string; answer?: T; error?: Error }>({ key: '' })
  const latest = useRef(fetcher)
  latest.current = fetcher
  const again = useRef<() => void>(undefined)
  useLayoutEffect(() => {
    const gone = new AbortController()
    let [running, wanted] = [false, false]
    const load = async (): Promise<void> => {
      wanted = true
      if (running) return
      for (running = true; wanted && !gone.signal.aborted;) {
        wanted = false
        const result = await latest.current(gone.signal).then(
          (answer) => ({ answer }),
          (error: Error) => ({ error }),
        )
        if (!gone.signal.aborted) set((old) => ({ key, answer: old.key === key ? old.answer : undefined, ...result }))
      }
      running = false
    }
    again.current = () => void load()
    again.current()
    return () => gone.abort()
  }, [key])
  const fresh = state.key === key ? state : undefined
  return { answer: fresh?.answer, error: fresh?.error, again: () => again.current?.() }
}

/** useChange calls react when a value differs from the one before, but not for the first value. */
export function useChange(value: unknown, react: () => void): void {
  const seen = useRef(value)
  useEffect(() => {
    if (value !== seen.current) react()
    seen.current = value
  }, [value])
}

/** useEvery calls react again and again, while the page is visible. */
export function useEvery(pauseMS: number, react: () => unknown): void {
  const latest = useRef(react)
  latest.current = react
  useEffect(() => {
    const timer = setInterval(() => document.hidden || latest.current(), pauseMS)
    return () => clearInterval(timer)
  }, [pauseMS])
}

/** Answered shows what a request brings, or why there is nothing. */
export function Answered<T>(p: {
  of: { answer?: T; error?: Error; again: () => void }
  children: (answer: T) => ComponentChildren
}): JSX.Element {
  const { answer, error, again } = p.of
  return (
    <>
      {error && (
        <Problem
          text={error.message}
          own={error instanceof Failure && error.status === 0}
          action={<button onClick={again}>{texts.value.retry}</button>}
        />
      )}
      {answer === undefined ? !error && <p class="soft">{texts.value.loading}</p> : p.children(answer)}
    </>
  )
}

/** gist shortens an error to a line: its first one, and the last one where the first announces it. */
export function gist(text: string): string {
  const lines = text.trim().split('\n')
  const first = lines[0] ?? ''
  return lines.length > 1 && first.endsWith(':') ? `${first} ${lines.at(-1)?.trim()}` : first
}

/** Problem shows what is wrong: in a line at once, the rest on demand. own: the text is not the node's. */
export function Problem(p: { text: string; own?: boolean; action?: ComponentChildren }): JSX.Element {
  const { text, own, action } = p
  const line = gist(text)
  return (
    <div class="problem" role="alert">
      <p>{own ? line : <Said text={line} />}</p>
      {line !== text.trim() && (
        <details>
          <summary>{texts.value.fullError}</summary>
          <pre lang="en" tabIndex={0}>
            {text.trim()}
          </pre>
        </details>
      )}
      {action}
    </div>
  )
}

export interface Question {
  title: string
  text?: string
  detail?: ComponentChildren
  action: string
  danger?: boolean
  /** impossible: there is nothing to confirm, only to read. */
  impossible?: boolean
  run: () => Promise<unknown>
}

/** question is what the page asks before it does something that is hard to take back. */
export const question = signal<Question | undefined>(undefined)
/** trouble is the last thing that did not work. */
export const trouble = signal('')

/** attempt runs a change and shows why it failed, if it did. */
export async function attempt(change: () => Promise<unknown>): Promise<boolean> {
  trouble.value = ''
  try {
    await change()
    return true
  } catch (error) {
    trouble.value = error instanceof Error ? error.message : String(error)
    return false
  }
}

/** Dialog shows the question. */
export function Dialog(): JSX.Element | null {
  const element = useRef<HTMLDialogElement>(null)
  const [running, setRunning] = useState<Question>()
  const asked = question.value
  useLayoutEffect(() => {
    if (asked && !element.current?.open) element.current?.showModal()
  }, [asked])
  // Closing gives the focus back to the button that asked; removing the element would not.
  const end = (): void => {
    element.current?.close()
    question.value = undefined
  }
  useLayoutEffect(end, [route.value.visit]) // a question belongs to its view
  if (!asked) return null
  const busy = running === asked
  const run = async (): Promise<void> => {
    setRunning(asked)
    await attempt(asked.run)
    if (question.value === asked) end()
  }
  return (
    <dialog ref={element} onClose={end} aria-labelledby="question">
      <h2 id="question">{asked.title}</h2>
      {asked.text && <p>{asked.text}</p>}
      {asked.detail}
      <div class="actions">
        {!asked.impossible && (
          <button class={asked.danger ? 'danger' : 'primary'} disabled={busy} onClick={() => void run()}>
            {asked.action}
          </button>
        )}
        <button autofocus={asked.danger} onClick={end}>
          {asked.impossible ? texts.value.close : texts.value.cancel}
        </button>
      </div>
    </dialog>
  )
}

/** Table aligns numbers at the right. A wide column wraps, and a long one wraps only on a narrow page. */
export function Table<T>(p: {
  rows: T[]
  id: (row: T) => string | number
  columns: { name: string; show: (row: T) => ComponentChildren; number?: boolean; wide?: boolean; long?: boolean }[]
  label: string
}): JSX.Element {
  // A name with one short value fits every page as a row.
  const fits = p.columns.length === 2 && !p.columns[1]?.wide
  return (
    <div class={fits ? 'scroll' : 'scroll cards'} role="region" aria-label={p.label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {p.columns.map((column, i) =>
              column.name ? (
                <th key={i} scope="col" class={column.number ? 'number' : ''}>
                  {column.name}
                </th>
              ) : (
                <td key={i} />
              ),
            )}
          </tr>
        </thead>
        <tbody>
          {p.rows.map((row) => (
            <tr key={p.id(row)}>
              {p.columns.map((column, i) => (
                <td
                  key={i}
                  data-label={column.name}
                  class={column.number ? 'number' : column.wide ? 'wide' : column.long ? 'long' : ''}
                >
                  {column.show(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
