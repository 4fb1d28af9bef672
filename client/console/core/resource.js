// A resource is the result of a GET that a component keeps up to date.
import { request, session } from './api.js';
import { onRemove, redraw, watch } from './view.js';

const RATE_SAMPLES = 5; // A rate is the average over this many responses, unless the option `rateSamples` gives another number.

class Resource {
  data = null; // The last result. It remains while the node is unavailable.
  error = null;
  samples = [];
  #url; #everyMs; #timeoutMs; #rateSamples; #timer; #controller;

  constructor({ everyMs, timeoutMs, rateSamples = RATE_SAMPLES }) {
    this.#rateSamples = rateSamples;
    this.#everyMs = everyMs;
    this.#timeoutMs = timeoutMs;
  }

  /** Returns the growth per second of the counter that `pick` selects from a result, or undefined. */
  rate(pick) {
    const first = this.samples[0], last = this.samples.at(-1);
    const rate = first && (pick(last.data) - pick(first.data)) / (last.timeMs - first.timeMs) * 1000;
    return rate >= 0 ? rate : undefined;
  }

  /** Returns the rate of a member of the list's item with this name. */
  itemRate(name, member) { return this.rate(data => data.items.find(item => item.name === name)?.[member]); }

  stop() {
    clearTimeout(this.#timer);
    this.#controller?.abort();
  }

  async load(url) {
    this.stop();
    if (url !== this.#url) Object.assign(this, { data: null, error: null, samples: [] });
    this.#url = url;
    if (!url) return;
    const { signal } = this.#controller = new AbortController();
    try {
      const data = await request('GET', url, { signal, timeoutMs: this.#timeoutMs });
      const samples = [...this.samples, { data, timeMs: performance.now() }].slice(-this.#rateSamples);
      if (!signal.aborted) Object.assign(this, { data, error: null, samples });
    } catch (error) {
      if (!signal.aborted) Object.assign(this, { error, samples: [] }, [403, 404].includes(error.status) && { data: null });
    }
    redraw();
    // Each denied request is an entry in the audit log, so it is not repeated.
    if (!signal.aborted && this.#everyMs && this.error?.status !== 403) this.#schedule();
  }

  #schedule() {
    this.#timer = setTimeout(() => (document.hidden ? this.#schedule() : this.load(this.#url)), this.#everyMs);
  }
}

/**
 * In a setup function: returns the Resource at `url()`. It reloads when the URL changes, after every change that the user makes,
 * and with `everyMs` periodically while the tab is visible. At most one request is in flight. A false URL loads nothing.
 */
export function resource(url, options = {}) {
  const loaded = new Resource(options);
  watch(() => [url(), session.changes], current => loaded.load(current));
  onRemove(() => loaded.stop());
  return loaded;
}
