// How a form keeps its draft in the page's address, and what it says about values that stay out.

import type { DOMAttributes, JSX } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { refiner, route } from './route.ts'
import { texts } from './texts.ts'

type Handlers = Pick<DOMAttributes<HTMLElement>, 'onInputCapture' | 'onChange' | 'onFocusOut'>

/**
 * useAddress writes a query into the address, unless it is undefined. It returns handlers for the element around the
 * fields. The address waits until the user leaves a field, because half of a URL does not show that it has a password.
 */
export function useAddress(query: Record<string, string> | undefined): Handlers {
  // No state: drawing the form in the middle of an event would reset the field before its own handler reads it.
  const typing = useRef(false)
  const [refine] = useState(refiner)
  const write = (): void => void (query && !typing.current && refine(query))
  useLayoutEffect(write, [JSON.stringify(query)])
  const leave = (): void => {
    typing.current = false
    write()
  }
  return { onInputCapture: () => void (typing.current = true), onChange: leave, onFocusOut: leave }
}

/** useMissing returns the keys whose values the address lacked when the view opened, and that are not entered yet. */
export function useMissing(entered: { key: string }[]): string[] {
  const [lacked] = useState(() => (route.value.query.get('omitted') ?? '').split(',').filter(Boolean))
  return lacked.filter((key) => !entered.some((c) => c.key === key))
}

export const Missing = ({ keys }: { keys: string[] }): JSX.Element | null =>
  keys.length > 0 ? <p class="notice">{texts.value.enterAgain(keys.join(texts.value.comma))}</p> : null

export const Omitted = ({ keys }: { keys: string[] }): JSX.Element | null =>
  keys.length > 0 ? <p class="soft fine">{texts.value.notInAddress(keys.join(texts.value.comma))}</p> : null
