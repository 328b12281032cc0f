import { inspect } from "node:util";

import { type Call, WatchedCall } from "./lanes.js";
import { Record, RetryError } from "./record.js";

/** A setting of the function, given in the pipeline as function.config.<name>. */
export interface Setting<T = unknown> {
  doc?: string;
  required?: boolean;
  default?: string;
  secret?: boolean;
  /** Reads the text; what it throws refuses the setting with that reason. Without it a setting is text. */
  parse?: (text: string) => T;
}

export interface Settings {
  [name: string]: Setting;
}

type Value<S extends Setting> = S extends { parse: (text: string) => infer T } ? T : string;

/** What the handler sees of the settings: read, defaults filled in; undefined only where a setting is neither required nor has a default. */
export type Config<S extends Settings> = {
  readonly [K in keyof S]: S[K] extends { required: true } | { default: string } ? Value<S[K]> : Value<S[K]> | undefined;
};

/** The handler's result that leaves out only this change. The copies keep the row, whereas null removes it. */
export const IGNORE: unique symbol = Symbol.for("millrace.ignore");

/** What becomes of a record: null drops it. */
export type Outcome = Record | readonly Record[] | typeof IGNORE | null;

export interface Definition<S extends Settings> {
  name: string;
  version: string;
  description?: string;
  config?: S & Settings;
  /** Called with the settings before the first record. What it throws refuses them, and the task fails with it. */
  init?: (config: Config<S>) => void | Promise<void>;
  /** The number of keys that an async handler processes at the same time. The default is 1. */
  concurrency?: number;
  handle: (record: Record, config: Config<S>, call: Call) => Outcome | Promise<Outcome>;
}

/** A function. Tests call `handle` as it is, with what `configure` makes of settings. */
export interface Function<S extends Settings = Settings> extends Definition<S> {
  handle: (record: Record, config: Config<S>, call?: Call) => Outcome | Promise<Outcome>;
  /** Reads settings as the pipeline gives them. It throws with all that is wrong with them. */
  configure(given?: { [name: string]: string }): Promise<Config<S>>;
}

/** Makes a function of a handler. */
export function defineFunction<S extends Settings = {}>(definition: Definition<S>): Function<S> {
  return { ...definition, ...configurable(definition), handle: withDefaultCall(definition.handle) };
}

/** Returns a handler that tests can call without its third argument. */
export function withDefaultCall<I, C, R>(
  handle: (input: I, config: C, call: Call) => R,
): (input: I, config: C, call?: Call) => R {
  return function (this: unknown, input, config, call = new WatchedCall()) {
    return handle.call(this, input, config, call);
  };
}

/** Returns the method that reads a function's settings. */
export function configurable<S extends Settings>(
  definition: Omit<Definition<S>, "handle">,
): Pick<Function<S>, "configure"> {
  return {
    async configure(given = {}) {
      const config = read(definition.config ?? {}, given) as Config<S>;
      await definition.init?.(config);
      return config;
    },
  };
}

function read(settings: Settings, given: { [name: string]: string }): { [name: string]: unknown } {
  const config: { [name: string]: unknown } = {};
  const problems: string[] = [];
  for (const [name, s] of Object.entries(settings)) {
    const text = given[name] ?? s.default;
    if (text === undefined) {
      if (s.required) {
        problems.push(`${name} is required`);
      }
      continue;
    }
    try {
      config[name] = s.parse ? s.parse(text) : text;
    } catch (e) {
      problems.push(s.secret ? `${name} is invalid` : `${name} is ${JSON.stringify(text)}: ${reason(e)}`); // the reason may repeat the secret
    }
  }
  for (const name of Object.keys(given)) {
    if (!(name in settings)) {
      problems.push(`there is no setting ${name}`);
    }
  }
  if (problems.length > 0) {
    throw new TypeError(problems.join("; "));
  }
  return config;
}

/** What happened to one record. */
export type Handled = { records: readonly Record[]; ignore?: boolean } | Failure;

/** Why a handler has failed. */
export interface Failure {
  reason: string;
  retriable: boolean;
  retryAfterMs?: bigint;
  trace?: string;
}

/** Runs the handler on a record. What it throws is that record's failure only. */
export async function one<S extends Settings>(
  f: Function<S>,
  config: Config<S>,
  record: Record,
  call: Call,
): Promise<Handled> {
  try {
    const out: unknown = await f.handle(record, config, call);
    if (out === null || out === IGNORE) {
      return { records: [], ignore: out === IGNORE };
    }
    const records: unknown[] = Array.isArray(out) ? out : [out];
    if (!records.every((r) => r instanceof Record)) {
      // A handler in JavaScript that forgets its return must lose nothing.
      return { reason: `the handler returned ${out === undefined ? "nothing (null drops a record)" : "a value that is not a record"}`, retriable: false };
    }
    return { records };
  } catch (e) {
    return failure(e, false, record.key?.length ? `the record with the key ${record.key.toString()}` : "");
  }
}

/** Describes what a handler has thrown, and prints it unless `quiet` is set. `subject` names the handler's input. */
export function failure(e: unknown, quiet = false, subject = ""): Failure {
  if (!quiet && subject) {
    // The worker logs indented lines as one entry.
    console.error("%s", `The handler has failed on ${subject}:\n${inspect(e).replace(/^/gm, "    ")}`);
  } else if (!quiet) {
    console.error(e);
  }
  const retriable = e instanceof RetryError;
  const wait = retriable ? Math.ceil(Number(e.retryAfterMs)) : 0;
  const retryAfterMs = BigInt(Number.isSafeInteger(wait) ? wait : 0);
  return { reason: reason(e), retriable, retryAfterMs, trace: e instanceof Error ? (e.stack ?? "") : "" };
}

/** An error in one line, never empty. */
export function reason(e: unknown): string {
  return e instanceof Error ? `${e.name}: ${e.message}` : `thrown: ${String(e)}`;
}
