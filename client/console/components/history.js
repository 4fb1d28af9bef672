// The charts of the last hour, which the nodes keep for the cluster and for each topic, queue and group.
import { request, withQuery } from '../core/api.js';
import { duration } from '../core/format.js';
import { link, route } from '../core/route.js';
import { component, html, onRemove, redraw } from '../core/view.js';
import { TimeChart } from './chart.js';
import { clusterEvents } from './cluster_events.js';
import { errorNote } from './widgets.js';

const SPANS_MINUTES = [5, 15, 60];
const HOUR_MS = 3600e3;
const POLL_MS = 2500;

/** The events of a consumer group concern only the overview and that group's page. */
const concernsPage = ({ group }) => !group || !route.section || (route.section === 'groups' && route.name === group);

/**
 * `url` and `parameters` address a history, and `charts` lists the properties of each TimeChart.
 * It loads the whole hour once, and then only the newest samples.
 */
export const HistoryCharts = component(({ url, parameters, charts }) => {
  let samples = [], isOmitted = false, error = null, isLoading = false;
  const log = clusterEvents();

  async function load() {
    isLoading = true;
    try {
      // The last samples are loaded again, because a slow node may have added to them.
      const result = await request('GET', withQuery(url, { ...parameters, since_ms: samples.at(-4)?.time_ms }));
      const all = [...samples.filter(old => old.time_ms < (result.samples[0]?.time_ms ?? Infinity)), ...result.samples];
      [samples, isOmitted, error] = [all.filter(sample => sample.time_ms >= all.at(-1).time_ms - HOUR_MS), result.omitted, null];
    } catch (failure) {
      error = failure;
    }
    isLoading = false;
    redraw();
  }

  load();
  // Each denied request is an entry in the audit log, so it is not repeated.
  const timer = setInterval(() => document.hidden || isLoading || error?.status === 403 || load(), POLL_MS);
  onRemove(() => clearInterval(timer));

  return () => {
    if (isOmitted) return html`<p class="note info">There are no charts, because the nodes already keep the history of 10,000 other topics, queues and groups.</p>`;
    const coveredMs = samples.length && samples.at(-1).time_ms - samples[0].time_ms;
    const minutes = SPANS_MINUTES.find(m => m === Number(route.query.minutes)) ?? SPANS_MINUTES.find(m => m * 60e3 >= coveredMs);
    const events = log.items?.filter(concernsPage);
    return html`
      <section class="stack">
        <div class="section-header">
          <h2>Traffic</h2>
          <nav class="segments" aria-label="Time span">
            ${SPANS_MINUTES.map(m => html`
              <a href=${link(route.section, route.name, { ...route.query, minutes: m })} aria-current=${m === minutes}>${duration(m * 60e3)}</a>`)}
          </nav>
        </div>
        ${error?.status > 0 && errorNote(error)}
        <div class="charts">${charts.map(chart => TimeChart({ ...chart, samples, events, spanMs: minutes * 60e3 }))}</div>
      </section>`;
  };
});
