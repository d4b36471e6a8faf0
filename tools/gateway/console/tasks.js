// The search for tasks.
import { live } from './api.js';
import { bulkActions } from './bulk.js';
import { h, refine } from './dom.js';
import {
  PAGE, asks, badge, button, byCursor, card, dim, empty, field, filter, filters, head, jump, link, loaded, row, table, tabs, time,
} from './parts.js';
import { ago, date, span } from './words.js';

const OPEN = ['scheduled', 'ready', 'leased', 'started'];
export const FINAL = ['done', 'failed', 'cancelled', 'expired', 'lost', 'dead'];
const RECENT = { 'Last 5 minutes': 3e5, 'Last hour': 36e5, 'Last day': 864e5 };

export const taskLink = id => link(`#${id}`, ['tasks', id]);
export const classFilter = () => filter('Error class', 'code', { choices: ['', 'TRANSIENT', 'PERMANENT', 'INVALID_INPUT', 'TIMEOUT',
  'DEPENDENCY', 'INTERNAL', 'RESOURCE_EXHAUSTED', 'SECURITY', 'INTEGRITY_MISMATCH', 'EXPIRED', 'LOST', 'DAMAGED'] });

const note = t => t.reason ?? [t.failing_step && `step ${t.failing_step} is failing`, t.running_steps && `in ${t.running_steps.join(', ')}`,
  t.key && `key ${t.key}`, t.flow_key && `flow key ${t.flow_key}`, t.worker && `at ${t.worker}`].filter(Boolean).join(', ');

// "9 h ago" would be the same for a whole page of last night's tasks.
const submitted = ({ submitted_ms: ms }) => ms && Date.now() - ms > 36e5 ? h('time', { title: ago(ms) }, date(ms)) : time(ms);

// A task with steps is delivered again after each wait, without a failure. Its last delivery says little about how long it took.
function runTime(t) {
  const hasWaited = t.has_steps !== false && t.acquired > t.failed + 1; // a broker before 0.6.0 does not tell
  if (t.settled_ms && t.submitted_ms && hasWaited) return [span(t.settled_ms - t.submitted_ms), h('small', 'in all')];
  return t.settled_ms && t.started_ms ? span(t.settled_ms - t.started_ms) : dim('–');
}

const COMPENSATION = { done: 'compensated', failed: 'compensation failed', unfinished: 'compensation unfinished' };
export const stepBadges = t =>
  [COMPENSATION[t.compensation], t.unreached_step && 'code changed'].filter(Boolean).map(word => [' ', badge(word)]);

export const taskTable = (rows, none, ...more) => table('Tasks', rows, t => t.id, [
  ['Task', t => taskLink(t.id), 'short'], ['State', t => [badge(t.state), t.failing_step && badge('failing'), stepBadges(t)], 'short'],
  ['Type', t => [t.type, t.queue !== t.type && h('small', `in ${t.queue}`)]], ['Note', t => note(t) && h('span.clamp.dim', note(t))],
  ['Failures', t => t.failed ? `${t.failed} of ${t.max_attempts}` : dim(0), 'number'], ['Run time', runTime, 'number'],
  ['Submitted', submitted, 'number'], ...more,
], none);

const reach = ms => h('div.foot', dim(ms ? `History reaches back to ${date(ms)} (${ago(ms)}). ` : 'No history was searched. ',
  'A finished task is found only while its queue keeps its result or its history.'));

export function tasks({ query }) {
  const { queue, state, type, code, key, flow_key: flowKey, header, worker, group, from, to, cursor } = query;
  const seconds = text => text && Date.parse(text) / 1000, oldest = query.order === 'oldest';
  const chosen = { queue, state, type, code, key, 'flow-key': flowKey, header, worker, group, from: seconds(from), to: seconds(to),
    failing: query.steps === 'failing' };
  const list = live('tasks', { ...chosen, newest: !oldest, cursor, limit: PAGE }), filtered = Object.values(chosen).some(Boolean);
  const since = ms => refine({ from: date(Date.now() - ms).slice(0, -3).replace(' ', 'T'), to: '' });
  return [
    head('Tasks', 'Search the tasks that are waiting, running or finished.',
      filtered && [jump('Show all', 'tasks'), bulkActions(chosen, list.body ?? [])], asks('Open by id', {
        verb: 'Open', fields: field('Id of the task', 'id', { required: true, pattern: '#?[0-9]+', inputmode: 'numeric' }),
        run: async ({ id }) => { location.hash = `#/tasks/${id.replace('#', '')}`; },
      })),
    card('', [
      filters(filter('Queue', 'queue'), filter('Type', 'type'), filter('State', 'state', { choices: ['', ...OPEN, ...FINAL] }),
        filter('Steps', 'steps', { choices: ['', 'failing'] }),
        classFilter(), filter('Idempotency key', 'key'), filter('Flow key', 'flow_key'),
        filter('Header', 'header', { placeholder: 'order=17' }), filter('Worker', 'worker'), filter('Group', 'group'),
        filter('Submitted from', 'from', { type: 'datetime-local' }), filter('Submitted until', 'to', { type: 'datetime-local' })),
      h('div.top', row(Object.entries(RECENT).map(([text, ms]) => button(text, () => since(ms)))),
        tabs(['Newest first', 'Oldest first'], oldest ? 'Oldest first' : 'Newest first',
          name => refine({ order: name === 'Oldest first' && 'oldest' }))),
      loaded(list, rows => [taskTable(rows, list.next ? empty('None so far', 'The search has not reached the end. Go on with Next.')
        : filtered ? empty('No matching tasks', 'Names must match exactly. A type may end in *.')
          : empty('No tasks', '', jump('Send a task', 'try'))), byCursor(list),
        !OPEN.includes(state) && !chosen.failing && reach(list.reach),
        list.incomplete && h('div.foot', 'Namespaces that are paused or belong to another cell were not searched.')]),
    ]),
  ];
}
