/** Timers, cancellation and waiting. A wait that a signal ends rejects with the signal's own reason. */
import { setMaxListeners } from "node:events";
import { clearTimeout, setTimeout } from "node:timers";

/** Node runs a timer with a longer delay immediately. This is almost 25 days. */
const TIMER_MAX_MS = 2 ** 31 - 1;

/** Returns `value`, or throws if it is not a number above 0. */
export function positive(name: string, value: number): number {
  if (!(value > 0)) throw new RangeError(`${name} must be more than 0, but is ${value}`);
  return value;
}

/** Returns a controller whose signal may have any number of listeners without a warning. */
export function sharedController(): AbortController {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  return controller;
}

/** Calls `action` after a delay, which may be `Infinity`. Returns a function that cancels the call. */
export function after(delayMs: number, action: () => void): () => void {
  const timer = delayMs > TIMER_MAX_MS ? undefined : setTimeout(action, Math.max(delayMs, 0));
  return () => clearTimeout(timer);
}

/** Calls `action` once the signal has fired. Returns a function that cancels the call. */
export function onAbort(signal: AbortSignal | undefined, action: (reason: unknown) => void): () => void {
  const listener = () => action(signal?.reason);
  if (signal?.aborted) listener();
  else signal?.addEventListener("abort", listener, { once: true });
  return () => signal?.removeEventListener("abort", listener);
}

/** Waits for a promise until the signal fires. The work behind the promise continues. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = onAbort(signal, reject);
    promise.then(resolve, reject).finally(cancel);
  });
}

export function sleep(delayMs: number, signal?: AbortSignal): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  return abortable(promise, signal).finally(after(delayMs, resolve));
}

/**
 * Runs a task with a signal that fires with `parent`, or with `reason()` after the time. The task must
 * remove its listeners, because a signal that has one stays in memory until `parent` fires.
 */
export async function withTimeout<T>(
  limit: { timeoutMs: number; reason: () => Error; parent?: AbortSignal },
  task: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const cancelTimer = after(limit.timeoutMs, () => controller.abort(limit.reason()));
  const signal = limit.parent ? AbortSignal.any([limit.parent, controller.signal]) : controller.signal;
  try {
    signal.throwIfAborted();
    return await abortable(task(signal), signal);
  } finally {
    cancelTimer();
  }
}

/** Runs a limited number of tasks at a time, in the order of their arrival. */
export class Semaphore {
  readonly #waiting: (() => void)[] = [];

  constructor(private permits: number) {}

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (--this.permits < 0) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      this.permits++;
      this.#waiting.shift()?.();
    }
  }
}
