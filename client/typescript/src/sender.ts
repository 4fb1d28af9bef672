import { createHash, randomUUID } from "node:crypto";
import { checkOptions } from "./arguments.js";
import { Batcher } from "./batcher.js";
import { FlotillaError } from "./errors.js";
import type { Call } from "./http.js";
import { encode, Message, type NewRecord, type StoredRecord, utf8 } from "./message.js";
import { positive, Semaphore, withTimeout } from "./time.js";
import { POLL_MS, type Transport } from "./transport.js";

export interface PublishOptions {
  /** The message's id. A repetition is dropped, by default for five minutes. Default: a random UUID. */
  id?: string | undefined;
  /** Selects the partition, and orders the messages of a queue with `order=key`. */
  key?: string | Uint8Array | undefined;
  /** A header whose value is `undefined` is not sent. */
  headers?: Readonly<Record<string, string | undefined>> | undefined;
  /** Ends the wait. The message may be stored nevertheless. */
  signal?: AbortSignal | undefined;
}

export interface SendOptions extends PublishOptions {
  /** The time until the first delivery. */
  delayMs?: number | undefined;
  /** From 0 to 255. A queue with priorities delivers the higher ones first. */
  priority?: number | undefined;
}

export interface RequestOptions extends PublishOptions {
  /** The time to wait for the reply. The request can still be processed afterwards. Default: 30 seconds. */
  timeoutMs?: number | undefined;
}

/**
 * What a client and a job have in common. A string or bytes are sent as they are, and any other body as JSON.
 * Each method retries until the client's deadline, without creating a duplicate.
 */
export interface Sender {
  /** Sends a job to a queue, and resolves when a quorum of the nodes has it. */
  send(queue: string, body: unknown, options?: SendOptions): Promise<void>;
  /** Appends an event to a topic, and resolves when a quorum of the nodes has it. */
  publish(topic: string, body: unknown, options?: PublishOptions): Promise<void>;
  /** Sends a job, and resolves to its handler's return value. Rejects if the job has failed for good. */
  request(queue: string, body: unknown, options?: RequestOptions): Promise<Message>;
}

export const REPLY_ERROR = "reply-error";
const REQUEST_TIMEOUT_MS = 30_000;
const RESULT_TTL_MS = 3_600_000;
const PARTITION_COUNT_TTL_MS = 1000;
const ID_BYTES_MAX = 255;
/** Limits the requests that cannot be batched, each of which takes a connection. */
const WRITES_MAX = 32;
const OPTIONS = { id: "String", key: "String or Uint8Array", headers: "Object", signal: "any" };

type BatchedMessage = NewRecord & { idempotency_key: string; delay_ms?: number; priority?: number };

/** @internal */
export class HttpSender implements Sender {
  readonly #messages: Batcher<BatchedMessage, { duplicate: boolean }>;
  readonly #writes = new Semaphore(WRITES_MAX);
  readonly #partitionCounts = new Map<string, { count: number; expiry: number }>();

  constructor(private readonly transport: Transport) {
    this.#messages = new Batcher(transport, "messages/batch", "messages");
  }

  async send(queue: string, body: unknown, options: SendOptions = {}): Promise<void> {
    checkOptions(options, { ...OPTIONS, delayMs: "Number", priority: "Number" });
    const { id, record } = prepare(body, options);
    const { delayMs, priority, signal } = options;
    if (delayMs !== undefined && !Number.isFinite(delayMs)) throw new RangeError(`delayMs is ${delayMs}`);
    const message = { ...record, idempotency_key: id, delay_ms: delayMs && Math.ceil(delayMs), priority };
    await this.#messages.submit(`send to the queue ${queue}`, queue, message, signal);
  }

  async publish(topic: string, body: unknown, options: PublishOptions = {}): Promise<void> {
    checkOptions(options, OPTIONS);
    const { id, record } = prepare(body, options);
    record.headers["message-id"] = id; // A topic does not store the idempotency key.
    const action = `publish to the topic ${topic}`;
    const path = `/v1/topics/${encodeURIComponent(topic)}`;
    let partition_count: number | undefined;
    const attempt = async (signal: AbortSignal) => {
      // With a fixed count, a retry reaches the partition that remembers the id, even if the topic has grown.
      partition_count ??= await this.#partitionCount(path, signal);
      const body = JSON.stringify({ ...record, partition_count });
      await this.transport.attempt({ path: `${path}/records`, body, idempotencyKey: id }, signal);
    };
    await this.transport.retry(action, (signal) => this.#writes.run(() => attempt(signal)), options.signal);
  }

  async #partitionCount(path: string, signal: AbortSignal): Promise<number> {
    const known = this.#partitionCounts.get(path);
    if (known && performance.now() < known.expiry) return known.count;
    const { partitions } = await this.transport.attempt<{ partitions: number }>({ path }, signal);
    this.#partitionCounts.set(path, { count: partitions, expiry: performance.now() + PARTITION_COUNT_TTL_MS });
    return partitions;
  }

  async request(queue: string, body: unknown, options: RequestOptions = {}): Promise<Message> {
    checkOptions(options, { ...OPTIONS, timeoutMs: "Number" });
    const { id, record } = prepare(body, options);
    const timeoutMs = positive("timeoutMs", options.timeoutMs ?? REQUEST_TIMEOUT_MS);
    if (timeoutMs === Infinity) throw new RangeError("timeoutMs must be finite, because a reply expires");
    const reason = () =>
      new FlotillaError("no_reply", `no reply from the queue ${queue} within ${timeoutMs} ms`);
    const reply = await withTimeout({ timeoutMs, reason, parent: options.signal }, async (signal) => {
      const path = this.transport.queuePath(queue, "requests");
      const result_ttl_ms = Math.ceil(Math.max(timeoutMs, RESULT_TTL_MS));
      const call = { path, body: JSON.stringify({ ...record, result_ttl_ms }), idempotencyKey: id };
      const { url } = await this.#write<{ url: string }>(`send to the queue ${queue}`, call, signal);
      return this.#awaitReply(queue, url, signal);
    });
    const error = reply.headers[REPLY_ERROR];
    if (error === undefined) return reply;
    throw new FlotillaError("request_failed", `the request to the queue ${queue} has failed: ${error}`);
  }

  #write<T>(action: string, call: Call, signal: AbortSignal | undefined): Promise<T> {
    const { transport } = this;
    return transport.retry(
      action,
      (signal) => this.#writes.run(() => transport.attempt<T>(call, signal)),
      signal,
    );
  }

  async #awaitReply(queue: string, url: string, signal: AbortSignal): Promise<Message> {
    const action = `get the reply from the queue ${queue}`;
    const call = { path: `${url}?wait_ms=${POLL_MS}`, waitMs: POLL_MS };
    for (;;) {
      const { reply } = await this.transport.call<{ reply?: StoredRecord }>(action, call, signal);
      if (reply) return new Message(reply);
    }
  }
}

/** The id is chosen once, so that a node recognizes each retry. */
function prepare(body: unknown, options: PublishOptions): { id: string; record: NewRecord } {
  const { id = randomUUID(), headers = {} } = options;
  for (const name of ["message-id", "flotilla-dedup-id"]) {
    if (headers[name] === undefined) continue;
    const advice = "set the option id instead, or forward a job's headers with the job's own methods";
    throw new RangeError(`the header ${name} could make different messages count as one; ${advice}`);
  }
  if (id === "") throw new RangeError("the id of a message must not be empty");
  // An id can come from any producer's message, but must fit into an HTTP header.
  const fits = Buffer.byteLength(id) <= ID_BYTES_MAX && id === id.trim() && !/(?! )[\p{C}\p{Z}]/u.test(id);
  return {
    id: fits ? id : createHash("sha256").update(utf8("id", id)).digest("hex"),
    record: encode(body, options.key, { ...headers }),
  };
}
