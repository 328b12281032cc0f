/** The answer depends on an old value that is unknown. Unless the handler catches it, the change waits. */
export class UnknownOldValueError extends Error {
  override name = "UnknownOldValueError";

  constructor(column: string, schema: string, table: string) {
    super(
      `cannot tell whether column ${column} has changed: its old value is unknown. Let the source log old rows; in ` +
        `PostgreSQL, run ALTER TABLE "${schema}"."${table}" REPLICA IDENTITY FULL. millrace pipeline plan names the ` +
        "fix for other sources, and for earlier steps. Changes that are already logged stay as they are: skip them, " +
        "or decide about them with change.unknown",
    );
  }
}

const partlyKnown = new WeakSet<readonly string[]>();

/** Returns the value of RowChange.changed. With unknown columns, it answers only `includes` for the others. */
export function changedColumns(
  possible: readonly string[],
  unknown: readonly string[],
  schema: string,
  table: string,
): readonly string[] {
  if (unknown.length === 0 || partlyKnown.has(possible)) {
    return possible;
  }
  const known = possible.filter((name) => !unknown.includes(name));
  const includes = (column: string): boolean => {
    if (unknown.includes(column)) {
      throw new UnknownOldValueError(column, schema, table);
    }
    return known.includes(column);
  };
  const changed = new Proxy(known, {
    get(target, member) {
      if (member === "includes") {
        return includes;
      }
      if (member === "toJSON") {
        return () => ({ known, unknown }); // logging a change must not fail it
      }
      if (member === "length" || (typeof member === "string" && /^\d+$/.test(member))) {
        throw new UnknownOldValueError(unknown[0]!, schema, table); // all other methods read these
      }
      return Reflect.get(target, member) as unknown;
    },
  });
  partlyKnown.add(changed);
  return changed;
}
