// All events of the cluster that the node still has.
import { clusterEvents, eventCard } from '../components/cluster_events.js';
import { errorNote, pageHeader, SearchBox } from '../components/widgets.js';
import { link, route } from '../core/route.js';
import { component, html } from '../core/view.js';

function matches({ node, group, message }) {
  const { query } = route;
  return (!query.node || query.node === String(node)) && (!query.group || query.group === group)
    && message.toLowerCase().includes((query.search ?? '').toLowerCase());
}

export const Events = component(() => {
  const events = clusterEvents();
  return () => {
    const { node, group, search } = route.query, subject = node ? `node ${node}` : group && `group ${group}`, items = events.items?.filter(matches);
    const summary = subject ? html`Only those of ${subject}. <a href=${link('events')}>Show all</a>` : 'What has happened in the cluster, newest first';
    return html`
      ${pageHeader({ title: 'Events', summary }, SearchBox({ label: 'Search events' }))}
      ${events.error?.status > 0 && errorNote(events.error)}
      ${search && items?.length === 0 ? html`<p class="note">No event contains “${search}”.</p>` : events.error?.status !== 403 && eventCard(items)}`;
  };
});
