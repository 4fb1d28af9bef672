// The list of queues, and one queue.
import { BindingTable } from '../components/bindings.js';
import { ConsumerTable } from '../components/consumers.js';
import { contractNote, queueContract, topicContract } from '../components/contract.js';
import { askToDelete, previewRemovals } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { healthBadge, healthCell, healthJudge, healthNote, healthTone, holdsDeadLetters, isPaused } from '../components/health.js';
import { HistoryCharts } from '../components/history.js';
import { askToPublish, MessageList, textField } from '../components/messages.js';
import { PartitionTable } from '../components/partitions.js';
import { settingsTable } from '../components/settings.js';
import { totalsTable } from '../components/totals.js';
import { dataTable, emptyState, keyFigure, numberCell, pageHeader, pageTabs, SearchBox, VhostSelect, whenLoaded } from '../components/widgets.js';
import { change, compact, path, request } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { go, inVhost, link, manualLink, page, route, setQuery } from '../core/route.js';
import { bind, component, html, watch } from '../core/view.js';
import { askToMove, DeadLetters, taskNote } from './dead_letters.js';

// A cursor for the order by time names each partition, and must fit into a URL.
const MERGED_PARTITIONS_MAX = 500;

/** An empty queue has no oldest message. */
const oldestAge = queue => (queue.ready + queue.in_flight > 0 ? queue.oldest_age_ms : undefined);

const askToCreate = () => ask({
  title: 'Create a queue', action: 'Create', text: 'An empty field takes the default.',
  fields: [
    { name: 'name', label: 'Name', required: true },
    { name: 'max-attempts', label: 'Attempts', hint: 'After this many failures, a message becomes a dead letter.' },
    { name: 'topic', label: 'Read from a topic', hint: 'The queue then delivers that topic’s records.' },
    { name: 'others', label: 'Other settings', type: 'pairs', hint: 'One per line, such as ttl=1h, order=key or stream=true.' },
  ],
  async submit({ name, others, ...settings }) {
    await change('PUT', inVhost(path`queues/${name}`), { settings: { ...others, ...settings } });
    go('queues', name);
    return `Created ${name}.`;
  },
});

export const Queues = component(() => {
  const queues = resource(() => inVhost('queues', { figures: true, fold: true, ...page() }), { everyMs: 2000 }), judge = healthJudge();
  const cells = row => html`
    <td class="name">
      <a href=${link('queues', row.name, { tab: holdsDeadLetters(row) ? 'dead' : '' })}>${row.name.trim() || '(blank name)'}</a>
      ${row.topic && !row.stream && html`<span class="badge">reads ${row.topic}</span>`}
      ${row.settings['webhook-url'] && html`<span class="badge">webhook</span>`}
      ${row.transient && html`<span class="badge">transient</span>`}
    </td>
    ${healthCell(judge.queue(row.name, queues.itemHistory(row.name)))}
    ${['ready', 'in_flight', 'delayed', 'consumers'].map(member => numberCell(row[member]))}
    ${['published', 'acknowledged'].map(member => numberCell(queues.itemRate(row.name, member), fmt.rate))}
    ${numberCell(oldestAge(row), fmt.duration)}
    <td class="number" data-value=${row.dead_letters}>${row.dead_letters ? html`
      <a class="badge warn" href=${link('queues', row.name, { tab: 'dead' })}
         aria-label=${fmt.plural(row.dead_letters, 'dead letter')}>${fmt.count(row.dead_letters)}</a>` : fmt.count(row.dead_letters)}</td>`;
  return () => html`
    ${pageHeader({ title: 'Queues' }, html`
      ${VhostSelect()}${SearchBox({ label: 'Search queues' })}<button class="primary" onclick=${askToCreate}>Create queue</button>`)}
    ${whenLoaded(queues, ({ items, total }) => dataTable({
      columns: 'Name, Health, #Ready, #In flight, #Delayed, #Consumers, #Published, #Acknowledged, #Oldest, #Dead letters', rows: items, total, cells,
      empty: emptyState('Create your first queue',
        'A queue gives each message to one worker, retries it after a failure, and keeps it as a dead letter in the end.', 'flotilla queue create emails'),
    }))}`;
});

/** Returns the search that the address describes. */
const searchOf = orders => ({ search: route.query.search, filter: route.query.filter, order: route.query.order in orders ? route.query.order : Object.keys(orders)[0] });

const MessageBrowser = component(props => {
  const orders = props.partitions > MERGED_PARTITIONS_MAX ? { partition: 'By partition' } : { newest: 'Newest first', oldest: 'Oldest first', partition: 'By partition' };
  const currentSearch = () => searchOf(orders);
  let form, submissions = 0;
  watch(() => Object.values(currentSearch()), () => { form = currentSearch(); });

  function submit(event) {
    event.preventDefault();
    setQuery({ ...form, partition: '', offset: '' });
    submissions++;
  }

  const selected = () => ({ partition: route.query.partition, offset: route.query.offset });
  const step = (position, signal) => request('GET', inVhost(`${props.url}/messages`, { ...currentSearch(), ...selected(), ...position }), { signal });
  const source = ({ order, ...conditions }) =>
    ({ name: route.name, isQueue: true, isNewestFirst: order === 'newest', eventsUrl: inVhost(`${props.url}/events`, conditions) });
  const empty = () => (route.query.filter || route.query.search || route.query.offset
    ? emptyState('No message matches', html`Widen the search, or check the <a href=${manualLink('reference/filters.md')}>syntax of filters</a>.`)
    : emptyState('No messages are waiting', 'A message is listed until a consumer acknowledges it. Browsing does not consume it.'));
  return () => html`
    <form class="filters" onsubmit=${submit}>
      ${textField(bind(form, 'search'))}
      <label class="field">Order<select ${bind(form, 'order')}>${Object.entries(orders).map(([order, title]) => html`<option value=${order}>${title}</option>`)}</select></label>
      <label class="field wide">Filter<input type="search" class="mono" ${bind(form, 'filter')} placeholder="key = 'A17' AND offset > 500"></label>
      <button>Search</button>
    </form>
    ${route.query.offset && html`<p class="note info">One message is selected. <a href=${link('queues', route.name)}>Show all messages.</a></p>`}
    ${MessageList({ search: [currentSearch(), selected(), submissions], step, source: source(currentSearch()), empty: empty() })}`;
});

/** Returns the settings that are not built-in defaults, with the values that policies have given them. */
const settingsInEffect = queue => Object.fromEntries(Object.keys(queue.setting_sources).map(name => [name, queue.effective_settings[name]]));

function sourceOf(queue, name) {
  switch (queue.setting_sources[name]) {
    case 'policy': return html`<a class="badge" href=${link('policies', queue.policy)}>policy ${queue.policy}</a>`;
    case 'operator-policy': return html`<a class="badge" href=${link('policies', queue.operator_policy, { operator: true })}>operator policy ${queue.operator_policy}</a>`;
    case 'amqp-default': return html`<span class="muted">default of AMQP</span>`;
    case 'implied': return html`<span class="muted">implied by another setting</span>`;
    default: return null;
  }
}

function deadLettersTab(name, queue) {
  const holder = !holdsDeadLetters(queue) && queue.dead_letter_queue;
  return html`
    ${'dead-letter-exchange' in queue.setting_sources && html`
      <p class="note info">
        This queue sends its own dead letters to an exchange. <a href=${link('flows', '', { search: name })}>See where they arrive.</a>
      </p>`}
    ${DeadLetters(holder ? { holder, origin: name } : { holder: name })}`;
}

const CHARTS = [
  { title: 'Depth', format: fmt.count, series: { ready: 'Ready', in_flight: 'In flight', delayed: 'Delayed' } },
  { title: 'Rates', format: fmt.rate, series: { published_per_s: 'Published', acknowledged_per_s: 'Acknowledged', retried_per_s: 'Retried' } },
];

export const Queue = component(({ name }) => {
  const url = path`queues/${name}`, queue = resource(() => inVhost(url), { everyMs: 1000 });
  const judge = healthJudge(), verdict = () => judge.queue(name, queue.history());
  const topic = () => queue.data?.topic;
  const source = resource(() => topic() && path`topics/${topic()}`);

  function publish() { askToPublish(name, inVhost(`${url}/messages`), { name: 'delay_ms', label: 'Delay in milliseconds', type: 'number' }); }

  function togglePause() {
    const [action, paused] = isPaused(queue.data) ? ['Resume', null] : ['Pause', 'true'];
    ask({
      title: `${action} ${name}?`, action, text: 'A paused queue accepts messages, but delivers none.',
      submit: () => change('PATCH', inVhost(url), { settings: { paused } }).then(() => `${action}d ${name}.`),
    });
  }

  function purge() {
    ask({
      title: `Purge ${name}?`, action: 'Purge', danger: true, text: 'The messages are deleted permanently. Those in flight or moving stay, unless you choose otherwise.',
      fields: [
        queue.data.delayed && { name: 'delayed', label: 'Messages that an exchange still delays', options: { '': 'Keep', true: 'Delete' } },
        (queue.data.in_flight || queue.data.moving) && { name: 'all', label: 'Messages in flight or moving', options: { '': 'Keep', true: 'Delete, with all delayed ones' } },
      ].filter(Boolean),
      async submit({ delayed, all }) {
        const { count, spared, in_doubt: inDoubt } = await change('POST', inVhost(`${url}/purge`, { delayed, all }));
        return `Deleted ${fmt.plural(count, 'message')}.${inDoubt ? ` Another queue may have ${fmt.count(inDoubt)} of them.` : ''}${spared ? ` Kept ${fmt.count(spared)} that an exchange still delays.` : ''}`;
      },
    });
  }

  function remove() {
    const contents = queue.data.stream && !queue.data.settings.topic ? 'Its topic, the queues on that topic and its bindings' : 'Its messages and bindings';
    askToDelete('queue', inVhost(url), `${contents} are deleted permanently, and so is an auto-delete exchange without other bindings.`);
  }

  function currentTab(data) {
    const settings = settingsInEffect(data);
    switch (route.query.tab) {
      case 'dead': return deadLettersTab(name, data);
      case 'totals': return totalsTable(data);
      case 'consumers': return ConsumerTable({ url });
      case 'bindings': return BindingTable({ queue: name });
      case 'partitions': return PartitionTable({ owner: topic() ? { topic: topic() } : compact({ queue: name, vhost: route.query.vhost }) });
      case 'settings': return settingsTable({
        url: inVhost(url), settings, overridden: Object.keys(settings), manual: 'reference/queue-settings.md', sourceOf: id => sourceOf(data, id),
        warn: changes => previewRemovals({ action: 'change', kind: 'queue', name, settings: changes }),
      });
      default: return data.stream ? html`<p class="note">The messages are in the topic <a href=${link('topics', data.topic)}>${data.topic}</a>.</p>` : MessageBrowser({ url, partitions: data.partitions });
    }
  }

  const timingText = (label, timing) => timing && html`
    <span title=${`${fmt.plural(timing.count, 'sample')} in the last 5 to 10 minutes; the longest took ${fmt.duration(timing.max_ms)}`}>
      ${label}: <b>${fmt.duration(timing.p50_ms)}</b> median, <b>${fmt.duration(timing.p99_ms)}</b> p99</span>`;
  const queueFigures = data => html`
    <dl class="figures">
      ${keyFigure('Ready', fmt.count(data.ready))}
      ${keyFigure('Oldest', data.ready + data.in_flight === 0 ? 'none' : fmt.duration(oldestAge(data)), verdict().isOld && healthTone(verdict()))}
      ${keyFigure('In flight', fmt.count(data.in_flight))}
      ${keyFigure('Delayed', fmt.count(data.delayed))}
      ${data.dead_letter_queue && !holdsDeadLetters(data) && keyFigure('Dead letters',
        data.dead_letters ? html`<a href=${link('queues', name, { tab: 'dead' })}>${fmt.count(data.dead_letters)}</a>` : fmt.count(data.dead_letters), data.dead_letters > 0 && 'warn')}
      ${keyFigure('Consumers', fmt.count(data.consumers))}
      ${keyFigure('Published', fmt.rate(queue.rate(q => q.published)))}
      ${keyFigure('Acknowledged', fmt.rate(queue.rate(q => q.acknowledged)))}
      ${keyFigure('Retried', fmt.rate(queue.rate(q => q.retried)))}
      ${data.duplicates > 0 && keyFigure('Duplicates dropped', fmt.count(data.duplicates))}
      ${data.owner && keyFigure('Owner', data.owner)}
      ${data.managed_by && keyFigure('Managed by', data.managed_by)}
    </dl>
    ${(data.waiting_time || data.handling_time || data.last_error) && html`
      <p class="note facts">
        ${timingText('Waiting', data.waiting_time)} ${timingText('Handling', data.handling_time)}
        ${data.last_error && html`<span>Last error, at ${fmt.time(data.last_error_ms)}: ${data.last_error}</span>`}
      </p>`}`;
  const streamFigures = data => html`
    <dl class="figures">
      ${keyFigure('Messages', fmt.count(data.ready))}
      ${keyFigure('Published', fmt.rate(queue.rate(q => q.published)))}
      ${data.owner && keyFigure('Owner', data.owner)}
      ${data.managed_by && keyFigure('Managed by', data.managed_by)}
    </dl>`;

  const summary = () => [route.query.vhost && `Virtual host ${route.query.vhost}`, topic() && `${queue.data.stream ? 'A stream in' : 'Reads'} the topic ${topic()}`].filter(Boolean).join(' · ');
  return () => html`
    ${pageHeader({ parent: 'Queues', title: name, summary: summary(), badge: queue.data && healthBadge(verdict()) }, queue.data && html`
      ${!queue.data.stream && html`
        <button onclick=${togglePause}>${isPaused(queue.data) ? 'Resume' : 'Pause'}</button>
        <button onclick=${() => askToMove(name, url)}>Move messages</button>
        <button class="danger" onclick=${purge}>Purge</button>`}
      <button class="danger" onclick=${remove}>Delete</button>
      ${(!topic() || queue.data.stream) && html`<button class="primary" onclick=${publish}>Publish</button>`}`)}
    ${queue.error?.code === 'queue_locked' ? html`
      <p class="note info">This queue is exclusive to one connection, such as a subscriber’s. Its messages and figures are private.</p>` : whenLoaded(queue, data => html`
      ${!(holdsDeadLetters(data) && route.query.tab === 'dead') && healthNote(verdict())}
      ${contractNote(topic() ? topicContract(topic(), source.data?.settings) : queueContract(name, settingsInEffect(data)))}
      ${data.redrive && route.query.tab !== 'dead' && taskNote(url, data.redrive)}
      ${data.waiting_dead_letters > 0 && html`<p class="note info">Dead letters that wait for a target: ${fmt.count(data.waiting_dead_letters)}.</p>`}
      ${data.policy_conflict && html`<p class="note warn">${data.policy_conflict}</p>`}
      ${data.stream ? streamFigures(data) : queueFigures(data)}
      ${route.query.tab !== 'dead' && html`<p class="muted">On failure: ${data.on_failure}.</p>`}
      ${pageTabs({ '': 'Messages', consumers: 'Consumers', ...!data.stream && { dead: 'Dead letters', totals: 'Totals' }, bindings: 'Bindings', ...!data.transient && { partitions: 'Partitions' }, settings: 'Settings' })}
      ${currentTab(data)}
      ${!data.stream && HistoryCharts({ url: `${url}/history`, parameters: { vhost: route.query.vhost }, charts: CHARTS })}`)}`;
});
