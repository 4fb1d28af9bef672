// Users, ACLs and quotas.
import { ask } from '../components/dialog.js';
import { change, path, withQuery } from '../core/api.js';
import { page, route } from '../core/route.js';

const RESOURCES = ['topic', 'queue', 'exchange', 'subject', 'schema', 'group', 'transactional-id', 'cluster'];
const OPERATIONS = ['read', 'write', 'describe', 'create', 'delete', 'alter', 'describe-configs', 'alter-configs', 'idempotent-write', 'all'];
const PASSWORD = { name: 'password', label: 'Password', type: 'password', required: true };

const isNamed = ({ resource }) => resource !== 'cluster';

export const Access = {
  resources: { list: { everyMs: 5000, url() { return withQuery(this.showsRules ? 'acls' : this.showsQuotas ? 'quotas' : 'users', { ...page(), principal: route.query.principal }); } } },
  computed: {
    showsRules: () => route.query.tab === 'acls',
    showsQuotas: () => route.query.tab === 'quotas',
    isOpen() { return this.list.error?.code === 'security_disabled'; },
  },
  methods: {
    createUser: () => ask({
      title: 'Create a user', action: 'Create', text: 'A new user has only the rights that rules grant.',
      fields: [{ name: 'name', label: 'Name', required: true }, PASSWORD],
      submit: user => change('POST', 'users', user).then(() => `Created ${user.name}.`),
    }),
    setPassword: ({ name }) => ask({
      title: `Change the password of ${name}`, action: 'Save', fields: [PASSWORD],
      submit: body => change('PUT', path`users/${name}/password`, body).then(() => 'Changed the password.'),
    }),
    deleteUser: ({ name }) => ask({
      title: `Delete the user ${name}?`, action: 'Delete', danger: true, text: 'Clients can no longer log in with this user’s password.',
      submit: () => change('DELETE', path`users/${name}`).then(() => `Deleted ${name}.`),
    }),
    limitStorage: () => ask({
      title: 'Limit a user’s disk space', action: 'Save', text: 'The limit covers all replicas of the topics and queues that the user owns.',
      fields: [{ name: 'user', label: 'User', required: true }, { name: 'mib', label: 'MiB', type: 'number', required: true, hint: '0 removes the limit.' }],
      submit: ({ user, mib }) => change('PATCH', 'quotas', { user, storage_bytes: mib * 2 ** 20 }).then(() => 'Changed the quota.'),
    }),
    addRule: () => ask({
      title: 'Add a rule', action: 'Add',
      fields: [
        { name: 'user', label: 'User', required: true, hint: '* means every user.' },
        { name: 'permission', label: 'Permission', options: ['allow', 'deny'] },
        { name: 'operation', label: 'Operation', options: OPERATIONS },
        { name: 'resource', label: 'Resource', options: RESOURCES },
        { name: 'name', label: 'Name', required: true, when: isNamed, hint: '* means all. Outside the default virtual host, write @VHOST/NAME.' },
        { name: 'pattern', label: 'Match', options: { literal: 'This name', prefixed: 'Every name with this prefix' }, when: isNamed },
        { name: 'host', label: 'Only from this IP address' },
      ],
      submit: ({ user, ...rule }) => change('POST', 'acls', { rules: [{ principal: `User:${user}`, ...rule }] }).then(() => 'Added the rule.'),
    }),
    deleteRule: rule => ask({
      title: 'Delete this rule?', action: 'Delete', danger: true,
      text: `${rule.principal}: ${rule.permission} ${rule.operation} on ${rule.resource} ${rule.name}`,
      submit: () => change('POST', 'acls/revoke', rule).then(() => 'Deleted the rule.'),
    }),
  },
  template: `
    <div class="stack">
      <page-header title="Access">
        <button v-if="list.data && showsQuotas" class="primary" @click="limitStorage">Limit disk space</button>
        <button v-else-if="list.data" class="primary" @click="showsRules ? addRule() : createUser()">{{ showsRules ? 'Add rule' : 'Create user' }}</button>
      </page-header>
      <empty-state v-if="isOpen" title="Access control is off" command="flotilla local start --secure">
        Every client that reaches this cluster may do anything. <a :href="manualLink('how-to/secure-a-cluster.md')">Secure it</a>, or try a secure local cluster.
      </empty-state>
      <template v-else>
        <page-tabs :tabs="{ '': 'Users', acls: 'ACLs', quotas: 'Quotas' }"/>
        <p v-if="route.query.principal" class="muted">Only the rules that name {{ route.query.principal }} are shown.</p>
        <when-loaded :resource="list" v-slot="{ data }">
          <data-table v-if="showsRules" key="rules" columns="Principal, Permission, Operation, Resource, Name, Host, Actions" :rows="data.items" :total="data.total">
            <template #default="{ row }">
              <td class="name">{{ row.principal }}</td>
              <td><span class="badge" :class="row.permission === 'deny' ? 'bad' : 'good'">{{ row.permission }}</span></td>
              <td>{{ row.operation }}</td>
              <td>{{ row.resource }}</td>
              <td class="long">{{ row.name }} <span v-if="row.pattern === 'prefixed'" class="badge">prefix</span></td>
              <td>{{ row.host }}</td>
              <td class="number"><button class="danger" @click="deleteRule(row)">Delete</button></td>
            </template>
            <template #empty><empty-state title="No rules">Without a rule, only super users have rights.</empty-state></template>
          </data-table>
          <data-table v-else-if="showsQuotas" key="quotas" columns="User, Client id, #Produce, #Fetch, #Stored, #Storage limit" :rows="data.items" :total="data.total">
            <template #default="{ row }">
              <td class="name">{{ row.default_user ? '(default)' : row.user }}</td>
              <td>{{ row.default_client_id ? '(default)' : row.client_id }}</td>
              <td v-for="rate in [row.produce_bytes_per_s, row.fetch_bytes_per_s]" class="number">{{ rate ? fmt.bytes(rate) + '/s' : '' }}</td>
              <td v-for="size in [row.storage_used_bytes, row.storage_bytes]" class="number">{{ row.storage_bytes ? fmt.bytes(size) : '' }}</td>
            </template>
            <template #empty><empty-state title="No quotas">No user’s throughput or disk space is limited.</empty-state></template>
          </data-table>
          <data-table v-else key="users" columns="Name, Rights, Actions" :rows="data.items" :total="data.total">
            <template #default="{ row }">
              <td class="name">{{ row.name }}</td>
              <td>
                <span v-if="row.super_user" class="badge info">super user</span>
                <a v-else :href="link('access', '', { tab: 'acls', principal: 'User:' + row.name })">Show rules</a>
              </td>
              <td class="number"><button @click="setPassword(row)">Change password</button> <button class="danger" @click="deleteUser(row)">Delete</button></td>
            </template>
            <template #empty><empty-state title="No users">Clients with certificates or tokens need no entry here.</empty-state></template>
          </data-table>
        </when-loaded>
      </template>
    </div>`,
};
