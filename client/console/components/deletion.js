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

/** The values of `fields` become parameters of the request. */
export function askToDelete(kind, url, text, fields = []) {
  const { section, name } = route;
  ask({
    title: `Delete the ${kind} ${name}?`, text, fields, action: 'Delete', danger: true,
    retype: /^[!-~]{1,64}$/.test(name) ? name : 'delete',
    async submit(values) {
      await request('DELETE', fields.length ? withQuery(url, values) : url);
      go(section);
      return `Deleted ${name}.`;
    },
  });
}
