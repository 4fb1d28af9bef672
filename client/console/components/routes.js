// Tables of routes: the receivers of a topic, and the routes that are stopped.
import { change, path, withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link } from '../core/route.js';
import { component, html } from '../core/view.js';
import { ask } from './dialog.js';
import { dataTable, emptyState, whenLoaded } from './widgets.js';

export const ROUTE_COLUMNS = 'Receiver, Route, From, Owner, State, Actions';

const KINDS = { group: 'consumer group', dead_letters: 'dead letters' };
const PAGES = { topic: 'topics', group: 'groups', queue: 'queues', exchange: 'exchanges' };
const TONES = { running: 'good', paused: 'info', restricted: 'warn', stopped: 'bad' };

export const routeName = ({ kind, from, to }) => (kind === 'webhook' ? `the webhook of ${from} to ${to}` : `the ${kind} from ${from} to ${to}`);

function askToAdopt(row) {
  const isWebhook = row.kind === 'webhook';
  ask({
    title: `Adopt ${routeName(row)}?`, action: 'Adopt',
    text: 'It then delivers with your rights, beginning with the messages that have waited. Make sure that you trust its receiver.',
    submit: () => change('POST', withQuery(path`queues/${isWebhook ? row.from : row.to}/adopt`, { vhost: row.vhost }), isWebhook ? {} : { exchange: row.from })
      .then(() => 'Adopted the route.'),
  });
}

const end = (kind, name, vhost) => html`
  ${kind !== 'url' && html`<span class="muted">${kind}</span>`}
  ${PAGES[kind] && name ? html`<a href=${link(PAGES[kind], name, { vhost })}>${name}</a>` : name || '(default)'}`;

export const routeCells = row => html`
  <td class="long">${end(row.to_kind, row.to, row.vhost)} ${row.vhost && row.vhost !== '/' && html`<span class="muted">in ${row.vhost}</span>`}</td>
  <td class="long">
    ${KINDS[row.kind] ?? row.kind} ${row.protocol && html`<span class="badge">${row.protocol}</span>`}
    ${row.filter && html`<div class="muted mono">${row.filter}</div>`}
  </td>
  <td class="long">${end(row.from_kind, row.from, row.vhost)}</td>
  <td>${row.owner ?? '–'}</td>
  <td class="long"><span class="badge ${TONES[row.state]}">${row.state}</span> ${row.reason && html`<div class="muted">${fmt.sentence(row.reason)}</div>`}</td>
  <td class="number">
    ${row.state === 'stopped' && ['webhook', 'subscription'].includes(row.kind) && html`<button onclick=${() => askToAdopt(row)}>Adopt</button>`}
  </td>`;

export const ReceiverTable = component(props => {
  const topic = resource(() => withQuery(props.url, { figures: true }), { everyMs: 5000 });
  return () => whenLoaded(topic, ({ receivers: { items, omitted, incomplete } }) => html`
    ${omitted && html`<p class="note info">Some receivers are not shown, because you may not describe them.</p>`}
    ${incomplete && html`<p class="note warn">There may be more receivers: a coordinator did not respond, or they are too many.</p>`}
    ${dataTable({
      columns: ROUTE_COLUMNS, cells: routeCells, rows: items.map((row, id) => ({ ...row, id })),
      empty: !omitted && !incomplete && emptyState('No group or queue reads this topic', 'A consumer group appears here when it has committed an offset.'),
    })}`);
});
