// The subjects of the schema registry, and one subject (docs/reference/schema-registry.md).
import { askToDelete } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { dataTable, emptyState, errorNote, pageHeader, pageTabs, SearchBox, whenLoaded } from '../components/widgets.js';
import { change, path, reloadResources, request, withQuery } from '../core/api.js';
import { diffLines } from '../core/diff.js';
import { jsonTokens, SCHEMA_FORMATS, schemaFormat, words } from '../core/format.js';
import { resource } from '../core/resource.js';
import { go, link, route, setQuery } from '../core/route.js';
import { component, element, html, memo } from '../core/view.js';

const HIGHLIGHTED_TOKENS_MAX = 20000;
const LEVELS = {
  BACKWARD: 'Backward: a version reads the data of the previous one',
  BACKWARD_TRANSITIVE: 'Backward transitive: a version reads all earlier data',
  FORWARD: 'Forward: the previous version reads the new data',
  FORWARD_TRANSITIVE: 'Forward transitive: all earlier versions read the new data',
  FULL: 'Full: backward and forward',
  FULL_TRANSITIVE: 'Full transitive: both, with all earlier versions',
  NONE: 'None: any change is allowed',
};

const tokensOf = ({ schema }) => jsonTokens(schema) ?? [{ text: schema.trimEnd() }];
const textOf = version => tokensOf(version).map(token => token.text).join('');
const referenceLines = ({ references = [] }) => references.map(r => `${r.name}=${r.subject}:${r.version}`);
const levelOf = config => config.data && words(config.data.compatibilityLevel).toLowerCase();

function toBody({ schema, schemaType, references = {} }) {
  return {
    schema, schemaType,
    references: Object.entries(references).map(([name, target]) => {
      const [, subject, version = -1] = target.match(/^(.*?)(?::(\d+))?$/);
      return { name, subject, version: Number(version) };
    }),
  };
}

/** Opens the form for a new version, which starts as a copy of `base`. Without a `name`, the form asks for the subject. */
function askToRegister(name, base) {
  ask({
    title: name ? `New version of ${name}` : 'Register a schema', action: 'Register', wide: true,
    fields: [
      { name: 'subject', label: 'Subject', required: true, when: () => !name, hint: 'Serializers expect TOPIC-value or TOPIC-key.' },
      { name: 'schemaType', label: 'Format', options: SCHEMA_FORMATS, value: base?.schemaType },
      { name: 'schema', label: 'Schema', type: 'textarea', rows: 12, required: true, value: base ? textOf(base) : '' },
      { name: 'references', label: 'References', type: 'pairs', value: referenceLines(base ?? {}).join('\n'),
        hint: 'One per line, as NAME=SUBJECT:VERSION. The default version is the latest.' },
    ],
    async check({ subject = name, ...values }) {
      const verdict = await request('POST', path`/compatibility/subjects/${subject}/versions?verbose=true`, { body: toBody(values) });
      if (!verdict.is_compatible) throw new Error(['The schema is incompatible:', ...verdict.messages].join('\n'));
      return 'The schema is valid and compatible.';
    },
    async submit({ subject = name, ...values }) {
      const { id, version } = await change('POST', path`/subjects/${subject}/versions`, toBody(values));
      go('schemas', subject, { version });
      return `The schema is version ${version} of ${subject}, with id ${id}.`;
    },
  });
}

function askForCompatibility(title, url, config) {
  ask({
    title, action: 'Save', text: 'The level applies to new versions. Existing ones are not checked again.',
    fields: [{ name: 'compatibility', label: 'Level', options: { '': 'Use the default', ...LEVELS }, value: config.data?.compatibilityLevel }],
    submit: body => (body.compatibility ? change('PUT', url, body) : change('DELETE', url)).then(() => 'Saved the compatibility level.'),
  });
}

export const Schemas = component(() => {
  // The second list omits the subjects that the user may only describe. It has every text, so it is not polled.
  const subjects = resource(() => withQuery('/subjects', { deletedOnly: route.query.tab === 'deleted' }));
  const latest = resource(() => withQuery('/schemas', { latestOnly: true, deleted: route.query.tab === 'deleted' }));
  const config = resource(() => '/config');

  function table(names) {
    const matches = names.filter(name => name.toLowerCase().includes(route.query.search?.toLowerCase() ?? ''));
    const versions = new Map(latest.data?.map(version => [version.subject, version]));
    return dataTable({
      columns: 'Subject, Format, #Latest version, #Schema id', total: matches.length,
      rows: matches.map(name => ({ name, newest: versions.get(name) })),
      cells: ({ name, newest }) => html`
        <td class="name"><a href=${link('schemas', name)}>${name}</a></td>
        <td>${newest ? schemaFormat(newest.schemaType) : '–'}</td>
        <td class="number">${newest?.version ?? '–'}</td>
        <td class="number">${newest?.id ?? '–'}</td>`,
      empty: route.query.tab ? emptyState('No deleted subjects', 'A deleted subject stays here until you delete it permanently.')
        : emptyState('Register your first schema',
          'A subject holds the versions of an Avro, Protobuf or JSON schema, and rejects a version that would break its readers.',
          'flotilla schema register orders-value -f order.avsc'),
    });
  }

  return () => html`
    ${pageHeader({ title: 'Schemas', summary: config.data && `Default compatibility: ${levelOf(config)}` }, html`
      ${SearchBox({ label: 'Search subjects' })}
      <button onclick=${() => askForCompatibility('Default compatibility', '/config', config)}>Compatibility</button>
      <button class="primary" onclick=${() => askToRegister()}>Register schema</button>`)}
    ${pageTabs({ '': 'Subjects', deleted: 'Deleted' })}
    ${whenLoaded(subjects, table)}`;
});

function schemaText(version) {
  const tokens = tokensOf(version);
  return html`<pre class="card" tabindex="0">${
    tokens.length > HIGHLIGHTED_TOKENS_MAX ? textOf(version) : tokens.map(token => html`<span class=${token.kind}>${token.text}</span>`)}</pre>`;
}

function schemaDiff(before, after) {
  const describe = version => [...referenceLines(version).map(line => `reference ${line}`), textOf(version)].join('\n');
  const line = ({ sign, text }) => element({ '+': 'ins', '-': 'del' }[sign] ?? 'span', {}, `${sign} ${text}`);
  return html`<pre class="card diff wrap" tabindex="0">${diffLines(describe(before), describe(after)).map(line)}</pre>`;
}

const versionLink = ({ subject, version }) => html`<a href=${link('schemas', subject, { version })}>${subject}, version ${version}</a>`;

/** Links to the versions that have a schema id. */
const SchemaUses = component(props => {
  const uses = resource(() => path`/schemas/ids/${props.id}/versions`);
  return () => html`<div>${uses.data?.map(use => html`<div>${versionLink(use)}</div>`)}${uses.error && `Schema ${props.id}`}</div>`;
});

const consequence = permanent => (permanent ? 'This is permanent. A message can no longer be decoded unless another subject has its schema.'
  : 'Stored messages can still be decoded, but a contract no longer accepts a deleted version.');

export const Subject = component(({ name }) => {
  const url = path`/subjects/${name}`, versionUrl = n => url + path`/versions/${n}`;
  // Deleted versions are included, because messages still link to them.
  const versions = resource(() => `${url}/versions?deleted=true`);
  const deleted = resource(() => `${url}/versions?deletedOnly=true`);
  const isListed = () => Boolean(versions.data && deleted.data);
  const latest = () => versions.data.findLast(n => !deleted.data.includes(n));
  const number = () => Number(route.query.version) || (isListed() && (latest() ?? versions.data.at(-1)));
  const config = resource(() => path`/config/${name}?defaultToGlobal=true`);
  const shown = resource(() => number() && `${versionUrl(number())}?deleted=true`);
  const other = resource(() => route.query.compare && `${versionUrl(route.query.compare)}?deleted=true`);
  const referrers = resource(() => number() && `${versionUrl(number())}/referencedby`);
  const pair = () => [shown.data, other.data].sort((a, b) => a.version - b.version);
  const text = memo(schemaText), diff = memo(schemaDiff);
  let referrersShown = 10;

  function remove() { askToDelete('subject', withQuery(url, { permanent: !latest() }), consequence(!latest())); }

  function removeVersion() {
    const { version, deleted: permanent = false } = shown.data;
    ask({
      title: `Delete version ${version} of ${name}?`, action: 'Delete', danger: true, text: consequence(permanent),
      retype: permanent && 'delete',
      async submit() {
        await request('DELETE', withQuery(versionUrl(version), { permanent }));
        go('schemas', versions.data.length > 1 ? name : '');
        reloadResources();
        return `Deleted version ${version}.`;
      },
    });
  }

  const label = n => `Version ${n}${n === latest() ? ' (latest)' : deleted.data.includes(n) ? ' (deleted)' : ''}`;
  const selectors = () => html`
    <div class="actions">
      <select aria-label="Version" value=${number()} onchange=${event => setQuery({ version: event.target.value, compare: '' })}>
        ${versions.data.toReversed().map(n => html`<option key=${n} value=${n}>${label(n)}</option>`)}
      </select>
      ${versions.data.length > 1 && html`
        <select aria-label="Compare with" value=${route.query.compare} onchange=${event => setQuery({ version: number(), compare: event.target.value })}>
          <option value="">No comparison</option>
          ${versions.data.filter(n => n !== number()).reverse().map(n => html`<option key=${n} value=${n}>Compare with version ${n}</option>`)}
        </select>`}
      ${shown.data && other.data && html`<span class="muted">Changes from version ${pair()[0].version} to ${pair()[1].version}</span>`}
    </div>`;

  const details = data => html`
    <div class="schema">
      ${other.data ? diff(...pair()) : text(data)}
      <div class="card stack">
        <dl class="pairs scroll" tabindex="0">
          <dt>Version</dt><dd>${data.version} ${data.deleted && html`<span class="badge">deleted</span>`}</dd>
          <dt>Schema id</dt><dd>${data.id}</dd>
          <dt>Format</dt><dd>${schemaFormat(data.schemaType)}</dd>
          ${data.references && html`
            <dt>References</dt>
            <dd>${data.references.map(r => html`<div>${versionLink(r)} as <span class="mono">${r.name}</span></div>`)}</dd>`}
          ${referrers.data?.length > 0 && html`
            <dt>Referenced by</dt>
            <dd>
              ${referrers.data.slice(0, referrersShown).map(id => SchemaUses({ key: id, id }))}
              ${referrers.data.length > referrersShown && html`<button onclick=${() => { referrersShown += 10; }}>Show more</button>`}
            </dd>`}
        </dl>
        <div><button class="danger" onclick=${removeVersion}>Delete version${data.deleted && ' permanently'}</button></div>
      </div>
    </div>`;

  function content() {
    if (versions.error?.status === 404)
      return emptyState('This subject has no versions', 'A contract with this subject rejects messages until you register one.');
    return isListed() ? [selectors(), errorNote(other.error), whenLoaded(shown, details)] : whenLoaded(versions.data ? deleted : versions);
  }

  return () => html`
    ${pageHeader({ parent: 'Schemas', title: name, summary: config.data && `Compatibility: ${levelOf(config)}` }, html`
      <button onclick=${() => askForCompatibility(`Compatibility of ${name}`, path`/config/${name}`, config)}>Compatibility</button>
      ${isListed() && html`<button class="danger" onclick=${remove}>${latest() ? 'Delete' : 'Delete permanently'}</button>`}
      <button class="primary" disabled=${!shown.data && !shown.error && !versions.error} onclick=${() => askToRegister(name, shown.data)}>New version</button>`)}
    ${content()}`;
});
