// The SDK by itself, and over its real wire: a process launched as the worker launches it.
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { credentials } from "@grpc/grpc-js";

import { maskOrders } from "../examples/mask-orders.js";
import { defineFunction, Record, RetryError, serve } from "../src/index.js";
import { Action, type ApplyResponse, TransformClient, type Record as WireRecord } from "../src/proto/transform/v1/transform.js";

const evil = defineFunction({
  name: "evil",
  version: "2",
  config: { limit: { required: true, parse: (text) => Number.parseInt(text, 10) } },
  init(config) {
    if (config.limit > 9) {
      throw new RangeError("limit is more than 9");
    }
  },
  async handle(record, config) {
    await sleep(0);
    switch (record.text()) {
      case "boom":
        throw new TypeError("no good");
      case "later":
        throw new RetryError("service away");
      case "odd":
        return 42 as never;
      case "forgot":
        return undefined as never;
      case "none":
        return [];
      case "bytes":
        return record.with({ value: new Map() as never });
      case "in place":
        record.value?.fill("x");
        return record;
      case "same":
        return record.with({ value: "same" });
      case "time":
        return record.with({ timestampMs: 0.5 });
      case "limit":
        return record.with({ value: `limit ${config.limit}`, headers: [...record.headers, { key: "n", value: null }] });
      default:
        return record;
    }
  },
});

// As a program this file is that function.
if (process.env["MILLRACE_LISTEN"]) {
  serve(evil);
} else {
  tests();
}

function tests(): void {
  const canal = (row: object, more: object = {}): Record =>
    new Record({ value: JSON.stringify({ data: [row], database: "shop", mysqlType: { id: "int" }, old: null, sqlType: { id: 4 }, table: "orders", type: "INSERT", ...more }), topic: "in" });

  test("the example masks and routes", async () => {
    const config = await maskOrders.configure();
    const small = await maskOrders.handle(canal({ email: "ann@example.com", unit_price: "9.00" }), config);
    assert.ok(small instanceof Record);
    assert.equal(small.change().rows[0]?.["email"], "a***@example.com");
    assert.equal(small.topic, "in");
    const big = await maskOrders.handle(canal({ email: null, unit_price: "900.00" }), config);
    assert.ok(big instanceof Record);
    assert.equal(big.topic, "orders.big");
  });

  test("settings are read, and all that is wrong is said at once", async () => {
    assert.deepEqual(await maskOrders.configure({ big: "7" }), { big: 7, topic: "orders.big" });
    await assert.rejects(maskOrders.configure({ big: "-1", more: "x" }), { message: 'big is "-1": RangeError: it must be a number above 0; there is no setting more' });
    await assert.rejects(evil.configure(), { message: "limit is required" });
    await assert.rejects(evil.configure({ limit: "10" }), { message: "limit is more than 9" });
  });

  test("a change keeps what is not touched, byte for byte", () => {
    const text =
      '{ "data" : [{"id":"1","name":"\\u00fc \\"x\\", \\\\"}], "es":12345678901234567890,"mysqlType":{"id":"int"}, "old":[{"name":"a"}],"sqlType":{},"table":"t","type":"UPDATE","more":[1.50,{"a":"],}"}]}';
    const change = new Record({ value: text }).change();
    assert.equal(change.rows[0]?.["name"], 'ü "x", \\');
    change.update("name", (v) => v.toUpperCase());
    change.addColumn("total", { mysqlType: "decimal(12,2)", sqlType: 3 }, () => "1.50");
    assert.equal(
      change.save().text(),
      '{"data":[{"id":"1","name":"Ü \\"X\\", \\\\","total":"1.50"}],"es":12345678901234567890,"mysqlType":{"id":"int","total":"decimal(12,2)"},"old":[{"name":"A"}],"sqlType":{"total":3},"table":"t","type":"UPDATE","more":[1.50,{"a":"],}"}]}',
    );
    assert.deepEqual(new Record({ value: '{"data":[{"n":12345678901234567890,"b":true,"z":null,"s":"x"}],"type":"INSERT"}' }).change().rows, [
      { n: "12345678901234567890", b: "true", z: null, s: "x" },
    ]);
    assert.deepEqual(new Record({ value: '{"data":null,"type":"CREATE"}' }).change().rows, []);
    const insert = new Record({ value: '{"data":[],"old":null,"type":"INSERT"}' }).change();
    assert.equal(insert.save().text(), '{"data":[],"old":null,"type":"INSERT"}');
    insert.old.push({ id: "1" });
    assert.equal(insert.save().text(), '{"data":[],"old":[{"id":"1"}],"type":"INSERT"}');
    for (const value of [null, "", "[1]", "{}", '{"type":7}', '{"type":"INSERT","data":[1]}', '{"type":"INSERT"']) {
      assert.throws(() => new Record({ value }).change(), /not Canal JSON/, String(value));
    }
  });

  test("records do not change", () => {
    const record = new Record({ key: "k", value: "v", topic: "in", offset: 7n });
    const other = record.with({ value: null }).to("out");
    assert.deepEqual([record.text(), record.topic, other.text(), other.topic, other.key?.toString(), other.offset], ["v", "in", null, "out", "k", 7n]);
    assert.equal(record.withJson({ a: "ü" }).json<{ a: string }>().a, "ü");
    assert.throws(() => record.with({ value: {} as never }), /Buffer, text or null/);
    assert.throws(() => record.withJson(undefined), /not undefined; null makes a tombstone/);
  });

  test("over the wire", { timeout: 30_000 }, async (t) => {
    const { client, process } = await launch(t);
    const call = client.apply();
    const answers = call[Symbol.asyncIterator]() as AsyncIterator<ApplyResponse>;
    const ask = async (request: Parameters<typeof call.write>[0]): Promise<ApplyResponse["kind"]> => {
      call.write(request);
      return ((await answers.next()).value as ApplyResponse).kind;
    };
    const configure = (config: { [name: string]: string }) => ask({ kind: { $case: "configure", value: {
      config, connector: "c", task: 0, changes: true, destination: false, bundles: false, changeTimeoutMs: 0n,
      restarts: false, transactions: false,
    } } });
    assert.deepEqual(await configure({ limit: "10" }), { $case: "configured", value: { error: "limit is more than 9" } });
    assert.deepEqual(await configure({ limit: "5" }), { $case: "configured", value: { error: "" } });
    const values = ["boom", "later", "odd", "forgot", "none", "bytes", "time", "limit", "fine", "", "same", "in place"].map((v) => Buffer.from(v));
    const records: WireRecord[] = [...values, undefined].map((value) => ({ key: Buffer.from("k"), value, headers: [], topic: "in", partition: 1, offset: 1n << 60n, timestampMs: 1n, id: "" }));
    const answer = await ask({ kind: { $case: "batch", value: { id: (1n << 64n) - 1n, records } } });
    assert.equal(answer?.$case, "result");
    assert.equal(answer.value.id, (1n << 64n) - 1n);
    const got = answer.value.results;
    const { ACTION_FAIL: fail, ACTION_DROP: drop, ACTION_REPLACE: replace, ACTION_KEEP: keep } = Action;
    assert.deepEqual(
      got.map((r) => r.action),
      [fail, fail, fail, fail, drop, fail, fail, replace, keep, keep, keep, replace, keep],
    );
    assert.deepEqual([got[0]?.reason, got[0]?.retriable, got[1]?.retriable], ["TypeError: no good", false, true]);
    assert.match(got[3]?.reason ?? "", /returned nothing/);
    assert.equal(got[7]?.records[0]?.value?.toString(), "limit 5");
    assert.deepEqual(got[7]?.records[0]?.headers, [{ key: "n", value: undefined }]);
    assert.deepEqual([got[7]?.records[0]?.topic, got[8]?.records, got[11]?.records[0]?.value?.toString()], ["", [], "xxxxxxxx"]);
    process.stdin?.end();
    assert.deepEqual(await once(process, "exit"), [0, null]);
  });

  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    // As docker run -d and systemd start it: standard input is /dev/null.
    test(`a service ends on ${signal}`, { timeout: 60_000 }, async (t) => {
      const free = createServer().listen(0, "127.0.0.1");
      await once(free, "listening");
      const { port } = free.address() as AddressInfo;
      free.close();
      await once(free, "close");
      const { process } = await launch(t, `127.0.0.1:${port}`, "ignore");
      process.kill(signal);
      assert.deepEqual(await once(process, "exit"), [0, null]);
    });
  }

  test("a batch before Configure ends the stream, not the process", { timeout: 30_000 }, async (t) => {
    const { client } = await launch(t);
    const call = client.apply();
    call.write({ kind: { $case: "batch", value: { id: 1n, records: [] } } });
    const [error] = (await once(call, "error")) as [Error];
    assert.match(error.message, /before Configure/);
    assert.equal((await describe(client)).name, "evil");
  });
}

/** Launches this file as the worker does. */
async function launch(t: { after(f: () => void): void }, listen?: string, stdin: "pipe" | "ignore" = "pipe"): Promise<{ client: TransformClient; process: ChildProcess }> {
  const dir = mkdtempSync(join(tmpdir(), "millrace-ts-"));
  const address = listen ?? `unix://${dir}/fn.sock`;
  const child = spawn(process.execPath, [fileURLToPath(import.meta.url)], { env: { ...process.env, MILLRACE_LISTEN: address, MILLRACE_PROTOCOL: "1", NODE_TEST_CONTEXT: "" }, stdio: [stdin, "ignore", "ignore"] });
  const client = new TransformClient(address, credentials.createInsecure(), { "grpc.initial_reconnect_backoff_ms": 50, "grpc.min_reconnect_backoff_ms": 50 });
  t.after(() => {
    client.close();
    child.kill("SIGKILL");
    rmSync(dir, { recursive: true });
  });
  for (let i = 0; i < 200; i++) {
    try {
      await describe(client);
      return { client, process: child };
    } catch {
      await sleep(50);
    }
  }
  throw new Error("the function does not answer");
}

function describe(client: TransformClient): Promise<{ name: string }> {
  return new Promise((resolve, reject) => {
    client.describe({}, { deadline: Date.now() + 1000 } as never, (e: Error | null, r: { name: string }) => (e ? reject(e) : resolve(r)));
  });
}
