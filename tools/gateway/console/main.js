// The frame of the console: navigation, login, and which page the URL means.
import { access } from './access.js';
import { ask, connect, live, request, root, session, settle, vnet } from './api.js';
import { reportUnfinishedChange } from './bulk.js';
import { cluster, clusterTrouble } from './cluster.js';
import { deadLetters } from './dead.js';
import { draw, h, here, redraw } from './dom.js';
import { group, groups } from './groups.js';
import { canRefresh, forgetProviderLogin, logInWith, logOut, providerLogin, renewalBanner, renewByRefresh, watchLogin } from './login.js';
import { overview } from './overview.js';
import { action, badge, button, card, closeDialog, field, form, head, link, loaded, overlays, row } from './parts.js';
import { namespacePicker, personName, principalPicker } from './pickers.js';
import { answerFromPopup, goToProvider, loginWorks, mayRedirect, provider, tokensByRedirect } from './provider.js';
import { queue, queues } from './queues.js';
import { askRights, mayOpen, rightsKnown } from './rights.js';
import { schedule, schedules } from './schedules.js';
import { task } from './task.js';
import { tasks } from './tasks.js';
import { tryIt } from './try.js';
import { ago } from './words.js';
import { directory, worker, workers } from './workers.js';

// [title, icon, the page, the page of one]. A page gets {name, query, state}; its state lasts until it is left, then state.end() is called.
const PAGES = new Map(Object.entries({
  '': ['Overview', 'M1 9h3l2-6 4 11 2-5h3', overview],
  queues: ['Queues', 'M2 4h12M2 8h12M2 12h7', queues, queue],
  tasks: ['Tasks', 'M2 2h12v12H2zM5 8l2 2 4-4', tasks, task],
  groups: ['Groups', 'M1 2h4v4H1zM1 10h4v4H1zM11 6h4v4h-4zM5 4h3v8H5M8 8h3', groups, group],
  dead: ['Dead letters', 'M1 3h14v10H1zM1 4l7 5 7-5', deadLetters],
  workers: ['Workers', 'M2 2h12v5H2zM2 9h12v5H2zM5 4.5h1M5 11.5h1', workers, worker],
  directory: ['Directory', 'M2 7a5 5 0 1 0 0-.1M11 11l4 4', directory],
  schedules: ['Schedules', 'M1.5 8a6.5 6.5 0 1 0 0-.1M8 4v4l3 2', schedules, schedule],
  try: ['Try it', 'M4 2l10 6-10 6z', tryIt],
  access: ['Access', 'M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2', access],
  cluster: ['Cluster', 'M6 1h4v4H6zM1 11h4v4H1zM11 11h4v4h-4zM8 5v3M3 11V8h10v3', cluster],
}));
const NOWHERE = ['No such page', '', () => head('No such page', link('Go to the overview', ''))];
const brand = h('a.brand', { href: '#/' }, h('img', { src: `${root}console/icon.svg`, alt: '', width: 26, height: 26 }), 'Hillock');
const toHeading = () => document.querySelector('h1')?.focus();
const RETRY_MS = 5000;
let loggedIn = false;
// returning: the promise of the provider's tokens, until the login page has taken them.
let state = {}, returning;

// Only a leader can store a login. Until there is one, any node accepts the token and says which nodes answer.
async function enter(token, logIn) {
  const mine = state;
  while (state === mine) {
    try {
      await logIn();
      mine.waiting = '';
      return;
    } catch (error) {
      const passing = [502, 503, 504].includes(error.status);
      mine.waiting = passing && (mine.waiting || error.message);
      if (!passing) throw error;
    }
    const nodes = token && await request('GET', 'cluster', {}, undefined, { Authorization: `Bearer ${token}` }).then(
      answer => answer.json(), () => null);
    if (nodes) mine.waiting = clusterTrouble(nodes) || mine.waiting;
    redraw();
    await new Promise(go => setTimeout(go, 2000));
  }
}

function enterByToken({ token: typed }) {
  const token = typed.trim() || undefined;
  return enter(token, () => ask('POST', 'login', {}, JSON.stringify({ token })).then(forgetProviderLogin));
}

// If the person has principals other than the one that was refused, the refusal has their names, and the page offers them.
function enterByProvider(tokens, principal) {
  const mine = state;
  return enter(tokens.id, () => logInWith(tokens, principal)).catch(error => {
    const names = error.reason === 'wrong_principal' ? error.subject?.split(',') : undefined;
    Object.assign(mine, { refusal: error.message, tokens, principals: names });
    redraw();
  });
}

// Finishes a login through the provider, or renews one that has ended. While the provider does not answer, the page stays.
async function resume() {
  const mine = state, tokens = returning, show = error => { mine.refusal = error.message; };
  returning = undefined;
  while (state === mine) {
    mine.provider = await provider().catch(() => undefined);
    if (mine.provider !== undefined) break;
    await new Promise(go => setTimeout(go, RETRY_MS));
  }
  redraw();
  await tokens?.then(one => one && enterByProvider(one)).catch(show);
  if (mine.provider && mayRedirect() && canRefresh()) await renewByRefresh();
  while (state === mine && session.who === null && mine.provider && mayRedirect() && providerLogin()) {
    await goToProvider(mine.provider, true).catch(show);
    redraw();
    await new Promise(go => setTimeout(go, RETRY_MS));
  }
  redraw();
}

function login() {
  const secure = location.protocol === 'https:';
  return h('main.login', { key: 'login' }, brand, card('', form(state, enterByToken, [
    head('Log in', 'This broker requires authentication.'),
    state.refusal && h('p.note.bad', { role: 'alert' }, state.refusal),
    state.principals && row(state.principals.map(name => button(`Log in as ${name}`, () => enterByProvider(state.tokens, name)))),
    state.provider && row(button(`Log in with ${new URL(state.provider.issuer).host}`, () => goToProvider(state.provider).catch(error => {
      state.refusal = error.message;
      redraw();
    }), 'primary')),
    state.waiting && h('div.note.bad', { role: 'alert' }, h('strong', 'You will be logged in when the broker is back. '), state.waiting),
    // Password managers want a name.
    h('input', { hidden: true, autocomplete: 'username', value: 'hillock' }),
    field('Token', 'token', { type: 'password', autocomplete: 'current-password', required: !secure,
      hint: ['An administrator creates one with ', h('code', 'hillock token add NAME'), '.', secure && ' Empty: use your certificate.'] }),
  ], h(state.provider ? 'button.plain' : 'button.primary', 'Log in'), vnet && namespacePicker())));
}

function freeze() {
  session.frozen = !session.frozen;
  draw();
}

function frame() {
  const { page, name, query } = here(), [title, , all, one = all] = PAGES.get(page) ?? NOWHERE, { who, frozen } = session;
  const key = who === null ? 'login' : `${vnet}/${page}/${name}`;
  if (state.key !== key) {
    state.end?.();
    state = { key };
    if (who === null) queueMicrotask(() => document.querySelector('[name=token]').focus());
    if (who === null) resume();
  }
  const heading = `${who === null ? 'Log in' : name ? `${name} · ${title}` : title} · Hillock`;
  if (document.title !== heading) document.title = heading;
  if (who) {
    loginWorks();
    returning = undefined;
    if (!loggedIn) reportUnfinishedChange();
  }
  loggedIn = Boolean(who);
  const refused = rightsKnown() && { code: 'PERMISSION', text: 'Your principal lacks the permission for this page.' };
  const body = who === null ? login() : !PAGES.has(page) || mayOpen(page) ? (name ? one : all)({ name, query, state })
    : [head(title), loaded({ error: refused })];
  const offered = [...PAGES].filter(([path]) => mayOpen(path));
  askRights();
  const nodes = who && session.leaderless && page !== 'cluster' && mayOpen('cluster') && live('cluster');
  const { loading, since, connected, ...contact } = settle(), away = !session.ended && contact.away;
  if (who === null) return [body, null, overlays()];
  return [
    h('header', button('Skip to the page', toHeading, 'skip'), brand,
      h('nav', { 'aria-label': 'Pages' }, offered.map(([path, [text, d]]) =>
        h('a', { key: path, href: `#/${path}`, 'aria-current': path === page && 'page' },
          h('svg', { viewBox: '0 0 16 16', 'aria-hidden': true }, h('path', { d })), text))),
      h('div.session', row(badge(away || session.ended ? 'offline' : frozen ? 'frozen' : connected ? 'live' : 'loading'),
        button(frozen ? 'Go live' : 'Freeze', freeze, 'quiet')),
        namespacePicker(), who?.principal && [personName(), row(principalPicker(), action('Log out', logOut))])),
    h('main', { key, class: Boolean(since) && 'old', 'aria-busy': (loading || !who) && !away && !session.ended },
      renewalBanner(),
      away && h('div.note.bad', { role: 'alert' }, h('strong', 'No contact with the broker. '), 'The console keeps trying. ',
        nodes?.body && !nodes.away && clusterTrouble(nodes.body), h('small', away)),
      away && since && h('p.note', h('strong', 'This data is out of date. '), `Last updated: ${ago(since)}.`), body),
    overlays(renewalBanner()),
  ];
}

addEventListener('hashchange', () => {
  closeDialog();
  toHeading();
  scrollTo(0, 0);
});
addEventListener('keydown', event => {
  const first = document.querySelector('main label input');
  if (event.key !== '/' || !first || event.target.closest('input, textarea, select, dialog')) return;
  event.preventDefault();
  first.focus();
});
document.addEventListener('visibilitychange', () => draw());
setInterval(() => session.frozen || redraw(), 1000);

if (answerFromPopup()) {
  draw(() => h('main.login', brand, card('', h('p', 'The provider has answered. You can close this window.'))));
} else {
  returning = tokensByRedirect();
  // The login page shows it.
  returning.catch(() => {});
  watchLogin();
  connect();
  draw(frame);
}
