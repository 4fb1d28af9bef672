import { checkOptions } from "./arguments.js";
import { Batcher } from "./batcher.js";
import { FlotillaError } from "./errors.js";
import type { Call } from "./http.js";
import { Attempt, type Destination, messageId, randomId } from "./identity.js";
import { encode, type NewRecord, Reply, SendResult, type Stored, type StoredRecord } from "./message.js";
import { positive, Semaphore, withTimeout } from "./time.js";
import { POLL_MS, type Transport } from "./transport.js";

export interface PublishOptions {
  /** Lets the cluster drop a repetition. One that contains `job.id` belongs to that job. Default: a UUID. */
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
  send(queue: string, body: unknown, options?: SendOptions): Promise<SendResult>;
  /** Appends an event to a topic, and resolves when a quorum of the nodes has it. */
  publish(topic: string, body: unknown, options?: PublishOptions): Promise<SendResult>;
  /** Sends a job, and resolves to its handler's return value. Rejects if the job has failed for good. */
  request(queue: string, body: unknown, options?: RequestOptions): Promise<Reply>;
}

export const REPLY_ERROR = "reply-error";
const REQUEST_TIMEOUT_MS = 30_000;
const RESULT_TTL_MS = 3_600_000;
const PARTITION_COUNT_TTL_MS = 1000;
/** Limits the requests that cannot be batched, each of which takes a connection. */
const WRITES_MAX = 32;
const OPTIONS = { id: "String", key: "String or Uint8Array", headers: "Object", signal: "any" };

type BatchedMessage = NewRecord & { idempotency_key: string; delay_ms?: number; priority?: number };

/** @internal */
export class HttpSender implements Sender {
  readonly #messages: Batcher<BatchedMessage, Stored>;
  readonly #writes = new Semaphore(WRITES_MAX);
  readonly #partitionCounts = new Map<string, { count: number; expiry: number }>();

  constructor(private readonly transport: Transport) {
    this.#messages = new Batcher(transport, "messages/batch", "messages");
  }

  async send(queue: string, body: unknown, options: SendOptions = {}): Promise<SendResult> {
    checkOptions(options, { ...OPTIONS, delayMs: "Number", priority: "Number" });
    const { delayMs, priority, signal } = options;
    if (delayMs !== undefined && !Number.isFinite(delayMs)) throw new RangeError(`delayMs is ${delayMs}`);
    const record = { ...prepare(body, options), delay_ms: delayMs && Math.ceil(delayMs), priority };
    const [id, stored] = await this.#store("queue", queue, record, options, (id) =>
      this.#messages.submit(`send to the queue ${queue}`, queue, { ...record, idempotency_key: id }, signal),
    );
    return new SendResult(id, stored);
  }

  async publish(topic: string, body: unknown, options: PublishOptions = {}): Promise<SendResult> {
    checkOptions(options, OPTIONS);
    const record = prepare(body, options);
    const action = `publish to the topic ${topic}`;
    const path = `/v1/topics/${encodeURIComponent(topic)}`;
    let partition_count: number | undefined;
    const attempt = async (id: string, signal: AbortSignal) => {
      // With a fixed count, a retry reaches the partition that remembers the id, even if the topic has grown.
      partition_count ??= await this.#partitionCount(path, signal);
      const headers = { ...record.headers, "message-id": id }; // A topic does not store the idempotency key.
      const body = JSON.stringify({ ...record, headers, partition_count });
      return this.transport.attempt<Stored>({ path: `${path}/records`, body, idempotencyKey: id }, signal);
    };
    const [id, stored] = await this.#store("topic", topic, record, options, (id) =>
      this.transport.retry(action, (signal) => this.#writes.run(() => attempt(id, signal)), options.signal),
    );
    return new SendResult(id, stored);
  }

  /** Chooses the id once, so that a node recognizes each retry. Returns it with the response of `write`. */
  async #store<Response extends Stored>(
    kind: Destination["kind"],
    name: string,
    record: NewRecord,
    { id: wanted }: PublishOptions,
    write: (id: string) => Promise<Response>,
  ): Promise<[string, Response]> {
    if (wanted === undefined) {
      const id = randomId();
      return [id, { ...(await write(id)), duplicate: false }]; // Only this call's own retry can repeat the id.
    }
    const { configured, vhost } = this.transport;
    const destination = { kind, name, cluster: kind === "queue" ? [vhost, ...configured] : configured };
    const attempt = Attempt.ofCaller(wanted);
    const id = messageId(wanted, destination, attempt);
    const freeId = attempt?.claim(destination, wanted, record);
    try {
      return [id, await write(id)];
    } catch (error) {
      // The handler may send another message in place of a rejected one.
      if (error instanceof FlotillaError && error.status !== undefined) freeId?.();
      throw error;
    }
  }

  async #partitionCount(path: string, signal: AbortSignal): Promise<number> {
    const known = this.#partitionCounts.get(path);
    if (known && performance.now() < known.expiry) return known.count;
    const { partitions } = await this.transport.attempt<{ partitions: number }>({ path }, signal);
    this.#partitionCounts.set(path, {
      count: partitions,
      expiry: performance.now() + PARTITION_COUNT_TTL_MS,
    });
    return partitions;
  }

  async request(queue: string, body: unknown, options: RequestOptions = {}): Promise<Reply> {
    checkOptions(options, { ...OPTIONS, timeoutMs: "Number" });
    const record = prepare(body, options);
    const timeoutMs = positive("timeoutMs", options.timeoutMs ?? REQUEST_TIMEOUT_MS);
    if (timeoutMs === Infinity) throw new RangeError("timeoutMs must be finite, because a reply expires");
    const reason = () =>
      new FlotillaError("no_reply", `no reply from the queue ${queue} within ${timeoutMs} ms`);
    const reply = await withTimeout({ timeoutMs, reason, parent: options.signal }, async (signal) => {
      const path = this.transport.queuePath(queue, "requests");
      const result_ttl_ms = Math.ceil(Math.max(timeoutMs, RESULT_TTL_MS));
      const call = { path, body: JSON.stringify({ ...record, result_ttl_ms }) };
      const [, { url, duplicate }] = await this.#store("queue", queue, record, options, (idempotencyKey) =>
        this.#write<Stored & { url: string }>(
          `send to the queue ${queue}`,
          { ...call, idempotencyKey },
          signal,
        ),
      );
      return new Reply(await this.#awaitReply(queue, url, signal), duplicate);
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

  async #awaitReply(queue: string, url: string, signal: AbortSignal): Promise<StoredRecord> {
    const action = `get the reply from the queue ${queue}`;
    const call = { path: `${url}?wait_ms=${POLL_MS}`, waitMs: POLL_MS };
    for (;;) {
      const { reply } = await this.transport.call<{ reply?: StoredRecord }>(action, call, signal);
      if (reply) return reply;
    }
  }
}

function prepare(body: unknown, { key, headers = {} }: PublishOptions): NewRecord {
  for (const name of ["message-id", "flotilla-dedup-id"]) {
    if (headers[name] === undefined) continue;
    const advice = "set the option id instead, or forward a job's headers with the job's own methods";
    throw new RangeError(`the header ${name} could make different messages count as one; ${advice}`);
  }
  return encode(body, key, { ...headers });
}
