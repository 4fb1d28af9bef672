// The list of topics, and one topic.
import { ContractNote, topicContract } from '../components/contract.js';
import { askToDelete, nameQueues } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { askToPublish, MessageList } from '../components/messages.js';
import { PartitionTable } from '../components/partitions.js';
import { askForPosition } from '../components/positions.js';
import { SettingsTable } from '../components/settings.js';
import { change, compact, path, request, withQuery } from '../core/api.js';
import { time } from '../core/format.js';
import { go, page, route, setQuery } from '../core/route.js';

export const Topics = {
  resources: { topics: { everyMs: 2000, url: () => withQuery('topics', { figures: true, ...page() }) } },
  methods: {
    create: () => ask({
      title: 'Create a topic', action: 'Create', text: 'An empty field takes the cluster’s default.',
      fields: [
        { name: 'name', label: 'Name', required: true },
        { name: 'partitions', label: 'Partitions', type: 'number', hint: 'Up to this many consumers of a group can share the work.' },
        { name: 'replicas', label: 'Replicas', type: 'number' },
        { name: 'settings', label: 'Settings', type: 'pairs', hint: 'One per line, such as retention.ms=7d or cleanup.policy=compact.' },
      ],
      async submit(topic) {
        await change('POST', 'topics', topic);
        go('topics', topic.name);
        return `Created ${topic.name}.`;
      },
    }),
  },
  template: `
    <div class="stack">
      <page-header title="Topics"><search-box label="Search topics"/><button class="primary" @click="create">Create topic</button></page-header>
      <when-loaded :resource="topics" v-slot="{ data }">
        <data-table columns="Name, State, #Partitions, #Replicas, #Records, #Size, #Rate" :rows="data.items" :total="data.total" v-slot="{ row }">
          <td class="name"><a :href="link('topics', row.name)">{{ row.name }}</a> <span v-if="row.internal" class="badge">internal</span></td>
          <td>
            <span v-if="row.leaderless" class="badge bad">{{ fmt.count(row.leaderless) }} without a leader</span>
            <span v-else-if="row.under_replicated" class="badge warn">{{ fmt.count(row.under_replicated) }} under-replicated</span>
            <span v-else-if="row.under_replicated === 0" class="badge good">in sync</span>
            <span v-if="row.moving" class="badge info">{{ fmt.count(row.moving) }} moving</span>
          </td>
          <td class="number">{{ fmt.count(row.partitions) }}</td>
          <td class="number">{{ row.replicas }}</td>
          <td class="number">{{ fmt.count(row.records) }}</td>
          <td class="number">{{ fmt.bytes(row.size_bytes) }}</td>
          <td class="number">{{ fmt.rate(topics.itemRate(row.name, 'end_offsets')) }}</td>
        </data-table>
        <empty-state v-if="!route.query.search && data.total === data.items.filter(topic => topic.internal).length"
                     title="Create your first topic" command="flotilla topic create orders">
          A topic is a log of records, which any number of consumer groups read at their own pace.
        </empty-state>
      </when-loaded>
    </div>`,
};

const RecordBrowser = {
  components: { MessageList },
  props: ['url'],
  data: () => ({ form: {} }),
  computed: {
    search() {
      const { order, partition, offset, time_ms, key, filter } = route.query;
      const number = text => text && Number(text);
      return compact({ order, key, filter, partition: number(partition), offset: number(offset), time_ms: number(time_ms) });
    },
    step() {
      const { search, url } = this;
      return async (position, signal) => {
        const result = await request('POST', `${url}/search`, { body: { ...search, ...position }, signal });
        return { ...result, messages: result.records };
      };
    },
  },
  watch: {
    search: {
      immediate: true,
      handler({ time_ms, ...rest }) {
        this.form = { order: '', ...rest, time: time_ms ? time(time_ms).slice(0, 19).replace(' ', 'T') : '' };
      },
    },
  },
  methods: {
    submit() {
      const { time: localTime, ...rest } = this.form;
      setQuery({ ...rest, time_ms: localTime && new Date(localTime).getTime() });
      this.$refs.list.restart();
    },
  },
  template: `
    <div class="stack">
      <form class="filters" @submit.prevent="submit">
        <label class="field">Order<select v-model="form.order"><option value="">Newest first</option><option value="oldest">Oldest first</option></select></label>
        <label class="field short">Partition<input type="number" min="0" v-model="form.partition" placeholder="All"></label>
        <label class="field short">From offset<input type="number" min="0" v-model="form.offset"></label>
        <label class="field">From time<input type="datetime-local" step="1" v-model="form.time"></label>
        <label class="field short">With key<input v-model="form.key"></label>
        <label class="field wide">Filter<input type="search" class="mono" v-model="form.filter" placeholder="body.total > 100"></label>
        <button>Search</button>
      </form>
      <message-list ref="list" :step="step">
        <template #empty>
          <empty-state v-if="Object.keys(search).length" title="No record matches">
            Widen the search, or check the <a :href="manualLink('reference/filters.md')">syntax of filters</a>.
          </empty-state>
          <empty-state v-else title="This topic is empty" :command="'flotilla produce ' + route.name + ' hello'">Publish a record here, or with any client.</empty-state>
        </template>
      </message-list>
    </div>`,
};

export const Topic = {
  components: { ContractNote, PartitionTable, RecordBrowser, SettingsTable },
  props: ['name'],
  resources: { topic: { everyMs: 2000, url() { return this.url; } } },
  computed: { url() { return path`topics/${this.name}`; } },
  methods: {
    topicContract,
    publish() {
      askToPublish(this.name, `${this.url}/records`, { name: 'partition', label: 'Partition', type: 'number', hint: 'If it is empty, the key decides.' });
    },
    resize() {
      const before = this.topic.data;
      ask({
        title: `Resize ${this.name}`, action: 'Resize',
        fields: [
          { name: 'partitions', label: 'Partitions', type: 'number', value: before.partitions, required: true,
            hint: 'The number can only grow. Keys then map to other partitions, which affects their order.' },
          { name: 'replicas', label: 'Replicas', type: 'number', value: before.replicas, required: true, hint: 'Three replicas survive the loss of one node.' },
        ],
        submit: async ({ partitions, replicas }) => {
          if (partitions !== this.topic.data.partitions) await change('PATCH', this.url, { partitions });
          if (replicas !== before.replicas) await change('POST', 'placement/replication-factor', { topic: this.name, replicas });
          return `Resized ${this.name}.`;
        },
      });
    },
    async trim() {
      const queues = await nameQueues('These queues lose the ones that they have not settled', ({ topic }) => topic === this.name);
      askForPosition(`${this.url}/trim`, { title: `Trim ${this.name}`, action: 'Delete records', text: `The records before the position are deleted permanently.${queues}` });
    },
    async remove() {
      const queues = await nameQueues('So are these queues', ({ topic }) => topic === this.name);
      askToDelete('topic', this.url, `All its records are deleted permanently.${queues}`);
    },
  },
  template: `
    <div class="stack">
      <page-header parent="Topics" :title="name"
                   :summary="topic.data && fmt.plural(topic.data.partitions, 'partition') + ', ' + fmt.plural(topic.data.replicas, 'replica') + (topic.data.owner ? ', owned by ' + topic.data.owner : '')">
        <template v-if="topic.data && !topic.data.internal">
          <button @click="resize">Resize</button>
          <button class="danger" @click="trim">Trim</button>
          <button class="danger" @click="remove">Delete</button>
          <button class="primary" @click="publish">Publish</button>
        </template>
      </page-header>
      <when-loaded :resource="topic" v-slot="{ data }">
        <contract-note :contract="topicContract(name, data.settings)"/>
        <page-tabs :tabs="{ '': 'Messages', partitions: 'Partitions', ...data.settings && { settings: 'Settings' } }"/>
        <partition-table v-if="route.query.tab === 'partitions'" :owner="{ topic: name }"/>
        <settings-table v-else-if="route.query.tab === 'settings' && data.settings" :url="url" :settings="data.settings"
                        :overridden="data.overridden" manual="reference/kafka.md#settings"/>
        <record-browser v-else :url="url"/>
      </when-loaded>
    </div>`,
};
