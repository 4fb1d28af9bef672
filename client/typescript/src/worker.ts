import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { setImmediate } from "node:timers/promises";
import { checkOptions, kindOf } from "./arguments.js";
import { Batcher } from "./batcher.js";
import type { Logger } from "./config.js";
import { describe, FlotillaError, messageOf, Reject, Retry } from "./errors.js";
import { type Delivery, Job } from "./job.js";
import { Lease, type Outcome, type Settlements } from "./lease.js";
import { sendable, SendResult } from "./message.js";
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
const HUNG_HANDLERS_MAX = 64;
const RECEIVE_MAX = 1000;
const RECEIVE_PAUSE_MS = 2000;
/** With the default grace period, this ends a stop within the 30 seconds that Kubernetes allows. */
const RELEASE_TIMEOUT_MS = 4000;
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
  readonly #jobs = new Set<Promise<void>>();

  constructor(
    private readonly services: Services,
    private readonly queue: string,
    private readonly handler: Handler,
    options: WorkerOptions,
  ) {
    checkOptions(options, { concurrency: "Number", timeoutMs: "Number", leaseMs: "Number" });
    const { concurrency = 1, timeoutMs = TIMEOUT_MS, leaseMs } = options;
    this.#concurrency = positive("concurrency", Math.floor(concurrency));
    this.#timeoutMs = positive("timeoutMs", timeoutMs);
    this.#leaseMs = leaseMs === undefined ? undefined : Math.ceil(positive("leaseMs", leaseMs));
    this.#settlements = new Batcher(services.transport, "settlements", "settlements");
  }

  /** Works until the shutdown. Rejects if the queue or a right is missing, or if too many handlers hang. */
  async run(shutdown: Shutdown): Promise<void> {
    const name = `${hostname().slice(0, 64)}-${process.pid}-${randomUUID().slice(0, 8)}`;
    try {
      // The name is new, so this only checks the login, the queue and the right.
      await this.#release(`receive from the queue ${this.queue}`, name, shutdown.draining);
    } catch (error) {
      if (shutdown.draining.aborted) return;
      throw error;
    }
    try {
      await this.#startJobs(name, shutdown);
    } finally {
      await Promise.all(this.#jobs);
      await this.#release(`release the queue ${this.queue}`, name, undefined, RELEASE_TIMEOUT_MS).catch(
        (error: unknown) => this.#warn(`${messageOf(error)}; unfinished jobs return when their leases end`),
      );
    }
  }

  async #startJobs(name: string, { draining, expired }: Shutdown): Promise<void> {
    let onJobEnded = () => {};
    while (!draining.aborted) {
      if (this.activeHandlers > this.#concurrency + HUNG_HANDLERS_MAX) {
        const what = `${this.activeHandlers - this.#jobs.size} handlers of the queue ${this.queue} ignore job.signal`;
        throw new FlotillaError(
          "hung_handlers",
          `${what}; restart the process, and give their calls a timeout`,
        );
      }
      try {
        if (this.#jobs.size >= this.#concurrency) {
          await abortable(new Promise<void>((resolve) => (onJobEnded = resolve)), draining);
        }
        await setImmediate(); // The jobs of one batch of settlements end together, and share the next receive.
        for (const delivery of await this.#receive(name, draining)) {
          const job = this.#process(delivery, expired).finally(() => {
            this.#jobs.delete(job);
            onJobEnded();
          });
          this.#jobs.add(job);
        }
      } catch (error) {
        if (draining.aborted) return;
        // A worker outlasts an outage, an expired token and a recreated queue.
        this.#warn(`${messageOf(error)}; trying again`);
        await sleep(RECEIVE_PAUSE_MS, draining).catch(() => {});
      }
    }
  }

  async #receive(worker: string, signal: AbortSignal): Promise<Delivery[]> {
    const { transport } = this.services;
    const limit = Math.min(this.#concurrency - this.#jobs.size, RECEIVE_MAX);
    const body = JSON.stringify({ worker, limit, wait_ms: POLL_MS, lease_ms: this.#leaseMs });
    const call = { path: transport.queuePath(this.queue, "receive"), body, waitMs: POLL_MS };
    const action = `receive from the queue ${this.queue}`;
    return (await transport.call<{ messages: Delivery[] }>(action, call, signal)).messages;
  }

  /** Returns all leases without a failure, including those whose `receive` response has never arrived. */
  #release(
    action: string,
    worker: string,
    signal: AbortSignal | undefined,
    timeoutMs?: number,
  ): Promise<void> {
    const { transport } = this.services;
    const call = { path: transport.queuePath(this.queue, "release"), body: JSON.stringify({ worker }) };
    return transport.retry(action, (signal) => transport.attempt(call, signal), signal, timeoutMs);
  }

  /** Takes a job from its delivery to its settlement. Never rejects. */
  async #process(delivery: Delivery, expired: AbortSignal): Promise<void> {
    const cancellation = new AbortController();
    const { transport, sender } = this.services;
    const job = new Job(transport.vhost, this.queue, delivery, cancellation.signal, sender);
    const lease = new Lease(this.#settlements, this.queue, delivery, (reason) => {
      this.#warn(reason.message, job);
      cancellation.abort(reason);
    });
    try {
      let outcome: Outcome = { outcome: "done" };
      try {
        const value = await this.#handle(job, cancellation, expired);
        if (lease.isHeld) await this.#reply(job, value, {}, expired);
      } catch (thrown) {
        expired.throwIfAborted();
        if (!lease.isHeld) return;
        outcome = await this.#fail(job, thrown, expired);
      }
      if (lease.isHeld) await lease.settle(outcome, expired);
    } catch (error) {
      this.#warn(messageOf(error), job);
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
      const cancelListener = onAbort(signal, (reason) => cancellation.abort(reason));
      this.activeHandlers++;
      try {
        const value = await job.run(this.handler);
        // Acknowledging the job would lose it silently.
        if (kindOf(value).endsWith("Generator"))
          throw new TypeError("the handler returned a generator that never ran; use an ordinary function");
        return value instanceof SendResult ? undefined : value; // `return job.send(...)` has no reply.
      } finally {
        this.activeHandlers--;
        cancelListener();
      }
    });
  }

  /** Reports a failed attempt, and returns its outcome. */
  async #fail(job: Job, thrown: unknown, signal: AbortSignal): Promise<Outcome> {
    const outcome = outcomeOf(thrown);
    const isFinal = outcome.outcome === "dead" || job.attemptsLeft === 0;
    if (isFinal || !(thrown instanceof Retry)) this.#warn(outcome.error, job);
    if (isFinal) {
      // A caller would otherwise wait for its timeout. It gets no stack trace.
      const headers = { [REPLY_ERROR]: outcome.error.replace(/\n {4}at .*/s, "") };
      await this.#reply(job, undefined, headers, signal).catch((error: unknown) =>
        this.#warn(messageOf(error), job),
      );
    }
    return outcome;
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

  #warn(text: string, job?: Job): void {
    const subject = job ? `job ${job.id} of ${job.queue}, attempt ${job.attempt}: ` : "";
    this.services.logger.warn(`flotilla: ${subject}${text}`);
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
