/** Chooses the node for each request, detects nodes that have stopped responding, and retries. */
import { setTimeout as pause } from "node:timers/promises";
import { type ClientOptions, configuredUrls, Credentials } from "./config.js";
import { FlotillaError, messageOf } from "./errors.js";
import { type Call, Http } from "./http.js";
import { abortable, after, positive, sleep, withTimeout } from "./time.js";

/** The longest wait that the API allows in a long poll. */
export const POLL_MS = 10_000;

const DEADLINE_MS = 30_000;
/** A queue remembers an id for this long, so a later retry could store a duplicate. */
const DEADLINE_MAX_MS = 300_000;
/** A node reports its own timeout after 10 seconds, so a longer silence means a broken connection. */
const RESPONSE_TIMEOUT_MS = 15_000;
const PROBE_INTERVAL_MS = 2000;
const PROBE_TIMEOUT_MS = 2000;
const PROBE_STEP_MS = 250;
const DISCOVERY_INTERVAL_MS = 60_000;
/** After such a silence, another cluster may have taken over a learned address. */
const CHECK_MAX_AGE_MS = 1000;
const BACKOFF_MIN_MS = 50;
const BACKOFF_MAX_MS = 2000;
const TRANSIENT_STATUSES = new Set([408, 429, 502, 503, 504]);

/** One node, and the requests that wait for it. */
class Endpoint {
  #abandoned = new AbortController();
  #overdue = 0;
  #isWatching = false;
  #checkedUntilMs = 0;
  #checking: Promise<unknown> | undefined;

  /**
   * `probe` resolves to false if the node cannot serve requests. Only a learned address has a `check`, which
   * rejects if it leads to another cluster, as it can behind a mapped port.
   */
  constructor(
    readonly url: string,
    private readonly probe: () => Promise<boolean>,
    private readonly check?: (signal: AbortSignal) => Promise<unknown>,
  ) {}

  /** Runs a request, with a signal that also fires if the node fails a probe. */
  async watch<T>(parent: AbortSignal, request: (signal: AbortSignal) => Promise<T>): Promise<T> {
    let isOverdue = false;
    const cancelTimer = after(PROBE_INTERVAL_MS, () => {
      isOverdue = true;
      this.#overdue++;
      if (!this.#isWatching) void this.#probeWhileOverdue();
    });
    try {
      const signal = AbortSignal.any([parent, this.#abandoned.signal]);
      if (this.check && performance.now() >= this.#checkedUntilMs)
        await abortable((this.#checking ??= this.#runCheck(this.check)), signal);
      const response = await request(signal);
      if (performance.now() < this.#checkedUntilMs)
        this.#checkedUntilMs = performance.now() + CHECK_MAX_AGE_MS;
      return response;
    } finally {
      if (isOverdue) this.#overdue--;
      cancelTimer();
    }
  }

  /** Concurrent requests share it, so none of their signals may end it. */
  async #runCheck(check: (signal: AbortSignal) => Promise<unknown>): Promise<void> {
    try {
      await check(this.#abandoned.signal);
      this.#checkedUntilMs = performance.now() + CHECK_MAX_AGE_MS;
    } finally {
      this.#checking = undefined;
    }
  }

  /** A frozen node and an empty long poll are both silent, but only the second responds to a probe. */
  async #probeWhileOverdue(): Promise<void> {
    this.#isWatching = true;
    while (this.#overdue > 0) {
      if (!(await this.probe())) {
        this.#abandoned.abort(new FlotillaError("unreachable", `${this.url} is not responding or not ready`));
        this.#abandoned = new AbortController();
      }
      await pause(PROBE_INTERVAL_MS, undefined, { ref: false });
    }
    this.#isWatching = false;
  }
}

export class Transport {
  /** The URLs that the application has named. */
  readonly configured: readonly string[];
  readonly vhost: string;
  readonly #http: Http;
  readonly #vhostQuery: string;
  readonly #deadlineMs: number;
  readonly #closed = new AbortController();
  #urls: readonly string[];
  /** The founding id of the cluster that has advertised the learned URLs. */
  #cluster: string | undefined;
  #current: Endpoint;
  #discoverAtMs = 0;

  constructor(options: ClientOptions) {
    this.#http = new Http(new Credentials(options));
    this.#urls = this.configured = [...new Set(configuredUrls(options))];
    this.vhost = options.vhost || "/";
    this.#vhostQuery = options.vhost === undefined ? "" : `?vhost=${encodeURIComponent(options.vhost)}`;
    this.#deadlineMs = positive("deadlineMs", options.deadlineMs ?? DEADLINE_MS);
    if (this.#deadlineMs > DEADLINE_MAX_MS)
      throw new RangeError(`deadlineMs must be at most ${DEADLINE_MAX_MS}`);
    this.#current = this.#endpointAt(0);
  }

  queuePath(queue: string, operation: string): string {
    return `/v1/queues/${encodeURIComponent(queue)}/${operation}${this.#vhostQuery}`;
  }

  /** Makes a call that is safe to repeat, with retries. `action` completes "cannot ..." in an error. */
  call<T>(action: string, call: Call, signal?: AbortSignal): Promise<T> {
    const deadlineMs = this.#deadlineMs + (call.waitMs ?? 0);
    return this.retry(action, (signal) => this.attempt<T>(call, signal), signal, deadlineMs);
  }

  /** Makes a call once, on the current node. */
  attempt<T>(call: Call, parent: AbortSignal = this.#closed.signal): Promise<T> {
    const endpoint = this.#current;
    if (performance.now() >= this.#discoverAtMs) {
      this.#discoverAtMs = performance.now() + DISCOVERY_INTERVAL_MS;
      void this.#probe(endpoint.url);
    }
    const timeoutMs = RESPONSE_TIMEOUT_MS + (call.waitMs ?? 0);
    const reason = () => new FlotillaError("unreachable", `${endpoint.url} has sent no response`);
    return withTimeout({ timeoutMs, reason, parent }, (signal) =>
      endpoint.watch(signal, (signal) => this.#http.exchange<T>(endpoint.url, call, signal)),
    );
  }

  /** Repeats an attempt after transient errors, with back-off and on other nodes, until the deadline. */
  retry<T>(
    action: string,
    attempt: (signal: AbortSignal) => Promise<T>,
    parent?: AbortSignal,
    timeoutMs = this.#deadlineMs,
  ): Promise<T> {
    const failures: FlotillaError[] = [];
    const reason = () => {
      const cause = failures.at(-1);
      const why = cause?.message ?? `no response from ${this.#current.url}`;
      const message = `cannot ${action} within ${timeoutMs} ms: ${why}`;
      return new FlotillaError("deadline_exceeded", message, { cause });
    };
    return withTimeout({ timeoutMs, reason, parent }, async (signal) => {
      for (;;) {
        this.#closed.signal.throwIfAborted();
        const endpoint = this.#current;
        try {
          return await attempt(signal);
        } catch (error) {
          if (signal.aborted || !(error instanceof FlotillaError)) throw error;
          if (!this.#mayRetry(error, failures)) {
            const { code, message, status, cause } = error;
            throw new FlotillaError(code, `cannot ${action}: ${message}`, { status, cause });
          }
          failures.push(error);
          if (error.status !== 401 && error.status !== 429) this.#leave(endpoint);
        }
        const backoffMs = Math.min(BACKOFF_MIN_MS * 2 ** (failures.length - 1), BACKOFF_MAX_MS);
        await sleep((backoffMs * (1 + Math.random())) / 2, signal);
      }
    });
  }

  close(): void {
    this.#closed.abort(new FlotillaError("closed", "the client is closed"));
    this.#http.close();
  }

  #mayRetry({ code, status }: FlotillaError, earlier: readonly FlotillaError[]): boolean {
    // A token may have been replaced since the attempt.
    if (status === 401) return !earlier.some((error) => error.status === 401);
    // Waiting does not repair a certificate, but another node may have a valid one.
    if (code === "tls")
      return earlier.length + 1 < this.#urls.length || earlier.some((e) => e.code !== "tls");
    return status === undefined ? code === "unreachable" : TRANSIENT_STATUSES.has(status);
  }

  /** Moves to the next node, unless another request has done so already. */
  #leave(failed: Endpoint): void {
    if (failed === this.#current) this.#current = this.#endpointAt(this.#urls.indexOf(failed.url) + 1);
  }

  #endpointAt(index: number): Endpoint {
    const url = this.#urls[index % this.#urls.length]!;
    if (this.configured.includes(url)) return new Endpoint(url, () => this.#probe(url));
    const check = (signal: AbortSignal) =>
      this.#endpoints(url, signal).catch((cause: unknown) => {
        // Another cluster's rejection must not end the call.
        throw new FlotillaError("unreachable", messageOf(cause), { cause });
      });
    return new Endpoint(url, () => this.#probe(url), check);
  }

  /** Returns a node's /v1/endpoints. Rejects if a learned URL leads to another cluster. */
  async #endpoints(url: string, signal: AbortSignal): Promise<Endpoints> {
    const endpoints = await this.#http.exchange<Endpoints>(url, { path: "/v1/endpoints" }, signal);
    // A node of version 1.0 reveals it only as the start of its first topic's id, which needs a right.
    endpoints.founding_id ??= await this.#http
      .exchange<{ id?: string }>(url, { path: "/v1/topics/__consumer_offsets" }, signal)
      .then(({ id }) => id?.slice(0, 16))
      .catch((error: unknown) => {
        const status = error instanceof FlotillaError ? error.status : undefined;
        if (status === undefined || TRANSIENT_STATUSES.has(status)) throw error;
        return undefined;
      });
    if (this.configured.includes(url) || (this.#cluster && endpoints.founding_id === this.#cluster))
      return endpoints;
    throw new FlotillaError(
      "unreachable",
      `the cluster advertises ${url}, but it does not lead to that cluster`,
    );
  }

  /** Returns whether a node can serve requests, and learns the addresses of the others from it. */
  async #probe(url: string): Promise<boolean> {
    const ended = new AbortController();
    const response = this.#endpoints(url, ended.signal);
    try {
      const { urls, ready, founding_id } = await Promise.race([response, this.#probeTimeout(ended.signal)]);
      if (ready) this.#learn(founding_id ? urls : [], founding_id);
      else this.#discoverSoon();
      return ready;
    } catch (error) {
      this.#discoverSoon();
      return error instanceof FlotillaError && error.status !== undefined; // Any response shows that it runs.
    } finally {
      ended.abort();
    }
  }

  /** Waits in steps, so that a handler that blocks the event loop does not make a healthy node look frozen. */
  async #probeTimeout(signal: AbortSignal): Promise<never> {
    for (let ms = 0; ms < PROBE_TIMEOUT_MS; ms += PROBE_STEP_MS) await sleep(PROBE_STEP_MS, signal);
    throw new FlotillaError("unreachable", "the probe has timed out");
  }

  #discoverSoon(): void {
    this.#discoverAtMs = Math.min(this.#discoverAtMs, performance.now() + PROBE_INTERVAL_MS);
  }

  #learn(urls: readonly string[], cluster: string | undefined): void {
    this.#cluster = cluster;
    const scheme = this.configured.some((url) => url.startsWith("https:")) ? /^https:/ : /^https?:/;
    this.#urls = [...new Set([...this.configured, ...urls.filter((url) => scheme.test(url))])];
  }
}

interface Endpoints {
  urls: string[];
  ready: boolean;
  founding_id?: string;
}
