// Dead letters, grouped by reason, and their redrive. This is a part of a queue's page.
import { ask } from '../components/dialog.js';
import { MessageList } from '../components/messages.js';
import { compact, path, request, session } from '../core/api.js';
import { count, plural } from '../core/format.js';
import { inVhost, route } from '../core/route.js';

const SUMMARY_REQUESTS_MAX = 100;
const GROUPS_SHOWN = 20;
const REASONS = { rejected: 'Rejected', delivery_limit: 'Too many attempts', expired: 'Expired', maxlen: 'Queue was full' };
const FOLLOW_MS = 200;

const isActive = task => ['running', 'canceling'].includes(task.state);
const randomId = () => crypto.getRandomValues(new BigUint64Array(1))[0].toString(16);
const progressOf = ({ moved, total }) => (total === undefined ? 'Counting the messages.' : `Moved ${count(moved)} of ${count(total)}.`);

/** `holder` is the queue that stores the dead letters. With `origin`, only the dead letters of that queue are shown. */
export const DeadLetters = {
  components: { MessageList },
  props: ['holder', 'origin'],
  data: () => ({ summary: { data: null, error: null }, controller: null, shown: GROUPS_SHOWN }),
  resources: { redrives: { everyMs: 1000, url() { return inVhost(`${this.url}/redrives`, { limit: 1 }); } } },
  computed: {
    task() { return this.redrives.data?.items[0]; },
    isRedriving() { return Boolean(this.task && isActive(this.task)); },
    url() { return path`queues/${this.holder}`; },
    step() {
      const search = { dead_from: this.origin, filter: route.query.filter, order: 'newest' };
      return (position, signal) => request('GET', inVhost(`${this.url}/messages`, { ...search, ...position }), { signal });
    },
  },
  created() { this.$watch(() => [this.holder, session.changes], this.summarize, { immediate: true }); },
  watch: { isRedriving(is) { if (!is) this.summarize(); } },
  beforeDestroy() { this.controller.abort(); },
  methods: {
    progressOf,
    reason: group => REASONS[group.reason] ?? group.reason,
    refresh() { session.changes++; },
    async summarize() {
      this.controller?.abort();
      const { signal } = this.controller = new AbortController(), groups = new Map();
      let cursor, requests = 0;
      try {
        do {
          const result = await request('GET', inVhost(`${this.url}/dead-letters`, { cursor }), { signal });
          for (const group of result.groups.filter(({ queue }) => !this.origin || queue === this.origin)) {
            const id = group.filter ?? JSON.stringify([group.queue, group.reason, group.error]);
            const { count = 0, newest_ms = 0 } = groups.get(id) ?? {};
            groups.set(id, { ...group, count: count + group.count, newest_ms: Math.max(newest_ms, group.newest_ms) });
          }
          cursor = result.cursor;
        } while (cursor && ++requests < SUMMARY_REQUESTS_MAX);
      } catch (error) {
        // A dead-letter queue does not exist before its first message.
        if (error.status !== 404) {
          if (!signal.aborted) this.summary.error = error;
          return;
        }
      }
      const sorted = [...groups.values()].sort((a, b) => b.count - a.count);
      const total = sorted.reduce((sum, group) => sum + group.count, 0);
      this.summary = { data: Object.freeze({ groups: sorted, total, isPartial: Boolean(cursor) }), error: null };
    },

    // A selection is {label, conditions}. The holder may also have messages that are no dead letters.
    all() { return { label: 'all dead letters', conditions: { dead_from: this.origin, filter: '"flotilla-dead-queue" IS NOT NULL' } }; },
    ofGroup: group => ({ label: 'all dead letters with this error', conditions: { dead_from: group.queue, filter: group.filter } }),
    ofMessages: messages => ({
      label: plural(messages.length, 'dead letter'),
      conditions: { messages: messages.map(({ partition, offset }) => ({ partition, offset })) },
    }),

    async runDiscard(conditions, { signal, progress }) {
      let total = 0;
      const report = () => `Discarded ${plural(total, 'dead letter')}.`;
      try {
        for (let result; !signal.aborted && (!result || result.cursor); progress(report())) {
          result = await request('POST', inVhost(`${this.url}/discard`), { body: compact({ ...conditions, cursor: result?.cursor }) });
          total += result.count;
        }
      } finally {
        this.refresh();
      }
      return report();
    },
    // The id stays until the task has been seen to end, so that submitting again after a lost response starts no second one.
    async runRedrive(start, to, { signal, progress }) {
      const url = inVhost(`${this.url}/redrives/${start.id}`);
      let task = await request('PUT', url, { body: compact({ ...start.conditions, to }) });
      while (isActive(task)) {
        if (signal.aborted) return 'The redrive continues.';
        progress(`${progressOf(task)} The redrive continues if you close this form.`);
        await new Promise(resolve => setTimeout(resolve, FOLLOW_MS));
        task = await request('GET', url);
      }
      start.id = randomId();
      this.refresh();
      const report = `Redrove ${plural(task.moved, 'dead letter')}.`;
      if (task.error) throw new Error(`${report} Then it failed: ${task.error}`);
      return report;
    },
    cancel({ id }) {
      ask({
        title: 'Cancel the redrive?', action: 'Stop it', text: 'The messages that have not moved yet stay here.',
        submit: async () => {
          await request('POST', inVhost(`${this.url}/redrives/${id}/cancel`));
          this.refresh();
          return 'The redrive stops.';
        },
      });
    },
    redrive({ label, conditions }) {
      const start = { id: randomId(), conditions };
      ask({
        title: `Redrive ${label}?`, action: 'Redrive', text: 'Consumers receive each message again, with a new count of attempts.',
        fields: [{ name: 'to', label: 'To another queue', hint: 'Leave it empty to return each message to the queue in which it failed.' }],
        submit: ({ to }, work) => this.runRedrive(start, to, work),
      });
    },
    discard({ label, conditions }) {
      ask({
        title: `Discard ${label}?`, action: 'Discard', danger: true, text: 'The messages are deleted permanently.',
        submit: (_, work) => this.runDiscard(conditions, work),
      });
    },
  },
  template: `
    <when-loaded :resource="summary" v-slot="{ data }">
      <div class="section-header">
        <h2>{{ data.isPartial ? 'At least ' : '' }}{{ fmt.plural(data.total, 'dead letter') }} <span class="muted">in {{ holder }}</span></h2>
        <div class="actions">
          <button @click="refresh">Refresh</button>
          <template v-if="data.total || data.isPartial">
            <button class="danger" @click="discard(all())">Discard all</button>
            <button @click="redrive(all())">Redrive all</button>
          </template>
        </div>
      </div>
      <p v-if="isRedriving" class="note info" role="status">
        A redrive is {{ task.state }}. {{ progressOf(task) }}
        <button :disabled="task.state !== 'running'" @click="cancel(task)">Cancel the redrive</button>
      </p>
      <p v-else-if="task && task.error" class="note info">The last redrive failed: {{ task.error }}</p>
      <template v-if="data.total || data.isPartial">
        <data-table columns="Reason, Error, From, #Count, #Latest, Actions" :rows="data.groups.slice(0, shown)" v-slot="{ row }">
          <td><span class="badge bad">{{ reason(row) }}</span></td>
          <td class="long">{{ row.error }}</td>
          <td class="long"><a :href="link('queues', row.queue)">{{ row.queue }}</a></td>
          <td class="number">{{ fmt.count(row.count) }}</td>
          <td class="number">{{ fmt.ago(row.newest_ms) }}</td>
          <td v-if="!row.filter" class="number muted">Select these messages below.</td>
          <td v-else class="number">
            <a v-if="row.filter !== route.query.filter" class="button" :href="link('queues', route.name, { tab: 'dead', filter: row.filter })">Show</a>
            <button class="danger" @click="discard(ofGroup(row))">Discard</button>
            <button @click="redrive(ofGroup(row))">Redrive</button>
          </td>
        </data-table>
        <p v-if="data.groups.length > shown"><button @click="shown += 100">Show more of {{ fmt.count(data.groups.length) }} errors</button></p>
        <p v-if="route.query.filter" class="muted">These messages have one of the errors. <a :href="link('queues', route.name, { tab: 'dead' })">Show all</a></p>
        <message-list :step="step">
          <template #actions="{ message }"><button @click="redrive(ofMessages([message]))">Redrive this message</button></template>
          <template #selection="{ selected }">
            <button class="danger" @click="discard(ofMessages(selected))">Discard {{ selected.length }} selected</button>
            <button class="primary" @click="redrive(ofMessages(selected))">Redrive {{ selected.length }} selected</button>
          </template>
        </message-list>
      </template>
      <empty-state v-else title="No dead letters">A message arrives here when it is rejected, expires or fails too often.</empty-state>
    </when-loaded>`,
};
