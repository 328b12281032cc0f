// The fields of a connector's form, made of the keys that its class declares.

import type { ComponentChildren, JSX, TargetedEvent } from 'preact'
import { useState } from 'preact/hooks'
import type { Config, ConfigInfo, ConfigInfos } from './api.ts'
import { mask } from './draft.ts'
import { revealed } from './secrets.tsx'
import { tableList, Tables } from './source.tsx'
import { texts } from './texts.ts'

/** nameField describes the field for the name of a new connector. */
export const nameField = (name: string): ConfigInfo => ({
  definition: {
    name: 'name',
    type: 'STRING',
    required: true,
    default_value: null,
    importance: 'HIGH',
    documentation: texts.value.nameHint,
    group: null,
    display_name: texts.value.name,
  },
  value: { name: 'name', value: name, recommended_values: [], errors: [], visible: true },
})

/** hidden settings are not in the form: others show them, or they are set by what was chosen. */
const hidden = new Set(['name', 'connector.class'])

interface FieldsProps {
  infos: ConfigInfos
  config: Config
  touched: ReadonlySet<string>
  allErrors: boolean
  change: (key: string, value: string) => void
}

export function Fields(p: FieldsProps): JSX.Element {
  const t = texts.value
  const fields = p.infos.configs.filter((info) => !hidden.has(info.value.name) && info.value.visible)
  // An empty field that nobody came to yet is no mistake.
  const early = (name: string): boolean => !p.allErrors && !(name in p.config) && !p.touched.has(name)
  const important = (info: ConfigInfo): boolean =>
    info.definition.required ||
    info.value.name === tableList ||
    info.value.name === 'topics' ||
    info.value.errors.length > 0 ||
    info.value.name in p.config ||
    (info.definition.importance === 'HIGH' && info.definition.group !== 'Common')
  // A field that the user has changed keeps its place. If it moved, it would lose the focus after one letter.
  const [above] = useState(() => new Map<string, boolean>())
  for (const info of fields) if (!p.touched.has(info.value.name)) above.set(info.value.name, important(info))
  const matters = (info: ConfigInfo): boolean => above.get(info.value.name) ?? true
  const rest = fields.filter((info) => !matters(info))
  const field = (info: ConfigInfo): JSX.Element => (
    <Field
      key={info.value.name}
      info={info}
      early={early(info.value.name)}
      value={p.config[info.value.name] ?? ''}
      change={p.change}
    >
      {info.value.name === tableList && <Tables config={p.config} pick={(list) => p.change(tableList, list)} />}
    </Field>
  )
  return (
    <>
      {fields.filter(matters).map(field)}
      <details>
        <summary>{t.allSettings(rest.length)}</summary>
        {[...new Set(rest.map((info) => info.definition.group ?? ''))].map((group) => (
          <fieldset key={group}>
            <legend lang={t.groups[group] ? undefined : 'en'}>{t.groups[group] ?? group}</legend>
            {rest.filter((info) => (info.definition.group ?? '') === group).map(field)}
          </fieldset>
        ))}
      </details>
    </>
  )
}

export function Field(p: {
  info: ConfigInfo
  early?: boolean
  value: string
  change: (key: string, value: string) => void
  children?: ComponentChildren
}): JSX.Element {
  const t = texts.value
  const { definition: d, value: v } = p.info
  const errors = p.early ? [] : v.errors
  const id = `field ${v.name}`
  const choices = d.type === 'BOOLEAN' ? ['true', 'false'] : v.recommended_values
  const secret = d.type === 'PASSWORD'
  // Other fields hide a secret only until the user edits it: nobody can type an address blindly.
  const [edited, setEdited] = useState(false)
  const masked = !edited && !revealed() && v.name !== 'name' && mask(v.name, p.value, d.group ? d.type : undefined) !== p.value
  const props = {
    id,
    value: p.value,
    'aria-invalid': errors.length > 0,
    'aria-describedby': `errors:${v.name} about:${v.name}`, // a list, so these ids have no spaces
    onInput: (e: TargetedEvent<HTMLInputElement | HTMLSelectElement>) => {
      setEdited(true)
      p.change(v.name, e.currentTarget.value)
    },
  }
  const isHidden = secret ? !revealed() && !p.value.startsWith('${') : masked
  return (
    <div class="field">
      <label for={id}>
        <code>{v.name}</code> {d.required && <span class="soft">{t.required}</span>}
      </label>
      {choices.length > 0 &&
      choices.length < 30 &&
      d.type !== 'LIST' &&
      (p.value === '' || choices.includes(p.value)) ? (
        <select {...props}>
          <option value="">{d.default_value ? t.default(d.default_value) : ''}</option>
          {choices.map((choice) => (
            <option key={choice}>{choice}</option>
          ))}
        </select>
      ) : (
        <input
          {...props}
          {...(isHidden ? { type: 'password' } : { type: 'text' })}
          autocomplete={secret || masked ? 'new-password' : 'off'} // or the browser enters the console's login
          spellcheck={false}
          placeholder={secret ? t.secretHint : d.default_value ? t.default(d.default_value) : ''}
        />
      )}
      <div id={`errors:${v.name}`} class="errors">
        {errors.map((error) => (
          <p key={error} class="cause" lang="en">
            {error.replace(`Invalid value for configuration ${v.name}: `, '')}
          </p>
        ))}
      </div>
      <p id={`about:${v.name}`} class="soft" lang={v.name === 'name' ? undefined : 'en'}>
        {d.documentation}
      </p>
      {p.children}
    </div>
  )
}
