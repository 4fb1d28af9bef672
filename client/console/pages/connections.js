// The connections of clients, on all nodes.
import { ask } from '../components/dialog.js';
import { change, path, withQuery } from '../core/api.js';
import { page } from '../core/route.js';

export const Connections = {
  resources: { connections: { everyMs: 2000, url: () => withQuery('connections', page()) } },
  methods: {
    close: ({ id, peer }) => ask({
      title: `Close the connection from ${peer}?`, action: 'Close connection', danger: true,
      text: 'Its unacknowledged messages return to their queues. Most clients reconnect by themselves.',
      submit: () => change('DELETE', path`connections/${id}`).then(() => 'Closed the connection.'),
    }),
  },
  template: `
    <div class="stack">
      <page-header title="Connections"><search-box label="Search connections"/></page-header>
      <when-loaded :resource="connections" v-slot="{ data }">
        <p v-if="data.missing_nodes.length" class="note warn">The list lacks the clients of the nodes that did not respond: {{ data.missing_nodes.join(', ') }}.</p>
        <data-table columns="Address, Client, User, Protocol, #Node, #Received, #Sent, #Opened, Actions" :rows="data.items" :total="data.total">
          <template #default="{ row }">
            <td class="mono">{{ row.peer }}</td>
            <td class="long">{{ row.client_id }}</td>
            <td class="long">{{ row.user }}</td>
            <td><span class="badge">{{ row.protocol }}</span><span v-if="row.encrypted" class="badge good">TLS</span></td>
            <td class="number">{{ row.node }}</td>
            <td class="number">{{ fmt.bytes(row.bytes_in) }}</td>
            <td class="number">{{ fmt.bytes(row.bytes_out) }}</td>
            <td class="number">{{ fmt.ago(row.connected_ms) }}</td>
            <td class="number"><button class="danger" @click="close(row)">Close</button></td>
          </template>
          <template #empty><empty-state title="No client is connected">Clients of every protocol appear here.</empty-state></template>
        </data-table>
      </when-loaded>
    </div>`,
};
