// Runs a handler(event, context) that was written for AWS Lambda or Function Compute:
//
//     node node_modules/millrace/dist/src/handler.js index.handler
//
// The connector's function.event selects the events, which the worker builds.
import { existsSync } from "node:fs";
import { pathToFileURL } from "node:url";

import { defineFunction, reason } from "./function.js";
import { type Record, RetryError } from "./record.js";
import { serve } from "./serve.js";

type Handler = (event: unknown, context: object, callback: (error?: unknown) => void) => unknown;
type Exports = { [name: string]: Handler | undefined };

async function load(path: string): Promise<Handler> {
  const dot = path.lastIndexOf(".");
  const file = [".js", ".mjs", ".cjs"].map((ending) => path.slice(0, dot) + ending).find(existsSync);
  const exported = (file ? await import(pathToFileURL(file).href) : {}) as Exports;
  const handler = exported[path.slice(dot + 1)] ?? (exported["default"] as Exports | undefined)?.[path.slice(dot + 1)];
  if (typeof handler !== "function") {
    throw new Error(`cannot find the handler "${path}": it must be FILE.EXPORT, such as index.handler`);
  }
  return handler;
}

const path = process.argv[2] ?? "";
const handler = await load(path);

async function invoke(record: Record): Promise<Record> {
  const header = record.headers.find((h) => h.key === "millrace.event")?.value;
  if (!header) {
    throw new Error("set function.event to the trigger for which the handler was written");
  }
  const call = JSON.parse(header.toString()) as { id: string; name: string; timeout_ms: number; parse: boolean };
  const deadline = Date.now() + call.timeout_ms;
  const context = {
    awsRequestId: call.id,
    functionName: call.name,
    functionVersion: "$LATEST",
    getRemainingTimeInMillis: () => deadline - Date.now(),
    requestId: call.id,
    function: { name: call.name, handler: path, timeout: call.timeout_ms / 1000 },
    logger: console,
  };
  await new Promise((resolve, reject) => {
    const callback = (e?: unknown): void => (e ? reject(e instanceof Error ? e : new Error(reason(e))) : resolve(null));
    const result = handler(call.parse ? record.json() : record.value, context, callback);
    if (result instanceof Promise || handler.length < 3) {
      resolve(result);
    }
  }).catch((e: unknown) => {
    throw new RetryError(reason(e)); // both platforms retry a failed invocation
  });
  return record;
}

serve(defineFunction({ name: path, version: "", handle: invoke }));
