// The graph of the routes from exchanges and topics to queues and groups.
import { lacksConsumer } from '../components/backlog.js';
import { emptyState, pageHeader, SearchBox, VhostSelect, whenLoaded } from '../components/widgets.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { inVhost, link, route } from '../core/route.js';
import { component, html, memo } from '../core/view.js';

const BOX = { width: 190, height: 64 }, STEP = { x: 340, y: 92 }, MARGIN = 24; // In pixels.
const EDGES_MAX = 300;

/** Returns the edges that lead from a queue NAME to NAME.dead, unless another route includes that. */
function foldableEdges(edges) {
  const ends = Map.groupBy(edges.flatMap(edge => [`${edge.from_kind}:${edge.from}`, `${edge.to_kind}:${edge.to}`]), id => id);
  return new Set(edges.filter(({ kind, from, to_kind, to }) =>
    kind === 'dead_letter' && to_kind === 'queue' && to === `${from}.dead` && ends.get(`queue:${to}`).length === 1));
}

/**
 * Returns the nodes, each with the edges that leave it and the labels of those that arrive. An edge in `folded` becomes a count
 * in its source. The queues of `backlogs` that lack a consumer get a node even if they have no route.
 */
function buildGraph(edges, folded, backlogs, matches) {
  const nodes = new Map();
  const node = (kind, name) => {
    const id = `${kind}:${name}`;
    if (!nodes.has(id)) nodes.set(id, { id, kind, name, column: 0, edges: [], labels: new Set(), samples: [], isTarget: false });
    return nodes.get(id);
  };
  for (const edge of edges) {
    const { from_kind, from: source, to_kind, to: target, kind, label, from_sample, to_sample } = edge;
    const from = Object.assign(node(from_kind, source), { samples: [from_sample] });
    if (folded.has(edge)) {
      from.deadLetters = to_sample && to_sample.ready + to_sample.in_flight + to_sample.delayed;
      continue;
    }
    const to = Object.assign(node(to_kind, target), { isTarget: true });
    to.samples = to_kind === 'group' ? [...to.samples, to_sample] : [to_sample]; // A group has a sample for each topic.
    from.edges.push({ from, to, kind, label });
    if (label || kind === 'dead_letter') to.labels.add(label || 'dead letters');
  }
  for (const queue of backlogs) {
    const drawn = nodes.get(`queue:${queue.name}`);
    if ((drawn || matches(queue.name)) && lacksConsumer(queue, queue.sample.acknowledged_per_s))
      Object.assign(node('queue', queue.name), { lacksConsumer: true, samples: [queue.sample] });
  }
  return [...nodes.values()];
}

/**
 * Sets `x` and `y` of each node. The column is the longest path from a source, as in Sugiyama's layered drawing. A
 * depth-first search breaks the cycles, gives each leaf its own row, and centers each node on its children.
 */
function layOut(nodes) {
  const finished = [], seen = new Set();
  let rows = 0;
  const visit = node => {
    seen.add(node);
    const first = rows;
    for (const { to } of node.edges) if (!seen.has(to)) visit(to);
    rows = Math.max(rows, first + 1);
    node.y = MARGIN + STEP.y * (first + rows - 1) / 2;
    node.rank = finished.push(node);
  };
  for (const node of nodes.toSorted((a, b) => a.isTarget - b.isTarget || !a.edges.length - !b.edges.length)) if (!seen.has(node)) visit(node);
  for (const node of finished.reverse()) {
    node.x = MARGIN + STEP.x * node.column;
    for (const { to } of node.edges) if (to.rank < node.rank) to.column = Math.max(to.column, node.column + 1);
  }
  return nodes;
}

/** Returns the edges that lead to or from a name that matches, directly or indirectly. */
function edgesAround(edges, matches) {
  const follow = (near, far) => {
    const byNode = Map.groupBy(edges, edge => `${edge[`${near}_kind`]}:${edge[near]}`);
    const found = new Set(edges.filter(edge => matches(edge[near])));
    for (const edge of found) byNode.get(`${edge[`${far}_kind`]}:${edge[far]}`)?.forEach(next => found.add(next));
    return found;
  };
  return [...new Set([...follow('to', 'from'), ...follow('from', 'to')])];
}

function select({ edges, truncated }, backlogs, search = '') {
  const matches = name => name.toLowerCase().includes(search.toLowerCase());
  const matching = search ? edgesAround(edges, matches) : edges;
  const nodes = buildGraph(matching.slice(0, EDGES_MAX), foldableEdges(edges), backlogs?.items ?? [], matches);
  return { nodes: layOut(nodes), isPartial: truncated || matching.length > EDGES_MAX };
}

const cut = (text, limit) => (text.length > limit ? `${text.slice(0, limit - 1)}…` : text);

/** Returns the texts for a node's depth and rates. An exchange stores and counts nothing. */
function figuresOf({ kind, samples }) {
  const sum = member => samples.reduce((total, sample) => total + sample?.[member], 0);
  const rate = member => fmt.rate(sum(member));
  switch (kind) {
    case 'topic': return { depth: fmt.bytes(sum('size_bytes')), rates: `in ${rate('appended_per_s')}` };
    case 'queue': return { depth: `${fmt.count(sum('ready'))} ready`, rates: `in ${rate('published_per_s')} · out ${rate('acknowledged_per_s')}` };
    case 'group': return { depth: `lag ${fmt.count(sum('lag'))}`, rates: `out ${rate('committed_per_s')}` };
    default: return {};
  }
}

function curve({ from, to }) {
  if (to.x <= from.x) { // An edge that closes a cycle runs below the boxes.
    const x1 = from.x + BOX.width * 0.6, y1 = from.y + BOX.height, x2 = to.x + BOX.width * 0.4, y2 = to.y + BOX.height;
    return `M${x1} ${y1}C${x1} ${y1 + MARGIN} ${x2} ${y2 + MARGIN} ${x2} ${y2}`;
  }
  const x = from.x + BOX.width, y1 = from.y + BOX.height / 2, y2 = to.y + BOX.height / 2;
  return `M${x} ${y1}C${x + 24} ${y1} ${x + 12} ${y2} ${x + 36} ${y2}H${to.x}`;
}

export const Flows = component(() => {
  const flows = resource(() => inVhost('flows'), { everyMs: 5000 }), selected = memo(select);
  const backlogs = resource(() => inVhost('queues', { backlog: true, fold: true, figures: true, limit: EDGES_MAX }), { everyMs: 5000 });
  let active = null;

  const arrow = edge => html`
    <g class="edge ${edge.kind} ${[edge.from.id, edge.to.id].includes(active) && 'active'}">
      <title>${edge.from.name} to ${edge.to.name}: ${edge.label}</title>
      <path d=${curve(edge)} marker-end="url(#arrow)"/>
    </g>`;
  const box = (node, { depth, rates }) => html`
    <a key=${node.id} href=${link(`${node.kind}s`, node.name)} class="${node.kind} ${node.lacksConsumer && 'no-consumer'}"
       onmouseenter=${() => { active = node.id; }} onmouseleave=${() => { active = null; }}>
      <title>${node.kind} ${node.name}</title>
      <text class="label" x=${node.x - 10} y=${node.y + BOX.height / 2 - 7}>${cut([...node.labels].join(', '), 18)}</text>
      <rect x=${node.x} y=${node.y} ${BOX} rx="8"/>
      <text class="kind" x=${node.x + 12} y=${node.y + 18}>${node.lacksConsumer ? 'no consumer' : node.kind}</text>
      <text x=${node.x + 12} y=${node.y + 37}>${cut(node.name || '(default)', 20)}</text>
      <text class="figures-line depth" x=${node.x + BOX.width - 12} y=${node.y + 18}>${depth}</text>
      <text class="figures-line rates" x=${node.x + 12} y=${node.y + 54}>${rates}</text>
    </a>`;
  const deadLetterLink = node => html`
    <a key=${node.id} href=${link('queues', node.name, { tab: 'dead' })}>
      <text class="mark" x=${node.x + 12} y=${node.y + BOX.height + 14}>↳ ${fmt.plural(node.deadLetters, 'dead letter')}</text>
    </a>`;

  function diagram(data) {
    const { nodes, isPartial } = selected(data, backlogs.data, route.query.search);
    const end = axis => Math.max(...nodes.map(node => node[axis])) + MARGIN;
    return html`
      ${isPartial && html`<p class="note warn">The graph is incomplete. Search for a name to see its routes.</p>`}
      ${(backlogs.error || backlogs.data?.total > EDGES_MAX) && html`<p class="note warn">Queues without a consumer may be unmarked here. The list of queues marks all.</p>`}
      ${nodes.length ? html`
        <div class="card flush scroll">
          <svg class="flows" width=${end('x') + BOX.width} height=${end('y') + BOX.height} role="group" aria-label="Routes of messages">
            <marker id="arrow" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="5" markerHeight="5" orient="auto"><path d="M0 0l8 4-8 4z"/></marker>
            ${nodes.flatMap(node => node.edges).map(arrow)}
            ${nodes.map(node => box(node, figuresOf(node)))}
            ${nodes.filter(node => node.deadLetters).map(deadLetterLink)}
          </svg>
        </div>` : emptyState(data.edges.length ? 'No matches' : 'No routes yet',
        'A route appears when you bind a queue to an exchange, or when a queue or a consumer group reads a topic.')}`;
  }

  return () => html`
    ${pageHeader({ title: 'Flows', summary: 'The routes from exchanges and topics to queues and consumer groups' },
      [VhostSelect(), SearchBox({ label: 'Search flows' })])}
    ${whenLoaded(flows, diagram)}`;
});
