// Dead letters, grouped by reason, and their edit and redrive. This is a part of a queue's page.
import { ask } from '../components/dialog.js';
import { MessageList } from '../components/messages.js';
import { dataTable, emptyState, numberCell, SearchBox, whenLoaded } from '../components/widgets.js';
import { change, compact, path, reloadResources, request, session } from '../core/api.js';
import { ago, count, jsonTokens, messageId, plural } from '../core/format.js';
import { resource } from '../core/resource.js';
import { inVhost, link, route } from '../core/route.js';
import { component, html, onRemove, redraw, watch } from '../core/view.js';

const SUMMARY_REQUESTS_MAX = 100;
const GROUPS_SHOWN = 20;
const REASONS = { rejected: 'Rejected', delivery_limit: 'Too many attempts', expired: 'Expired', maxlen: 'Queue was full',
  undecodable: 'Filter could not decode' };
const FOLLOW_MS = 200;

const isActive = task => ['running', 'canceling'].includes(task.state);
const randomId = () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(16);
const progressOf = ({ moved, total }) => (total === undefined ? 'Counting the messages.' : `Moved ${count(moved)} of ${count(total)}.`);

/** Returns the groups of dead letters in the queue at `url`, the largest first. */
async function loadSummary(url, origin, signal) {
  const groups = new Map();
  let cursor, requests = 0;
  try {
    do {
      const result = await request('GET', inVhost(`${url}/dead-letters`, { cursor }), { signal });
      for (const group of result.groups.filter(({ queue }) => !origin || queue === origin)) {
        const id = group.filter ?? JSON.stringify([group.queue, group.reason, group.error]);
        const { count = 0, newest_ms = 0 } = groups.get(id) ?? {};
        groups.set(id, { ...group, count: count + group.count, newest_ms: Math.max(newest_ms, group.newest_ms) });
      }
      cursor = result.cursor;
    } while (cursor && ++requests < SUMMARY_REQUESTS_MAX);
  } catch (error) {
    if (error.status !== 404) throw error; // A dead-letter queue does not exist before its first message.
  }
  const sorted = [...groups.values()].sort((a, b) => b.count - a.count);
  return { groups: sorted, total: sorted.reduce((sum, group) => sum + group.count, 0), isPartial: Boolean(cursor) };
}

// A selection is {label, conditions}. The holder may also have messages that are no dead letters.
const allOf = origin => ({ label: 'all dead letters', conditions: { dead_from: origin, filter: '"flotilla-dead-queue" IS NOT NULL' } });
const ofGroup = group => ({ label: 'all dead letters with this error', conditions: { dead_from: group.queue, filter: group.filter } });
const ofMessages = messages => ({
  label: plural(messages.length, 'dead letter'),
  conditions: { messages: messages.map(({ partition, offset }) => ({ partition, offset })) },
});

function askToDiscard(url, { label, conditions }) {
  ask({
    title: `Discard ${label}?`, action: 'Discard', danger: true, text: 'The messages are deleted permanently.',
    async submit(_, { signal, progress }) {
      let total = 0;
      const report = () => `Discarded ${plural(total, 'dead letter')}.`;
      try {
        for (let result; !signal.aborted && (!result || result.cursor); progress(report())) {
          result = await request('POST', inVhost(`${url}/discard`), { body: compact({ ...conditions, cursor: result?.cursor }) });
          total += result.count;
        }
      } finally {
        reloadResources();
      }
      return report();
    },
  });
}

/** Returns the `submit` of a form that runs a task of this `kind`, and follows it. `report` describes the moved messages. */
function taskSubmitter(url, conditions, kind, report) {
  // The id stays until the task has been seen to end, so that submitting again after a lost response starts no second one.
  let id = randomId();
  return async ({ to, filter }, { signal, progress }) => {
    const taskUrl = inVhost(`${url}/redrives/${id}`);
    let task = await request('PUT', taskUrl, { body: compact({ filter, ...conditions, to }) });
    while (isActive(task)) {
      if (signal.aborted) return `The ${kind} continues.`;
      progress(`${progressOf(task)} The ${kind} continues if you close this form.`);
      await new Promise(resolve => setTimeout(resolve, FOLLOW_MS));
      task = await request('GET', taskUrl);
    }
    id = randomId();
    reloadResources();
    if (task.error) throw new Error(`${report(task)} Then it failed: ${task.error}`);
    return report(task);
  };
}

const askToRedrive = (url, { label, conditions }) => ask({
  title: `Redrive ${label}?`, action: 'Redrive', text: 'Consumers receive each message again, with a new count of attempts. An attached queue needs the record in its topic.',
  fields: [{ name: 'to', label: 'To another queue', hint: 'Leave it empty to return each message to the queue in which it failed.' }],
  submit: taskSubmitter(url, conditions, 'redrive', task => `Redrove ${plural(task.moved, 'dead letter')}.`),
});

export const askToMove = (name, url) => ask({
  title: `Move the messages of ${name}?`, action: 'Move', text: 'Each message arrives exactly once. Those in flight stay here.',
  fields: [
    { name: 'to', label: 'To the queue', required: true },
    { name: 'filter', label: 'Filter', hint: 'A selector, such as region = \'eu\'. Leave it empty to move all.' },
  ],
  submit: taskSubmitter(url, {}, 'move', task => `Moved ${plural(task.moved, 'message')} to ${task.to}.`),
});

function askToEdit(url, message) {
  const { partition, offset, value_json: json } = message, isBinary = 'value_base64' in message;
  const member = isBinary ? 'value_base64' : 'value', original = message[member] ?? '';
  const indented = json && (jsonTokens(json)?.map(token => token.text).join('') ?? json);
  const keyMember = 'key_json' in message ? 'key_json' : 'key_base64' in message ? 'key_base64' : 'key', key = message[keyMember] ?? '';
  // A text area turns every line end into \n, which is not the user's edit.
  const plain = text => text.replace(/\r\n?/g, '\n'), usesCrLf = original.includes('\r\n') && !/(?<!\r)\n/.test(original);
  const newValue = ({ encoding, content = '', newJson = '' }) => (encoding === 'json' ? newJson !== indented && { value_json: newJson }
    : plain(content) !== plain(original) && { [member]: usesCrLf ? plain(content).replaceAll('\n', '\r\n') : content });
  ask({
    title: `Edit and redrive ${messageId(message)}`, action: 'Save and redrive', wide: true,
    text: 'Consumers receive the edited message. Its history keeps the original and your name.',
    fields: [
      ...json ? [{ name: 'encoding', label: 'Edit as', options: { json: 'JSON', bytes: 'Base64' } }, {
        name: 'newJson', label: 'Value', type: 'textarea', rows: 7, value: indented, when: ({ encoding }) => encoding === 'json',
        hint: `It is encoded again with ${message.value_schema.subject}, version ${message.value_schema.version}.`,
      }] : [],
      {
        name: 'content', label: isBinary ? 'Value in Base64' : 'Value', type: 'textarea', rows: 7, value: original,
        when: ({ encoding }) => encoding !== 'json',
      },
      { name: 'newKey', label: { key: 'Key', key_json: 'Key as JSON', key_base64: 'Key in Base64' }[keyMember], value: key },
      { name: 'set', label: 'Headers to set', type: 'pairs', hint: 'One NAME=VALUE per line. The other headers stay.' },
      { name: 'removed', label: 'Headers to remove', hint: 'Their names, separated by commas.' },
      { name: 'to', label: 'To another queue', hint: 'Leave it empty to return the message to the queue in which it failed.' },
    ],
    async submit({ newKey = '', set, removed = '', to, ...value }) {
      const removals = removed.split(',').map(name => name.trim()).filter(Boolean).map(name => [name, null]);
      const result = await change('POST', inVhost(`${url}/edit`), {
        partition, offset, to, headers: { ...Object.fromEntries(removals), ...set },
        ...newValue(value), [keyMember]: newKey === key ? undefined : newKey,
      });
      return `Edited the message and redrove it to ${result.to}.`;
    },
  });
}

export function taskNote(url, task) {
  if (!isActive(task)) return task.error && html`<p class="note info">The last redrive failed: ${task.error}</p>`;
  const cancel = () => ask({
    title: 'Cancel the redrive?', action: 'Stop it', text: 'The messages that have not moved yet stay here.',
    async submit() {
      await request('POST', inVhost(`${url}/redrives/${task.id}/cancel`));
      reloadResources();
      return 'The redrive stops.';
    },
  });
  return html`
    <p class="note info" role="status">
      A redrive is ${task.state}. ${progressOf(task)}
      <button disabled=${task.state !== 'running'} onclick=${cancel}>Cancel the redrive</button>
    </p>`;
}

/** `holder` is the queue that stores the dead letters. With `origin`, only the dead letters of that queue are shown. */
export const DeadLetters = component(props => {
  const url = () => path`queues/${props.holder}`;
  const redrives = resource(() => inVhost(`${url()}/redrives`, { limit: 1 }), { everyMs: 1000 });
  const task = () => redrives.data?.items[0];
  const summary = { data: null, error: null };
  let controller, shown = GROUPS_SHOWN;

  async function summarize() {
    controller?.abort();
    const { signal } = controller = new AbortController();
    const result = await loadSummary(url(), props.origin, signal).then(data => ({ data, error: null }), error => ({ error }));
    if (!signal.aborted) Object.assign(summary, result);
    redraw();
  }

  watch(() => [props.holder, session.changes, Boolean(task() && isActive(task()))], summarize);
  onRemove(() => controller.abort());

  const discard = selection => () => askToDiscard(url(), selection);
  const redrive = selection => () => askToRedrive(url(), selection);
  const cells = row => html`
    <td><span class="badge bad">${REASONS[row.reason] ?? row.reason}</span></td>
    <td class="long">${row.error}</td>
    <td class="long"><a href=${link('queues', row.queue)}>${row.queue}</a></td>
    ${numberCell(row.count)}
    ${numberCell(row.newest_ms, ago)}
    ${!row.filter ? html`<td class="number muted">Select these messages below.</td>` : html`
      <td class="number">
        ${row.filter !== route.query.filter && html`<a class="button" href=${link('queues', route.name, { tab: 'dead', filter: row.filter })}>Show</a>`}
        <button class="danger" onclick=${discard(ofGroup(row))}>Discard</button>
        <button onclick=${redrive(ofGroup(row))}>Redrive</button>
      </td>`}`;

  function messageList() {
    const search = { dead_from: props.origin, filter: route.query.filter, search: route.query.search, order: 'newest' };
    return MessageList({
      search: [props.holder, search],
      source: { name: props.holder, isQueue: true, isNewestFirst: true, eventsUrl: inVhost(`${url()}/events`, { ...search, order: '' }) },
      tools: SearchBox({ label: 'Search for text' }),
      empty: search.search && emptyState('No dead letter matches', 'The search covers keys, values and headers, including the error.'),
      step: (position, signal) => request('GET', inVhost(`${url()}/messages`, { ...search, ...position }), { signal }),
      actions: message => html`
        <button onclick=${() => askToEdit(url(), message)}>Edit and redrive</button>
        <button onclick=${redrive(ofMessages([message]))}>Redrive this message</button>`,
      selection: selected => html`
        <button class="danger" onclick=${discard(ofMessages(selected))}>Discard ${selected.length} selected</button>
        <button class="primary" onclick=${redrive(ofMessages(selected))}>Redrive ${selected.length} selected</button>`,
    });
  }

  return () => whenLoaded(summary, ({ groups, total, isPartial }) => html`
    <div class="section-header">
      <h2>${isPartial && 'At least '}${plural(total, 'dead letter')} <span class="muted">in <a href=${props.origin && total > 0 && link('queues', props.holder)}>${props.holder}</a></span></h2>
      <div class="actions">
        <button onclick=${reloadResources}>Refresh</button>
        ${(total > 0 || isPartial) && html`
          <button class="danger" onclick=${discard(allOf(props.origin))}>Discard all</button>
          <button onclick=${redrive(allOf(props.origin))}>Redrive all</button>`}
      </div>
    </div>
    ${task() && taskNote(url(), task())}
    ${total > 0 || isPartial ? html`
      ${dataTable({ columns: 'Reason, Error, From, #Count, #Latest, Actions', rows: groups.slice(0, shown), cells, keepsOrder: groups.length > shown })}
      ${groups.length > shown && html`<p><button onclick=${() => { shown += 100; }}>Show more of ${count(groups.length)} errors</button></p>`}
      ${route.query.filter && html`
        <p class="muted">These messages have one of the errors. <a href=${link('queues', route.name, { tab: 'dead' })}>Show all</a></p>`}
      ${messageList()}` : emptyState('No dead letters', 'A message arrives here when it is rejected, expires or fails too often.')}`);
});
