import assert from "node:assert/strict";
import { test } from "node:test";

import { Record } from "../src/index.js";

test("64-bit integers keep their digits", () => {
  const value = '{"id":1700000000000000123,"list":[-9007199254740993,0.1234567890123456],"s":"\\"1700000000000000123"}';
  const record = new Record({ value });
  assert.equal(record.json<{ id: bigint }>().id, 1700000000000000123n);
  assert.equal(record.withJson(record.json()).text(), value);
});
