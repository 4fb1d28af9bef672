// A chart of samples over time, drawn by Chart.js.
import { time } from '../core/format.js';
import { color, theme } from '../core/theme.js';

const GAP_MS = 20000; // Samples that are further apart are not connected.
const LINE_COLORS = ['accent', 'second'];

/**
 * `series` is {member of a sample: label}, `format` formats a value, and `spanMs` is the width of the time axis.
 * An absent value is unknown, and interrupts the line. With `sparse`, it only means that nothing was measured.
 */
export const TimeChart = {
  props: { title: String, samples: Array, series: Object, format: Function, spanMs: Number, sparse: Boolean },
  computed: { latest() { return this.samples.at(-1) ?? {}; } },
  mounted() {
    this.chart = new Chart(this.$refs.canvas, { type: 'line' });
    this.$watch(() => [this.samples, this.spanMs, theme.name], this.draw, { immediate: true });
  },
  beforeDestroy() { this.chart.destroy(); },
  methods: {
    axes() {
      const max = this.latest.time_ms ?? Date.now(), min = max - this.spanMs, step = this.spanMs / 5;
      const ticks = { color: color('muted'), maxRotation: 0, font: { family: getComputedStyle(this.$el).fontFamily, size: 11 } };
      return {
        x: {
          type: 'linear', min, max, grid: { display: false, drawBorder: false },
          afterBuildTicks: axis => { axis.ticks = [1, 2, 3, 4, 5].map(i => ({ value: (Math.floor(min / step) + i) * step })); },
          ticks: { ...ticks, callback: value => time(value).slice(11, 16) },
        },
        y: {
          min: 0, suggestedMax: 1, grid: { color: color('line'), drawBorder: false, drawTicks: false },
          ticks: { ...ticks, maxTicksLimit: 4, precision: 0, padding: 8, callback: this.format },
        },
      };
    },
    points(member) {
      return this.samples.flatMap((sample, i) => {
        const point = { x: sample.time_ms, y: sample[member] ?? null };
        return point.x - this.samples[i - 1]?.time_ms > GAP_MS ? [{ x: point.x - GAP_MS, y: null }, point] : [point];
      });
    },
    draw() {
      this.chart.data.datasets = Object.entries(this.series).map(([member, label], i) => ({
        label, data: this.points(member),
        borderColor: color(LINE_COLORS[i]), backgroundColor: `${color(LINE_COLORS[i])}14`,
        borderWidth: 1.5, pointRadius: 0, fill: true, spanGaps: this.sparse && GAP_MS,
      }));
      const callbacks = {
        title: ([point]) => point && time(point.parsed.x).slice(0, 19),
        label: point => `${point.dataset.label}: ${this.format(point.parsed.y)}`,
      };
      this.chart.options = {
        animation: false, responsive: true, maintainAspectRatio: false, scales: this.axes(),
        interaction: { mode: 'index', intersect: false }, plugins: { legend: { display: false }, tooltip: { callbacks } },
      };
      this.chart.update();
    },
  },
  template: `
    <figure class="card chart">
      <figcaption>
        <h3>{{ title }}</h3>
        <span v-for="(label, member) in series" class="legend">{{ label }} <b>{{ format(latest[member]) }}</b></span>
      </figcaption>
      <div><canvas ref="canvas" role="img" :aria-label="title + ' over time'"/></div>
    </figure>`,
};
