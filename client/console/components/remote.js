// The remote storage of a topic, whose settings must change together.
import { change } from '../core/api.js';
import * as fmt from '../core/format.js';
import { manualLink } from '../core/route.js';
import { html } from '../core/view.js';
import { ask } from './dialog.js';

const SAME_AS_TOTAL = '-2';
const isTrue = text => /^\s*true\s*$/i.test(text);
const modeOf = settings => (!isTrue(settings['remote.storage.enable']) ? 'off' : isTrue(settings['remote.log.copy.disable']) ? 'keep' : 'on');

export function remoteNote(settings) {
  if (!settings || modeOf(settings) === 'off') return false;
  const limits = [['local.retention.ms', fmt.duration], ['local.retention.bytes', fmt.bytes]]
    .filter(([name]) => settings[name] >= 0).map(([name, format]) => format(Number(settings[name])));
  const text = modeOf(settings) === 'keep' ? 'No more records move to the bucket.'
    : limits.length ? `Records beyond ${limits.join(' or ')} of a partition are kept only in the bucket.`
      : 'The topic has no local limit, so the disks keep all its records.';
  return html`<p><span class="badge info">Remote storage</span> ${text} <a href=${manualLink('how-to/remote-storage.md')}>How it works</a></p>`;
}

function settingsFor({ mode, age = SAME_AS_TOTAL, size = SAME_AS_TOTAL }) {
  if (mode === 'off') return { 'remote.storage.enable': 'false', 'remote.log.delete.on.disable': 'true' };
  return { 'remote.storage.enable': 'true', 'remote.log.copy.disable': String(mode === 'keep'), 'remote.log.delete.on.disable': null,
    'local.retention.ms': age, 'local.retention.bytes': size };
}

export function askForRemoteStorage(url, settings) {
  const limit = (name, setting, label, hint) =>
    ({ name, label, hint, value: settings[setting] === SAME_AS_TOTAL ? '' : settings[setting], when: ({ mode }) => mode === 'on' });
  const further = modeOf(settings) !== 'off' && { keep: 'Stop uploading, and keep what is in the bucket', off: 'Off: delete the records that only the bucket has' };
  ask({
    title: 'Remote storage', action: 'Save', text: 'Old records move to the bucket of the backup, and stay readable until retention.ms or retention.bytes deletes them.',
    fields: [
      { name: 'mode', label: 'Mode', value: modeOf(settings) === 'keep' ? 'keep' : 'on', options: { on: 'On: move old records to the bucket', ...further } },
      limit('age', 'local.retention.ms', 'Age on the disks', 'Such as 1d. If it is empty, retention.ms applies.'),
      limit('size', 'local.retention.bytes', 'Size of a partition on each disk', 'Such as 10GiB. If it is empty, retention.bytes applies.'),
      { name: 'confirmation', label: 'Type delete to confirm', required: true, when: ({ mode }) => mode === 'off' },
    ],
    async submit(values) {
      if (values.mode === 'off' && values.confirmation !== 'delete') throw new Error('Type delete to confirm that the records in the bucket are deleted.');
      await change('PATCH', url, { settings: settingsFor(values) });
      return 'Saved the remote storage.';
    },
  });
}
