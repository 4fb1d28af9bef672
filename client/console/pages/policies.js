// The list of policies, and one policy.
import { askToDelete, previewRemovals } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { dataTable, emptyState, keyFigure, numberCell, pageHeader, SearchBox, VhostSelect, whenLoaded } from '../components/widgets.js';
import { change, path } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { go, inVhost, link, manualLink, page, route } from '../core/route.js';
import { component, html } from '../core/view.js';

const TARGETS = ['queues', 'classic-queues', 'quorum-queues', 'streams', 'exchanges', 'all'];
const KINDS = { policy: 'Policy: gives settings', operator: 'Operator policy: caps limits' };

const pairsOf = settings => Object.entries(settings).map(([name, value]) => `${name}=${value}`);
const urlOf = ({ name, operator }) => inVhost(path`policies/${name}`, { operator: operator || '' });
const kindOf = operator => (operator ? 'operator-policy' : 'policy');

/** Creates a policy, or replaces `policy`. */
const askToSet = policy => ask({
  title: policy ? `Edit ${policy.name}` : 'Create a policy', action: policy ? 'Save' : 'Create',
  text: 'It applies immediately to everything that matches. A lower limit can delete messages.',
  fields: [
    { name: 'name', label: 'Name', required: true, when: () => !policy },
    { name: 'kind', label: 'Kind', options: KINDS, when: () => !policy },
    { name: 'pattern', label: 'Pattern', value: policy?.pattern, required: !policy, hint: 'A regular expression, such as ^orders\\. or .*' },
    { name: 'apply_to', label: 'Applies to', value: policy?.apply_to, options: [...new Set([...TARGETS, policy?.apply_to ?? 'all'])] },
    { name: 'priority', label: 'Priority', type: 'number', value: String(policy?.priority ?? 0), hint: 'Of the policies that match, only the highest one applies.' },
    { name: 'settings', label: 'Settings', type: 'pairs', rows: 4, value: pairsOf(policy?.settings ?? {}).join('\n'), hint: 'One per line, such as max-length=10000 or alternate=unrouted.' },
  ],
  warn: ({ name = policy.name, kind, pattern = '', apply_to: targets, priority = 0, settings }) => previewRemovals({
    action: 'create', kind: kindOf(policy?.operator ?? kind === 'operator'), name,
    settings: { ...settings, pattern, priority: String(priority), 'apply-to': targets, implies: String(policy?.implies ?? true) },
  }),
  async submit({ name = policy.name, kind, pattern = '', ...rest }) {
    const operator = policy?.operator ?? kind === 'operator';
    const { warning } = await change('PUT', urlOf({ name, operator }), { pattern, ...rest, rabbitmq: policy?.rabbitmq, implies: policy?.implies });
    go('policies', name, { operator: operator || '' });
    return warning ? `Saved ${name}, with conflicts.` : `Saved ${name}.`;
  },
});

const cells = row => html`
  <td class="name">
    <a href=${link('policies', row.name, { operator: row.operator || '' })}>${row.name}</a>
    ${row.operator && html`<span class="badge info">operator</span>`}
    ${row.conflict_count > 0 && html`<span class="badge warn">conflicts</span>`}
  </td>
  <td class="long mono">${row.pattern}</td>
  <td>${row.apply_to}</td>
  <td class="long mono">${pairsOf(row.settings).join(' ')}</td>
  ${numberCell(row.priority, String)}
  ${numberCell(row.queue_count)}
  ${numberCell(row.exchange_count)}`;

export const Policies = component(() => {
  const policies = resource(() => inVhost('policies', page()), { everyMs: 5000 });
  return () => html`
    ${pageHeader({ title: 'Policies' }, html`
      ${VhostSelect()}${SearchBox({ label: 'Search policies' })}<button class="primary" onclick=${() => askToSet()}>Create policy</button>`)}
    ${whenLoaded(policies, ({ items, total }) => dataTable({
      columns: 'Name, Pattern, Applies to, Settings, #Priority, #Queues, #Exchanges', total, cells,
      rows: items.map(item => ({ ...item, id: `${item.operator} ${item.name}` })),
      empty: emptyState('No policies', 'A policy gives settings to the present and future queues and exchanges whose names match its pattern.'),
    }))}`;
});

function holderTable({ queues, exchanges, conflicts }) {
  const reasons = new Map(conflicts.map(({ queue, reason }) => [queue, reason]));
  const queueRows = [...new Set([...reasons.keys(), ...queues])].map(name => ({ name, kind: 'queue', reason: reasons.get(name) }));
  return dataTable({
    columns: 'Name, Kind, Conflict',
    rows: [...queueRows, ...exchanges.map(name => ({ name, kind: 'exchange' }))].map(row => ({ ...row, id: `${row.kind} ${row.name}` })),
    cells: row => html`
      <td class="name"><a href=${link(`${row.kind}s`, row.name, row.kind === 'queue' ? { tab: 'settings' } : {})}>${row.name}</a></td>
      <td>${row.kind}</td>
      <td class="long">${row.reason}</td>`,
    empty: emptyState('Nothing has this policy', 'No name matches, or a policy with a higher priority takes precedence.'),
  });
}

export const Policy = component(({ name }) => {
  const url = () => urlOf({ name, operator: route.query.operator === 'true' });
  const policy = resource(url, { everyMs: 5000 });
  const remove = () => askToDelete('policy', url(), 'Its queues and exchanges get the next policy that matches, or lose its settings.', [],
    () => previewRemovals({ action: 'delete', kind: kindOf(route.query.operator === 'true'), name }));
  const summary = ({ operator, apply_to: targets, pattern }) => `${operator ? 'An operator policy' : 'A policy'} for ${targets}, with the pattern ${pattern}`;
  return () => html`
    ${pageHeader({ parent: 'Policies', title: name, summary: policy.data && summary(policy.data) }, policy.data && html`
      <button class="danger" onclick=${remove}>Delete</button>
      <button class="primary" onclick=${() => askToSet(policy.data)}>Edit</button>`)}
    ${whenLoaded(policy, data => html`
      ${data.conflict_count > 0 && html`
        <p class="note warn">Some queues cannot have one of its values. <a href=${manualLink('how-to/policies.md#conflicts')}>About conflicts</a></p>`}
      <dl class="figures">
        ${keyFigure('Priority', data.priority)}
        ${keyFigure('Queues', fmt.count(data.queue_count))}
        ${keyFigure('Exchanges', fmt.count(data.exchange_count))}
      </dl>
      ${dataTable({
        columns: 'Setting, Value', rows: Object.entries(data.settings).map(([id, value]) => ({ id, value })),
        cells: row => html`<td class="mono">${row.id}</td><td class="long mono">${row.value}</td>`,
        empty: emptyState('No settings', 'It only exempts what it matches from policies with a lower priority.'),
      })}
      ${holderTable(data)}`)}`;
});
