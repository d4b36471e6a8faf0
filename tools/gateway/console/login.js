// Turns a provider's tokens into a login at the gateway, and renews that before it ends while the page stays.
//
// 1. All tabs have one cookie, so localStorage describes the login for all of them. It never holds a token.
// 2. Tabs pass the tokens to each other. Only the refresh token survives a reload, in sessionStorage.
// 3. A provider may revoke the login if a refresh token is used twice. So each set of tokens has a serial, a tab uses only the set that
//    localStorage names, and only one tab gets the lock of that serial.
// 4. A renewal and a change of the principal both set the cookie. Unless they use a popup, they take turns under one lock for all tabs.
import { ask, connect, request, root, session, visit, vnet } from './api.js';
import { h, redraw } from './dom.js';
import { button } from './parts.js';
import { claimsOf, provider, random, revoke, tokensByPopup, tokensByRefresh } from './provider.js';

const KEY = `hillock login ${root}`, RETRY_MS = 5000, EARLY_MS = 5 * 60000;
// The broker's limit, whatever the token says.
const LOGIN_MAX_MS = 60 * 60000;
const channel = new BroadcastChannel(KEY), withoutStorage = {};
const pause = ms => new Promise(go => setTimeout(go, ms));

function read(storage) {
  try {
    return JSON.parse(window[storage].getItem(KEY));
  } catch { return withoutStorage[storage]; }
}

function write(storage, value) {
  try {
    window[storage][value ? 'setItem' : 'removeItem'](KEY, JSON.stringify(value));
  } catch { withoutStorage[storage] = value; }
}

// {serial, principal, isChosen, principals, needsPair, renewAt}, or nothing unless the user has logged in through the provider.
export const providerLogin = () => read('localStorage');
let tokens = read('sessionStorage') ?? {};
let trouble = '', notBefore = 0, popups = 0, editedForm;

const areCurrent = () => Boolean(tokens.serial) && tokens.serial === providerLogin()?.serial;
export const canRefresh = () => areCurrent() && Boolean(tokens.refresh) && notBefore !== Infinity;
const isDue = () => Date.now() >= providerLogin()?.renewAt;

function keep(next) {
  tokens = next;
  write('sessionStorage', next.refresh && { refresh: next.refresh, serial: next.serial });
}

// With `hasNewCookie`, all tabs connect again.
function publish(next, login, hasNewCookie) {
  write('localStorage', login && { ...login, serial: next.serial });
  const news = { tokens: next, hasNewCookie };
  channel.postMessage(news);
  return receive(news);
}

function receive(news) {
  if (news.isAsking) return areCurrent() && channel.postMessage({ tokens, isReply: true });
  // It may be older than what this tab has.
  if (news.isReply && areCurrent()) return undefined;
  keep(news.tokens);
  if (!news.hasNewCookie) return redraw();

  trouble = '';
  notBefore = 0;
  return connect();
}

// The logout does not wait for the revocation, which the provider may not offer.
function dropLogin() {
  if (tokens.refresh) revoke(tokens.refresh).catch(() => {});
  keep({});
  write('localStorage', null);
}

export function forgetProviderLogin() {
  dropLogin();
  return publish({}, null, true);
}

// It waits for nothing, because the user may close the tab. A renewal that is under way finds the storage empty, and undoes itself.
// The other tabs are told only when the cookie is gone.
export function logOut() {
  dropLogin();
  return ask('DELETE', 'login').finally(forgetProviderLogin);
}

// ---- at the gateway ----

// A broker that knows no pairs takes the access token for a part of the signature.
const isAboutPair = error => ['token_invalid', 'token_too_long'].includes(error.reason);

// Some providers have email and groups only at their userinfo endpoint, which the broker can ask with the access token.
async function present({ id, access }, body, options) {
  const post = async needsPair => {
    const answer = await request('POST', 'login', options, JSON.stringify({ token: needsPair ? `${id}~${access}` : id, ...body }));
    return { ...await answer.json(), needsPair };
  };
  if (access && (await provider()).userinfo) return post(true);

  const withPair = Boolean(access && providerLogin()?.needsPair);
  return post(withPair).catch(async first => {
    if (first.status !== 401 || !access) throw first;
    return post(!withPair).catch(second => {
      const [ofPair, ofIdToken] = withPair ? [first, second] : [second, first];
      throw isAboutPair(ofPair) ? ofIdToken : ofPair;
    });
  });
}

function adopt(fresh, { principal, principals, needsPair, lifetime_ms: lifetime }, isChosen) {
  const leftMs = Math.min(lifetime ?? claimsOf(fresh.id).exp * 1000 - Date.now(), LOGIN_MAX_MS);
  const renewAt = Date.now() + leftMs - Math.min(leftMs / 3, EARLY_MS);
  return publish({ serial: random(), ...fresh }, { principal, isChosen, principals, needsPair, renewAt }, true);
}

// Without `principal`, an earlier choice holds.
export async function logInWith(fresh, principal = providerLogin()?.isChosen ? providerLogin().principal : undefined) {
  return adopt(fresh, await present(fresh, { principal }), Boolean(principal));
}

// If the user has logged out in the meantime, the cookie that came with the answer must go again.
const readopt = (fresh, answer, isChosen) => providerLogin() ? adopt(fresh, answer, isChosen) : request('DELETE', 'login');

// It stays the same principal, so that an open form is not sent with other rights.
async function renewWith(fresh) {
  const login = providerLogin();
  if (login) await readopt(fresh, await present(fresh, { principal: login.principal, renew: true }), login.isChosen);
}

// ---- renewal ----

// The new tokens are published before they are used, because the old refresh token is spent whatever the broker answers.
async function refreshLocked(serial) {
  const replace = next => providerLogin()?.serial === serial && (publish({ ...next, serial: random() }, providerLogin()), tokens);
  try {
    const fresh = await tokensByRefresh(tokens.refresh);
    // A logout in the meantime could revoke only the spent token.
    if (!providerLogin()) revoke(fresh.refresh).catch(() => {});
    return replace(fresh);
  } catch (error) {
    if ([400, 401, 403].includes(error.status)) replace({});
    throw error;
  }
}

// Calls use(tokens), unless another tab is at it. The lock is kept until the other tabs have certainly heard of the next serial.
function refresh(use) {
  const { serial } = tokens;
  return new Promise(resolve => navigator.locks.request(`${KEY} ${serial}`, { ifAvailable: true }, async lock => {
    if (!lock) return resolve(false);
    const work = refreshLocked(serial).then(fresh => fresh && use(fresh).then(() => true));
    resolve(work);
    await work.catch(() => {});
    await pause(RETRY_MS);
  }));
}

// After the broker's refusal this tab does not try again. Another tab, in another namespace, still may.
export function renewByRefresh() {
  const renew = lock => lock && canRefresh() && refresh(renewWith);
  session.renewal = session.renewal ?? navigator.locks.request(KEY, { ifAvailable: true }, renew).catch(error => {
    trouble = error.message;
    notBefore = error.status === 401 ? Infinity : Date.now() + RETRY_MS;
  }).finally(() => {
    session.renewal = undefined;
    redraw();
  });
  return session.renewal;
}

async function byPopup(use) {
  popups++;
  try {
    const fresh = await tokensByPopup();
    if (fresh) await use(fresh);
  } finally { popups--; }
}

const renewByPopup = () => byPopup(renewWith).catch(error => { trouble = error.message; }).then(redraw);

export async function switchPrincipal(principal) {
  // The principal may have no access to the namespace of this page. Then the page goes to the principal's own.
  const use = async fresh => {
    const answer = await present(fresh, { principal }).catch(async error => {
      if (error.status !== 401 || !vnet) throw error;
      const inOwn = await present(fresh, { principal }, { vnet: '' });
      visit(`${location.pathname}${location.hash}`);
      return inOwn;
    });
    await readopt(fresh, answer, true);
  };

  const hasFreshTokens = () => areCurrent() && tokens.id && !isDue();
  if (!hasFreshTokens() && !canRefresh()) return byPopup(use);

  return navigator.locks.request(KEY, async () => {
    // The news of another tab's renewal can arrive after the lock, and a failed renewal keeps its serial locked for RETRY_MS.
    for (const end = Date.now() + 2 * RETRY_MS; Date.now() < end; await pause(100)) {
      if (hasFreshTokens()) return use(tokens);
      if (canRefresh() && await refresh(use)) return undefined;

      // The user has logged out, or the renewal was refused.
      if (!providerLogin() || (areCurrent() && !canRefresh())) break;
    }
    throw new Error('The login could not be renewed. Try again.');
  });
}

// With nothing to lose and no refresh token, the page gives way to the login page, which renews by a redirect. That needs no click.
function keepsPage() {
  const hasInput = editedForm?.isConnected || document.querySelector('dialog');
  return Boolean(providerLogin() && (canRefresh() || popups > 0 || hasInput));
}

// A note with a button, if the login needs the user.
export function renewalBanner() {
  const needsUser = session.who && (canRefresh() ? session.ended && trouble : session.ended || isDue());
  return needsUser && h('div.note.warn.renewal', { role: 'alert' },
    h('p', h('strong', session.ended ? 'Your login has ended. ' : 'Your login ends soon. '), 'This page and what you have typed stay.',
      trouble && h('small', trouble)),
    button('Stay logged in', renewByPopup, 'primary'));
}

export function watchLogin() {
  if (!areCurrent()) keep({});
  session.keepsPage = keepsPage;
  addEventListener('input', event => { editedForm = event.target.closest('form') ?? editedForm; });
  channel.onmessage = event => receive(event.data);
  channel.postMessage({ isAsking: true });

  setInterval(() => {
    if (!session.who) return;
    if (session.ended && !keepsPage()) connect();
    else if ((session.ended || isDue()) && canRefresh() && Date.now() >= notBefore) renewByRefresh();
  }, 500);
}
