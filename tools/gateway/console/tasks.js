// The search for tasks.
import { live } from './api.js';
import { bulkActions } from './bulk.js';
import { h, here, refine, url } from './dom.js';
import {
  PAGE, asks, badge, button, byCursor, card, dim, empty, field, filter, filters, head, jump, link, loaded, row, stateFilter, table, tabs,
  time,
} from './parts.js';
import { may } from './rights.js';
import { coverage, noMatch, preview } from './search.js';
import { ago, date, number, size, span } from './words.js';

const OPEN = ['scheduled', 'ready', 'leased', 'started'];
export const FINAL = ['done', 'failed', 'cancelled', 'expired', 'lost', 'dead'];
// Between two refreshes: both cost more than a page of the list.
const COUNTS_MS = 10000, SEARCH_MS = 30000;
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
  // A broker before 0.6.0 does not tell.
  const hasWaited = t.has_steps !== false && t.acquired > t.failed + 1;
  if (t.settled_ms && t.submitted_ms && hasWaited) return [span(t.settled_ms - t.submitted_ms), h('small', 'in all')];
  return t.settled_ms && t.started_ms ? span(t.settled_ms - t.started_ms) : dim('–');
}

const COMPENSATION = { done: 'compensated', failed: 'compensation failed', unfinished: 'compensation unfinished' };
export const stepBadges = t =>
  [COMPENSATION[t.compensation], t.unreached_step && 'code changed'].filter(Boolean).map(word => [' ', badge(word)]);

export const taskTable = (rows, none, ...more) => table('Tasks', rows, t => t.id, [
  ['Task', t => taskLink(t.id), 'short'], ['State', t => [badge(t.state), t.failing_step && badge('failing'), stepBadges(t)], 'short'],
  ['Type', t => [t.type, t.queue !== t.type && h('small', `in ${t.queue}`)]],
  ['Payload and note', t => [preview(t, here().query.contains), note(t) && h('span.clamp.dim', note(t))], 'payload'],
  ['Size', t => t.payload_bytes === undefined ? dim('–') : size(t.payload_bytes), 'number'],
  ['Failures', t => t.failed ? `${t.failed} of ${t.max_attempts}` : dim(0), 'number'], ['Run time', runTime, 'number'],
  ['Submitted', submitted, 'number'], ...more,
], none);

const OMITTED = { successes: 'It has no successful tasks, unless they have a retention or their queue has a history of its own.',
  failures: 'It has only successful tasks, unless a queue has a failure history of its own.',
  unknown: 'Whether it has both successes and failures is unknown, because the broker did not answer that.' };
const reach = ({ reach: ms, omits }) => h('div.foot',
  dim(ms ? `History reaches back to ${date(ms)} (${ago(ms)}). ` : 'No history was searched. ',
    OMITTED[omits] ?? 'A finished task is found only while its queue keeps its result or its history.'));

// The gateway counts only so far. Beyond that, a queue's own counters have some states, unless another filter applies. They
// include types that the user may not see, so they come from the document of the queue's page, and need its permission.
function stateCounts(others, list, state) {
  const options = { ...others, counts: true, newest: true }, slot = url('tasks', options);

  // Counts wait for the list, so that typing in a filter does not start them for each key. They stay while only the list changes.
  if (!list.loading) state.counted = slot;
  if (others.contains || others.failing || state.counted !== slot) return () => '';

  const counts = live('tasks', options, slot, COUNTS_MS);
  const isWholeQueue = others.queue && Object.values(others).filter(Boolean).length === 1;
  return name => {
    const counted = counts.body?.find(one => one.state === name);
    if (!counted || counted.complete) return counted && number(counted.count);

    const hasCounter = isWholeQueue && ['scheduled', 'ready', 'dead'].includes(name) && may('monitor', others.queue);
    const whole = hasCounter ? live(['queues', others.queue]).body?.[name] : undefined;
    return whole === undefined ? `${number(counted.count)}+` : number(whole);
  };
}

// A search of payloads is too much work for every key, so its fields count once you press Enter or leave them.
const onChange = { oninput: undefined, onchange: ({ target }) => refine({ [target.name]: target.value }) };

// The tasks come first, so most filters are folded away. One that applies is named, also while its field is hidden.
const FOLDED = { steps: 'steps', code: 'error class', text: 'error message', cause: 'cause', flow_key: 'flow key', header: 'header',
  worker: 'worker', group: 'group', from: 'submitted from', to: 'submitted until' };

function moreFilters(query, state, ...fields) {
  const applied = Object.entries(FOLDED).filter(([name]) => query[name]).map(([name, label]) => `${label}: ${query[name]}`);
  const ontoggle = ({ target }) => { state.showsMoreFilters = target.open; };
  return h('details.more', { open: Boolean(state.showsMoreFilters), ontoggle },
    h('summary', 'More filters', applied.length > 0 && [' ', h('strong', `(${applied.join(', ')})`)]), filters(...fields));
}

export function tasks({ query, state: pageState }) {
  const { queue, state, type, code, text, cause, key, flow_key: flowKey, header, worker, group, from, to, contains, cursor } = query;
  const seconds = moment => moment && Date.parse(moment) / 1000, oldest = query.order === 'oldest';
  const chosen = { queue, state, type, code, text, cause, key, 'flow-key': flowKey, header, worker, group, from: seconds(from),
    to: seconds(to), contains, failing: query.steps === 'failing' };
  const options = { ...chosen, newest: !oldest, preview: true, cursor, limit: PAGE }, filtered = Object.values(chosen).some(Boolean);

  // Each search has a slot of its own, or the result of the one before would pass for its result.
  const list = contains ? live('tasks', options, url('search', options), SEARCH_MS) : live('tasks', options);
  const onward = contains ? 'Search further' : 'Next';
  const typed = (label, name, props) => filter(label, name, { ...props, ...contains && onChange });
  const since = ms => refine({ from: date(Date.now() - ms).slice(0, -3).replace(' ', 'T'), to: '' });
  return [
    head('Tasks', 'Search the tasks that are waiting, running or finished.',
      filtered && [jump('Show all', 'tasks'), bulkActions(chosen, list.body ?? [])], asks('Open by id', {
        verb: 'Open', fields: field('Id of the task', 'id', { required: true, pattern: '#?[0-9]+', inputmode: 'numeric' }),
        run: async ({ id }) => { location.hash = `#/tasks/${id.replace('#', '')}`; },
      })),
    card('', [
      filters(filter('Payload contains', 'contains', { placeholder: 'Any text, then Enter', ...onChange }),
        typed('Queue', 'queue'), typed('Type', 'type'), typed('Idempotency key', 'key')),
      moreFilters(query, pageState, filter('Steps', 'steps', { choices: ['', 'failing'] }),
        classFilter(), typed('Error message', 'text'), cause && typed('Cause', 'cause'), typed('Flow key', 'flow_key'),
        typed('Header', 'header', { placeholder: 'order=17' }), typed('Worker', 'worker'), typed('Group', 'group'),
        typed('Submitted from', 'from', { type: 'datetime-local' }), typed('Submitted until', 'to', { type: 'datetime-local' })),
      stateFilter([...OPEN, ...FINAL], stateCounts({ ...chosen, state: '' }, list, pageState)),
      h('div.top', row(Object.entries(RECENT).map(([label, ms]) => button(label, () => since(ms)))),
        tabs(['Newest first', 'Oldest first'], oldest ? 'Oldest first' : 'Newest first',
          name => refine({ order: name === 'Oldest first' && 'oldest' }))),
      loaded(list, rows => [list.search && coverage(list, cursor),
        taskTable(rows, list.next ? empty('None so far', `The search has not reached the end. Go on with ${onward}.`)
          : list.search ? noMatch(list.search, cursor)
            : filtered ? empty('No matching tasks', 'Names must match exactly. A type may end in *.')
              : empty('No tasks', '', jump('Send a task', 'try'))), byCursor(list, onward),
        !OPEN.includes(state) && !chosen.failing && reach(list),
        list.incomplete && h('div.foot', 'Namespaces that are paused or belong to another cell were not searched.')]),
    ]),
  ];
}
