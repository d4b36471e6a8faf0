// The flow control of one queue: its busiest flow keys, exceptions for some of them, and the demand for workers.
import { address, ask, live } from './api.js';
import { h } from './dom.js';
import { asks, card, dim, empty, facts, field, figure, link, loaded, table, time } from './parts.js';
import { may } from './rights.js';
import { number, rateText } from './words.js';

// [option, label, the value of an exception as text]
const FIELDS = [
  ['concurrency', 'Concurrency', one => one.concurrency], ['rate', 'Rate', one => one.rate && rateText(one.rate, one.rate_period_ms)],
  ['burst', 'Burst', one => one.burst], ['weight', 'Weight', one => one.weight],
];

const edit = (queue, text, one = {}) => asks(text, {
  title: one.pattern ? `Limits of ${one.pattern}` : 'Limits for some flow keys', verb: 'Save', done: 'Saved.',
  text: 'They apply to each matching key separately. An empty field is inherited. Rates are written as 100/s, 10/min or 5/10s.',
  fields: [!one.pattern && field('Flow keys', 'pattern', { required: true, hint: 'One key, or many: trial-*' }),
    FIELDS.map(([name, label, value]) => field(label, name, { value: String(value(one) ?? '') }))],
  run: values => ask('POST', ['queues', queue, 'limit'], { pattern: one.pattern, ...values }),
});

export const exceptions = q => card('Exceptions by flow key', table('Exceptions', q.key_limits ?? [], one => one.pattern, [
  ['Flow keys', one => h('code', one.pattern)],
  ...FIELDS.map(([option, label, value]) => [label, one =>
    value(one) === undefined ? dim('inherited') : value(one) || (option === 'burst' ? 'the default' : 'no limit'), 'number']),
  ['Actions', one => may('control', q.name) && [edit(q.name, 'Edit', one),
    asks('Delete', { title: `Delete the exception for ${one.pattern}?`, danger: true,
    run: () => ask('POST', ['queues', q.name, 'unlimit'], { pattern: one.pattern }), done: 'Deleted.' })], 'actions'],
], empty('No exceptions', 'An exception gives some flow keys other limits or another weight.')),
may('control', q.name) && edit(q.name, 'Add an exception'));

const FAIR = { off: 'Fair sharing is off.', principal: 'Submitters share the workers fairly.', key: 'Flow keys share the workers fairly.' };

// The limits of the whole queue beside those of each flow key.
export function limitTable(settings) {
  const rows = {
    Concurrency: prefix => settings[`${prefix}concurrency`] && number(settings[`${prefix}concurrency`]),
    Rate: prefix => settings[`${prefix}rate`] && rateText(settings[`${prefix}rate`], settings[`${prefix}rate_period_ms`]),
    Burst: prefix => settings[`${prefix}rate`] && number(settings[`${prefix}rate_burst`] || settings[`${prefix}rate`]),
  };
  const column = (title, prefix) => [title, name => h('span', rows[name](prefix) || dim('no limit')), 'number'];
  return [table('Limits', Object.keys(rows), name => name, [['Limit', name => name], column('Whole queue', ''),
    column('Each flow key', 'key_')]), h('div.foot', dim(FAIR[settings.fair]))];
}

const HELD = { key_concurrency: 'its concurrency limit', key_rate: 'its rate limit', key_pause: 'a pause' };
const UNTIL_RESUMED_MS = Date.UTC(9999, 0, 1);

const pauseKey = (queue, text, key) => asks(text, {
  title: key ? `Pause ${key}?` : 'Pause a flow key', verb: 'Pause', done: 'Paused.',
  text: 'Its tasks wait until you resume it. Tasks that workers have received still run.',
  fields: [!key && field('Flow key', 'flow-key', { required: true })],
  run: values => ask('POST', ['queues', queue, 'pause-key'], { 'flow-key': key, ...values }),
});

const resumeKey = (queue, key) => asks('Resume', { title: `Resume ${key}?`, done: 'Resumed.',
  run: () => ask('POST', ['queues', queue, 'resume-key'], { 'flow-key': key }) });

export function busiestKeys(queue) {
  const keys = live(['queues', queue, 'keys'], { limit: 10 }).body;
  return keys?.length > 0 && card('Busiest flow keys', table('Busiest flow keys', keys, one => one.key, [
    ['Flow key', one => link(one.key, 'tasks', { queue, flow_key: one.key })],
    ['Held by', one => [one.held && h('span.badge.warn', HELD[one.held] ?? one.held),
      one.paused_until_ms > 0 && one.paused_until_ms < UNTIL_RESUMED_MS && h('small', 'It ends ', time(one.paused_until_ms))]],
    ['Waiting', one => figure(one.waiting), 'number'],
    ['Running', one => one.concurrency ? `${number(one.running)} of ${number(one.concurrency)}` : figure(one.running), 'number'],
    ['Rate', one => one.rate ? rateText(one.rate, one.rate_period_ms) : dim('no limit'), 'number'],
    ['Weight', one => one.weight, 'number'],
    ['Actions', one => may('control', queue) &&
      (one.paused_until_ms > 0 ? resumeKey(queue, one.key) : pauseKey(queue, 'Pause', one.key)), 'actions'],
  ]), may('control', queue) && pauseKey(queue, 'Pause a flow key'));
}

export const demand = name => card('Demand for workers', loaded(live(['queues', name, 'demand']), signal => [
  facts({ Demand: number(signal.demand), 'Could start now': number(signal.startable), Running: number(signal.running) }),
  signal.requirements.some(one => one.require) && table('Demand by requirement', signal.requirements, one => one.require, [
    ['Requirement', one => one.require ? h('code', one.require) : dim('none')],
    ['Could start', one => figure(one.startable), 'number'], ['Running', one => figure(one.running), 'number'],
  ]),
  h('div.foot', dim('An autoscaler can read this as ', h('a', { href: address(['queues', name, 'demand']) }, 'JSON'),
    '. Tasks that a limit holds back count as one at most.')),
]));
