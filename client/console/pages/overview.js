// The cluster's health, map, events, alerts, charts, nodes and moves.
import { AlertList } from '../components/alerts.js';
import { EventList } from '../components/cluster_events.js';
import { ClusterMap } from '../components/cluster_map.js';
import { HistoryCharts } from '../components/history.js';
import { emptyState, errorNote, whenLoaded } from '../components/widgets.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link } from '../core/route.js';
import { component, html } from '../core/view.js';
import { MoveTable, NodeTable } from './nodes.js';

/** Summarizes the cluster and its alerts as {tone, text}. `alerts` is undefined while they are unknown. */
function health({ nodes, controller, partitions, leaderless, problems }, alerts) {
  const down = nodes.filter(node => !node.alive).map(node => String(node.id));
  const names = down.length > 3 ? `${down.length} nodes` : `Node${down.length > 1 ? 's' : ''} ${new Intl.ListFormat('en').format(down)}`;
  const start = down.length ? `${names} ${down.length > 1 ? 'are' : 'is'} down`
    : nodes.length > 1 ? `All ${nodes.length} nodes are up` : 'The node is up';
  const also = down.length ? 'and' : 'but';
  if (leaderless) return { tone: 'bad', text: `${start}, ${also} ${fmt.plural(leaderless, 'partition')} cannot be used.` };
  if (!controller) return { tone: 'bad', text: `${start}, ${also} the cluster has no controller.` };
  if (leaderless === undefined) return { tone: 'warn', text: `${start}, ${also} the state of the partitions is unknown.` };
  if (down.length) return { tone: 'warn', text: `${start}, but every partition is available.` };
  if (alerts?.length) {
    const tone = alerts.some(alert => alert.severity === 'error') ? 'bad' : 'warn';
    return { tone, text: `${start} and every partition is available, with ${fmt.plural(alerts.length, 'active alert')}.` };
  }
  const problem = problems.find(p => p.severity === 'error');
  if (problem) return { tone: 'warn', text: `${start}, but there is a problem${problem.node ? ` on node ${problem.node}` : ''}: ${problem.message}.` };
  return { tone: alerts && 'good', text: `${start}${partitions ? ' and every partition is available' : ''}.` };
}

const microseconds = value => fmt.duration(value === null ? NaN : value / 1000);

const CHARTS = [
  { title: 'Messages', format: fmt.rate, series: { records_in_per_s: 'In', records_out_per_s: 'Out' } },
  { title: 'Throughput', format: fmt.byteRate, series: { bytes_in_per_s: 'In', bytes_out_per_s: 'Out' } },
  { title: 'Publish latency', format: microseconds, series: { produce_p50_us: 'Median', produce_p99_us: 'p99' }, sparse: true },
  { title: 'Backlog', format: fmt.count, series: { lag_records: 'Group lag', queue_ready: 'In queues' } },
];

export const Overview = component(() => {
  const cluster = resource(() => 'cluster', { everyMs: 1000 });
  const alerts = resource(() => cluster.data && 'alerts', { everyMs: 1000 });
  const content = data => {
    const { tone, text } = cluster.error ? { text: 'The state of the cluster is unknown.' } : health(data, alerts.data?.items);
    return html`
      <header class="health ${tone}">
        <h1 aria-live="polite">${text}</h1>
        <p class="muted">Cluster ${data.id} with ${fmt.plural(data.partitions, 'partition')}, as node ${data.node} sees it</p>
      </header>
      <div class="beside">${ClusterMap()}${EventList({ limit: 20 })}</div>
      ${!cluster.error && errorNote(alerts.error)}
      ${AlertList({ alerts: alerts.data?.items })}
      ${HistoryCharts({ url: 'history', charts: CHARTS })}
      ${NodeTable({ cluster: data })}
      ${data.moving > 0 && MoveTable()}`;
  };
  return () => (cluster.error?.status !== 403 ? whenLoaded(cluster, content) : emptyState('The overview needs the right to monitor the cluster',
    html`You can still use your <a href=${link('topics')}>topics</a> and <a href=${link('queues')}>queues</a>.`));
});
