// The list of topics, and one topic.
import { contractNote, topicContract } from '../components/contract.js';
import { askToDelete, nameQueues } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { HistoryCharts } from '../components/history.js';
import { askToPublish, MessageList, textField } from '../components/messages.js';
import { PartitionTable } from '../components/partitions.js';
import { askForPosition } from '../components/positions.js';
import { askForRemoteStorage, remoteNote } from '../components/remote.js';
import { ReceiverTable } from '../components/routes.js';
import { settingsTable } from '../components/settings.js';
import { deleteRecordButton, isStream, SubjectTable } from '../components/subjects.js';
import { dataTable, emptyState, numberCell, pageHeader, pageTabs, SearchBox, whenLoaded } from '../components/widgets.js';
import { change, compact, path, request, withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { go, link, manualLink, page, route, setQuery } from '../core/route.js';
import { bind, component, html, watch } from '../core/view.js';

const askToCreate = () => ask({
  title: 'Create a topic', action: 'Create', text: 'An empty field takes the cluster’s default.',
  fields: [
    { name: 'name', label: 'Name', required: true },
    { name: 'partitions', label: 'Partitions', type: 'number', hint: 'Up to this many consumers of a group can share the work.' },
    { name: 'replicas', label: 'Replicas', type: 'number', hint: 'Two become three, because two would stop with either node.' },
    { name: 'settings', label: 'Settings', type: 'pairs', hint: 'One per line, such as retention.ms=7d or cleanup.policy=compact.' },
  ],
  async submit(topic) {
    await change('POST', 'topics', topic);
    go('topics', topic.name);
    return `Created ${topic.name}.`;
  },
});

const isMigrating = topic => topic.migration?.state === 'copying';

function stateBadge({ leaderless, under_replicated }) {
  if (leaderless) return html`<span class="badge bad">${fmt.plural(leaderless, 'partition')} without a leader</span>`;
  if (under_replicated) return html`<span class="badge warn">${fmt.plural(under_replicated, 'partition')} under-replicated</span>`;
  return under_replicated === 0 && html`<span class="badge good">in sync</span>`;
}

export const Topics = component(() => {
  const topics = resource(() => withQuery('topics', { figures: true, ...page() }), { everyMs: 2000 });
  const cells = row => html`
    <td class="name"><a href=${link('topics', row.name)}>${row.name}</a> ${row.internal && html`<span class="badge">internal</span>`}</td>
    <td data-value=${row.leaderless ? 0 : row.under_replicated ? 1 : row.under_replicated === 0 ? 2 : NaN}>${stateBadge(row)} ${isMigrating(row) && html`<span class="badge info">migrating</span>`} ${row.moving > 0 && html`<span class="badge info">${fmt.plural(row.moving, 'partition')} moving</span>`}</td>
    ${numberCell(row.partitions)}
    <td class="number">${row.replicas}${row.declared_replicas ? ` (${row.declared_replicas} declared)` : ''}</td>
    ${numberCell(row.records)}
    <td class="number" data-value=${row.size_bytes}>${fmt.bytes(row.size_bytes)} ${row.remote_bytes > 0 && html`<span class="muted">(${fmt.bytes(row.remote_bytes)} remote)</span>`}</td>
    ${numberCell(topics.itemRate(row.name, 'end_offsets'), fmt.rate)}`;
  return () => html`
    ${pageHeader({ title: 'Topics' }, html`
      ${SearchBox({ label: 'Search topics' })}<button class="primary" onclick=${askToCreate}>Create topic</button>`)}
    ${whenLoaded(topics, ({ items, total }) => html`
      ${dataTable({ columns: 'Name, State, #Partitions, #Replicas, #Records, #Size, #Rate', rows: items, total, cells })}
      ${!route.query.search && total === items.filter(topic => topic.internal).length && emptyState('Create your first topic',
        'A topic is a log of records, which any number of consumer groups read at their own pace.', 'flotilla topic create orders')}`)}`;
});

/** Returns the search that the address describes. */
function currentSearch() {
  const { order, partition, offset, time_ms, key, filter, search } = route.query;
  const number = text => text && Number(text);
  return compact({ order, key, filter, search, partition: number(partition), offset: number(offset), time_ms: number(time_ms) });
}

const RecordBrowser = component(props => {
  let form, submissions = 0;
  watch(() => [JSON.stringify(currentSearch())], () => {
    const { time_ms, ...rest } = currentSearch();
    form = { ...rest, time: time_ms ? fmt.time(time_ms).slice(0, 19).replace(' ', 'T') : '' };
  });

  function submit(event) {
    event.preventDefault();
    const { time, ...rest } = form;
    setQuery({ ...rest, time_ms: time && new Date(time).getTime() });
    submissions++;
  }

  async function step(position, signal) {
    const result = await request('POST', `${props.url}/search`, { body: { ...currentSearch(), ...position }, signal });
    return { ...result, messages: result.records };
  }

  function source() {
    const { order, partition, key, filter, search } = currentSearch();
    return { name: route.name, isNewestFirst: order !== 'oldest', eventsUrl: withQuery(`${props.url}/events`, { partition, key, filter, search }) };
  }

  const empty = () => (Object.keys(currentSearch()).length
    ? emptyState('No record matches', html`Widen the search, or check the <a href=${manualLink('reference/filters.md')}>syntax of filters</a>.`)
    : emptyState('This topic is empty', 'Publish a record here, or with any client.', `flotilla produce ${route.name} hello`));
  return () => html`
    <form class="filters" onsubmit=${submit}>
      ${textField(bind(form, 'search'))}
      <label class="field">Order<select ${bind(form, 'order')}><option value="">Newest first</option><option value="oldest">Oldest first</option></select></label>
      <label class="field short">Partition<input type="number" min="0" ${bind(form, 'partition')} placeholder="All"></label>
      <label class="field short">From offset<input type="number" min="0" ${bind(form, 'offset')}></label>
      <label class="field">From time<input type="datetime-local" step="1" ${bind(form, 'time')}></label>
      <label class="field short">With key<input ${bind(form, 'key')}></label>
      <label class="field wide">Filter<input type="search" class="mono" ${bind(form, 'filter')} placeholder="body.total > 100"></label>
      <button>Search</button>
    </form>
    ${MessageList({ search: [currentSearch(), submissions], step, source: source(), empty: empty(),
      actions: props.isStream ? record => deleteRecordButton(props.url, record, () => { submissions++; }) : undefined })}`;
});

const CHARTS = [
  { title: 'Rate', format: fmt.rate, series: { appended_per_s: 'Appended' } },
  { title: 'Size', format: fmt.bytes, series: { size_bytes: 'One replica' } },
];

export const Topic = component(({ name }) => {
  const url = path`topics/${name}`, topic = resource(() => url, { everyMs: 2000 });

  function publish() {
    askToPublish(name, `${url}/records`, { name: 'partition', label: 'Partition', type: 'number', hint: 'If it is empty, the key decides.' });
  }

  function resize() {
    const before = topic.data;
    ask({
      title: `Resize ${name}`, action: 'Resize',
      fields: [
        { name: 'partitions', label: 'Partitions', type: 'number', value: before.partitions, required: true,
          hint: 'The number can only grow. Keys then map to other partitions, which affects their order.' },
        { name: 'replicas', label: 'Replicas', type: 'number', value: before.replicas, required: true, hint: 'Three replicas survive the loss of one node.' },
      ],
      async submit({ partitions, replicas }) {
        if (partitions !== topic.data.partitions) await change('PATCH', url, { partitions });
        if (replicas !== before.replicas) await change('POST', 'placement/replication-factor', { topic: name, replicas });
        return `Resized ${name}.`;
      },
    });
  }

  async function trim() {
    const queues = await nameQueues('These queues lose the ones that they have not settled', queue => queue.topic === name);
    askForPosition(`${url}/trim`, { title: `Trim ${name}`, action: 'Delete records', text: `The records before the position are deleted permanently.${queues}` });
  }

  async function remove() {
    const queues = await nameQueues('So are these queues', queue => queue.topic === name);
    const options = { false: 'Keep the topic', true: 'Discard the messages' };
    askToDelete('topic', url, `All its records are deleted permanently.${queues}`,
      [{ name: 'discard_messages', label: 'If a queue of the topic holds messages', options }]);
  }

  function currentTab({ settings, overridden, internal }) {
    if (route.query.tab === 'receivers') return ReceiverTable({ url });
    if (route.query.tab === 'partitions') return PartitionTable({ owner: { topic: name } });
    if (route.query.tab === 'settings' && settings) return settingsTable({ url, settings, overridden, manual: 'reference/kafka.md#settings',
      actions: !internal && html`<button onclick=${() => askForRemoteStorage(url, settings)}>Remote storage</button>` });
    if (route.query.tab === 'subjects' && isStream(settings)) return SubjectTable({ url });
    return RecordBrowser({ url, isStream: isStream(settings) });
  }

  const summary = ({ partitions, replicas, declared_replicas: declared, owner, managed_by }) =>
    `${fmt.plural(partitions, 'partition')}, ${fmt.plural(replicas, 'replica')}${declared ? ` (${declared} declared)` : ''}${owner ? `, owned by ${owner}` : ''}${managed_by ? `, managed by ${managed_by}` : ''}`;
  return () => html`
    ${pageHeader({ parent: 'Topics', title: name, summary: topic.data && summary(topic.data) }, topic.data && !topic.data.internal && html`
      <button onclick=${resize}>Resize</button>
      <button class="danger" onclick=${trim}>Trim</button>
      <button class="danger" onclick=${remove}>Delete</button>
      <button class="primary" onclick=${publish}>Publish</button>`)}
    ${whenLoaded(topic, data => html`
      ${isMigrating(data) && html`<p><span class="badge info">Migrating</span> This topic is being copied from Kafka, and rejects producers until the
        cutover. <code>flotilla migrate status</code> shows its lag.</p>`}
      ${contractNote(topicContract(name, data.settings))}
      ${remoteNote(data.settings)}
      ${pageTabs({ '': 'Messages', ...isStream(data.settings) && { subjects: 'Subjects' },
        receivers: 'Receivers', partitions: 'Partitions', ...data.settings && { settings: 'Settings' } })}
      ${currentTab(data)}
      ${HistoryCharts({ url: `${url}/history`, charts: CHARTS })}`)}`;
});
