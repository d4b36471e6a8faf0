// Who may do what, and which rule says so.
import { ask, connect, live, session } from './api.js';
import { h } from './dom.js';
import { asks, badge, card, copyable, dialog, dim, empty, field, filter, filters, head, loaded, paged, time } from './parts.js';

const VERBS = ['submit', 'serve', 'publish', 'subscribe', 'call', 'monitor', 'see', 'control', 'admin', 'use'];

function showToken({ principal, secret }) {
  dialog({ title: `The token of ${principal}`, text: 'Copy it now. It is not shown again.', fields: copyable(secret) });
  if (session.who?.open) connect();
}

const removal = (verb, title, text, ...where) =>
  asks(verb, { title, text, danger: true, run: () => ask('DELETE', ...where), done: 'Done.' });

function question({ principal, verb = VERBS[0], target }) {
  return card('Test a permission', [
    filters(filter('Principal', 'principal'), filter('Verb', 'verb', { choices: VERBS, value: verb }), filter('Type or queue', 'target')),
    h('div.stack', { role: 'status' }, principal && target ? loaded(live(['acl', 'test'], { principal, verb, target }), answer =>
      h('p', badge(answer.allowed ? 'allowed' : 'denied'), ' ', answer.why, answer.rule && [': ', h('code', answer.rule)]))
      : dim('Name a principal and a type to see which rule decides.')),
  ]);
}

// The claims come as one text with commas. A value can have commas too, as the name of an LDAP group does.
const claimsOf = ({ claims }) => claims ? claims.split(/,(?=[^\s,:=]+:[^\s,=]+=)/).map(claim => h('div', h('code', claim))) : dim('none');

const principals = rows => card('Principals', paged('Principals', rows, p => p.name, [
  ['Principal', p => [h('strong', p.name), ' ', p.disabled && badge('disabled')]], ['Namespaces', p => String(p.vnets) || 'default'],
  ['Claims', claimsOf, 'claims'],
  ['Certificates', p => String(p.certificates) || dim('none')], ['Limits', p => p.limits || dim('the defaults')],
  ['Actions', ({ name }) => [
    asks('New token', { title: `A token for ${name}`, verb: 'Create',
      fields: field('Lifetime', 'lifetime', { hint: 'For example 90d. Leave it empty for no expiry.' }),
      run: values => ask('POST', 'tokens', { principal: name, ...values }), done: showToken }),
    name !== session.who.principal && removal('Remove', `Remove ${name}?`, 'Its tokens are revoked and its sessions are closed.',
      ['principals', name])],
    'actions'],
], empty('Authentication is off', 'Every client that can connect has full access until you create the first principal.')),
  asks('New principal', {
  text: !rows.length && 'The first principal administers all namespaces. From then on your workers and this console need credentials.',
  fields: [field('Name', 'name', { required: true }), rows.length > 0 && [field('Namespaces', 'vnets', { placeholder: 'default' }),
    field('Administrator', 'admin', { choices: ['no', 'yes'] })]], verb: 'Create', done: showToken,
  run: ({ name, vnets = '*', admin }) => ask('POST', ['principals', name], { vnets, admin: admin !== 'no', with_token: true }),
}));

const NO_EFFECT = 'Authentication is off, so rules have no effect until you create the first principal.';

const rules = isOpen => card('Rules', loaded(live('acl'), rows => [isOpen && rows.length > 0 && h('p.note.warn', NO_EFFECT),
  paged('Rules', rows, JSON.stringify, [
  ['Effect', r => badge(r.effect), 'short'], ['Principal', r => r.principal], ['Verbs', r => r.verbs], ['Target', r => r.target],
  ['Namespace', r => r.vnet], ['Actions', ({ effect, ...rule }) =>
    removal('Remove', 'Remove this rule?', h('code', `${effect} ${rule.principal} ${rule.verbs} ${rule.target}`), 'acl', rule), 'actions'],
], empty('No rules', 'Without a rule, a principal may do everything except administration in its own namespaces.'), 'rules')]),
  asks('New rule', {
  text: 'The most specific rule applies. Names may end in *.', verb: 'Create', run: values => ask('POST', 'acl', values),
  done: isOpen ? NO_EFFECT : 'The rule is in effect.',
  fields: [field('Effect', 'effect', { choices: ['allow', 'deny'] }), field('Principal', 'principal', { required: true }),
    field('Verbs', 'verbs', { required: true, hint: `With commas, or *: ${VERBS.join(', ')}.` }),
    field('Type or queue', 'target', { required: true })],
}));

const tokens = () => card('Tokens', loaded(live('tokens'), rows => paged('Tokens', rows, t => t.token, [
  ['Token', t => h('code', t.token)], ['Principal', t => t.principal], ['Created', t => time(t.created_ms)],
  ['Expires', t => t.expires_ms ? time(t.expires_ms) : dim('never')],
  ['Actions', t => removal('Revoke', `Revoke this token of ${t.principal}?`, 'Sessions that logged in with it are closed.', ['tokens',
    t.token]),
    'actions'],
], empty('No tokens'), 'tokens')));

export const access = ({ query }) => [head('Access', 'Principals, tokens and permission rules.'),
  loaded(live('principals'), rows => [rows.length > 0 && question(query), principals(rows), rules(session.who?.open),
    rows.length > 0 && tokens()])];
