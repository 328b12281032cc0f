import { randomUUID } from "node:crypto";

// JSON.parse and JSON.stringify of Node.js 18 cannot see a number's digits, so they travel as text behind this mark.
const MARK = randomUUID();
const MARKED = new RegExp(`"${MARK}([^"]*)"`, "g");
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?/g;

/** JSON.parse that returns integers beyond 2^53 as bigint. */
export function parseJson(text: string): unknown {
  if (!/\d{16}/.test(text)) {
    return JSON.parse(text);
  }
  const marked = text.replace(TOKEN, (t) => (/^-?\d+$/.test(t) && !Number.isSafeInteger(+t) ? `"${MARK}${t}"` : t));
  return JSON.parse(marked, (_, v: unknown) =>
    typeof v === "string" && v.startsWith(MARK) ? BigInt(v.slice(MARK.length)) : v,
  );
}

/** JSON.stringify that writes a bigint as a number. */
export function writeJson(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch {
    return JSON.stringify(value, (_, v: unknown) => (typeof v === "bigint" ? `${MARK}${v}` : v)).replace(MARKED, "$1");
  }
}
