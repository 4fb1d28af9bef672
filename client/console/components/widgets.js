// The small parts that all pages use.
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, PAGE_SIZE, route, setQuery } from '../core/route.js';
import { component, html, onRemove, watch } from '../core/view.js';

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
  exit: 'M10 4H5v16h5M10 12h10M16 8l4 4-4 4',
};

export const icon = name => html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${ICONS[name]}/></svg>`;

/** A page's heading. `parent` is the title of the list that the page belongs to. */
export const pageHeader = ({ title, parent, summary }, actions) => html`
  <header class="page-header">
    <div>
      ${parent && html`<a class="parent" href=${link(route.section)}>${parent}</a>`}
      <h1>${title}</h1>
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

export const errorNote = error => error && html`<p class="note bad" role="alert">${fmt.sentence(error.message)}</p>`;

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

export const keyFigure = (label, value) => html`<div class="card"><dt>${label}</dt><dd>${value}</dd></div>`;

export const usageBar = (used, total) => (total ? html`
  <span class="usage">
    <span class="bar"><span class=${used > 0.9 * total && 'high'} style=${{ width: `${100 * used / total}%` }}/></span>
    <span>${fmt.bytes(used)} <span class="muted">of ${fmt.bytes(total)}</span></span>
  </span>` : html`<span>–</span>`);

function pager(total) {
  const skip = Number(route.query.skip) || 0;
  const turn = pages => () => setQuery({ skip: Math.max(0, skip + pages * PAGE_SIZE) || '' });
  return html`
    <footer>
      <span class="muted">${fmt.count(Math.min(skip + 1, total))}–${fmt.count(Math.min(skip + PAGE_SIZE, total))} of ${fmt.count(total)}</span>
      <button disabled=${!skip} onclick=${turn(-1)}>Previous</button>
      <button disabled=${skip + PAGE_SIZE >= total} onclick=${turn(1)}>Next</button>
    </footer>`;
}

/**
 * A table. `columns` lists the headings, separated by commas; "#" marks a numeric one. `cells(row)` returns the cells of a
 * row, and `empty` replaces a table without rows. With `total`, `rows` is the current page of a list.
 */
export function dataTable({ columns, rows, total, cells, empty }) {
  if (!rows.length && !total) return route.query.search ? emptyState('No matches', `Nothing here contains “${route.query.search}”.`) : empty;
  const heading = text => html`
    <th scope="col" class=${text[0] === '#' && 'number'}><span class=${text === 'Actions' && 'unseen'}>${text.replace('#', '')}</span></th>`;
  return html`
    <div class="card flush">
      <div class="scroll" tabindex="0">
        <table>
          <thead><tr>${columns.split(', ').map(heading)}</tr></thead>
          <tbody>${rows.map(row => html`<tr key=${row.id ?? row.name}>${cells(row)}</tr>`)}</tbody>
        </table>
      </div>
      ${total > rows.length && pager(total)}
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
