// The limits on tables and pools, the fullest first.
import { dataTable, pageHeader, whenLoaded } from '../components/widgets.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { component, html } from '../core/view.js';

const amount = (row, value) => (row.unit.startsWith('bytes') ? fmt.bytes : fmt.count)(value);

const cells = row => html`
  <td class="mono">${row.name}</td>
  <td class="number">${amount(row, row.used)}</td>
  <td class="number">${amount(row, row.capacity)}</td>
  <td class="long">${row.unit} per ${row.scope}</td>
  <td class="number">${fmt.count(row.reached)}</td>
  <td>${(row.users_at_share ?? []).join(', ')}</td>
  <td><span class="badge">${row.effect}</span></td>
  <td class="long">${fmt.sentence(row.remedy)}</td>`;

export const Limits = component(() => {
  const limits = resource(() => 'limits', { everyMs: 5000 });
  return () => html`
    ${pageHeader({ title: 'Limits' })}
    ${whenLoaded(limits, ({ items, incomplete }) => html`
      ${incomplete && html`<p class="note warn">The figures lack a node that is down or did not respond.</p>`}
      ${dataTable({ columns: 'Limit, #Used, #Capacity, Counts, #Reached, Users at their share, Effect, Remedy', rows: items, cells })}`)}`;
});
