// Schedules: when they are due, and what became of them.
import { ask, live } from './api.js';
import { h, here, refine } from './dom.js';
import {
  action, asks, badge, card, dim, empty, facts, field, filter, filters, head, link, loaded, numbers, ownership, paged, time,
} from './parts.js';
import { contentOf, viewer } from './payload.js';
import { may } from './rights.js';
import { sentWith } from './task.js';
import { taskLink } from './tasks.js';
import { date, duration, holds, number } from './words.js';

const zone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;
const when = s => s.cron ? [h('code', s.cron), h('small', s.zone || 'UTC')] : s.every_ms ? `every ${duration(s.every_ms)}` : 'once';
const lastRun = s => [time(s.last_ms),
  h('div', s.last_code === 'OK' ? s.last_task > 0 && taskLink(s.last_task) : h('span.badge.bad', s.last_code))];

function upcoming({ name, next_ms: next }, query) {
  const shown = query.times === name, times = shown && live(['schedules', name]).body?.upcoming_ms;
  const onclick = () => refine({ times: !shown && name, page: query.page });
  return [h('button.quiet', { 'aria-expanded': String(shown), onclick }, time(next)), (times || [next]).map(ms => h('small', date(ms)))];
}

function add({ name, when: text, timezone, ...options }) {
  const kind = /^\d{4}-/.test(text) ? 'at' : /[ @]/.test(text.trim()) ? 'cron' : 'every';
  return ask('POST', ['schedules', name], { ...options, [kind]: text.trim(), timezone: kind !== 'every' && timezone });
}

const actions = ({ name, paused }) => may('control', name) && [
  action('Run now', () => ask('POST', ['schedules', name, 'run']), `The task of ${name} is submitted.`),
  action(paused ? 'Resume' : 'Pause', () => ask('POST', ['schedules', name, paused ? 'resume' : 'pause']),
    paused ? 'Resumed.' : 'Paused.'),
  asks('Remove', { title: `Remove ${name}?`, text: 'Tasks that it has already submitted are not affected.', danger: true,
    run: () => ask('DELETE', ['schedules', name]).then(() => here().name && location.assign('#/schedules')),
    done: `${name} is removed.` }),
];

export const schedules = ({ query }) => [
  head('Schedules', `Tasks that the broker submits by the clock. Times are shown in ${zone()}.`,
    may('control') && may('submit') && asks('New schedule', { verb: 'Create', run: add, done: 'Scheduled.', fields: [
    field('Name', 'name', { required: true }), field('Type of its tasks', 'type', { required: true }),
    field('When', 'when', { required: true, hint: 'A period (15m), cron fields (0 3 * * *), or one time (2030-12-24 18:00).' }),
    field('Time zone', 'timezone', { value: zone() }), field('Payload', 'payload', { rows: 3 }),
  ] })),
  card('', [filters(filter('Name or type', 'filter', { type: 'search' })), loaded(live('schedules'), rows =>
    paged('Schedules', rows.filter(s => holds(`${s.name} ${s.type}`, query.filter)), s => s.name, [
      ['Schedule', s => [link(s.name, ['schedules', s.name]), h('small', s.type), ownership(s)], '', s => s.name], ['When', when],
      ['Next', s => s.paused ? badge('paused') : s.next_ms ? upcoming(s, query) : dim('never'), 'short', s => s.next_ms || Infinity],
      ['Last', lastRun, 'short', s => s.last_ms],
      numbers('Runs', s => s.fired_total), numbers('Skipped', s => s.skipped_total), ['Actions', actions, 'actions'],
    ], rows.length ? empty('No matching schedules')
      : empty('No schedules yet', 'A schedule submits a task at an interval, by a cron expression, or once.')))]),
];

export function schedule({ name, state }) {
  const one = live(['schedules', name]), s = one.body;
  return [head([name, ' ', s?.paused && badge('paused')], link('All schedules', 'schedules'), s && actions(s)), loaded(one, () =>
    h('div.halves', h('div.stack',
      card('Schedule', facts({ When: s.at_ms ? `once, at ${date(s.at_ms)}` : when(s), 'If the last task is unfinished': s.overlap,
        'If a run was missed': s.misfire, 'Last run': lastRun(s), Runs: number(s.fired_total), Skipped: number(s.skipped_total),
        Created: time(s.created_ms), Owner: s.owner, Suspended: s.suspended })),
      card(`Next runs, in ${zone()}`, s.upcoming_ms.length ? h('ul.list', s.upcoming_ms.map(ms => h('li', h('div', date(ms)), time(ms))))
        : empty('None'))),
    h('div.stack', card('Its tasks are sent with', sentWith(s)), viewer('Payload', contentOf(s, 'payload'), state))))];
}
