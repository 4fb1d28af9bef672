// The partitions of a topic or a queue, with their leaders, replicas and moves.
import { change, path, withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { page } from '../core/route.js';
import { component, html } from '../core/view.js';
import { ask } from './dialog.js';
import { dataTable, numberCell, whenLoaded } from './widgets.js';

const replicaBadges = row => [...new Set([...row.replicas, ...row.adding])].map(id => {
  const core = row.cores?.[row.replicas.indexOf(id)];
  const badge = (tone, text) => html`<span class="badge ${tone}" title=${core !== undefined && `Core ${core}`}>Node ${id}${text}</span>`;
  if (row.adding.includes(id)) return badge('info', ', being added');
  if (row.removing.includes(id)) return badge('info', ', being removed');
  return row.in_sync.includes(id) ? badge('good') : badge('warn', ', out of sync');
});

function actions(owner, { partition, replicas, pinned, adding, removing }) {
  const move = () => ask({
    title: `Move partition ${partition}`, action: 'Move', text: 'Clients keep working. The balancer then leaves the partition where it is.',
    fields: [{ name: 'nodes', label: 'Nodes', value: replicas.join(', '), required: true, hint: 'The first node is the preferred leader.' }],
    async submit({ nodes }) {
      await change('POST', 'placement/move', { ...owner, partition, replicas: nodes.trim().split(/[ ,]+/).map(Number) });
      return 'The move has started.';
    },
  });
  const undo = (operation, action, text) => html`<button onclick=${() => ask({
    title: `${action}: partition ${partition}`, action, text,
    submit: () => change('POST', `placement/${operation}`, { ...owner, partition }).then(() => 'Done.'),
  })}>${action}</button>`;
  return html`
    ${pinned && undo('unpin', 'Unpin', 'The balancer may then move the partition.')}
    ${adding.length + removing.length > 0 ? undo('cancel', 'Stop moving', 'The partition returns to its previous nodes.')
      : html`<button onclick=${move}>Move</button>`}`;
}

/** `owner` is {topic} or {queue, vhost}. */
export const PartitionTable = component(props => {
  const placement = resource(() => withQuery('placement', { ...props.owner, ...page() }), { everyMs: 1000 });
  const offsets = resource(() => props.owner.topic && withQuery(path`topics/${props.owner.topic}/offsets`, page()), { everyMs: 2000 });
  const hasRemote = () => offsets.data?.items.some(row => 'remote_bytes' in row);
  const figures = () => (hasRemote() ? '#Start, #End, #Local size, #Local start, #Remote size, #Upload backlog, ' : '#Start, #End, #Size, ');
  return () => whenLoaded(placement, data => dataTable({
    columns: `Partition, Leader, Replicas, ${props.owner.topic ? figures() : ''}Actions`, total: data.total,
    rows: data.items.map(row => ({ id: row.partition, ...offsets.data?.items.find(o => o.partition === row.partition), ...row })),
    cells: row => html`
      <td>${row.partition}</td>
      <td>${row.leader ? `Node ${row.leader}` : html`<span class="badge bad">no leader</span>`}</td>
      <td>${replicaBadges(row)}</td>
      ${props.owner.topic && html`
        ${numberCell(row.start_offset)}
        ${numberCell(row.end_offset)}
        ${numberCell(row.size_bytes, fmt.bytes)}`}
      ${hasRemote() && html`
        ${numberCell(row.local_start_offset)}
        ${numberCell(row.remote_bytes, fmt.bytes)}
        ${numberCell(row.upload_backlog_bytes, fmt.bytes)}`}
      <td class="number">${actions(props.owner, row)}</td>`,
  }));
});
