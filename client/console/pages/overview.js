// The cluster's health, alerts, charts, nodes and moves.
import { TimeChart } from '../components/chart.js';
import { request, withQuery } from '../core/api.js';
import { duration, plural } from '../core/format.js';
import { link, route } from '../core/route.js';

const SPANS_MINUTES = [5, 15, 60];
const HOUR_MS = 3600e3;
const ALERTS_SHOWN = 5;

/** Summarizes the cluster and its alerts as {tone, text}. `alerts` is undefined while they are unknown. */
function health({ nodes, controller, partitions, leaderless, problems }, alerts) {
  const down = nodes.filter(node => !node.alive).map(node => String(node.id));
  const names = down.length > 3 ? `${down.length} nodes` : `Node${down.length > 1 ? 's' : ''} ${new Intl.ListFormat('en').format(down)}`;
  const start = down.length ? `${names} ${down.length > 1 ? 'are' : 'is'} down`
    : nodes.length > 1 ? `All ${nodes.length} nodes are up` : 'The node is up';
  const also = down.length ? 'and' : 'but';
  if (leaderless) return { tone: 'bad', text: `${start}, ${also} ${plural(leaderless, 'partition')} cannot be used.` };
  if (!controller) return { tone: 'bad', text: `${start}, ${also} the cluster has no controller.` };
  if (leaderless === undefined) return { tone: 'warn', text: `${start}, ${also} the state of the partitions is unknown.` };
  if (down.length) return { tone: 'warn', text: `${start}, but every partition is available.` };
  if (alerts?.length) {
    const tone = alerts.some(alert => alert.severity === 'error') ? 'bad' : 'warn';
    return { tone, text: `${start} and every partition is available, with ${plural(alerts.length, 'active alert')}.` };
  }
  const problem = problems.find(p => p.severity === 'error');
  if (problem) return { tone: 'warn', text: `${start}, but there is a problem${problem.node ? ` on node ${problem.node}` : ''}: ${problem.message}.` };
  return { tone: alerts && 'good', text: `${start}${partitions ? ' and every partition is available' : ''}.` };
}

const AlertList = {
  props: ['alerts'],
  data: () => ({ limit: ALERTS_SHOWN }),
  computed: { kinds() { return [...Map.groupBy(this.alerts, alert => alert.message).values()]; } },
  methods: {
    subject({ code, queue, vhost, group }) {
      return queue ? link('queues', queue, { vhost, tab: code.includes('dead') ? 'dead' : '' }) : group && link('groups', group);
    },
  },
  template: `
    <section class="card flush" aria-label="Active alerts">
      <div v-for="same in kinds.slice(0, limit)" class="alert">
        <span class="badge" :class="same[0].severity === 'error' ? 'bad' : 'warn'">{{ same[0].severity }}</span>
        <div>
          <b>{{ fmt.sentence(same[0].message) }}</b>
          <a v-for="alert in same.slice(0, limit)" class="badge" :class="{ info: subject(alert) }" :href="subject(alert)">{{ alert.queue || alert.subject }}</a>
          <p class="muted">{{ fmt.sentence(same[0].advice) }}</p>
        </div>
        <span class="muted">{{ fmt.ago(Math.min(...same.map(alert => alert.since_ms))) }}</span>
        <a class="button" :href="manualLink(same[0].runbook)">Runbook</a>
      </div>
      <footer v-if="[kinds, ...kinds].some(list => list.length > limit)"><button @click="limit = Infinity">Show all {{ alerts.length }} alerts</button></footer>
    </section>`,
};

/** Loads the whole hour once, and then only the newest samples. */
const Charts = {
  components: { TimeChart },
  data: () => ({ samples: [], error: null, timer: 0, isLoading: false, spans: SPANS_MINUTES }),
  computed: {
    minutes() {
      const coveredMs = this.samples.length && this.samples.at(-1).time_ms - this.samples[0].time_ms;
      return SPANS_MINUTES.find(m => m === Number(route.query.minutes)) ?? SPANS_MINUTES.find(m => m * 60e3 >= coveredMs);
    },
    shared() { return { samples: this.samples, spanMs: this.minutes * 60e3 }; },
  },
  created() {
    this.load();
    this.timer = setInterval(() => document.hidden || this.isLoading || this.load(), 2500);
  },
  beforeDestroy() { clearInterval(this.timer); },
  methods: {
    microseconds: value => duration(value === null ? NaN : value / 1000),
    async load() {
      this.isLoading = true;
      try {
        // The last samples are loaded again, because a slow node may have added to them.
        const { samples } = await request('GET', withQuery('history', { since_ms: this.samples.at(-4)?.time_ms }));
        const all = [...this.samples.filter(old => old.time_ms < (samples[0]?.time_ms ?? Infinity)), ...samples];
        this.samples = Object.freeze(all.filter(sample => sample.time_ms >= all.at(-1).time_ms - HOUR_MS));
        this.error = null;
      } catch (error) {
        this.error = error;
      }
      this.isLoading = false;
    },
  },
  template: `
    <section class="stack">
      <div class="section-header">
        <h2>Traffic</h2>
        <nav class="segments" aria-label="Time span">
          <a v-for="m in spans" :href="link('', '', { minutes: m })" :aria-current="m === minutes">{{ fmt.duration(m * 60e3) }}</a>
        </nav>
      </div>
      <error-note v-if="error && error.status" :error="error"/>
      <div class="charts">
        <time-chart title="Messages" v-bind="shared" :format="fmt.rate" :series="{ records_in_per_s: 'In', records_out_per_s: 'Out' }"/>
        <time-chart title="Throughput" v-bind="shared" :format="fmt.byteRate" :series="{ bytes_in_per_s: 'In', bytes_out_per_s: 'Out' }"/>
        <time-chart title="Publish latency" sparse v-bind="shared" :format="microseconds" :series="{ produce_p50_us: 'Median', produce_p99_us: 'p99' }"/>
        <time-chart title="Backlog" v-bind="shared" :format="fmt.count" :series="{ lag_records: 'Group lag', queue_ready: 'In queues' }"/>
      </div>
    </section>`,
};

const NodeTable = {
  props: ['cluster'],
  resources: { usage: { everyMs: 2000, url: () => 'nodes' } },
  methods: {
    withUsage(node) { return { ...(node.alive && this.usage.data?.items.find(item => item.id === node.id)), ...node }; },
    state(node) {
      if (!node.alive) return { text: 'down', tone: 'bad' };
      if (node.state !== 'active') return { text: node.state, tone: 'info' };
      return node.draining ? { text: 'draining', tone: 'info' } : { text: 'up', tone: 'good' };
    },
  },
  template: `
    <data-table columns="Node, State, Host, Disk, Memory, #Leaders, #Replicas, #Clients, #Uptime" :rows="cluster.nodes.map(withUsage)" v-slot="{ row }">
      <td :title="row.version"><b>Node {{ row.id }}</b></td>
      <td><span class="badge" :class="state(row).tone">{{ state(row).text }}</span><span v-if="row.id === cluster.controller" class="badge">controller</span></td>
      <td>{{ row.host }} <span class="muted">{{ row.rack }}</span></td>
      <td><usage-bar :used="row.disk_used_bytes" :total="row.disk_bytes"/></td>
      <td><usage-bar :used="row.memory_bytes" :total="row.memory_limit_bytes"/></td>
      <td class="number">{{ fmt.count(row.leaders) }}</td>
      <td class="number">{{ fmt.count(row.replicas) }}</td>
      <td class="number">{{ fmt.count(row.connections) }}</td>
      <td class="number">{{ fmt.duration(row.uptime_ms) }}</td>
    </data-table>`,
};

const MoveTable = {
  resources: { moves: { everyMs: 2000, url: () => 'balance/moves' } },
  template: `
    <when-loaded :resource="moves" v-slot="{ data }">
      <h2>Moves <span class="muted">{{ fmt.count(data.moving.count) }} in progress, {{ fmt.count(data.queued.count) }} queued</span></h2>
      <data-table columns="Partition, From, To, Reason, Copied" :rows="data.moves.slice(0, 50)" v-slot="{ row }">
        <td class="name">{{ row.name }} / {{ row.partition }}</td>
        <td>{{ row.from.join(', ') }}</td>
        <td>{{ row.to.join(', ') }}</td>
        <td>{{ row.reason }} <span v-if="row.problem" class="badge warn">{{ row.problem }}</span></td>
        <td><usage-bar :used="row.copied_bytes" :total="row.total_bytes"/></td>
      </data-table>
    </when-loaded>`,
};

export const Overview = {
  components: { AlertList, Charts, MoveTable, NodeTable },
  resources: {
    cluster: { everyMs: 1000, url: () => 'cluster' },
    alerts: { everyMs: 1000, url() { return this.cluster.data && 'alerts'; } },
  },
  computed: {
    health() {
      return this.cluster.error ? { text: 'The state of the cluster is unknown.' } : health(this.cluster.data, this.alerts.data?.items);
    },
  },
  template: `
    <empty-state v-if="cluster.error && cluster.error.status === 403" title="The overview needs the right to describe the cluster">
      You can still use your <a :href="link('topics')">topics</a> and <a :href="link('queues')">queues</a>.
    </empty-state>
    <when-loaded v-else :resource="cluster" v-slot="{ data }">
      <header class="health" :class="health.tone">
        <h1 aria-live="polite">{{ health.text }}</h1>
        <p class="muted">Cluster {{ data.id }} with {{ fmt.plural(data.partitions, 'partition') }}, as node {{ data.node }} sees it</p>
      </header>
      <error-note v-if="!cluster.error" :error="alerts.error"/>
      <alert-list v-if="alerts.data && alerts.data.items.length" :alerts="alerts.data.items"/>
      <node-table :cluster="data"/>
      <charts/>
      <move-table v-if="data.moving"/>
    </when-loaded>`,
};
