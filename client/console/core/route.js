// The address of the current view: #/SECTION/NAME?QUERY. It holds all state that is worth sharing.
import { path, withQuery } from './api.js';
import { redraw } from './view.js';

function parse() {
  const [, section, name, query] = location.hash.match(/^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/);
  try {
    return { section, name: decodeURIComponent(name), query: Object.fromEntries(new URLSearchParams(query)) };
  } catch {
    return { section: 'malformed', name: '', query: {} };
  }
}

export const route = parse();

function follow() {
  Object.assign(route, parse());
  redraw();
}

addEventListener('hashchange', follow);

/** Returns the address of a view. It keeps the current virtual host unless `query` names another. */
export function link(section, name = '', query = {}) {
  const vhost = query.vhost ?? route.query.vhost;
  return withQuery(name ? path`#/${section}/${name}` : `#/${section}`, { ...query, vhost: vhost === '/' ? '' : vhost });
}

/** Returns the address of a page of the manual, such as "how-to/monitor.md#runbook". */
export function manualLink(target) {
  const [file, at] = target.split('#');
  return link('docs', file, { at });
}

export const go = (...view) => location.assign(link(...view));

/** Changes parameters of the current view, without a new entry in the browser's history. */
export function setQuery(query) {
  location.replace(link(route.section, route.name, { ...route.query, ...query }));
  follow(); // The event comes later, and a redraw before it would reset the control that the user has just changed.
}

/** Returns a URL of the API for the current virtual host. */
export const inVhost = (url, parameters) => withQuery(url, { vhost: route.query.vhost, ...parameters });

export const PAGE_SIZE = 50;

/** Returns the parameters of a resource for the current page of a list. The API does not sort, so a sorted list is loaded completely. */
export const page = () => ({ ...route.query.sort ? { limit: 'all' } : { skip: route.query.skip, limit: PAGE_SIZE }, search: route.query.search });
