// The fields for a pipeline's steps.

import type { JSX } from 'preact'
import type { StepSpec } from './api-pipelines.ts'
import { literal } from './patterns.ts'
import { specOf, targetName, type Step } from './pipeline-draft.ts'
import { replaced, selectedTables, type Form } from './pipeline-fields.tsx'
import { FunctionPicker } from './pipeline-function-picker.tsx'
import { choices, Code, ConfigFields, issuesUnder, Picker, TablesPicker } from './pipeline-inputs.tsx'
import { kindOf, Problems, stepText } from './pipeline-parts.tsx'
import { StepPreview } from './pipeline-preview.tsx'
import { ProtectFields } from './pipeline-protect.tsx'
import { texts } from './texts.ts'

const blanks = {
  mask: { action: 'mask', spec: {} },
  omit: { action: 'omit', spec: {} },
  mapping: { spec: { mapping: '' } },
  function: { spec: { function: '' } },
} satisfies Record<string, Step>

export function StepFields(form: Form): JSX.Element {
  const t = texts.value.pipeline
  const { draft, change } = form
  return (
    <>
      <Problems list={form.issues.filter((issue) => issue.path.endsWith('steps'))} placed />
      <Steps form={form} list={draft.steps} set={(steps) => change({ steps })} />
      <ProtectFields {...form} />
      {draft.targets.map(
        (part, i) =>
          (draft.targets.length > 1 || part.steps.length > 0) && (
            <details key={i} class="own" open={part.steps.length > 0}>
              <summary>{t.stepsOf(targetName(part.spec))}</summary>
              <Steps
                form={form}
                target={i}
                list={part.steps}
                set={(steps) => change({ targets: replaced(draft.targets, i, { ...part, steps }) })}
              />
            </details>
          ),
      )}
    </>
  )
}

interface ListProps {
  form: Form
  /** target is the index of the target that has these steps. The pipeline's own steps have none. */
  target?: number
  list: Step[]
  set: (list: Step[]) => void
}

function Steps(p: ListProps): JSX.Element {
  const names = selectedTables(p.form)
  const add = (step: Step): void =>
    p.set([...p.list, step.action && names.length === 1 ? { ...step, spec: { tables: names.map(literal) } } : step])
  return (
    <>
      {p.list.map((step, i) => (
        <OneStep key={`${i} of ${p.list.length}`} {...p} step={step} index={i} />
      ))}
      <div class="actions">
        {Object.entries(blanks).map(([kind, blank]) => (
          <button key={kind} type="button" onClick={() => add(blank)}>
            {texts.value.pipeline.stepKinds[kind]}
          </button>
        ))}
      </div>
    </>
  )
}

function OneStep({ form, target, list, set, step, index }: ListProps & { step: Step; index: number }): JSX.Element {
  const t = texts.value.pipeline
  const { spec, action } = step
  const kind = action ?? kindOf(spec)
  const edit = (more: StepSpec, column = step.column): void =>
    set(replaced(list, index, { ...step, column, spec: { ...spec, ...more } }))
  const path = `${target === undefined ? '' : `targets[${target}].`}steps[${index}]`
  const { at, rest } = issuesUnder(form.issues, path, kind === 'mapping' ? ['mapping'] : [])
  const names = selectedTables(form)
  const table = form.tables.find((x) => literal(x.table) === spec.tables?.[0])
  const earlier = list[index - 1]
  return (
    <fieldset>
      <legend>{`${index + 1}. ${t.stepKinds[kind]}`}</legend>
      <Problems list={rest} placed />
      {kind === 'mapping' && (
        <Code
          label={t.expression}
          hint={t.expressionHint}
          value={spec.mapping ?? ''}
          set={(mapping) => edit({ mapping })}
          issues={at('mapping')}
          required
        />
      )}
      {(spec.join ?? spec.sum) && <code>{stepText(spec)}</code>}
      {kind === 'function' && <FunctionPicker value={spec.function ?? ''} set={(name) => edit({ function: name })} />}
      <div class="pairs">
        {action && (
          <>
            <Picker
              label={t.table}
              value={table?.table ?? ''}
              options={choices(t.choose, names)}
              set={(name) => edit({ tables: [literal(name)] }, '')}
              required
            />
            <Picker
              label={t.column}
              value={step.column ?? ''}
              options={choices(t.choose, table?.value_columns)}
              set={(column) => edit({}, column)}
              required
            />
          </>
        )}
        {(kind === 'mapping' || kind === 'function') && (
          <Picker
            label={t.onError}
            value={spec.on_error === 'suspend-row' ? 'suspend-row' : 'suspend-table'}
            options={Object.entries(t.errorPolicies)}
            set={(on_error) => edit({ on_error })}
          />
        )}
        {kind === 'function' && target === undefined && (
          <Picker
            label={t.onSlow}
            value={spec.on_slow ?? ''}
            options={Object.entries(t.slowPolicies)}
            set={(policy) => edit({ on_slow: policy || undefined })}
          />
        )}
      </div>
      <ConfigFields stored={step.stored?.config} config={spec.config} set={(config) => edit({ config })} />
      {!action && !spec.join && !spec.sum && (
        <TablesPicker names={names} value={spec.tables} set={(tables) => edit({ tables })} />
      )}
      <StepPreview spec={specOf(form.draft)} target={target} index={index} tables={names}>
        {earlier && (
          <button
            type="button"
            class="small"
            onClick={() => set(replaced(replaced(list, index, earlier), index - 1, step))}
          >
            {t.moveUp}
          </button>
        )}
        <button type="button" class="small" onClick={() => set(list.filter((_, i) => i !== index))}>
          {t.removeStep}
        </button>
      </StepPreview>
    </fieldset>
  )
}
