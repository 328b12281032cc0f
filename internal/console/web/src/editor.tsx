// Create and edit connectors: a form made of the class's own settings, and the same config as JSON beside it.

import type { JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { Missing, Omitted, useAddress, useMissing } from './address.tsx'
import { ask, connectorPath, formOf, get, own, type Class, type Config, type ConfigInfos } from './api.ts'
import { ClassCards } from './classes.tsx'
import { Diff } from './diff.tsx'
import { changes, patched, patchOf, share } from './draft.ts'
import { Field, Fields, nameField } from './form.tsx'
import { parseExactly } from './json.ts'
import { me } from './live.ts'
import { Answered, attempt, Problem, question, useAnswer } from './parts.tsx'
import { go, route, to } from './route.ts'
import { Reveal, shownChanges, shownConfig, unmasked } from './secrets.tsx'
import { Events } from './source.tsx'
import { texts } from './texts.ts'

/** parseProperties reads the lines of a .properties file, as connect-standalone has them. */
function parseProperties(text: string): Config {
  const config: Config = {}
  for (const line of text.replace(/\\\r?\n[ \t]*/g, '').split(/\r?\n/)) {
    if (/^\s*([#!]|$)/.test(line)) continue
    const [, key, value] = /^\s*((?:\\.|[^\s=:\\])+)\s*[=:\s]\s*(.*)$/.exec(line) ?? []
    if (key === undefined || value === undefined) throw new Error(line)
    config[key.replace(/\\(.)/g, '$1')] = value
      .trimEnd()
      .replace(/\\(.)/g, (_, c: string) => ({ n: '\n', t: '\t', r: '\r' })[c] ?? c)
  }
  return config
}

/**
 * parseConfig reads a config as people paste it: JSON, flat or with name and config as POST /connectors wants it, or
 * lines of a .properties file.
 */
export function parseConfig(text: string): Config {
  if (!/^\s*[[{"]/.test(text)) return parseProperties(text)
  const given = parseExactly(text)
  if (typeof given !== 'object' || given === null || Array.isArray(given)) throw new Error('{…}')
  const { name, config } = given as { name?: unknown; config?: unknown }
  const inner =
    typeof config === 'object' && config !== null ? { ...(typeof name === 'string' ? { name } : {}), ...config } : given
  return Object.fromEntries(
    Object.entries(inner).map(([key, value]) => [key, typeof value === 'string' ? value : JSON.stringify(value)]),
  )
}

/** pasted hands a pasted config to the editor. It may have secrets, so it cannot travel in the address. */
let pasted: Config | undefined

export function New(): JSX.Element {
  const t = texts.value
  const { path, visit } = route.value
  const chosen = path[1]
  const classes = useAnswer(() => get<Class[]>(`${own}/classes`), '')
  const start = (config: Config): void => {
    pasted = config
    go(['new', config['connector.class'] ?? ''])
  }
  if (me.value.role !== 'admin') {
    return (
      <>
        <h1>{t.newConnector}</h1>
        <p class="notice">{t.mayRead}</p>
      </>
    )
  }
  if (chosen) {
    const source = classes.answer?.some((c) => c.kind === 'source' && [c.class, ...c.aliases].includes(chosen))
    return <Editor key={visit} old={{ 'connector.class': chosen }} created source={source} done={() => undefined} />
  }
  return (
    <>
      <h1>{t.chooseClass}</h1>
      <Paste take={start} />
      <Answered of={classes}>{(list) => <ClassCards classes={list} />}</Answered>
    </>
  )
}

function Paste({ take }: { take: (config: Config) => void }): JSX.Element {
  const t = texts.value
  const [error, fail] = useState('')
  const read = (text: string): void => {
    fail('')
    if (text.trim() === '') return
    try {
      const config = parseConfig(text)
      if (config['connector.class']) take(config)
      else fail(t.noClass)
    } catch (reason) {
      fail(t.jsonBad((reason as Error).message))
    }
  }
  return (
    <details class="paste">
      <summary>{t.haveConfig}</summary>
      <label>
        {t.jsonHint}
        <textarea rows={5} spellcheck={false} onInput={(e) => read(e.currentTarget.value)} />
      </label>
      <label>
        {t.openFile}{' '}
        <input
          type="file"
          accept=".json,.properties"
          onChange={(e) => void e.currentTarget.files?.[0]?.text().then(read, (reason: Error) => fail(reason.message))}
        />
      </label>
      {error && (
        <p class="cause" role="alert">
          {error}
        </p>
      )}
    </details>
  )
}

interface EditorProps {
  old: Config
  /** created: there is no such connector yet. */
  created?: boolean
  /** source: its first events can be shown. */
  source?: boolean
  done: () => void
}

/** Origin says where the first config of an editor is from. A damaged address has a draft that cannot be read. */
type Origin = 'stored' | 'pasted' | 'address' | 'damaged'

function firstConfig(old: Config): { config: Config; origin: Origin } {
  const config = pasted
  pasted = undefined
  if (config && config['connector.class'] === old['connector.class']) return { config, origin: 'pasted' }
  const draft = patched(old, route.value.query.get('draft') ?? '')
  if (!draft) return { config: old, origin: 'damaged' }
  return { config: draft, origin: changes(old, draft).length > 0 ? 'address' : 'stored' }
}

interface Checked {
  infos?: ConfigInfos
  error?: string
  of?: Config
  /** online: the node has also logged in to the config's servers. */
  online?: boolean
}

/** validate has the node check a config. Only an online check logs in to servers and starts functions. */
async function validate(config: Config, online: boolean, signal?: AbortSignal): Promise<Checked> {
  const kind = encodeURIComponent(config['connector.class'] ?? '')
  const path = online ? `/connector-plugins/${kind}/config/validate` : `${own}/classes/${kind}/validate`
  const given = { ...config, name: config['name'] || 'new' } // a missing name is said at its field
  try {
    return { infos: await ask<ConfigInfos>('PUT', path, given, signal), of: config, online }
  } catch (error) {
    return { error: (error as Error).message, of: config, online }
  }
}

/**
 * useCheck validates a config offline a moment after its last change, if automatic. Half a password must never
 * reach a database, which may lock the account. checkOnline resolves to true if the config is valid and still current.
 */
function useCheck(config: Config, automatic: boolean): { checked: Checked; checkOnline: () => Promise<boolean> } {
  const [checked, set] = useState<Checked>({})
  const current = useRef(config)
  current.current = config
  const take = (next: Checked): void =>
    set((was) => (was.of === next.of && was.online && !next.online ? was : { infos: was.infos, ...next }))
  useEffect(() => {
    if (!automatic) return undefined
    const outdated = new AbortController()
    const { signal } = outdated
    const timer = setTimeout(() => void validate(config, false, signal).then((c) => signal.aborted || take(c)), 400)
    return () => {
      outdated.abort()
      clearTimeout(timer)
    }
  }, [config, automatic])
  const checkOnline = async (): Promise<boolean> => {
    const result = await validate(config, true)
    if (current.current !== config) return false
    take(result)
    return result.infos?.error_count === 0
  }
  return { checked, checkOnline }
}

export function Editor({ old, created, source, done }: EditorProps): JSX.Element {
  const t = texts.value
  const [first] = useState(() => firstConfig(old))
  const [config, set] = useState(first.config)
  // An online check connects to servers with the node's secrets, and starts functions. Anybody can write a link, so its
  // draft cannot be checked until the user has seen it and agreed.
  const [unconfirmed, setUnconfirmed] = useState(first.origin === 'address')
  const [json, write] = useState<string>()
  const [jsonError, failJSON] = useState('')
  const [touched, touch] = useState<ReadonlySet<string>>(new Set())
  const [asked, setAsked] = useState(first.origin === 'pasted') // for all problems, also of untouched fields
  const [busy, work] = useState(false)
  const name = config['name'] ?? ''
  const kind = config['connector.class'] ?? ''
  const form = useAnswer(() => formOf(kind), kind)
  const checks = !unconfirmed && (config !== first.config || asked)
  const { checked, checkOnline } = useCheck(config, checks)
  const infos = checked.infos?.name === kind ? checked.infos : form.answer

  const differ = changes(old, config)
  const { kept, omitted } = share(differ, infos)
  const missing = useMissing(differ)
  const draft = kept.length > 0 ? JSON.stringify(patchOf(kept)) : ''
  const handlers = useAddress(infos && checks ? { draft, omitted: [...omitted, ...missing].join() } : undefined)

  const acceptDraft = (): void => {
    setUnconfirmed(false)
    setAsked(true)
  }
  const checkNow = async (): Promise<boolean> => {
    setAsked(true)
    work(true)
    const good = await checkOnline()
    work(false)
    return good
  }
  const change = (key: string, value: string): void => {
    const next = { ...config }
    if (value === '') delete next[key]
    else next[key] = value
    write(undefined)
    failJSON('')
    touch(new Set([...touched, key]))
    set(next)
  }
  const typed = (text: string): void => {
    write(text)
    try {
      set(unmasked(parseConfig(text), [config, first.config], infos))
      failJSON('')
    } catch (reason) {
      failJSON(t.jsonBad((reason as Error).message))
    }
  }
  const fresh = checks && checked.of === config
  const valid = fresh && !checked.error && checked.infos?.error_count === 0
  const wrongName = name === '' ? t.noName : !created && name !== old['name'] ? t.nameStays : ''
  const ready = valid && !wrongName && !jsonError && differ.length > 0 && !busy
  const status = (): string => {
    if (!checks || jsonError) return ''
    if (!fresh || busy) return t.checking
    if (checked.error) return t.notChecked
    if (!valid) return t.problems(checked.infos?.error_count ?? 0)
    return wrongName || (differ.length === 0 ? t.noChange : checked.online ? t.problems(0) : t.validOffline)
  }
  const review = (): void =>
    void (question.value = {
      title: t.reviewTitle,
      text: t.reviewText,
      action: t.applyIt,
      detail: <Diff changes={shownChanges(differ, infos)} />,
      run: async () => {
        // Only the reviewed keys change, so that a colleague's change since the page was opened stays.
        await ask('PATCH', connectorPath(name, '/config'), patchOf(differ))
        done()
      },
    })
  const create = async (): Promise<void> => {
    const { visit } = route.value
    work(true)
    const made = await attempt(() => ask('POST', '/connectors', { name, config }))
    work(false)
    if (made && route.value.visit === visit) go(['connectors', name])
  }
  const error = checked.error ?? form.error?.message
  return (
    <form
      class="editor"
      {...handlers}
      onSubmit={(e) => {
        e.preventDefault()
        const { visit } = route.value
        void checkNow().then((good) => good && route.value.visit === visit && (created ? create() : review()))
      }}
    >
      {created && (
        <header class="title">
          <h1>{kind || t.newConnector}</h1>
          <a class="button" href={to(['new'])}>
            {t.otherClass}
          </a>
        </header>
      )}
      {first.origin === 'damaged' && !checks && <p class="notice">{t.draftDamaged}</p>}
      {unconfirmed && (
        <div class="notice draft">
          <p>{t.draftFromAddress}</p>
          <Diff changes={differ.map((c, i) => ({ ...c, old: shownChanges(differ, infos)[i]?.old ?? null }))} />
          <button type="button" onClick={acceptDraft}>
            {t.useDraft}
          </button>
        </div>
      )}
      <Missing keys={missing} />
      {error && <Problem text={error} />}
      <div class="sides">
        <div>
          {created && <Field info={nameField(name)} value={name} change={change} />}
          {infos && <Fields infos={infos} config={config} touched={touched} allErrors={asked} change={change} />}
          {!infos && !error && <p class="soft">{t.loading}</p>}
        </div>
        <div>
          <label class="json">
            {t.json}
            <textarea
              spellcheck={false}
              value={json ?? JSON.stringify(shownConfig(config, infos), null, 2)}
              onInput={(e) => typed(e.currentTarget.value)}
              onBlur={() => jsonError || write(undefined)} // hides the secrets that were typed or pasted
            />
            {jsonError && <span class="cause">{jsonError}</span>}
          </label>
          {infos && <Omitted keys={omitted} />}
        </div>
      </div>
      {source && <Events config={config} ready={valid} />}
      <div class="actions bar">
        <button class="primary" disabled={!ready}>
          {created ? t.createIt : t.saveConfig}
        </button>
        <button type="button" disabled={unconfirmed || busy} onClick={() => void checkNow()}>
          {t.check}
        </button>
        <Reveal config={config} form={infos} />
        {!created && (
          <button type="button" onClick={done}>
            {t.cancel}
          </button>
        )}
        <span class="soft" role="status">
          {status()}
        </span>
      </div>
    </form>
  )
}

/** NewLink leads to the creation of a connector. */
export const NewLink = (): JSX.Element => (
  <a class="button" href={to(['new'])}>
    {texts.value.newConnector}
  </a>
)
