// One line for a group of problems: its count, an example, and its buttons.

import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import { gist } from './parts.tsx'
import { distinct } from './problem-groups.ts'
import { texts } from './texts.ts'

/** ProblemLine shows its children only after a click on Details. */
export function ProblemLine(p: {
  title: string
  example: string
  fix?: string
  error?: boolean
  buttons: ComponentChildren
  children: ComponentChildren
}): JSX.Element {
  const [open, setOpen] = useState(false)
  return (
    <li class={p.error ? 'problem' : 'notice'}>
      <div class="headline">
        <h2>{p.title}</h2>
        <p lang="en" role={p.error ? 'alert' : undefined}>
          {gist(p.example)}
        </p>
        <div class="actions">
          {p.buttons}
          <button class="small plain" aria-expanded={open} onClick={() => setOpen(!open)}>
            {texts.value.pipeline.problems.details}
          </button>
        </div>
      </div>
      {open
        ? p.children
        : p.fix && (
            <p class="lines fine" lang="en">
              {p.fix}
            </p>
          )}
    </li>
  )
}

/** adviceMax bounds the fixes of a group. They mostly differ only in the table's name. */
const adviceMax = 5

/** Advice folds the node's fixes away, because they contain the commands that the buttons replace. */
export function Advice({ of }: { of: { fix?: string }[] }): JSX.Element | null {
  const fixes = distinct(of.map((x) => x.fix)).slice(0, adviceMax)
  if (fixes.length === 0) return null
  return (
    <details class="fine">
      <summary>{texts.value.pipeline.problems.advice}</summary>
      {fixes.map((fix) => (
        <p key={fix} class="lines" lang="en">
          {fix}
        </p>
      ))}
    </details>
  )
}
