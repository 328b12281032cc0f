// The connector classes as cards to choose from.

import type { JSX } from 'preact'
import type { Class } from './api.ts'
import { refine, route, to } from './route.ts'
import { texts } from './texts.ts'

/** titleOf shortens a Java class to its name and its maker, because several makers use the same names. */
function titleOf(kind: string): string {
  const parts = kind.split('.')
  return parts.length > 2 ? `${parts.at(-1)} (${parts[1]})` : kind
}

export function ClassCards({ classes }: { classes: Class[] }): JSX.Element {
  const t = texts.value
  const first = route.value.query.get('kind')
  const words = route.value.query.get('q') ?? ''
  const found = classes
    .filter((c) =>
      [c.class, ...c.aliases, c.doc, t.classes[c.class]].join(' ').toLowerCase().includes(words.toLowerCase()),
    )
    .sort((a, b) => Number(a.class.includes('.')) - Number(b.class.includes('.'))) // names from Kafka Connect last
  const kinds = ['source', 'transform', 'sink']
    .filter((kind) => found.some((c) => c.kind === kind))
    .sort((a, b) => Number(b === first) - Number(a === first))
  return (
    <>
      <input
        type="search"
        aria-label={t.findClass}
        placeholder={t.findClass}
        value={words}
        onInput={(e) => refine({ q: e.currentTarget.value })}
      />
      {found.length === 0 && <p>{t.noClassMatches}</p>}
      {kinds.map((kind) => (
        <section key={kind} class="classes">
          <h2>{t.kinds[kind]}</h2>
          <ul>
            {found
              .filter((c) => c.kind === kind)
              .map((c) => (
                <li key={c.class}>
                  <a title={c.class} href={to(['new', c.class])}>
                    {titleOf(c.class)}
                  </a>
                  <p lang={t.classes[c.class] ? undefined : 'en'}>{t.classes[c.class] ?? c.doc}</p>
                </li>
              ))}
          </ul>
        </section>
      ))}
    </>
  )
}
