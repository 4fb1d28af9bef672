// The modal form through which the user makes every change, and the notice that confirms it.
import { compact } from '../core/api.js';

const NOTICE_MS = 5000;

const state = Vue.observable({ form: null, notice: '' });
let noticeTimer;

/**
 * Opens a form.
 *
 * - `title`, `text`, and `action`, the label of its button.
 * - `fields`: a list of {name, label, type, value, options, hint, rows, required, when(values)}. The type is that of an input
 *   element, "textarea", or "pairs" for lines of NAME=VALUE. `options` is a list of values, or {value: label}.
 * - `danger` marks a destructive action. With `retype`, the user must also enter that name.
 * - `preview(values)` returns {columns, rows}, which the user must see before submitting.
 * - `check(values)` adds a button that tests the values without a change. It returns the verdict, or throws.
 * - `wide` makes room for source text.
 * - `submit(values, {signal, progress})` gets the values that are not empty, and returns the notice. If it throws, the
 *   form stays open and shows the error. Closing the form aborts `signal`.
 */
export function ask(form) { state.form = Object.freeze({ fields: [], ...form }); }

function notify(text) {
  state.notice = text;
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => { state.notice = ''; }, NOTICE_MS);
}

function parsePairs(text, label) {
  return Object.fromEntries(text.split('\n').filter(line => line.trim()).map(line => {
    const pair = line.match(/^([^=]+)=(.*)$/);
    if (!pair) throw new Error(`${label}: write “${line}” as NAME=VALUE.`);
    return [pair[1].trim(), pair[2].trim()];
  }));
}

function parseField({ type, label }, text) {
  if (text === '') return undefined;
  if (type === 'number') return Number(text);
  if (type === 'datetime-local') return new Date(text).getTime();
  return type === 'pairs' ? parsePairs(text, label) : text;
}

const choices = ({ options = [] }) => (Array.isArray(options) ? options.map(o => [o, o]) : Object.entries(options));

const ModalForm = {
  props: ['form'],
  data() {
    const texts = Object.fromEntries(this.form.fields.map(f => [f.name, f.value ?? choices(f)[0]?.[0] ?? '']));
    return { texts, retyped: '', preview: null, verdict: '', error: null, busy: false, progress: '', controller: new AbortController() };
  },
  computed: {
    fields() { return this.form.fields.filter(field => field.when?.(this.texts) ?? true); },
    needsPreview() { return this.form.preview && !this.preview; },
  },
  watch: { texts: { deep: true, handler() { Object.assign(this, { preview: null, verdict: '' }); } } },
  mounted() {
    this.$el.showModal();
    addEventListener('hashchange', () => this.$el.close(), { signal: this.controller.signal });
  },
  beforeDestroy() { this.closed(); },
  methods: {
    choices,
    closed() {
      this.controller.abort();
      if (state.form === this.form) state.form = null;
    },
    async submit({ submitter }) {
      const { signal } = this.controller;
      Object.assign(this, { busy: true, error: null, verdict: '' });
      try {
        const values = compact(Object.fromEntries(this.fields.map(f => [f.name, parseField(f, this.texts[f.name])])));
        if (submitter?.name === 'check') {
          this.verdict = await this.form.check(values);
        } else if (this.needsPreview) {
          this.preview = Object.freeze(await this.form.preview(values));
        } else {
          notify(await this.form.submit(values, { signal, progress: text => { this.progress = text; } }));
          this.$el.close();
        }
      } catch (error) {
        this.error = error;
        if (signal.aborted) notify(`${this.form.action} failed: ${error.message}`);
      }
      this.busy = false;
    },
  },
  template: `
    <dialog aria-labelledby="dialog-title" :class="{ wide: form.wide }" @close="closed">
      <form class="stack" @submit.prevent="submit">
        <h2 id="dialog-title">{{ form.title }}</h2>
        <p v-if="form.text" class="muted">{{ form.text }}</p>
        <div v-for="f in fields" :key="f.name" class="field">
          <label :for="'field-' + f.name">{{ f.label }}</label>
          <select v-if="f.options" :id="'field-' + f.name" v-model="texts[f.name]" :disabled="busy">
            <option v-for="[value, label] in choices(f)" :value="value">{{ label }}</option>
          </select>
          <textarea v-else-if="f.type === 'textarea' || f.type === 'pairs'" :id="'field-' + f.name" v-model="texts[f.name]"
                    :rows="f.rows || (f.type === 'pairs' ? 2 : 6)" :required="f.required" :readonly="busy" spellcheck="false"/>
          <input v-else :id="'field-' + f.name" :type="f.type" v-model="texts[f.name]" :required="f.required" :readonly="busy"
                 step="1" :autocomplete="f.type === 'password' ? 'new-password' : 'off'" spellcheck="false">
          <small v-if="f.hint" class="muted">{{ f.hint }}</small>
        </div>
        <label v-if="form.retype" class="field"><span>Type <code>{{ form.retype }}</code> to confirm</span><input v-model="retyped"></label>
        <data-table v-if="preview" :columns="preview.columns" :rows="preview.rows" v-slot="{ row }">
          <td v-for="(cell, i) in row" :class="{ number: i }">{{ cell }}</td>
        </data-table>
        <p v-if="verdict" class="note good" role="status">{{ verdict }}</p>
        <error-note :error="error"/>
        <div class="actions end">
          <span class="muted" role="status">{{ progress }}</span>
          <button type="button" @click="$el.close()">{{ busy ? 'Close' : 'Cancel' }}</button>
          <button v-if="form.check" name="check" :disabled="busy">Check</button>
          <button class="primary" :class="{ danger: form.danger && !needsPreview }" :disabled="busy || retyped !== (form.retype || '')">
            {{ needsPreview ? 'Preview' : form.action }}
          </button>
        </div>
      </form>
    </dialog>`,
};

export const DialogHost = {
  components: { ModalForm },
  data: () => ({ state }),
  template: `
    <div>
      <modal-form v-if="state.form" :key="state.form.title" :form="state.form"/>
      <div role="status"><p v-if="state.notice" class="notice">{{ state.notice }}</p></div>
    </div>`,
};
