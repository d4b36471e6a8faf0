// The list of queues, and one queue.
import { ask, live, rates } from './api.js';
import { charts } from './charts.js';
import { h, url } from './dom.js';
import { busiestKeys, demand, exceptions, limitTable } from './limits.js';
import {
  action, asks, badge, card, copyable, dialog, dim, empty, facts, field, filter, filters, head, jump, link, loaded, numbers, ownership,
  paged, stateFilter, tiles,
} from './parts.js';
import { may, namespace } from './rights.js';
import { commandLine, count, duration, holds, number, rateText, size, span } from './words.js';

const STATES = ['served', 'failing', 'no worker', 'late', 'paused', 'idle'];
const LATE_MS = 300000, FINDINGS_MAX = 10;
// [label, what 0 means or the choices]
const SETTINGS = Object.entries({
  // begin generated: queue settings (tools/generate.py)
  length_max: ['Length max', 'no limit'],
  max_attempts: ['Max attempts'],
  lease_ms: ['Lease'],
  backoff_min_ms: ['Backoff min'],
  backoff_max_ms: ['Backoff max'],
  expires_ms: ['Expires', 'never'],
  retention_ms: ['Retention', 'only for a submitter that waits'],
  selection: ['Selection', ['credit', 'round-robin', 'cheapest', 'hot', 'sticky', 'recent']],
  fair: ['Fair', ['off', 'principal', 'key']],
  redelivery: ['Redelivery', ['safe', 'never']],
  heartbeat_ms: ['Heartbeat', 'no limit'],
  renew: ['Leases renewed by', ['session', 'task']],
  inline_max: ['Inline max', 'no limit'],
  concurrency: ['Concurrency', 'no limit'],
  key_concurrency: ['Key concurrency', 'no limit'],
  rate: ['Rate', 'no limit'],
  rate_burst: ['Rate burst', "one period's worth"],
  key_rate: ['Key rate', 'no limit'],
  key_rate_burst: ['Key rate burst', "one period's worth"],
  dedup_window_ms: ['Dedup window', "the broker's key_window"],
  history_ms: ['History', "the broker's default"],
  failure_history_ms: ['Failure history', "the broker's default"],
  history_payload: ['History payload', ['failures', 'all', 'none']],
  scratch: ['Scratch', ['off', 'on']],
  // end generated
});

export const allQueues = () => live('queues',
  { sort: 'name',
    fields: 'name,paused,closed,ready,oldest_ready_ms,leased,scheduled,dead,workers,submitted_total,done_total,failed_total,'
      + 'dead_total,payload_bytes' });

// Returns a function that gives a queue's state. Whether a queue is failing is a finding of `hillock doctor`.
function queueStates() {
  const findings = (live('doctor', { queues: true }).body ?? []).flatMap(row => row.findings ?? []);
  const all = findings.filter(one => one.problem === 'failing'), cut = all.length >= FINDINGS_MAX;
  const failing = new Set(all.filter(one => !one.vnet || one.vnet === namespace()).map(one => one.queue));
  return q => {
    const state = serviceState(q);
    if (!q.paused && failing.has(q.name)) return 'failing';
    return cut && state === 'served' ? 'not checked' : state;
  };
}

function serviceState(q) {
  if (q.paused) return 'paused';
  if (!q.workers) return q.ready ? 'no worker' : 'idle';
  return q.oldest_ready_ms > LATE_MS ? 'late' : 'served';
}

// A closed queue is still served, late or paused. `badge('closed')` is for groups, where that state needs no attention.
const stateBadges = (q, state) => [badge(state), q.closed && [' ', h('span.badge.warn', 'closed')]];

const oldest = q => q.ready && q.oldest_ready_ms ? span(q.oldest_ready_ms) : dim('–');
const payloadBytes = q => q.payload_bytes === undefined ? dim('–') : size(q.payload_bytes);

export const queueColumns = (rate, queueState = queueStates()) => [
  ['Queue', q => link(q.name, ['queues', q.name]), '', q => q.name],
  ['State', q => stateBadges(q, queueState(q)), 'short', queueState],
  numbers('Ready', q => q.ready), numbers('Oldest', q => q.oldest_ready_ms, oldest), numbers('Running', q => q.leased),
  numbers('Scheduled', q => q.scheduled), numbers('Failed', q => q.failed_total), numbers('Dead', q => q.dead),
  numbers('Size', q => q.payload_bytes ?? 0, payloadBytes),
  numbers('Workers', q => q.workers), numbers('In/s', q => rate(q, 'submitted_total')), numbers('Done/s', q => rate(q, 'done_total')),
];

export function queues({ query }) {
  const list = allQueues(), queueState = queueStates();
  const named = list.body?.filter(q => holds(q.name, query.filter)), byState = named && Map.groupBy(named, q => queueState(q));
  return [
    head('Queues', 'Where tasks wait for a worker.', may('control') && asks('New queue', {
      verb: 'Create', fields: field('Name', 'name', { required: true }), run: ({ name }) => ask('POST', ['queues', name]),
      done: (answer, { name }) => { location.hash = `#/${url(['queues', name])}`; },
    })),
    card('', [
      filters(filter('Name', 'filter', { type: 'search', placeholder: 'Any part of it' })),
      stateFilter(STATES, state => byState && number(byState.get(state)?.length ?? 0)),
      loaded(list, rows => paged('Queues', query.state ? byState.get(query.state) ?? [] : named, q => q.name,
        queueColumns(rates(list), queueState),
        rows.length ? empty('No matching queues', '', jump('Show all', 'queues'))
          : empty('No queues yet', 'A queue is created automatically with its first task or worker.', jump('Send a task', 'try')))),
    ]),
  ];
}

const isLimit = key => /concurrency|rate|^fair/.test(key);

// The limits of a queue, or its other settings.
function settings(q, limits) {
  const title = limits ? 'Limits' : 'Settings', rows = SETTINGS.filter(([key]) => isLimit(key) === limits);
  const typed = key => {
    const value = q.settings[key], period = q.settings[`${key}_period_ms`];
    return key.endsWith('_ms') ? duration(value) : value && period ? rateText(value, period) : String(value);
  };
  const save = async values => {
    const changed = Object.entries(values).filter(([key, value]) => value !== typed(key));
    if (changed.length) await ask('PATCH', ['queues', q.name], Object.fromEntries(changed.map(([k, v]) => [k.replace(/_ms$/, ''), v])));
  };
  return card(title, limits ? limitTable(q.settings)
    : facts(Object.fromEntries(rows.map(([key, [label, zero]]) => [label, !q.settings[key] && zero || typed(key)]))),
    may('control', q.name) && asks(limits ? 'Change limits' : 'Change', {
      title: `${title} of ${q.name}`, verb: 'Save', run: save, done: 'Saved.',
      text: limits ? 'Rates are written as 100/s, 10/min or 5/10s. A key limit applies to each flow key separately.'
        : 'Times are written as 500ms, 30s, 5m, 2h or 7d.',
      fields: rows.map(([key, [label, more]]) => field(typeof more === 'string' ? `${label} (0: ${more})` : label, key,
        { value: typed(key), required: true, choices: Array.isArray(more) && more })),
    }));
}

function bindings({ name, bindings: patterns, subscribes, owners }) {
  const owned = (kind, pattern) => ownership(owners.find(one => one.kind === kind && one.pattern === pattern));
  return card('Bindings', patterns.length + subscribes.length ? h('ul.list',
    patterns.map(pattern => h('li', { key: pattern }, h('div', dim('Tasks of '), pattern, owned('binding', pattern)),
      may('control', name) &&
        action('Unbind', () => ask('POST', ['queues', name, 'unbind'], { pattern }), `${pattern} is unbound.`))),
    subscribes.map(pattern => h('li', h('div', dim('Events of '), pattern, owned('subscription', pattern)))))
    : empty('No bindings', 'A binding sends tasks of other types to this queue.'),
  may('control', name) && asks('Bind', { title: `Send tasks to ${name}`,
    fields: field('Types', 'pattern', { required: true, hint: 'A type, or many: mail.*' }),
    run: ({ pattern }) => ask('POST', ['queues', name, 'bind'], { pattern }), done: 'Bound.' }));
}

async function purge(name) {
  const path = ['queues', name, 'purge'], tasks = count((await ask('POST', path, { dry_run: true })).would, 'waiting task');
  dialog({ title: `Purge ${name}?`, text: `This cancels ${tasks}, and any that arrive before you confirm. Running tasks continue.`,
    verb: 'Purge', danger: true, run: () => ask('POST', path), done: answer => `${count(answer.purged, 'task')} purged.` });
}

const findTask = name => asks('Find a task', {
  title: `Find a task in ${name}`, verb: 'Search', wide: true, fields: field('Its payload contains', 'contains', { required: true }),
  run: async ({ contains }) => { location.hash = `#/${url('tasks', { queue: name, contains })}`; },
});

function advice({ name, workers }) {
  if (workers && live(['queues', name, 'demand']).body?.startable === 0)
    return card('Limits hold its tasks back', h('p', 'More workers would not help. The limits and the busiest flow keys are below.'));
  return card(workers ? 'Its workers do not keep up' : 'No worker serves this queue', [
    h('p', 'Start a worker. Its program reads the payload and prints the result.'),
    copyable(commandLine('work', undefined, { queue: name, exec: './your-program' }))]);
}

export function queue({ name, query, state: pageState }) {
  const one = live(['queues', name]), q = one.body, state = q && queueStates()(q);
  const tasks = (n, only) => link(number(n), 'tasks', { queue: name, state: only });
  return [
    head([name, ' ', q && stateBadges(q, state)], link('All queues', 'queues'), q && jump('Its tasks', 'tasks', { queue: name }),
      q && may('see', name) && findTask(name),
      q && may('control', name) && [
      action(q.paused ? 'Resume' : 'Pause', () => ask('POST', ['queues', name, q.paused ? 'resume' : 'pause']),
        q.paused ? 'Tasks are delivered again.' : 'Paused. New tasks are still accepted.'),
      q.closed && action('Open to new tasks', () => ask('POST', ['queues', name, 'open']), 'New tasks are accepted again.'),
      action('Purge…', () => purge(name)),
      asks('Remove', { title: `Remove ${name}?`, text: 'Its settings are removed too. Only an empty queue can be removed.', danger: true,
        run: () => ask('DELETE', ['queues', name]).then(() => { location.hash = '#/queues'; }), done: `${name} is removed.` }),
    ]),
    loaded(one, () => [
      tiles({ Ready: tasks(q.ready, 'ready'), Oldest: oldest(q), 'Running': tasks(q.leased, 'started'),
        Scheduled: tasks(q.scheduled, 'scheduled'), 'Dead letters': link(number(q.dead), 'dead', { queue: name }),
        Size: payloadBytes(q), Workers: number(q.workers) }),
      ['no worker', 'late'].includes(state) && advice(q),
      charts(name, query, pageState),
      h('div.halves', settings(q, true), demand(name)), may('see', name) && [busiestKeys(name), exceptions(q)],
      h('div.halves', settings(q, false), h('div.stack', bindings(q), card('So far', facts(Object.fromEntries(
        ['Submitted', 'Done', 'Failed', 'Cancelled', 'Expired', 'Dead'].map(word => [word, number(q[`${word.toLowerCase()}_total`])])))))),
    ]),
  ];
}
