// The first page: what needs somebody, and how much is going on.
import { anyStale, isOfOtherCell, live, rates, session, stale } from './api.js';
import { charts } from './charts.js';
import { clusterTrouble } from './cluster.js';
import { h, url } from './dom.js';
import { badge, card, copyable, empty, facts, head, jump, link, loaded, table, tiles } from './parts.js';
import { allQueues, queueColumns } from './queues.js';
import { may, namespace } from './rights.js';
import { ago, count, date, number, size, sum } from './words.js';

const OF_A_KIND = 3, DAY_MS = 864e5;

// A need is [how bad, what, what follows, the way to the remedy].
function brokerNeeds(stats, nodes) {
  const { log_disk_free_bytes: free, log_full: full } = stats, ends = stats.tls_certificate_expires_seconds * 1000;
  const largest = jump('Longest queues', 'queues', { sort: '-Ready' });
  const trouble = nodes && clusterTrouble(nodes);
  return [
    (full || free < Math.max(2 ** 30, stats.log_segment_bytes_on_disk / 10)) && [full ? 'urgent' : 'warning',
      full ? 'The disk is full: new tasks are refused' : 'The disk is nearly full',
        `${size(free)} are free. Free disk space, or purge queues.`,
      largest],
    stats.memory_level && [stats.memory_level > 2 ? 'urgent' : 'warning', 'Memory is low',
      `${size(stats.memory_used_bytes)} of ${size(stats.memory_cap_bytes)} are in use. Raise memory_cap, or shorten queues.`, largest],
    ends && ends < Date.now() + 14 * DAY_MS && [ends < Date.now() + DAY_MS ? 'urgent' : 'warning',
      `The certificate ${ends < Date.now() ? 'expired' : 'expires'} ${ago(ends)}`, 'Replace its file, then:',
        copyable('hillock node reload')],
    stats.damage_time_seconds * 1000 > Date.now() - 30 * DAY_MS && ['warning', 'Damage was found on the disk',
      `${count(stats.damage_tasks_lost_total, 'task')} lost, ${stats.damage_tasks_set_aside_total} set aside.`,
      jump('Dead letters', 'dead')],
    stats.history_gap_seconds && ['warning', 'The history has a gap',
      `Tasks that finished before ${date(stats.history_complete_from_seconds * 1000)} may be missing.`],
    trouble && ['urgent', 'The cluster is degraded', trouble, jump('See the nodes', 'cluster')],
  ].filter(Boolean);
}

const few = (rows, more, to, need) => [...rows.slice(0, OF_A_KIND).map(need),
  ...rows.length > OF_A_KIND ? [['more', `${more}: ${number(rows.length - OF_A_KIND)} more`, '', jump('See all', ...to)]] : []];

// By the `problem` of a finding of doctor: [how bad, the heading, the remedy].
const PROBLEMS = {
  no_worker: ['urgent', name => `No worker serves ${name}`, 'Start a worker'],
  no_taker: ['urgent', name => `No worker takes tasks from ${name}`, 'Open the queue'],
  unfit: ['urgent', name => `Tasks in ${name} match no worker`, 'Open the queue'],
  unreadable: ['urgent', name => `${name} is blocked`, 'Open the queue'],
  failing: ['urgent', name => `Tasks in ${name} are failing`, 'Open the queue'],
  failing_steps: ['warning', name => `Steps in ${name} are failing`, 'See the tasks'],
  changed_code: ['warning', name => `New code in ${name} leaves out finished steps`, 'Open the queue'],
  dead: ['warning', name => `${name} has dead letters`, 'See why'],
  paused: ['warning', name => `${name} is paused`, 'Open the queue'],
  late: ['warning', name => `${name} is falling behind`, 'Add workers'],
  full: ['warning', name => `${name} is nearly full`, 'Open the queue'],
  closed: ['warning', name => `${name} is closed to new tasks`, 'See the queue'],
};
const capital = text => text[0].toUpperCase() + text.slice(1), sentence = text => `${capital(text)}.`;

function queueNeed({ problem, queue, vnet: its, text }) {
  const [level, heading, remedy] = PROBLEMS[problem];
  const list = { dead: url('dead', { queue }), failing_steps: url('tasks', { queue, steps: 'failing' }) }[problem];
  const other = its && its !== namespace();
  return [level, heading(other ? `${queue} (namespace ${its})` : queue), sentence(text),
    (!list || may('see', !other && queue)) &&
      h('a.button', { href: `${other ? url('', { vnet: its }) : ''}#/${list ?? url(['queues', queue])}` }, remedy)];
}

// What the rows of `hillock doctor --queues` say.
function doctorNeeds(rows) {
  const suspended = rows.filter(row => row.check === 'suspended' && row.state === 'warn');
  return [
    ...rows.filter(row => row.state !== 'ok' && !suspended.includes(row)).flatMap(row => {
      const { check, detail, error, namespace, findings, count: all } = row;
      // The row about queues tells a non-administrator once.
      if (error?.code === 'PERMISSION') return [];
      if (error || row.state === 'skip') return [['not checked', capital(check), sentence(detail.replace(/^not checked: /, ''))]];
      if (check === 'moves') return [['urgent', `Check the move of namespace "${namespace}"`, sentence(detail)]];
      if (!findings) return [['warning', `Check the ${check}`, sentence(detail)]];
      const shown = findings.filter((one, i) => findings[i - OF_A_KIND]?.problem !== one.problem);
      const more = all - shown.length;
      return [...shown.map(queueNeed), more > 0 && ['more', `${capital(check)}: ${number(more)} more`, '', jump('See all', 'queues')]];
    }),
    ...few(suspended, 'Suspended', ['access'], row => ['suspended', capital(row.detail),
      'It resumes when its owner has the permission again.']),
  ].filter(Boolean);
}

// A need for each document from which nothing can be concluded now.
const unchecked = documents => Object.entries(documents).filter(([, watch]) => watch).flatMap(([what, watch]) => {
  const why = stale(watch) || (watch.error?.code === 'PERMISSION' ? 'You may not see this.' : watch.error?.text)
    || (!watch.body && 'Waiting for the broker…');
  return why ? [['not checked', what, why]] : [];
});

const scheduleNeeds = schedules => few(schedules.filter(s => !s.paused && !s.suspended &&
  (s.last_code !== 'OK' || (!s.next_ms && !s.fired_total))),
  'Schedules', ['schedules'], s => ['warning', `The schedule ${s.name} submitted no task`,
    s.last_code === 'OK' ? 'Its time has passed.' : `It was refused: ${s.last_code}.`, jump('Open it', 'schedules', { filter: s.name })]);

export function overview({ query, state }) {
  const list = allQueues(), rate = rates(list), broker = may('admin') && live('stats'), stats = broker.body;
  const schedules = may('see') && live('schedules');
  const doctor = live('doctor', { queues: true }), nodes = stats?.cluster_nodes > 0 && live('cluster');
  const needs = [...stats ? brokerNeeds(stats, nodes.body) : [], ...doctorNeeds(doctor.body ?? []), ...scheduleNeeds(schedules.body ?? []),
    ...unchecked({ 'Queues and workers': doctor, 'Disk, memory, certificate': broker, 'Runs of schedules': schedules, Nodes: nodes }),
    ...session.frozen ? [['not checked', 'Anything new', 'The page is frozen.']] : []];
  if (!needs.length && anyStale()) needs.push(['not checked', 'Anything new', anyStale()]);
  const attention = card('Needs attention', needs.length ? h('ul.list', needs.map(([level, what, detail, remedy]) =>
    h('li', { key: what }, badge(level), h('div', h('strong', what), h('p.dim', detail)), remedy)))
    : h('p', h('span.badge.good', 'all is well'), ' Nothing needs you now.'));
  const heading = head('Overview', 'Problems that need attention, and current activity.');
  return [heading, isOfOtherCell(list.error) && attention, loaded(list, queues => {
    const total = name => number(sum(queues, q => q[name]));
    const flow = name => number(rate({}, name) === undefined ? undefined : sum(queues, q => rate(q, name)));
    const longest = [...queues].sort((a, b) => b.ready - a.ready || b.submitted_total - a.submitted_total).slice(0, 8);
    return [
      tiles({ Ready: total('ready'), 'Running': total('leased'), Scheduled: total('scheduled'), 'Dead letters': total('dead'),
        'Submitted/s': flow('submitted_total'), 'Done/s': flow('done_total') }),
      attention,
      queues.length > 0 && charts('', query, state),
      queues.some(q => q.submitted_total || q.ready || q.dead)
        ? card('Busiest queues', table('Queues', longest.sort((a, b) => a.name < b.name ? -1 : 1), q => q.name,
          queueColumns(rate).map(column => column.slice(0, 3))), link('All queues', 'queues'))
        : may('submit') && card('A first task',
          empty('Nothing was submitted yet', 'Any program can be a worker. Start one in a terminal, then send it a task.',
          copyable("hillock work demo.v1.Upper --exec 'tr a-z A-Z'"), jump('Send a task', 'try', { type: 'demo.v1.Upper' }))),
      stats && card('Broker', facts({ Connections: number(stats.conns), Queues: number(stats.queues), Memory: size(stats.memory_used_bytes),
        'Log on disk': size(stats.log_segment_bytes_on_disk), 'Disk free': size(stats.log_disk_free_bytes) })),
    ];
  })];
}
