// The web console: a client of the HTTP API, without a build step (docs/decisions/0062-http-clients-keep-the-state.md).
// This file holds the navigation and selects the page. core/view.js explains how to write one.
//
// Invariant: data reaches the page only as text or as an encoded part of a link.
import { dialogHost } from './components/dialog.js';
import { Failover, movedNote } from './components/failover.js';
import { emptyState, errorNote, icon } from './components/widgets.js';
import { logOut, resumeSession, session } from './core/api.js';
import { resource } from './core/resource.js';
import { link, route } from './core/route.js';
import { theme, toggleTheme } from './core/theme.js';
import { component, html, mount, watch } from './core/view.js';
import { Access, Role } from './pages/access.js';
import { Backup, modeBanner } from './pages/backup.js';
import { Connections } from './pages/connections.js';
import { Definitions } from './pages/definitions.js';
import { Docs } from './pages/docs.js';
import { Events } from './pages/events.js';
import { Exchange, Exchanges } from './pages/exchanges.js';
import { Flows } from './pages/flows.js';
import { Group, Groups } from './pages/groups.js';
import { Limits } from './pages/limits.js';
import { Login } from './pages/login.js';
import { Losses } from './pages/losses.js';
import { NodePage, Nodes } from './pages/nodes.js';
import { Overview } from './pages/overview.js';
import { Policies, Policy } from './pages/policies.js';
import { Queue, Queues } from './pages/queues.js';
import { Schemas, Subject } from './pages/schemas.js';
import { Topic, Topics } from './pages/topics.js';
import { Trace } from './pages/trace.js';

// `index` is the page at #/ID, and `item` the page at #/ID/NAME.
const MENU = Object.freeze({
  Observe: [
    { id: '', title: 'Overview', index: Overview },
    { id: 'events', title: 'Events', index: Events },
    { id: 'flows', title: 'Flows', index: Flows },
    { id: 'trace', title: 'Trace', index: Trace, item: Trace },
  ],
  Messaging: [
    { id: 'topics', title: 'Topics', index: Topics, item: Topic },
    { id: 'groups', title: 'Consumer groups', index: Groups, item: Group },
    { id: 'queues', title: 'Queues', index: Queues, item: Queue },
    { id: 'exchanges', title: 'Exchanges', index: Exchanges, item: Exchange },
  ],
  Cluster: [
    { id: 'nodes', title: 'Nodes', index: Nodes, item: NodePage },
    { id: 'connections', title: 'Connections', index: Connections },
    { id: 'limits', title: 'Limits', index: Limits },
    { id: 'backup', title: 'Backup', index: Backup },
    { id: 'losses', title: 'Losses', index: Losses },
  ],
  Configure: [
    { id: 'policies', title: 'Policies', index: Policies, item: Policy },
    { id: 'schemas', title: 'Schemas', index: Schemas, item: Subject },
    { id: 'definitions', title: 'Definitions', index: Definitions },
    { id: 'access', title: 'Access', index: Access, item: Role },
  ],
});
const MANUAL = { id: 'docs', title: 'Manual', index: Docs, item: Docs };
const SECTIONS = [...Object.values(MENU).flat(), MANUAL];

const notFound = () => emptyState('There is no such page', 'Check the address, or choose a page from the menu.');

const Shell = component(() => {
  // This request needs no right, so it also serves as the heartbeat. Its short timeout detects a frozen node.
  const me = resource(() => 'whoami', { everyMs: 1000, timeoutMs: 3000 });
  const section = () => SECTIONS.find(({ id }) => id === route.section);
  const pageKey = () => link(route.section, route.name);
  let main, isMenuOpen = false;

  watch(() => [pageKey()], () => {
    document.title = [route.name, section()?.title, 'Flotilla'].filter(Boolean).join(' · ');
    isMenuOpen = false;
    main?.focus();
    scrollTo(0, 0);
  });

  const menuItem = s => html`<a href=${link(s.id)} aria-current=${s === section() && 'page'}>${icon(s.id || 'overview')}${s.title}</a>`;
  const page = () => (section()?.[route.name ? 'item' : 'index'] ?? notFound)({ key: pageKey(), name: route.name || undefined });
  return () => html`
    <div class="shell">
      <aside class=${isMenuOpen && 'open'}>
        <button class="skip" onclick=${() => main.focus()}>Skip to the content</button>
        <div class="section-header">
          <a class="brand" href="#/"><img src="console/icon.svg" alt="">Flotilla</a>
          <button class="menu" aria-label="Menu" aria-expanded=${String(isMenuOpen)} onclick=${() => { isMenuOpen = !isMenuOpen; }}>${icon('menu')}</button>
        </div>
        <nav aria-label="Pages">
          ${Object.entries(MENU).map(([title, sections]) => html`
            <div role="group" aria-label=${title}><span aria-hidden="true">${title}</span>${sections.map(menuItem)}</div>`)}
          <div>
            ${menuItem(MANUAL)}
            <button onclick=${toggleTheme}>${icon('theme')}${theme.name === 'dark' ? 'Light' : 'Dark'} theme</button>
            ${me.data && session.user && html`<button onclick=${logOut} title=${`Roles: ${me.data.roles.join(', ') || 'none'}`}>${icon('exit')}Log out ${me.data.user}</button>`}
          </div>
        </nav>
      </aside>
      <main ref=${node => { main = node; }} tabindex="-1" class="stack">
        ${movedNote()}
        ${Failover({ isLost: me.error?.status === 0, isUnverified: me.error?.status === 503 && !me.data })}
        ${me.error?.status > 0 && !me.data && errorNote(me.error)}
        ${me.error?.code === 'not_ready' && html`
          <p class="note warn">
            This node may not know your login, because it is cut off or was restored.
            <button onclick=${() => { session.needsLogin = true; }}>Log in again</button>
          </p>`}
        ${errorNote(session.error)}
        ${me.data?.cluster_mode && modeBanner(me.data.cluster_mode)}
        ${me.data && page()}
      </main>
      ${dialogHost()}
    </div>`;
});

addEventListener('keydown', event => {
  const search = document.querySelector('main input[type=search]');
  if (event.key !== '/' || !search || event.target.closest('input, textarea, select, dialog')) return;
  event.preventDefault();
  search.focus();
});

await resumeSession();
mount(document.getElementById('app'), () => (session.needsLogin ? Login() : Shell()));
