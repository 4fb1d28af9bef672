// The settings of a topic or a queue.
import { change } from '../core/api.js';
import { bytes, duration } from '../core/format.js';
import { manualLink } from '../core/route.js';
import { html } from '../core/view.js';
import { ask } from './dialog.js';
import { dataTable, emptyState } from './widgets.js';

function withUnit({ id, value }) {
  const format = id.endsWith('.ms') ? duration : id.endsWith('.bytes') && bytes;
  return format && value >= 1000 && Number.isSafeInteger(Number(value)) ? `(${format(Number(value))})` : '';
}

function askToChange(url, warn, row) {
  ask({
    title: row ? `Change ${row.id}` : 'Change a setting', action: 'Save',
    text: 'The change applies immediately. A shorter retention or a lower limit can delete messages.',
    fields: [
      { name: 'name', label: 'Setting', required: true, when: () => !row },
      { name: 'value', label: 'Value', value: row?.value, hint: 'An empty value restores the default.' },
    ],
    warn: ({ name = row.id, value = null }) => warn?.({ [name]: value }),
    async submit({ name = row.id, value = null }) {
      if (name.trim() === 'remote.storage.enable') throw new Error('Use the button "Remote storage", because turning it off can delete records.');
      if (value !== row?.value) await change('PATCH', url, { settings: { [name]: value } });
      return `Saved ${name}.`;
    },
  });
}

/** `url` accepts a PATCH. `overridden` names the settings that differ from the default, and `manual` their documentation.
 * `sourceOf(name)` may return another origin of a value, and `actions` are further buttons.
 * `warn(settings)` may return the sentences that the user must see before a change. */
export const settingsTable = ({ url, settings, overridden, manual, sourceOf, actions, warn }) => html`
  <div class="stack">
    <div class="actions"><button onclick=${() => askToChange(url, warn)}>Change a setting</button>${actions}<a href=${manualLink(manual)}>About these settings</a></div>
    ${dataTable({
      columns: 'Setting, Value, Source, Actions',
      rows: Object.entries(settings).map(([id, value]) => ({ id, value, isSet: overridden.includes(id) })).sort((a, b) => b.isSet - a.isSet),
      cells: row => html`
        <td class="mono">${row.id}</td>
        <td class="long"><span class="mono">${row.value}</span> <span class="muted">${withUnit(row)}</span></td>
        <td>${sourceOf?.(row.id) ?? html`<span class=${row.isSet ? 'badge info' : 'muted'}>${row.isSet ? 'set here' : 'default'}</span>`}</td>
        <td class="number"><button aria-label="Change ${row.id}" onclick=${() => askToChange(url, warn, row)}>Change</button></td>`,
      empty: emptyState('All settings have their defaults', 'Changed settings appear here.'),
    })}
  </div>`;
