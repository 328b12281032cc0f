// The fields for files and for mail.

import type { JSX } from 'preact'
import { useRef } from 'preact/hooks'
import { hidden, readingKeys, withEntry, type Address } from './pipeline-address.ts'
import { settingsOf, withAddress, withSettings, type Part } from './pipeline-draft.ts'
import { Input, Picker, Secret, type Field } from './pipeline-inputs.tsx'
import { formTexts } from './texts-form.ts'
import { texts } from './texts.ts'

export interface PartProps {
  part: Part
  set: (part: Part) => void
}

type Props = PartProps & { address: Address }
type Binding = Pick<Field, 'value' | 'set'>

/** bind connects controls with the parts and the parameters of an address. */
function bind({ part, set, address }: Props) {
  const edit = (more: Partial<Address>): void => set(withAddress(part, { ...address, ...more }))
  return {
    edit,
    field: (key: Exclude<keyof Address, 'params'>): Binding => ({
      value: address[key],
      set: (value) => edit({ [key]: value }),
    }),
    param: (name: string): Binding => ({
      value: address.params[name] ?? '',
      set: (value) => edit({ params: { ...address.params, [name]: value } }),
    }),
  }
}

/** Password asks again after a change of the URL, because the node never sends a stored secret to another one. */
export function Password({ part: { spec, stored }, ...field }: Field & { part: Part }): JSX.Element {
  const t = texts.value.pipeline
  const again = field.value === hidden && spec.url !== stored?.url
  return (
    <Secret
      {...field}
      hint={again ? t.passwordAgain : t.passwordHint}
      stored={stored?.url?.includes(`:${hidden}@`) ?? false}
      required={again}
    />
  )
}

const formats = { parquet: 'Parquet', csv: 'CSV', jsonl: 'JSON lines', avro: 'Avro' }
const pathExamples = { source: 'exports/orders-*.csv', target: 'lake' }

export function FileFields(p: Props & { role: 'source' | 'target' }): JSX.Element {
  const t = formTexts.value.files
  const { field, param } = bind(p)
  const local = p.address.scheme === 'file'
  const format = param('format')
  return (
    <div class="pairs">
      <Picker label={t.place} {...field('scheme')} options={Object.entries(t.places)} />
      {!local && <Input label={t.bucket} {...field('host')} attributes={{ required: true }} />}
      <Input
        label={t.paths[p.role]}
        {...field('path')}
        hint={t.pathHints[p.role]}
        attributes={{
          required: local,
          pattern: local ? '\\s*/.+' : '.*',
          title: local ? t.absolute : '',
          placeholder: (local ? '/srv/' : '') + pathExamples[p.role],
        }}
      />
      {p.role === 'source' ? (
        <Picker label={t.format} {...format} options={Object.entries({ '': t.byEnding, ...formats, xlsx: 'Excel' })} />
      ) : (
        <Picker label={t.format} {...format} value={format.value || 'parquet'} options={Object.entries(formats)} />
      )}
      {!local && (
        <>
          <Input label={t.accessKey} {...field('user')} hint={t.accessKeyHint} />
          <Password label={t.secretKey} {...field('password')} part={p.part} />
          <Input label={t.store} {...param('store.url')} hint={t.storeHint} />
          <Input label={t.region} {...param('region')} />
        </>
      )}
      <Input label={formTexts.value.options} {...field('options')} hint={formTexts.value.optionsHint} />
    </div>
  )
}

/** ReadingFields override what a file source detects. */
export function ReadingFields({ part, set, open }: PartProps & { open: boolean }): JSX.Element {
  const t = formTexts.value.reading
  const { config } = settingsOf(part)
  const opened = useRef(false) // only the user closes the fields
  opened.current ||= open
  return (
    <details open={opened.current}>
      <summary>{t.title}</summary>
      <div class="pairs reading">
        {readingKeys.map((key) => {
          const options = t.options[key]
          const field = {
            label: t.labels[key],
            hint: key, // the node's messages name the key
            value: config?.[key] ?? '',
            set: (value: string) => set(withSettings(part, { config: withEntry(config, key, value) })),
          }
          return options ? (
            <Picker key={key} {...field} options={Object.entries({ '': t.detect, ...options })} />
          ) : (
            <Input key={key} {...field} attributes={{ placeholder: t.examples[key] }} />
          )
        })}
      </div>
    </details>
  )
}

const mailPorts: Record<string, string> = { starttls: '587', tls: '465', none: '25' }

export function MailFields(p: Props): JSX.Element {
  const t = formTexts.value.mail
  const { server } = texts.value.pipeline
  const { edit, field, param } = bind(p)
  const { scheme, params, user } = p.address
  const security = params['security'] || (scheme === 'smtps' ? 'tls' : 'starttls')
  const setSecurity = (next: string): void =>
    edit({ scheme: next === 'tls' ? 'smtps' : 'smtp', params: { ...params, security: next === 'none' ? next : '' } })
  return (
    <div class="pairs">
      <Input label={t.host} {...field('host')} attributes={{ required: true, placeholder: 'smtp.example.com' }} />
      <Input
        label={server.port}
        {...field('port')}
        attributes={{ placeholder: mailPorts[security], inputMode: 'numeric' }}
      />
      <Input label={server.user} {...field('user')} />
      <Password label={server.password} {...field('password')} part={p.part} />
      <Picker label={t.security} value={security} set={setSecurity} options={Object.entries(t.securities)} />
      <Input
        label={t.from}
        {...param('from')}
        attributes={{ placeholder: user.includes('@') ? user : 'millrace@localhost' }}
      />
      <Input label={t.to} {...param('to')} hint={t.toHint} attributes={{ required: !p.part.stored }} />
      <Input label={t.cc} {...param('cc')} />
      <Input label={t.subject} {...param('subject')} attributes={{ placeholder: '{{table}}: {{op}}' }} />
      <Input label={formTexts.value.options} {...field('options')} hint={formTexts.value.optionsHint} />
    </div>
  )
}
