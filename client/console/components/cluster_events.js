// The cluster's log of events. All lists and charts of a page share one copy of it, and one request.
import { request, withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { link } from '../core/route.js';
import { component, html, onRemove, redraw } from '../core/view.js';
import { errorNote } from './widgets.js';

const POLL_MS = 1000;
const EVENTS_MAX = 1000;
const RELOAD_POLLS = 15; // A proxy may switch to a node that has learned of other events, so the whole log is loaded again at times.

const log = { items: undefined, error: null };
let users = 0, timer, polls = 0, sinceMs, isLoading = false;

async function load() {
  if (isLoading) return;
  isLoading = true;
  const isComplete = polls++ % RELOAD_POLLS === 0 || !log.items || log.error;
  try {
    const result = await request('GET', withQuery('events', { limit: EVENTS_MAX, since_ms: isComplete ? '' : sinceMs }), { timeoutMs: 3000 });
    const byId = new Map([...isComplete ? [] : log.items.toReversed(), ...result.items].map(event => [event.id, event]));
    if (isComplete || result.items.length) log.items = [...byId.values()].sort((a, b) => a.time_ms - b.time_ms).reverse().slice(0, EVENTS_MAX);
    [sinceMs, log.error] = [result.now_ms, null];
  } catch (error) {
    log.error = error;
  }
  isLoading = false;
  redraw();
}

/** In a setup function: returns {items, error}, which stays up to date. The items are newest first, and undefined while they are unknown. */
export function clusterEvents() {
  load();
  // Each denied request is an entry in the audit log, so it is repeated only for the next page.
  if (users++ === 0) timer = setInterval(() => document.hidden || log.error?.status === 403 || load(), POLL_MS);
  onRemove(() => --users === 0 && clearInterval(timer));
  return log;
}

const RECOVERIES = ['node_returned', 'replicas_caught_up'];

/** Returns the class for the colour and the shape of an event's symbol. */
export const eventTone = ({ severity, type, state }) =>
  ({ error: 'bad', warning: 'warn' })[severity] ?? (RECOVERIES.includes(type) || state === 'resolved' ? 'good' : 'neutral');

export const eventSymbol = event => html`<span class="symbol ${eventTone(event)}" role="img" aria-label=${event.severity}/>`;

/** Formats the time of day, with the date unless that is today. */
export function eventTime({ time_ms: timeMs }) {
  const text = fmt.time(timeMs);
  return text.slice(text.startsWith(fmt.time(Date.now()).slice(0, 10)) ? 11 : 0, 19);
}

const eventRow = event => html`
  <li key=${event.id}>
    ${eventSymbol(event)}
    <p>${fmt.sentence(event.message)}</p>
    <small class="muted" title=${fmt.time(event.time_ms)}>${eventTime(event)} · ${fmt.ago(event.time_ms)}</small>
  </li>`;

/**
 * The newest `limit` events for which `filter` is true, or nothing for a user who may not read them. `query` selects the same events on
 * the page with all of them. With `isOptional`, an empty list shows nothing either.
 */
export const EventList = component(props => {
  const events = clusterEvents();
  return () => {
    const { filter = () => true, limit = 6, query, isOptional } = props, items = events.items?.filter(filter);
    if (events.error?.status === 403 || (isOptional && !items?.length)) return null;
    return html`
      <section class="stack map event-list" aria-label="Events">
        <div class="section-header"><h2>Events</h2><a href=${link('events', '', query)}>All events</a></div>
        ${events.error?.status > 0 && errorNote(events.error)}
        ${eventCard(items?.slice(0, limit))}
      </section>`;
  };
});

export const eventCard = items => html`
  <div class="card flush scroll" tabindex="0">
    ${items?.length ? html`<ol class="event-rows">${items.map(eventRow)}</ol>`
      : html`<p class="muted quiet">${items ? 'No events so far. Failures, elections, rebalances and alerts appear here.' : 'The events are not known yet.'}</p>`}
  </div>`;
