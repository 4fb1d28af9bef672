// A chart of samples over time, drawn by Chart.js.
import { sentence, time } from '../core/format.js';
import { color, theme } from '../core/theme.js';
import { component, html, onRemove, redraw, watch } from '../core/view.js';
import { eventSymbol, eventTime, eventTone } from './cluster_events.js';
import { tooltip } from './tooltip.js';

const GAP_MS = 20000; // Samples that are further apart are not connected.
const MARK_SPACING = 22; // In pixels. Events that are closer share a mark.
const MARK_EVENTS_SHOWN = 6;
const TONES = ['bad', 'warn', 'good', 'neutral']; // A mark has the first that one of its events has.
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
    animation: false, responsive: true, maintainAspectRatio: false, layout: { padding: { top: 8 } }, scales: axes(props),
    interaction: { mode: 'index', intersect: false }, plugins: { legend: { display: false }, tooltip: { callbacks } },
  };
  chart.update();
}

/** Returns the events within the chart's time axis as marks, each {x, events} with the oldest event first. */
function placeMarks({ scales: { x: axis } }, events = []) {
  const marks = [];
  for (const event of events.filter(({ time_ms: timeMs }) => timeMs >= axis.min && timeMs <= axis.max).reverse()) {
    const x = axis.getPixelForValue(event.time_ms);
    if (x - marks.at(-1)?.x < MARK_SPACING) marks.at(-1).events.push(event);
    else marks.push({ x, events: [event] });
  }
  return marks;
}

const markView = ({ x, events }, { bottom }) => html`
  <span key=${events[0].id} class="event-mark ${TONES.find(tone => events.some(event => eventTone(event) === tone))}" data-mark=${events[0].id}
        style=${{ left: `${x}px`, height: `${bottom}px` }} tabindex="0" role="img"
        aria-label="${events[0].message}${events.length > 1 && `, and ${events.length - 1} more`}"><span class="symbol"/></span>`;

const markDetails = mark => mark && html`
  ${mark.events.slice(0, MARK_EVENTS_SHOWN).map(event => html`
    <p class="event">${eventSymbol(event)}<span><span class="muted">${eventTime(event)}</span> ${sentence(event.message)}</span></p>`)}
  ${mark.events.length > MARK_EVENTS_SHOWN && html`<span class="muted">And ${mark.events.length - MARK_EVENTS_SHOWN} more</span>`}`;

/**
 * A chart of `samples` with a `title`. `series` is {member of a sample: label}, `format` formats a value, and `spanMs` is the width of
 * the time axis. An absent value is unknown, and interrupts the line. With `sparse`, it only means that nothing was measured.
 * `events` are the cluster's events to mark, newest first.
 */
export const TimeChart = component(props => {
  let chart;
  const start = canvas => plot(chart = new Chart(canvas, { type: 'line', plugins: [{ id: 'marks', resize: redraw }] }), props);
  const tip = tooltip('[data-mark]');
  watch(() => [props.samples, props.spanMs, theme.name], () => chart && plot(chart, props));
  onRemove(() => chart?.destroy());
  const marks = () => (chart?.scales.x ? placeMarks(chart, props.events) : []);
  return () => html`
    <figure class="card chart">
      <figcaption>
        <h3>${props.title}</h3>
        ${Object.entries(props.series).map(([member, label]) => html`
          <span class="legend">${label} <b>${props.format(props.samples.at(-1)?.[member])}</b></span>`)}
      </figcaption>
      <div ${tip.listeners}>
        <canvas ref=${start} role="img" aria-label="${props.title} over time"/>
        ${marks().map(mark => markView(mark, chart.chartArea))}
      </div>
      ${tip.view(({ dataset }) => markDetails(marks().find(({ events }) => events[0].id === dataset.mark)))}
    </figure>`;
});
