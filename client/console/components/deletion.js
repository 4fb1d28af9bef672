// The form that deletes the object of the current page.
import { request, withQuery } from '../core/api.js';
import { go, route } from '../core/route.js';
import { ask } from './dialog.js';

const LIMIT = 1000;

async function listAll(url, parameters) {
  const all = [];
  for (;;) {
    const { items } = await request('GET', withQuery(url, { ...parameters, skip: all.length, limit: LIMIT }));
    all.push(...items);
    if (items.length < LIMIT) return all;
  }
}

/** Returns a sentence that begins with `effect` and names the selected queues of all virtual hosts, or an empty text. */
export async function nameQueues(effect, isSelected) {
  const names = [];
  try {
    for (const { name: vhost } of await listAll('vhosts')) {
      const queues = (await listAll('queues', { vhost })).filter(queue => isSelected(queue, vhost));
      names.push(...queues.map(({ name }) => (vhost === '/' ? name : `${name} (in ${vhost})`)));
    }
  } catch (error) {
    return ` Queues may be affected too, but they cannot be listed: ${error.message}`;
  }
  return names.length ? ` ${effect}: ${names.join(', ')}.` : '';
}

/** Returns a sentence for each queue that would lose messages by a change of a queue or a policy in the current virtual host. */
export async function previewRemovals(change) {
  try {
    const body = { changes: [{ vhost: route.query.vhost || '/', ...change }] };
    const { items, unknown_queues: further } = await request('POST', 'removal-previews', { body });
    return [...items.map(item => item.text), ...(further ? [`It may remove an unknown number of messages in ${further} further queues.`] : [])];
  } catch (error) {
    return error.status === 400 ? [] : [`It is unknown whether this removes messages: ${error.message}`];
  }
}

/** The values of `fields` become parameters of the request. `warn` is as for a form. */
export function askToDelete(kind, url, text, fields = [], warn = undefined) {
  const { section, name } = route;
  ask({
    title: `Delete the ${kind} ${name}?`, text, fields, warn, action: 'Delete', danger: true,
    retype: /^[!-~]{1,64}$/.test(name) ? name : 'delete',
    async submit(values) {
      await request('DELETE', fields.length ? withQuery(url, values) : url);
      go(section);
      return `Deleted ${name}.`;
    },
  });
}
