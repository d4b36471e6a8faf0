// Retries, cancels or moves the tasks that a search finds. It changes only those that it has counted for the confirmation.
import { ask, root } from './api.js';
import { ROW_FIELDS, canMoveSome, canRetry, eachPage, isStopping, looksMovable, moveTest } from './obstacles.js';
import { action, dialog, field, tell } from './parts.js';
import { tallyOf } from './polling.js';
import { may } from './rights.js';
import { notSearched } from './search.js';
import { count, number } from './words.js';

const TASKS_MAX = 10000, AT_ONCE = 4;
const canCancel = t => ['scheduled', 'ready', 'leased', 'started'].includes(t.state) && !isStopping(t);
// [whether it applies to a listed task, the word for the result, the fields of its dialog]
const CHANGES = {
  Retry: [canRetry, 'retried'],
  Cancel: [canCancel, 'cancelled', () => field('Reason', 'reason')],
  Move: [looksMovable, 'moved', () => field('Target queue', 'target', { required: true })],
};

// Returns the tasks to change, the number of all tasks that the search finds, and a sentence on the payloads that it has left out.
async function find(verb, chosen) {
  const tasks = [], tallies = [];
  let found = 0;
  await eachPage({ ...chosen, fields: ROW_FIELDS }, (rows, page) => {
    if (chosen.contains) tallies.push(tallyOf(page));
    found += rows.length;
    tasks.push(...rows.filter(CHANGES[verb][0]));
    if (tasks.length > TASKS_MAX) throw new Error(`The search finds more than ${number(TASKS_MAX)} tasks. Narrow it.`);
  });
  return [verb === 'Move' && tasks.length > 0 ? await movable(tasks) : tasks, found, notSearched(tallies)];
}

async function movable(tasks) {
  tell(`Checking which of ${count(tasks.length, 'task')} can be moved…`);
  const canMove = await moveTest(), left = tasks.values(), refused = new Set();
  await Promise.all(Array.from({ length: AT_ONCE }, async () => {
    for (const task of left) if (!await canMove(task)) refused.add(task);
  }));
  return tasks.filter(task => !refused.has(task));
}

// A new login reloads the page, so the tab's storage has what to say if a change never ends. Returns the text that was there.
function keepWarning(text) {
  try {
    const key = `hillock bulk ${root}`, before = sessionStorage.getItem(key);
    sessionStorage[text ? 'setItem' : 'removeItem'](key, text);
    return before;
  } catch {
    // The browser denies storage.
    return null;
  }
}

// Call it when a user has logged in.
export function reportUnfinishedChange() {
  const warning = keepWarning('');
  if (warning) tell(warning, true);
}

// Returns the errors of the tasks that were not changed.
async function change(verb, ids, values) {
  const left = [...ids], errors = [], warning = `“${verb} all” was interrupted before it had changed all ${count(ids.length, 'task')}.`;
  const loggedOut = () => errors.at(-1)?.status === 401;
  keepWarning(warning);
  await Promise.all(Array.from({ length: AT_ONCE }, async () => {
    while (left.length && !loggedOut())
      await ask('POST', ['tasks', left.shift(), verb.toLowerCase()], values).catch(error => errors.push(error));
  }));
  if (loggedOut()) throw new Error(warning);
  keepWarning('');
  if (errors.length === ids.length) throw errors[0];
  return errors;
}

async function confirm(verb, chosen) {
  const [, result, fields] = CHANGES[verb], [tasks, found, left] = await find(verb, chosen);
  const ids = tasks.map(task => task.id);
  if (!ids.length) throw new Error(`The search finds no task that can be ${result}. ${left}`);
  dialog({
    title: `${verb} ${count(ids.length, 'task')}?`, verb, danger: verb === 'Cancel', fields: fields?.(),
    text: [left ? `This covers only the matches in the payloads that were searched. ${left}` : 'This covers all pages of the search. ',
      'Keep the tab open until it is done.',
      found > ids.length && ` It leaves out ${count(found - ids.length, 'task')} that cannot be ${result}.`],
    run: values => change(verb, ids, values),
    done: errors => `${count(ids.length - errors.length, 'task')} ${result}.` +
      (errors.length ? ` ${number(errors.length)} refused, the first with: ${errors[0].message}` : ''),
  });
}

// Offers the changes that apply to some of the rows, if the user may change all of them.
export const bulkActions = (chosen, rows) => rows.every(task => may('control', task.queue)) &&
  Object.entries(CHANGES).map(([verb, [applies]]) => (verb === 'Move' ? canMoveSome(rows) : rows.some(applies)) &&
    action(`${verb} all…`, () => confirm(verb, chosen)));
