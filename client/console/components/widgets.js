// The small parts that all pages use.
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, PAGE_SIZE, route, setQuery } from '../core/route.js';
import { component, elementsOf, html, onRemove, textOf, watch } from '../core/view.js';

const ICONS = {
  overview: 'M3 12h4l3-8 4 16 3-8h4',
  topics: 'M4 6h16M4 12h16M4 18h10',
  groups: 'M9 11a3 3 0 100-6 3 3 0 000 6zM3 20a6 6 0 0112 0M16 5a3 3 0 010 6M18 15a6 6 0 013 5',
  queues: 'M3 13l3-8h12l3 8v6H3zM3 13h5l2 3h4l2-3h5',
  exchanges: 'M3 12h6l6-6h6M9 12l6 6h6M18 3l3 3-3 3M18 15l3 3-3 3',
  policies: 'M4 7h9M17 7h3M4 17h3M11 17h9M15 4v6M9 14v6',
  schemas: 'M9 4Q6 4 6 7v2q0 3-3 3 3 0 3 3v2q0 3 3 3M15 4q3 0 3 3v2q0 3 3 3-3 0-3 3v2q0 3-3 3',
  flows: 'M2 9h6v6H2zM16 3h6v6h-6zM16 15h6v6h-6zM8 12h4M16 6h-4v12h4',
  trace: 'M10 17a7 7 0 100-14 7 7 0 000 14zM15 15l6 6',
  nodes: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01',
  events: 'M5 21V4M5 5h13l-3 4 3 4H5',
  connections: 'M9 3v5M15 3v5M6 8h12v3a6 6 0 01-12 0zM12 17v4',
  limits: 'M5 19a9 9 0 1114 0M12 14l4-5',
  definitions: 'M4 4h16v16H4zM12 7v6M9 10h6M9 16h6',
  backup: 'M4 12a8 8 0 102.5-5.8L4 9M4 4v5h5M12 8v4l3 2',
  losses: 'M12 4l9 16H3zM12 10v4M12 17v.01',
  access: 'M5 11h14v9H5zM8 11V8a4 4 0 018 0v3',
  docs: 'M6 3h9l4 4v14H6zM10 12h5M10 16h5',
  theme: 'M20 14A8 8 0 1110 4a7 7 0 0010 10z',
  menu: 'M4 6h16M4 12h16M4 18h16',
  healthy: 'M5 13l4 4L19 7',
  behind: 'M12 4l9 16H3zM12 11v3M12 17v.01',
  stuck: 'M8 3h8l5 5v8l-5 5H8l-5-5V8zM8 12h8',
  unknown: 'M8 8a4 4 0 116 3.5c-1.3.8-2 1.5-2 3.5M12 20v.01',
  exempt: 'M7 12h10',
  exit: 'M10 4H5v16h5M10 12h10M16 8l4 4-4 4',
};

export const icon = (name, attributes) => html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true" ${attributes}><path d=${ICONS[name]}/></svg>`;

/** A page's heading. `parent` is the title of the list that the page belongs to, and `badge` follows the title. */
export const pageHeader = ({ title, parent, summary, badge }, actions) => html`
  <header class="page-header">
    <div>
      ${parent && html`<a class="parent" href=${link(route.section)}>${parent}</a>`}
      <div class="title"><h1>${title}</h1>${badge}</div>
      ${summary && html`<p class="muted">${summary}</p>`}
    </div>
    <div class="actions">${actions}</div>
  </header>`;

/** Links to the parts of a page, given as {id: title}. The id of the first part is empty. */
export const pageTabs = tabs => html`
  <nav class="tabs" aria-label="Parts of this page">
    ${Object.entries(tabs).map(([tab, title]) => html`
      <a href=${link(route.section, route.name, { tab })} aria-current=${tab === (route.query.tab || '') && 'page'}>${title}</a>`)}
  </nav>`;

/** Shows a node's text as a sentence, with the commands between backticks as code. */
export const explain = message => fmt.sentence(message).split('`').map((text, i) => (i % 2 ? html`<code>${text}</code>` : text));

export const errorNote = error => error && html`<p class="note bad" role="alert">${explain(error.message)}</p>`;

export const loading = () => html`<p class="loading">Loading…</p>`;

/** Shows a resource's error or progress, and `content(data)` when there is data. */
export const whenLoaded = ({ data, error }, content) => html`
  <div class="stack ${error && 'stale'}">
    ${error && (error.status || !data) ? errorNote(error) : null}
    ${data ? content?.(data) : !error && loading()}
  </div>`;

export const emptyState = (title, text, command) => html`
  <div class="card empty">
    ${icon(route.section || 'overview')}
    <h2>${title}</h2>
    <p class="muted">${text}</p>
    ${command && html`<code>${command}</code>`}
  </div>`;

export const keyFigure = (label, value, tone) => html`<div class="card ${tone}"><dt>${label}</dt><dd>${value}</dd></div>`;

export const usageBar = (used, total) => (total ? html`
  <span class="usage">
    <span class="bar"><span class=${used > 0.9 * total && 'high'} style=${{ width: `${100 * used / total}%` }}/></span>
    <span>${fmt.bytes(used)} <span class="muted">of ${fmt.bytes(total)}</span></span>
  </span>` : html`<span>–</span>`);

/** `loaded` is less than `total` if only a part of the list is sorted. */
function pager(total, loaded) {
  const skip = Number(route.query.skip) || 0;
  const turn = pages => () => setQuery({ skip: Math.max(0, skip + pages * PAGE_SIZE) || '' });
  return html`
    <footer>
      <span class="muted">${fmt.count(Math.min(skip + 1, total))}–${fmt.count(Math.min(skip + PAGE_SIZE, total))} of ${fmt.count(total)}</span>
      ${loaded < total && html`<span role="status">Only ${fmt.count(loaded)} of the ${fmt.count(total)} rows are loaded and sorted.</span>`}
      <button disabled=${!skip} onclick=${turn(-1)}>Previous</button>
      <button disabled=${skip + PAGE_SIZE >= loaded} onclick=${turn(1)}>Next</button>
    </footer>`;
}

/** A cell of dataTable that shows `format(value)`, and is sorted by `value`. */
export const numberCell = (value, format = fmt.count) => html`<td class="number" data-value=${value ?? NaN}>${format(value)}</td>`;

const collator = new Intl.Collator('en', { numeric: true });

/** Returns what a cell is sorted by, or undefined if that is unknown. */
function sortValue(cell) {
  const value = cell?.props['data-value'] ?? textOf(cell).trim();
  return Number.isNaN(value) || value === '' || value === '–' ? undefined : value;
}

/** `sign` is 1 or -1. Unknown values come last in both directions, and equal ones keep their order. */
function sortRows(rows, cells, column, sign) {
  const compare = (a, b) => (typeof a === 'number' && typeof b === 'number' ? a - b : collator.compare(a, b));
  return rows.map(row => ({ row, value: sortValue(elementsOf(cells(row))[column]) }))
    .sort(({ value: a }, { value: b }) => (a === undefined || b === undefined ? (a === undefined) - (b === undefined) : sign * compare(a, b)))
    .map(({ row }) => row);
}

/** Each click selects the next of three orders: the likelier one, which for numbers is the largest first, its reverse, and the list's own. */
function heading({ title, isNumber, canSort }) {
  const orders = isNumber ? [`-${title}`, title] : [title, `-${title}`], current = orders.indexOf(route.query.sort);
  const direction = canSort && current >= 0 && (route.query.sort === title ? 'ascending' : 'descending');
  return html`
    <th scope="col" class=${isNumber && 'number'} aria-sort=${direction}>
      ${canSort ? html`<button class="sort" onclick=${() => setQuery({ sort: orders[current + 1] ?? '', skip: '' })}>${title}</button>`
        : html`<span class=${title === 'Actions' && 'unseen'}>${title}</span>`}
    </th>`;
}

/**
 * A table. `columns` lists the headings, separated by commas; "#" marks a numeric one. `cells(row)` returns the cells of a
 * row, and `empty` replaces a table without rows. With `total` the table has pages, and `rows` is either the whole list or
 * the result of a request with page(), which loads the whole list while it is sorted.
 *
 * The user can sort by each column, unless the order has a meaning (`keepsOrder`). A cell is sorted by its attribute
 * data-value, as numberCell sets it, or else by its text. The address holds the heading, after "-" if descending.
 */
export function dataTable({ columns, rows, total, cells, empty, keepsOrder }) {
  if (!rows.length && !total) return route.query.search ? emptyState('No matches', `Nothing here contains “${route.query.search}”.`) : empty;
  const headings = columns.split(', ').map(text => ({ title: text.replace('#', ''), isNumber: text[0] === '#', canSort: !keepsOrder && text !== 'Actions' }));
  const { sort = '' } = route.query, column = headings.findIndex(({ title, canSort }) => canSort && title === sort.replace(/^-/, ''));
  const sorted = column < 0 ? rows : sortRows(rows, cells, column, sort[0] === '-' ? -1 : 1);
  const skip = Number(route.query.skip) || 0, isSliced = total > 0 && rows.length > PAGE_SIZE;
  const shown = isSliced ? sorted.slice(skip, skip + PAGE_SIZE) : sorted;
  return html`
    <div class="card flush">
      <div class="scroll" tabindex="0">
        <table>
          <thead><tr>${headings.map(heading)}</tr></thead>
          <tbody>${shown.map(row => html`<tr key=${row.id ?? row.name}>${cells(row)}</tr>`)}</tbody>
        </table>
      </div>
      ${total > shown.length && pager(total, column >= 0 ? rows.length : total)}
    </div>`;
}

/** Edits the parameter "search" of the address. */
export const SearchBox = component(props => {
  let text, timer;
  watch(() => [route.query.search ?? ''], search => { text = search; });
  onRemove(() => clearTimeout(timer));

  function typed(event) {
    text = event.target.value;
    clearTimeout(timer);
    timer = setTimeout(() => setQuery({ search: text, skip: '' }), 200);
  }

  return () => html`<input type="search" value=${text} oninput=${typed} aria-label=${props.label} placeholder=${props.label}>`;
});

export const VhostSelect = component(() => {
  const vhosts = resource(() => 'vhosts?limit=1000');
  return () => {
    const current = route.query.vhost || '/';
    // Includes a virtual host that only the address names, so that the user can leave it.
    const names = [...new Set([...(vhosts.data?.items ?? []).map(({ name }) => name), current])];
    return names.some(name => name !== '/') && html`
      <select aria-label="Virtual host" value=${current} onchange=${event => setQuery({ vhost: event.target.value, skip: '' })}>
        ${names.map(name => html`<option key=${name} value=${name}>Virtual host ${name}</option>`)}
      </select>`;
  };
});
