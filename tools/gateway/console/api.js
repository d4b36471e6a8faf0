// The way to the gateway: requests, and documents that one WebSocket keeps fresh for as long as the page reads them.
import { redraw, url } from './dom.js';
import { PollingSocket } from './polling.js';

const EVERY_MS = 2000, RATE_MS = 10000, REFUSED_MS = 60000;
// A document is old without a sign of life for OLD_MS. The connection is given up after SILENT_MS, which exceeds the gateway's deadline.
const HEARTBEAT_MS = 2000, OLD_MS = 8000, SILENT_MS = 15000;
// For a preview the broker sends up to PEEK_BYTES each of payload and result. A list with previews rests 1 ms for each BYTES_PER_MS.
const PEEK_BYTES = 65536, BYTES_PER_MS = 256;
const vnetOfPage = () => new URLSearchParams(location.search).get('vnet') ?? '';
export let vnet = vnetOfPage();
// who: undefined until the gateway has said it; null: somebody must log in.
// ended: the login has ended, but the page stays because keepsPage() says so. renewal: the promise of one that is under way (login.js).
export const session = { who: undefined, ended: false, keepsPage: () => false, away: '', leaderless: false, frozen: false };
// The gateway's path, with any prefix of a proxy. The page's own URL may lack the trailing slash, or hold a password, which fetch refuses.
export const root = location.origin + new URL('..', import.meta.url).pathname;
export const address = (parts, options) => `${root}v1/${url(parts, { vnet, ...options })}`;

export function visit(place) {
  history.replaceState(null, '', place);
  if (vnet !== vnetOfPage()) forgetDocuments();
  vnet = vnetOfPage();
}

// The browser's Back button can lead to another namespace without loading the page.
addEventListener('popstate', () => vnet === vnetOfPage() || location.reload());

// `path` is below the gateway's root. Referer tells the gateway the page's port where a proxy drops it.
export async function send(path, { headers, ...rest } = {}) {
  const how = { ...rest, headers: { 'X-Hillock': '1', ...headers }, referrerPolicy: 'same-origin' };
  const answer = await fetch(root + path, how).catch(() => {
    throw new Error('The gateway does not answer.');
  });
  if (answer.ok) return answer;
  const { error } = await answer.json().catch(() => ({}));
  const other = [502, 503, 504].includes(answer.status) ? 'The gateway does not answer. A proxy' : 'The gateway';
  throw Object.assign(new Error(error?.text ?? `${other} answers with status ${answer.status}.`),
    { status: answer.status, reason: error?.reason, subject: error?.subject });
}

export async function request(method, parts, options, body, headers) {
  if (session.ended && parts !== 'login') await session.renewal;
  const signal = parts === 'login' || parts === 'cluster' ? AbortSignal.timeout(SILENT_MS) : undefined;
  return send(address(parts, options).slice(root.length), { method, body, headers, signal });
}

export async function ask(method, ...rest) {
  const text = await (await request(method, ...rest)).text();
  if (method !== 'GET') {
    session.frozen = false;
    watches.forEach(stop);
    redraw();
  }
  return text ? JSON.parse(text) : {};
}

const watches = new Map();
let socket, again, heard, lastId = 0, connects = 0;
// Times are those of the wall clock, which goes on while the computer sleeps. If it was set back, the age is unknown.
const within = (ms, since) => Math.abs(Date.now() - since) < ms;

setInterval(() => {
  if (!socket || within(SILENT_MS, heard)) return;
  socket = socket.close();
  reconnect('The gateway does not answer.');
}, 1000);

function forgetDocuments() {
  watches.forEach(stop);
  watches.clear();
}

function loginIs(who) {
  session.ended = !who && Boolean(session.who) && session.keepsPage();
  if (session.who && who && who.principal !== session.who.principal) forgetDocuments();
  if (!session.ended) session.who = who;
  if (session.ended) session.away = '';
  if (who && !socket) use(new WebSocket(address('live').replace('http', 'ws')));
}

export async function connect() {
  // The answer to an earlier call may be about an earlier cookie.
  const mine = ++connects;
  clearTimeout(again);
  socket = socket?.close();
  watches.forEach(stop);
  try {
    const who = await ask('GET', 'login', { quiet: true });
    if (mine === connects) loginIs(who.principal === null ? null : who);
  } catch (error) {
    if (mine !== connects) return;
    if (error.status === 401) loginIs(null);
    else reconnect(error.message);
  }
  if (session.who === null) session.away = '';
  redraw();
}

function poll(path) {
  const target = new URL(root + path);
  if (vnet && !target.searchParams.has('vnet')) target.searchParams.set('vnet', vnet);
  return fetch(target, { headers: { 'X-Hillock': '1' }, referrerPolicy: 'same-origin', signal: AbortSignal.timeout(SILENT_MS) });
}

function use(mine) {
  socket = mine;
  heard = Date.now();
  mine.onmessage = event => {
    if (socket !== mine) return;
    const message = JSON.parse(event.data);
    heard = Date.now();
    session.away = '';
    (message.heartbeat ? heartbeat : receive)(message);
  };
  // The gateway answers requests, but no WebSocket opens.
  mine.onclose = () => socket === mine && use(new PollingSocket(poll));
  mine.onopen = () => {
    mine.onclose = () => socket === mine && reconnect(mine instanceof PollingSocket ? 'The gateway does not answer.' : '');
    mine.send(JSON.stringify({ heartbeat: HEARTBEAT_MS }));
    subscribe();
  };
  if (mine.readyState === WebSocket.OPEN) mine.onopen();
}

function reconnect(why = '') {
  session.away = why;
  session.leaderless = false;
  clearTimeout(again);
  again = setTimeout(connect, why ? EVERY_MS : 200);
  redraw();
}

// The gateway sends a document only when it changes, so a heartbeat confirms those that it is still asking for.
function heartbeat({ broker }) {
  session.leaderless = !broker;
  for (const watch of watches.values()) {
    if (watch.id && watch.answered === watch.id && !watch.away && (broker || watch.get === 'cluster')) watch.confirmed = Date.now();
  }
  if (!session.frozen) redraw();
}

// The broker answers, but does not serve the user's own namespace.
export const isOfOtherCell = error => error?.reason === 'other_cell';

const peekedBytes = rows => rows.reduce((all, t) => all + Math.min(t.size, PEEK_BYTES) + Math.min(t.result_bytes ?? 0, PEEK_BYTES), 0);

function receive({ id, status, body, next, history_from_ms: reach, history_omits: omits, incomplete, search }) {
  const watch = [...watches.values()].find(one => one.id === id), at = performance.now();
  if (!watch) return;
  // The document stays, and with it a form that shows it.
  if (status === 401) return reconnect();
  watch.loading = false;
  watch.away = [503, 504].includes(status) && !isOfOtherCell(body.error) && body.error.text;
  if (!watch.away) Object.assign(watch, { answered: id, confirmed: Date.now() });
  if (!watch.away) Object.assign(watch, status < 400 ? { body, next, reach, omits, incomplete, search, error: null }
    : { body: undefined, error: body.error });
  if (status < 400) {
    // Nothing comes while nothing changes: the last document was still true one period ago.
    const last = watch.past.at(-1);
    if (last?.id === id && at - last.at > 1.5 * watch.every) watch.past.push({ ...last, at: at - watch.every });
    watch.past = [...watch.past.filter((one, i, all) => at - one.at < RATE_MS || i === all.length - 1), { id, at, body }];
  }
  const previewsMs = watch.previews && body.length ? Math.ceil(peekedBytes(body) / BYTES_PER_MS) : 0;
  // A long or heavy list is asked for less often.
  const every = status === 403 ? REFUSED_MS : body.length + previewsMs;
  if (every > 2 * watch.every) stop(Object.assign(watch, { every }));
  redraw();
}

function stop(watch) {
  if (watch.id && socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify({ id: watch.id, stop: true }));
  watch.id = 0;
}

function subscribe() {
  for (const watch of watches.values()) {
    if (!watch.loading && (document.hidden || session.frozen)) stop(watch);
    else if (!watch.id && socket?.readyState === WebSocket.OPEN) {
      watch.id = ++lastId;
      socket.send(JSON.stringify({ id: watch.id, get: watch.get, every: watch.every }));
    }
  }
}

// {body, next, reach, incomplete, search, error, loading}. When the options of a slot change, its old body stays until the new one is
// there.
export function live(parts, options, slot = url(parts), every = EVERY_MS) {
  const get = url(parts, options), watch = watches.get(slot) ?? {};
  if (watch.get !== get) stop(Object.assign(watch, { get, loading: true, every, past: [], previews: options?.preview }));
  watch.read = true;
  watches.set(slot, watch);
  return watch;
}

// Why a document is not current, or ''. One that has not arrived yet is not old.
export const stale = watch => session.away || watch.away || (session.leaderless && watch.get !== 'cluster' && 'No leader answers.')
  || (!session.frozen && watch.confirmed && !within(OLD_MS, watch.confirmed) && 'No new data is arriving.') || '';

export const anyStale = () => [...watches.values()].map(stale).find(Boolean);

// After a page was described: ends what it no longer reads, and says how it is with the rest.
export function settle() {
  for (const [slot, watch] of watches) {
    if (!watch.read && watches.delete(slot)) stop(watch);
    watch.read = false;
  }
  subscribe();
  const all = [...watches.values()];
  const silent = socket && !session.frozen && !within(OLD_MS, heard) && 'The gateway does not answer.';
  const away = session.away || silent || anyStale() || (session.leaderless && 'No leader answers.');
  const times = all.filter(watch => watch.body && !watch.aside && stale(watch)).map(watch => watch.confirmed);
  return { loading: all.some(watch => watch.loading), away, since: times.length > 0 && Math.min(...times),
    connected: socket?.readyState === WebSocket.OPEN && !all.some(watch => !watch.confirmed) };
}

// rate(row, counter) in a second, for a list of named rows; undefined until that can be known.
export function rates(watch) {
  const { past, every } = watch;
  if (stale(watch)) return () => undefined;
  const first = past[0], last = past.at(-1);
  if (last && !session.frozen && performance.now() - last.at > 2 * every) return () => 0;
  if (!last || last.at - first.at < every / 2) return () => undefined;
  if (!first.named) first.named = new Map(first.body.map(row => [row.name, row]));
  return (row, counter) => Math.max(0, row[counter] - (first.named.get(row.name)?.[counter] ?? 0)) * 1000 / (last.at - first.at);
}
