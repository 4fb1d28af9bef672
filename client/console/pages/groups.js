// The list of consumer groups, and one group.
import { Assignment } from '../components/assignment.js';
import { EventList } from '../components/cluster_events.js';
import { askToDelete, nameQueues } from '../components/deletion.js';
import { healthBadge, healthCell, healthJudge, healthNote, healthTone } from '../components/health.js';
import { HistoryCharts } from '../components/history.js';
import { askForPosition } from '../components/positions.js';
import { dataTable, emptyState, keyFigure, numberCell, pageHeader, pageTabs, SearchBox, whenLoaded } from '../components/widgets.js';
import { path, withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, page, route } from '../core/route.js';
import { component, html } from '../core/view.js';

export const Groups = component(() => {
  const groups = resource(() => withQuery('groups', { figures: true, ...page() }), { everyMs: 2000 }), judge = healthJudge();
  const cells = row => html`
    <td class="name"><a href=${link('groups', row.name)}>${row.name}</a></td>
    ${healthCell(judge.group(row.name, groups.itemHistory(row.name)))}
    <td>${row.state}</td>
    <td class="long">${row.topics?.map(topic => html`<a class="badge" href=${link('topics', topic)}>${topic}</a>`)}</td>
    ${numberCell(row.member_count)}
    ${numberCell(row.lag)}
    ${numberCell(row.lag_ms, fmt.duration)}`;
  return () => html`
    ${pageHeader({ title: 'Consumer groups' }, SearchBox({ label: 'Search groups' }))}
    ${whenLoaded(groups, ({ items, total, incomplete }) => html`
      ${incomplete && html`<p class="note warn">Groups may be missing, because a coordinator is unavailable.</p>`}
      ${(total > 0 || !incomplete) && dataTable({
        columns: 'Name, Health, State, Topics, #Members, #Lag in records, #Lag in time', rows: items, total, cells,
        empty: emptyState('No consumer groups', 'A group appears when its first consumer joins.', 'flotilla consume orders --group billing'),
      })}`)}`;
});

const onPage = all => ({ rows: all, total: all.length });
const committed = group => group.partitions.reduce((sum, p) => sum + (p.committed_offset ?? 0), 0);

const memberTable = ({ members }) => dataTable({
  columns: 'Client, Host, #Partitions, #Last heartbeat, Member id', ...onPage(members),
  cells: row => html`
    <td class="long">${row.name}</td>
    <td>${row.host}</td>
    ${numberCell(row.assigned.flatMap(topic => topic.partitions).length)}
    <td class="number" data-value=${row.heartbeat_age_ms}>${fmt.duration(row.heartbeat_age_ms)} ago</td>
    <td class="mono muted long">${row.id}</td>`,
  empty: emptyState('No members', 'The group keeps its offsets, and the next consumer continues there.'),
});

function ownerOf({ member, other_members: others }, members) {
  const owner = members.find(({ id }) => id === member);
  return owner && html`${owner.name} <span class="muted">on ${owner.host}${others && `, and ${others} more`}</span>`;
}

const offsetTable = ({ members, partitions }) => dataTable({
  columns: 'Topic, #Partition, #Committed, #End, #Lag in records, #Lag in time, Client', ...onPage(partitions),
  cells: row => html`
    <td class="name"><a href=${link('topics', row.topic)}>${row.topic}</a> ${row.error && html`<span class="badge bad">${row.error.title}</span>`}
      ${row.missed > 0 && html`<span class="badge bad">missed ${fmt.plural(row.missed, 'record')}</span>`}
      ${row.blocking_producer_id >= 0 && html`<span class="badge warn">open transaction of producer ${row.blocking_producer_id}</span>`}</td>
    <td class="number">${row.partition}</td>
    ${numberCell(row.committed_offset)}
    ${numberCell(row.end_offset)}
    <td class="number" data-value=${row.lag}>${row.lag ? html`
      <a title="Show the unread records"
         href=${link('topics', row.topic, { order: 'oldest', partition: row.partition, offset: row.committed_offset })}>${fmt.count(row.lag)}</a>`
      : fmt.count(row.lag)}</td>
    ${numberCell(row.lag_ms, fmt.duration)}
    <td class="long">${ownerOf(row, members)}</td>`,
  empty: emptyState('No offsets', 'The group has no partitions and has committed nothing.'),
});

const CHARTS = [
  { title: 'Lag', format: fmt.count, series: { lag: 'Records' } },
  { title: 'Rate', format: fmt.rate, series: { committed_per_s: 'Committed' } },
];

const StoredGroup = component(({ name }) => {
  const url = path`groups/${name}`, group = resource(() => url, { everyMs: 1000, rateSamples: 10 });
  const judge = healthJudge(), verdict = () => judge.group(name, group.history());

  function reset() {
    const topics = group.data.partitions.map(({ topic }) => [topic, topic]);
    askForPosition(`${url}/reset`, {
      title: `Reset the offsets of ${name}`, action: 'Reset offsets',
      text: 'An earlier position repeats records, and a later one skips them. Stop the group’s consumers first.',
      fields: [{ name: 'topic', label: 'Topic', value: '', options: { '': 'All topics of the group', ...Object.fromEntries(topics) } }],
    });
  }

  async function remove() {
    const isOwn = (queue, vhost) => vhost === '/' && queue.name === `${name}@${queue.topic}`;
    const queues = await nameQueues('So are these queues, with their messages', isOwn);
    askToDelete('group', url, `Its committed offsets are deleted.${queues} The topics’ records remain.`);
  }

  return () => html`
    ${pageHeader({ parent: 'Consumer groups', title: name, badge: group.data && healthBadge(verdict()) }, group.data && html`
      <button onclick=${reset}>Reset offsets</button><button class="danger" onclick=${remove}>Delete</button>`)}
    ${whenLoaded(group, data => html`
      ${healthNote(verdict())}
      <dl class="figures">
        ${keyFigure('State', data.state)}
        ${keyFigure('Protocol', data.protocol || '–')}
        ${keyFigure('Members', fmt.count(data.member_count))}
        ${keyFigure('Lag in records', fmt.count(data.lag))}
        ${keyFigure('Lag in time', fmt.duration(data.lag_ms), verdict().isOld && healthTone(verdict()))}
        ${data.missed > 0 && keyFigure('Missed records', fmt.count(data.missed), 'bad')}
        ${keyFigure('Committed', fmt.rate(group.rate(committed)))}
      </dl>
      <div class="beside">
        ${Assignment({ group: data })}${EventList({ filter: event => event.group === name, query: { group: name }, isOptional: true })}
      </div>
      ${pageTabs({ '': 'Offsets', members: 'Members' })}
      ${route.query.tab === 'members' ? memberTable(data) : offsetTable(data)}
      ${HistoryCharts({ url: `${url}/history`, charts: CHARTS })}`)}`;
});

// Alerts and traces report the readers that store no position as a group, which has only a history.
const readers = name => html`
  ${pageHeader({ parent: 'Consumer groups', title: name })}
  <p class="note">The slowest Pulsar reader or stream consumer of this topic on one node.</p>
  ${HistoryCharts({ key: name, url: path`groups/${name}/history`, charts: CHARTS.slice(0, 1) })}`;

export const Group = props => /^readers:\d+( \(core \d+\))?:/.test(props.name) ? readers(props.name) : StoredGroup(props);
