// One task: what it was sent with, what happened to it, and what you can do with it.
import { address, ask, live, session } from './api.js';
import { h, redraw, url } from './dom.js';
import { graphOf, liveGraph } from './graph.js';
import { canCopy, canMove, canRetry, isStopping } from './obstacles.js';
import {
  PAGE, action, asks, badge, button, card, closeDialog, copyable, dialog, dim, empty, facts, field, head, jump, link, loaded, tell, time,
  tone,
} from './parts.js';
import { contentOf, download, sendLine, viewer } from './payload.js';
import { may } from './rights.js';
import { stepAxis, stepTone } from './steps.js';
import { FINAL, stepBadges, taskLink, taskTable } from './tasks.js';
import { traceback } from './traceback.js';
import { count, date, duration, processOf, span, textOf, zone } from './words.js';

const LEVELS = ['debug', 'info', 'notice', 'warning', 'error'], LOG_LINES = 500, STEPS = 100;
// The options that are shown as they are, by their fields in JSON.
const OPTIONS = {
  dedup: 'Deduplication', dedup_key: 'Deduplication key',
  // begin generated: task options (tools/generate.py)
  key_window_ms: 'Key window', order_key: 'Ordering key', cost: 'Cost', debounce_max_ms: 'Longest debounce', delay_ms: 'Delay',
  expires_after_ms: 'Expires after', execution_ms: 'Timeout per attempt', close_ms: 'Total timeout', heartbeat_ms: 'Heartbeat',
  retention_ms: 'Retention', requirements: 'Workers must meet', hot: 'Cache affinity', sticky: 'Sticky key', fail_fast: 'Fail fast',
  group_size: 'Group size', trace: 'Trace', correlation: 'Correlation id',
  // end generated
  redelivery: 'Redelivery', on_failure: 'If an earlier task fails', fingerprint: 'Schema fingerprint',
};

const workerLink = name => name ? link(name, ['workers', name]) : 'A worker';

function sentence(why, t) {
  const who = workerLink(why.worker), queue = link(t.queue, ['queues', t.queue]), other = taskLink(why.task);
  return {
    paused: ['Its queue ', queue, ' is paused.'],
    no_entry: ['No worker serves its queue ', queue, '.'],
    share: 'Fair sharing gives other submitters of its queue their turn first.',
    no_credit: [who, ' matches, but is at capacity.'],
    away: [who, ' matches, but its connection is down or too slow.'],
    denied: [who, ' serves its queue, but a rule denies it this type.'],
    in_line: [who, ' matches and is free.', t.state === 'ready' && ' This task will be delivered soon.'],
    requirement: [who, ' does not meet ', h('code', why.predicate),
      why.value ? `: it has ${why.value}.` : ': it has not declared this parameter.'],
    order: ['Task ', other, ' has the same ordering key and goes first.'],
    after: [`It comes after ${count(+why.text, 'unfinished task')}, such as `, other, '.'],
    group: ['It comes after the group ', link(why.text, ['groups', why.text]), `: ${why.value}.`],
    unreadable: ['Task ', other, ' in front of it cannot be read from the disk.'],
    settled: 'It has just ended.',
    delayed: ['It is due ', time(why.at_ms), '.'],
    step: why.at_ms && ['It goes on by itself ', time(why.at_ms), '.'],
    expires: ['It expires ', time(why.at_ms), '.'],
    leased: [who, ' has it.'],
  }[why.reason] ?? why.sentence?.replace(/^./, first => first.toUpperCase()).replace(/\.?$/, '.');
}

const waitsInStep = t => t.steps?.some(s => s.due_ms || s.state === 'waiting');
const canRunNow = t => t.state === 'scheduled' && !t.waits && !t.after_group && (t.failing_step || !waitsInStep(t));
const valueOf = ({ value, value_base64: binary, value_truncated: cut }) =>
  value && (binary || value.size >= 0 ? '(not text)' : cut ? `${value}…` : value);

function stepEvent(s) {
  const what = [`Step ${s.name} (${s.kind}): ${s.state}`, s.ended_ms > s.started_ms && ` after ${span(s.ended_ms - s.started_ms)}`,
    s.attempts > 1 && `, ${s.attempts} attempts`, s.topic && s.topic !== s.name && `, topic ${s.topic}`,
    s.topics && `, topics ${s.topics.join(', ')}`,
    s.due_ms && [s.kind === 'run' ? ', next attempt ' : ', ends ', time(s.due_ms)],
    s.child && [', task ', taskLink(s.child), s.child_state && ` is ${s.child_state}`]];
  return [s.started_ms, stepTone(s), what, [valueOf(s), s.code && `${s.code}: ${s.error ?? ''}`].filter(Boolean).join(' · last error ')];
}

function timeline(t) {
  const attempts = t.attempts ?? [], future = t.ready_ms > Date.now(), omitted = t.failed - attempts.length;
  const on = a => a?.host && ` on ${processOf(a)}`, at = a => [a.worker && [' at ', workerLink(a.worker)], on(a)];
  const last = t.worker ? t : attempts.find(a => a.time_ms >= t.leased_ms) ?? t;
  // [when, tone, what, detail]
  const steps = [
    [t.submitted_ms, 'plain', ['Submitted', t.principal && ` by ${t.principal}`]],
    [!waitsInStep(t) && t.ready_ms, 'plain', future ? 'Will be ready' : t.failed ? 'Ready for the next attempt' : 'Ready'],
    [t.leased_ms, 'busy', ['Delivered to ', last.worker ? workerLink(last.worker) : 'a worker', on(last)]],
    [t.started_ms, 'busy', t.failed ? 'The latest attempt started' : 'Started'],
    ...attempts.map(a => [a.time_ms, 'bad', [`Attempt ${a.attempt} failed`, at(a), `: ${a.code}`], a.text]),
    ...(t.steps ?? []).map(stepEvent),
    ...(t.unread_messages ?? []).map(m => [m.sent_ms, 'plain', `Unread message ${m.topic}`, valueOf(m)]),
    [t.cancel_requested_ms, 'warn', 'Cancellation requested'],
    [t.settled_ms, tone(t.state), [`Ended as ${t.state}`, t.state === 'done' && !t.leased_ms && at(t)]],
  ].filter(([ms]) => ms).sort((a, b) => a[0] - b[0]);
  return card('Timeline', [h('ol.timeline', steps.map(([ms, kind, what, text], i) =>
    h('li', h(`span.dot.${kind}`), what, text && h('p', h('code', text)),
      h('small', date(ms), i > 0 && ` · +${span(ms - steps[i - 1][0])}`)))),
  h('div.foot', dim(`Times are in ${[...new Set([steps[0], steps.at(-1)].map(step => zone(step?.[0])))].join(', then ')}.`)),
  omitted > 0 && h('div.foot', dim(`Not kept: ${count(omitted, 'earlier failed attempt')}.`)),
  t.steps_omitted && h('div.foot', dim(`Not shown: ${count(t.steps_omitted, 'earlier step')}.`)),
  t.unread_messages_omitted && h('div.foot', dim(`Not shown: ${count(t.unread_messages_omitted, 'unread message')}.`)),
  t.steps_error && h('p.note.bad', `Steps may be missing: ${t.steps_error}.`)],
  t.submitted_ms > 0 && t.settled_ms > 0 && dim(`${span(t.settled_ms - t.submitted_ms)} in all`));
}

// Only while the tab is seen: a browser has six connections to a host for all its tabs.
function follow(t, state) {
  state.end = () => { state.source = state.source?.close(); };
  if (document.hidden || session.frozen || session.away) return state.end();
  if (state.source || FINAL.includes(t.state) || Date.now() < state.notBefore) return;
  state.source = new EventSource(address(['tasks', t.id, 'updates'], { from: state.yielded && state.yielded + 1 }));
  state.notBefore = Date.now() + 3000;
  for (const kind of ['result', 'failure', 'error']) state.source.addEventListener(kind, state.end);
  for (const kind of ['progress', 'log', 'yield']) {
    state.source.addEventListener(kind, ({ data }) => {
      const update = JSON.parse(data), lines = state.lines ?? [];
      if (kind === 'yield') state.yielded = update.number;
      if (kind === 'progress') state.progress = update;
      else state.lines = [...lines.slice(1 - LOG_LINES), { ...update, key: (lines.at(-1)?.key ?? 0) + 1 }];
      redraw();
    });
  }
}

const logLine = (line, key) => h('div', { key }, dim((LEVELS[line.level] ?? line.update).padEnd(8)),
  line.text ?? line.item?.blob ?? line.item?.key ?? line.item);

// What a reader looks for first. The steps say where a task has failed, so they come before the traceback.
function situation(t) {
  const final = FINAL.includes(t.state), waits = !final && t.state !== 'started';
  return [
    waits && card('Why it waits', loaded(live(['tasks', t.id, 'why'], { limit: PAGE }), rows =>
      h('ul.list', rows.map(why => h('li', h('div', sentence(why, t))))))),
    final && t.state !== 'done' && card('Why it ended', [h('p', h('span.badge.bad', t.code),
      t.failed > 0 && ` after ${count(t.failed, 'failed attempt')}`, t.app_code !== 0 && `, with code ${t.app_code} of the worker`),
    t.reason && h('p', h('code.lines', t.reason))]),
    stepAxis(t),
    traceback(t),
  ];
}

function output(t, state) {
  follow(t, state);
  const { progress = 0, text } = state.progress ?? { progress: t.progress, text: t.progress_text }, final = FINAL.includes(t.state);
  return [
    t.log && card('Log of the last failed attempt',
      h('div.content.log', { role: 'group', 'aria-label': 'Stored log', tabindex: 0 }, h('div', t.log.map(logLine))),
      dim('The last 4 KiB')),
    final && t.unread_count > 0 && h('p.note.warn', `It has ended with ${count(t.unread_count, 'unread message')}.`),
    (t.state === 'started' || state.lines || (!final && Boolean(progress || text))) && card('Progress and log', [
      !final && Boolean(progress || text) && h('p', h('strong', `${Math.round(100 * progress)} % `), text,
        h('progress', { value: progress, 'aria-label': 'Progress' })),
      h('div.content.log', { role: 'log', 'aria-label': 'Log', tabindex: 0 }, h('div', state.lines?.map(line => logLine(line, line.key))
        ?? dim('New log lines from the worker appear here.')))]),
    t.result !== undefined &&
      (t.result_kept === false ? card('Result', empty('It is no longer kept',
        'The queue’s retention setting determines how long results are kept.'))
      : viewer('Result', contentOf(t, 'result'), state, t.result_bytes, download('tasks', t.id, 'result'))),
  ];
}

export const activity = (t, state) => [situation(t), output(t, state)];

const groupLink = name => name && link(name, ['groups', name]);

// The options and headers of a task, or of the tasks of a schedule.
export const sentWith = t => [
  facts({ Type: t.type, Queue: link(t.queue || t.type, ['queues', t.queue || t.type]), Priority: t.priority,
    'Max attempts': t.max_attempts > 0 && t.max_attempts, 'Idempotency key': t.key,
    'Flow key': t.flow_key && link(t.flow_key, 'tasks', { flow_key: t.flow_key }), Group: groupLink(t.group),
    'Callback of': groupLink(t.after_group), 'Subtask of': t.parent && taskLink(t.parent),
    'Comes after': t.after && [t.after.slice(0, 5).map(id => [taskLink(id), ' ']), t.after.length > 5 && `and ${t.after.length - 5} more`],
    ...Object.fromEntries(Object.entries(OPTIONS).map(([key, label]) =>
      [label, t[key] === true ? 'yes' : t[key] && key.endsWith('_ms') ? duration(t[key]) : t[key] || ''])),
    Expires: t.expires_ms > 0 && time(t.expires_ms) }),
  t.headers && h('ul.list.headers', Object.entries(t.headers).map(([name, value]) =>
    h('li', h('div', dim('Header '), link(h('code', `${name}=${value}`), 'tasks', { header: `${name}=${value}` }))))),
];

const optionsOf = t => ({ queue: t.queue === t.type ? '' : t.queue, priority: t.priority === 4 ? '' : t.priority,
  'flow-key': t.flow_key });
const openNew = ({ id }) => { location.hash = `#/${url(['tasks', id])}`; };

const NEEDS_FORCE = ['retry_cannot_help', 'compensated', 'parent_compensated', 'child_replaced', 'repeats_step', 'repeats_child'];

// Calls send({}). If only force would allow the repair, a second dialog gives the reason and offers that.
async function repair(t, verb, send, done) {
  try {
    const answer = await send({});
    closeDialog();
    tell(done(answer));
  } catch (error) {
    if (!NEEDS_FORCE.includes(error.reason)) throw error;
    dialog({ title: `${verb} task ${t.id} anyway?`, text: error.message, verb: `${verb} anyway`, danger: true, done,
      run: () => send({ force: true }) });
  }
}

function runAgain(t) {
  const bytes = contentOf(t, 'payload'), whole = bytes.length === t.size, text = whole ? textOf(bytes) : undefined;
  const run = ({ payload = '', file }) => {
    // A text area has only \n.
    const edited = payload !== (text ?? '').replace(/\r\n?/g, '\n');
    if (edited && !payload && !file.name) throw new Error('The corrected payload is empty.');
    const body = file.name ? file : edited ? new Blob([payload]) : undefined;
    return repair(t, 'Run', options => ask('POST', ['tasks', t.id, 'rerun'], options, body).then(openNew), () => 'This is the new task.');
  };
  return asks('Run again', { title: `Run task ${t.id} again?`, run, wide: true,
    text: ['This submits a new task with the same options and headers. ', t.state === 'dead' && 'It replaces the dead letter. ',
      text === undefined ? 'It has the same payload, if that was kept, unless you enter another.' : 'You can correct its payload.',
      t.payload_truncated && ' To correct it, download it first.'],
    fields: [field('Payload', 'payload', { rows: 8, value: text }), field('Or a file as the payload', 'file', { type: 'file' })] });
}

const awaitedTopic = t => t.steps.filter(s => s.state === 'waiting').map(s => s.topic ?? s.topics?.[0]).find(Boolean);

const sendMessage = t => asks('Send message', { title: `Send a message to task ${t.id}`, done: 'The message is stored.', wide: true,
  fields: [field('Topic', 'topic', { required: true, value: awaitedTopic(t) }),
    field('Payload', 'payload', { rows: 4, hint: 'Most handlers expect JSON, such as "yes".' })],
  run: ({ topic, payload }) => ask('POST', ['tasks', t.id, 'send'], { topic }, new Blob([payload])) });

function retry(t) {
  const send = options => ask('POST', ['tasks', t.id, 'retry'], options);
  return button('Retry', event => event.detail > 1 ||
    repair(t, 'Retry', send, () => 'It is back in its queue.').catch(error => tell(error.message, true)));
}

const repeated = ({ steps = [] }) => `These steps run again: ${steps.slice(0, 10).join(', ')}${steps.length > 10 ? ', …' : '.'}`;

const retryFromStep = t => asks('Retry from step', { title: `Retry task ${t.id} from a step?`,
  text: 'This step and all later ones run again. Those that have succeeded get new keys, so their effects happen again.',
  fields: field('Step', 'from', { required: true, placeholder: 'choose one',
    choices: t.steps_omitted ? undefined : ['', ...t.steps.map(s => s.name)] }),
  run: values => repair(t, 'Retry', options => ask('POST', ['tasks', t.id, 'retry'], { ...values, ...options }), repeated) });

const passStep = t => asks('Pass step', { title: `Let task ${t.id} pass step ${t.error_subject}?`,
  text: 'Its next delivery goes on without the finished steps that it does not reach. If one was renamed, its effect happens again.',
  run: () => repair(t, 'Retry', options => ask('POST', ['tasks', t.id, 'retry'], { pass: t.error_subject, ...options }),
    () => 'It is back in its queue.') });

function actions(t) {
  const post = (verb, options) => ask('POST', ['tasks', t.id, verb], options), final = FINAL.includes(t.state);
  const template = t.type && jump('Use as template', 'try', { like: t.id, type: t.type, ...optionsOf(t) });
  const send = !final && t.steps && sendMessage(t);
  if (!may('control', t.queue)) return !t.erased && [may('submit', t.type) && send, template];
  const wasMoved = t.replaced_by && !t.type;
  return !t.erased && !wasMoved && [
    send,
    t.state === 'started' && !isStopping(t) && (t.phase?.startsWith('paus')
      ? action('Resume', () => post('resume'), 'Its worker is asked to resume.')
      : action('Pause', () => post('pause'), 'Its worker is asked to pause.')),
    canRunNow(t) && action('Run now', () => post('run-now'), 'It is ready.'),
    canRetry(t) && [retry(t), t.steps && retryFromStep(t), t.error_reason === 'step_unreached' && passStep(t)],
    final && canCopy(t) && may('submit', t.queue) && runAgain(t),
    template,
    canMove(t, liveGraph(t.id)) && asks('Move', { title: `Move task ${t.id}?`, done: 'This is the moved task.',
      text: 'It gets a new id in the other queue.', fields: field('To the queue', 'target', { required: true }),
      run: values => post('move', values).then(openNew) }),
    !final && !isStopping(t) && asks('Cancel task', { title: `Cancel task ${t.id}?`, danger: true,
      text: t.steps ? 'It is woken, and may run further steps to compensate.' : 'If it is running, its worker is asked to stop.',
      fields: field('Reason', 'reason'), run: values => post('cancel', values), done: 'It is being cancelled.' }),
    asks('Erase', { title: `Erase task ${t.id}?`, danger: true, run: () => post('erase', { yes: true }), done: 'It is erased.',
      text: [!final && 'It is cancelled. ', 'Its payload, result, keys, headers, errors and log are erased, and you cannot undo that. ',
        'The bytes stay on the disk until the broker deletes their file, or you run ', h('code', 'hillock compact'), '.'] }),
  ];
}

export function task({ name, state }) {
  const one = live(['tasks', name], { steps: STEPS }), t = one.body;
  // The first row of the tree is the task itself, so previews are asked for only if there are more.
  const tree = ['tasks', name, 'tree'], hasSubtasks = live(tree, { limit: 1 }, `root ${name}`).next;
  const below = hasSubtasks && live(tree, { preview: true, limit: PAGE + 1 }).body?.slice(1) || [];
  return [head([`Task ${name} `, t?.type && `· ${t.type} `, t && [badge(t.state), ' ', t.phase && badge(t.phase), stepBadges(t)]],
    link('All tasks', 'tasks'), t && actions(t)),
    loaded(one, () => {
      const payload = contentOf(t, 'payload');
      return [
        t.replaced_by > 0 && h('p.note.busy', 'Task ', taskLink(t.replaced_by), ' has replaced this task.'),
        t.hold_text && h('p.note.warn', `A redrive leaves this task alone: ${t.hold_text}.`),
        t.unreached_step && h('p.note.warn', 'Changed code has left out the finished step ', h('code', t.unreached_step),
          ' and started a new one. If the step was renamed, its effect has happened twice.'),
        t.erased ? h('p.note.warn', 'The data of this task was erased.') : [
          situation(t),
          h('div.halves', h('div.stack', output(t, state), card('Sent with', sentWith(t)),
            viewer('Payload', payload, state, t.size, download('tasks', t.id, 'payload'))),
            h('div.stack', timeline(t),
              payload.length === t.size && card('The same in a terminal', copyable(sendLine('submit', t.type, optionsOf(t), payload))))),
          graphOf(t),
        ],
        below.length > 0 && card(below.length < PAGE ? 'Subtasks' : 'The first subtasks', taskTable(below)),
      ];
    })];
}
