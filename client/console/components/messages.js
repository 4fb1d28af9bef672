// Shows, searches and publishes messages, for topics and queues alike.
import { change, compact, isTemporary, session } from '../core/api.js';
import { follow } from '../core/events.js';
import * as fmt from '../core/format.js';
import { link, route } from '../core/route.js';
import { component, html, memo, onRemove, redraw, watch } from '../core/view.js';
import { closeButton, holderPairs } from './consumers.js';
import { ask } from './dialog.js';
import { askToExport, saveFile } from './export.js';
import { errorNote, loading } from './widgets.js';

const SHOWN_BYTES_MAX = 64 * 1024; // A larger value would make the page slow. The user can download it.
const PAGE_MESSAGES = 25;
const RECOVERY_POLL_MS = 2000;
const TAIL_MESSAGES = 200, TAIL_REDRAW_MS = 200;
const PAGE_REQUESTS_MAX = 20; // A search pauses after this many steps, so that a forgotten tab does not read a whole topic.

// The headers that the node indexes (docs/how-to/trace.md), without their separators.
const ID_HEADER = /^((x|kafka|amqp|jms)?correlationid|x?requestid|traceparent|b3|(xb3|span)traceid)$/i;
const BINARY_UUID = /^.{8}[\x80-\xbf].{7}$/s; // 16 bytes with the variant bits of RFC 9562.

/** Returns the id by which a header's message can be traced, or undefined. */
function traceId({ name = '', value, value_base64: base64 = '' }) {
  if (!ID_HEADER.test(name.replace(/[-_.]/g, ''))) return undefined;
  const binary = atob(base64);
  if (BINARY_UUID.test(binary)) return fmt.hex(binary).replaceAll(' ', '').replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  if (/^b3$/i.test(name)) return /^"?([0-9a-f]{16}|[0-9a-f]{32})-/.exec(value)?.[1];
  return /^traceparent$/i.test(name) ? value?.split('-')[1] : value;
}

/** Returns the size and the bytes of a message's value, and the view of it. */
function readValue(message, showsBytes) {
  const binary = message.value_base64 && atob(message.value_base64);
  const blob = new Blob([binary ? Uint8Array.from(binary, c => c.charCodeAt(0)) : message.value ?? ''], { type: 'application/octet-stream' });
  const size = message.value_bytes ?? blob.size;
  const whole = showsBytes ? message.value : message.value_json ?? message.value, text = whole?.slice(0, SHOWN_BYTES_MAX);
  const isHex = whole === undefined && Boolean(binary);
  const tokens = isHex ? [{ text: fmt.hexDump(binary.slice(0, SHOWN_BYTES_MAX)) }]
    : text ? fmt.jsonTokens(text) ?? [{ text }]
      : [{ text: text === '' ? 'The value is empty.' : 'The value is null.', kind: 'muted' }];
  return {
    blob, size, isCut: size > blob.size || (whole ?? binary)?.length > SHOWN_BYTES_MAX,
    view: html`<pre tabindex="0" class=${!isHex && 'wrap'}>${tokens.map(token => html`<span class=${token.kind}>${token.text}</span>`)}</pre>`,
  };
}

const download = (message, blob) => saveFile(`message-${fmt.messageId(message).replace(':', '-')}.bin`, blob);

const schemaPair = ([part, { id, subject, version, format }]) => html`
  <dt>${part} schema</dt>
  <dd>${subject ? html`
    <a href=${link('schemas', subject, { version })}>${subject}, version ${version}</a>
    <span class="muted">(${fmt.schemaFormat(format)}, id ${id})</span>` : `id ${id}`}</dd>`;

// The headers that `history` puts into words.
const HISTORY_HEADER = /^flotilla-(death$|first-death$|first-position$|edit$|was-)/;

function replacedValue(replaced) {
  const value = fmt.excerpt(replaced, 'value', SHOWN_BYTES_MAX);
  return value === undefined ? html`<p class="muted">There was no ${replaced.part}.</p>` : html`
    <p class="muted">The ${replaced.part} was:</p><pre class="wrap" tabindex="0">${value}</pre>`;
}

const historyList = history => html`
  <ol class="history" aria-label="History">
    ${history.map(({ time_ms, text, replaced = [] }) => html`
      <li><span class="muted">${fmt.time(time_ms)}</span> ${text} ${replaced.map(replacedValue)}</li>`)}
  </ol>`;

/** The headers and the value of a `message`. `actions` holds further buttons. */
export const MessageDetail = component(props => {
  const valueOf = memo(readValue);
  let showsBytes = false;
  return () => {
    const { message } = props, { blob, size, isCut, view } = valueOf(message, showsBytes);
    const key = fmt.excerpt(showsBytes ? { ...message, key_json: undefined } : message, 'key', 2000);
    const schemas = Object.entries(compact({ Key: message.key_schema, Value: message.value_schema }));
    const id = message.headers.map(traceId).find(Boolean) ?? message.headers.find(({ name }) => name === 'message-id')?.value;
    return html`
      <div class="message-detail">
        ${view}
        <div class="stack">
          <div class="actions">
            ${id && route.section !== 'trace' && html`<a class="button" href=${link('trace', id)}>Trace this message</a>`}
            ${(message.value_json || message.key_json) && html`
              <button onclick=${() => { showsBytes = !showsBytes; }}>${showsBytes ? 'Show JSON' : 'Show bytes'}</button>`}
            ${size > 0 && size === blob.size && html`<button onclick=${() => download(message, blob)}>Download</button>`}
            ${closeButton(message.holder, 'Close the holder’s connection')}
            ${props.actions}
          </div>
          ${schemas.map(([part, { error }]) => error && html`<p class="note warn">${part} not decoded. ${fmt.sentence(error)}</p>`)}
          <dl class="pairs scroll" tabindex="0">
            <dt>Size</dt><dd>${fmt.bytes(size)}${isCut && ', of which the beginning is shown'}</dd>
            ${key && html`<dt>Key</dt><dd>${key}</dd>`}
            ${schemas.map(schemaPair)}
            ${message.state && html`
              <dt>State</dt>
              <dd>${fmt.words(message.state)}${'deliveries' in message
                && `, delivered ${fmt.plural(message.deliveries, 'time')}, ${fmt.plural(message.failures, 'failure')}`}</dd>`}
            ${message.holder && holderPairs(message.holder)}
            ${message.headers.filter(({ name }) => !message.history || !HISTORY_HEADER.test(name)).map(header => html`
              <dt class="mono">${fmt.excerpt(header, 'name')}</dt><dd class="mono">${fmt.excerpt(header, 'value', 2000)}</dd>`)}
            ${message.omitted_headers > 0 && html`<dt>Not shown</dt><dd>${fmt.plural(message.omitted_headers, 'header')}</dd>`}
          </dl>
        </div>
        ${message.history && historyList(message.history)}
      </div>`;
  };
});

const messageLine = message => html`
  <summary class="message-line">
    <span class="muted">${fmt.time(message.timestamp_ms)}</span>
    <span>${fmt.messageId(message)}</span>
    <span class="mono">${fmt.excerpt(message, 'key')}</span>
    <span class="mono ${!message.value && !message.value_base64 && 'muted'}">
      ${(message.holder || message.state === 'settled') && html`<span class="badge info">${fmt.words(message.state)}</span>`} ${fmt.valueLine(message)}
    </span>
  </summary>`;

const MessageRow = component(props => {
  const line = memo(messageLine);
  let isOpen = false;
  return () => html`
    <details ontoggle=${event => { isOpen = event.target.open; }}>
      ${line(props.message)}
      ${isOpen && MessageDetail({ message: props.message, actions: props.actions?.(props.message) })}
    </details>`;
});

const heading = html`<div class="message-line heading"><span>Time</span><span>Partition:offset</span><span>Key</span><span>Value</span></div>`;
const warningNote = warning => warning && html`<p class="note warn">${fmt.sentence(warning)}</p>`;

/** The newest messages of the stream at `url`, which must not change. It waits while `isPaused` is true, and then catches up. */
const LiveTail = component(props => {
  const messages = [], position = {};
  let total = 0, missed = 0, isConnected = false, warning, error, controller, timer;

  function onData(event, value) {
    if (event === 'warning') warning = value.detail;
    else if (event === 'missed') missed += value.count;
    else if (messages.unshift({ key: total++, message: value }) > TAIL_MESSAGES) messages.pop();
    timer ??= setTimeout(() => { timer = undefined; redraw(); }, TAIL_REDRAW_MS);
  }

  function onStatus(problem) {
    [error, isConnected] = [problem, !problem];
    redraw();
  }

  watch(() => [props.isPaused], isPaused => {
    controller?.abort();
    controller = new AbortController();
    if (!isPaused) follow(props.url, position, { signal: controller.signal, onData, onStatus });
  });
  onRemove(() => controller.abort());
  const state = () => (props.isPaused ? 'Paused' : isConnected ? 'Live' : error ? 'Interrupted' : 'Connecting');
  return () => html`
    ${errorNote(error)}
    ${warningNote(warning)}
    ${warningNote(missed > 0 && `The tail has missed up to ${fmt.plural(missed, 'message')} that had already been deleted`)}
    <p class="muted">
      ${state()}: ${fmt.plural(total, 'new message')}${total > TAIL_MESSAGES && `, of which the newest ${TAIL_MESSAGES} are shown`}.
    </p>
    ${total > 0 && html`
      <div class="card flush messages">
        ${heading}
        ${messages.map(({ key, message }) => html`<div key=${key} class="message">${MessageRow({ message, actions: message.state === 'settled' ? undefined : props.actions })}</div>`)}
      </div>`}`;
});

/**
 * The results of a search. `step({cursor, limit}, signal)` returns {messages, scanned, skipped, warning, cursor}.
 * The search starts anew when the JSON form of `search` changes. `empty` is the view without results, `actions(message)` returns the
 * buttons of one message, and `selection(messages)`, which adds check boxes, those of the selected ones.
 */
const SearchResults = component(props => {
  let messages, selected, skipped, cursor, scanned, warning, busy, error, controller;

  function restart() {
    controller?.abort();
    [messages, selected, skipped, cursor, scanned, controller] = [[], new Set(), new Set(), undefined, 0, new AbortController()];
    warning = undefined;
    const { signal } = controller;
    more().then(() => (skipped.size > 0 || isTemporary(error)) && restartWhenComplete(signal));
  }

  /** Replaces a list that a failover has left incomplete, unless the user is selecting from it. */
  async function restartWhenComplete(signal) {
    while (!signal.aborted) {
      await new Promise(resolve => setTimeout(resolve, RECOVERY_POLL_MS));
      const probe = !document.hidden && await props.step({ limit: 1 }, signal).catch(() => null);
      if (probe && !probe.skipped?.length && selected.size === 0 && !signal.aborted) restart();
    }
  }

  async function more() {
    const { signal } = controller, wanted = messages.length + PAGE_MESSAGES;
    [busy, error] = [true, null];
    try {
      for (let i = 0; i < PAGE_REQUESTS_MAX && messages.length < wanted; i++) {
        const result = await props.step({ cursor, limit: wanted - messages.length }, signal);
        signal.throwIfAborted();
        messages.push(...result.messages);
        scanned += result.scanned ?? 0;
        for (const { partition } of result.skipped ?? []) skipped.add(partition);
        warning ??= result.warning;
        cursor = result.cursor;
        if (!cursor) break;
        redraw();
      }
    } catch (failure) {
      if (signal.aborted) return;
      error = failure;
    }
    busy = false;
    redraw();
  }

  const row = message => html`
    <div key="${message.partition}/${message.offset}" class="message">
      ${props.selection && html`
        <input type="checkbox" aria-label="Select message ${fmt.messageId(message)}" checked=${selected.has(message)}
               onchange=${event => (event.target.checked ? selected.add(message) : selected.delete(message))}>`}
      ${MessageRow({ message, actions: props.actions })}
    </div>`;

  watch(() => [JSON.stringify(props.search), session.changes], restart);
  onRemove(() => controller.abort());
  return () => html`
    <div class="stack">
      ${errorNote(error)}
      ${warningNote(warning)}
      ${skipped.size > 0 && html`<p class="note warn">The list is incomplete, because ${fmt.plural(skipped.size, 'partition')} could not be read.</p>`}
      ${messages.length || cursor ? html`
        <div class="card flush messages ${props.selection && 'selectable'}">
          ${heading}
          ${messages.map(row)}
          <footer>
            <span class="muted">${fmt.plural(messages.length, 'message')}${scanned > messages.length && `, ${fmt.count(scanned)} read`}</span>
            ${selected.size > 0 && props.selection([...selected])}
            ${cursor && html`<button disabled=${busy} onclick=${more}>${busy ? 'Searching…' : 'Load more'}</button>`}
          </footer>
        </div>` : busy ? loading() : !error && !skipped.size && props.empty}
    </div>`;
});

/**
 * SearchResults with the same properties, or a live tail in their place. `source` is {name, isQueue, isNewestFirst, eventsUrl}, where the
 * URL includes the search. `tools` is shown beside the buttons.
 */
export const MessageList = component(props => {
  let isLive = false, isPaused = false;
  const toggleTail = () => { [isLive, isPaused] = [!isLive, false]; };
  return () => {
    const { source, step, actions } = props;
    return html`
      <div class="actions end">
        ${props.tools}
        <button onclick=${toggleTail}>${isLive ? 'End live tail' : 'Live tail'}</button>
        ${isLive ? html`<button onclick=${() => { isPaused = !isPaused; }}>${isPaused ? 'Resume tail' : 'Pause tail'}</button>`
                 : html`<button onclick=${() => askToExport({ ...source, step })}>Export</button>`}
      </div>
      ${isLive ? LiveTail({ key: source.eventsUrl, url: source.eventsUrl, isPaused, actions }) : SearchResults({ ...props })}`;
  };
});

/** The field of a search form for plain text. `attributes` are the result of bind. */
export const textField = attributes => html`
  <label class="field wide">Text<input type="search" ${attributes} placeholder="In the key, value or headers"></label>`;

function explainRejection(error) {
  if (error.code === 'contract_violated')
    error.message += '. This form does not encode with a schema. If the contract needs a schema id, use the option --schema or --key-schema of the flotilla command.';
  throw error;
}

/** Opens the form that publishes to `url`. `fields` are specific to the destination. */
export function askToPublish(name, url, ...fields) {
  ask({
    title: `Publish to ${name}`, action: 'Publish',
    fields: [
      { name: 'content', label: 'Value', type: 'textarea' },
      { name: 'member', label: 'Encoding', options: { value: 'Text', value_base64: 'Base64', none: 'No value (tombstone)' } },
      { name: 'key', label: 'Key' },
      { name: 'headers', label: 'Headers', type: 'pairs', hint: 'One per line. With correlation-id=ID, you can trace the message.' },
      ...fields,
    ],
    async submit({ content = '', member, ...message }) {
      const result = await change('POST', url, member === 'none' ? message : { ...message, [member]: content }).catch(explainRejection);
      if (result.duplicate) return 'The message was dropped as a duplicate.';
      return 'offset' in result ? `Published as ${fmt.messageId(result)}.` : 'Published.';
    },
  });
}
