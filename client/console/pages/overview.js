// The cluster's health, alerts, charts, nodes and moves.
import { HistoryCharts } from '../components/history.js';
import { dataTable, emptyState, errorNote, usageBar, whenLoaded } from '../components/widgets.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, manualLink } from '../core/route.js';
import { bind, component, html } from '../core/view.js';

const ALERTS_SHOWN = 5;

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

function subjectLink({ code, queue, vhost, group }) {
  return queue ? link('queues', queue, { vhost, tab: code.includes('dead') ? 'dead' : '' }) : group && link('groups', group);
}

const AlertList = component(props => {
  let limit = ALERTS_SHOWN;
  const row = same => html`
    <div key=${same[0].message} class="alert">
      <span class="badge ${same[0].severity === 'error' ? 'bad' : 'warn'}">${same[0].severity}</span>
      <div>
        <b>${fmt.sentence(same[0].message)}</b>
        ${same.slice(0, limit).map(alert => html`
          <a class="badge ${subjectLink(alert) && 'info'}" href=${subjectLink(alert)}>${alert.queue || alert.subject}</a>`)}
        <p class="muted">${fmt.sentence(same[0].advice)}</p>
      </div>
      <span class="muted">${fmt.ago(Math.min(...same.map(alert => alert.since_ms)))}</span>
      <a class="button" href=${manualLink(same[0].runbook)}>Runbook</a>
    </div>`;
  return () => {
    const kinds = [...Map.groupBy(props.alerts, alert => alert.message).values()];
    return html`
      <section class="card flush" aria-label="Active alerts">
        ${kinds.slice(0, limit).map(row)}
        ${[kinds, ...kinds].some(list => list.length > limit) && html`
          <footer><button onclick=${() => { limit = Infinity; }}>Show all ${props.alerts.length} alerts</button></footer>`}
      </section>`;
  };
});

const microseconds = value => fmt.duration(value === null ? NaN : value / 1000);

const CHARTS = [
  { title: 'Messages', format: fmt.rate, series: { records_in_per_s: 'In', records_out_per_s: 'Out' } },
  { title: 'Throughput', format: fmt.byteRate, series: { bytes_in_per_s: 'In', bytes_out_per_s: 'Out' } },
  { title: 'Publish latency', format: microseconds, series: { produce_p50_us: 'Median', produce_p99_us: 'p99' }, sparse: true },
  { title: 'Backlog', format: fmt.count, series: { lag_records: 'Group lag', queue_ready: 'In queues' } },
];

function stateBadge(node) {
  const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;
  if (!node.alive) return badge('bad', 'down');
  if (node.state !== 'active') return badge('info', node.state);
  return node.draining ? badge('info', 'draining') : badge('good', 'up');
}

function coresLine({ cores, wanted_cores: wanted = cores, utilization }) {
  const load = utilization === undefined ? '' : `, busiest ${Math.round(100 * utilization)}%`;
  return Math.max(cores, wanted) > 1 && html`<br><small class="muted">${cores === wanted ? cores : `${cores}/${wanted}`} cores${load}</small>`;
}

const NodeTable = component(props => {
  const usage = resource(() => 'nodes', { everyMs: 2000 });
  return () => dataTable({
    columns: 'Node, State, Host, Disk, Memory, #Leaders, #Replicas, #Clients, #Uptime',
    rows: props.cluster.nodes.map(node => ({ ...(node.alive && usage.data?.items.find(item => item.id === node.id)), ...node })),
    cells: row => html`
      <td title=${row.version}><b>Node ${row.id}</b></td>
      <td>${stateBadge(row)}${row.id === props.cluster.controller && html`<span class="badge">controller</span>`}${coresLine(row)}</td>
      <td>${row.host} <span class="muted">${row.rack}</span></td>
      <td>${usageBar(row.disk_used_bytes, row.disk_bytes)}</td>
      <td>${usageBar(row.memory_bytes, row.memory_limit_bytes)}</td>
      <td class="number">${fmt.count(row.leaders)}</td>
      <td class="number">${fmt.count(row.replicas)}</td>
      <td class="number">${fmt.count(row.connections)}</td>
      <td class="number">${fmt.duration(row.uptime_ms)}</td>`,
  });
});

function stopVerdict(id, { safe, blocking, small, example }) {
  const note = (tone, text) => html`<p class="note ${tone}" role="status">${text}</p>`;
  if (!safe) return note('bad', `Do not stop node ${id} now: ${fmt.plural(blocking, 'log')} would have no majority in sync, such as ${example}.`);
  if (!small) return note('good', `Node ${id} may be stopped.`);
  return note('warn', `Node ${id} may be stopped, but ${fmt.plural(small, 'log')} with one or two replicas would be unavailable, such as ${example}.`);
}

// The check reads every partition, so only the chosen node is polled. An error replaces the verdict, which may be outdated by then.
const StopCheck = component(props => {
  const choice = { id: '' };
  const check = resource(() => choice.id && `nodes/${choice.id}/stop-check`, { everyMs: 2000 });
  return () => html`
    <div class="actions">
      <label for="stop-check" class="muted">Check before you stop</label>
      <select id="stop-check" ${bind(choice, 'id')}>
        <option value="">Choose a node</option>
        ${props.nodes.map(({ id }) => html`<option key=${id} value=${String(id)}>Node ${id}</option>`)}
      </select>
      ${errorNote(check.error) || (check.data && stopVerdict(choice.id, check.data))}
    </div>`;
});

const MoveTable = component(() => {
  const moves = resource(() => 'balance/moves', { everyMs: 2000 });
  return () => whenLoaded(moves, data => html`
    <h2>Moves <span class="muted">${fmt.count(data.moving.count)} in progress, ${fmt.count(data.queued.count)} queued</span></h2>
    ${dataTable({
      columns: 'Partition, From, To, Reason, Copied', rows: data.moves.slice(0, 50),
      cells: row => html`
        <td class="name">${row.name} / ${row.partition}</td>
        <td>${row.from.join(', ')}</td>
        <td>${row.to.join(', ')}</td>
        <td>${row.reason} ${row.problem && html`<span class="badge warn">${row.problem}</span>`}</td>
        <td>${usageBar(row.copied_bytes, row.total_bytes)}</td>`,
    })}`);
});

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
      ${!cluster.error && errorNote(alerts.error)}
      ${alerts.data?.items.length > 0 && AlertList({ alerts: alerts.data.items })}
      ${NodeTable({ cluster: data })}
      ${StopCheck({ nodes: data.nodes })}
      ${HistoryCharts({ url: 'history', charts: CHARTS })}
      ${data.moving > 0 && MoveTable()}`;
  };
  return () => (cluster.error?.status !== 403 ? whenLoaded(cluster, content) : emptyState('The overview needs the right to monitor the cluster',
    html`You can still use your <a href=${link('topics')}>topics</a> and <a href=${link('queues')}>queues</a>.`));
});
