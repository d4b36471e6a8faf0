// Dead letters by their cause, and their way back.
import { ask, live, request } from './api.js';
import { h, hereWith } from './dom.js';
import {
  PAGE, action, asks, badge, byCursor, card, dialog, dim, empty, field, filter, filters, head, jump, link, loaded, numbers, ownership,
  paged, table, tell, time,
} from './parts.js';
import { may } from './rights.js';
import { classFilter, taskLink, taskTable } from './tasks.js';
import { count, number } from './words.js';

const BATCH_MAX = 100, HELD_SHOWN = 20, ownJobs = [];

// The broker's jobs choose by whole type and class alone. For a finer filter this tab keeps the pace.
async function pace(queue, chosen, limit, rate) {
  const job = { number: -ownJobs.length - 1, queue, limit, rate, redriven: 0, state: 'running', started_ms: Date.now() };
  const warn = event => event.preventDefault();
  ownJobs.unshift(job);
  addEventListener('beforeunload', warn);
  try {
    for (let cursor = '', left = limit; cursor !== null && left > 0 && job.state === 'running'; left = limit - job.redriven) {
      const page = await request('GET', 'dlq', { ...chosen, queue, cursor, fields: 'id', limit: Math.min(rate, left, BATCH_MAX) });
      const id = (await page.json()).map(task => task.id);
      // A list is not verified, so the redrive applies the filter again.
      const { type, code, text, cause } = chosen;
      const batch = { id, type, code, text, cause };
      if (id.length) job.redriven += (await (await request('POST', ['dlq', queue, 'redrive'], batch)).json()).redriven;
      cursor = page.headers.get('X-Next-Cursor');
      await new Promise(go => setTimeout(go, 1000 * id.length / rate));
    }
    if (job.state === 'running') job.state = 'done';
  } catch (error) {
    job.state = 'failed';
    tell(`The redrive of ${queue} has ended: ${error.message}`, true);
  }
  job.ended_ms = Date.now();
  removeEventListener('beforeunload', warn);
}

async function halt(job) {
  if (job.number < 0) job.state = 'stopped';
  else await ask('POST', ['redrives', job.number, 'stop']);
}

// A job of the broker takes exactly one cause if its queue has no other with that type and class.
async function isOnlyCause({ queue, type, code, cause }) {
  const answer = await request('GET', 'dlq', { queue, type, code, causes: true });
  return !answer.headers.has('X-Next-Cursor') && (await answer.json()).every(one => one.cause === cause);
}

// One job for each queue. Each takes no more than the dialog has said.
async function redrive(causes, chosen) {
  if (chosen.cause) chosen = { ...chosen, type: causes[0].type, code: causes[0].code };
  const { type, code, text } = chosen, queues = new Map();
  const inTab = text || type?.endsWith('*') || chosen.cause && !await isOnlyCause(causes[0]);
  for (const cause of causes) queues.set(cause.queue, (queues.get(cause.queue) ?? 0) + cause.count);

  // The causes also count the dead letters that a redrive leaves alone.
  let total = 0;
  for (const [queue, limit] of queues) {
    const { would } = await ask('POST', ['dlq', queue, 'redrive'], { type, code, text, cause: chosen.cause, limit, dry_run: true });
    if (would) queues.set(queue, would);
    else queues.delete(queue);
    total += would;
  }
  if (!total) throw new Error('Nothing to redrive. Dead letters that a retry could harm stay, and are listed on this page.');
  dialog({
    title: `Redrive up to ${count(total, 'dead letter')}?`, verb: 'Redrive', done: 'The redrive has started.',
    text: [`They go back into ${queues.size === 1 ? [...queues.keys()] : count(queues.size, 'queue')}, with their attempt counts reset.`,
      ' Those that a retry could harm stay, and are listed on this page.',
      inTab ? ' With this filter, the tab must stay open until that is done.' : ' The redrive continues if you close the tab.'],
    fields: field('Tasks per second, for each queue', 'rate', { type: 'number', min: 1, value: 100, required: true }),
    run: async ({ rate }) => {
      for (const [queue, limit] of queues) {
        if (inTab) pace(queue, chosen, limit, +rate);
        else await ask('POST', ['dlq', queue, 'redrive'], { type, code, limit, rate });
        queues.delete(queue);
      }
    },
  });
}

// The broker drops the letters of one queue at a time.
async function dropShown(causes, { type, code, text, cause }) {
  const queues = [...new Set(causes.map(one => one.queue))], total = async options => {
    let tasks = 0;
    for (const queue of queues) {
      const answer = await ask('POST', ['dlq', queue, 'purge'], { type, code, text, cause, ...options });
      tasks += answer.would ?? answer.purged;
    }
    return count(tasks, 'dead letter');
  };
  dialog({ title: `Drop ${await total({ dry_run: true })}?`, verb: 'Drop', danger: true, done: tasks => `${tasks} dropped.`,
    text: 'This drops all that match the filter when you confirm. They can no longer be redriven.', run: () => total({ yes: true }) });
}

const dropOne = t => may('control', t.queue) && asks('Drop', { title: `Drop dead letter ${t.id}?`,
  text: 'It can no longer be redriven.', danger: true, run: () => ask('DELETE', ['dlq', t.id], { yes: true }), done: 'Dropped.' });

const jobTable = (title, jobs) => jobs.length > 0 && card(title, table(title, jobs, job => job.number, [
  ['Queue', job => link(job.queue, ['queues', job.queue])], ['State', job => [badge(job.state), ownership(job)]],
  ['Requeued', job => [number(job.redriven), job.limit > 0 && [` of ${number(job.limit)}`,
    !job.ended_ms && h('progress', { max: job.limit, value: job.redriven, 'aria-label': 'Requeued' })]]],
  ['Rate', job => `${number(job.rate)}/s`, 'number'], ['Started', job => time(job.started_ms), 'number'],
  ['Actions', job => !job.ended_ms && may('control', job.queue) && action('Stop', () => halt(job), 'Stopped.'), 'actions'],
]));

function heldCard(queue) {
  const held = live('dlq', { queue, held: true, limit: HELD_SHOWN, fields: 'id,type,hold_text' }, 'held');
  return held.body?.length > 0 && card('Left alone by a redrive', table('Left alone by a redrive', held.body, t => t.id, [
    ['Task', t => taskLink(t.id), 'short'], ['Type', t => t.type], ['Why', t => t.hold_text],
  ]), h('div.foot', dim('Open each task to decide on it.', held.next && ' These are the first; hillock dlq ls --held lists all.')));
}

// The link to one cause. That of another namespace is opened there, where its actions work.
function only({ queue, cause, namespace }) {
  const place = hereWith({ queue, cause, cursor: '', page: '' });
  return namespace ? `?${new URLSearchParams({ vnet: namespace })}${place}` : place;
}

const causeCell = c => [h('a.clamp', { href: only(c) }, c.pattern || 'no text'),
  c.pattern !== c.text && h('small.clamp', 'For example: ', c.text)];
const typeCell = c => [c.type, c.queue !== c.type && h('small', `in ${c.queue}`), c.namespace && h('small', `namespace ${c.namespace}`)];

export function deadLetters({ query: { queue, type, code, text, cause, cursor } }) {
  const chosen = { queue, type, code, text, cause };
  const counts = live('dlq', { ...chosen, causes: true }, 'causes'), some = counts.body?.length > 0;
  const list = live('dlq', { ...chosen, preview: true, cursor, limit: PAGE });
  const jobs = [...ownJobs, ...live('redrives', { sort: '-number' }).body ?? []];
  const filtered = Object.values(chosen).some(Boolean), mine = counts.body?.filter(c => !c.namespace && may('control', c.queue));
  return [
    head('Dead letters', 'Tasks that failed permanently. Fix the cause, then redrive them.',
      filtered && jump('Show all', 'dead'), mine?.length > 0 && !counts.loading &&
        [action('Redrive what is shown…', () => redrive(mine, chosen)), action('Drop what is shown…', () => dropShown(mine, chosen))]),
    counts.next && h('p.note.warn', 'There are too many to count at once. These are the causes of the oldest; name a queue to see more.'),
    counts.body?.some(c => c.namespace) && h('p.note.busy', 'To redrive or drop a cause of another namespace, open it first.'),
    some && heldCard(queue),
    jobTable('Redrives', jobs.filter(job => !job.ended_ms)),
    card('', [filters(filter('Queue', 'queue'), filter('Type', 'type'), classFilter(), filter('Error message', 'text'),
      cause && filter('Cause', 'cause')),
      loaded(counts, causes => paged('Causes', causes, c => `${c.cause} ${c.namespace}`, [
        ['Cause', causeCell, '', c => -c.count],
        ['Class', c => badge(c.code), 'short', c => c.code],
        ['Type', typeCell, '', c => c.type], numbers('Tasks', c => c.count),
        numbers('Last', c => c.last_ms, c => time(c.last_ms)),
      ], filtered ? empty('No matching dead letters', 'Names must match exactly. A type may end in *.')
        : empty('No dead letters', 'A task comes here when its attempts are used up, or a worker rejects it.')))]),
    some && card('One by one', loaded(list, rows => [taskTable(rows, null, ['Actions', dropOne, 'actions']), byCursor(list)]),
      jump('Search their payloads', 'tasks', { state: 'dead', ...chosen })),
    jobTable('Earlier redrives', jobs.filter(job => job.ended_ms).slice(0, 5)),
  ];
}
