// The modal form through which the user makes every change, and the notice that confirms it.
import { compact } from '../core/api.js';
import { bind, component, html, onRemove, redraw, watch } from '../core/view.js';
import { dataTable, errorNote } from './widgets.js';

const NOTICE_MS = 5000;

let openForm = null, notice = '', noticeTimer;

/**
 * Opens a form.
 *
 * - `title`, `text`, and `action`, the label of its button.
 * - `fields`: a list of {name, label, type, value, options, hint, rows, required, when(values)}. The type is that of an input
 *   element, "textarea", or "pairs" for lines of NAME=VALUE. `options` is a list of values, or {value: label}.
 * - `danger` marks a destructive action. With `retype`, the user must also enter that name.
 * - `preview(values)` returns {columns, rows}, which the user must see before submitting.
 * - `warn(values)` returns sentences. If there are any, the user must see them, and submit again.
 * - `check(values)` adds a button that tests the values without a change. It returns the verdict, or throws.
 * - `wide` makes room for source text.
 * - `submit(values, {signal, progress})` gets the values that are not empty, and returns the notice. If it throws, the
 *   form stays open and shows the error. Closing the form aborts `signal`.
 */
export function ask(form) {
  openForm = { fields: [], ...form };
  redraw();
}

/** Shows a short notice. */
export function notify(text) {
  notice = text;
  clearTimeout(noticeTimer);
  if (text) noticeTimer = setTimeout(() => notify(''), NOTICE_MS);
  redraw();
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

function control(field, texts, busy) {
  const { name, type, required } = field, shared = { id: `field-${name}`, ...bind(texts, name) };
  if (field.options)
    return html`<select ${shared} required=${required} disabled=${busy}>${choices(field).map(([value, label]) => html`<option value=${value}>${label}</option>`)}</select>`;
  if (type === 'textarea' || type === 'pairs')
    return html`<textarea ${shared} rows=${field.rows || (type === 'pairs' ? 2 : 6)} required=${required} readonly=${busy} spellcheck="false"/>`;
  return html`
    <input type=${type} step="1" ${shared} required=${required} readonly=${busy}
           autocomplete=${type === 'password' ? 'new-password' : 'off'} spellcheck="false">`;
}

const ModalForm = component(({ form }) => {
  const texts = Object.fromEntries(form.fields.map(f => [f.name, f.value ?? choices(f)[0]?.[0] ?? '']));
  const confirmation = { text: '' }, controller = new AbortController(), { signal } = controller;
  let dialog, preview = null, warnings = [], verdict = '', error = null, busy = false, progress = '';
  const fields = () => form.fields.filter(field => field.when?.(texts) ?? true);
  const needsPreview = () => Boolean(form.preview) && !preview;

  function open(node) {
    dialog = node;
    dialog.showModal();
    addEventListener('hashchange', () => dialog.close(), { signal });
  }

  function closed() {
    controller.abort();
    if (openForm === form) openForm = null;
  }

  async function submit(event) {
    event.preventDefault();
    [busy, error, verdict] = [true, null, ''];
    try {
      const values = compact(Object.fromEntries(fields().map(f => [f.name, parseField(f, texts[f.name])])));
      if (event.submitter?.name === 'check') {
        verdict = await form.check(values);
      } else if (needsPreview()) {
        preview = await form.preview(values);
      } else if (warnings.length || !(warnings = await form.warn?.(values) ?? []).length) {
        notify(await form.submit(values, { signal, progress: text => { progress = text; redraw(); } }));
        dialog.close();
      }
    } catch (failure) {
      error = failure;
      if (signal.aborted) notify(`${form.action} failed: ${error.message}`);
    }
    busy = false;
  }

  watch(() => Object.values(texts), () => { [preview, verdict, warnings] = [null, '', []]; });
  onRemove(closed);
  return () => html`
    <dialog aria-labelledby="dialog-title" class=${form.wide && 'wide'} ref=${open} onclose=${closed}>
      <form class="stack" onsubmit=${submit}>
        <h2 id="dialog-title">${form.title}</h2>
        ${form.text && html`<p class="muted">${form.text}</p>`}
        ${fields().map(field => html`
          <div key=${field.name} class="field">
            <label for="field-${field.name}">${field.label}</label>
            ${control(field, texts, busy)}
            ${field.hint && html`<small class="muted">${field.hint}</small>`}
          </div>`)}
        ${form.retype && html`<label class="field"><span>Type <code>${form.retype}</code> to confirm</span><input ${bind(confirmation, 'text')}></label>`}
        ${preview && dataTable({ ...preview, cells: row => row.map((cell, i) => html`<td class=${i > 0 && 'number'}>${cell}</td>`) })}
        ${verdict && html`<p class="note good" role="status">${verdict}</p>`}
        ${warnings.length > 0 && html`<p class="note warn" role="alert">${warnings.join(' ')} Choose ${form.action} again to continue.</p>`}
        ${errorNote(error)}
        <div class="actions end">
          <span class="muted" role="status">${progress}</span>
          <button type="button" onclick=${() => dialog.close()}>${busy ? 'Close' : 'Cancel'}</button>
          ${form.check && html`<button name="check" disabled=${busy}>Check</button>`}
          <button class="primary ${(form.danger || warnings.length > 0) && !needsPreview() && 'danger'}" disabled=${busy || confirmation.text !== (form.retype || '')}>
            ${needsPreview() ? 'Preview' : form.action}
          </button>
        </div>
      </form>
    </dialog>`;
});

export const dialogHost = () => html`
  <div>
    ${openForm && ModalForm({ key: openForm, form: openForm })}
    <div role="status">${notice && html`<p class="notice">${notice}</p>`}</div>
  </div>`;
