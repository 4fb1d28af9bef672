import { checkOptions } from "./arguments.js";
import type { ClientOptions } from "./config.js";
import { FlotillaError } from "./errors.js";
import type { Reply, SendResult } from "./message.js";
import {
  HttpSender,
  type PublishOptions,
  type RequestOptions,
  type Sender,
  type SendOptions,
} from "./sender.js";
import { after, onAbort, sharedController } from "./time.js";
import { Transport } from "./transport.js";
import { type Handler, type Services, Worker, type WorkerOptions } from "./worker.js";

export interface RunOptions {
  /** How long running jobs may take after a stop. Then they return to their queues. Default: 25 seconds. */
  graceMs?: number | undefined;
  /** Stops the workers. With it, SIGTERM and SIGINT are left to the application. */
  signal?: AbortSignal | undefined;
}

const GRACE_MS = 25_000;
/** The time that the code after `run` has, if a handler keeps the process alive. */
const EXIT_DELAY_MS = 3000;
const STOP_SIGNALS = ["SIGTERM", "SIGINT"] as const;

/**
 * Sends messages and runs workers. A process needs only one. It connects on its first use.
 *
 * @example
 * const app = new Client();
 * app.worker("billing", { concurrency: 8 }, async (job) => {
 *   const order = job.json<Order>();
 *   if (order.total < 0) throw new Reject("negative total");
 *   await job.send("mail", { to: order.email }, { id: job.id });
 * });
 * await app.run();
 */
export class Client implements Sender {
  readonly #services: Services;
  readonly #workers: Worker[] = [];
  readonly #pending = new Set<Promise<unknown>>();
  /** Exists while `run` is active. */
  #draining: AbortController | undefined;

  constructor(options: ClientOptions = {}) {
    checkOptions(options, {
      urls: "String or Array",
      vhost: "String",
      user: "String",
      password: "String",
      passwordFile: "String",
      token: "String or Function or AsyncFunction",
      tokenFile: "String",
      caFile: "String",
      certFile: "String",
      keyFile: "String",
      deadlineMs: "Number",
      logger: "any",
      env: "any",
    });
    const transport = new Transport(options);
    this.#services = { transport, sender: new HttpSender(transport), logger: options.logger ?? console };
  }

  send(queue: string, body: unknown, options?: SendOptions): Promise<SendResult> {
    return this.#track(this.#services.sender.send(queue, body, options));
  }

  publish(topic: string, body: unknown, options?: PublishOptions): Promise<SendResult> {
    return this.#track(this.#services.sender.publish(topic, body, options));
  }

  request(queue: string, body: unknown, options?: RequestOptions): Promise<Reply> {
    return this.#track(this.#services.sender.request(queue, body, options));
  }

  /** Registers the handler of a queue, which must exist when `run` starts. */
  worker(queue: string, handler: Handler): this;
  worker(queue: string, options: WorkerOptions, handler: Handler): this;
  worker(queue: string, ...rest: [Handler] | [WorkerOptions, Handler]): this {
    const [options, handler] = rest.length === 1 ? [{}, ...rest] : rest;
    if (typeof handler !== "function")
      throw new TypeError("the last argument of worker() must be the handler");
    if (this.#draining) throw new Error("the workers are running already; call worker() before run()");
    this.#workers.push(new Worker(this.#services, queue, handler, options));
    return this;
  }

  /**
   * Runs the workers until SIGTERM, SIGINT or `close`, and then lets their jobs finish. A second signal ends that
   * wait. Rejects if a worker cannot start, for example because its queue or a right is missing.
   */
  run(options: RunOptions = {}): Promise<void> {
    return this.#track(this.#run(options));
  }

  /** Stops the workers, waits for the operations in progress, and closes the connections. */
  async close(): Promise<void> {
    this.#draining?.abort();
    while (this.#pending.size > 0) await Promise.allSettled(this.#pending);
    this.#services.transport.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #run(options: RunOptions): Promise<void> {
    checkOptions(options, { graceMs: "Number", signal: "any" });
    const { graceMs = GRACE_MS, signal } = options;
    if (this.#workers.length === 0) throw new Error("there is nothing to run; call worker() first");
    if (this.#draining) throw new Error("the workers are running already");
    const draining = (this.#draining = sharedController());
    const expired = sharedController();
    const expire = () =>
      expired.abort(new FlotillaError("stopped", "the worker has stopped before the job's end"));
    let signalCount = 0;
    const onSignal = () => (++signalCount === 1 ? draining.abort() : expire());

    using cleanup = new DisposableStack();
    cleanup.defer(onAbort(signal, () => draining.abort()));
    onAbort(draining.signal, () => cleanup.defer(after(graceMs, expire)));
    for (const name of signal ? [] : STOP_SIGNALS) {
      process.on(name, onSignal);
      cleanup.defer(() => process.off(name, onSignal));
    }

    // If one worker cannot start, the others stop too.
    const shutdown = { draining: draining.signal, expired: expired.signal };
    const results = await Promise.allSettled(
      this.#workers.map((worker) => worker.run(shutdown).finally(() => draining.abort())),
    );
    this.#draining = undefined;
    if (signalCount > 0) this.#exitDespiteHandlers();
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  /** The timer does not keep the process alive, so it fires only if something else does. */
  #exitDespiteHandlers(): void {
    setTimeout(() => {
      if (!this.#workers.some((worker) => worker.activeHandlers > 0)) return;
      this.#services.logger.warn(
        "flotilla: exiting although a handler has ignored its signal and still runs",
      );
      process.exit();
    }, EXIT_DELAY_MS).unref();
  }

  #track<T>(operation: Promise<T>): Promise<T> {
    this.#pending.add(operation);
    return operation.finally(() => this.#pending.delete(operation));
  }
}
