// The settings of a topic or a queue.
import { change } from '../core/api.js';
import { bytes, duration } from '../core/format.js';
import { ask } from './dialog.js';

/** `url` accepts a PATCH. `overridden` names the settings that differ from the default, and `manual` their documentation. */
export const SettingsTable = {
  props: ['url', 'settings', 'overridden', 'manual'],
  computed: {
    rows() {
      return Object.entries(this.settings).map(([id, value]) => ({ id, value, isSet: this.overridden.includes(id) }))
        .sort((a, b) => b.isSet - a.isSet);
    },
  },
  methods: {
    withUnit({ id, value }) {
      const format = id.endsWith('.ms') ? duration : id.endsWith('.bytes') && bytes;
      return format && value >= 1000 && Number.isSafeInteger(Number(value)) ? `(${format(Number(value))})` : '';
    },
    edit(row) {
      ask({
        title: row ? `Change ${row.id}` : 'Change a setting', action: 'Save',
        text: 'The change applies immediately. A shorter retention or a lower limit can delete messages.',
        fields: [
          { name: 'name', label: 'Setting', required: true, when: () => !row },
          { name: 'value', label: 'Value', value: row?.value, hint: 'An empty value restores the default.' },
        ],
        submit: async ({ name = row.id, value = null }) => {
          if (value !== row?.value) await change('PATCH', this.url, { settings: { [name]: value } });
          return `Saved ${name}.`;
        },
      });
    },
  },
  template: `
    <div class="stack">
      <div class="actions"><button @click="edit()">Change a setting</button><a :href="manualLink(manual)">About these settings</a></div>
      <data-table columns="Setting, Value, Source, Actions" :rows="rows">
        <template #default="{ row }">
          <td class="mono">{{ row.id }}</td>
          <td class="long"><span class="mono">{{ row.value }}</span> <span class="muted">{{ withUnit(row) }}</span></td>
          <td><span :class="row.isSet ? 'badge info' : 'muted'">{{ row.isSet ? 'set here' : 'default' }}</span></td>
          <td class="number"><button :aria-label="'Change ' + row.id" @click="edit(row)">Change</button></td>
        </template>
        <template #empty><empty-state title="All settings have their defaults">Changed settings appear here.</empty-state></template>
      </data-table>
    </div>`,
};
