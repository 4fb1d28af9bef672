// Users, ACLs, quotas, and the routes that they have stopped.
import { ask } from '../components/dialog.js';
import { ROUTE_COLUMNS, routeCells, routeName } from '../components/routes.js';
import { dataTable, emptyState, pageHeader, pageTabs, whenLoaded } from '../components/widgets.js';
import { change, path, request, withQuery } from '../core/api.js';
import { bytes } from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, manualLink, page, route } from '../core/route.js';
import { component, html } from '../core/view.js';

const RESOURCES = ['topic', 'queue', 'exchange', 'subject', 'schema', 'group', 'transactional-id', 'cluster'];
const OPERATIONS = ['read', 'write', 'describe', 'create', 'delete', 'alter', 'describe-configs', 'alter-configs', 'idempotent-write', 'monitor', 'operate', 'all'];
const PASSWORD = { name: 'password', label: 'Password', type: 'password', required: true };

const memberPattern = scope => scope.startsWith('@') ? `NAME@${scope.slice(1, -1).replaceAll('%2F', '/').replaceAll('%25', '%') || '/'}` : `${scope}NAME`;
const isNamed = ({ resource }) => resource !== 'cluster';

const createUser = () => ask({
  title: 'Create a user', action: 'Create', text: 'A new user has only the rights that rules grant.',
  fields: [{ name: 'name', label: 'Name', required: true }, PASSWORD],
  submit: user => change('POST', 'users', user).then(() => `Created ${user.name}.`),
});

const setPassword = ({ name }) => ask({
  title: `Change the password of ${name}`, action: 'Save', fields: [PASSWORD],
  submit: body => change('PUT', path`users/${name}/password`, body).then(() => 'Changed the password.'),
});

async function nameStoppedRoutes(name) {
  const { routes: { items, omitted } } = await request('DELETE', withQuery(path`users/${name}`, { dry_run: true }));
  const names = [...items.map(routeName), ...(omitted ? ['routes that you may not describe'] : [])];
  return names.length ? [`This stops ${names.join(', ')}. Their messages wait until another user adopts them.`] : [];
}

const deleteUser = ({ name }) => ask({
  title: `Delete the user ${name}?`, action: 'Delete', danger: true, text: 'Clients can no longer log in with this user’s password.',
  warn: () => nameStoppedRoutes(name),
  submit: () => change('DELETE', path`users/${name}`).then(() => `Deleted ${name}.`),
});

const limitStorage = () => ask({
  title: 'Limit a user’s disk space', action: 'Save', text: 'The limit covers all replicas of the topics and queues that the user owns.',
  fields: [{ name: 'user', label: 'User', required: true }, { name: 'mib', label: 'MiB', type: 'number', required: true, hint: '0 removes the limit.' }],
  submit: ({ user, mib }) => change('PATCH', 'quotas', { user, storage_bytes: mib * 2 ** 20 }).then(() => 'Changed the quota.'),
});

// `principal` makes the rule's principal from the value of `holder`, the optional first field.
const askForRule = (title, holder, principal) => ask({
  title, action: 'Add',
  fields: [
    ...(holder ? [{ name: 'holder', required: true, ...holder }] : []),
    { name: 'permission', label: 'Permission', options: ['allow', 'deny'] },
    { name: 'operation', label: 'Operation', options: OPERATIONS },
    { name: 'resource', label: 'Resource', options: RESOURCES },
    { name: 'name', label: 'Name', required: true, when: isNamed, hint: '* means all. Outside the default virtual host, write @VHOST/NAME.' },
    { name: 'pattern', label: 'Match', options: { literal: 'This name', prefixed: 'Every name with this prefix' }, when: isNamed },
    { name: 'host', label: 'Only from this IP address' },
  ],
  submit: ({ holder: name, ...rule }) => change('POST', 'acls', { rules: [{ principal: principal(name), ...rule }] }).then(() => 'Added the rule.'),
});

const addRule = () => askForRule('Add a rule', { label: 'User', hint: '* means every user. To deny something to a whole team, write Scope:PREFIX.' }, user => `User:${user}`);
const createRole = () => askForRule('Create a role with its first rule', { label: 'Role' }, role => `Role:${role}`);
const extendRole = role => askForRule(`Add a rule to ${role}`, null, () => `Role:${role}`);

const assignRole = role => ask({
  title: `Assign the role ${role}`, action: 'Assign',
  fields: [{ name: 'user', label: 'User', required: true, hint: 'It may have a password, a certificate or a token. * means every user.' }],
  submit: ({ user }) => change('PUT', path`roles/${role}/users/${user}`).then(() => `Assigned ${role} to ${user}.`),
});

const unassignRole = (role, user) => ask({
  title: `Take the role ${role} from ${user}?`, action: 'Unassign', danger: true,
  submit: () => change('DELETE', path`roles/${role}/users/${user}`).then(() => `Took ${role} from ${user}.`),
});

const deleteRole = role => ask({
  title: `Delete the role ${role}?`, action: 'Delete', danger: true, text: 'Its rules no longer apply to any user or token.',
  submit: () => change('DELETE', path`roles/${role}`).then(() => `Deleted ${role}.`),
});

const delegate = () => ask({
  title: 'Delegate a prefix or a virtual host', action: 'Delegate',
  text: 'The delegate gets all rights in it, and manages the users and roles whose names have the prefix, or end in @VHOST.',
  fields: [
    { name: 'type', label: 'To a', options: ['User', 'Role'] },
    { name: 'holder', label: 'Name', required: true },
    { name: 'name', label: 'Scope', required: true, hint: 'A prefix such as shop., or @VHOST/ for a virtual host.' },
  ],
  submit: ({ type, holder, name }) => {
    const resources = name.startsWith('@') ? ['queue', 'exchange']
      : RESOURCES.filter(resource => isNamed({ resource }) && (resource !== 'topic' || /^[\w.-]+$/.test(name)));
    const rules = [{ resource: 'scope', operation: 'alter' }, ...resources.map(resource => ({ resource, operation: 'all', pattern: 'prefixed' }))];
    return change('POST', 'acls', { rules: rules.map(rule => ({ ...rule, name, principal: `${type}:${holder}` })) }).then(() => `Delegated ${name}.`);
  },
});

const deleteRule = rule => ask({
  title: 'Delete this rule?', action: 'Delete', danger: true,
  text: `${rule.principal}: ${rule.permission} ${rule.operation} on ${rule.resource} ${rule.name}`,
  submit: () => change('POST', 'acls/revoke', rule).then(() => 'Deleted the rule.'),
});

const USERS = {
  url: 'users', action: 'Create user', act: createUser, columns: 'Name, Roles, Rights, Actions',
  empty: ['No users', 'Clients with certificates or tokens need no entry here.'],
  cells: row => html`
    <td class="name">${row.name}</td>
    <td>${row.roles.join(', ')}</td>
    <td>${row.super_user ? html`<span class="badge info">super user</span>`
      : html`<a href=${link('access', '', { tab: 'acls', principal: `User:${row.name}` })}>Show rules</a>`}</td>
    <td class="number">
      <button onclick=${() => setPassword(row)}>Change password</button>
      <button class="danger" onclick=${() => deleteUser(row)}>Delete</button>
    </td>`,
};

const ROLES = {
  url: 'roles', action: 'Create role', act: createRole, columns: 'Name, Users, #Rules, Actions', empty: ['No roles', ''],
  cells: row => html`
    <td class="name"><a href=${link('access', row.name)}>${row.name}</a> ${row.builtin && html`<span class="badge">built in</span>`}</td>
    <td class="long">${row.users.join(', ')} ${row.user_count > row.users.length && `and ${row.user_count - row.users.length} more`}</td>
    <td class="number">${row.rule_count}</td>
    <td class="number">
      ${!row.builtin && html`<button class="danger" onclick=${() => deleteRole(row.name)}>Delete</button>`}
      <button onclick=${() => assignRole(row.name)}>Assign</button>
    </td>`,
};

const RULES = {
  url: 'acls', action: 'Add rule', act: addRule, columns: 'Principal, Permission, Operation, Resource, Name, Host, Actions',
  empty: ['No rules', 'Without a rule, only super users have rights.'],
  cells: row => html`
    <td class="name">${row.principal}</td>
    <td><span class="badge ${row.permission === 'deny' && 'info'}">${row.permission}</span></td>
    <td>${row.operation}</td>
    <td>${row.resource}</td>
    <td class="long">${row.name} ${row.pattern === 'prefixed' && html`<span class="badge">prefix</span>`}</td>
    <td>${row.host}</td>
    <td class="number">${!row.builtin && html`<button class="danger" onclick=${() => deleteRule(row)}>Delete</button>`}</td>`,
};

const QUOTAS = {
  url: 'quotas', action: 'Limit disk space', act: limitStorage, columns: 'User, Client id, #Produce, #Fetch, #Stored, #Storage limit',
  empty: ['No quotas', 'No user’s throughput or disk space is limited.'],
  cells: row => html`
    <td class="name">${row.default_user ? '(default)' : row.user}</td>
    <td>${row.default_client_id ? '(default)' : row.client_id}</td>
    ${[row.produce_bytes_per_s, row.fetch_bytes_per_s].map(rate => html`<td class="number" data-value=${rate || NaN}>${rate > 0 && `${bytes(rate)}/s`}</td>`)}
    ${[row.storage_used_bytes, row.storage_bytes].map(size => html`<td class="number" data-value=${row.storage_bytes > 0 ? size : NaN}>${row.storage_bytes > 0 && bytes(size)}</td>`)}`,
};

const STOPPED = {
  url: 'routes', query: { state: 'stopped' }, columns: ROUTE_COLUMNS, cells: routeCells,
  empty: ['No stopped routes', 'A webhook or a subscription stops when its owner is deleted, or loses the right to its source.'],
};

export const Access = component(() => {
  const tab = () => [ROLES, RULES, QUOTAS, STOPPED].find(({ url }) => url === route.query.tab) ?? USERS;
  const list = resource(() => withQuery(tab().url, { ...page(), ...tab().query, principal: route.query.principal }), { everyMs: 5000 });
  const login = resource(() => 'whoami', { everyMs: 5000 });
  return () => {
    const { action, act, columns, cells, empty } = tab();
    return html`
      ${pageHeader({ title: 'Access' }, list.data && html`
        ${tab() === RULES && !login.data?.scopes && html`<button onclick=${delegate}>Delegate</button>`}
        ${act && html`<button class="primary" onclick=${act}>${action}</button>`}`)}
      ${list.error?.code === 'security_disabled' ? emptyState('Access control is off', html`
        Every client that reaches this cluster may do anything.
        <a href=${manualLink('how-to/secure-a-cluster.md')}>Secure it</a>, or try a secure local cluster.`, 'flotilla local start --secure') : html`
        ${pageTabs({ '': 'Users', roles: 'Roles', acls: 'ACLs', quotas: 'Quotas', routes: 'Stopped routes' })}
        ${login.data?.scopes && html`<p class="muted">You manage the users and roles named ${login.data.scopes.map(memberPattern).join(', ')}.</p>`}
        ${route.query.principal && html`<p class="muted">Only the rules that name ${route.query.principal} are shown.</p>`}
        ${whenLoaded(list, ({ items, total }) => dataTable({ columns, rows: items, total, cells, empty: emptyState(...empty) }))}`}`;
  };
});

export const Role = component(({ name }) => {
  const role = resource(() => path`roles/${name}`, { everyMs: 5000 });
  const userCells = ({ user }) => html`
    <td class="name">${user}</td>
    <td class="number"><button class="danger" onclick=${() => unassignRole(name, user)}>Unassign</button></td>`;
  return () => html`
    ${pageHeader({ title: `Role ${name}`, parent: 'Access' }, role.data && html`
      ${!role.data.builtin && html`<button onclick=${() => extendRole(name)}>Add rule</button>`}
      <button class="primary" onclick=${() => assignRole(name)}>Assign</button>`)}
    ${whenLoaded(role, ({ builtin, rules, users }) => html`
      ${dataTable({ columns: 'User, Actions', rows: users.map(user => ({ user })), cells: userCells, empty: emptyState('No users', 'Tokens may still name this role.') })}
      ${dataTable({ columns: RULES.columns, rows: builtin ? rules.map(rule => ({ ...rule, builtin })) : rules, cells: RULES.cells, empty: emptyState('No rules', 'This role has no effect.') })}`)}`;
});
