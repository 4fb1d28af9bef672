import type { Batcher } from "./batcher.js";
import { FlotillaError } from "./errors.js";
import type { Delivery } from "./job.js";
import { after, sleep } from "./time.js";

export interface Outcome {
  outcome: "done" | "retry" | "dead" | "extend";
  delay_ms?: number;
  error?: string;
}

export type Settlements = Batcher<Outcome & { receipt: string }, { result: "settled" | "already_settled" }>;

/** A reason for `abort`, which would otherwise capture a stack trace for each job. */
const ENDED = new Error("the lease has ended");

/** The claim on one message. It renews itself until it is settled, dropped or lost. */
export class Lease {
  readonly #ended = new AbortController();
  #cancelExpiry = () => {};

  /** `onLost` is called at most once, and not after `settle` or `drop`. */
  constructor(
    private readonly settlements: Settlements,
    private readonly queue: string,
    private readonly delivery: Delivery,
    private readonly onLost: (reason: FlotillaError) => void,
  ) {
    this.#keep().catch((cause: unknown) => this.#lose("the node has ended it", cause));
  }

  get isHeld(): boolean {
    return !this.#ended.signal.aborted;
  }

  async settle(outcome: Outcome, signal: AbortSignal): Promise<void> {
    this.drop();
    await this.#submit("settle the job", outcome, signal);
  }

  /** Stops the renewals, and leaves the lease to expire or to be released. */
  drop(): void {
    this.#cancelExpiry();
    this.#ended.abort(ENDED);
  }

  /** Runs until the lease ends, and then rejects. */
  async #keep(): Promise<never> {
    const lengthMs = this.delivery.lease_ms;
    const { signal } = this.#ended;
    let failure: unknown;
    const expireIn = (delayMs: number) => {
      this.#cancelExpiry();
      this.#cancelExpiry = after(delayMs, () => this.#lose("no renewal has succeeded in time", failure));
    };
    expireIn(lengthMs);
    for (let startMs = performance.now(); ;) {
      await sleep(startMs + lengthMs / 3 - performance.now(), signal);
      // The node starts the new lease after this moment, so counting from here never overestimates it.
      startMs = performance.now();
      try {
        await this.#submit("renew the lease", { outcome: "extend", delay_ms: lengthMs }, signal);
        signal.throwIfAborted();
        expireIn(startMs + lengthMs - performance.now());
      } catch (error) {
        if (signal.aborted || (error instanceof FlotillaError && error.code === "lease_lost")) throw error;
        failure = error;
      }
    }
  }

  #submit(action: string, outcome: Outcome, signal: AbortSignal) {
    return this.settlements.submit(
      action,
      this.queue,
      { receipt: this.delivery.receipt, ...outcome },
      signal,
    );
  }

  #lose(why: string, cause: unknown): void {
    if (!this.isHeld) return;
    this.drop();
    this.onLost(new FlotillaError("lease_lost", `the lease is lost, because ${why}`, { cause }));
  }
}
