// Keeps a keyboard user's place. A browser drops the focus when its element is disabled or removed, as saving often does.

// The element that last had the focus, and then its ancestors.
const paths = { page: [], dialog: [] };
const layer = () => (document.querySelector('dialog[open]') ? 'dialog' : 'page');

addEventListener('focusin', event => { paths[layer()] = event.composedPath(); });
addEventListener('pointerdown', () => { paths[layer()] = []; });

/** Returns a dropped focus to its element, or else to the nearest ancestor that remains. The key Tab continues from there. */
export function restoreFocus() {
  const target = paths[layer()].find(node => node.isConnected);
  if (!target || document.activeElement !== document.body || !document.hasFocus()) return;
  if (target.tabIndex < 0) target.tabIndex = -1;
  target.focus({ preventScroll: true });
}
