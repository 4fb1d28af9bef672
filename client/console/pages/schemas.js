// The subjects of the schema registry, and one subject (docs/reference/schema-registry.md).
import { askToDelete } from '../components/deletion.js';
import { ask } from '../components/dialog.js';
import { change, path, request, session, withQuery } from '../core/api.js';
import { diffLines } from '../core/diff.js';
import { jsonTokens, SCHEMA_FORMATS, words } from '../core/format.js';
import { go, PAGE_SIZE, route, setQuery } from '../core/route.js';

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

export const Schemas = {
  // The second list omits the subjects that the user may only describe. It has every text, so it is not polled.
  resources: {
    subjects: { url: () => withQuery('/subjects', { deletedOnly: route.query.tab === 'deleted' }) },
    latest: { url: () => withQuery('/schemas', { latestOnly: true, deleted: route.query.tab === 'deleted' }) },
    config: { url: () => '/config' },
  },
  computed: {
    level() { return levelOf(this.config); },
    matches() { return this.subjects.data.filter(name => name.toLowerCase().includes(route.query.search?.toLowerCase() ?? '')); },
    rows() {
      const skip = Number(route.query.skip) || 0, latest = new Map(this.latest.data?.map(version => [version.subject, version]));
      return this.matches.slice(skip, skip + PAGE_SIZE).map(id => ({ id, latest: latest.get(id) }));
    },
  },
  methods: {
    register: () => askToRegister(),
    configure() { askForCompatibility('Default compatibility', '/config', this.config); },
  },
  template: `
    <div class="stack">
      <page-header title="Schemas" :summary="level && 'Default compatibility: ' + level">
        <search-box label="Search subjects"/>
        <button @click="configure">Compatibility</button>
        <button class="primary" @click="register">Register schema</button>
      </page-header>
      <page-tabs :tabs="{ '': 'Subjects', deleted: 'Deleted' }"/>
      <when-loaded :resource="subjects" v-slot="{ data }">
        <data-table columns="Subject, Format, #Latest version, #Schema id" :rows="rows" :total="matches.length">
          <template #default="{ row }">
            <td class="name"><a :href="link('schemas', row.id)">{{ row.id }}</a></td>
            <td>{{ row.latest ? fmt.schemaFormat(row.latest.schemaType) : '–' }}</td>
            <td v-for="member in ['version', 'id']" class="number">{{ row.latest ? row.latest[member] : '–' }}</td>
          </template>
          <template #empty>
            <empty-state v-if="route.query.tab" title="No deleted subjects">A deleted subject stays here until you delete it permanently.</empty-state>
            <empty-state v-else title="Register your first schema" command="flotilla schema register orders-value -f order.avsc">
              A subject holds the versions of an Avro, Protobuf or JSON schema, and rejects a version that would break its readers.
            </empty-state>
          </template>
        </data-table>
      </when-loaded>
    </div>`,
};

const SchemaText = {
  props: ['version'],
  computed: {
    tokens() {
      const tokens = tokensOf(this.version);
      return tokens.length > HIGHLIGHTED_TOKENS_MAX ? [{ text: textOf(this.version) }] : tokens;
    },
  },
  template: '<pre class="card" tabindex="0"><span v-for="token in tokens" :class="token.kind">{{ token.text }}</span></pre>',
};

const SchemaDiff = {
  props: ['before', 'after'],
  computed: {
    lines() {
      const describe = version => [...referenceLines(version).map(line => `reference ${line}`), textOf(version)].join('\n');
      return diffLines(describe(this.before), describe(this.after));
    },
  },
  methods: { tag: ({ sign }) => ({ '+': 'ins', '-': 'del' })[sign] ?? 'span' },
  template: `
    <pre class="card diff wrap" tabindex="0"><component v-for="(line, i) in lines" :is="tag(line)" :key="i">{{ line.sign }} {{ line.text }}</component></pre>`,
};

/** Links to the versions that have a schema id. */
const SchemaUses = {
  props: ['id'],
  resources: { uses: { url() { return path`/schemas/ids/${this.id}/versions`; } } },
  template: `
    <div>
      <div v-for="use in uses.data"><a :href="link('schemas', use.subject, { version: use.version })">{{ use.subject }}, version {{ use.version }}</a></div>
      <template v-if="uses.error">Schema {{ id }}</template>
    </div>`,
};

export const Subject = {
  components: { SchemaDiff, SchemaText, SchemaUses },
  props: ['name'],
  data: () => ({ referrersShown: 10 }),
  // Deleted versions are included, because messages still link to them.
  resources: {
    versions: { url() { return `${this.url}/versions?deleted=true`; } },
    deleted: { url() { return `${this.url}/versions?deletedOnly=true`; } },
    config: { url() { return path`/config/${this.name}?defaultToGlobal=true`; } },
    shown: { url() { return this.number && `${this.versionUrl(this.number)}?deleted=true`; } },
    other: { url() { return route.query.compare && `${this.versionUrl(route.query.compare)}?deleted=true`; } },
    referrers: { url() { return this.number && `${this.versionUrl(this.number)}/referencedby`; } },
  },
  computed: {
    url() { return path`/subjects/${this.name}`; },
    level() { return levelOf(this.config); },
    isListed() { return Boolean(this.versions.data && this.deleted.data); },
    latest() { return this.versions.data.findLast(number => !this.deleted.data.includes(number)); },
    number() { return Number(route.query.version) || (this.isListed && (this.latest ?? this.versions.data.at(-1))); },
    pair() {
      const [before, after] = [this.shown.data, this.other.data].sort((a, b) => a.version - b.version);
      return { before, after };
    },
  },
  methods: {
    setQuery,
    versionUrl(number) { return this.url + path`/versions/${number}`; },
    label(number) { return `Version ${number}${number === this.latest ? ' (latest)' : this.deleted.data.includes(number) ? ' (deleted)' : ''}`; },
    register() { askToRegister(this.name, this.shown.data); },
    configure() { askForCompatibility(`Compatibility of ${this.name}`, path`/config/${this.name}`, this.config); },
    consequence: permanent => (permanent ? 'This is permanent. A message can no longer be decoded unless another subject has its schema.'
      : 'Stored messages can still be decoded, but a contract no longer accepts a deleted version.'),
    remove() { askToDelete('subject', withQuery(this.url, { permanent: !this.latest }), this.consequence(!this.latest)); },
    removeVersion() {
      const { version, deleted: permanent = false } = this.shown.data;
      ask({
        title: `Delete version ${version} of ${this.name}?`, action: 'Delete', danger: true, text: this.consequence(permanent),
        retype: permanent && 'delete',
        submit: async () => {
          await request('DELETE', withQuery(this.versionUrl(version), { permanent }));
          go('schemas', this.versions.data.length > 1 ? this.name : '');
          session.changes++;
          return `Deleted version ${version}.`;
        },
      });
    },
  },
  template: `
    <div class="stack">
      <page-header parent="Schemas" :title="name" :summary="level && 'Compatibility: ' + level">
        <button @click="configure">Compatibility</button>
        <button v-if="isListed" class="danger" @click="remove">{{ latest ? 'Delete' : 'Delete permanently' }}</button>
        <button class="primary" :disabled="!shown.data && !shown.error && !versions.error" @click="register">New version</button>
      </page-header>
      <empty-state v-if="versions.error && versions.error.status === 404" title="This subject has no versions">
        A contract with this subject rejects messages until you register one.
      </empty-state>
      <when-loaded v-else-if="!isListed" :resource="versions.data ? deleted : versions"/>
      <template v-else>
        <div class="actions">
          <select aria-label="Version" @change="setQuery({ version: $event.target.value, compare: '' })">
            <option v-for="n in versions.data.toReversed()" :key="n" :value="n" :selected="n === number">{{ label(n) }}</option>
          </select>
          <select v-if="versions.data.length > 1" aria-label="Compare with" @change="setQuery({ version: number, compare: $event.target.value })">
            <option value="" :selected="!route.query.compare">No comparison</option>
            <option v-for="n in versions.data.filter(n => n !== number).reverse()" :key="n" :value="n"
                    :selected="n === Number(route.query.compare)">Compare with version {{ n }}</option>
          </select>
          <span v-if="shown.data && other.data" class="muted">Changes from version {{ pair.before.version }} to {{ pair.after.version }}</span>
        </div>
        <error-note :error="other.error"/>
        <when-loaded key="shown" :resource="shown" v-slot="{ data }">
          <div class="schema">
            <schema-diff v-if="other.data" v-bind="pair"/>
            <schema-text v-else :version="data"/>
            <div class="card stack">
              <dl class="pairs scroll" tabindex="0">
                <dt>Version</dt><dd>{{ data.version }} <span v-if="data.deleted" class="badge warn">deleted</span></dd>
                <dt>Schema id</dt><dd>{{ data.id }}</dd>
                <dt>Format</dt><dd>{{ fmt.schemaFormat(data.schemaType) }}</dd>
                <template v-if="data.references">
                  <dt>References</dt>
                  <dd><div v-for="r in data.references">
                    <a :href="link('schemas', r.subject, { version: r.version })">{{ r.subject }}, version {{ r.version }}</a> as <span class="mono">{{ r.name }}</span>
                  </div></dd>
                </template>
                <template v-if="referrers.data && referrers.data.length">
                  <dt>Referenced by</dt>
                  <dd>
                    <schema-uses v-for="id in referrers.data.slice(0, referrersShown)" :key="id" :id="id"/>
                    <button v-if="referrers.data.length > referrersShown" @click="referrersShown += 10">Show more</button>
                  </dd>
                </template>
              </dl>
              <div><button class="danger" @click="removeVersion">Delete version{{ data.deleted ? ' permanently' : '' }}</button></div>
            </div>
          </div>
        </when-loaded>
      </template>
    </div>`,
};
