// The login of a secure cluster.
import { hasCredentials, logIn } from '../core/api.js';

export const Login = {
  data: () => ({ user: '', password: '', token: '', usesToken: false, busy: false, error: null }),
  mounted() { this.$el.querySelector('input').focus(); },
  methods: {
    hasCredentials,
    async submit() {
      this.busy = true;
      await logIn(this.usesToken ? { token: this.token } : { user: this.user, password: this.password }).catch(error => { this.error = error; });
      this.busy = false;
    },
  },
  template: `
    <main class="login">
      <form class="card stack" @submit.prevent="submit">
        <h1 class="brand"><img src="console/icon.svg" alt="">Log in to Flotilla</h1>
        <p v-if="hasCredentials()" class="note warn">Your login is no longer valid. If your password has changed, log in with the new one.</p>
        <label v-if="usesToken" key="token" class="field">OAuth token<input type="password" v-model.trim="token" required autocomplete="off"></label>
        <template v-else>
          <label class="field">User<input v-model="user" required autocomplete="username" autocapitalize="none"></label>
          <label class="field">Password<input type="password" v-model="password" required autocomplete="current-password"></label>
        </template>
        <error-note :error="error"/>
        <button class="primary" :disabled="busy">Log in</button>
        <button type="button" @click="usesToken = !usesToken">{{ usesToken ? 'Use a password' : 'Use a token' }}</button>
      </form>
    </main>`,
};
