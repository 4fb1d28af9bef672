// A chart of samples over time, drawn by Chart.js.
import { time } from '../core/format.js';
import { color, theme } from '../core/theme.js';
import { component, html, onRemove, watch } from '../core/view.js';

const GAP_MS = 20000; // Samples that are further apart are not connected.
const LINE_COLORS = ['accent', 'second', 'third'];

function axes({ samples, spanMs, format }) {
  const max = samples.at(-1)?.time_ms ?? Date.now(), min = max - spanMs, step = spanMs / 5;
  const ticks = { color: color('muted'), maxRotation: 0, font: { family: getComputedStyle(document.body).fontFamily, size: 11 } };
  return {
    x: {
      type: 'linear', min, max, grid: { display: false, drawBorder: false },
      afterBuildTicks: axis => { axis.ticks = [1, 2, 3, 4, 5].map(i => ({ value: (Math.floor(min / step) + i) * step })); },
      ticks: { ...ticks, callback: value => time(value).slice(11, 16) },
    },
    y: {
      min: 0, suggestedMax: 1, grid: { color: color('line'), drawBorder: false, drawTicks: false },
      ticks: { ...ticks, maxTicksLimit: 4, precision: 0, padding: 8, callback: format },
    },
  };
}

const points = (samples, member) => samples.flatMap((sample, i) => {
  const point = { x: sample.time_ms, y: sample[member] ?? null };
  return point.x - samples[i - 1]?.time_ms > GAP_MS ? [{ x: point.x - GAP_MS, y: null }, point] : [point];
});

function plot(chart, props) {
  const { samples, series, format, sparse = false } = props;
  chart.data.datasets = Object.entries(series).map(([member, label], i) => ({
    label, data: points(samples, member),
    borderColor: color(LINE_COLORS[i]), backgroundColor: `${color(LINE_COLORS[i])}14`,
    borderWidth: 1.5, pointRadius: 0, fill: true, spanGaps: sparse && GAP_MS,
  }));
  const callbacks = {
    title: ([point]) => point && time(point.parsed.x).slice(0, 19),
    label: point => `${point.dataset.label}: ${format(point.parsed.y)}`,
  };
  chart.options = {
    animation: false, responsive: true, maintainAspectRatio: false, scales: axes(props),
    interaction: { mode: 'index', intersect: false }, plugins: { legend: { display: false }, tooltip: { callbacks } },
  };
  chart.update();
}

/**
 * A chart of `samples` with a `title`. `series` is {member of a sample: label}, `format` formats a value, and `spanMs` is the width of
 * the time axis. An absent value is unknown, and interrupts the line. With `sparse`, it only means that nothing was measured.
 */
export const TimeChart = component(props => {
  let chart;
  const start = canvas => plot(chart = new Chart(canvas, { type: 'line' }), props);
  watch(() => [props.samples, props.spanMs, theme.name], () => chart && plot(chart, props));
  onRemove(() => chart?.destroy());
  return () => html`
    <figure class="card chart">
      <figcaption>
        <h3>${props.title}</h3>
        ${Object.entries(props.series).map(([member, label]) => html`
          <span class="legend">${label} <b>${props.format(props.samples.at(-1)?.[member])}</b></span>`)}
      </figcaption>
      <div><canvas ref=${start} role="img" aria-label="${props.title} over time"/></div>
    </figure>`;
});
