// The partitions of a topic or a queue, with their leaders, replicas and moves.
import { change, path, withQuery } from '../core/api.js';
import { page } from '../core/route.js';
import { ask } from './dialog.js';

/** `owner` is {topic} or {queue, vhost}. */
export const PartitionTable = {
  props: ['owner'],
  resources: {
    placement: { everyMs: 1000, url() { return withQuery('placement', { ...this.owner, ...page() }); } },
    offsets: { everyMs: 2000, url() { return this.owner.topic && withQuery(path`topics/${this.owner.topic}/offsets`, page()); } },
  },
  methods: {
    withOffsets(row) { return { ...this.offsets.data?.items.find(o => o.partition === row.partition), ...row }; },
    isMoving: row => row.adding.length + row.removing.length > 0,
    replicas: row => [...new Set([...row.replicas, ...row.adding])].map(id => {
      if (row.adding.includes(id)) return { text: `${id} being added`, tone: 'info' };
      if (row.removing.includes(id)) return { text: `${id} being removed`, tone: 'info' };
      return row.in_sync.includes(id) ? { text: id, tone: 'good' } : { text: `${id} out of sync`, tone: 'warn' };
    }),
    move({ partition, replicas }) {
      ask({
        title: `Move partition ${partition}`, action: 'Move', text: 'Clients keep working. The balancer then leaves the partition where it is.',
        fields: [{ name: 'nodes', label: 'Nodes', value: replicas.join(', '), required: true, hint: 'The first node is the preferred leader.' }],
        submit: async ({ nodes }) => {
          await change('POST', 'placement/move', { ...this.owner, partition, replicas: nodes.trim().split(/[ ,]+/).map(Number) });
          return 'The move has started.';
        },
      });
    },
    undo({ partition }, operation, action, text) {
      ask({
        title: `${action}: partition ${partition}`, action, text,
        submit: () => change('POST', `placement/${operation}`, { ...this.owner, partition }).then(() => 'Done.'),
      });
    },
  },
  template: `
    <when-loaded :resource="placement" v-slot="{ data }">
      <data-table :columns="'Partition, Leader, Replicas, ' + (owner.topic ? '#Start, #End, #Size, ' : '') + 'Actions'"
                  :rows="data.items.map(withOffsets)" :total="data.total" v-slot="{ row }">
        <td>{{ row.partition }}</td>
        <td><template v-if="row.leader">Node {{ row.leader }}</template><span v-else class="badge bad">no leader</span></td>
        <td><span v-for="replica in replicas(row)" class="badge" :class="replica.tone">{{ replica.text }}</span></td>
        <template v-if="owner.topic">
          <td class="number">{{ fmt.count(row.start_offset) }}</td>
          <td class="number">{{ fmt.count(row.end_offset) }}</td>
          <td class="number">{{ fmt.bytes(row.size_bytes) }}</td>
        </template>
        <td class="number">
          <button v-if="row.pinned" @click="undo(row, 'unpin', 'Unpin', 'The balancer may then move the partition.')">Unpin</button>
          <button v-if="isMoving(row)" @click="undo(row, 'cancel', 'Stop moving', 'The partition returns to its previous nodes.')">Stop moving</button>
          <button v-else @click="move(row)">Move</button>
        </td>
      </data-table>
    </when-loaded>`,
};
