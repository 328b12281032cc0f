// The choice to give up the changes that an edit or reload cannot deliver first.

import type { JSX } from 'preact'
import { texts } from './texts.ts'

export function DiscardChoice({ change }: { change: (discards: boolean) => void }): JSX.Element {
  return (
    <p>
      <label>
        <input type="checkbox" onChange={(e) => change(e.currentTarget.checked)} /> {texts.value.discardWaiting}
      </label>
    </p>
  )
}

export const discardQuery = (discards: boolean): string => (discards ? '?discard_waiting=true' : '')
