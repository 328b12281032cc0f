// The function of reports_test.go.
import process from "node:process";

import { Exact, onChange, onTransaction, serve } from "../../../sdk/typescript/dist/src/index.js";

function check(owner, change) {
  owner.report({ amount: new Exact("decimal", "1.50"), row: change.row.id });
  if (change.context.user) {
    throw new Error("failed after its report");
  }
  return null;
}

const about = { name: "check", version: "1" };
serve(
  process.env.PER === "transaction"
    ? onTransaction({ ...about, handle: (t) => t.changes.forEach((change) => check(t, change)) })
    : onChange({ ...about, deletes: true, handle: (change) => check(change, change) }),
);
