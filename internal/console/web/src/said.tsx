// Texts that the node wrote. They are English, so screen readers and browsers must be told on other pages.

import type { JSX } from 'preact'
import { language, texts } from './texts.ts'

/** waitOf translates one of the fixed names of what a task waits for. */
export const waitOf = (what: string): string => texts.value.waits[what] ?? what

/** failedAt matches the beginning of an error that a record of a topic has caused. */
export const failedAt = /^record ([\w.-]+-\d+@\d+): /

/** Said shows a text of the node. Failures have no codes, so only the causes with fixed words are translated. */
export function Said({ text = '' }: { text?: string }): JSX.Element {
  const t = texts.value
  const [, wait] = /^waits for (.+)$/.exec(text) ?? []
  if (wait && t.waits[wait]) return <>{t.waitsFor(waitOf(wait))}</>
  if (language.value === 'en') return <>{text}</>
  const [, labels] = /^no live worker has the labels (.+)$/.exec(text) ?? []
  if (labels) return <>{t.noWorkerWith(labels)}</>
  const [prefix = '', record] = failedAt.exec(text) ?? []
  return (
    <>
      {record && t.atRecord(record)}
      <span lang="en">{text.slice(prefix.length)}</span>
    </>
  )
}
