// Offsets of a connector: view, change and delete them, with what that means before it is done.

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { useAddress } from './address.tsx'
import { connectorPath, exchange, own, type Offset, type OffsetsPreview } from './api.ts'
import { parseExactly } from './json.ts'
import { me } from './live.ts'
import { Answered, attempt, number, question, Table, useAnswer } from './parts.tsx'
import { route } from './route.ts'
import { texts } from './texts.ts'

/** compact writes a partition or position without JSON's noise. */
function compact(value: Record<string, unknown> | null): JSX.Element | string {
  if (value === null) return '–'
  if ('kafka_topic' in value) return `${String(value['kafka_topic'])}-${String(value['kafka_partition'])}`
  const offset = JSON.stringify(value['kafka_offset'])
  if (/^\d+$/.test(offset)) return number(BigInt(offset))
  return (
    <>
      {Object.entries(value).map(([key, v]) => (
        <div key={key}>
          <span class="soft">{key}</span> {typeof v === 'string' ? v : JSON.stringify(v)}
        </div>
      ))}
    </>
  )
}

export function Offsets({ name, stopped }: { name: string; stopped: boolean }): JSX.Element {
  const t = texts.value
  const [draft, edit] = useState(route.value.query.get('draft') ?? undefined)
  const handlers = useAddress({ draft: draft ?? '' })
  // Positions can have more digits than JavaScript's numbers, so the text itself is edited and sent.
  const answer = useAnswer(async () => {
    const text = await exchange('GET', connectorPath(name, '/offsets'))
    return { text, offsets: (parseExactly(text) as { offsets: Offset[] }).offsets }
  }, name)
  /** confirm shows what new offsets mean; none: that all are deleted. */
  const confirm = (offsets?: string): void =>
    void attempt(async () => {
      const preview = parseExactly(
        await exchange('POST', own + connectorPath(name, '/offsets/preview'), offsets ?? '{"offsets":[]}'),
      ) as OffsetsPreview
      question.value = {
        title: offsets ? t.offsetsTitle(name) : t.resetTitle(name),
        action: offsets ? t.applyIt : t.resetOffsets,
        danger: true,
        impossible: preview.moves.length === 0,
        detail: (
          <>
            {preview.text.map((line) => (
              <p key={line} lang="en">
                {line}
              </p>
            ))}
            <Moves preview={preview} />
          </>
        ),
        run: async () => {
          await exchange(offsets ? 'PATCH' : 'DELETE', connectorPath(name, '/offsets'), offsets)
          edit(undefined)
          answer.again()
        },
      }
    })
  return (
    <Answered of={answer}>
      {({ text, offsets }) => (
        <>
          {offsets.length === 0 ? (
            <p>{t.noOffsets}</p>
          ) : (
            <Table
              label={t.tabs['offsets'] ?? ''}
              rows={offsets}
              id={(o) => JSON.stringify(o.partition)}
              columns={[
                { name: t.partition, wide: true, show: (o) => compact(o.partition) },
                { name: t.position, wide: true, show: (o) => compact(o.offset) },
              ]}
            />
          )}
          {me.value.role === 'admin' &&
            (!stopped ? (
              offsets.length > 0 && <p class="soft">{t.offsetsStopped}</p>
            ) : draft === undefined ? (
              <div class="actions">
                <button onClick={() => edit(text.replace(/\{"partition"/g, '\n  {"partition"'))}>
                  {t.changeOffsets}
                </button>
                {offsets.length > 0 && (
                  <button class="danger" onClick={() => confirm()}>
                    {t.resetOffsets}
                  </button>
                )}
              </div>
            ) : (
              <section class="json" {...handlers}>
                <label>
                  {t.offsetsHint}
                  <textarea spellcheck={false} value={draft} onInput={(e) => edit(e.currentTarget.value)} />
                </label>
                <div class="actions">
                  <button class="primary" disabled={draft.trim() === ''} onClick={() => confirm(draft)}>
                    {t.saveConfig}
                  </button>
                  <button onClick={() => edit(undefined)}>{t.cancel}</button>
                </div>
              </section>
            ))}
        </>
      )}
    </Answered>
  )
}

function Moves({ preview }: { preview: OffsetsPreview }): JSX.Element | null {
  const t = texts.value
  if (preview.moves.length === 0) return null
  return (
    <Table
      label={t.tabs['offsets'] ?? ''}
      rows={preview.moves}
      id={(m) => JSON.stringify(m.partition)}
      columns={[
        { name: t.partition, wide: true, show: (m) => compact(m.partition) },
        { name: t.before, wide: true, show: (m) => compact(m.from) },
        { name: t.after, wide: true, show: (m) => compact(m.to) },
        ...(preview.moves.some((m) => m.records !== null)
          ? [
              {
                name: t.records,
                number: true,
                show: (m: OffsetsPreview['moves'][0]) =>
                  m.records === null ? '–' : number(BigInt(JSON.stringify(m.records))),
              },
            ]
          : []),
      ]}
    />
  )
}
