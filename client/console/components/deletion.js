// The form that deletes the object of the current page.
import { request } from '../core/api.js';
import { go, route } from '../core/route.js';
import { ask } from './dialog.js';

export function askToDelete(kind, url, text) {
  const { section, name } = route;
  ask({
    title: `Delete the ${kind} ${name}?`, text, action: 'Delete', danger: true,
    retype: /^[!-~]{1,64}$/.test(name) ? name : 'delete',
    async submit() {
      await request('DELETE', url);
      go(section);
      return `Deleted ${name}.`;
    },
  });
}
