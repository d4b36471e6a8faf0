// Gets tokens from an OpenID Connect provider: by the authorization code flow with PKCE, in this tab or in a popup, or by a refresh token.
// Each way gives {id, access, refresh}. While this tab is away at the provider, sessionStorage has the attempt.
import { root, send, visit } from './api.js';

const KEY = `hillock ${root}`, TIMEOUT_MS = 10000, POPUP_MS = 10 * 60000, OF_POPUP = 'popup.', WEEK_MS = 7 * 24 * 3600000;
const base64 = bytes => btoa(String.fromCharCode(...new Uint8Array(bytes))).replace(/\+/g, '-').replace(/\//g, '_').replace(/=/g, '');
export const random = () => base64(crypto.getRandomValues(new Uint8Array(32)));
export const claimsOf = token => JSON.parse(atob(token.split('.')[1].replace(/-/g, '+').replace(/_/g, '/')));
const refusal = ({ error, error_description: text }, status) =>
  Object.assign(new Error(`The provider refused the login: ${error}${text ? ` (${text})` : ''}`), { status });

// All tabs wait for a renewal, so it must end even if the connection hangs. The gateway's relay may need several requests to the provider.
const fromGateway = (path, how) => send(path, { ...how, signal: AbortSignal.timeout(6 * TIMEOUT_MS) }).then(answer => answer.json());

// {issuer, client_id, scopes, userinfo, relay}, or null. relay: the gateway has a client secret, and makes the token requests.
export const provider = () => fromGateway('console/provider.json').then(all => all.issuer ? all : null);

// A page that an attempt has led to starts no other by itself until its login has worked, so there is no loop of redirects.
let tried = false;
export const mayRedirect = () => !tried;
export const loginWorks = () => { tried = false; };

async function json(address, body) {
  const how = { method: body ? 'POST' : 'GET', body, cache: 'no-store', signal: AbortSignal.timeout(TIMEOUT_MS) };
  const [status, answer] = await fetch(address, how).then(async one => [one.status, await one.json()]).catch(() => {
    throw new Error(`The provider does not answer at ${address}, or this page is not allowed to call it.`);
  });
  if (answer.error) throw refusal(answer, status);
  return answer;
}

async function discover({ issuer }) {
  const found = await json(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`);
  if (found.issuer !== issuer) throw new Error(`The provider names another issuer: ${found.issuer}`);
  return found;
}

// If the provider has refused, the error has its `status`.
async function requestTokens(settings, grant) {
  const answer = settings.relay
    ? await fromGateway('console/token', { method: 'POST', body: JSON.stringify(grant) })
    : await json((await discover(settings)).token_endpoint, new URLSearchParams({ ...grant, client_id: settings.client_id }));
  if (!answer.id_token) throw Object.assign(new Error('The provider gave no ID token. The scopes must include openid.'), { status: 400 });
  return { id: answer.id_token, access: answer.access_token, refresh: answer.refresh_token };
}

// A provider that does not rotate refresh tokens sends no new one.
export async function tokensByRefresh(refresh) {
  const tokens = await requestTokens(await provider(), { grant_type: 'refresh_token', refresh_token: refresh });
  return { ...tokens, refresh: tokens.refresh ?? refresh };
}

export async function revoke(refresh) {
  const settings = await provider(), how = { method: 'POST', keepalive: true };
  if (settings.relay) return send('console/token', { ...how, body: JSON.stringify({ revoke: refresh }) });

  const endpoint = (await discover(settings)).revocation_endpoint;
  const body = new URLSearchParams({ token: refresh, token_type_hint: 'refresh_token', client_id: settings.client_id });
  return endpoint && fetch(endpoint, { ...how, body, mode: 'no-cors' });
}

// OpenID Connect lets a provider drop the scope offline_access without prompt=consent. Others need no such prompt, and Entra ID may then
// demand an administrator's approval. So it is sent only to a provider that has given no refresh token without it. localStorage has the
// time from which to send it. Each try moves that time a week ahead, until the try has given a refresh token.
const consentKey = ({ issuer, client_id }) => `hillock consent ${issuer} ${client_id}`;
const wantsRefresh = ({ scopes }) => scopes.split(/[, ]/).includes('offline_access');

function consentFrom(settings) {
  try {
    return Number(localStorage.getItem(consentKey(settings)) ?? Infinity);
  } catch { return Infinity; }
}

function setConsentFrom(settings, time) {
  try {
    if (time === Infinity) localStorage.removeItem(consentKey(settings));
    else localStorage.setItem(consentKey(settings), time);
  } catch {
    // The browser denies storage.
  }
}

const needsConsent = settings => wantsRefresh(settings) && consentFrom(settings) <= Date.now();

function learnAboutConsent({ settings, prompt }, tokens) {
  const hasHelped = prompt === 'consent' && tokens.refresh;
  const isFirstDrop = !prompt && !tokens.refresh && wantsRefresh(settings) && consentFrom(settings) === Infinity;
  if (hasHelped || isFirstDrop) setConsentFrom(settings, 0);
  else if (!prompt && tokens.refresh) setConsentFrom(settings, Infinity);
}

// The provider's login page, and what is needed to check and redeem its answer.
async function beginAttempt(settings, statePrefix, silent) {
  if (!crypto.subtle) throw new Error('A login through the provider needs HTTPS.');
  const { issuer, client_id, scopes } = settings, page = new URL((await discover(settings)).authorization_endpoint);
  if (page.protocol !== 'https:' && page.origin !== new URL(issuer).origin)
    throw new Error('The provider’s login page does not use HTTPS.');

  const prompt = silent ? 'none' : needsConsent(settings) ? 'consent' : '';
  if (prompt === 'consent') setConsentFrom(settings, Date.now() + WEEK_MS);

  const state = statePrefix + random(), nonce = random(), verifier = random();
  const query = { response_type: 'code', client_id, redirect_uri: root, scope: scopes.replace(/,/g, ' '), state, nonce,
    code_challenge: base64(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier))), code_challenge_method: 'S256',
    ...prompt && { prompt } };
  for (const pair of Object.entries(query)) page.searchParams.set(...pair);
  return { page, state, nonce, verifier, settings, prompt };
}

async function finishAttempt(attempt, answer) {
  const issuer = attempt?.settings?.issuer;
  if (!issuer || answer.state !== attempt.state || (answer.iss ?? issuer) !== issuer)
    throw new Error('The provider’s answer does not belong to a login that this tab has started. Log in again.');
  if (answer.error) throw refusal(answer);

  const tokens = await requestTokens(attempt.settings,
    { grant_type: 'authorization_code', code: answer.code, redirect_uri: root, code_verifier: attempt.verifier });
  if (claimsOf(tokens.id).nonce !== attempt.nonce) throw new Error('The ID token belongs to another login.');
  learnAboutConsent(attempt, tokens);
  return tokens;
}

// Leaves the page only if the provider answers. `silent`: the provider must return without showing a page.
export async function goToProvider(settings, silent) {
  const attempt = await beginAttempt(settings, '', silent);
  sessionStorage.setItem(KEY, JSON.stringify({ ...attempt, back: location.href }));
  tried = true;
  location[silent ? 'replace' : 'assign'](attempt.page);
}

const answerInUrl = () => Object.fromEntries(new URLSearchParams(location.search));

// The tokens if the provider has sent this tab here. The URL is restored at once, before the first await.
export async function tokensByRedirect() {
  const answer = answerInUrl(), returned = answer.code || answer.error;
  let attempt = null;
  try {
    attempt = JSON.parse(sessionStorage.getItem(KEY));
    sessionStorage.removeItem(KEY);
  } catch {
    // The browser denies storage.
  }

  tried = Boolean(attempt || returned);
  if (!returned) return undefined;
  visit(attempt?.back ?? root);
  const tokens = await finishAttempt(attempt, answer);

  const hasDroppedScope = !attempt.prompt && !tokens.refresh && needsConsent(attempt.settings);
  return hasDroppedScope ? goToProvider(attempt.settings).catch(() => tokens) : tokens;
}

// Call it directly from a click, or the browser blocks the popup. The answer comes over a channel, because a provider's
// Cross-Origin-Opener-Policy cuts the link between the windows. For the same reason a popup that was closed cannot be noticed.
export async function tokensByPopup() {
  const popup = window.open('', '_blank', 'popup,width=520,height=680');
  if (!popup) throw new Error('The browser has blocked the provider’s window. Allow popups for this site.');
  popup.opener = null;

  const attempt = await provider().then(settings => beginAttempt(settings, OF_POPUP)).catch(error => {
    popup.close();
    throw error;
  });
  const channel = new BroadcastChannel(`${KEY} ${attempt.state}`);
  popup.location = attempt.page;

  const answer = await new Promise(resolve => {
    channel.onmessage = event => resolve(event.data);
    setTimeout(resolve, POPUP_MS);
  });
  channel.close();
  return answer && finishAttempt(attempt, answer);
}

// True if this page is that popup, and has passed the provider's answer on.
export function answerFromPopup() {
  const answer = answerInUrl();
  if (!answer.state?.startsWith(OF_POPUP)) return false;

  new BroadcastChannel(`${KEY} ${answer.state}`).postMessage(answer);
  visit(root);
  window.close();
  return true;
}
