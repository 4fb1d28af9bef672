import { isUtf8 } from "node:buffer";
import { kindOf } from "./arguments.js";
import { Attempt, TRACE_HEADERS } from "./identity.js";
import { headerBytes, Message, type Reply, sendable, type SendResult, type StoredRecord } from "./message.js";
import type { PublishOptions, RequestOptions, Sender, SendOptions } from "./sender.js";

/** A message in the response of `receive`. */
export type Delivery = StoredRecord & {
  receipt: string;
  partition: number;
  first_timestamp_ms?: number;
  failures: number;
  lease_ms: number;
  attempts_left?: number;
};

const INHERITED_HEADERS = ["correlation-id", ...TRACE_HEADERS];
/** These identify, route or schedule one message. A handler may well choose the lifetime that its job has. */
const OWN_HEADER = /^(message-id$|reply-to$|flotilla-(?!ttl$))/;
const BODY_HEADERS = ["content-type", "content-encoding"];

function idOf(queue: string, delivery: Delivery): string {
  const id = headerBytes(delivery, "message-id");
  // Different ids that are not text can decode to the same replacement characters.
  if (id?.length) return id.toString(isUtf8(id) && !id.includes(0) ? "utf8" : "hex");
  // A queue that is created again or restored reuses positions, but not their timestamps.
  const timestamp = delivery.first_timestamp_ms ?? delivery.timestamp_ms;
  const position = `${queue}:${delivery.partition}:${delivery.offset}:${timestamp}`;
  return headerBytes(delivery, "flotilla-first-position")?.toString() ?? position;
}

/** One attempt to process a message. What it sends inherits its correlation id and its trace. */
export class Job extends Message implements Sender {
  readonly queue: string;
  /** The same in each attempt and after a redrive. Use it to recognize finished work, and in the `id` of a send. */
  readonly id: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The number of further attempts if this one fails, or `undefined` if the queue has no limit. */
  readonly attemptsLeft: number | undefined;
  /**
   * Fires when the handler should stop, because its result would be ignored. The reason is a FlotillaError with
   * the code `time_limit`, `lease_lost` or `stopped`.
   */
  readonly signal: AbortSignal;
  readonly #sender: Sender;
  readonly #attempt: Attempt;

  /** @internal */
  constructor(vhost: string, queue: string, delivery: Delivery, signal: AbortSignal, sender: Sender) {
    super(delivery);
    this.queue = queue;
    this.id = idOf(queue, delivery);
    this.attempt = delivery.failures + 1;
    this.attemptsLeft = delivery.attempts_left;
    this.signal = signal;
    this.#sender = sender;
    this.#attempt = new Attempt(vhost, queue, this.id, delivery);
  }

  /** @internal Runs the handler. Meanwhile, a client's own methods act for this job too. */
  run(handler: (job: Job) => unknown): Promise<unknown> {
    return this.#attempt.run(() => handler(this));
  }

  send(queue: string, body: unknown, options?: SendOptions): Promise<SendResult> {
    return this.#attempt.within(() => this.#sender.send(queue, body, this.#inherit(body, options)));
  }

  publish(topic: string, body: unknown, options?: PublishOptions): Promise<SendResult> {
    return this.#attempt.within(() => this.#sender.publish(topic, body, this.#inherit(body, options)));
  }

  request(queue: string, body: unknown, options?: RequestOptions): Promise<Reply> {
    return this.#attempt.within(() => this.#sender.request(queue, body, this.#inherit(body, options)));
  }

  /** Adds the inherited headers, and omits the copied ones that are true only of the job's message. */
  #inherit(body: unknown, options: PublishOptions = {}): PublishOptions {
    const { headers: given = {} } = options;
    if (kindOf(options) !== "Object" || kindOf(given) !== "Object") return options; // The sender rejects it.
    const headers: Record<string, string | undefined> = { "correlation-id": this.id, ...given };
    for (const name of INHERITED_HEADERS) {
      const value = this.headers[name];
      if (value && given[name] === undefined) headers[name] = sendable(value);
    }
    const copied = Object.keys(this.headers).filter((name) => given[name] === this.headers[name]);
    if (copied.some((name) => OWN_HEADER.test(name))) {
      const isSameBody = body === this.body || body === this.text;
      const others = ["flotilla-ttl", ...(isSameBody ? [] : BODY_HEADERS)];
      for (const name of copied) if (OWN_HEADER.test(name) || others.includes(name)) delete headers[name];
    }
    return { ...options, headers };
  }
}
