// The table that a source infers from files: its columns, types, key and first rows.

import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import type { PipelinePreview, PipelineSpec, PreviewedTable, SourceSpec } from './api-pipelines.ts'
import { exchange, own } from './api.ts'
import { parseExactly } from './json.ts'
import { Problem, useAnswer } from './parts.tsx'
import { ReadingFields, type PartProps } from './pipeline-address-fields.tsx'
import { namesOf, withEntry } from './pipeline-address.ts'
import { columnsOf, settingsOf, sourceName, withSettings, type Issue } from './pipeline-draft.ts'
import { Input, Picker } from './pipeline-inputs.tsx'
import { Problems } from './pipeline-parts.tsx'
import { cellOf } from './pipeline-preview.tsx'
import { formTexts } from './texts-form.ts'
import { texts } from './texts.ts'

/** typingMS is the pause in typing after which the files are read again. */
const typingMS = 400

const types = 'text bigint int decimal double boolean date time timestamp timestamptz uuid json'.split(' ')

/** previewRequest reads one source without steps. A spec needs a target, which a preview never opens. */
function previewRequest(pipeline: string, source: SourceSpec): string {
  const spec: PipelineSpec = { pipeline, sources: [source], targets: [{ name: 'preview', url: 'file:///preview' }] }
  return JSON.stringify({ spec })
}

/** usePreview follows a request. known is the last table that was read, so that a wrong choice can be undone. */
function usePreview(request: string, survey: () => Promise<Issue[]>) {
  const [settled, settle] = useState(request)
  useEffect(() => {
    const timer = setTimeout(() => settle(request), typingMS)
    return () => clearTimeout(timer)
  }, [request])
  const { answer, error, again } = useAnswer(async () => {
    const issues = await survey()
    return exchange('POST', `${own}/pipeline-previews`, settled).then(
      (text) => ({ issues, table: (parseExactly(text) as PipelinePreview).tables?.[0], error: undefined }),
      (error: Error) => ({ issues, table: undefined, error }),
    )
  }, settled)
  const known = useRef<PreviewedTable>(undefined)
  if (answer?.table) known.current = answer.table
  const busy = settled !== request || (!answer && !error)
  return { known: known.current, found: answer?.issues ?? [], error: error ?? answer?.error, again, busy }
}

interface Props extends PartProps {
  pipeline: string
  /** issues have stopped the form, and last until the next change. survey returns the present ones. */
  issues: Issue[]
  survey: () => Promise<Issue[]>
}

export function InferredTable(p: Props): JSX.Element {
  const t = formTexts.value.table
  const { part, set } = p
  const spec = settingsOf(part)
  const edit = (more: SourceSpec): void => set(withSettings(part, more))
  const { known, found, error, again, busy } = usePreview(previewRequest(p.pipeline, part.spec), p.survey)
  const issues = (p.issues.length ? p.issues : found).filter((issue) => issue.severity !== 'note')
  const readAgain = (): void => {
    set(part) // discards the issues of the former files
    again()
  }
  const refused = issues.some((issue) => issue.severity === 'error')
  const hasRows = !!known?.stages[0]?.rows?.length
  return (
    <fieldset>
      <legend>{spec.name ? sourceName(spec) : texts.value.pipeline.table}</legend>
      <Problems list={issues} placed />
      {error && !issues.length && <Problem text={error.message} />}
      <ReadingFields part={part} set={set} open={refused} />
      <div class="pairs">
        <Input
          label={t.name}
          value={spec.table ?? ''}
          set={(table) => edit({ table: table || undefined })}
          attributes={{ placeholder: known?.table.split('.').at(-1) }}
        />
        <Picker
          label={t.complete}
          value={spec.complete ?? ''}
          set={(complete) => edit({ complete: complete || undefined })}
          options={Object.entries(t.deliveries)}
          hint={t.deliveryHints[spec.complete ?? '']}
        />
      </div>
      <Columns table={known} spec={spec} edit={edit} stale={busy || !!error} />
      {!hasRows && (known || !busy || spec.key) && <KeyInput value={spec.key} set={(key) => edit({ key })} />}
      <p>{spec.key ? t.withKey(spec.key.join(', ')) : t.withoutKey}</p>
      <div class="actions">
        <button type="button" class="small" onClick={readAgain}>
          {t.readAgain}
        </button>
        <span class="soft fine" role="status">
          {busy ? texts.value.pipeline.reading : error || refused ? '' : hasRows ? t.sampled : t.noRows}
        </span>
      </div>
    </fieldset>
  )
}

/** KeyInput names the key while there is no file to choose it from. It keeps a comma that was just typed. */
function KeyInput(p: { value?: string[]; set: (key?: string[]) => void }): JSX.Element {
  const [typed, setTyped] = useState('')
  return (
    <Input
      label={formTexts.value.table.keyColumns}
      value={namesOf(typed)?.join() === p.value?.join() ? typed : (p.value?.join(', ') ?? '')}
      set={(text) => {
        setTyped(text)
        p.set(namesOf(text))
      }}
    />
  )
}

interface ColumnsProps {
  table?: PreviewedTable
  spec: SourceSpec
  edit: (more: SourceSpec) => void
  /** stale means that the values were read with other settings. */
  stale: boolean
}

/** Columns has a line for each column, so that a wide file grows downwards. */
function Columns({ table, spec, edit, stale }: ColumnsProps): JSX.Element | null {
  const t = formTexts.value.table
  const columns = columnsOf(spec, table)
  const rows = table?.stages[0]?.rows ?? []
  const setKey = (name: string, on: boolean): void => {
    const key = on ? [...(spec.key ?? []), name] : spec.key?.filter((other) => other !== name)
    edit({ key: key?.length ? key : undefined })
  }
  if (!columns.length) return null
  return (
    <div class={stale ? 'scroll inferred stale' : 'scroll inferred'} role="region" aria-label={t.title} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {[texts.value.pipeline.column, t.key, t.type, ...rows.map((row) => t.row(row.number))].map((name) => (
              <th key={name} scope="col">
                {name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {columns.map(({ name, inferred, declared }) => (
            <tr key={name}>
              <th scope="row">{name}</th>
              <td>
                <input
                  type="checkbox"
                  aria-label={t.isKey(name)}
                  checked={spec.key?.includes(name) ?? false}
                  onChange={(e) => setKey(name, e.currentTarget.checked)}
                />
              </td>
              <td>
                <select
                  aria-label={t.typeOf(name)}
                  value={declared}
                  onChange={(e) => edit({ columns: withEntry(spec.columns, name, e.currentTarget.value) })}
                >
                  {[...new Set(['', ...types, declared])].map((type) => (
                    <option key={type} value={type}>
                      {type || (inferred ? t.inferred(inferred) : t.infer)}
                    </option>
                  ))}
                </select>
              </td>
              {rows.map((row) => {
                const cell = cellOf(row, name)
                return (
                  <td key={row.number} class={cell?.null ? 'sample soft' : 'sample'} title={cell?.text}>
                    {cell?.text}
                  </td>
                )
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}
