// The bindings of an exchange, or to a queue.
import { change, path } from '../core/api.js';
import { resource } from '../core/resource.js';
import { inVhost, link, page } from '../core/route.js';
import { component, html } from '../core/view.js';
import { ask } from './dialog.js';
import { dataTable, emptyState, whenLoaded } from './widgets.js';

export function askToBind(exchange) {
  ask({
    title: `Add a binding to ${exchange}`, action: 'Bind',
    fields: [
      { name: 'kind', label: 'Route to', options: { queue: 'A queue', exchange: 'An exchange' } },
      { name: 'destination', label: 'Name', required: true },
      { name: 'routing_key', label: 'Routing key', hint: 'In a topic exchange, * matches one word and # any number of words. For x-consistent-hash, it is a weight such as 1.' },
      { name: 'arguments', label: 'Arguments', type: 'pairs', hint: 'For a headers, x-jms-topic or x-sns exchange: one NAME=VALUE per line.' },
    ],
    async submit({ kind, ...binding }) {
      await change('POST', inVhost(path`exchanges/${exchange}/bind`), { ...binding, to_exchange: kind === 'exchange' });
      return `Bound ${binding.destination}.`;
    },
  });
}

function askToUnbind({ source, ...binding }) {
  ask({
    title: `Unbind ${binding.destination}?`, action: 'Unbind', danger: true,
    text: 'New messages no longer take this route. A message without any route is not stored.',
    submit: () => change('POST', inVhost(path`exchanges/${source}/unbind`), binding).then(() => `Unbound ${binding.destination}.`),
  });
}

export const BindingTable = component(props => {
  const bindings = resource(() => inVhost('bindings', { source: props.exchange, queue: props.queue, ...page() }), { everyMs: 5000 });
  return () => whenLoaded(bindings, data => dataTable({
    columns: `${props.queue ? 'Exchange' : 'Destination, Kind'}, Routing key, Arguments, Actions`, rows: data.items, total: data.total,
    cells: row => html`
      ${props.queue ? html`<td class="name"><a href=${link('exchanges', row.source)}>${row.source}</a></td>` : html`
        <td class="name"><a href=${link(row.to_exchange ? 'exchanges' : 'queues', row.destination)}>${row.destination}</a></td>
        <td>${row.to_exchange ? 'exchange' : 'queue'}</td>`}
      <td class="mono long">${row.routing_key}</td>
      <td class="mono long">${Object.entries(row.arguments ?? {}).map(([name, value]) => html`
        <div>${name}=${typeof value === 'string' ? value : JSON.stringify(value)}</div>`)}</td>
      <td class="number"><button class="danger" onclick=${() => askToUnbind(row)}>Unbind</button></td>`,
    empty: emptyState('No bindings', props.queue
      ? 'No exchange routes to this queue. You can add a binding on an exchange’s page.'
      : 'Add a binding, so that this exchange routes its messages to a queue.'),
  }));
});
