// The graph of the routes from exchanges and topics to queues and groups.
import { healthJudge, healthTone, needsAttention, severity } from '../components/health.js';
import { emptyState, icon, pageHeader, SearchBox, VhostSelect, whenLoaded } from '../components/widgets.js';
import { withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { inVhost, link, route } from '../core/route.js';
import { component, html, memo, onRemove, redraw } from '../core/view.js';

// In pixels. The boxes and the gaps between their columns grow with the canvas.
const BOX_WIDTH = { min: 220, max: 320 }, GAP = { min: 110, max: 420 }, BOX_HEIGHT = 76, ROW = 100, MARGIN = 24;
const LETTER = 7; // The usual width of a character.
const EDGES_MAX = 300, ATTENTION_MAX = 8;

/** Returns the edges that lead from a queue NAME to NAME.dead, unless another route includes that. */
function foldableEdges(edges) {
  const ends = Map.groupBy(edges.flatMap(edge => [`${edge.from_kind}:${edge.from}`, `${edge.to_kind}:${edge.to}`]), id => id);
  return new Set(edges.filter(({ kind, from, to_kind, to }) =>
    kind === 'dead_letter' && to_kind === 'queue' && to === `${from}.dead` && ends.get(`queue:${to}`).length === 1));
}

/**
 * Returns the nodes, each with the edges that leave it and the labels of those that arrive. An edge in `folded` becomes a count
 * in its source. Each of the queues in `troubled` gets a node even if it has no route.
 */
function buildGraph(edges, folded, troubled) {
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
  for (const { name, sample } of troubled) node('queue', name).samples = [sample];
  return [...nodes.values()];
}

/**
 * Sets `column` and `y` of each node. The column is the longest path from a source, as in Sugiyama's layered drawing. A
 * depth-first search breaks the cycles, gives each leaf its own row, and centers each node on its children. A source whose
 * targets are already placed goes beside them.
 */
function layOut(nodes) {
  const finished = [], seen = new Set();
  let rows = 0;
  const visit = node => {
    seen.add(node);
    const first = rows;
    for (const { to } of node.edges) if (!seen.has(to)) visit(to);
    const sharesTargets = rows === first && !node.isTarget && node.edges.some(({ to }) => to.y);
    if (!sharesTargets) rows = Math.max(rows, first + 1);
    node.y = sharesTargets ? Math.max(...node.edges.map(({ to }) => to.y ?? 0)) : MARGIN + ROW * (first + rows - 1) / 2;
    node.rank = finished.push(node);
  };
  for (const node of nodes.toSorted((a, b) => a.isTarget - b.isTarget || !a.edges.length - !b.edges.length)) if (!seen.has(node)) visit(node);
  for (const node of finished.reverse())
    for (const { to } of node.edges) if (to.rank < node.rank) to.column = Math.max(to.column, node.column + 1);
  for (const column of Map.groupBy(nodes.toSorted((a, b) => a.y - b.y), node => node.column).values())
    for (let i = 1; i < column.length; i++) column[i].y = Math.max(column[i].y, column[i - 1].y + ROW);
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

function select({ edges, truncated }, troubled, search = '') {
  const matches = name => name.toLowerCase().includes(search.toLowerCase());
  const matching = search ? edgesAround(edges, matches) : edges;
  const nodes = buildGraph(matching.slice(0, EDGES_MAX), foldableEdges(edges), troubled.filter(({ name }) => matches(name)));
  return { nodes: layOut(nodes), isPartial: truncated || matching.length > EDGES_MAX };
}

/** Sets `x` and `width` of each node so that the columns fill a canvas. Returns the gap between them, and the drawing's width. */
function spread(nodes, canvasWidth) {
  const within = ({ min, max }, value) => Math.floor(Math.min(Math.max(value, min), max));
  const gaps = Math.max(...nodes.map(node => node.column)), free = canvasWidth - 2 * MARGIN;
  const width = within(BOX_WIDTH, 0.7 * free / (gaps + 1)), gap = within(GAP, (free - width * (gaps + 1)) / (gaps || 1));
  for (const node of nodes) Object.assign(node, { x: MARGIN + (width + gap) * node.column, width });
  return { gap, width: 2 * MARGIN + width + (width + gap) * gaps };
}

const cut = (text, pixels) => (text.length * LETTER > pixels ? `${text.slice(0, Math.floor(pixels / LETTER) - 1)}…` : text);

/** Returns the texts for a node's depth and rates. `latest` is the API's item, if it is loaded. An exchange stores and counts nothing. */
function figuresOf({ kind, samples }, latest) {
  const sum = member => (samples.length ? samples.reduce((total, sample) => total + sample?.[member], 0) : NaN);
  const rate = member => fmt.rate(sum(member)), count = member => fmt.count(latest?.[member] ?? sum(member));
  const age = (backlog, ms) => (backlog > 0 && ms >= 1000 ? ` · ${fmt.duration(ms)}` : '');
  switch (kind) {
    case 'topic': return { depth: fmt.bytes(sum('size_bytes')), rates: `in ${rate('appended_per_s')}` };
    case 'queue': return {
      depth: `${count('ready')} ready${age(latest?.ready, latest?.oldest_age_ms)}`, rates: `in ${rate('published_per_s')} · out ${rate('acknowledged_per_s')}`,
    };
    case 'group': return { depth: `lag ${count('lag')}${age(latest?.lag, latest?.lag_ms)}`, rates: `out ${rate('committed_per_s')}` };
    default: return {};
  }
}

function curve({ from, to }, gap) {
  if (to.x <= from.x) { // An edge that closes a cycle runs below the boxes.
    const x1 = from.x + from.width * 0.6, y1 = from.y + BOX_HEIGHT, x2 = to.x + to.width * 0.4, y2 = to.y + BOX_HEIGHT;
    return `M${x1} ${y1}C${x1} ${y1 + MARGIN} ${x2} ${y2 + MARGIN} ${x2} ${y2}`;
  }
  const x = from.x + from.width, y1 = from.y + BOX_HEIGHT / 2, y2 = to.y + BOX_HEIGHT / 2, bend = bendOf(gap);
  return `M${x} ${y1}C${x + bend * 0.6} ${y1} ${x + bend * 0.4} ${y2} ${x + bend} ${y2}H${to.x}`;
}

/** An edge bends in the first part of a gap, and has its label in the rest. */
const bendOf = gap => Math.max(24, (gap - 80) / 2);

export const Flows = component(() => {
  const flows = resource(() => inVhost('flows'), { everyMs: 5000 }), selected = memo(select), judge = healthJudge();
  const queueList = parameters => resource(() => inVhost('queues', { ...parameters, figures: true, limit: EDGES_MAX }), { everyMs: 5000 });
  // A cluster may have more queues than one request describes, so those with a backlog have a request of their own.
  const queues = queueList(), backlogs = queueList({ backlog: true, fold: true });
  const groups = resource(() => withQuery('groups', { figures: true, limit: EDGES_MAX }), { everyMs: 5000 });
  let active = null, canvasWidth = 0;
  const observer = new ResizeObserver(([{ contentRect }]) => {
    canvasWidth = contentRect.width;
    requestAnimationFrame(redraw); // A redraw within this callback would resize the canvas again.
  });
  onRemove(() => observer.disconnect());

  function historyOf({ kind, name, samples: [sample] = [] }) {
    if (kind === 'group') return groups.itemHistory(name);
    const listed = [queues, backlogs].map(list => list.itemHistory(name)).find(history => history.length);
    return listed ?? (sample?.ready === 0 && sample.in_flight === 0 ? [{ ...sample, settings: {} }] : []);
  }

  const verdictOf = node => judge[node.kind]?.(node.name, historyOf(node));
  const troubledQueues = memo(list => (list?.items ?? []).filter(({ name }) => needsAttention(verdictOf({ kind: 'queue', name }))));

  const arrow = (edge, gap) => html`
    <g class="edge ${edge.kind} ${[edge.from.id, edge.to.id].includes(active) && 'active'}">
      <title>${edge.from.name} to ${edge.to.name}: ${edge.label}</title>
      <path d=${curve(edge, gap)} marker-end="url(#arrow)"/>
    </g>`;

  function box(node, gap) {
    const { x, y, width } = node, verdict = verdictOf(node), { depth, rates } = figuresOf(node, verdict && historyOf(node).at(-1));
    const right = x + width - 12, small = { width: 14, height: 14, y: y + 9 };
    return html`
      <a key=${node.id} href=${link(`${node.kind}s`, node.name)} class="${verdict && `${verdict.level} ${healthTone(verdict)}`}"
         onmouseenter=${() => { active = node.id; }} onmouseleave=${() => { active = null; }}>
        <title>${node.kind} ${node.name}${verdict && `. ${verdict.reason}`}</title>
        <text class="label" x=${x - 12} y=${y + BOX_HEIGHT / 2 - 7}>${cut([...node.labels].join(', '), gap - bendOf(gap))}</text>
        <rect x=${x} y=${y} width=${width} height=${BOX_HEIGHT} rx="8"/>
        ${icon(`${node.kind}s`, { ...small, x: x + 12 })}
        <text class="kind" x=${x + 31} y=${y + 20}>${node.kind}</text>
        ${verdict && html`
          <g class="state">
            <text x=${right - 18} y=${y + 20}>${verdict.label}</text>
            ${icon(verdict.level, { ...small, x: right - 14 })}
          </g>`}
        <text class="name" x=${x + 12} y=${y + 43}>${cut(node.name || '(default)', width - 44)}</text>
        <text class="figures-line" x=${x + 12} y=${y + 64}>${depth}</text>
        <text class="figures-line rates" x=${right} y=${y + 64}>${rates}</text>
      </a>`;
  }

  const deadLetterLink = node => html`
    <a key=${node.id} href=${link('queues', node.name, { tab: 'dead' })}>
      <text class="mark" x=${node.x + 12} y=${node.y + BOX_HEIGHT + 14}>↳ ${fmt.plural(node.deadLetters, 'dead letter')}</text>
    </a>`;

  /** A large graph has problems outside the window, so the worst are also listed above it. */
  function attentionList(nodes) {
    const all = nodes.map(node => ({ node, verdict: verdictOf(node) })).filter(({ verdict }) => needsAttention(verdict))
      .sort((a, b) => severity(b.verdict) - severity(a.verdict));
    return all.length > 0 && html`
      <nav class="actions" aria-label="Need attention">
        ${all.slice(0, ATTENTION_MAX).map(({ node, verdict }) => html`
          <a key=${node.id} class="badge verdict ${healthTone(verdict)}" href=${link(`${node.kind}s`, node.name)} title=${verdict.reason}>
            ${icon(verdict.level)}<b>${cut(node.name, BOX_WIDTH.min)}</b>${verdict.label}
          </a>`)}
        ${all.length > ATTENTION_MAX && html`<span class="muted">and ${all.length - ATTENTION_MAX} more</span>`}
      </nav>`;
  }

  function drawing(nodes) {
    const { gap, width } = spread(nodes, canvasWidth), height = Math.max(...nodes.map(node => node.y)) + BOX_HEIGHT + MARGIN;
    return html`
      <div class="card flush scroll canvas" ref=${canvas => { observer.disconnect(); observer.observe(canvas); }}>
        <svg class="flows" width=${width} height=${height} role="group" aria-label="Routes of messages">
          <marker id="arrow" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="5" markerHeight="5" orient="auto"><path d="M0 0l8 4-8 4z"/></marker>
          ${nodes.flatMap(node => node.edges).map(edge => arrow(edge, gap))}
          ${nodes.map(node => box(node, gap))}
          ${nodes.filter(node => node.deadLetters).map(deadLetterLink)}
        </svg>
      </div>`;
  }

  function diagram(data) {
    const { nodes, isPartial } = selected(data, troubledQueues(backlogs.data), route.query.search);
    return html`
      ${isPartial && html`<p class="note warn">The graph is incomplete. Search for a name to see its routes.</p>`}
      ${(backlogs.error || backlogs.data?.total > EDGES_MAX) && html`<p class="note warn">Queues with a backlog may be missing here. The list of queues has all.</p>`}
      ${attentionList(nodes)}
      ${nodes.length ? drawing(nodes) : emptyState(data.edges.length ? 'No matches' : 'No routes yet',
        'A route appears when you bind a queue to an exchange, or when a queue or a consumer group reads a topic.')}`;
  }

  return () => html`
    ${pageHeader({ title: 'Flows', summary: 'The routes from exchanges and topics to queues and consumer groups' },
      [VhostSelect(), SearchBox({ label: 'Search flows' })])}
    ${whenLoaded(flows, diagram)}`;
});
