// The client of the HTTP API (docs/reference/http-api.md), and the user's session.
import { redraw } from './view.js';

const RETURN_KEY = 'flotilla.return'; // The page to show after a single sign-on.
const TIMEOUT_MS = 30000; // Longer than any of the node's own timeouts.

// A node without a majority accepts no cookie. After a login there, this page sends the credential itself.
let outageAuthorization;

export const session = {
  needsLogin: false,
  user: null, // The user of the last session that this page has had, even if that has ended.
  offersSingleSignOn: false,
  error: null, // The failure of a login or a logout.
  isLocal: false, // True if `flotilla local console` serves the page.
  changes: 0, // Counts the requests that may have changed something. Resources reload when it rises.
};

/** A failed request. `status` is 0 if there was no response, and `code` is that of the problem details. */
export class ApiError extends Error {
  constructor(status, code, message) {
    super(message);
    Object.assign(this, { status, code });
  }
}

export const isTemporary = error => [0, 429, 502, 503, 504].includes(error?.status);

/** A template tag that percent-encodes the values: path`topics/${name}`. */
export const path = (parts, ...values) => String.raw(parts, ...values.map(encodeURIComponent));

/** Returns a copy of `object` without its empty members. */
export const compact = object =>
  Object.fromEntries(Object.entries(object).filter(([, value]) => (value ?? '') !== ''));

/** Appends the parameters that are not empty. */
export function withQuery(base, parameters = {}) {
  const query = Object.entries(compact(parameters)).map(([name, value]) => path`${name}=${value}`).join('&');
  return query ? `${base}?${query}` : base;
}

async function exchange(method, url, { body, signal, read, lastEventId, timeoutMs = TIMEOUT_MS, authorization }) {
  if (!url.startsWith('/auth/')) authorization ??= outageAuthorization;
  // X-Requested-With keeps the browser from opening its own login dialog, and shows the node that the request is not forged.
  const headers = compact({ 'X-Requested-With': 'console', 'Content-Type': body && 'application/json', authorization });
  if (lastEventId) headers['Last-Event-ID'] = lastEventId;
  const signals = [AbortSignal.timeout(timeoutMs), signal].filter(Boolean);
  try {
    const response = await fetch(url.startsWith('/') ? `.${url}` : `v1/${url}`, {
      method, headers, body: body && JSON.stringify(body), cache: 'no-store', signal: AbortSignal.any(signals),
    });
    return { response, text: await (read && response.ok ? read(response) : response.text()) };
  } catch {
    const advice = method === 'GET' ? '' : ' The request may have taken effect; check before you repeat it.';
    throw new ApiError(0, 'unreachable', `The node does not respond.${advice}`);
  }
}

/**
 * Sends a request to a URL below /v1/, or with a leading slash to another path of the node. Returns the result, or null if there is
 * none. Throws an ApiError. The option `read(response)` consumes a successful response instead, as for a stream.
 */
export async function request(method, url, options = {}) {
  // A browser resolves these segments even if they are encoded, so the request would address another object.
  if (/\/\.\.?(\/|$)/.test(url.split('?')[0]))
    throw new ApiError(400, 'invalid_argument', 'A browser cannot address the names . and ..; use the flotilla command.');
  const { response, text } = await exchange(method, url, options);
  const result = /json/.test(response.headers.get('Content-Type')) && text ? JSON.parse(text) : null;
  session.isLocal = response.headers.has('Flotilla-Local');
  if (response.ok) return result;
  if (result?.code === 'unreachable') throw new ApiError(0, result.code, result.detail);
  if (response.status === 401) {
    outageAuthorization = undefined;
    if (!session.needsLogin) refreshSession();
    session.needsLogin = true;
    redraw();
  }
  throw new ApiError(response.status, result?.code, result?.detail ?? result?.message ?? `HTTP ${response.status}: ${text.slice(0, 200)}`);
}

export function reloadResources() {
  session.changes++;
  redraw();
}

/** Sends a request that changes something, and then reloads the page's resources. */
export const change = (method, url, body) => request(method, url, { body }).finally(reloadResources);

// ---- The session (docs/reference/authentication.md#console-sessions). Its cookie is out of the reach of scripts. ----

const otherTabs = new BroadcastChannel('flotilla.session');
const ownAddress = () => location.origin + location.pathname;

function adoptSession(user) {
  // The page still holds what the former user has seen or typed, such as an open form.
  if (session.user && session.user !== user) return location.reload();
  Object.assign(session, { needsLogin: false, user });
}

/** Asks whether the browser has a session, which another tab may have started. */
export async function refreshSession() {
  const result = await request('GET', '/auth/session').catch(() => null);
  if (!result) return;
  session.offersSingleSignOn = result.oidc;
  if (result.user) {
    outageAuthorization = undefined;
    adoptSession(result.user);
  } else if (outageAuthorization) setTimeout(refreshSession, TIMEOUT_MS);
  redraw();
}
otherTabs.onmessage = () => {
  session.error = null;
  refreshSession();
};

async function startSession(url, options) {
  const { user } = await request('POST', url, options);
  const check = await request('GET', '/auth/session').catch(() => null);
  outageAuthorization = check?.user ? undefined : options.authorization;
  session.error = null;
  if (outageAuthorization) setTimeout(refreshSession, TIMEOUT_MS);
  otherTabs.postMessage('login');
  adoptSession(user);
}

export const basicAuthorization = (user, password) => `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;

/** Exchanges a token, or a user and a password, for the cookie. */
export const logIn = ({ user, password, token }) =>
  startSession('/auth/session', { authorization: token ? `Bearer ${token}` : basicAuthorization(user, password) });

/** Leaves for the identity provider, which returns to this page with a code. */
export async function beginSingleSignOn() {
  const { url } = await request('POST', '/auth/oidc/begin', { body: { redirect_uri: ownAddress() } });
  sessionStorage.setItem(RETURN_KEY, location.hash);
  location.assign(url);
}

async function finishSingleSignOn(query) {
  const hash = sessionStorage.getItem(RETURN_KEY);
  sessionStorage.removeItem(RETURN_KEY);
  history.replaceState(null, '', ownAddress() + (hash ?? ''));
  dispatchEvent(new HashChangeEvent('hashchange'));
  // Anybody can send a link with these parameters.
  if (hash === null) return;
  if (!query.has('code')) throw new ApiError(401, 'authentication_failed', `The identity provider has not logged you in: ${query.get('error')}.`);
  await startSession('/auth/oidc/finish', { body: { code: query.get('code'), state: query.get('state'), redirect_uri: ownAddress() } });
}

/** Runs before the first page. */
export async function resumeSession() {
  const query = new URLSearchParams(location.search);
  if (query.has('code') || query.has('error'))
    await finishSingleSignOn(query).catch(error => Object.assign(session, { error, needsLogin: true }));
  refreshSession();
}

export async function logOut() {
  outageAuthorization = undefined;
  try {
    await request('DELETE', '/auth/session');
    location.reload();
  } catch (error) {
    session.error = error;
    redraw();
  }
}
