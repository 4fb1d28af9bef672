// The subjects of a topic that is a JetStream stream.
import { change, withQuery } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { page, route, setQuery } from '../core/route.js';
import { component, html } from '../core/view.js';
import { ask } from './dialog.js';
import { MessageDetail } from './messages.js';
import { dataTable, emptyState, numberCell, SearchBox, whenLoaded } from './widgets.js';

export const isStream = settings => Boolean(settings?.subjects);

/** `deleted` runs after a success. */
export const deleteRecordButton = (url, { offset }, deleted) => html`
  <button class="danger" onclick=${() => ask({
    title: `Delete the record at offset ${offset}?`, text: 'It is deleted permanently, for all readers.', action: 'Delete record', danger: true,
    async submit() {
      await change('DELETE', `${url}/records/${offset}`);
      deleted();
      return 'Deleted the record.';
    },
  })}>Delete record</button>`;

const askToPurge = (url, subject) => ask({
  title: `Purge ${subject}?`, text: 'Its records are deleted permanently, for all readers.', action: 'Delete records', danger: true,
  fields: [{ name: 'keep', label: 'Keep', type: 'number', hint: 'The number of its newest records that remain.' }],
  async submit({ keep }) {
    const { purged } = await change('POST', `${url}/purge`, { subject, keep });
    setQuery({ subject: '' });
    return `Deleted ${fmt.plural(purged, 'record')}.`;
  },
});

const LastRecord = component(({ url, subject }) => {
  const last = resource(() => withQuery(`${url}/last-record`, { subject }), { everyMs: 5000 });
  return () => whenLoaded(last, ({ record }) => html`
    <section class="card">
      <h2>The last record of ${subject}</h2>
      <p class="muted">Offset ${record.offset}, ${fmt.time(record.timestamp_ms)}</p>
      ${MessageDetail({ message: record })}
    </section>`);
});

export const SubjectTable = component(({ url }) => {
  function address() {
    const { search, ...rest } = page();
    return withQuery(`${url}/subjects`, { ...rest, subject: search?.replace(/\.$/, '.>') });
  }

  const subjects = resource(address, { everyMs: 5000 });
  const cells = ({ name, records }) => html`
    <td class="name mono">${name}</td>
    ${numberCell(records)}
    <td><div class="actions end">
      <button onclick=${() => setQuery({ subject: name })}>Last record</button>
      <button class="danger" onclick=${() => askToPurge(url, name)}>Purge</button>
    </div></td>`;
  return () => html`
    <div class="stack">
      <div class="actions">${SearchBox({ label: 'Subject or pattern' })}</div>
      ${route.query.subject && LastRecord({ key: route.query.subject, url, subject: route.query.subject })}
      ${whenLoaded(subjects, ({ items, total }) => dataTable({
        columns: 'Subject, #Records, Actions', rows: items, total, cells,
        empty: emptyState('This stream is empty', 'Publish to one of its subjects with a NATS client.'),
      }))}
    </div>`;
});
