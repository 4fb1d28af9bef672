// The consumers of a queue, and the holder of a message.
import { change, path } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { inVhost, link, page, route } from '../core/route.js';
import { component, html } from '../core/view.js';
import { ask } from './dialog.js';
import { dataTable, emptyState, numberCell, whenLoaded } from './widgets.js';

export const askToClose = ({ id, peer }) => ask({
  title: `Close the connection from ${peer}?`, action: 'Close connection', danger: true,
  text: 'Its unacknowledged messages return to their queues. Most clients reconnect by themselves.',
  submit: () => change('DELETE', path`connections/${id}`).then(() => 'Closed the connection.'),
});

/** The lease of a request outlives its connection, so closing that would not help. */
export const closeButton = (holder, label) => holder?.connection && holder.kind !== 'request' && html`
  <button class="danger" onclick=${() => askToClose({ id: holder.connection, peer: holder.peer })}>${label}</button>`;

const MOVERS = { webhook: 'The queue’s webhook', redrive: 'A redrive', dead_letter: 'A move of dead letters' };

function clientName({ kind, unknown, hidden, client_id: client, to }) {
  if (unknown) return 'An unknown client';
  if (hidden) return 'Another user’s client';
  return to ? `A redrive to ${to}` : MOVERS[kind] ?? client ?? 'A client without a name';
}

/** Returns the pairs of a description list that tell who holds a message. */
export function holderPairs(holder) {
  const { name, user, peer, protocol, node, age_ms: ageMs, deadline_ms: deadlineMs } = holder;
  const way = [protocol && `over ${protocol}`, node && `through node ${node}`].filter(Boolean).join(' ');
  return html`
    <dt>Held by</dt><dd>${clientName(holder)}${name && ` (${name})`}${way && `, ${way}`}</dd>
    ${peer && html`<dt>User</dt><dd>${user} at ${peer}</dd>`}
    <dt>Held for</dt><dd>${fmt.duration(ageMs)}</dd>
    ${deadlineMs && html`<dt>Lease ends</dt><dd>${fmt.time(deadlineMs)}</dd>`}`;
}

const consumerCells = row => html`
  <td class="long">
    ${clientName(row)} ${row.kind === 'consumer' && row.receiving === false && html`<span class="badge warn">canceled</span>`}
    ${row.name && html`<div class="muted mono">${row.name}</div>`}
    ${row.filter && html`<div class="mono" title="The consumer’s filter">${row.filter}</div>`}
    ${row.key_affinity && html`<span class="badge">${row.key_affinity} keys</span>`}
    ${row.failover && html`<span class="badge">${row.failover}</span>`}
  </td>
  <td>${row.user ?? '–'}</td>
  <td>${row.protocol && html`<span class="badge">${row.protocol}</span>`}${row.kind === 'get' && html`<span class="badge">get</span>`}</td>
  <td class="mono">${row.peer ?? '–'}</td>
  <td>${row.node ? `Node ${row.node}` : '–'}</td>
  ${['prefetch', 'unacknowledged'].map(member => numberCell(row[member]))}
  <td class="number" data-value=${row.oldest_age_ms}>${row.message ? html`
    <a href=${link('queues', route.name, row.message)} title="Show the message">${fmt.duration(row.oldest_age_ms)}</a>` : '–'}</td>
  <td class="number">${closeButton(row, 'Close')}</td>`;

export const ConsumerTable = component(props => {
  const consumers = resource(() => inVhost(`${props.url}/consumers`, { ...page(), search: '' }), { everyMs: 2000 });
  return () => whenLoaded(consumers, ({ items, total, counted, truncated, missing_nodes: missing }) => html`
    ${missing.length > 0 && html`<p class="note warn">The clients of ${fmt.nodes(missing)} are unknown, because there was no response.</p>`}
    ${!counted && html`<p class="note warn">The messages are unknown, because a leader did not respond or the queue is exclusive.</p>`}
    ${truncated && html`<p class="note warn">There are too many holders to list and count all of them.</p>`}
    ${items.some(row => row.hidden) && html`<p class="note info">To see the clients of other users, you need the right to describe the cluster.</p>`}
    ${dataTable({
      columns: 'Client, User, Protocol, Address, Node, #Prefetch, #Unacknowledged, #Oldest, Actions', total, cells: consumerCells,
      rows: items.map((row, id) => ({ ...row, id })), // A consumer tag is not unique.
      empty: counted && !missing.length && emptyState('No consumers', 'Clients of every protocol appear here while they wait for messages or hold some.'),
    })}`);
});
