import { type Config, configurable, type Definition, eachByKey, reason, type Settings } from "./function.js";
import { Action, type Change, type ChangeBatch, type ChangeResult } from "./proto/transform/v1/transform.js";
import { RetryError } from "./record.js";
import { readValues, RowChange, State, writeValues } from "./row-change.js";

/** The result for a change: null drops it. */
export type ChangeOutcome = RowChange | readonly RowChange[] | null;

export interface ChangeDefinition<S extends Settings> extends Omit<Definition<S>, "handle"> {
  /** Deletes pass without a call. With this option the handler gets them, and may change keys, tables and topics. */
  deletes?: boolean;
  /** Gives the handler change.state, which belongs to the row's key, or to the values of the columns in stateKey. */
  state?: boolean;
  stateKey?: string[];
  handle: (change: RowChange, config: Config<S>) => ChangeOutcome | Promise<ChangeOutcome>;
}

/** A function that handles changes. Tests call `handle` with the result of `configure`. */
export interface ChangeFunction<S extends Settings = Settings> extends ChangeDefinition<S> {
  readonly onChange: true;
  configure(given?: { [name: string]: string }): Promise<Config<S>>;
}

/** Makes a function of a handler that takes the typed change of a row. */
export function onChange<S extends Settings = Settings>(definition: ChangeDefinition<S>): ChangeFunction<S> {
  return { ...definition, ...configurable(definition), onChange: true };
}

/** Runs the handler on a batch. An error fails only its change, and leaves the state as it was. */
export function handleChanges<S extends Settings>(
  f: ChangeFunction<S>,
  config: Config<S>,
  { changes, states }: ChangeBatch,
): Promise<ChangeResult[]> {
  const blocked = new Set<number>(); // the groups that wait for a retry
  const handle = async (c: Change): Promise<ChangeResult> => {
    if (blocked.has(c.group)) {
      return { action: Action.ACTION_UNSPECIFIED, changes: [], reason: "", retriable: false, state: undefined };
    }
    try {
      const state = f.state ? new State(states[c.group]) : undefined;
      const made = outputs(await f.handle(input(c, state), config), c);
      if (state?.update) {
        states[c.group] = state.update.value;
      }
      const action = made.length > 0 ? Action.ACTION_REPLACE : Action.ACTION_DROP;
      return { action, changes: made, reason: "", retriable: false, state: state?.update };
    } catch (e) {
      console.error(e);
      const retriable = e instanceof RetryError;
      if (retriable) {
        blocked.add(c.group);
      }
      return { action: Action.ACTION_FAIL, changes: [], reason: reason(e), retriable, state: undefined };
    }
  };
  return eachByKey(changes, f.concurrency, (c) => c.group, handle);
}

function input(c: Change, state: State | undefined): RowChange {
  const { id, schema, table, key, sample } = c;
  const [row, before] = [readValues(c.row), c.before.length > 0 ? readValues(c.before) : null];
  return new RowChange({ id, op: c.op as RowChange["op"], schema, table, key, row, before, sample, state });
}

function outputs(out: unknown, from: Change): Change[] {
  const list: unknown[] = out === null ? [] : Array.isArray(out) ? out : [out];
  if (new Set(list).size < list.length) {
    throw new TypeError("the handler returned one change twice; change.copy() makes another one");
  }
  return list.map((c) => {
    if (!(c instanceof RowChange)) {
      throw new TypeError("the handler must return a change, a list of changes, or null to drop it");
    }
    const { op, table, key, topic } = c;
    return { ...from, id: "", before: [], op, table, key, topic, row: writeValues(c.row, from.row) };
  });
}
