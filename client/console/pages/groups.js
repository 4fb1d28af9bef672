// The list of consumer groups, and one group.
import { askToDelete, nameQueues } from '../components/deletion.js';
import { askForPosition } from '../components/positions.js';
import { path, withQuery } from '../core/api.js';
import { page, PAGE_SIZE, route } from '../core/route.js';

export const Groups = {
  resources: { groups: { everyMs: 2000, url: () => withQuery('groups', { figures: true, ...page() }) } },
  methods: { tone: state => ({ stable: 'good', empty: '' })[state.toLowerCase()] ?? 'info' },
  template: `
    <div class="stack">
      <page-header title="Consumer groups"><search-box label="Search groups"/></page-header>
      <when-loaded :resource="groups" v-slot="{ data }">
        <p v-if="data.incomplete" class="note warn">Groups may be missing, because a coordinator is unavailable.</p>
        <data-table v-if="data.total || !data.incomplete"
                    columns="Name, State, Topics, #Members, #Lag in records, #Lag in time" :rows="data.items" :total="data.total">
          <template #default="{ row }">
            <td class="name"><a :href="link('groups', row.name)">{{ row.name }}</a></td>
            <td><span class="badge" :class="tone(row.state)">{{ row.state }}</span></td>
            <td class="long"><a v-for="topic in row.topics" class="badge" :href="link('topics', topic)">{{ topic }}</a></td>
            <td class="number">{{ fmt.count(row.member_count) }}</td>
            <td class="number">{{ fmt.count(row.lag) }}</td>
            <td class="number">{{ fmt.duration(row.lag_ms) }}</td>
          </template>
          <template #empty>
            <empty-state title="No consumer groups" command="flotilla consume orders --group billing">A group appears when its first consumer joins.</empty-state>
          </template>
        </data-table>
      </when-loaded>
    </div>`,
};

export const Group = {
  props: ['name'],
  resources: { group: { everyMs: 2000, url() { return this.url; } } },
  computed: { url() { return path`groups/${this.name}`; } },
  methods: {
    onPage: rows => rows.slice(Number(route.query.skip) || 0).slice(0, PAGE_SIZE),
    committed: group => group.partitions.reduce((sum, p) => sum + (p.committed_offset ?? 0), 0),
    reset() {
      const topics = this.group.data.partitions.map(({ topic }) => [topic, topic]);
      askForPosition(`${this.url}/reset`, {
        title: `Reset the offsets of ${this.name}`, action: 'Reset offsets',
        text: 'An earlier position repeats records, and a later one skips them. Stop the group’s consumers first.',
        fields: [{ name: 'topic', label: 'Topic', value: '', options: { '': 'All topics of the group', ...Object.fromEntries(topics) } }],
      });
    },
    async remove() {
      const isOwn = ({ name, topic }, vhost) => vhost === '/' && name === `${route.name}@${topic}`;
      const queues = await nameQueues('So are these queues, with their messages', isOwn);
      askToDelete('group', this.url, `Its committed offsets are deleted.${queues} The topics’ records remain.`);
    },
  },
  template: `
    <div class="stack">
      <page-header parent="Consumer groups" :title="name">
        <template v-if="group.data"><button @click="reset">Reset offsets</button><button class="danger" @click="remove">Delete</button></template>
      </page-header>
      <when-loaded :resource="group" v-slot="{ data }">
        <dl class="figures">
          <key-figure label="State" :value="data.state"/>
          <key-figure label="Members" :value="fmt.count(data.member_count)"/>
          <key-figure label="Lag in records" :value="fmt.count(data.lag)"/>
          <key-figure label="Lag in time" :value="fmt.duration(data.lag_ms)"/>
          <key-figure label="Committed" :value="fmt.rate(group.rate(committed))"/>
        </dl>
        <page-tabs :tabs="{ '': 'Offsets', members: 'Members' }"/>
        <data-table v-if="route.query.tab === 'members'" key="members" columns="Member, Client, Host, #Partitions, #Last heartbeat"
                    :rows="onPage(data.members)" :total="data.members.length">
          <template #default="{ row }">
            <td class="mono long">{{ row.id }} <span v-if="row.instance" class="badge">{{ row.instance }}</span></td>
            <td class="long">{{ row.client_id }}</td>
            <td>{{ row.host }}</td>
            <td class="number">{{ fmt.count(data.partitions.filter(p => p.member === row.id).length) }}</td>
            <td class="number">{{ fmt.duration(row.heartbeat_age_ms) }} ago</td>
          </template>
          <template #empty><empty-state title="No members">The group keeps its offsets, and the next consumer continues there.</empty-state></template>
        </data-table>
        <data-table v-else key="offsets" columns="Topic, #Partition, #Committed, #End, #Lag in records, #Lag in time, Member"
                    :rows="onPage(data.partitions)" :total="data.partitions.length">
          <template #default="{ row }">
            <td class="name"><a :href="link('topics', row.topic)">{{ row.topic }}</a> <span v-if="row.error" class="badge bad">{{ row.error.title }}</span></td>
            <td class="number">{{ row.partition }}</td>
            <td class="number">{{ fmt.count(row.committed_offset) }}</td>
            <td class="number">{{ fmt.count(row.end_offset) }}</td>
            <td class="number">
              <a v-if="row.lag" title="Show the unread records"
                 :href="link('topics', row.topic, { order: 'oldest', partition: row.partition, offset: row.committed_offset })">{{ fmt.count(row.lag) }}</a>
              <template v-else>{{ fmt.count(row.lag) }}</template>
            </td>
            <td class="number">{{ fmt.duration(row.lag_ms) }}</td>
            <td class="mono muted long">{{ row.member }}</td>
          </template>
          <template #empty><empty-state title="No offsets">The group has no partitions and has committed nothing.</empty-state></template>
        </data-table>
      </when-loaded>
    </div>`,
};
