// Continues on another node when the one that serves the page is lost (docs/decisions/0062-http-clients-keep-the-state.md).
import { session } from '../core/api.js';
import { resource } from '../core/resource.js';
import { chosenTheme, chooseTheme } from '../core/theme.js';
import { component, html, onRemove, redraw, watch } from '../core/view.js';
import { LocalNodes } from './local.js';

const ENDPOINTS_MS = 5000;
const RETRY_MS = 2000; // Also the time for which a node must be silent, so that one failed request moves nothing.
const LOAD_MS = 10000; // The next node may freeze before it has sent the page.
const NOTE_MS = 15000;

// The parameter `moved` tells the next page why it was loaded. Its value is the chosen theme, which each origin stores separately.
const arrival = new URLSearchParams(location.search).get('moved');
let hasMoved = arrival !== null;
if (hasMoved) {
  history.replaceState(null, '', location.pathname + location.hash);
  if (arrival === 'light' || arrival === 'dark') chooseTheme(arrival);
  setTimeout(() => { hasMoved = false; redraw(); }, NOTE_MS);
}

export const movedNote = () => hasMoved && html`
  <p class="note" role="status">The node that served this page stopped responding, so the page has moved to ${location.host}.</p>`;

// The address holds the state of searches and selections. Any other input would be lost.
const typedFields = new Set();
addEventListener('input', ({ target }) => {
  for (const field of typedFields) if (!field.isConnected) typedFields.delete(field);
  if (target.matches('textarea, input:not([type=search], [type=checkbox], [type=radio])')) typedFields.add(target);
});
const hasUnsavedInput = () => Boolean(document.querySelector('dialog[open]')) || [...typedFields].some(field => field.isConnected && field.value);

/** Resolves to the first of the nodes that this browser can reach and that belong to this cluster, or to null. */
const findReachable = (frame, urls, foundingId) => new Promise(resolve => {
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = ({ data }) => resolve(urls.includes(data) ? data : null);
  setTimeout(() => resolve(null), 2 * RETRY_MS);
  frame.contentWindow.postMessage({ urls, foundingId }, '*', [port2]); // A sandboxed frame has no origin that could be named.
});

/**
 * Shows a note while `isLost`, which means that the page's requests get no response, and then looks for another node.
 * On a local cluster it also shows the nodes' buttons then, and while no node can check the login (`isUnverified`).
 */
export const Failover = component(props => {
  const endpoints = resource(() => !session.isLocal && 'endpoints', { everyMs: ENDPOINTS_MS });
  // `others` stays empty behind a proxy or a load balancer, whose address is not that of a node.
  let isOnNode = false, others = [], foundingId, reachable = null, frame, timer;

  watch(() => [endpoints.data], data => {
    const urls = (data?.urls ?? []).filter(url => URL.canParse(url)).map(url => new URL(url));
    isOnNode ||= location.pathname === '/' && urls.some(url => url.origin === location.origin);
    // A node that is cut off lists only itself, so earlier addresses remain. The scheme never changes.
    const found = urls.filter(url => isOnNode && url.origin !== location.origin && url.protocol === location.protocol).map(url => url.origin);
    foundingId = data?.founding_id ?? foundingId;
    others = data?.ready ? found : [...new Set([...found, ...others])];
  });

  async function tryToMove() {
    const ownTimer = timer, found = frame?.isConnected ? await findReachable(frame, others, foundingId) : null;
    if (timer !== ownTimer) return;
    reachable = found;
    const moves = reachable && !hasUnsavedInput();
    if (moves) location.replace(`${reachable}/?moved=${chosenTheme() ?? ''}${location.hash}`);
    timer = setTimeout(tryToMove, moves ? LOAD_MS : RETRY_MS);
    redraw();
  }

  function restart(isLost) {
    clearTimeout(timer);
    reachable = null;
    timer = isLost && setTimeout(tryToMove, RETRY_MS);
  }
  watch(() => [props.isLost], restart);
  onRemove(() => restart(false));

  function outlook() {
    if (reachable && hasUnsavedInput())
      return html`It moves to <a href="${reachable}/${location.hash}" target="_blank" rel="noopener">${new URL(reachable).host}</a> when you have closed or cleared your form.`;
    return others.length > 0 ? 'The console keeps trying, and moves to another node as soon as it reaches one.' : 'The console keeps trying.';
  }

  // The frame must be loaded while the node still responds.
  return () => html`
    ${others.length > 0 && html`<iframe hidden title="Probe" sandbox="allow-scripts" src="console/probe.html" ref=${node => { frame = node; }}/>`}
    ${props.isLost && html`
      <p class="note bad" role="alert">
        ${session.isLocal ? 'No node of the local cluster responds' : 'The node that serves this console does not respond'}, so this page is out of date. ${outlook()}
      </p>`}
    ${session.isLocal && (props.isLost || props.isUnverified) && LocalNodes()}`;
});
