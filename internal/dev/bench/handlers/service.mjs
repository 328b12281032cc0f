// Calls the benchmark's HTTP service for each row. The service's response is one byte.
import { Agent, request } from "node:http";
import { onChange, serve } from "../../../../sdk/typescript/dist/src/index.js";

const concurrency = Number(process.env.CONCURRENCY ?? 500);
const { hostname, port } = new URL(process.argv[2]);
const options = { hostname, port, method: "POST", agent: new Agent({ keepAlive: true, maxFreeSockets: concurrency }) };

async function handle(change) {
  if (change.sample) {
    change.row.n = "1";
    return change;
  }
  const body = await new Promise((resolve, reject) => {
    request(options, (response) => response.on("data", resolve)).on("error", reject).end(change.id);
  });
  change.row.n = String(body);
  return change;
}

async function plainLoop() {
  for (;;) await handle({ id: "1", row: {} });
}

if (process.env.PLAIN_LOOP) await Promise.all(Array.from({ length: concurrency }, plainLoop));
serve(onChange({ name: "bench", version: "1", concurrency, handle }));
