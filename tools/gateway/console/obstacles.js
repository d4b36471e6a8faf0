// Which tasks the broker would refuse to retry or to move. The rules for a move follow broker/tasks/edit/copy.c.
import { ask, live, request } from './api.js';
import { may } from './rights.js';

const PAGE_MAX = 1000, TYPES_MAX = 4, SCHEDULED_MAX = 10000, REFRESH_MS = 10000;
// The fields of a listed task that the functions here read.
export const ROW_FIELDS = 'id,state,type,namespace,phase,waits,group,after_group,parent,archived,erased,replaced_by,result_kept,has_steps';

export const isStopping = t => ['cancelling', 'interrupting'].includes(t.phase);

export const canRetry = t => ['failed', 'cancelled', 'lost', 'dead'].includes(t.state) &&
  !t.archived && !t.erased && !t.replaced_by && t.result_kept !== false;

// A move and a rerun submit a copy. That needs the task's submission, and works only within its namespace.
export const canCopy = t => Boolean(t.type) && !t.namespace && !t.erased && may('submit', t.type);

// As far as a row of a list can tell. It has neither its parent's steps nor the later tasks.
export function looksMovable(t) {
  const isTied = t.waits > 0 || t.group || t.after_group || isStopping(t);
  const isWaiting = ['scheduled', 'ready'].includes(t.state);
  return (t.state === 'dead' || isWaiting && !isTied) && !t.archived && !t.has_steps && canCopy(t);
}

// A broker before 0.6.0 does not report has_steps. Then only the details of a task tell, and a row of a list does not.
const isKnown = t => t.has_steps !== undefined;
const hasJournal = t => t.has_steps ?? Boolean(t.steps || t.unread_messages || t.generation || t.cancel_requested_ms);
const isTiedBySteps = (t, parent) => hasJournal(t) || t.state !== 'dead' && Boolean(parent) && hasJournal(parent) && !parent.archived;
const details = id => live(['tasks', id], { steps: 1 }, `details ${id}`, REFRESH_MS);

// For the page of a task. `graph` is the live document of the tasks around it. It is false until all that matters has arrived.
export function canMove(t, graph) {
  if (!looksMovable(t)) return false;

  const parent = t.parent && details(t.parent);
  const isAwaited = t.state !== 'dead' && graph.body?.some(one => one.state === 'scheduled' && one.after.includes(t.id));
  return !graph.loading && !parent?.loading && !isAwaited && !isTiedBySteps(t, parent?.body);
}

// For a page of a list. Tasks of one type tend to be alike, so one of them tells what their rows do not.
export function canMoveSome(rows) {
  const awaited = new Set(rows.map(t => t.waits_for));
  const candidates = rows.filter(t => looksMovable(t) && (t.state === 'dead' || !awaited.has(t.id)));
  if (candidates.some(t => (isKnown(t) || !t.acquired) && !t.parent)) return true;

  const samples = [...Map.groupBy(candidates, t => t.type).values()].map(([first]) => first);
  return samples.length > TYPES_MAX || samples.some(({ id, parent }) => {
    const own = details(id), above = parent && details(parent);
    return own.body && !above?.loading && !isTiedBySteps(own.body, above?.body);
  });
}

// Calls take(rows, response) for each page of a search, until it returns false.
export async function eachPage(options, take) {
  for (let cursor = ''; cursor !== null;) {
    const page = await request('GET', 'tasks', { ...options, cursor, limit: PAGE_MAX });
    if (await take(await page.json(), page) === false) return;
    cursor = page.headers.get('X-Next-Cursor');
  }
}

// Returns an async function that tells whether a listed task can be moved. What it cannot look up is left to the broker.
export async function moveTest() {
  const show = id => ask('GET', ['tasks', id], { steps: 1 }).catch(() => undefined);
  const awaited = new Set(), parents = new Map();

  // A task names only the tasks that it comes after, and a row only the first of them.
  let left = SCHEDULED_MAX;
  for (const queue of (await ask('GET', 'queues').catch(() => [])).filter(one => one.blocked > 0 && may('see', one.name))) {
    await eachPage({ queue: queue.name, state: 'scheduled', fields: 'id,waits,waits_for' }, async rows => {
      for (const t of rows) {
        const others = t.waits > 1 ? (await show(t.id))?.after ?? [] : [];
        for (const id of [t.waits_for, ...others]) awaited.add(id);
      }
      return (left -= rows.length) > 0;
    }).catch(() => {});
    if (left <= 0) break;
  }

  return async row => {
    if (row.state !== 'dead' && awaited.has(row.id)) return false;
    if (row.parent && !parents.has(row.parent)) parents.set(row.parent, show(row.parent));
    return !isTiedBySteps(isKnown(row) ? row : await show(row.id) ?? row, await parents.get(row.parent));
  };
}
