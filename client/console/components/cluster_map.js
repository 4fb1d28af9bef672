// The live map: a box for each node, with a cell for each of its replicas.
import { withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, route } from '../core/route.js';
import { component, html, memo } from '../core/view.js';
import { board, cellArea, cellLegend, cellSize } from './board.js';
import { NodeControls } from './local.js';
import { errorNote, loading, SearchBox } from './widgets.js';

const NAMED_ROWS_MAX = 4; // More topics than this share one row, and so do more queues.
const STATES = { leader: 'Leader', follower: 'Follower', behind: 'Behind', leaderless: 'No leader', offline: 'Offline', unknown: 'Unknown' };
const DENSE_ORDER = ['leaderless', 'unknown', 'behind', 'leader', 'follower', 'offline'];
const KINDS = ['Topics', 'Queues', 'Not visible to you', 'Internal'];
const [TOPIC, QUEUE, HIDDEN, INTERNAL] = KINDS;

function describeItem({ topic, queue, vhost, inbox, internal }, index) {
  const kind = internal ? INTERNAL : topic ? TOPIC : queue ? QUEUE : HIDDEN;
  const name = topic ?? (queue && `${queue}${vhost === '/' ? '' : ` in ${vhost}`}${inbox ? ' (inbox)' : ''}`);
  const href = name && link(topic ? 'topics' : 'queues', topic ?? queue, { vhost, tab: 'partitions' });
  return { kind, name, href, key: `${kind}/${name ?? index}`, title: name ? `${topic ? 'Topic' : 'Queue'} ${name}` : 'A hidden topic or queue' };
}

/** Returns the partitions of a response in the order of the map, each with its `item` and the `key` of its cells. */
function listPartitions({ items = [] }) {
  const byName = (a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) || (a.name ?? '').localeCompare(b.name ?? '');
  return items.map((item, i) => ({ ...describeItem(item, i), partitions: item.partitions })).sort(byName)
    .flatMap(item => item.partitions.map(partition => ({ ...partition, item, key: `${item.key}/${partition.partition}` })));
}

function replicaState({ leader, behind }, node, { isolated }) {
  // Beyond a cut, the other nodes may well have a leader.
  if (!leader) return isolated ? 'unknown' : 'leaderless';
  if (!node?.alive) return 'offline';
  return leader === node.id ? 'leader' : behind?.includes(node.id) ? 'behind' : 'follower';
}

function nodeCells(node, partitions, map, { namedKinds, size }) {
  const hasOwnRow = ({ kind }) => namedKinds.includes(kind);
  const cell = (p, isNumbered) => {
    const state = replicaState(p, node, map);
    return html`<a key=${p.key} class="cell ${state}" data-cell=${p.key} href=${p.item.href} tabindex="-1" role=${!p.item.href && 'img'}
                   aria-label="${p.item.title}, partition ${p.partition}: ${STATES[state]}">${isNumbered && p.partition}</a>`;
  };
  // Hundreds of cells in the order of their numbers form a restless pattern. In the order of their states, they read like a bar.
  // Within a state, the partitions that prefer this node come first, so that a failover extends the bar at its end.
  const rank = p => (['small', 'tiny'].includes(size) ? 2 * DENSE_ORDER.indexOf(replicaState(p, node, map)) + (p.replicas[0] !== node.id) : 0);
  const row = ([key, own]) => {
    const { item } = own[0], isNumbered = size === 'large' && hasOwnRow(item);
    return html`
      <div key=${key} class="cell-row">
        <small>${hasOwnRow(item) ? [item.name, item.kind === QUEUE && html` <span class="muted">queue</span>`] : html`<span class="muted">${item.kind}</span>`}</small>
        <div class="cells ${size === 'large' && !isNumbered ? 'medium' : size}">${own.sort((a, b) => rank(a) - rank(b)).map(p => cell(p, isNumbered))}</div>
      </div>`;
  };
  const rows = Map.groupBy(partitions, ({ item }) => (hasOwnRow(item) ? item.key : item.kind));
  return rows.size > 0 && cellArea(`Replicas on node ${node.id}`, [...rows].map(row));
}

/** Computes all that depends on the number of partitions. The argument is JSON, so that an equal response reuses the result. */
function layOut(text) {
  const map = JSON.parse(text), partitions = listPartitions(map);
  const byNode = new Map(map.nodes.map(node => [node.id, []]));
  for (const p of partitions) for (const id of p.replicas) byNode.get(id)?.push(p);
  const own = p => p.item.kind !== INTERNAL;
  const style = {
    namedKinds: [TOPIC, QUEUE].filter(kind => new Set(partitions.map(p => p.item).filter(item => item.kind === kind)).size <= NAMED_ROWS_MAX),
    // Boxes in several rows must be lower.
    size: cellSize(Math.max(...Array.from(byNode.values(), list => list.filter(own).length)) * Math.ceil(map.nodes.length / 4)),
  };
  return {
    partitions: new Map(partitions.map(p => [p.key, p])),
    leaders: new Map(partitions.map(p => [p.key, p.leader && String(p.leader)])),
    cells: new Map(map.nodes.map(node => [node.id, nodeCells(node, byNode.get(node.id), map, style)])),
  };
}

function nodeBox(node, map, cells) {
  const { id, alive, replicas, behind } = node, leads = map.isolated && !alive ? undefined : node.leaders;
  const [tone, state] = !alive ? ['bad', map.isolated ? 'unreachable' : 'down'] : map.isolated ? ['bad', 'no majority']
    : behind ? ['warn', `${fmt.count(behind)} behind`] : ['good', 'up'];
  return html`
    <div key=${id} class="box ${tone} ${!alive && 'lost'}" role="group" aria-label="Node ${id}" data-box=${id} data-node=${id} data-leads=${leads}>
      <div class="box-header">
        <a href=${link('nodes', id)}><b>Node ${id}</b></a>
        ${id === map.controller && html`<small class="muted">controller</small>`}
        <span class="badge ${tone}">${state}</span>
      </div>
      <p class="muted"><b>${fmt.plural(leads, 'leader')}</b> · ${fmt.plural(replicas, 'replica')}</p>
      ${cells}
      <div class="box-controls">${NodeControls({ id })}</div>
    </div>`;
}

const details = (p, map) => p && html`
  <b>${p.item.title}, partition ${p.partition}</b>
  ${p.replicas.map(id => {
    const state = replicaState(p, map.nodes.find(node => node.id === id), map);
    return html`<p><span class="cell ${state}"/>Node ${id}<span class="muted">${STATES[state]}</span></p>`;
  })}`;

function summary({ total }, shown) {
  if (total === undefined) return 'The partitions are unknown until this node has loaded the cluster’s metadata.';
  if (total > shown) return `${fmt.count(shown)} of ${fmt.plural(total, 'partition')}, with problems first. Filter to see others.`;
  return route.query.search && (total ? `The filter selects ${fmt.plural(total, 'partition')}.` : `No name contains “${route.query.search}”.`);
}

export const ClusterMap = component(() => {
  const source = resource(() => withQuery('cluster/map', { search: route.query.search }), { everyMs: 500, timeoutMs: 3000 });
  const toText = memo(JSON.stringify), layOutOnce = memo(layOut), none = new Map();
  let map; // It stays while the result for another filter loads.
  const layout = () => (map = source.data ?? map) && layOutOnce(toText(map));
  const draw = board(() => layout()?.leaders ?? none);

  function content({ partitions, cells }) {
    const { leader, unknown, ...others } = STATES, text = summary(map, partitions.size);
    return html`
      ${map.isolated && html`<p class="note warn">Node ${map.node} reaches no majority, so it cannot know what the other nodes do.</p>`}
      ${draw('nodes', map.nodes.map(node => nodeBox(node, map, cells.get(node.id))), key => details(partitions.get(key), map))}
      ${cellLegend({ leader, 'leader moved': 'New leader', ...others, ...map.isolated && { unknown } })}
      ${text && html`<p class="muted" role="status">${text}</p>`}`;
  }

  return () => html`
    <section class="stack map" aria-label="Map">
      <div class="section-header"><h2>Nodes and partitions</h2>${SearchBox({ label: 'Filter topics and queues' })}</div>
      ${source.error?.status > 0 && errorNote(source.error)}
      <div class="stack ${source.error && 'stale'}">${layout() ? content(layout()) : !source.error && loading()}</div>
    </section>`;
});
