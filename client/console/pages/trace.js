// The time line of the messages that share a correlation id or a trace id.
import { MessageDetail } from '../components/messages.js';
import { path } from '../core/api.js';
import { plural, words } from '../core/format.js';
import { go, link } from '../core/route.js';

const EVENTS = { published: 'Published to', dead_lettered: 'Dead-lettered to', redriven: 'Redriven to' };
const TONES = { settled: 'good', committed: 'good', dead_lettered: 'bad', aborted: 'bad', delayed: 'warn', filtered: '', skipped: '' };

const TraceStep = {
  components: { MessageDetail },
  props: ['message', 'startMs'],
  data: () => ({ open: false }),
  computed: {
    isDead() { return this.message.event === 'dead_lettered'; },
    verb() { return EVENTS[this.message.event]; },
    death() {
      const { deaths: [latest], dead_deliveries: attempts, dead_error: error } = this.message;
      const after = attempts ? ` after ${plural(attempts, 'attempt')}` : '';
      return latest && `Failed in ${latest.queue}${after} (${words(latest.reason)})${error ? `: ${error}` : ''}`;
    },
    place() {
      const { kind, name, vhost, partition, offset } = this.message;
      return kind === 'topic' ? link('topics', name, { partition, offset }) : link('queues', name, { vhost, tab: this.isDead ? 'dead' : '' });
    },
  },
  methods: {
    tone: state => TONES[state] ?? 'info',
    inVhost: ({ vhost }) => (vhost && vhost !== '/' ? ` in ${vhost}` : ''),
  },
  template: `
    <li :class="{ failed: isDead }">
      <span class="elapsed">+{{ fmt.duration(message.timestamp_ms - startMs) }}</span>
      <div class="card stack">
        <div class="section-header">
          <h2>{{ verb }} {{ message.kind }} <a :href="place">{{ message.name }}</a>{{ inVhost(message) }}</h2>
          <span class="muted">partition {{ message.partition }}, offset {{ message.offset }} · {{ fmt.time(message.timestamp_ms) }}</span>
        </div>
        <p v-if="death" :class="isDead ? 'note bad' : 'muted'">{{ death }}</p>
        <p v-if="message.transaction">Transaction <span class="badge" :class="tone(message.transaction)">{{ message.transaction }}</span></p>
        <div v-if="message.groups.length || message.queues.length" class="readers">
          <span v-for="group in message.groups">
            Group <a :href="link('groups', group.name)">{{ group.name }}</a>
            <span class="badge" :class="group.passed ? 'good' : 'warn'">{{ group.passed ? 'passed' : 'not yet read' }}</span>
          </span>
          <span v-for="queue in message.queues">
            Queue <a :href="link('queues', queue.name, { vhost: queue.vhost })">{{ queue.name }}</a>{{ inVhost(queue) }}
            <span class="badge" :class="tone(queue.state)">{{ fmt.words(queue.state) }}</span>
            <span v-if="queue.deliveries" class="muted">delivered {{ fmt.plural(queue.deliveries, 'time') }}{{ queue.failures ? ', ' + fmt.plural(queue.failures, 'failure') : '' }}</span>
          </span>
        </div>
        <details @toggle="open = $event.target.open">
          <summary class="mono muted">{{ fmt.valueLine(message) }}</summary>
          <message-detail v-if="open" :message="message"/>
        </details>
      </div>
    </li>`,
};

export const Trace = {
  components: { TraceStep },
  props: ['name'],
  data() { return { id: this.name }; },
  resources: { trace: { url() { return this.url; } } },
  computed: { url() { return this.name && path`traces/${this.name}`; } },
  methods: {
    submit() {
      if (this.id === this.name) this.trace.load(this.url);
      else go('trace', this.id);
    },
  },
  template: `
    <div class="stack">
      <page-header title="Trace"/>
      <form class="filters" @submit.prevent="submit">
        <label class="field wide">Correlation id or W3C trace id<input type="search" class="mono" v-model.trim="id" required></label>
        <button class="primary">Trace</button>
      </form>
      <when-loaded v-if="name" :resource="trace" v-slot="{ data }">
        <p v-if="!data.complete" class="note warn">This trace may be incomplete. {{ data.problems.map(fmt.sentence).join(' ') }}</p>
        <ol v-if="data.messages.length" class="timeline">
          <trace-step v-for="(message, i) in data.messages" :key="i" :message="message" :start-ms="data.messages[0].timestamp_ms"/>
        </ol>
        <empty-state v-else :title="data.complete ? 'No message has this id' : 'No message was found so far'">
          A trace finds the messages that are still stored and that you may read. <a :href="manualLink('how-to/trace.md')">Read about tracing.</a>
        </empty-state>
      </when-loaded>
      <empty-state v-else title="Follow a message across services">
        Enter the value of a <code>correlation-id</code> or <code>traceparent</code> header to see every topic and queue that it reached.
      </empty-state>
    </div>`,
};
