// The known losses of records, and their acceptance.
import { ask } from '../components/dialog.js';
import { dataTable, emptyState, pageHeader, whenLoaded } from '../components/widgets.js';
import { change } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { manualLink } from '../core/route.js';
import { component, html } from '../core/view.js';

const TONES = { open: 'bad', accepted: 'info', done: 'good' };

function askToAccept({ id, revision, summary, cost, way_back: wayBack, transactions }) {
  const undecided = transactions.filter(t => t.outcome === 'undecided');
  ask({
    title: `Accept loss ${id}?`, action: 'Accept the loss', danger: true, wide: true,
    text: [fmt.sentence(summary), ...cost, wayBack].map(sentence => html`<span class="line">${sentence}</span>`),
    fields: undecided.map(t => ({
      name: `p${t.producer_id}`, label: `Transaction of ${t.transactional_id ?? `producer ${t.producer_id}`}`, required: true,
      options: { '': 'Choose an outcome', abort: 'Abort: consumers never get its records', commit: 'Commit: consumers get its records' },
    })),
    async submit(values) {
      const chosen = outcome => undecided.map(t => t.producer_id).filter(producer => values[`p${producer}`] === outcome);
      await change('POST', `losses/${id}/accept`, { revision, commit: chosen('commit'), abort: chosen('abort') });
      return `Accepted loss ${id}.`;
    },
  });
}

const cells = row => html`
  <td class="number">${row.id}</td>
  <td><span class="badge ${TONES[row.state]}">${row.state}</span></td>
  <td>${fmt.ago(row.time_ms)}</td>
  <td class="long"><b>${fmt.sentence(row.summary)}</b><br><span class="muted">${row.cost.join(' ')}</span></td>
  <td>${row.state === 'open'
    ? html`<button onclick=${() => askToAccept(row)}>Accept</button>`
    : html`${row.accepted_by} <span class="muted">${fmt.ago(row.accepted_ms)}</span>`}</td>`;

export const Losses = component(() => {
  const losses = resource(() => 'losses?limit=200', { everyMs: 2000 });
  return () => html`
    ${pageHeader({ title: 'Losses' }, html`<a href=${manualLink('how-to/repair-corruption.md#accept-a-loss')}>Save the records, or accept a loss</a>`)}
    ${whenLoaded(losses, ({ items, total }) => html`
      ${total > items.length && html`<p class="note warn">These are the first ${items.length} of ${fmt.count(total)} losses. The command flotilla cluster losses lists all.</p>`}
      ${dataTable({
        columns: '#Id, State, Found, Loss, Acceptance', rows: items, cells,
        empty: emptyState('No loss is known', 'A loss appears here if records are missing and no replica can supply them.'),
      })}`)}`;
});
