import { Message, sendable, type StoredRecord } from "./message.js";
import type { PublishOptions, RequestOptions, Sender, SendOptions } from "./sender.js";

/** A message in the response of `receive`. */
export type Delivery = StoredRecord & {
  receipt: string;
  partition: number;
  failures: number;
  lease_ms: number;
  attempts_left?: number;
};

const INHERITED_HEADERS = ["correlation-id", "traceparent", "tracestate", "b3"];

/** One attempt to process a message. What it sends inherits its correlation id and its trace. */
export class Job extends Message implements Sender {
  readonly queue: string;
  /** The same in each attempt. Use it to recognize work that is done, and as the `id` of what the job sends. */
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

  /** @internal */
  constructor(queue: string, delivery: Delivery, signal: AbortSignal, sender: Sender) {
    super(delivery);
    this.queue = queue;
    const position = `${delivery.partition}:${delivery.offset}:${delivery.timestamp_ms}`;
    this.id = sendable(this.headers["message-id"] || `${queue}:${position}`);
    this.attempt = delivery.failures + 1;
    this.attemptsLeft = delivery.attempts_left;
    this.signal = signal;
    this.#sender = sender;
  }

  send(queue: string, body: unknown, options?: SendOptions): Promise<void> {
    return this.#sender.send(queue, body, this.#inherit(options));
  }

  publish(topic: string, body: unknown, options?: PublishOptions): Promise<void> {
    return this.#sender.publish(topic, body, this.#inherit(options));
  }

  request(queue: string, body: unknown, options?: RequestOptions): Promise<Message> {
    return this.#sender.request(queue, body, this.#inherit(options));
  }

  #inherit(options: PublishOptions | undefined): PublishOptions {
    const headers: Record<string, string> = { "correlation-id": this.id };
    for (const name of INHERITED_HEADERS) {
      const value = this.headers[name];
      if (value) headers[name] = sendable(value);
    }
    return { ...options, headers: { ...headers, ...options?.headers } };
  }
}
