// The buttons that kill, freeze and restart the nodes of a local cluster. `flotilla local console` serves their routes, and no node does.
import { basicAuthorization, reloadResources, request, session } from '../core/api.js';
import { component, html, onRemove, redraw } from '../core/view.js';
import { ask, notify } from './dialog.js';
import { dataTable } from './widgets.js';

const POLL_MS = 1000;
const LABELS = { kill: 'Kill', pause: 'Freeze', resume: 'Resume', restart: 'Restart' };
const HINTS = { kill: 'SIGKILL, like a crash', pause: 'SIGSTOP, like a stalled machine', resume: 'SIGCONT', restart: 'Stops the node if it runs, and starts it' };
const ALLOWED = { running: ['kill', 'pause', 'restart'], paused: ['kill', 'resume', 'restart'], down: ['restart'], restarting: ['kill'] };

// All controls of a page share one list of {id, state}, and one poll.
let nodes = [], users = 0, timer, latest = 0;

async function load(method, url, options) {
  const sequence = ++latest, { items } = await request(method, url, options);
  if (sequence === latest) nodes = items;
  redraw();
}

function poll() {
  if (session.isLocal && !document.hidden) load('GET', '/local/nodes', { timeoutMs: 3 * POLL_MS }).catch(() => {});
}

/** In a setup function: keeps `nodes` up to date while the component exists. */
function useNodes() {
  if (users++ === 0) {
    timer = setInterval(poll, POLL_MS);
    poll();
  }
  onRemove(() => { if (--users === 0) clearInterval(timer); });
}

async function act(id, action) {
  const send = authorization => load('POST', `/local/nodes/${id}/${action}`, { authorization }).then(reloadResources);
  await send().catch(error => (error.code !== 'password_required' ? notify(`${LABELS[action]} failed: ${error.message}.`) : ask({
    title: `${LABELS[action]} node ${id}?`, action: LABELS[action], text: 'No node can check your login now.',
    fields: [{ name: 'password', label: 'Password of admin', type: 'password', required: true, hint: 'It is in security/admin/password in the directory of the cluster.' }],
    submit: ({ password }) => send(basicAuthorization('admin', password)),
  })));
}

/** The buttons of one node, or nothing unless the flotilla command serves the page and manages that node. */
export const NodeControls = component(props => {
  useNodes();
  return () => {
    const state = nodes.find(node => node.id === props.id)?.state;
    // Each button keeps its place, so that a second click cannot hit another action.
    const button = action => html`
      <button class=${action === 'kill' && 'danger'} title=${HINTS[action]} disabled=${!ALLOWED[state].includes(action)}
              onclick=${() => act(props.id, action)}>${LABELS[action]}</button>`;
    return state in ALLOWED && html`
      <span class="node-controls" role="group" aria-label="Process of node ${props.id}">${['kill', state === 'paused' ? 'resume' : 'pause', 'restart'].map(button)}</span>`;
  };
});

/** All nodes with their buttons, for a page that gets no data from the cluster. */
export const LocalNodes = component(() => {
  useNodes();
  return () => dataTable({
    columns: 'Node, Process, Actions', rows: nodes.filter(({ state }) => state in ALLOWED),
    cells: ({ id, state }) => html`<td><b>Node ${id}</b></td><td>${state === 'paused' ? 'frozen' : state}</td><td>${NodeControls({ id })}</td>`,
  });
});
