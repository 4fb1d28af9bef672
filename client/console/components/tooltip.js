// A tooltip for the small things of a picture, which shows on hover and on focus.
import { html } from '../core/view.js';

const WIDTH = 300, MARGIN = 8; // In pixels.

let hideCurrent; // The pointer and the focus can be in different pictures, and only the later one has a tooltip.

/**
 * In a setup function: returns {listeners, view} for the descendants of an element that match `selector`. Put `listeners` among that
 * element's attributes. `view(content)` shows `content(descendant)`, and `onChange` gets the descendant, or null.
 */
export function tooltip(selector, onChange) {
  let target = null;
  const choose = element => {
    if (element) {
      hideCurrent?.();
      hideCurrent = leave;
    }
    target = element;
    onChange?.(element);
  };
  const enter = event => choose(event.target.closest(selector)), leave = () => choose(null);

  function view(content) {
    const shown = target?.isConnected && content(target);
    if (!shown) return null;
    const { left, right, top, bottom } = target.getBoundingClientRect(), { clientWidth, clientHeight } = document.documentElement;
    const x = Math.max(MARGIN, Math.min((left + right - WIDTH) / 2, clientWidth - WIDTH - MARGIN));
    const y = top > clientHeight / 2 ? { bottom: `${clientHeight - top + MARGIN}px` } : { top: `${bottom + MARGIN}px` };
    return html`<div class="tooltip" role="tooltip" style=${{ left: `${x}px`, width: `${WIDTH}px`, ...y }}>${shown}</div>`;
  }

  const onkeyup = event => event.key === 'Escape' && leave();
  const focusListeners = element => {
    // Elements have no properties for these two events.
    element.addEventListener('focusin', event => element.onpointerover(event));
    element.addEventListener('focusout', event => element.onpointerleave(event));
  };
  return { listeners: { onpointerover: enter, onpointerleave: leave, onkeyup, ref: focusListeners }, view };
}
