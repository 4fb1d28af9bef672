// The limits on tables and pools. Those that are near come first, and the unused ones appear on request.
import { dataTable, explain, icon, numberCell, pageHeader, whenLoaded } from '../components/widgets.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, route } from '../core/route.js';
import { component, html } from '../core/view.js';

const NEAR = 0.6; // The lowest share at which the alert limit_near fires.

const shareOf = row => (row.used ? row.used / row.capacity : 0);
const isHarmless = row => row.effect === 'evicts'; // A cache is meant to fill up.
const isNear = row => !isHarmless(row) && (shareOf(row) >= NEAR || row.users_at_share?.length > 0);
const isUsed = row => row.used > 0 || row.reached > 0 || isNear(row);
const toneOf = row => isNear(row) && (shareOf(row) >= 1 && row.effect === 'rejects' ? 'bad' : 'warn');

function cells(row) {
  const format = row.unit.startsWith('bytes') ? fmt.bytes : fmt.count, share = shareOf(row);
  return html`
    <td class="long"><span class="mono">${row.name}</span><br><small class="muted">${row.unit} per ${row.scope}</small></td>
    <td class="number" data-value=${share}>
      <span class="usage ${toneOf(row)}">
        <span class="bar"><span style=${{ width: `${100 * Math.min(share || 0, 1)}%` }}/></span>
        ${share > 0 && share < 0.005 ? '<1%' : fmt.percent(share)}
      </span>
    </td>
    ${numberCell(row.used, format)}
    ${numberCell(row.capacity, format)}
    ${numberCell(row.reached)}
    <td><span class="badge">${row.effect}</span></td>
    <td class="long ${!isNear(row) && 'muted'}">
      ${row.users_at_share?.length > 0 && html`<b>At their share: ${row.users_at_share.join(', ')}. </b>`}${explain(row.remedy)}
    </td>`;
}

const table = rows => rows.length > 0 && dataTable({ columns: 'Limit, #Usage, #Used, #Capacity, #Times reached, Effect, Remedy', rows, cells });

function report({ items, incomplete }) {
  const near = items.filter(isNear), unused = items.filter(row => !isUsed(row));
  const others = items.filter(row => !isNear(row) && (route.query.all || isUsed(row))).sort((a, b) => (b.reached > 0) - (a.reached > 0));
  return html`
    ${incomplete && html`<p class="note warn">The figures lack a node that is down or did not respond.</p>`}
    ${near.length > 0 ? html`<h2>Near their limit</h2>${table(near)}`
      : !incomplete && html`<p class="note verdict good">${icon('healthy')}No limit is near. A limit appears here from ${fmt.percent(NEAR)} of its capacity.</p>`}
    <div class="section-header">
      <h2>${route.query.all ? 'Other limits' : 'In use'}</h2>
      ${unused.length > 0 && html`
        <a href=${link('limits', '', { ...route.query, all: route.query.all ? '' : 'true' })}>${route.query.all ? 'Hide' : 'Show'} ${fmt.plural(unused.length, 'unused limit')}</a>`}
    </div>
    ${table(others)}`;
}

export const Limits = component(() => {
  const limits = resource(() => 'limits', { everyMs: 5000 });
  return () => html`${pageHeader({ title: 'Limits' })}${whenLoaded(limits, report)}`;
});
