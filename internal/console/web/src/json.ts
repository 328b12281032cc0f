// JSON whose numbers keep their digits. JavaScript rounds integers beyond 2^53, and long decimals.

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown }

/**
 * parseExactly is JSON.parse, except that a number which would change becomes an object that JSON.stringify writes as
 * it was. Browsers without JSON.rawJSON round such numbers.
 */
export const parseExactly = (text: string): unknown =>
  JSON.parse(text, (_, value: unknown, context?: { source?: string }) =>
    typeof value === 'number' && rawJSON && context?.source && context.source !== String(value)
      ? rawJSON(context.source)
      : value,
  )

/** pretty indents JSON and changes nothing else. It returns any other text as it is. */
export function pretty(text: string): string {
  try {
    JSON.parse(text)
  } catch {
    return text
  }
  let depth = 0
  const line = (): string => `\n${'  '.repeat(depth)}`
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[[\]{},:]|\s+/g, (token) => {
    if (token === '{' || token === '[') depth++
    if (token === '}' || token === ']') depth--
    if (token === '{' || token === '[' || token === ',') return token + line()
    if (token === '}' || token === ']') return line() + token
    return token === ':' ? ': ' : token.trim()
  })
}
