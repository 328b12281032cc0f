// A step's preview: the first rows of a table, before and after that step.

import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { PipelinePreview, PipelineSpec, PreviewRow } from './api-pipelines.ts'
import type { Cell } from './api-records.ts'
import { exchange, own } from './api.ts'
import { parseExactly } from './json.ts'
import { Problem } from './parts.tsx'
import { matcher } from './patterns.ts'
import { stepLabel, targetName, withoutSteps } from './pipeline-draft.ts'
import { Picker } from './pipeline-inputs.tsx'
import { Fields } from './record.tsx'
import { texts } from './texts.ts'

interface Props {
  spec: PipelineSpec
  /** target is the index of the target that has the step, if it is not one of the pipeline's. */
  target?: number
  index: number
  tables: string[]
  /** children are further buttons. */
  children?: ComponentChildren
}

export function StepPreview({ spec, target, index, tables, children }: Props): JSX.Element {
  const t = texts.value.pipeline
  const owner = target === undefined ? undefined : spec.targets[target]
  const step = (owner ?? spec).steps?.[index]
  const input = (step?.join ?? step?.sum)?.table
  const names = tables
    .filter(matcher(input ? [input] : (step?.tables ?? ['*'])))
    .filter(matcher(owner?.tables ?? ['*']))
  const [chosen, choose] = useState('')
  const [last, set] = useState<{ of: string; result?: PipelinePreview; error?: string }>()
  // Later steps are left out, because a function can have side effects.
  const requestFor = (table: string): string =>
    JSON.stringify({ spec: withoutSteps(spec, index + 1, target), target: owner && targetName(owner), table })
  const table = names.includes(chosen) ? chosen : (names[0] ?? '')
  const run = async (name: string): Promise<void> => {
    const of = requestFor(name)
    choose(name)
    set({ of })
    const outcome = await exchange('POST', `${own}/pipeline-previews`, of).then(
      (text) => ({ result: parseExactly(text) as PipelinePreview }),
      (error: Error) => ({ error: error.message }),
    )
    set((now) => (now?.of === of ? { of, ...outcome } : now))
  }
  const shown = last?.of === requestFor(table) ? last : undefined
  const busy = shown && !shown.result && !shown.error
  return (
    <>
      <div class="actions">
        <button type="button" class="small" disabled={busy} onClick={() => void run(table)}>
          {busy ? t.reading : t.preview}
        </button>
        {children}
      </div>
      {shown && names.length > 1 && (
        <Picker label={t.previewOf} value={table} options={names.map((x) => [x, x])} set={(x) => void run(x)} />
      )}
      {shown?.error && <Problem text={shown.error} />}
      {shown?.result && <Result preview={shown.result} label={stepLabel(index, owner)} />}
    </>
  )
}

function Result({ preview, label }: { preview: PipelinePreview; label: string }): JSX.Element {
  const t = texts.value.pipeline
  const rows = (preview.tables ?? []).flatMap(({ source, table, stages }) => {
    const at = stages.findIndex((stage) => stage.step === label)
    const [before, after] = [stages[at - 1]?.rows ?? [], stages[at]?.rows ?? []]
    return [...new Set(after.map((row) => row.number))].map((n) => (
      <Row
        key={`${source} ${table} ${n}`}
        label={`${label}, ${source}: ${table}, ${n}`}
        before={before.filter((row) => row.number === n && row.row)}
        after={after.filter((row) => row.number === n)}
      />
    ))
  })
  return (
    <>
      {rows.length ? rows : <p role="status">{t.noRows}</p>}
      {preview.remarks?.map((remark) => (
        <p key={remark} class="soft fine" lang="en">
          {remark}
        </p>
      ))}
    </>
  )
}

export function cellOf(row: PreviewRow, column: string): Cell | undefined {
  if (!row.row || !Object.hasOwn(row.row, column)) return undefined
  const value = row.row[column]
  return { text: typeof value === 'string' ? value : JSON.stringify(value), null: value === null }
}

function Row({ label, before, after }: { label: string; before: PreviewRow[]; after: PreviewRow[] }): JSX.Element {
  const t = texts.value
  const all = [...before, ...after]
  const lines = [...new Set(all.flatMap((row) => Object.keys(row.row ?? {})))].map((name) => {
    const cells = all.map((row) => cellOf(row, name))
    return {
      field: { name },
      cells,
      marked: all.every((x) => x.row) && new Set(cells.map((c) => JSON.stringify(c))).size > 1,
    }
  })
  const head = (row: PreviewRow): JSX.Element => (
    <>
      {`${t.after}${t.colon}${t.actions[row.action === 'read' ? 'keep' : row.action]}`}
      {row.table && row.table !== before[0]?.table && ` → ${row.table}`}
      {row.reason && (
        <p class="cause" lang="en">
          {row.reason}
        </p>
      )}
    </>
  )
  return <Fields label={label} columns={[...before.map(() => t.before), ...after.map(head)]} rows={lines} />
}
