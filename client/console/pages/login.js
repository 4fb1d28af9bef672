// The login of a secure cluster.
import { movedNote } from '../components/failover.js';
import { errorNote } from '../components/widgets.js';
import { beginSingleSignOn, logIn, session } from '../core/api.js';
import { bind, component, html } from '../core/view.js';

export const Login = component(() => {
  const form = { user: '', password: '', token: '' };
  let usesToken = false, busy = false;

  async function attempt(login) {
    busy = true;
    await login.catch(error => { session.error = error; });
    busy = false;
  }

  function submit(event) {
    event.preventDefault();
    return attempt(logIn(usesToken ? { token: form.token.trim() } : { user: form.user, password: form.password }));
  }

  return () => html`
    <main class="login" ref=${node => node.querySelector('input').focus()}>
      <form class="card stack" onsubmit=${submit}>
        <h1 class="brand"><img src="console/icon.svg" alt="">Log in to Flotilla</h1>
        ${movedNote()}
        ${session.user && html`<p class="note warn">Your login is no longer valid. It has expired or was logged out, or your password has changed.</p>`}
        ${session.offersSingleSignOn && html`
          <button type="button" class="primary" disabled=${busy} onclick=${() => attempt(beginSingleSignOn())}>Log in with single sign-on</button>`}
        ${usesToken ? html`<label class="field">OAuth token<input type="password" ${bind(form, 'token')} required autocomplete="off"></label>` : html`
          <label class="field">User<input ${bind(form, 'user')} required autocomplete="username" autocapitalize="none"></label>
          <label class="field">Password<input type="password" ${bind(form, 'password')} required autocomplete="current-password"></label>`}
        ${errorNote(session.error)}
        <button class=${!session.offersSingleSignOn && 'primary'} disabled=${busy}>Log in</button>
        <button type="button" onclick=${() => { usesToken = !usesToken; }}>${usesToken ? 'Use a password' : 'Use a token'}</button>
      </form>
    </main>`;
});
