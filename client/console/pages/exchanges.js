// The list of exchanges, and one exchange.
import { askToBind, BindingTable } from '../components/bindings.js';
import { askToDelete } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { askToPublish } from '../components/messages.js';
import { change, path } from '../core/api.js';
import { go, inVhost, page } from '../core/route.js';

const TYPES = {
  direct: 'direct: by an equal routing key',
  topic: 'topic: by a pattern of routing keys',
  fanout: 'fanout: to every binding',
  headers: 'headers: by the values of headers',
  'x-jms-topic': 'x-jms-topic: by a JMS selector',
};

export const Exchanges = {
  resources: { exchanges: { everyMs: 5000, url: () => inVhost('exchanges', page()) } },
  methods: {
    create: () => ask({
      title: 'Create an exchange', action: 'Create',
      fields: [
        { name: 'name', label: 'Name', required: true },
        { name: 'type', label: 'Type', options: TYPES },
        { name: 'alternate', label: 'Alternate exchange', hint: 'It receives the messages that match no binding.' },
      ],
      async submit({ name, ...exchange }) {
        await change('PUT', inVhost(path`exchanges/${name}`), exchange);
        go('exchanges', name);
        return `Created ${name}.`;
      },
    }),
  },
  template: `
    <div class="stack">
      <page-header title="Exchanges"><vhost-select/><search-box label="Search exchanges"/><button class="primary" @click="create">Create exchange</button></page-header>
      <when-loaded :resource="exchanges" v-slot="{ data }">
        <data-table columns="Name, Type, Properties" :rows="data.items" :total="data.total">
          <template #default="{ row }">
            <td class="name"><a :href="link('exchanges', row.name)">{{ row.name }}</a></td>
            <td>{{ row.type }}</td>
            <td>
              <span v-if="row.name.startsWith('amq.')" class="badge">built in</span>
              <span v-if="row.internal" class="badge">internal</span>
              <span v-if="row.auto_delete" class="badge">auto-delete</span>
              <a v-if="row.alternate" class="badge" :href="link('exchanges', row.alternate)">alternate: {{ row.alternate }}</a>
            </td>
          </template>
          <template #empty><empty-state title="No exchanges">An exchange routes each message to the queues that are bound to it.</empty-state></template>
        </data-table>
      </when-loaded>
    </div>`,
};

export const Exchange = {
  components: { BindingTable },
  props: ['name'],
  resources: { matches: { everyMs: 5000, url() { return inVhost('exchanges', { search: this.name, limit: 1000 }); } } },
  computed: {
    url() { return path`exchanges/${this.name}`; },
    exchange() { return this.matches.data?.items.find(({ name }) => name === this.name); },
  },
  methods: {
    askToBind,
    publish() { askToPublish(this.name, inVhost(`${this.url}/messages`), { name: 'routing_key', label: 'Routing key' }); },
    remove() { askToDelete('exchange', inVhost(this.url), 'Publishing to it fails. Its bindings are deleted, and so is an auto-delete exchange without others. The queues remain.'); },
  },
  template: `
    <div class="stack">
      <page-header parent="Exchanges" :title="name" :summary="exchange && 'A ' + exchange.type + ' exchange in the virtual host ' + (route.query.vhost || '/')">
        <template v-if="exchange">
          <button @click="askToBind(name)">Add binding</button>
          <button v-if="!name.startsWith('amq.')" class="danger" @click="remove">Delete</button>
          <button class="primary" @click="publish">Publish</button>
        </template>
      </page-header>
      <when-loaded :resource="matches">
        <binding-table v-if="exchange" :exchange="name"/>
        <error-note v-else :error="{ message: 'There is no such exchange.' }"/>
      </when-loaded>
    </div>`,
};
