import { inspect, types } from "node:util";

/** A failed operation, or the reason why a job's signal has fired. */
export class FlotillaError extends Error {
  override readonly name = "FlotillaError";

  /**
   * The stable name of the error: a code of the HTTP API, such as `unknown_queue` or `lease_lost`, or one of
   * the library's own, which its README lists.
   */
  readonly code: string;

  /** The HTTP status, if a node has reported the error. */
  readonly status: number | undefined;

  constructor(code: string, message: string, options: { status?: number; cause?: unknown } = {}) {
    super(message, options);
    this.code = code;
    this.status = options.status;
  }
}

/** Thrown by a handler to make its job a dead letter now. The message becomes the dead letter's error. */
export class Reject extends Error {
  override readonly name = "Reject";
}

/** Thrown by a handler to fail this attempt, and to choose the delay instead of the queue's back-off. */
export class Retry extends Error {
  override readonly name = "Retry";
  readonly afterMs: number;

  constructor({ afterMs, message, ...options }: { afterMs: number; message?: string; cause?: unknown }) {
    super(message ?? `the handler asked for a retry after ${afterMs} ms`, options);
    if (!(afterMs >= 0)) throw new RangeError(`afterMs must be at least 0, but is ${afterMs}`);
    this.afterMs = afterMs;
  }
}

// `instanceof` alone misses errors from another realm, and Jest runs each test file in one.
const isError = (value: unknown): value is Error => value instanceof Error || types.isNativeError(value);

/** Returns the message of any thrown value. */
export function messageOf(thrown: unknown): string {
  if (thrown instanceof AggregateError && !thrown.message) return thrown.errors.map(messageOf).join("; ");
  if (isError(thrown)) return String(thrown.message);
  return typeof thrown === "string" ? thrown : inspect(thrown);
}

/** Returns `TYPE: message` of any thrown value, and then its stack frames. */
export function describe(thrown: unknown): string {
  if (!isError(thrown)) return messageOf(thrown);
  const type = thrown.name === "Error" ? thrown.constructor.name : thrown.name;
  const cause = thrown.cause === undefined ? [] : [`caused by: ${messageOf(thrown.cause)}`];
  const frames = String(thrown.stack).match(/^ {4}at .*/gm) ?? [];
  return [`${type}: ${messageOf(thrown)}`, ...cause, ...frames].join("\n");
}
