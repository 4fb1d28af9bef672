// Shows, searches and publishes messages, for topics and queues alike.
import { change, compact, session } from '../core/api.js';
import { excerpt, hex, hexDump, jsonTokens } from '../core/format.js';
import { ask } from './dialog.js';

const SHOWN_BYTES_MAX = 64 * 1024; // A larger value would make the page slow. The user can download it.
const PAGE_MESSAGES = 25;
const PAGE_REQUESTS_MAX = 20; // A search pauses after this many steps, so that a forgotten tab does not read a whole topic.

// The headers that the node indexes (docs/how-to/trace.md), without their separators.
const ID_HEADER = /^((x|kafka|amqp|jms)?correlationid|x?requestid|traceparent)$/i;
const BINARY_UUID = /^.{8}[\x80-\xbf].{7}$/s; // 16 bytes with the variant bits of RFC 9562.

/** Returns the id by which a header's message can be traced, or undefined. */
function traceId({ name = '', value, value_base64: base64 = '' }) {
  if (!ID_HEADER.test(name.replace(/[-_.]/g, ''))) return undefined;
  const binary = atob(base64);
  if (BINARY_UUID.test(binary)) return hex(binary).replaceAll(' ', '').replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  return /^traceparent$/i.test(name) ? value?.split('-')[1] : value;
}

/** The headers and the value of a message. The slot holds further actions. */
export const MessageDetail = {
  props: ['message'],
  data: () => ({ showsBytes: false }),
  computed: {
    text() { return this.showsBytes ? this.message.value : this.message.value_json ?? this.message.value; },
    isHex() { return this.text === undefined && Boolean(this.binary); },
    keyText() { return excerpt(this.showsBytes ? { ...this.message, key_json: undefined } : this.message, 'key', 2000); },
    schemas() { return compact({ Key: this.message.key_schema, Value: this.message.value_schema }); },
    binary() { return this.message.value_base64 && atob(this.message.value_base64); },
    blob() { return new Blob([this.binary ? Uint8Array.from(this.binary, c => c.charCodeAt(0)) : this.message.value ?? '']); },
    size() { return this.message.value_bytes ?? this.blob.size; },
    isCut() { return this.size > this.blob.size || (this.text ?? this.binary)?.length > SHOWN_BYTES_MAX; },
    tokens() {
      if (this.isHex) return [{ text: hexDump(this.binary.slice(0, SHOWN_BYTES_MAX)) }];
      const text = this.text?.slice(0, SHOWN_BYTES_MAX);
      if (!text) return [{ text: text === '' ? 'The value is empty.' : 'The value is null.', kind: 'muted' }];
      return jsonTokens(text) ?? [{ text }];
    },
    traceId() { return this.message.headers.map(traceId).find(Boolean); },
  },
  methods: {
    download() {
      const href = URL.createObjectURL(new Blob([this.blob], { type: 'application/octet-stream' }));
      const download = `message-${this.message.partition}-${this.message.offset}.bin`;
      Object.assign(document.createElement('a'), { href, download }).click();
      URL.revokeObjectURL(href);
    },
  },
  template: `
    <div class="message-detail">
      <pre tabindex="0" :class="{ wrap: !isHex }"><span v-for="token in tokens" :class="token.kind">{{ token.text }}</span></pre>
      <div class="stack">
        <div class="actions">
          <a v-if="traceId && route.section !== 'trace'" class="button" :href="link('trace', traceId)">Trace this message</a>
          <button v-if="message.value_json || message.key_json" @click="showsBytes = !showsBytes">{{ showsBytes ? 'Show JSON' : 'Show bytes' }}</button>
          <button v-if="size && size === blob.size" @click="download">Download</button>
          <slot/>
        </div>
        <template v-for="(schema, part) in schemas">
          <p v-if="schema.error" class="note warn">{{ part }} not decoded. {{ fmt.sentence(schema.error) }}</p>
        </template>
        <dl class="pairs scroll" tabindex="0">
          <dt>Size</dt><dd>{{ fmt.bytes(size) }}{{ isCut ? ', of which the beginning is shown' : '' }}</dd>
          <template v-if="keyText"><dt>Key</dt><dd>{{ keyText }}</dd></template>
          <template v-for="(schema, part) in schemas">
            <dt>{{ part }} schema</dt>
            <dd v-if="schema.subject">
              <a :href="link('schemas', schema.subject, { version: schema.version })">{{ schema.subject }}, version {{ schema.version }}</a>
              <span class="muted">({{ fmt.schemaFormat(schema.format) }}, id {{ schema.id }})</span>
            </dd>
            <dd v-else>id {{ schema.id }}</dd>
          </template>
          <template v-if="message.state">
            <dt>State</dt>
            <dd>{{ fmt.words(message.state) }}, delivered {{ fmt.plural(message.deliveries, 'time') }}, {{ fmt.plural(message.failures, 'failure') }}</dd>
          </template>
          <template v-for="header in message.headers">
            <dt class="mono">{{ fmt.excerpt(header, 'name') }}</dt><dd class="mono">{{ fmt.excerpt(header, 'value', 2000) }}</dd>
          </template>
          <template v-if="message.omitted_headers"><dt>Not shown</dt><dd>{{ fmt.plural(message.omitted_headers, 'header') }}</dd></template>
        </dl>
      </div>
    </div>`,
};

const MessageRow = {
  components: { MessageDetail },
  props: ['message'],
  data: () => ({ open: false }),
  template: `
    <details @toggle="open = $event.target.open">
      <summary class="message-line">
        <span class="muted">{{ fmt.time(message.timestamp_ms) }}</span>
        <span>{{ message.partition }} / {{ message.offset }}</span>
        <span class="mono">{{ fmt.excerpt(message, 'key') }}</span>
        <span class="mono" :class="{ muted: !message.value && !message.value_base64 }">{{ fmt.valueLine(message) }}</span>
      </summary>
      <message-detail v-if="open" :message="message"><slot/></message-detail>
    </details>`,
};

/**
 * The results of a search. `step({cursor, limit}, signal)` returns {messages, scanned, skipped, cursor}, and a new function
 * starts a new search. The slots are "empty", "actions" for one message, and "selection", which adds check boxes.
 */
export const MessageList = {
  components: { MessageRow },
  props: ['step'],
  data: () => ({ messages: [], selected: [], cursor: undefined, scanned: 0, skipped: [], busy: false, error: null, controller: null }),
  created() { this.$watch(() => [this.step, session.changes], this.restart, { immediate: true }); },
  beforeDestroy() { this.controller.abort(); },
  methods: {
    restart() {
      this.controller?.abort();
      Object.assign(this, { messages: [], selected: [], cursor: undefined, scanned: 0, skipped: [], controller: new AbortController() });
      this.more();
    },
    async more() {
      const { signal } = this.controller, wanted = this.messages.length + PAGE_MESSAGES;
      Object.assign(this, { busy: true, error: null });
      try {
        for (let i = 0; i < PAGE_REQUESTS_MAX && this.messages.length < wanted; i++) {
          const result = await this.step({ cursor: this.cursor, limit: wanted - this.messages.length }, signal);
          signal.throwIfAborted();
          this.messages.push(...result.messages.map(Object.freeze));
          this.scanned += result.scanned ?? 0;
          this.skipped = [...new Set([...this.skipped, ...(result.skipped ?? []).map(row => row.partition)])];
          this.cursor = result.cursor;
          if (!this.cursor) break;
        }
      } catch (error) {
        if (signal.aborted) return;
        this.error = error;
      }
      this.busy = false;
    },
  },
  template: `
    <div class="stack">
      <error-note :error="error"/>
      <p v-if="skipped.length" class="note warn">The list is incomplete, because {{ fmt.plural(skipped.length, 'partition') }} could not be read.</p>
      <div v-if="messages.length || cursor" class="card flush messages" :class="{ selectable: $scopedSlots.selection }">
        <div class="message-line heading"><span>Time</span><span>Partition / offset</span><span>Key</span><span>Value</span></div>
        <div v-for="m in messages" :key="m.partition + '/' + m.offset" class="message">
          <input v-if="$scopedSlots.selection" type="checkbox" v-model="selected" :value="m" :aria-label="'Select offset ' + m.offset">
          <message-row :message="m"><slot name="actions" :message="m"/></message-row>
        </div>
        <footer>
          <span class="muted">{{ fmt.plural(messages.length, 'message') }}{{ scanned > messages.length ? ', ' + fmt.count(scanned) + ' read' : '' }}</span>
          <slot v-if="selected.length" name="selection" :selected="selected"/>
          <button v-if="cursor" :disabled="busy" @click="more">{{ busy ? 'Searching…' : 'Load more' }}</button>
        </footer>
      </div>
      <p v-else-if="busy" class="loading">Loading…</p>
      <slot v-else-if="!error && !skipped.length" name="empty"/>
    </div>`,
};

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
      return 'offset' in result ? `Published to partition ${result.partition} at offset ${result.offset}.` : 'Published.';
    },
  });
}
