// The list of exchanges, and one exchange.
import { askToBind, BindingTable } from '../components/bindings.js';
import { askToDelete } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { askToPublish } from '../components/messages.js';
import { dataTable, emptyState, errorNote, pageHeader, SearchBox, VhostSelect, whenLoaded } from '../components/widgets.js';
import { change, path } from '../core/api.js';
import { resource } from '../core/resource.js';
import { go, inVhost, link, page, route } from '../core/route.js';
import { component, html } from '../core/view.js';

const TYPES = {
  direct: 'direct: by an equal routing key',
  topic: 'topic: by a pattern of routing keys',
  fanout: 'fanout: to every binding',
  headers: 'headers: by the values of headers',
  'x-jms-topic': 'x-jms-topic: by a JMS selector',
  'x-consistent-hash': 'x-consistent-hash: to one binding, by a hash',
  'x-sns': 'x-sns: an SNS topic, by filter policies',
};

const askToCreate = () => ask({
  title: 'Create an exchange', action: 'Create',
  fields: [
    { name: 'name', label: 'Name', required: true },
    { name: 'type', label: 'Type', options: TYPES },
    { name: 'alternate', label: 'Alternate exchange', hint: 'It receives the messages that match no binding.' },
    { name: 'delayed', label: 'Delay', options: { '': 'None', yes: 'By the header x-delay of each message' } },
    { name: 'hash_header', label: 'Header to hash', hint: 'For x-consistent-hash, instead of the routing key.' },
    { name: 'hash_property', label: 'Property to hash', hint: 'Or one of correlation_id, message_id and timestamp.' },
  ],
  async submit({ name, delayed, ...exchange }) {
    await change('PUT', inVhost(path`exchanges/${name}`), { ...exchange, delayed: Boolean(delayed) });
    go('exchanges', name);
    return `Created ${name}.`;
  },
});

const badges = row => html`
  ${row.delayed && html`<span class="badge">delayed</span>`}
  ${row.effective_alternate && html`
    <a class="badge" href=${link('exchanges', row.effective_alternate)}>alternate: ${row.effective_alternate}${!row.alternate && ' (from its policy)'}</a>`}
  ${row.policy && html`<a class="badge" href=${link('policies', row.policy)}>policy ${row.policy}</a>`}`;

const cells = row => html`
  <td class="name"><a href=${link('exchanges', row.name)}>${row.name}</a></td>
  <td>${row.type}</td>
  <td>
    ${row.name.startsWith('amq.') && html`<span class="badge">built in</span>`}
    ${row.internal && html`<span class="badge">internal</span>`}
    ${row.auto_delete && html`<span class="badge">auto-delete</span>`}
    ${(row.hash_header ?? row.hash_property) && html`<span class="badge">hashes ${row.hash_header ?? row.hash_property}</span>`}
    ${badges(row)}
  </td>`;

export const Exchanges = component(() => {
  const exchanges = resource(() => inVhost('exchanges', page()), { everyMs: 5000 });
  return () => html`
    ${pageHeader({ title: 'Exchanges' }, html`
      ${VhostSelect()}${SearchBox({ label: 'Search exchanges' })}<button class="primary" onclick=${askToCreate}>Create exchange</button>`)}
    ${whenLoaded(exchanges, ({ items, total }) => dataTable({
      columns: 'Name, Type, Properties', rows: items, total, cells,
      empty: emptyState('No exchanges', 'An exchange routes each message to the queues that are bound to it.'),
    }))}`;
});

export const Exchange = component(({ name }) => {
  const url = path`exchanges/${name}`;
  const matches = resource(() => inVhost('exchanges', { search: name, limit: 1000 }), { everyMs: 5000 });
  const publish = () => askToPublish(name, inVhost(`${url}/messages`), { name: 'routing_key', label: 'Routing key' });
  const remove = () => askToDelete('exchange', inVhost(url),
    'Publishing to it fails. Its bindings are deleted, and so is an auto-delete exchange without others. The queues remain.');
  return () => {
    const exchange = matches.data?.items.find(item => item.name === name);
    const texts = Object.entries({ ...(exchange?.managed_by && { 'managed by': exchange.managed_by }), ...exchange?.settings, ...exchange?.attributes });
    const summary = exchange && `A ${exchange.type} exchange in the virtual host ${route.query.vhost || '/'}`;
    return html`
      ${pageHeader({ parent: 'Exchanges', title: name, summary }, exchange && html`
        <button onclick=${() => askToBind(name)}>Add binding</button>
        ${!name.startsWith('amq.') && html`<button class="danger" onclick=${remove}>Delete</button>`}
        <button class="primary" onclick=${publish}>Publish</button>`)}
      ${(exchange?.policy || exchange?.alternate) && html`<p>${badges(exchange)}</p>`}
      ${texts.length > 0 && html`<p>${texts.map(([key, value]) => html`
        <span class="badge" title=${value}>${key}: ${value.length > 40 ? `${value.slice(0, 40)}…` : value}</span>`)}</p>`}
      ${whenLoaded(matches, () => (exchange ? BindingTable({ exchange: name }) : errorNote({ message: 'There is no such exchange.' })))}`;
  };
});
