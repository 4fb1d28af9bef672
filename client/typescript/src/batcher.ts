import { setImmediate } from "node:timers/promises";
import { FlotillaError } from "./errors.js";
import { errorOf, type Problem } from "./http.js";
import type { Transport } from "./transport.js";

const BATCH_ITEMS_MAX = 1000;
/** Half of the API's limit for a body. A larger item is sent alone. */
const BATCH_BYTES_MAX = 1024 * 1024;
/** For each queue. With only one, a partition without a leader would hold up the others. */
const REQUESTS_MAX = 4;

interface Entry<Result> {
  json: string;
  signal: AbortSignal;
  resolve(result: Result): void;
  reject(error: unknown): void;
}

interface Lane<Result> {
  waiting: Entry<Result>[];
  requests: number;
}

/**
 * Combines concurrent operations on a queue into the requests of a batch operation. It waits for no timer: a
 * batch has the items of one iteration of the event loop, or those that arrived while all requests were busy.
 * Each item succeeds, fails and is retried on its own.
 */
export class Batcher<Item, Result extends object> {
  readonly #lanes = new Map<string, Lane<Result>>();

  /** `operation` is the end of the path, and `member` is the name of the list in the request. */
  constructor(
    private readonly transport: Transport,
    private readonly operation: string,
    private readonly member: string,
  ) {}

  submit(action: string, queue: string, item: Item, signal?: AbortSignal): Promise<Result> {
    const path = this.transport.queuePath(queue, this.operation);
    const json = JSON.stringify(item);
    return this.transport.retry(action, (signal) => this.#enqueue(path, json, signal), signal);
  }

  #enqueue(path: string, json: string, signal: AbortSignal): Promise<Result> {
    return new Promise((resolve, reject) => {
      const lane = this.#lanes.get(path) ?? { waiting: [], requests: 0 };
      this.#lanes.set(path, lane);
      lane.waiting.push({ json, signal, resolve, reject });
      if (lane.requests < REQUESTS_MAX) void this.#drain(path, lane);
    });
  }

  async #drain(path: string, lane: Lane<Result>): Promise<void> {
    lane.requests++;
    await setImmediate();
    while (lane.waiting.length > 0) await this.#send(path, takeBatch(lane.waiting));
    if (--lane.requests === 0) this.#lanes.delete(path);
  }

  async #send(path: string, entries: Entry<Result>[]): Promise<void> {
    for (const { signal, reject } of entries) if (signal.aborted) reject(signal.reason);
    const batch = entries.filter((entry) => !entry.signal.aborted);
    if (batch.length === 0) return;
    const body = `{"${this.member}":[${batch.map((entry) => entry.json).join()}]}`;
    try {
      const { results } = await this.transport.attempt<{ results: (Result | { problem: Problem })[] }>({
        path,
        body,
      });
      for (const [index, entry] of batch.entries()) {
        const result = results[index]!;
        if ("problem" in result) entry.reject(errorOf(result.problem));
        else entry.resolve(result);
      }
    } catch (error) {
      const isInvalid = error instanceof FlotillaError && (error.status === 400 || error.status === 413);
      if (!isInvalid || batch.length === 1) return batch.forEach((entry) => entry.reject(error));
      // One invalid item must not fail the unrelated ones that share its request.
      await this.#send(path, batch.splice(0, batch.length >> 1));
      await this.#send(path, batch);
    }
  }
}

function takeBatch<Result>(waiting: Entry<Result>[]): Entry<Result>[] {
  let count = 0;
  let bytes = 0;
  for (const { json } of waiting) {
    bytes += Buffer.byteLength(json);
    if (count === BATCH_ITEMS_MAX || (count > 0 && bytes > BATCH_BYTES_MAX)) break;
    count++;
  }
  return waiting.splice(0, count);
}
