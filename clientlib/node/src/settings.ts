// The options of a client, and the environment variables that stand in for them.

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { basename, resolve } from "node:path";
import type { Hooks } from "./context.js";
import { errorOf, invalid } from "./errors.js";
import { checkOptions, integer, UINT_MAX } from "./options.js";
import { parseAddress } from "./thread/address.js";
import { Credentials, PEM_NAMES, tokenProblem, type CredentialSettings } from "./thread/credentials.js";
import type { Settings } from "./thread/messages.js";
import { ErrorCode } from "./wire/index.js";

const RELEASE = "hillock for Node 0.7.0";
const NAMES = [
  "url", "token", "tokenFile", "principal", "namespace", "name", "identity", "force", "tls", "timeout", "stuckTimeout", "killTimeout",
  "alwaysUpload", "logger", "hooks",
];

/** Receives the library's log lines. `console` fits this interface. */
export type Logger = Record<"debug" | "info" | "warn" | "error", (text: string, ...more: unknown[]) => void>;

/** Certificates for `tls://` URLs, as PEM text. Each has an environment variable that names a file, which is read at every reconnect. */
export interface TlsOptions {
  /** The CAs to trust. Default: the file in `HILLOCK_TLS_CA`, else the one in `SSL_CERT_FILE`, else Node's own CAs. */
  ca?: string | Uint8Array | undefined;
  /** The client's certificate chain. Default: the file in `HILLOCK_TLS_CERT`. */
  cert?: string | Uint8Array | undefined;
  /** The client's private key. Default: the file in `HILLOCK_TLS_KEY`. */
  key?: string | Uint8Array | undefined;
  /** A certificate revocation list. Default: the file in `HILLOCK_TLS_CRL`. */
  crl?: string | Uint8Array | undefined;
  /** The name that the broker's certificate must have. Default: `HILLOCK_TLS_SERVER_NAME`, else the host of the URL. */
  servername?: string | undefined;
}

export interface ClientOptions {
  /** The broker, or several nodes as an array or separated by commas. Default: `HILLOCK_URL`, else `tcp://127.0.0.1:4333`. */
  url?: string | readonly string[] | undefined;
  /** The secret to log in with. Default: the content of `tokenFile`, else `HILLOCK_TOKEN`. The client renews an access token itself. */
  token?: string | undefined;
  /** A file with the token. A new token in it renews the open session. Default: `HILLOCK_TOKEN_FILE`. */
  tokenFile?: string | undefined;
  /** The principal to log in as, if a JWT matches several. Default: `HILLOCK_PRINCIPAL`, else the best match. */
  principal?: string | undefined;
  /** The namespace to work in. Default: `HILLOCK_VNET`, else the broker's default. */
  namespace?: string | undefined;
  /** The client's name in `hillock worker ls`. Default: the name of the script. */
  name?: string | undefined;
  /** A name that only one session can have at a time. Default: none. */
  identity?: string | undefined;
  /** Take the identity from the session that has it. Default false. */
  force?: boolean | undefined;
  tls?: TlsOptions | undefined;
  /** Milliseconds that an operation waits for the broker, unless it has its own timeout. A slow transfer gets longer. Default 30,000. */
  timeout?: number | undefined;
  /**
   * Milliseconds for which the event loop may be blocked before this client's workers count as stuck. They then give back the tasks that
   * they have not started, and take no more until the loop runs again. At least 100, or `Infinity`. Default 10,000.
   */
  stuckTimeout?: number | undefined;
  /**
   * Milliseconds for which the event loop may be blocked, while this client has a worker, before the process is killed with SIGKILL.
   * At least 100. Default `Infinity`.
   */
  killTimeout?: number | undefined;
  /**
   * Upload large payloads without hashing them first. That saves CPU time if they never repeat, but sends content that the broker
   * already has. Default false.
   */
  alwaysUpload?: boolean | undefined;
  /** Default: warnings and errors go to the console. */
  logger?: Logger | undefined;
  hooks?: Hooks | undefined;
}

function credentialsOf({ token, tokenFile, tls = {} }: ClientOptions, secure: boolean): CredentialSettings {
  const { env } = process;
  const path = (file: string | undefined): string => (file ? resolve(file) : "");
  checkOptions("tls", tls, [...PEM_NAMES, "servername"]);
  if (token && tokenFile) throw invalid("token and tokenFile exclude each other");
  if (!secure && Object.values(tls).some(Boolean)) throw invalid("the option tls needs a tls:// URL");
  if (secure && env.HILLOCK_TLS_OCSP_REQUIRED) {
    throw errorOf(ErrorCode.Unsupported, "HILLOCK_TLS_OCSP_REQUIRED is set, but Node cannot check OCSP responses");
  }
  const settings: CredentialSettings = {
    token: token || (env.HILLOCK_TOKEN ?? ""),
    tokenFile: token ? "" : path(tokenFile || env.HILLOCK_TOKEN_FILE),
    servername: tls.servername || (env.HILLOCK_TLS_SERVER_NAME ?? ""),
    pems: {},
    pemFiles: {},
  };
  for (const name of PEM_NAMES) {
    const file = env[`HILLOCK_TLS_${name.toUpperCase()}`] || (name === "ca" && secure ? env.SSL_CERT_FILE : "");
    if (tls[name]) settings.pems[name] = Buffer.from(tls[name]).toString();
    else if (file) settings.pemFiles[name] = path(file);
  }
  const credentials = new Credentials(settings); // so that an unreadable file is an error at once
  const problem = tokenProblem(credentials.token());
  if (problem) throw invalid(problem);
  if (secure) credentials.secureContext();
  return settings;
}

function watchOf({ stuckTimeout = 10_000, killTimeout = Infinity }: ClientOptions): Settings["watch"] {
  for (const [name, value] of Object.entries({ stuckTimeout, killTimeout })) if (value !== Infinity) integer(name, value, 100, UINT_MAX);
  return { pulse: Math.ceil(Math.min(stuckTimeout, killTimeout, 10_000) / 10), stuckTimeout, killTimeout };
}

export function threadSettings(options: ClientOptions): Pick<Settings, "urls" | "hello" | "credentials" | "watch"> {
  checkOptions("Client", options, NAMES);
  if (typeof (options.alwaysUpload ?? false) !== "boolean") throw invalid("alwaysUpload must be true or false");
  const list = String(options.url ?? "") || process.env.HILLOCK_URL || "tcp://127.0.0.1:4333";
  const addresses = list.split(",").map((url) => parseAddress(url.trim()));
  const names = {
    name: options.name || basename(process.argv[1] ?? "node"),
    namespace: options.namespace || (process.env.HILLOCK_VNET ?? ""),
    principal: options.principal || (process.env.HILLOCK_PRINCIPAL ?? ""),
    identity: options.identity ?? "",
  };
  for (const [option, value] of Object.entries(names)) {
    if (typeof value !== "string" || Buffer.byteLength(value) > 255) throw invalid(`${option} must be a string of at most 255 bytes`);
  }
  const { name: client, namespace: vnet, principal, identity } = names;
  return {
    urls: addresses.map(({ url }) => url),
    hello: {
      session: randomBytes(16), client, vnet, principal, identity, force: options.force ?? false, release: RELEASE, host: hostname(),
      pid: process.pid,
    },
    watch: watchOf(options),
    credentials: credentialsOf(options, addresses.some(({ scheme }) => scheme === "tls")),
  };
}

/** A logger that never throws, because it is called in the middle of the library's bookkeeping. */
export function safeLogger(logger: Logger | undefined): Logger {
  const method = (level: keyof Logger): Logger["info"] => (text, ...more) => {
    try {
      if (logger) logger[level](text, ...more);
      // eslint-disable-next-line no-console -- the default logger
      else if (level === "warn" || level === "error") console[level]("hillock: %s", text, ...more);
    } catch {
      // There is nowhere left to report this.
    }
  };
  return { debug: method("debug"), info: method("info"), warn: method("warn"), error: method("error") };
}
