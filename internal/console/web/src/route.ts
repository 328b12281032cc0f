// The view's state is in the address behind #, so that a link shows a colleague the same thing.

import { signal } from '@preact/signals'

export interface Route {
  path: string[]
  query: URLSearchParams
  /** visit counts navigations, but not refinements. A form with this key starts again from each new address. */
  visit: number
}

/** decode keeps a part of the path as it is if it has a % that somebody typed or a chat program cut. */
function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}

function read(visit: number): Route {
  const [path = '', ...query] = location.hash.replace(/^#/, '').split('?')
  return { path: path.split('/').filter(Boolean).map(decode), query: new URLSearchParams(query.join('?')), visit }
}

export const route = signal<Route>(read(0))
addEventListener('hashchange', () => (route.value = read(route.peek().visit + 1)))

/** to is the address of a view. */
export function to(path: string[], query: Record<string, string> = {}): string {
  const kept = new URLSearchParams(Object.entries(query).filter(([, value]) => value !== ''))
  return `#/${path.map(encodeURIComponent).join('/')}${kept.size ? `?${kept}` : ''}`
}

export const go = (path: string[]): void => void (location.hash = to(path))

/** refine changes the query of the view without a step in the browser's history. */
export function refine(change: Record<string, string>): void {
  const now = route.peek()
  const address = (r: Route, more = {}): string => to(r.path, { ...Object.fromEntries(r.query), ...more })
  // The browser reports a new address later than it has it. That navigation must not be overwritten.
  if (address(read(0)) !== address(now) || address(now, change) === address(now)) return
  history.replaceState(null, '', address(now, change))
  route.value = read(now.visit)
}

/** refiner returns a refine for later, as after a response. It does nothing if the user has gone elsewhere since. */
export function refiner(): typeof refine {
  const { visit } = route.peek()
  return (change) => void (route.peek().visit === visit && refine(change))
}
