// The form that resets a group's offsets or trims a topic. Both take a position, and show their effect first.
import { change, request } from '../core/api.js';
import { count, plural } from '../core/format.js';
import { ask } from './dialog.js';

const PREVIEW_ROWS_MAX = 200;

const POSITION_FIELDS = [
  { name: 'to', label: 'Position', options: { start: 'The start', end: 'The end', time: 'A time', offset: 'An offset' } },
  { name: 'time_ms', label: 'Local time', type: 'datetime-local', required: true, when: ({ to }) => to === 'time' },
  { name: 'offset', label: 'Offset', type: 'number', required: true, when: ({ to }) => to === 'offset' },
  { name: 'partition', label: 'Partition', type: 'number', hint: 'Leave it empty for all partitions.' },
];

const toBody = ({ to, ...rest }) => (to === 'start' || to === 'end' ? { to, ...rest } : rest);
const distance = ({ before, after }) => after - (before ?? after);
const signed = n => (n > 0 ? '+' : '') + count(n);

export function askForPosition(url, { fields = [], ...form }) {
  ask({
    ...form, danger: true, fields: [...fields, ...POSITION_FIELDS],
    async preview(values) {
      const { partitions } = await request('POST', url, { body: { ...toBody(values), dry_run: true } });
      const total = [`Total of ${plural(partitions.length, 'partition')}`, '', '', signed(partitions.reduce((sum, p) => sum + distance(p), 0))];
      const rows = partitions.slice(0, PREVIEW_ROWS_MAX)
        .map(p => [`${p.topic} / ${p.partition}`, count(p.before), count(p.after), signed(distance(p))]);
      return { columns: 'Partition, #Now, #Afterwards, #Change', rows: [total, ...rows] };
    },
    async submit(values) {
      const { partitions } = await change('POST', url, toBody(values));
      return `Changed ${plural(partitions.filter(p => p.before !== p.after).length, 'partition')}.`;
    },
  });
}
