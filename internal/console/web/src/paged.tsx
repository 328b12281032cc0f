// Shows the beginning of a long list, so that a page with a thousand tables stays quick.

import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import { number } from './parts.tsx'
import { texts } from './texts.ts'

/** addedMax is the number of items that one click adds. */
const addedMax = 250

export function Paged<T>(p: { list: T[]; first: number; children: (shown: T[]) => ComponentChildren }): JSX.Element {
  const t = texts.value.pipeline
  const [count, setCount] = useState(p.first)
  return (
    <>
      {p.children(p.list.slice(0, count))}
      {p.list.length > count && (
        <div class="actions">
          <button class="small" onClick={() => setCount(count + addedMax)}>
            {t.showMore}
          </button>
          <span class="soft fine">{t.shownOf(number(count), number(p.list.length))}</span>
        </div>
      )}
    </>
  )
}
