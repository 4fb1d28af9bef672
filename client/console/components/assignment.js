// Shows which member of a consumer group has which partition: a lane for each member, with a cell for each partition.
import * as fmt from '../core/format.js';
import { link } from '../core/route.js';
import { component, html, memo } from '../core/view.js';
import { board, cellArea, cellLegend, cellSize } from './board.js';

const LANES_SHOWN = 12;
const NAMED_ROWS_MAX = 4; // With more topics, only the tooltips name them.
const BEHIND_MS = 30e3;
const STATES = { owned: 'Assigned', behind: 'Falls behind', leaving: 'Being handed over', arriving: 'Awaited', unassigned: 'Unassigned' };

const keyOf = ({ topic, partition }) => `${topic}/${partition}`;
const keysOf = assignment => assignment.flatMap(({ topic, partitions }) => partitions.map(partition => keyOf({ topic, partition })));
const isRebalancing = ({ state }) => !['stable', 'empty'].includes(state);
const compact = new Intl.NumberFormat('en', { notation: 'compact' });

/** Returns the sum of the lags, or NaN if one is unknown. */
const totalLag = partitions => partitions.reduce((sum, p) => sum + p.lag, 0);

/** Returns a member's cells as {partition, state}. `owned` also has the partitions that it has yet to release. */
function memberCells(member, partitions, owned = []) {
  const assigned = new Set(keysOf(member.assigned)), target = new Set(keysOf(member.target));
  return [...new Set([...assigned, ...target, ...owned.map(keyOf)])].filter(key => partitions.has(key)).map(key => {
    const partition = partitions.get(key);
    if (!target.has(key)) return { partition, state: 'leaving' };
    return { partition, state: !assigned.has(key) ? 'arriving' : partition.lag_ms >= BEHIND_MS ? 'behind' : 'owned' };
  });
}

function layOut(group) {
  const partitions = new Map(group.partitions.map(p => [keyOf(p), p]));
  const byName = (a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }) || a.id.localeCompare(b.id);
  const owned = Map.groupBy(group.partitions, p => p.member);
  const lanes = group.members.toSorted(byName).map(member => ({ member, cells: memberCells(member, partitions, owned.get(member.id)) }));
  const readers = Map.groupBy(lanes.flatMap(({ member, cells }) => cells.map(cell => ({ ...cell, member }))), cell => keyOf(cell.partition));
  const holder = key => readers.get(key)?.find(({ state }) => state !== 'arriving')?.member.id;
  const owners = new Map(Array.from(partitions.keys(), key => [key, holder(key)]));
  const rest = group.partitions.filter(p => !owners.get(keyOf(p))).map(partition => ({ partition, state: 'unassigned' }));
  return { partitions, lanes, readers, owners, rest, topics: new Set(group.partitions.map(p => p.topic)).size };
}

function lane({ member, cells }, { partitions, topics }) {
  const size = partitions.size <= 96 ? 'wide' : cellSize(partitions.size / 8), isNamed = topics > 1 && topics <= NAMED_ROWS_MAX;
  const held = cells.filter(({ state }) => state !== 'arriving').map(cell => cell.partition), name = member?.name ?? 'Unassigned';
  const cell = ({ partition: p, state }) => html`
    <a key=${keyOf(p)} class="cell ${state}" data-cell=${keyOf(p)} href=${link('topics', p.topic, { partition: p.partition })} tabindex="-1"
       aria-label="Topic ${p.topic}, partition ${p.partition}: ${STATES[state]}">
      ${['wide', 'large'].includes(size) && p.partition}${size === 'wide' && html`<small>lag ${p.lag === undefined ? '–' : compact.format(p.lag)}</small>`}
    </a>`;
  const ordered = cells.toSorted(({ partition: a }, { partition: b }) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
  const rows = [...Map.groupBy(ordered, ({ partition }) => (isNamed ? partition.topic : ''))].map(([topic, own]) => html`
    <div key=${topic} class="cell-row">${topic && html`<small>${topic}</small>`}<div class="cells ${size}">${own.map(cell)}</div></div>`);
  return html`
    <div key=${member?.id ?? ''} class="lane" role="group" aria-label=${name} data-box=${member?.id ?? ''} data-partitions=${held.length}>
      <div>
        <b>${name}</b> <small class="muted">${member?.host}</small>
        <p class="muted">${fmt.plural(held.length, 'partition')}${held.length > 0 && `, lag ${fmt.count(totalLag(held))}`}</p>
      </div>
      ${cells.length ? cellArea(`Partitions of ${name}`, rows) : html`<p class="muted">This member is idle, because it has no partition.</p>`}
    </div>`;
}

const details = (p, readers = []) => p && html`
  <b>Topic ${p.topic}, partition ${p.partition}</b>
  ${readers.slice(0, 5).map(({ member, state }) => html`<p><span class="cell ${state}"/>${member.name}<span class="muted">${STATES[state]}</span></p>`)}
  <p>Lag in records<span class="muted">${fmt.count(p.lag)}</span></p>
  <p>Lag in time<span class="muted">${fmt.duration(p.lag_ms)}</span></p>`;

/** `group` is the result of getGroup. */
export const Assignment = component(props => {
  const layOutOnce = memo(layOut), draw = board(() => layOutOnce(props.group).owners);
  let limit = LANES_SHOWN;
  const drawLanes = memo((layout, count) => [...layout.lanes.slice(0, count), ...layout.rest.length ? [{ cells: layout.rest }] : []].map(one => lane(one, layout)));
  return () => {
    const layout = layOutOnce(props.group), { lanes, partitions, readers } = layout;
    return lanes.length > 0 && html`
      <section class="stack map" aria-label="Assignment">
        <div class="section-header">
          <h2>Members and partitions
            ${layout.topics === 1 && html`<span class="muted">of ${props.group.partitions[0].topic}</span>`}
            ${isRebalancing(props.group) && html`<span class="badge info" role="status">rebalancing</span>`}</h2>
          ${lanes.length > limit && html`<button onclick=${() => { limit = Infinity; }}>Show all ${fmt.count(lanes.length)} members</button>`}
        </div>
        ${draw('card flush', drawLanes(layout, limit), key => details(partitions.get(key), readers.get(key)))}
        ${cellLegend({ owned: STATES.owned, 'owned moved': 'Just moved', ...STATES })}
      </section>`;
  };
});
