// Retries, cancels or moves the tasks that a search finds. It changes only those that it has counted for the confirmation.
import { ask, request, root } from './api.js';
import { action, dialog, field, tell } from './parts.js';
import { may } from './rights.js';
import { count, number } from './words.js';

const TASKS_MAX = 10000, PAGE_MAX = 1000, AT_ONCE = 4;
// [the states that it applies to, the word for the result, the fields of its dialog]
const CHANGES = {
  Retry: [['failed', 'cancelled', 'expired', 'lost', 'dead'], 'retried'],
  Cancel: [['scheduled', 'ready', 'leased', 'started'], 'cancelled', () => field('Reason', 'reason')],
  Move: [['scheduled', 'ready', 'dead'], 'moved', () => field('Target queue', 'target', { required: true })],
};

async function find(chosen, states) {
  const ids = [];
  for (let cursor = ''; cursor !== null;) {
    const page = await request('GET', 'tasks', { ...chosen, cursor, fields: 'id,state', limit: PAGE_MAX });
    ids.push(...(await page.json()).filter(task => states.includes(task.state)).map(task => task.id));
    if (ids.length > TASKS_MAX) throw new Error(`The search finds more than ${number(TASKS_MAX)} tasks. Narrow it.`);
    cursor = page.headers.get('X-Next-Cursor');
  }
  return ids;
}

// A new login reloads the page, so the tab's storage has what to say if a change never ends. Returns the text that was there.
function keepWarning(text) {
  try {
    const key = `hillock bulk ${root}`, before = sessionStorage.getItem(key);
    sessionStorage[text ? 'setItem' : 'removeItem'](key, text);
    return before;
  } catch { return null; /* the browser denies storage */ }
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
  const [states, result, fields] = CHANGES[verb], ids = await find(chosen, states);
  if (!ids.length) throw new Error(`The search finds no task that can be ${result}.`);
  dialog({
    title: `${verb} ${count(ids.length, 'task')}?`, verb, danger: verb === 'Cancel', fields: fields?.(),
    text: 'This covers all pages of the search. Keep the tab open until it is done.', run: values => change(verb, ids, values),
    done: errors => `${count(ids.length - errors.length, 'task')} ${result}.` +
      (errors.length ? ` ${number(errors.length)} refused, the first with: ${errors[0].message}` : ''),
  });
}

// Offers the changes that apply to some of the rows, if the user may change all of them.
export const bulkActions = (chosen, rows) => rows.every(task => may('control', task.queue)) &&
  Object.entries(CHANGES).map(([verb, [states]]) =>
    rows.some(task => states.includes(task.state) && (verb !== 'Move' || may('submit', task.type))) &&
    action(`${verb} all…`, () => confirm(verb, chosen)));
