// What the pictures of partitions share: boxes with cells, a tooltip, arrow keys, and the animation of a cell that changes its box.
//
// A box has the attribute data-box, and a cell has data-cell. Cells of the same partition have the same value there.
import { afterDraw, html, watch } from '../core/view.js';
import { tooltip } from './tooltip.js';

const FLIGHTS_MAX = 150; // With more moves, the cells are only highlighted.
const FLIGHT_MS = 700, HIGHLIGHT_MS = 4000;

/** Returns the class that sizes the cells of a box with so many. */
export const cellSize = count => (count <= 48 ? 'large' : count <= 160 ? 'medium' : count <= 480 ? 'small' : 'tiny');

/** The cells of a box, which are one stop for the Tab key. */
export const cellArea = (label, content) => html`<div class="cell-area" role="group" tabindex="0" aria-label=${label}>${content}</div>`;

function moveFocus(event) {
  const area = event.target.closest('.cell-area');
  if (!area || !event.key.startsWith('Arrow')) return;
  event.preventDefault();
  const cells = [...area.querySelectorAll('[data-cell]')], at = cells.indexOf(event.target);
  const ahead = /Right|Down/.test(event.key) ? cells.slice(at + 1) : cells.slice(0, Math.max(at, 0)).reverse();
  const { offsetTop: top, offsetLeft: left } = event.target;
  const inColumn = at >= 0 && /Up|Down/.test(event.key) && ahead.find(cell => cell.offsetTop !== top && cell.offsetLeft === left);
  (inColumn || ahead[0])?.focus();
}

/** Returns the cells by box and then by partition. */
const indexCells = root => new Map(Array.from(root.querySelectorAll('[data-box]'), box =>
  [box.dataset.box, new Map(Array.from(box.querySelectorAll('[data-cell]'), cell => [cell.dataset.cell, cell]))]));

/** Call it before the moves are drawn. Each is {cell, from, to}. */
function animate(root, moves) {
  const flies = moves.length <= FLIGHTS_MAX && !matchMedia('(prefers-reduced-motion: reduce)').matches;
  const before = flies && indexCells(root);
  const starts = moves.map(({ cell, from }) => flies && before.get(from)?.get(cell)?.getBoundingClientRect());
  afterDraw(() => {
    const after = indexCells(root), cells = moves.map(({ cell, to }) => after.get(to)?.get(cell));
    const ends = cells.map((cell, i) => starts[i] && cell?.getBoundingClientRect());
    const ring = { boxShadow: 'var(--ring)' };
    cells.forEach((cell, i) => {
      // A step costs no frames in between, which matters with hundreds of cells.
      cell?.animate([ring, ring], { id: 'highlight', duration: HIGHLIGHT_MS, easing: 'step-end' });
      if (!ends[i]) return;
      const translate = `${starts[i].x - ends[i].x}px ${starts[i].y - ends[i].y}px`;
      cell.animate([{ translate, zIndex: 1 }, { translate: '0 0', zIndex: 1 }], { id: 'flight', duration: FLIGHT_MS, easing: 'ease-in-out' });
    });
  });
}

/**
 * In a setup function: returns `draw(className, boxes, details)`, where `details(cell)` returns the tooltip of a partition.
 * `holders()` returns a Map from each partition to the box that leads or owns it, or to undefined, and the same Map while nothing changes.
 */
export function board(holders) {
  let root, last = new Map(), related = [];
  const tip = tooltip('[data-cell]', target => {
    related.forEach(cell => cell.removeAttribute('data-related'));
    related = target ? root.querySelectorAll(`[data-cell="${CSS.escape(target.dataset.cell)}"]`) : [];
    related.forEach(cell => cell.setAttribute('data-related', ''));
  });

  watch(() => [holders()], now => {
    const moves = [...now].filter(([cell, to]) => to !== undefined && last.has(cell) && last.get(cell) !== to)
      .map(([cell, to]) => ({ cell, from: last.get(cell), to }));
    // A partition is often without a holder for a moment. It then still moves from its previous one.
    last = new Map(Array.from(now, ([cell, box]) => [cell, box ?? last.get(cell)]));
    if (root && moves.length) animate(root, moves);
  });

  const ref = element => tip.listeners.ref(root = element);
  return (className, boxes, details) => html`
    <div class="board ${className}" ${{ ...tip.listeners, ref }} onkeydown=${moveFocus}>${boxes}</div>
    ${tip.view(target => details(target.dataset.cell))}`;
}

/** Explains the cells. `entries` is {class of a cell: meaning}. */
export const cellLegend = entries => html`
  <ul class="cell-legend" aria-label="Legend">
    ${Object.entries(entries).map(([state, meaning]) => html`<li><span class="cell ${state}"/>${meaning}</li>`)}
  </ul>`;
