// npm's oidc-provider over HTTPS, for long_single_sign_on.py. Usage: node identity_provider.mjs PACKAGES_FOLDER SCRATCH_FOLDER
// The test steers it through provider.json in the scratch folder. Any name and password log in. It logs its token endpoint's answers.
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';

const [packages, folder] = process.argv.slice(2), read = name => readFileSync(`${folder}/${name}`);
const { default: Provider, interactionPolicy: { base, Check } } = await import(`${packages}/node_modules/oidc-provider/lib/index.js`);
const now = () => JSON.parse(read('provider.json'));
const server = createServer({ key: read('provider.key'), cert: read('provider.pem') });
await new Promise(go => server.listen(0, '127.0.0.1', go));
const issuer = `https://localhost:${server.address().port}`;
const client = id => ({ client_id: id, token_endpoint_auth_method: 'none', redirect_uris: now().redirects,
  grant_types: ['authorization_code', 'refresh_token', 'urn:ietf:params:oauth:grant-type:device_code'] });
const native = { ...client('native'), application_type: 'native', redirect_uris: ['http://127.0.0.1/callback'],
  token_endpoint_auth_method: 'client_secret_basic', client_secret: 'a:b+c%20/-~' };
const policy = base();
policy.get('login').checks.add(new Check('no_account', 'the user is not known', 'login_required', ctx => !ctx.oidc.account));
const provider = new Provider(issuer, {
  clients: [client('hillock'), client('other'), native], clientAuthMethods: ['none', 'client_secret_basic'],
  clientBasedCORS: () => true, rotateRefreshToken: true, cookies: { keys: ['test'] },
  jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  features: { deviceFlow: { enabled: true }, revocation: { enabled: true } }, claims: { openid: ['sub'], email: ['email'] },
  interactions: { policy }, ttl: { IdToken: () => now().life, DeviceCode: () => now().code_life },
  findAccount: (ctx, sub) => now().removed.includes(sub) ? undefined : { accountId: sub, claims: () => ({ sub }) },
});
let slowed = false;
provider.use(async (ctx, next) => {
  if (now().down) return Object.assign(ctx, { status: 503, body: 'down' });
  await next();
  if (ctx.path === '/device/auth') Object.assign(ctx.body, { interval: 1 }, now().device);
  if (ctx.path === '/token' && now().slow_down && !slowed) slowed = ctx.body.error = 'slow_down';
  if (ctx.path === '/token') console.error(`token ${ctx.oidc?.params?.grant_type} ${ctx.body?.error ?? 'ok'} ${Date.now()}`);
  if (ctx.path === '/auth') console.log('authorization request');
});
server.on('request', provider.callback());
console.error(`issuer ${issuer}`);
