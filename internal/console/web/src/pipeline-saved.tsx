// The rows that incidents have deleted or overwritten, and the way to put them back.

import type { JSX } from 'preact'
import { pipelinePath } from './api-pipelines.ts'
import type { SavedRows, Status } from './api-status.ts'
import { ask } from './api.ts'
import { me } from './live.ts'
import { Paged } from './paged.tsx'
import { Ago, number, question, Table } from './parts.tsx'
import { texts } from './texts.ts'

const count = (saved: SavedRows): string => (saved.counting ? '≥ ' : '') + number(saved.rows)
const leftOut = (saved: SavedRows): number => (saved.newer_rows ?? 0) + (saved.refused_rows ?? 0)

/** Saved lists the newest first. */
export function Saved({ status, changed }: { status: Status; changed: () => void }): JSX.Element | null {
  const t = texts.value.pipeline.saved
  if (!status.saved_rows) return null
  const confirmUndo = ({ incident, target, table, saved_in: savedIn }: SavedRows): void => {
    question.value = {
      title: `${t.undo}: ${table}`,
      text: t.undoText(savedIn, target),
      action: t.undo,
      danger: true,
      run: () => ask('POST', pipelinePath(status.name, '/undo'), { incident, target, tables: [table] }).then(changed),
    }
  }
  const showUndo = (saved: SavedRows): JSX.Element => (
    <>
      {saved.undone_unix_ms ? `${t.undone} ` : ''}
      {me.value.role === 'admin' && !saved.no_undo && (
        <button class="small" onClick={() => confirmUndo(saved)}>
          {t.undo}
        </button>
      )}
      {leftOut(saved) > 0 && <p class="soft fine">{t.leftOut(number(leftOut(saved)), saved.left_out_keys ?? '')}</p>}
      {saved.no_undo && <p class="soft fine">{t.noUndo}</p>}
    </>
  )
  const showExpiry = ({ expires_unix_ms: at }: SavedRows): string => (at ? new Date(at).toLocaleDateString() : '')
  return (
    <section>
      <h2>{t.title}</h2>
      <Paged list={[...status.saved_rows].reverse()} first={10}>
        {(shown) => (
          <Table
            label={t.title}
            rows={shown}
            id={(saved) => JSON.stringify([saved.target, saved.saved_in])}
            columns={[
              { name: texts.value.pipeline.table, long: true, show: (saved) => saved.table },
              { name: texts.value.pipeline.target, show: (saved) => saved.target },
              { name: t.savedIn, wide: true, show: (saved) => <code>{saved.saved_in}</code> },
              { name: t.rows, number: true, show: count },
              { name: texts.value.pipeline.incidents.began, show: (saved) => <Ago at={saved.began_unix_ms} /> },
              { name: t.expires, show: showExpiry },
              { name: '', show: showUndo },
            ]}
          />
        )}
      </Paged>
    </section>
  )
}
