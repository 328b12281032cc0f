import { Change, type Row } from "./change.js";
import { parseJson, writeJson } from "./json.js";

/** Thrown by a handler it fails the record as one that may well pass later (a service is away); errors.retry.timeout says how long it is tried again. */
export class RetryError extends Error {
  override name = "RetryError";
  /** The shortest wait before the retry, such as a service's Retry-After. */
  retryAfterMs?: number;

  constructor(message?: string, options?: { cause?: unknown; retryAfterMs?: number }) {
    super(message, options);
    this.retryAfterMs = options?.retryAfterMs;
  }
}

/** One header; a null value is null, which is not empty. */
export interface Header {
  readonly key: string;
  readonly value: Buffer | null;
}

/** What a record is made of. Text stands for its UTF-8 bytes. */
export interface RecordFields {
  key?: Buffer | string | null;
  value?: Buffer | string | null;
  headers?: readonly Header[];
  topic?: string;
  partition?: number;
  offset?: bigint;
  timestampMs?: number;
  /** Empty if topic, partition and offset identify the record. */
  id?: string;
}

/** A Kafka record. It does not change: `with` and `to` make another one. */
export class Record {
  /** null is null, which is not empty. */
  readonly key: Buffer | null;
  /** null is a tombstone. */
  readonly value: Buffer | null;
  readonly headers: readonly Header[];
  /** The topic that it came from; of a record that is returned, the topic that it goes to. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;
  readonly timestampMs: number;
  readonly #id: string;

  constructor(fields: RecordFields) {
    this.key = bytes("key", fields.key);
    this.value = bytes("value", fields.value);
    this.headers = fields.headers ?? [];
    this.topic = fields.topic ?? "";
    this.partition = fields.partition ?? 0;
    this.offset = fields.offset ?? 0n;
    this.timestampMs = fields.timestampMs ?? 0;
    this.#id = fields.id ?? "";
  }

  /** An id that is the same in every retry. It is empty inside a source, where records have no offset yet. */
  get id(): string {
    return this.#id || (this.offset < 0n ? "" : `${this.topic}-${this.partition}@${this.offset}`);
  }

  /** A record like this one, except for what is given. */
  with(fields: RecordFields): Record {
    if ("value" in fields && fields.value === undefined) {
      // A forgotten return must delete nothing.
      throw new TypeError("a record's value must be a Buffer, text or null, not undefined; null makes a tombstone");
    }
    return new Record({ ...this, id: this.#id, ...fields });
  }

  /** The record, routed to a topic, which must be in the pipeline's transform.routes. */
  to(topic: string): Record {
    return this.with({ topic });
  }

  /** The value as text; null for a tombstone. */
  text(): string | null {
    return this.value === null ? null : this.value.toString("utf8");
  }

  /** The value, read as JSON; null for a tombstone. Integers beyond 2^53 become bigint. */
  json<T = unknown>(): T {
    const text = this.text();
    return (text === null ? null : parseJson(text)) as T;
  }

  /** The record with a JSON value. */
  withJson(value: unknown): Record {
    return this.with({ value: writeJson(value) });
  }

  /** The value, read as a change of rows in Canal JSON. It throws when it is none. */
  change<R extends Row = Row>(): Change<R> {
    return new Change<R>(this);
  }
}

function bytes(name: string, v: Buffer | string | null | undefined): Buffer | null {
  if (v === undefined || v === null) {
    return null;
  }
  if (typeof v !== "string" && !Buffer.isBuffer(v)) {
    throw new TypeError(`a record's ${name} must be a Buffer, text or null; withJson writes JSON`);
  }
  return typeof v === "string" ? Buffer.from(v, "utf8") : v;
}
