// The time line of the messages that share a correlation id or a trace id.
import { MessageDetail } from '../components/messages.js';
import { emptyState, pageHeader, whenLoaded } from '../components/widgets.js';
import { path, reloadResources } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { go, link, manualLink } from '../core/route.js';
import { bind, component, html } from '../core/view.js';

const EVENTS = { published: 'Published to', dead_lettered: 'Dead-lettered to', redriven: 'Redriven to' };
const STATES = { in_flight: 'in flight', dead_lettered: 'dead-lettered' };
const TONES = { acknowledged: 'good', committed: 'good', dead_lettered: 'bad', failed: 'bad', removed: 'bad', aborted: 'bad', delayed: '', waiting: '',
  filtered: '', skipped: '', unknown: '' };
const REASONS = { reported: '', lease_expired: 'the lease expired', disconnected: 'the consumer disconnected', aborted: 'the transaction was aborted' };

const stateBadge = state => html`<span class="badge ${TONES[state] ?? 'info'}">${STATES[state] ?? fmt.words(state)}</span>`;
const vhostOf = ({ vhost }) => vhost && vhost !== '/' && ` in ${vhost}`;

function deathOf({ event, deaths: [latest], dead_deliveries: attempts, dead_error: error }) {
  if (event !== 'dead_lettered') return latest && `Earlier a dead letter of ${latest.queue} (${fmt.words(latest.reason)})`;
  const after = attempts ? ` after ${fmt.plural(attempts, 'attempt')}` : '';
  return latest && `Failed in ${latest.queue}${after} (${fmt.words(latest.reason)})${error ? `: ${error}` : ''}`;
}

function eventDetail(event) {
  const { type, time_ms: time, delivery, user, consumer, address, reason = '', error, until_ms: until, changed } = event;
  if (type === 'unknown') return 'Events have expired, or were not recorded.';
  if (type === 'waiting') return `for ${fmt.duration(until - time)}`;
  const name = user !== 'ANONYMOUS' && user;
  if (type === 'delivered') return [`attempt ${delivery}`, consumer, name, address].filter(Boolean).join(' · ');
  if (changed) {
    return html`${[changed.join(', '), name && `by ${name}`].filter(Boolean).join(' · ')}
      ${changed.includes('body') && html` · new body: <span class="mono">${fmt.valueLine(event)}</span>`}`;
  }
  return [REASONS[reason] ?? fmt.words(reason), name && `by ${name}`, error].filter(Boolean).join(' · ');
}

const eventRows = (events, startMs) => events.length > 0 && html`
  <div class="events">
    ${events.map(event => html`
      <span class="muted" title=${event.time_ms && fmt.time(event.time_ms)}>${event.time_ms && `+${fmt.duration(Math.max(0, event.time_ms - startMs))}`}</span>
      <span>${stateBadge(event.type)}</span>
      <span>${eventDetail(event)}</span>`)}
  </div>`;

const readers = ({ groups, queues }, startMs) => html`
  ${groups.length > 0 && html`
    <div class="readers">
      ${groups.map(({ name, passed }) => html`
        <span>
          Group <a href=${link('groups', name)}>${name}</a>
          <span class="badge ${passed && 'good'}">${passed ? 'passed' : 'not yet read'}</span>
        </span>`)}
    </div>`}
  ${queues.map(queue => html`
    <div class="readers">
      <span>
        Queue <a href=${link('queues', queue.name, { vhost: queue.vhost })}>${queue.name}</a>${vhostOf(queue)}
        ${stateBadge(queue.state)}
        ${queue.deliveries > 0 && html`
          <span class="muted">delivered ${fmt.plural(queue.deliveries, 'time')}${queue.failures > 0 && `, ${fmt.plural(queue.failures, 'failure')}`}</span>`}
      </span>
    </div>
    ${eventRows(queue.events, startMs)}`)}`;

const TraceStep = component(props => {
  let isOpen = false;
  return () => {
    const { message, startMs } = props, { event, kind, name, vhost, partition, offset } = message;
    const isDead = event === 'dead_lettered', death = deathOf(message);
    const place = kind === 'topic' ? link('topics', name, { partition, offset }) : link('queues', name, { vhost, tab: isDead ? 'dead' : '' });
    return html`
      <li class=${isDead && 'failed'}>
        <span class="elapsed">+${fmt.duration(message.timestamp_ms - startMs)}</span>
        <div class="card stack">
          <div class="section-header">
            <h2>${EVENTS[event]} ${kind} <a href=${place}>${name}</a>${vhostOf(message)}</h2>
            <span class="muted">${fmt.messageId(message)} · ${fmt.time(message.timestamp_ms)}</span>
          </div>
          ${death && html`<p class=${isDead ? 'note bad' : 'muted'}>${death}</p>`}
          ${message.transaction && html`<p>Transaction ${stateBadge(message.transaction)}</p>`}
          ${readers(message, startMs)}
          ${message.stored ? html`
            <details ontoggle=${({ target }) => { isOpen = target.open; }}>
              <summary class="mono muted">${fmt.valueLine(message)}</summary>
              ${isOpen && MessageDetail({ message })}
            </details>` : html`<p class="muted">Only the history of this message was found.</p>`}
        </div>
      </li>`;
  };
});

const timeline = ({ messages, complete, problems }) => html`
  ${!complete && html`<p class="note warn">This trace may be incomplete. ${problems.map(fmt.sentence).join(' ')}</p>`}
  ${messages.length ? html`<ol class="timeline">${messages.map(message => TraceStep({ message, startMs: messages[0].timestamp_ms }))}</ol>`
    : emptyState(complete ? 'No message has this id' : 'No message was found so far', html`
      A trace finds the messages that you may read, while they are stored or have a history. <a href=${manualLink('how-to/trace.md')}>Read about tracing.</a>`)}`;

export const Trace = component(({ name }) => {
  const trace = resource(() => name && path`traces/${name}`), form = { id: name };

  function submit(event) {
    event.preventDefault();
    if (form.id.trim() === name) reloadResources();
    else go('trace', form.id.trim());
  }

  return () => html`
    ${pageHeader({ title: 'Trace' })}
    <form class="filters" onsubmit=${submit}>
      <label class="field wide">Correlation id, message id or W3C trace id<input type="search" class="mono" ${bind(form, 'id')} required></label>
      <button class="primary">Trace</button>
    </form>
    ${name ? whenLoaded(trace, timeline) : emptyState('Follow a message across services', html`
      Enter the value of a <code>correlation-id</code>, <code>message-id</code> or <code>traceparent</code> header to see every topic and queue that it reached.`)}`;
});
