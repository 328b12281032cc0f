// The function of transactions_test.go.
import { onTransaction, serve } from "../../../sdk/typescript/dist/src/index.js";

function handle(t) {
  if (t.context.user) {
    const changes = t.changes.map((c) => `${c.op}${c.row.id}${c.context.user ?? "-"}`).join(" ");
    throw new Error(`${t.id} ${t.commitTime / 1000} ${t.context.user} ${changes}`);
  }
}

serve(onTransaction({ name: "transactions", version: "1", concurrency: 4, handle }));
