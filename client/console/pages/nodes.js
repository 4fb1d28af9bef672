// The list of nodes, and one node.
import { AlertList } from '../components/alerts.js';
import { ask } from '../components/dialog.js';
import { NodeControls } from '../components/local.js';
import { dataTable, emptyState, errorNote, keyFigure, pageHeader, pageTabs, SearchBox, usageBar, whenLoaded } from '../components/widgets.js';
import { change, path, session } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, manualLink, route } from '../core/route.js';
import { component, html } from '../core/view.js';

const LOG_LINES_SHOWN = 200;

const withUsage = (node, usage) => ({ ...(node.alive && usage.data?.items.find(item => item.id === node.id)), ...node });

function stateBadge(node) {
  const badge = (tone, text) => html`<span class="badge ${tone}">${text}</span>`;
  if (!node.alive) return badge('bad', 'down');
  if (node.state !== 'active') return badge('info', node.state);
  return node.draining ? badge('info', 'draining') : badge('good', 'up');
}

const stateBadges = (node, { controller }) => [stateBadge(node), node.id === controller && html`<span class="badge">controller</span>`];

function coresLine({ cores, wanted_cores: wanted = cores, utilization }) {
  const load = utilization === undefined ? '' : `, busiest ${fmt.percent(utilization)}`;
  return Math.max(cores, wanted) > 1 && html`<br><small class="muted">${cores === wanted ? cores : `${cores}/${wanted}`} cores${load}</small>`;
}

export const NodeTable = component(props => {
  const usage = resource(() => 'nodes', { everyMs: 2000 });
  return () => dataTable({
    columns: `Node, State, Host, Disk, Memory, #Leaders, #Replicas, #Clients, #Uptime${session.isLocal ? ', Actions' : ''}`,
    rows: props.cluster.nodes.map(node => withUsage(node, usage)),
    cells: row => html`
      <td><a href=${link('nodes', row.id)}><b>Node ${row.id}</b></a><br><small class="muted">${row.version.split('/').pop()}</small></td>
      <td>${stateBadges(row, props.cluster)}${coresLine(row)}</td>
      <td>${row.host} <span class="muted">${row.rack}</span></td>
      <td>${usageBar(row.disk_used_bytes, row.disk_bytes)}</td>
      <td>${usageBar(row.memory_bytes, row.memory_budget_bytes)}</td>
      <td class="number">${fmt.count(row.leaders)}</td>
      <td class="number">${fmt.count(row.replicas)}</td>
      <td class="number">${fmt.count(row.connections)}</td>
      <td class="number">${fmt.duration(row.uptime_ms)}</td>
      ${session.isLocal && html`<td>${NodeControls({ id: row.id })}</td>`}`,
  });
});

function stopVerdict(id, { safe, blocking, small, example }) {
  const note = (tone, text) => html`<p class="note ${tone}" role="status">${text}</p>`;
  if (!safe) return note('bad', `Do not stop node ${id} now: ${fmt.plural(blocking, 'log')} would have no majority in sync, such as ${example}.`);
  if (!small) return note('good', `Node ${id} can be stopped safely.`);
  return note('warn', `Node ${id} can be stopped, but ${fmt.plural(small, 'log')} with one or two replicas would be unavailable, such as ${example}.`);
}

const problemNote = ({ node, severity, message, advice }) => html`
  <p class="note ${severity === 'error' ? 'bad' : 'warn'}"><b>${fmt.sentence(node ? `Node ${node}: ${message}` : message)}</b> ${advice}</p>`;

export const MoveTable = component(() => {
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

const levelLine = ({ feature_level: level }) => level > 0 && html`
  <p class="muted">The cluster is at feature level ${level}. <a href=${manualLink('how-to/upgrade.md')}>About upgrades</a></p>`;

export const Nodes = component(() => {
  const cluster = resource(() => 'cluster', { everyMs: 1000 });
  return () => html`
    ${pageHeader({ title: 'Nodes' }, html`<a href=${manualLink('how-to/nodes.md')}>Add or remove a node</a>`)}
    ${whenLoaded(cluster, data => html`${data.problems.map(problemNote)}${NodeTable({ cluster: data })}${levelLine(data)}${data.moving > 0 && MoveTable()}`)}`;
});

const askToDrain = id => ask({
  title: `Drain node ${id}?`, action: 'Drain', text: 'Other nodes take over its leaderships. It keeps its replicas, and clients keep working.',
  async submit() {
    const { leaders } = await change('PUT', `nodes/${id}/drain`);
    return leaders ? `Node ${id} still leads ${fmt.plural(leaders, 'partition')} that no other node can take.` : `Drained node ${id}.`;
  },
});

const askToUndrain = id => ask({
  title: `Undrain node ${id}?`, action: 'Undrain', text: 'Its leaderships return to it.',
  submit: () => change('DELETE', `nodes/${id}/drain`).then(() => `Node ${id} may lead again.`),
});

const listenerTable = ({ listeners }) => dataTable({
  columns: 'Listener, Protocol, Address, Security', rows: listeners.map((row, id) => ({ ...row, id })),
  cells: row => html`<td>${row.name}</td><td><span class="badge">${row.protocol}</span></td><td class="mono">${row.host}:${row.port}</td><td>${row.security}</td>`,
  empty: emptyState('No listeners are known', 'A node publishes them when it starts.'),
});

const matchesSearch = text => text.toLowerCase().includes((route.query.search ?? '').toLowerCase());

const NodeSettings = component(({ id }) => {
  const settings = resource(() => `nodes/${id}/settings`);
  return () => whenLoaded(settings, data => html`
    <div class="actions">${SearchBox({ label: 'Search settings' })}<a href=${manualLink('reference/configuration.md')}>About these settings</a></div>
    ${dataTable({
      columns: 'Setting, Value', rows: Object.entries(data.settings).filter(([name]) => matchesSearch(name)),
      cells: ([name, value]) => html`<td class="mono">${name}</td><td class="mono long">${value}</td>`,
    })}`);
});

const NodeLog = component(({ id }) => {
  const log = resource(() => `nodes/${id}/log`, { everyMs: 5000 });
  return () => whenLoaded(log, ({ lines, missing_cores: missing }) => html`
    <div class="actions">${SearchBox({ label: 'Search the log' })}<a href=${manualLink('reference/log-messages.md')}>About these messages</a></div>
    ${missing.length > 0 && html`<p class="note warn">The log lacks the cores that did not respond: ${missing.join(', ')}.</p>`}
    ${dataTable({
      columns: `Recent lines (newest first; at most ${LOG_LINES_SHOWN})`, rows: lines.filter(matchesSearch).slice(-LOG_LINES_SHOWN).reverse().map(line => ({ id: line })),
      cells: row => html`<td class="mono long">${row.id}</td>`,
    })}`);
});

function currentTab(node) {
  switch (route.query.tab) {
    case 'settings': return NodeSettings({ id: node.id });
    case 'log': return NodeLog({ id: node.id });
    default: return listenerTable(node);
  }
}

export const NodePage = component(({ name }) => {
  const cluster = resource(() => 'cluster', { everyMs: 1000 });
  const current = () => cluster.data?.nodes.find(node => String(node.id) === name);
  const usage = resource(() => current() && 'nodes', { everyMs: 2000 });
  const alerts = resource(() => current() && 'alerts', { everyMs: 1000 });
  const stopCheck = resource(() => current()?.alive && path`nodes/${name}/stop-check`, { everyMs: 2000 });

  function content(node, problems) {
    const own = (alerts.data?.items ?? []).filter(alert => alert.node === node.id);
    // An error replaces the verdict, which may be outdated by then.
    return html`
      ${AlertList({ alerts: own })}
      ${problems.filter(problem => problem.node === node.id && !own.some(alert => alert.code === problem.code)).map(problemNote)}
      <dl class="figures">
        ${keyFigure('Leaders', fmt.count(node.leaders))}
        ${keyFigure('Replicas', fmt.count(node.replicas))}
        ${keyFigure('Clients', fmt.count(node.connections))}
        ${keyFigure(node.cores > 1 ? `Busiest of ${node.cores} cores` : 'Busy', fmt.percent(node.utilization))}
        ${keyFigure('Uptime', fmt.duration(node.uptime_ms))}
      </dl>
      <dl class="figures">
        ${keyFigure('Disk', usageBar(node.disk_used_bytes, node.disk_bytes))}
        ${keyFigure('Use of memory-bytes', usageBar(node.memory_bytes, node.memory_budget_bytes))}
      </dl>
      ${errorNote(stopCheck.error) || (stopCheck.data && stopVerdict(node.id, stopCheck.data))}
      ${pageTabs({ '': 'Listeners', settings: 'Settings', log: 'Log' })}
      ${currentTab(node)}`;
  }

  const summary = node => html`
    ${stateBadges(node, cluster.data)} ${[node.host, node.rack && `rack ${node.rack}`, node.version].filter(Boolean).join(' · ')}`;
  return () => {
    const node = current();
    return html`
      ${pageHeader({ parent: 'Nodes', title: `Node ${name}`, summary: node && !cluster.error && summary(node) }, html`
        ${NodeControls({ id: Number(name) })}
        ${node?.alive && html`<button onclick=${() => (node.draining ? askToUndrain : askToDrain)(node.id)}>${node.draining ? 'Undrain' : 'Drain'}</button>`}`)}
      ${whenLoaded(cluster, ({ problems }) => (node ? content(withUsage(node, usage), problems) : emptyState('There is no such node', 'It may have left the cluster.')))}`;
  };
});
