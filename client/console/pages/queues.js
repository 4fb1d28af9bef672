// The list of queues, and one queue.
import { holdsDeadLetters, lacksConsumer } from '../components/backlog.js';
import { BindingTable } from '../components/bindings.js';
import { ConsumerTable } from '../components/consumers.js';
import { contractNote, queueContract, topicContract } from '../components/contract.js';
import { askToDelete, previewRemovals } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { HistoryCharts } from '../components/history.js';
import { askToPublish, MessageList, textField } from '../components/messages.js';
import { PartitionTable } from '../components/partitions.js';
import { settingsTable } from '../components/settings.js';
import { totalsTable } from '../components/totals.js';
import { dataTable, emptyState, keyFigure, pageHeader, pageTabs, SearchBox, VhostSelect, whenLoaded } from '../components/widgets.js';
import { change, compact, path, request } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { go, inVhost, link, manualLink, page, route, setQuery } from '../core/route.js';
import { bind, component, html, watch } from '../core/view.js';
import { askToMove, DeadLetters, taskNote } from './dead_letters.js';

const isPaused = queue => (queue.settings.paused ?? 'false') !== 'false';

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
  const queues = resource(() => inVhost('queues', { figures: true, fold: true, ...page() }), { everyMs: 2000 });
  const cells = row => html`
    <td class="name">
      <a href=${link('queues', row.name, { tab: holdsDeadLetters(row) ? 'dead' : '' })}>${row.name.trim() || '(blank name)'}</a>
      ${row.exclusive ? html`<span class="badge">exclusive</span>` : row.ready === undefined && html`<span class="badge bad">unavailable</span>`}
      ${lacksConsumer(row, queues.itemRate(row.name, 'acknowledged')) && html`<span class="badge bad">no consumer</span>`}
      ${isPaused(row) && html`<span class="badge warn">paused</span>`}
      ${row.topic && html`<span class="badge">${row.stream ? 'stream' : `reads ${row.topic}`}</span>`}
      ${row.settings['webhook-url'] && html`<span class="badge">webhook</span>`}
      ${row.transient && html`<span class="badge">transient</span>`}
    </td>
    ${['ready', 'in_flight', 'delayed', 'consumers'].map(member => html`<td class="number">${fmt.count(row[member])}</td>`)}
    ${['published', 'acknowledged'].map(member => html`<td class="number">${fmt.rate(queues.itemRate(row.name, member))}</td>`)}
    <td class="number">${fmt.duration(row.oldest_age_ms || NaN)}</td>
    <td class="number">${row.dead_letters ? html`
      <a class="badge bad" href=${link('queues', row.name, { tab: 'dead' })}
         aria-label=${fmt.plural(row.dead_letters, 'dead letter')}>${fmt.count(row.dead_letters)}</a>` : fmt.count(row.dead_letters)}</td>`;
  return () => html`
    ${pageHeader({ title: 'Queues' }, html`
      ${VhostSelect()}${SearchBox({ label: 'Search queues' })}<button class="primary" onclick=${askToCreate}>Create queue</button>`)}
    ${whenLoaded(queues, ({ items, total }) => dataTable({
      columns: 'Name, #Ready, #In flight, #Delayed, #Consumers, #Published, #Acknowledged, #Oldest, #Dead letters', rows: items, total, cells,
      empty: emptyState('Create your first queue',
        'A queue gives each message to one worker, retries it after a failure, and keeps it as a dead letter in the end.', 'flotilla queue create emails'),
    }))}`;
});

/** Returns the search that the address describes. */
const currentSearch = () => ({ search: route.query.search, filter: route.query.filter, order: route.query.order ?? 'newest' });

const MessageBrowser = component(props => {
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
      <label class="field">Order<select ${bind(form, 'order')}><option value="newest">Newest first</option><option value="oldest">Oldest first</option></select></label>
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
      default: return data.stream ? html`<p class="note">The messages are in the topic <a href=${link('topics', data.topic)}>${data.topic}</a>.</p>` : MessageBrowser({ url });
    }
  }

  const timingText = (label, timing) => timing && html`
    <span title=${`${fmt.plural(timing.count, 'sample')} in the last 5 to 10 minutes; the longest took ${fmt.duration(timing.max_ms)}`}>
      ${label}: <b>${fmt.duration(timing.p50_ms)}</b> median, <b>${fmt.duration(timing.p99_ms)}</b> p99</span>`;
  const queueFigures = data => html`
    <dl class="figures">
      ${keyFigure('Ready', fmt.count(data.ready))}
      ${keyFigure('In flight', fmt.count(data.in_flight))}
      ${keyFigure('Delayed', fmt.count(data.delayed))}
      ${keyFigure('Consumers', fmt.count(data.consumers))}
      ${keyFigure('Published', fmt.rate(queue.rate(q => q.published)))}
      ${keyFigure('Acknowledged', fmt.rate(queue.rate(q => q.acknowledged)))}
      ${keyFigure('Retried', fmt.rate(queue.rate(q => q.retried)))}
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
    ${pageHeader({ parent: 'Queues', title: name, summary: summary() }, queue.data && html`
      ${!queue.data.stream && html`
        <button onclick=${togglePause}>${isPaused(queue.data) ? 'Resume' : 'Pause'}</button>
        <button onclick=${() => askToMove(name, url)}>Move messages</button>
        <button class="danger" onclick=${purge}>Purge</button>`}
      <button class="danger" onclick=${remove}>Delete</button>
      ${(!topic() || queue.data.stream) && html`<button class="primary" onclick=${publish}>Publish</button>`}`)}
    ${queue.error?.code === 'queue_locked' ? html`
      <p class="note info">This queue is exclusive to one connection, such as a subscriber’s. Its messages and figures are private.</p>` : whenLoaded(queue, data => html`
      ${isPaused(data) && html`<p class="note warn">Deliveries are paused${data.settings.paused === 'breaker' && ', because too many messages failed'}.</p>`}
      ${lacksConsumer(data, queue.rate(q => q.acknowledged)) && html`<p class="note bad">Messages are waiting, but the queue has no consumer.</p>`}
      ${contractNote(topic() ? topicContract(topic(), source.data?.settings) : queueContract(name, settingsInEffect(data)))}
      ${data.redrive && route.query.tab !== 'dead' && taskNote(url, data.redrive)}
      ${data.waiting_dead_letters > 0 && html`<p class="note info">Dead letters that wait for a target: ${fmt.count(data.waiting_dead_letters)}.</p>`}
      ${data.move_blocked && html`<p class="note warn">Blocked: ${data.move_blocked}.</p>`}
      ${data.transaction_stuck && html`<p class="note warn">Blocked: ${data.transaction_stuck}.</p>`}
      ${data.policy_conflict && html`<p class="note warn">${data.policy_conflict}</p>`}
      ${data.stream ? streamFigures(data) : queueFigures(data)}
      ${route.query.tab !== 'dead' && html`<p class="muted">On failure: ${data.on_failure}.</p>`}
      ${pageTabs({ '': 'Messages', consumers: 'Consumers', ...!data.stream && { dead: 'Dead letters', totals: 'Totals' }, bindings: 'Bindings', ...!data.transient && { partitions: 'Partitions' }, settings: 'Settings' })}
      ${currentTab(data)}
      ${!data.stream && HistoryCharts({ url: `${url}/history`, parameters: { vhost: route.query.vhost }, charts: CHARTS })}`)}`;
});
