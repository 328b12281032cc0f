import { ApplyResponse } from "./proto/transform/v1/transform.js";

/** The size at which a bundle takes no more responses. */
const BUNDLE_BYTES = 1 << 20;

/** Sends a stream's responses. Those of one turn of the event loop share a message, if the worker reads bundles. */
export class Outbox {
  bundles = false;
  readonly #write: (response: ApplyResponse) => void;
  #messages: Buffer[] = [];
  #size = 0;

  constructor(write: (response: ApplyResponse) => void) {
    this.#write = write;
  }

  send(response: ApplyResponse): void {
    if (!this.bundles) {
      this.#write(response);
      return;
    }
    const encoded = Buffer.from(ApplyResponse.encode(response).finish());
    this.#messages.push(encoded);
    this.#size += encoded.length;
    if (this.#size >= BUNDLE_BYTES) {
      this.flush();
    } else if (this.#messages.length === 1) {
      setImmediate(() => this.flush());
    }
  }

  flush(): void {
    if (this.#messages.length > 0) {
      this.#write({ kind: { $case: "bundle", value: { messages: this.#messages } } });
      this.#messages = [];
      this.#size = 0;
    }
  }
}
