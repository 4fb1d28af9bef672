// Reads a stream of server-sent events. An EventSource could neither show the reason for a rejection nor resume after a pause.
import { ApiError, isTemporary, request } from './api.js';

const RETRY_MS = 1000;

/** Calls `onEvent` with the fields of each event. */
async function readEvents(response, onEvent) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = '', chunk; !(chunk = await reader.read()).done;) {
    const events = (rest + chunk.value).split('\n\n');
    rest = events.pop();
    for (const event of events) onEvent(Object.fromEntries(event.split('\n').map(line => line.match(/^(\w*):? ?(.*)$/s).slice(1))));
  }
}

/**
 * Follows `url` until `signal` aborts or an error is permanent. It resumes after `position.id`, which it updates. `onData(name, value)`
 * gets each event, whose name is undefined for a message. `onStatus` gets each error, and null when the node responds.
 */
export async function follow(url, position, { signal, onData, onStatus }) {
  while (!signal.aborted) {
    let problem, hasResponded = false;
    const onEvent = ({ id, event, data }) => {
      const value = data && JSON.parse(data);
      position.id = id ?? position.id;
      if (event === 'problem') problem = new ApiError(value.status, value.code, value.detail);
      else if (value) onData(event, value);
      if (!hasResponded && !problem) onStatus(null);
      hasResponded = true;
    };
    // The request's timeout ends each connection. That detects a frozen node, and keeps hidden tabs from using up the browser's connections.
    if (!document.hidden)
      await request('GET', url, { signal, lastEventId: position.id, read: response => readEvents(response, onEvent) })
        .catch(error => { if (!hasResponded) problem = error; });
    if (signal.aborted) return;
    if (problem) onStatus(problem);
    if (problem && !isTemporary(problem)) return;
    if (problem || !hasResponded) await new Promise(resolve => setTimeout(resolve, RETRY_MS));
  }
}
