// The list of queues, and one queue.
import { ContractNote, queueContract, topicContract } from '../components/contract.js';
import { askToDelete } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { askToPublish, MessageList } from '../components/messages.js';
import { PartitionTable } from '../components/partitions.js';
import { SettingsTable } from '../components/settings.js';
import { change, compact, path, request } from '../core/api.js';
import { plural } from '../core/format.js';
import { go, inVhost, page, route, setQuery } from '../core/route.js';
import { DeadLetters } from './dead_letters.js';

const isPaused = queue => (queue.settings.paused ?? 'false') !== 'false';
const holdsDeadLetters = queue => queue.dead_letters_of?.length > 0;

export const Queues = {
  resources: { queues: { everyMs: 2000, url: () => inVhost('queues', { figures: true, ...page() }) } },
  methods: {
    isPaused,
    holdsDeadLetters,
    create: () => ask({
      title: 'Create a queue', action: 'Create', text: 'An empty field takes the default.',
      fields: [
        { name: 'name', label: 'Name', required: true },
        { name: 'max-attempts', label: 'Attempts', hint: 'After this many failures, a message becomes a dead letter.' },
        { name: 'topic', label: 'Read from a topic', hint: 'The queue then delivers that topic’s records.' },
        { name: 'others', label: 'Other settings', type: 'pairs', hint: 'One per line, such as ttl=1h or order=key.' },
      ],
      async submit({ name, others, ...settings }) {
        await change('PUT', inVhost(path`queues/${name}`), { settings: { ...others, ...settings } });
        go('queues', name);
        return `Created ${name}.`;
      },
    }),
  },
  template: `
    <div class="stack">
      <page-header title="Queues"><vhost-select/><search-box label="Search queues"/><button class="primary" @click="create">Create queue</button></page-header>
      <when-loaded :resource="queues" v-slot="{ data }">
        <data-table columns="Name, #Ready, #In flight, #Delayed, #Consumers, #Published, #Acknowledged, #Oldest, #Dead letters" :rows="data.items" :total="data.total">
          <template #default="{ row }">
            <td class="name">
              <a :href="link('queues', row.name, { tab: holdsDeadLetters(row) ? 'dead' : '' })">{{ row.name.trim() || '(blank name)' }}</a>
              <span v-if="row.ready === undefined" class="badge bad">unavailable</span>
              <span v-if="isPaused(row)" class="badge warn">paused</span>
              <span v-if="row.topic" class="badge">reads {{ row.topic }}</span>
              <span v-if="row.settings['webhook-url']" class="badge">webhook</span>
              <span v-if="row.transient" class="badge">transient</span>
            </td>
            <td v-for="member in ['ready', 'in_flight', 'delayed', 'consumers']" class="number">{{ fmt.count(row[member]) }}</td>
            <td v-for="member in ['published', 'acknowledged']" class="number">{{ fmt.rate(queues.itemRate(row.name, member)) }}</td>
            <td class="number">{{ fmt.duration(row.oldest_age_ms || NaN) }}</td>
            <td class="number">
              <a v-if="row.dead_letters" class="badge bad" :href="link('queues', row.name, { tab: 'dead' })"
                 :aria-label="fmt.plural(row.dead_letters, 'dead letter')">{{ fmt.count(row.dead_letters) }}</a>
              <template v-else>{{ fmt.count(row.dead_letters) }}</template>
            </td>
          </template>
          <template #empty>
            <empty-state title="Create your first queue" command="flotilla queue create emails">
              A queue gives each message to one worker, retries it after a failure, and keeps it as a dead letter in the end.
            </empty-state>
          </template>
        </data-table>
      </when-loaded>
    </div>`,
};

const MessageBrowser = {
  components: { MessageList },
  props: ['url'],
  data: () => ({ form: {} }),
  computed: {
    search: () => ({ filter: route.query.filter, order: route.query.order ?? 'newest' }),
    step() {
      const { search, url } = this;
      return (position, signal) => request('GET', inVhost(`${url}/messages`, { ...search, ...position }), { signal });
    },
  },
  watch: { search: { immediate: true, handler(search) { this.form = { ...search }; } } },
  methods: {
    submit() {
      setQuery(this.form);
      this.$refs.list.restart();
    },
  },
  template: `
    <div class="stack">
      <form class="filters" @submit.prevent="submit">
        <label class="field">Order<select v-model="form.order"><option value="newest">Newest first</option><option value="oldest">Oldest first</option></select></label>
        <label class="field wide">Filter<input type="search" class="mono" v-model="form.filter" placeholder="key = 'A17' AND offset > 500"></label>
        <button>Search</button>
      </form>
      <message-list ref="list" :step="step">
        <template #empty>
          <empty-state v-if="search.filter" title="No message matches">
            Widen the search, or check the <a :href="manualLink('reference/filters.md')">syntax of filters</a>.
          </empty-state>
          <empty-state v-else title="No messages are waiting">A message is listed until a consumer acknowledges it. Browsing does not consume it.</empty-state>
        </template>
      </message-list>
    </div>`,
};

export const Queue = {
  components: { ContractNote, DeadLetters, MessageBrowser, PartitionTable, SettingsTable },
  props: ['name'],
  resources: {
    queue: { everyMs: 1000, url() { return inVhost(this.url); } },
    source: { url() { return this.topic && path`topics/${this.topic}`; } },
  },
  computed: {
    url() { return path`queues/${this.name}`; },
    isPaused() { return isPaused(this.queue.data); },
    topic() { return this.queue.data?.topic; },
    contract() { return this.topic ? topicContract(this.topic, this.source.data?.settings) : queueContract(this.name, this.queue.data.settings); },
    owner() { return this.topic ? { topic: this.topic } : compact({ queue: this.name, vhost: route.query.vhost }); },
    dead() {
      const holder = !holdsDeadLetters(this.queue.data) && this.queue.data.dead_letter_queue;
      return holder ? { holder, origin: this.name } : { holder: this.name };
    },
  },
  methods: {
    inVhost,
    publish() { askToPublish(this.name, inVhost(`${this.url}/messages`), { name: 'delay_ms', label: 'Delay in milliseconds', type: 'number' }); },
    togglePause() {
      const [action, paused] = this.isPaused ? ['Resume', null] : ['Pause', 'true'];
      ask({
        title: `${action} ${this.name}?`, action, text: 'A paused queue accepts messages, but delivers none.',
        submit: () => change('PATCH', inVhost(this.url), { settings: { paused } }).then(() => `${action}d ${this.name}.`),
      });
    },
    purge() {
      ask({
        title: `Purge ${this.name}?`, action: 'Purge', danger: true, text: 'All messages that are not in flight are deleted permanently.',
        submit: () => change('POST', inVhost(`${this.url}/purge`)).then(({ count }) => `Deleted ${plural(count, 'message')}.`),
      });
    },
    remove() { askToDelete('queue', inVhost(this.url), 'Its messages and bindings are deleted permanently, and so is an auto-delete exchange without other bindings.'); },
  },
  template: `
    <div class="stack">
      <page-header parent="Queues" :title="name"
                   :summary="[route.query.vhost && 'Virtual host ' + route.query.vhost, topic && 'Reads the topic ' + topic].filter(Boolean).join(' · ')">
        <template v-if="queue.data">
          <button @click="togglePause">{{ isPaused ? 'Resume' : 'Pause' }}</button>
          <button class="danger" @click="purge">Purge</button>
          <button class="danger" @click="remove">Delete</button>
          <button v-if="!topic" class="primary" @click="publish">Publish</button>
        </template>
      </page-header>
      <when-loaded :resource="queue" v-slot="{ data }">
        <p v-if="isPaused" class="note warn">Deliveries are paused{{ data.settings.paused === 'breaker' ? ', because too many messages failed' : '' }}.</p>
        <contract-note :contract="contract"/>
        <dl class="figures">
          <key-figure label="Ready" :value="fmt.count(data.ready)"/>
          <key-figure label="In flight" :value="fmt.count(data.in_flight)"/>
          <key-figure label="Delayed" :value="fmt.count(data.delayed)"/>
          <key-figure label="Consumers" :value="fmt.count(data.consumers)"/>
          <key-figure label="Published" :value="fmt.rate(queue.rate(q => q.published))"/>
          <key-figure label="Acknowledged" :value="fmt.rate(queue.rate(q => q.acknowledged))"/>
          <key-figure label="Retried" :value="fmt.rate(queue.rate(q => q.retried))"/>
          <key-figure v-if="data.owner" label="Owner" :value="data.owner"/>
        </dl>
        <page-tabs :tabs="{ '': 'Messages', dead: 'Dead letters', ...!data.transient && { partitions: 'Partitions' }, settings: 'Settings' }"/>
        <template v-if="route.query.tab === 'dead'">
          <p v-if="'dead-letter-exchange' in data.settings" class="note info">
            This queue sends its own dead letters to an exchange. <a :href="link('flows', '', { search: name })">See where they arrive.</a>
          </p>
          <dead-letters v-bind="dead"/>
        </template>
        <partition-table v-else-if="route.query.tab === 'partitions'" :owner="owner"/>
        <settings-table v-else-if="route.query.tab === 'settings'" :url="inVhost(url)" :settings="data.settings"
                        :overridden="Object.keys(data.settings)" manual="reference/queue-settings.md"/>
        <message-browser v-else :url="url"/>
      </when-loaded>
    </div>`,
};
