// One connection to one node, from the dial to its end: the handshake, heartbeats, and the check of the frames.

import * as net from "node:net";
import * as tls from "node:tls";
import { messageOf } from "../errors.js";
import * as wire from "../wire/index.js";
import type { Address } from "./address.js";
import type { Credentials } from "./credentials.js";
import { HOLD_MS, type Failure } from "./messages.js";

const { ErrorCode, FrameKind } = wire;
/** The time in which a broker must answer is counted in this many ticks, so that a suspended process does not blame the broker. */
const TICKS = 6;
/** The time for connecting and for the broker's first answer. */
const HELLO_TICK_MS = 500;
const HELLO_TICKS = 24;
/** The stage of a connection that has no TLS handshake ahead of it. */
export const SECURED = 2;
const HANDSHAKE_BYTES_MAX = 1 << 20;
/** Frequent frames that mean nothing to this thread. The main thread verifies them. */
const PASSED_ON = [FrameKind.Confirms, FrameKind.Results];

export interface Ending extends Failure {
  /** The nodes of the cluster, from a redirect or a GOODBYE. */
  nodes?: string;
  /** Set by a follower that could also relay this client. */
  store?: bigint;
  /** The TLS handshake failed because of one side's certificate. */
  certificate?: boolean;
  /** The socket, if the broker's GOODBYE has asked for a new HELLO on it. */
  kept?: net.Socket;
}

export interface Listener {
  /** Returns the reason if this is not the expected broker or principal. */
  welcome(welcome: wire.Welcome): Ending | undefined;
  /** The bytes of the connection from its start, but only once it is welcomed. */
  data(chunk: Buffer): void;
  frame(frame: wire.Frame): void;
  /** True while the main thread is too far behind to take more. */
  congested(): boolean;
}

function dial(address: Address, credentials: Credentials): net.Socket {
  if (address.scheme === "unix") return net.connect({ path: address.path });
  const target = { host: address.host, port: address.port, autoSelectFamily: true };
  if (address.scheme === "tcp") return net.connect(target).setNoDelay();
  const name = credentials.settings.servername || address.host;
  return tls.connect({
    ...target,
    ...(net.isIP(name) ? {} : { servername: name }),
    secureContext: credentials.secureContext(),
    rejectUnauthorized: true,
    ALPNProtocols: ["hillock/1"],
    // Only the alternative names count, not the common name.
    checkServerIdentity: (_, certificate) => tls.checkServerIdentity(name, { ...certificate, subject: { ...certificate.subject, CN: "" } }),
  }).setNoDelay();
}

export class Connection {
  readonly ended: Promise<Ending>;
  welcomed = false;
  timedOut = false;
  /** With TLS it starts at 0, and advances with its TCP connection and with the end of its handshake. */
  stage = SECURED;
  onAdvance: (() => void) | undefined;
  readonly #socket: net.Socket;
  readonly #reader = new wire.FrameReader();
  readonly #early: Buffer[] = [];
  readonly #held: Uint8Array[] = [];
  #holdTimer: NodeJS.Timeout | undefined;
  #silentTicks = 0;
  /** Its HELLO has left, and PINGs may follow it. A follower that has kept the socket expects none. */
  #pingsEarly = false;
  #timer: NodeJS.Timeout;
  #why: Ending | undefined;
  /** A socket that is kept stays writable, but belongs to the next connection. */
  #hasEnded = false;
  #end!: (ending: Ending) => void;

  constructor(to: Address | net.Socket, credentials: Credentials, hello: Buffer, private readonly listener: Listener) {
    const socket = (this.#socket = to instanceof net.Socket ? to : dial(to, credentials));
    this.#timer = setInterval(() => this.#tick(), HELLO_TICK_MS);
    const greet = (): void => {
      socket.write(hello);
      this.#pingsEarly = to !== socket;
    };
    if (to instanceof net.Socket) greet();
    else socket.once(to.scheme === "tls" ? "secureConnect" : "connect", greet);

    const advance = (): void => {
      this.stage++;
      this.onAdvance?.();
    };
    if (!(to instanceof net.Socket) && to.scheme === "tls") {
      this.stage = 0;
      socket.once("connect", advance).once("secureConnect", advance);
    }

    const onData = (chunk: Buffer): void => this.#receive(chunk);
    const onClose = (): void => this.#end(this.#why ?? { code: ErrorCode.Network, text: "the broker has closed the connection" });
    const onError = (error: NodeJS.ErrnoException & { reason?: string }): void => {
      const untrusted = socket instanceof tls.TLSSocket && Boolean(socket.authorizationError);
      const certificate = untrusted || /ALERT_(CERTIFICATE|BAD_CERTIFICATE|UNKNOWN_CA|ACCESS_DENIED)/.test(error.code ?? "");
      const text = (untrusted ? error.message : (error.reason ?? error.message)) || (error.code ?? "the connection failed");
      this.fail({ code: certificate ? ErrorCode.Permission : ErrorCode.Network, text, certificate });
    };
    socket.on("data", onData).on("error", onError).once("close", onClose);
    this.ended = new Promise((resolve) => {
      this.#end = (ending) => {
        this.#hasEnded = true;
        clearInterval(this.#timer);
        clearTimeout(this.#holdTimer);
        if (ending.kept) socket.off("data", onData).off("error", onError).off("close", onClose);
        resolve(ending);
      };
    });
  }

  write(data: Uint8Array, written?: () => void): void {
    if (this.#hasEnded || !this.#socket.writable) return;
    if (this.#held.length === 0) return void this.#socket.write(data, written);

    clearTimeout(this.#holdTimer);
    this.writeTogether(() => {
      for (const earlier of this.#held.splice(0)) this.#socket.write(earlier);
      this.#socket.write(data, written);
    });
  }

  /** All that `writes` writes shares one system call. */
  writeTogether(writes: () => void): void {
    this.#socket.cork();
    writes();
    this.#socket.uncork();
  }

  /** Sends the data with the next write, or after HOLD_MS. */
  writeSoon(data: Uint8Array): void {
    if (this.#held.push(data) === 1) this.#holdTimer = setTimeout(() => this.write(Buffer.concat(this.#held.splice(0))), HOLD_MS);
  }

  fail(why: Ending): void {
    this.#why ??= why;
    this.#socket.destroy();
  }

  /** Ends the session. The broker gets a second to read what was sent. */
  close(held: wire.TaskRef[] | undefined): void {
    this.write(wire.encodeFrame(FrameKind.Goodbye, { held }));
    setTimeout(() => this.#socket.destroy(), 1000);
  }

  #tick(): void {
    if (!this.#socket.isPaused() && ++this.#silentTicks > (this.welcomed ? TICKS : HELLO_TICKS)) {
      this.timedOut = !this.welcomed;
      this.fail({ code: ErrorCode.Network, text: this.welcomed ? "the broker was silent for three heartbeat intervals" : "no answer" });
    } else if (this.welcomed || this.#pingsEarly) {
      // On a slow link the broker has the session long before its WELCOME arrives, and must not give it to the next attempt.
      this.write(wire.encodeFrame(FrameKind.Ping, {}));
    }
  }

  #receive(chunk: Buffer): void {
    if (this.#why) return;
    if (this.welcomed) this.#silentTicks = 0;

    try {
      this.#reader.push(chunk);
      for (let frame; !this.#socket.destroyed && (frame = this.#reader.next()); ) this.#take(frame);
      if (!this.welcomed && this.#socket.bytesRead > HANDSHAKE_BYTES_MAX) throw new Error("no WELCOME among its first frames");
    } catch (error) {
      this.fail({ code: error instanceof wire.WireError ? error.code : ErrorCode.Malformed, text: `bad frame: ${messageOf(error)}` });
    }

    // The bytes go last, because the listener passes them on in a way that depends on their frames.
    if (this.welcomed) {
      while (this.#early.length > 0) this.listener.data(this.#early.shift()!);
      this.listener.data(chunk);
    } else {
      this.#early.push(chunk);
    }
    this.#throttle();
  }

  #throttle(): void {
    if (this.listener.congested() && !this.#socket.destroyed) {
      this.#socket.pause();
      setTimeout(() => this.#throttle(), 5);
    } else if (this.#socket.isPaused()) {
      this.#socket.resume();
    }
  }

  #take(frame: wire.Frame): void {
    if (frame.kind === FrameKind.Goodbye && frame.message.stay && this.welcomed) {
      this.#end({ code: ErrorCode.Unavailable, text: frame.message.text, kept: this.#socket });
    } else if (frame.kind === FrameKind.Goodbye) {
      this.fail({ ...frame.message, code: frame.message.code || ErrorCode.Unavailable });
    } else if (frame.kind === FrameKind.Error && (frame.message.fatal || !this.welcomed)) {
      const { code, item, text } = frame.message;
      const badToken = !this.welcomed && code === ErrorCode.ResourceExhausted && item === 1;
      this.fail(badToken ? { code: ErrorCode.Permission, text: `the token is not accepted; ${text}` } : frame.message);
    } else if (frame.kind === FrameKind.Ping) {
      this.write(wire.encodeFrame(FrameKind.Pong, frame.message, [], frame.correlation));
    } else if (this.welcomed) {
      this.listener.frame(frame);
    } else if (frame.kind === FrameKind.Welcome) {
      this.#welcome(frame.message);
    } else {
      throw new Error(`${wire.enumName(FrameKind, frame.kind)} came before WELCOME`);
    }
  }

  #welcome(welcome: wire.Welcome): void {
    if (welcome.version !== 1 || !welcome.heartbeatMs || !welcome.windowMax) throw new Error("WELCOME lacks the version or a limit");
    const objection = this.listener.welcome(welcome);
    if (objection) return this.fail(objection);

    this.welcomed = true;
    this.#reader.skipped = PASSED_ON;
    this.#silentTicks = 0;
    clearInterval(this.#timer);
    this.#timer = setInterval(() => this.#tick(), (3 * welcome.heartbeatMs) / TICKS);
  }
}
