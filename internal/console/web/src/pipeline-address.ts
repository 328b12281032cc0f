// The URLs of files and mail as the fields of a form. Nothing here touches the page.

import type { SourceSpec } from './api-pipelines.ts'

/** hidden stands for a secret in a stored spec. The node puts the secret back if its value is unchanged. */
export const hidden = '[hidden]'

export const reference = /\$\{[a-zA-Z]\w*:[^}]*\}/g

/** Address has the decoded parts of a URL. The host of S3 is the bucket, and only a local path begins with a slash. */
export interface Address {
  scheme: string
  user: string
  password: string
  host: string
  port: string
  path: string
  /** params are the parameters that have fields of their own. options has all others, as they were written. */
  params: Record<string, string>
  options: string
}

const mailParams = ['to', 'cc', 'from', 'subject', 'security']
const ownParams: Record<string, string[]> = {
  file: ['format'],
  s3: ['format', 'region', 'store.url'],
  smtp: mailParams,
  smtps: mailParams,
}

export const isMail = (address?: Address): boolean => address?.scheme === 'smtp' || address?.scheme === 'smtps'
export const isFiles = (address?: Address): boolean => address?.scheme === 'file' || address?.scheme === 's3'

export function emptyAddress(scheme: string): Address {
  return { scheme, user: '', password: '', host: '', port: '', path: '', params: {}, options: '' }
}

const outsideReferences = (text: string, change: (piece: string) => string): string =>
  text
    .split(new RegExp(`(${reference.source})`))
    .map((piece, i) => (i % 2 ? piece : change(piece)))
    .join('')

/** escape encodes only the given delimiters, so that the pipeline's definition stays readable. */
const escape = (text: string, delimiters: RegExp): string =>
  outsideReferences(text, (piece) => piece.replace(delimiters, encodeURIComponent))

const unescape = (text: string): string =>
  outsideReferences(text, (piece) => {
    try {
      return decodeURIComponent(piece)
    } catch {
      return piece // the node also keeps a text with a bare percent sign
    }
  })

/** formatAddress returns the URL. It omits the fields that the scheme does not have. */
export function formatAddress(a: Address): string {
  const params = (ownParams[a.scheme] ?? []).flatMap((name) => {
    const value = a.params[name]?.trim()
    return value ? [`${name}=${escape(value, isMail(a) ? /[%&#]/g : /[%&#@]/g)}`] : []
  })
  const query = [...params, a.options.trim().replace(/^\?/, '')].filter(Boolean).join('&')
  const rest = `/${escape(a.path.trim().replace(/^\//, ''), /[%?#@]/g)}${query && `?${query}`}`
  if (a.scheme === 'file') return `file://${rest}`
  const [user, password] = [a.user.trim(), a.password].map((text) => escape(text, /[%:/?#@&\s]/g))
  const login = user || password ? `${user}${password && `:${password}`}@` : ''
  const host = a.host.trim().replace(/^[\da-f]*(:[\da-f.]*){2,}$/i, '[$&]')
  return `${a.scheme}://${login}${host}${a.port.trim() && `:${a.port.trim()}`}${rest}`
}

function splitPair(pair: string): [name: string, value: string] {
  const [name = '', ...value] = pair.split('=')
  return [name, unescape(value.join('='))]
}

const urlForm = /^(\w+):\/\/(?:([^:/?]*)(?::([^/?]*))?@)?(\[[^\]]*\]|[^:/?]*)(?::([^/?]*))?(?:\/([^?]*))?(?:\?(.*))?$/d

/** parseAddress splits the URL of files or mail. It returns undefined for any other text. */
export function parseAddress(url = ''): Address | undefined {
  const masked = url.replace(reference, (text) => 'x'.repeat(text.length))
  const parts = urlForm.exec(masked)?.indices?.map((at) => (at ? url.slice(...at) : '')) ?? []
  const [, scheme = '', user = '', password = '', host = '', port = '', path = '', query = ''] = parts
  const own = ownParams[scheme]
  if (!own) return undefined
  const pairs = query.split('&')
  const isOwn = (pair: string): boolean => own.includes(splitPair(pair)[0])
  return {
    scheme,
    user: unescape(user),
    password: unescape(password),
    host,
    port,
    path: (scheme === 'file' ? '/' : '') + unescape(path),
    params: Object.fromEntries(pairs.filter(isOwn).map(splitPair)),
    options: pairs.filter((pair) => !isOwn(pair)).join('&'),
  }
}

/** withEntry sets an entry, or removes it for an empty value. A spec has no empty maps. */
export function withEntry(map: Record<string, string> | undefined, key: string, value: string): typeof map {
  const next = { ...map, [key]: value }
  if (!value) delete next[key]
  return Object.keys(next).length ? next : undefined
}

/** readingKeys are the keys of a file source's config that have fields. */
export const readingKeys = [
  'csv.separator',
  'file.encoding',
  'record.decimal',
  'record.date.order',
  'csv.skip.lines',
  'csv.columns',
  'xlsx.sheet',
  'file.order',
] as const

/**
 * liftSettings moves settings such as table.key from the URL's options and the config to the places that the form
 * edits, because they would override those. It returns the other options, and does not change the spec's URL.
 */
export function liftSettings(source: SourceSpec, options: string): { spec: SourceSpec; options: string } {
  const spec = { ...source }
  const liftTableKey = (key: string, value: string): boolean => {
    const column = /^table\.columns\.(.+)/.exec(key)?.[1]
    if (column) spec.columns = withEntry(spec.columns, column, value)
    else if (key === 'table.key') spec.key = namesOf(value)
    else if (key === 'table.name') spec.table = value
    else if (key === 'table.complete') spec.complete = value
    else return false
    return true
  }
  const others: string[] = []
  for (const pair of options.split('&')) {
    const [key, value] = splitPair(pair)
    if (readingKeys.some((known) => known === key)) spec.config = { [key]: value, ...spec.config }
    else if (!liftTableKey(key, value)) others.push(pair)
  }
  for (const [key, value] of Object.entries(source.config ?? {})) {
    if (liftTableKey(key, value)) spec.config = withEntry(spec.config, key, '')
  }
  return { spec, options: others.join('&') }
}

/** namesOf splits a list with commas. It returns undefined for an empty one. */
export function namesOf(text: string): string[] | undefined {
  const names = text.split(',').flatMap((name) => name.trim() || [])
  return names.length ? names : undefined
}
