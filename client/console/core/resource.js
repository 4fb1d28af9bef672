// A resource is the result of a GET that a component keeps up to date.
import { request, session } from './api.js';
import { onRemove, redraw, watch } from './view.js';

const RATE_SAMPLES = 5; // A rate is the average over this many responses, unless the option `rateSamples` gives another number.
const WHOLE_LIST = /(?<=[?&])limit=all(?=&|$)/;
const LIST_STEP = 500, LIST_MAX = 10000; // In items.

/** Works like a GET. With the parameter limit=all, it joins the pages of a list, up to LIST_MAX items. */
async function get(url, options) {
  const step = skip => request('GET', url.replace(WHOLE_LIST, `limit=${LIST_STEP}&skip=${skip}`), options);
  const result = await step(0);
  for (let skip = LIST_STEP; WHOLE_LIST.test(url) && skip < Math.min(result.total, LIST_MAX); skip += LIST_STEP) {
    const { items, incomplete } = await step(skip);
    result.items.push(...items);
    result.incomplete ||= incomplete;
  }
  return result;
}

/** Returns true if the URLs address a page and the whole of the same list. The table then stays, with its focus, until the new rows arrive. */
function isSameList(a, b) {
  const list = url => url.split(/[?&]/).filter(part => !/^(skip|limit)=/.test(part)).join();
  return Boolean(a && b) && WHOLE_LIST.test(a) !== WHOLE_LIST.test(b) && list(a) === list(b);
}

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
  rate(pick, samples = this.samples) {
    const first = samples[0], last = samples.at(-1);
    const rate = first && (pick(last.data) - pick(first.data)) / (last.timeMs - first.timeMs) * 1000;
    return rate >= 0 ? rate : undefined;
  }

  /** Returns the recent results, the newest last. There are none after an error. */
  history() { return this.samples.map(({ data }) => data); }

  /** Returns the recent values of the list's item with this name, the newest last. */
  itemHistory(name) { return this.#itemSamples(name).map(({ data }) => data); }

  /** Returns the rate of a member of that item. */
  itemRate(name, member) { return this.rate(item => item[member], this.#itemSamples(name)); }

  #itemSamples(name) {
    const all = this.samples.map(sample => {
      sample.byName ??= new Map(sample.data.items.map(item => [item.name, item]));
      return { data: sample.byName.get(name), timeMs: sample.timeMs };
    });
    return all.slice(all.findLastIndex(({ data }) => !data) + 1);
  }

  stop() {
    clearTimeout(this.#timer);
    this.#controller?.abort();
  }

  async load(url) {
    this.stop();
    if (url !== this.#url && !isSameList(url, this.#url)) Object.assign(this, { data: null, error: null, samples: [] });
    this.#url = url;
    if (!url) return;
    const { signal } = this.#controller = new AbortController();
    try {
      const data = await get(url, { signal, timeoutMs: this.#timeoutMs });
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
    // A list that takes several requests is loaded less often.
    const requests = WHOLE_LIST.test(this.#url) ? Math.ceil(this.data?.items?.length / LIST_STEP) || 1 : 1;
    this.#timer = setTimeout(() => (document.hidden ? this.#schedule() : this.load(this.#url)), this.#everyMs * requests);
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
