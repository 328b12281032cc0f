import { Action } from "./proto/transform/v1/transform.js";

/** The time in which an aborted handler must end. */
const ABORT_GRACE_MS = 1000;

/** One call of a handler. */
export interface Call {
  /** Aborts after function.change.timeout.ms. Pass it to fetch and to other requests. */
  readonly signal: AbortSignal;
}

/** A call that costs a fast handler neither a timer nor a signal. */
export class WatchedCall implements Call {
  /** The time of the watchdog's next step, or 0 until it has seen the call. */
  due = 0;
  late = false;
  #controller: AbortController | undefined;

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    return this.#controller.signal;
  }

  abort(): void {
    this.late = true;
    this.#controller ??= new AbortController();
    this.#controller.abort(Object.assign(new Error("function.change.timeout.ms has passed"), { name: "TimeoutError" }));
  }
}

/** The work of one batch. */
export interface Job<T, R> {
  items: readonly T[];
  /** Items with equal keys run one after the other. */
  key: (item: T) => unknown;
  handle: (item: T, call: Call) => Promise<R>;
  /** The result of an item that has not started. */
  unstarted: R;
}

/** The fields of a batch's response. */
export interface Finished<R> {
  results: R[];
  handlerTimeNs: bigint;
  stuck: boolean;
}

/** Runs one handler at a time. */
interface Lane {
  call?: WatchedCall;
  item: number;
  /** Reports the running item as late, and ends the lane. */
  abandon: () => void;
}

/** Bounds the handlers of one stream, and keeps their deadlines. */
export class Lanes {
  readonly #limit: number;
  readonly #running = new Set<Lane>();
  readonly #waiting: (() => void)[] = [];
  #free: number;
  /** No handler starts: a late one still runs, or the stream has ended. */
  #stuck = false;
  #watchdog: NodeJS.Timeout | undefined;

  constructor(limit: number) {
    this.#limit = limit;
    this.#free = limit;
  }

  close(): void {
    this.#stuck = true;
    clearInterval(this.#watchdog);
  }

  /** Aborts late handlers until close. If the worker restarts processes, it gives up on those that continue. */
  watch(timeoutMs: number, restarts: boolean): void {
    const check = (): void => {
      const now = performance.now();
      for (const { call, abandon } of this.#running) {
        if (call === undefined || now < call.due) {
          continue;
        }
        if (call.due === 0) {
          call.due = now + timeoutMs;
        } else if (!call.late) {
          call.due = now + ABORT_GRACE_MS;
          call.abort();
        } else if (restarts) {
          this.#stuck = true;
          abandon();
        }
      }
    };
    clearInterval(this.#watchdog);
    this.#watchdog = setInterval(check, Math.min(Math.max(timeoutMs / 16, 5), 250)).unref();
  }

  async run<T, R extends { action: Action }>(job: Job<T, R>): Promise<Finished<R>> {
    const results = new Array<R>(job.items.length).fill(job.unstarted);
    const groups = groupByKey(job.items, this.#limit > 1 ? job.key : () => null);
    const waiting = groups.values();
    let hasLate = false; // it stops the job, and the worker sends the rest again
    const failLate = (i: number): void => {
      results[i] = { ...job.unstarted, action: Action.ACTION_FAIL, retriable: true, late: true };
      hasLate = true;
    };
    const runGroups = async (lane: Lane): Promise<void> => {
      for (const group of waiting) {
        for (const i of group) {
          if (hasLate || this.#stuck) {
            return;
          }
          lane.item = i;
          lane.call = new WatchedCall();
          const result = await job.handle(job.items[i]!, lane.call);
          // A late success counts, unless the watchdog has given up on it: a retry would only repeat its work.
          if (lane.call.late && (result.action === Action.ACTION_FAIL || !this.#running.has(lane))) {
            failLate(i);
          } else {
            results[i] = result;
          }
        }
      }
    };
    const lanes: Promise<number>[] = [];
    while (lanes.length < Math.min(this.#limit, groups.size)) {
      lanes.push(this.#inLane(runGroups, failLate));
    }
    const ms = (await Promise.all(lanes)).reduce((sum, time) => sum + time, 0);
    return { results, handlerTimeNs: BigInt(Math.ceil(ms * 1e6)), stuck: this.#stuck };
  }

  /** Runs work when a lane is free, and returns its time in milliseconds. */
  #inLane(work: (lane: Lane) => Promise<void>, failLate: (item: number) => void): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#waiting.push(() => {
        const began = performance.now();
        const end = (): void => {
          if (this.#running.delete(lane)) {
            resolve(performance.now() - began);
            this.#free++;
            this.#startNext();
          }
        };
        const abandon = (): void => {
          failLate(lane.item);
          end();
        };
        const lane: Lane = { item: 0, abandon };
        this.#running.add(lane);
        work(lane).then(end, reject);
      });
      this.#startNext();
    });
  }

  /** Each lane starts in its own callback, so that the time of a handler that never waits has no other's work in it. */
  #startNext(): void {
    if (this.#free > 0 && this.#waiting.length > 0) {
      this.#free--;
      setImmediate(this.#waiting.shift()!);
    }
  }
}

function groupByKey<T>(items: readonly T[], key: (item: T) => unknown): Map<unknown, number[]> {
  const groups = new Map<unknown, number[]>();
  items.forEach((item, i) => {
    const k = key(item);
    const group = groups.get(k);
    if (group === undefined) {
      groups.set(k, [i]);
    } else {
      group.push(i);
    }
  });
  return groups;
}
