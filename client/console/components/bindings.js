// The bindings of an exchange.
import { change, path } from '../core/api.js';
import { inVhost, page } from '../core/route.js';
import { ask } from './dialog.js';

export function askToBind(exchange) {
  ask({
    title: `Add a binding to ${exchange}`, action: 'Bind',
    fields: [
      { name: 'kind', label: 'Route to', options: { queue: 'A queue', exchange: 'An exchange' } },
      { name: 'destination', label: 'Name', required: true },
      { name: 'routing_key', label: 'Routing key', hint: 'In a topic exchange, * matches one word and # any number of words.' },
      { name: 'arguments', label: 'Arguments', type: 'pairs', hint: 'For a headers or x-jms-topic exchange: one NAME=VALUE per line.' },
    ],
    async submit({ kind, ...binding }) {
      await change('POST', inVhost(path`exchanges/${exchange}/bind`), { ...binding, to_exchange: kind === 'exchange' });
      return `Bound ${binding.destination}.`;
    },
  });
}

export const BindingTable = {
  props: ['exchange'],
  resources: { bindings: { everyMs: 5000, url() { return inVhost('bindings', { source: this.exchange, ...page() }); } } },
  methods: {
    unbind({ source, ...binding }) {
      ask({
        title: `Unbind ${binding.destination}?`, action: 'Unbind', danger: true,
        text: 'New messages no longer take this route. A message without any route is not stored.',
        submit: () => change('POST', inVhost(path`exchanges/${source}/unbind`), binding).then(() => `Unbound ${binding.destination}.`),
      });
    },
  },
  template: `
    <when-loaded :resource="bindings" v-slot="{ data }">
      <data-table columns="Destination, Kind, Routing key, Arguments, Actions" :rows="data.items" :total="data.total">
        <template #default="{ row }">
          <td class="name"><a :href="link(row.to_exchange ? 'exchanges' : 'queues', row.destination)">{{ row.destination }}</a></td>
          <td>{{ row.to_exchange ? 'exchange' : 'queue' }}</td>
          <td class="mono long">{{ row.routing_key }}</td>
          <td class="mono long"><div v-for="(value, name) in row.arguments">{{ name }}={{ value }}</div></td>
          <td class="number"><button class="danger" @click="unbind(row)">Unbind</button></td>
        </template>
        <template #empty><empty-state title="No bindings">Add a binding, so that this exchange routes its messages to a queue.</empty-state></template>
      </data-table>
    </when-loaded>`,
};
