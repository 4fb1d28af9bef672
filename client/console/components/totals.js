// A queue's totals: where each message that came in is now.
import * as fmt from '../core/format.js';
import { html } from '../core/view.js';
import { dataTable } from './widgets.js';

const STATES = {
  ready: 'Ready', in_flight: 'In flight', delayed: 'Delayed', moving: 'Moving to another queue', acknowledged: 'Acknowledged', dead_lettered: 'Dead-lettered',
};

export function totalsTable(queue) {
  if (!queue.removed) return html`<p class="note warn">The totals are unknown, because a partition of the queue does not respond.</p>`;
  const limit = queue.estimated ? 'at most ' : '';
  const terms = [
    ...Object.entries(STATES).map(([id, name]) => ({ name, count: queue[id], prefix: id === 'ready' && limit })),
    ...Object.entries(queue.removed).filter(([, count]) => count > 0).map(([rule, count]) => ({ name: `Removed: ${rule.replace('_', ' ')}`, count })),
  ];
  const difference = terms.reduce((rest, term) => rest - term.count, queue.published);
  const rows = [...terms, { name: 'Came in', count: queue.published, prefix: queue.totals_estimated ? 'about ' : limit, isSum: true }];
  const styled = (row, text) => row.isSum ? html`<strong>${text}</strong>` : text;
  return html`
    ${difference !== 0 && html`<p class="note warn">The totals differ by ${fmt.plural(Math.abs(difference), 'message')}. Please report this as a bug.</p>`}
    ${queue.totals_estimated && html`<p class="note info">Records were removed before the queue had read them, so what came in and what was removed are estimates.</p>`}
    ${dataTable({
      columns: 'Since the queue’s creation, #Messages', rows, keepsOrder: true,
      cells: row => html`<td>${styled(row, row.name)}</td><td class="number">${styled(row, `${row.prefix || ''}${fmt.count(row.count)}`)}</td>`,
    })}`;
}
