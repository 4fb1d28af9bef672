import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setImmediate } from "node:timers/promises";
import { Batcher } from "./batcher.js";
import type { Logger } from "./config.js";
import { describe, FlotillaError, messageOf, Reject, Retry } from "./errors.js";
import { type Delivery, Job } from "./job.js";
import { Lease, type Outcome, type Settlements } from "./lease.js";
import { sendable } from "./message.js";
import { REPLY_ERROR, type Sender } from "./sender.js";
import { abortable, onAbort, positive, sleep, withTimeout } from "./time.js";
import { POLL_MS, type Transport } from "./transport.js";

/**
 * Processes a job. Returning acknowledges it, and the value answers a `request`. Throwing a Reject makes it a
 * dead letter, and throwing anything else fails this attempt.
 */
export type Handler = (job: Job) => unknown;

export interface WorkerOptions {
  /** The most jobs that run at the same time. Default: 1. */
  concurrency?: number | undefined;
  /** The time limit of an attempt, or `Infinity`. Default: five minutes. */
  timeoutMs?: number | undefined;
  /** How long the jobs of a crashed worker wait for another one. Default: the queue's `lease`. */
  leaseMs?: number | undefined;
}

/** @internal */
export interface Services {
  transport: Transport;
  sender: Sender;
  logger: Logger;
}

/** @internal The two stages of a stop. */
export interface Shutdown {
  /** No further jobs start. */
  draining: AbortSignal;
  /** The running jobs are given up. */
  expired: AbortSignal;
}

const TIMEOUT_MS = 300_000;
const RECEIVE_MAX = 1000;
const RECEIVE_PAUSE_MS = 2000;
/** With the default grace period, this ends a stop within the 30 seconds that Kubernetes allows. */
const RELEASE_TIMEOUT_MS = 5000;
/** A node keeps only this many bytes of an error. */
const ERROR_MAX = 1024;
const RETRY_DELAY_MAX_MS = 12 * 3600 * 1000;

/** @internal Receives the messages of one queue, and runs a handler for each. */
export class Worker {
  /** The number of handlers that have not returned, including those whose jobs were given up. */
  activeHandlers = 0;
  readonly #concurrency: number;
  readonly #timeoutMs: number;
  readonly #leaseMs: number | undefined;
  readonly #settlements: Settlements;

  constructor(
    private readonly services: Services,
    private readonly queue: string,
    private readonly handler: Handler,
    { concurrency = 1, timeoutMs = TIMEOUT_MS, leaseMs }: WorkerOptions,
  ) {
    this.#concurrency = positive("concurrency", Math.floor(concurrency));
    this.#timeoutMs = positive("timeoutMs", timeoutMs);
    this.#leaseMs = leaseMs === undefined ? undefined : Math.ceil(positive("leaseMs", leaseMs));
    this.#settlements = new Batcher(services.transport, "settlements", "settlements");
  }

  /** Works until the shutdown. Rejects if the first receive fails, which points to a wrong configuration. */
  async run({ draining, expired }: Shutdown): Promise<void> {
    const name = `${hostname().slice(0, 64)}-${process.pid}-${randomUUID().slice(0, 8)}`;
    const running = new Set<Promise<void>>();
    let onJobEnded = () => {};
    for (let isFirst = true; !draining.aborted; isFirst = false) {
      try {
        if (running.size >= this.#concurrency) {
          await abortable(new Promise<void>((resolve) => (onJobEnded = resolve)), draining);
        }
        await setImmediate(); // The jobs of one batch of settlements end together, and share the next receive.
        const limit = Math.min(this.#concurrency - running.size, RECEIVE_MAX);
        for (const delivery of await this.#receive(name, limit, isFirst ? 0 : POLL_MS, draining)) {
          const job = this.#process(delivery, expired).finally(() => {
            running.delete(job);
            onJobEnded();
          });
          running.add(job);
        }
      } catch (error) {
        if (draining.aborted) break;
        if (isFirst) throw error;
        this.#warn(`${messageOf(error)}; trying again`);
        await sleep(RECEIVE_PAUSE_MS, draining).catch(() => {});
      }
    }
    await Promise.all(running);
    await this.#release(name);
  }

  async #receive(worker: string, limit: number, waitMs: number, signal: AbortSignal): Promise<Delivery[]> {
    const { transport } = this.services;
    const body = JSON.stringify({ worker, limit, wait_ms: waitMs, lease_ms: this.#leaseMs });
    const call = { path: transport.queuePath(this.queue, "receive"), body, waitMs };
    const action = `receive from the queue ${this.queue}`;
    return (await transport.call<{ messages: Delivery[] }>(action, call, signal)).messages;
  }

  /** Returns all leases without a failure, including those whose `receive` response has never arrived. */
  async #release(worker: string): Promise<void> {
    const { transport } = this.services;
    const call = { path: transport.queuePath(this.queue, "release"), body: JSON.stringify({ worker }) };
    const action = `return the leases of the queue ${this.queue}`;
    await transport
      .retry(action, (signal) => transport.attempt(call, signal), undefined, RELEASE_TIMEOUT_MS)
      .catch((error: unknown) => this.#warn(`${messageOf(error)}; they will expire instead`));
  }

  /** Takes a job from its delivery to its settlement. Never rejects. */
  async #process(delivery: Delivery, expired: AbortSignal): Promise<void> {
    const cancellation = new AbortController();
    const job = new Job(this.queue, delivery, cancellation.signal, this.services.sender);
    const warn = (text: string) =>
      this.#warn(`job ${job.id} of ${this.queue}, attempt ${job.attempt}: ${text}`);
    const lease = new Lease(this.#settlements, this.queue, delivery, (reason) => {
      warn(reason.message);
      cancellation.abort(reason);
    });
    try {
      let outcome: Outcome = { outcome: "done" };
      try {
        const value = await this.#handle(job, cancellation, expired);
        if (lease.isHeld) await this.#reply(job, value, {}, expired);
      } catch (thrown) {
        expired.throwIfAborted();
        if (!lease.isHeld && thrown === job.signal.reason) return;
        const { error } = (outcome = outcomeOf(thrown));
        if (!(thrown instanceof Retry)) warn(thrown instanceof Reject ? `rejected: ${error}` : error);
        if (lease.isHeld && (outcome.outcome === "dead" || job.attemptsLeft === 0)) {
          // The caller would otherwise wait for its timeout. It gets no stack trace.
          const headers = { [REPLY_ERROR]: error.replace(/\n {4}at .*/gs, "") };
          await this.#reply(job, undefined, headers, expired).catch((error: unknown) =>
            warn(messageOf(error)),
          );
        }
      }
      if (lease.isHeld) await lease.settle(outcome, expired);
    } catch (error) {
      warn(messageOf(error));
    } finally {
      lease.drop();
    }
  }

  /**
   * Waits for the handler until the time limit or the end of a shutdown. JavaScript cannot stop a function, so
   * one that ignores its signal then keeps running, but no longer counts towards the concurrency.
   */
  #handle(job: Job, cancellation: AbortController, expired: AbortSignal): Promise<unknown> {
    const timeoutMs = this.#timeoutMs;
    const reason = () =>
      new FlotillaError("time_limit", `the job has exceeded its time limit of ${timeoutMs} ms`);
    return withTimeout({ timeoutMs, reason, parent: expired }, async (signal) => {
      onAbort(signal, (reason) => cancellation.abort(reason));
      this.activeHandlers++;
      try {
        return await this.handler(job);
      } finally {
        this.activeHandlers--;
      }
    });
  }

  async #reply(job: Job, body: unknown, headers: Record<string, string>, signal: AbortSignal): Promise<void> {
    const address = job.headers["reply-to"];
    if (!address) return;
    try {
      await job.send(address, body, { headers, signal });
    } catch (error) {
      const isCallerGone = error instanceof FlotillaError && (error.status === 404 || error.status === 410);
      if (!isCallerGone) throw error;
    }
  }

  #warn(text: string): void {
    this.services.logger.warn(`flotilla: ${text}`);
  }
}

function outcomeOf(thrown: unknown): Outcome & { error: string } {
  const isExpected =
    thrown instanceof Reject ||
    thrown instanceof Retry ||
    (thrown instanceof FlotillaError && thrown.code === "time_limit");
  const error = sendable(isExpected ? messageOf(thrown) : describe(thrown), ERROR_MAX);
  if (thrown instanceof Reject) return { outcome: "dead", error };
  if (!(thrown instanceof Retry)) return { outcome: "retry", error };
  return { outcome: "retry", error, delay_ms: Math.min(Math.ceil(thrown.afterMs), RETRY_DELAY_MAX_MS) };
}
