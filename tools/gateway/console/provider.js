// Login through an OpenID Connect provider: the authorization code flow with PKCE, as a public client.
// sessionStorage has the attempt that is under way. localStorage says, for all tabs, that the user wants to stay logged in.
import { root, visit } from './api.js';

const KEY = `hillock ${root}`, TIMEOUT_MS = 10000;
const base64 = bytes => btoa(String.fromCharCode(...new Uint8Array(bytes))).replace(/\+/g, '-').replace(/\//g, '_').replace(/=/g, '');
const random = () => base64(crypto.getRandomValues(new Uint8Array(32)));
const refusal = ({ error, error_description: text }) => new Error(`The provider refused the login: ${error}${text ? ` (${text})` : ''}`);

// {issuer, client_id, scopes}, or null.
export const provider = () => fetch(`${root}console/provider.json`).then(answer => answer.json()).then(all => all.issuer ? all : null);

// A page that an attempt has led to starts no other by itself until its login has worked, so there is no loop of redirects.
let tried = false;
export const renews = () => !tried && localStorage.getItem(KEY) !== null;
export const loginWorks = () => { tried = false; };

export function stayLoggedIn(yes) {
  try {
    localStorage[yes ? 'setItem' : 'removeItem'](KEY, '');
  } catch { /* the browser denies storage */ }
}

async function json(address, body) {
  const answer = await fetch(address, { method: body ? 'POST' : 'GET', body, cache: 'no-store', signal: AbortSignal.timeout(TIMEOUT_MS) })
    .then(one => one.json()).catch(() => {
      throw new Error(`The provider does not answer at ${address}, or this page is not allowed to call it.`);
    });
  if (answer.error) throw refusal(answer);
  return answer;
}

// Leaves the page only if the provider answers. `silent`: the provider must return without showing a page.
export async function goToProvider({ issuer, client_id, scopes }, silent) {
  if (!crypto.subtle) throw new Error('A login through the provider needs HTTPS.');
  const found = await json(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`), to = new URL(found.authorization_endpoint);
  if (found.issuer !== issuer) throw new Error(`The provider names another issuer: ${found.issuer}`);
  if (to.protocol !== 'https:' && to.origin !== new URL(issuer).origin) throw new Error('The provider’s login page does not use HTTPS.');
  const state = random(), nonce = random(), verifier = random();
  const query = { response_type: 'code', client_id, redirect_uri: root, scope: scopes.replace(/,/g, ' '), state, nonce,
    code_challenge: base64(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier))), code_challenge_method: 'S256',
    ...silent && { prompt: 'none' } };
  for (const pair of Object.entries(query)) to.searchParams.set(...pair);
  sessionStorage.setItem(KEY,
    JSON.stringify({ state, nonce, verifier, issuer, client_id, endpoint: found.token_endpoint, back: location.href }));
  tried = true;
  location[silent ? 'replace' : 'assign'](to);
}

// The ID token if the provider has sent the browser here. The URL is restored at once, before the first await.
export async function tokenFromProvider() {
  const answer = Object.fromEntries(new URLSearchParams(location.search)), returned = answer.code || answer.error;
  let attempt = null;
  try {
    attempt = JSON.parse(sessionStorage.getItem(KEY));
    sessionStorage.removeItem(KEY);
  } catch { /* the browser denies storage */ }
  tried = Boolean(attempt || returned);
  if (!returned) return undefined;
  visit(attempt?.back ?? root);
  if (!attempt || answer.state !== attempt.state || (answer.iss ?? attempt.issuer) !== attempt.issuer)
    throw new Error('The provider’s answer does not belong to a login that this tab has started. Log in again.');
  if (answer.error) throw refusal(answer);
  const { id_token: token } = await json(attempt.endpoint, new URLSearchParams({ grant_type: 'authorization_code', code: answer.code,
    redirect_uri: root, client_id: attempt.client_id, code_verifier: attempt.verifier }));
  if (!token) throw new Error('The provider gave no ID token. The scopes must include openid.');
  if (JSON.parse(atob(token.split('.')[1].replace(/-/g, '+').replace(/_/g, '/'))).nonce !== attempt.nonce)
    throw new Error('The ID token belongs to another login.');
  return token;
}
