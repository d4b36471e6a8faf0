// The token and the TLS certificates. Their files are read again for each connection, so you can replace them while a client runs.

import { closeSync, openSync, readFileSync, readSync, statSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";
import { invalid, messageOf } from "../errors.js";

export const PEM_NAMES = ["ca", "cert", "key", "crl"] as const;
export type Pems<T> = { [name in (typeof PEM_NAMES)[number]]?: T | undefined };

export interface CredentialSettings {
  token: string;
  tokenFile: string;
  pems: Pems<string>;
  pemFiles: Pems<string>;
  servername: string;
}

const TOKEN_MAX = 15_360;
const TOKEN_FILE_MAX = 65536;

/** The reason why no broker would accept the token, if there is one. */
export function tokenProblem(token: string): string | undefined {
  return Buffer.byteLength(token) > TOKEN_MAX ? `the token is longer than ${TOKEN_MAX} bytes` : undefined;
}

/** Finds the token in text as people save it: with blanks, in quotes, or in the whole output of the command that created it. */
function tokenIn(text: string): string {
  const trimmed = text.trim();
  const isJwt = /^eyJ[\w.~-]*\./.test(trimmed); // it can contain the prefix of the broker's own tokens by chance
  return isJwt ? trimmed : (/hl[ka]1_[0-9a-f_]*/.exec(text)?.[0] ?? trimmed);
}

export class Credentials {
  #given = "";
  #renewed = "";
  #context: SecureContext | undefined;

  constructor(readonly settings: CredentialSettings) {}

  /** True if they are in files, which another program could replace. */
  get replaceable(): boolean {
    return Boolean(this.settings.tokenFile || this.settings.pemFiles.cert);
  }

  /** The token for the next login. The newest renewal stands for the given token, until the file has a different one. */
  token(): string {
    try {
      const given = this.#readToken();
      if (given && given !== this.#given) this.adopt(given);
    } catch (error) {
      if (!this.#given) throw invalid(`cannot read the token file: ${messageOf(error)}`);
    }
    return this.#renewed;
  }

  /** Returns a function that goes back to the token of this moment. */
  restorer(): () => void {
    const tokens = [this.#given, this.#renewed] as const;
    return () => void ([this.#given, this.#renewed] = tokens);
  }

  get isAccessToken(): boolean {
    return this.#renewed.startsWith("hla1_");
  }

  /** The token in the file, if it is a new one. A pipe is skipped, because reading it could block the connection. */
  replacement(): string | undefined {
    try {
      const token = statSync(this.settings.tokenFile).isFile() ? this.#readToken() : "";
      return token && token !== this.#given ? token : undefined;
    } catch {
      return undefined; // the file may be in the middle of being replaced
    }
  }

  adopt(token: string): void {
    this.#given = this.#renewed = token;
  }

  renew(token: string): void {
    this.#renewed = token;
  }

  /** While renewed files are incomplete or do not match, this is the previous context. */
  secureContext(): SecureContext {
    try {
      this.#context = createSecureContext({ ...this.#readPems(), minVersion: "TLSv1.3" });
    } catch (error) {
      if (!this.#context) throw invalid(`cannot load the TLS certificates: ${messageOf(error)}`);
    }
    return this.#context;
  }

  /** A text that changes when the credentials do. It is undefined while a file is missing or empty, as during a replacement. */
  snapshot(): string | undefined {
    try {
      const token = this.#readToken();
      return token || !this.settings.tokenFile ? JSON.stringify([token, this.#readPems()]) : undefined;
    } catch {
      return undefined;
    }
  }

  #readToken(): string {
    if (!this.settings.tokenFile) return tokenIn(this.settings.token);
    const file = openSync(this.settings.tokenFile, "r");
    try {
      const buffer = Buffer.alloc(TOKEN_FILE_MAX);
      const content = buffer.toString("latin1", 0, readSync(file, buffer));
      return tokenIn(content.replace(/[^\t-~]/g, "")); // this drops a byte order mark, and turns UTF-16 into ASCII
    } finally {
      closeSync(file);
    }
  }

  #readPems(): Pems<string> {
    const pems = { ...this.settings.pems };
    for (const name of PEM_NAMES) {
      const file = this.settings.pemFiles[name];
      if (file) pems[name] ??= readFileSync(file, "utf8");
      if (pems[name]?.includes("-----BEGIN") === false) throw new Error(`${file ?? `the option tls.${name}`} holds no PEM text`);
    }
    return { ...pems, key: pems.key ?? pems.cert };
  }
}
