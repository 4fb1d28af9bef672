// Applies and exports a document of definitions (docs/how-to/export-and-apply.md).
import { ask } from '../components/dialog.js';
import { saveFile } from '../components/export.js';
import { dataTable, errorNote, pageHeader } from '../components/widgets.js';
import { change, request } from '../core/api.js';
import { count, plural } from '../core/format.js';
import { component, html } from '../core/view.js';

const PAUSE_AFTER_MS = 2000, CREATIONS_SHOWN = 500, PLAIN_LENGTH_MAX = 65536;
const BADGES = { create: 'info', change: 'info', delete: 'danger', keep: '' };

const shown = value => (value === undefined ? '(default)' : value || '""');
const titleOf = step => `${step.kind} ${step.name}`;

const cells = ({ step }) => html`
  <td><span class="badge ${BADGES[step.action]}">${step.action}</span></td>
  <td>${step.kind}</td>
  <td class="name">${step.name}${step.kind !== 'vhost' && (step.vhost ?? '/') !== '/' && html`<span class="muted"> in ${step.vhost}</span>`}</td>
  <td class="long">
    ${step.changes.map(c => html`<div>${c.setting}: ${step.action === 'change' && `${shown(c.old)} → `}${shown(c.new)}</div>`)}
    ${step.reason}${step.contents && html`<b>${step.contents}</b>`}
  </td>`;

function planView(plan) {
  if (plan.mistakes.length) return plan.mistakes.map(({ line, text }) => html`<p class="note bad" role="alert">Line ${line}: ${text}</p>`);
  let creations = 0;
  const steps = plan.steps.filter(step => step.action !== 'create' || creations++ < CREATIONS_SHOWN);
  return html`
    <p role="status">
      ${count(plan.create)} to create, ${count(plan.change)} to change, ${count(plan.delete)} to delete, ${count(plan.unchanged)} unchanged.
      ${plan.create > CREATIONS_SHOWN && ` The table has the first ${CREATIONS_SHOWN} creations.`}
    </p>
    ${dataTable({ columns: 'Action, Kind, Name, Details', rows: steps.map((step, id) => ({ id, step })), cells, keepsOrder: true })}`;
}

/** Compresses a large document, because a request holds only 2 MiB. */
async function packed({ document, ...rest }) {
  if (document.length <= PLAIN_LENGTH_MAX) return { document, ...rest };
  const bytes = await new Response(new Blob([document]).stream().pipeThrough(new CompressionStream('gzip'))).arrayBuffer();
  return { document_gzip_base64: btoa(Array.from(new Uint8Array(bytes), byte => String.fromCharCode(byte)).join('')), ...rest };
}

/** Executes exactly the steps of `plan`, in calls of a few seconds. Returns the last result. */
async function execute(body, plan, { signal, progress }) {
  let result = plan;
  while (result.remaining > 0 && !signal.aborted) {
    result = await change('POST', 'definitions/apply', { ...body, digest: result.digest, pause_after_ms: PAUSE_AFTER_MS });
    const done = `${count(plan.remaining - result.remaining)} of ${plural(plan.remaining, 'change')}`, failed = result.steps.find(step => step.error);
    if (failed) throw new Error(`Stopped at ${titleOf(failed)}, after ${done}: ${failed.error.detail}`);
    progress(`Done: ${done}.`);
  }
  return result;
}

export const Definitions = component(() => {
  const form = { document: '', prune: false }, secrets = {};
  let plan = null, planned = null, error = null, warnings = [], isBusy = false;

  const variables = () => [...new Set([...form.document.matchAll(/\$\{(\w+)\}/g)].map(match => match[1]))];
  const body = () => ({ ...form, variables: Object.fromEntries(variables().map(name => [name, secrets[name] ?? ''])) });
  const edit = (object, member, value) => { object[member] = value; plan = error = null; warnings = []; };

  const attempt = action => async event => {
    [isBusy, error] = [true, null];
    await action(event).catch(failure => { error = failure; });
    isBusy = false;
  };
  const compare = attempt(async () => {
    plan = null;
    planned = body();
    const result = await request('POST', 'definitions/plan', { body: await packed(planned) });
    if (JSON.stringify(planned) === JSON.stringify(body())) [plan, warnings] = [result, result.warnings];
  });
  const upload = attempt(async ({ target }) => {
    if (target.files.length) edit(form, 'document', await target.files[0].text());
    target.value = '';
  });
  const exportAll = attempt(async () => {
    const result = await request('GET', 'definitions?partial=true');
    warnings = result.warnings;
    saveFile(result.complete ? 'flotilla.yaml' : 'flotilla-incomplete.yaml', new Blob([result.document], { type: 'application/yaml' }));
  });

  function askToApply() {
    const confirmed = plan, withData = plan.steps.filter(step => step.contents), source = { ...planned, delete_data: withData.length > 0 };
    ask({
      title: `Apply ${plural(plan.remaining, 'change')}`, action: 'Apply', danger: plan.delete > 0, retype: withData.length ? 'delete' : undefined,
      text: `This deletes ${plural(plan.delete, 'definition')}${withData.length ? `, ${count(withData.length)} of them with data. Data that reaches any of them meanwhile is deleted too` : ''}. It stops if the plan is no longer the one shown.`,
      async submit(values, context) {
        plan = null;
        const result = await execute(await packed(source), confirmed, context);
        await compare();
        warnings = result.warnings;
        return `Applied ${plural(confirmed.remaining - result.remaining, 'change')}.`;
      },
    });
  }

  return () => html`
    ${pageHeader({ title: 'Definitions', summary: 'Give the cluster the topics, queues, exchanges, schemas, users and ACLs of a file, which may be RabbitMQ’s definitions.json.' },
                 html`<button onclick=${exportAll} disabled=${isBusy}>Export</button>`)}
    <div class="card stack">
      <div class="field">
        <label for="definitions">Document, as YAML or JSON</label>
        <textarea id="definitions" rows="14" spellcheck="false" value=${form.document} oninput=${event => edit(form, 'document', event.target.value)}/>
      </div>
      <div class="field"><label for="definitions-file">Or upload a file</label><input id="definitions-file" type="file" accept=".yaml,.yml,.json" onchange=${upload}></div>
      ${variables().map(name => html`
        <div class="field" key=${name}>
          <label for="secret-${name}">Value of ${name}</label>
          <input id="secret-${name}" type="password" autocomplete="new-password" value=${secrets[name] ?? ''} oninput=${event => edit(secrets, name, event.target.value)}>
        </div>`)}
      <label><input type="checkbox" onchange=${event => edit(form, 'prune', event.target.checked)}> Prune: also delete what the document's sections lack</label>
      <div class="actions">
        <button class=${!plan?.remaining && 'primary'} onclick=${compare} disabled=${isBusy || !form.document.trim()}>Show changes</button>
        ${plan?.remaining > 0 && html`<button class="primary" onclick=${askToApply} disabled=${isBusy}>Apply</button>`}
      </div>
    </div>
    ${errorNote(error)}
    ${warnings.map(text => html`<p class="note warn">Warning: ${text}.</p>`)}
    ${plan && planView(plan)}`;
});
