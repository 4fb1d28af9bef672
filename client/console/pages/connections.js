// The connections of clients, on all nodes.
import { askToClose } from '../components/consumers.js';
import { dataTable, emptyState, numberCell, pageHeader, SearchBox, whenLoaded } from '../components/widgets.js';
import { withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { page } from '../core/route.js';
import { component, html } from '../core/view.js';

const cells = row => html`
  <td class="mono">${row.peer}</td>
  <td class="long">${row.client_id}</td>
  <td class="long">${row.user}</td>
  <td><span class="badge">${row.protocol}</span>${row.encrypted && html`<span class="badge">TLS</span>`}</td>
  <td>Node ${row.node}</td>
  ${numberCell(row.bytes_in, fmt.bytes)}
  ${numberCell(row.bytes_out, fmt.bytes)}
  ${numberCell(row.connected_ms, fmt.ago)}
  <td class="number"><button class="danger" onclick=${() => askToClose(row)}>Close</button></td>`;

export const Connections = component(() => {
  const connections = resource(() => withQuery('connections', page()), { everyMs: 2000 });
  return () => html`
    ${pageHeader({ title: 'Connections' }, SearchBox({ label: 'Search connections' }))}
    ${whenLoaded(connections, ({ items, total, missing_nodes: missing }) => html`
      ${missing.length > 0 && html`<p class="note warn">The list lacks the clients of ${fmt.nodes(missing)}, which did not respond.</p>`}
      ${dataTable({
        columns: 'Address, Client, User, Protocol, Node, #Received, #Sent, #Opened, Actions', rows: items, total, cells,
        empty: emptyState('No client is connected', 'Clients of every protocol appear here.'),
      })}`)}`;
});
