// What the user may do. Pages ask while they describe themselves, and the broker answers all of their questions in one document.
import { live, session, stale, vnet } from './api.js';

const TESTS_MAX = 64, QUERY_MAX = 7000, EVERY_MS = 10000;
// The verbs of which a page needs one. Other pages need see.
const NEEDS = new Map([['', ['monitor']], ['queues', ['monitor']], ['workers', ['monitor']], ['try', ['submit', 'publish', 'call']],
  ['access', ['admin']], ['cluster', ['admin']]]);
let watch, size = 0;
const tests = new Set();

// If the broker cannot say, everything is offered.
const offersAll = () => session.who?.open || !watch?.body && Boolean(watch?.error || stale(watch ?? {}));
export const rightsKnown = () => offersAll() || Boolean(watch?.body);
export const namespace = () => vnet || watch?.body?.vnet || 'default';

// Without a name: on at least one name.
export function may(verb, name) {
  if (offersAll()) return true;
  const some = Boolean(watch?.body?.verbs.includes(verb)), test = `${verb}:${name}`;
  if (!some || !name) return some;
  if (!tests.has(test) && tests.size < TESTS_MAX && (size += encodeURIComponent(test).length + 6) < QUERY_MAX) tests.add(test);
  return !tests.has(test) || watch.body.allowed.includes(test);
}

export function mayOpen(parts, query) {
  const [page] = [parts].flat();
  return (NEEDS.get(page) ?? ['see']).some(verb => may(verb, page === 'try' ? query?.type : query?.queue));
}

// After a page was described. A broker that has refused is not asked again during this login.
export function askRights() {
  if (!session.who || session.who.open) watch = undefined;
  else if (!watch?.error || watch.who !== session.who) {
    watch = Object.assign(live(['acl', 'mine'], { test: [...tests].sort() }, 'rights', EVERY_MS), { who: session.who, aside: true });
  }
  tests.clear();
  size = 0;
}
