// The main thread's end of a session: it sends and receives frames through the connection thread, and waits for answers.
//
// 1. Frames are collected during a turn of the event loop, and cross to the thread as one message.
// 2. A frame for a connection that has ended is dropped. After a reconnect, each part sends again what still matters.
// 3. The process stays alive only while an operation waits, or something holds the link.

import { MessageChannel, receiveMessageOnPort, Worker, type MessagePort } from "node:worker_threads";
import { errorOf, HillockError, invalid, messageOf, refusal, withOutcome } from "./errors.js";
import { sharedIntegers, Vital } from "./health/vitals.js";
import { timeoutOf } from "./options.js";
import { Probe } from "./probe.js";
import { safeLogger, threadSettings, type ClientOptions, type Logger } from "./settings.js";
import { Claims } from "./thread/claims.js";
import { Counter, isUrgent, THREAD_CORRELATIONS } from "./thread/messages.js";
import type { Failure, FromThread, Settings, ShortData, ToThread } from "./thread/messages.js";
import { source } from "./thread/source.js";
import { clearImmediate, clearTimeout, onAbort, performance, requireRealTimers, setImmediate, setTimeout, startTimer } from "./timing.js";
import { MARKER, PATIENT_TIMEOUT_MS, RECEIPT, RECEIPT_ECHO, Transit, TransitTimer } from "./transit.js";
import * as wire from "./wire/index.js";

const { ErrorCode, FrameKind, MoveStage } = wire;
const HELD_MAX = 32768;
/** So many requests leave before the turn ends, so that the broker works while the other handlers run. */
const EARLY_FLUSH_FRAMES = 16;
/** The longest that `flushAndWait` blocks the event loop. */
const WRITE_WAIT_MS = 100;
/** These begin an operation that is sent again after a reconnect. */
const EXPECTS_ANSWER = new Set<number>([FrameKind.Submit, FrameKind.Await, FrameKind.Publish, FrameKind.BlobPut, FrameKind.BlobGet]);

export interface WaitOptions {
  /** Milliseconds to wait. `Infinity` means no limit. */
  timeout?: number | undefined;
  /** Ends the wait. The operation then rejects with the signal's reason. */
  signal?: AbortSignal | undefined;
}

/** The limits of one of several waits of an operation. `timer` replaces `timeout`. */
export interface Limits extends WaitOptions {
  timer?: TransitTimer | undefined;
}

/** A piece of the session's state. */
export interface Part {
  /** After each WELCOME. If the store has changed, old task ids mean other tasks. */
  up?(storeChanged: boolean): void;
  /** The connection has ended. That is final if `link.ended` is set. */
  down?(error: HillockError): void;
  /** The event loop was blocked, so the thread has withdrawn all credit and given back these tasks. `brief`: before `stuckTimeout`. */
  stuck?(released: wire.TaskRef[], brief: boolean): void;
  /** Sends what this turn of the event loop has collected. */
  flush?(): void;
  /** True if it waits for the answer to a call, which a reconnect would end. */
  hasCalls?(): boolean;
  /** The leases whose tasks it has not given back, those with an unanswered report included. */
  held?(): wire.TaskRef[];
}

interface Waiter<T> {
  resolve(value: T): void;
  reject(error: unknown): void;
}

type Answer = wire.Reply | wire.Error;
type Start<T> = (resolve: (value: T) => void, reject: (error: unknown) => void) => unknown;

export class Link {
  /** The latest WELCOME. It stays when the connection ends. */
  welcome: wire.Welcome | undefined;
  connected = false;
  /** Why the client has stopped connecting. */
  ended: HillockError | undefined;
  /** The stage of the broker's last MOVE, until the next WELCOME. What could fail with this connection waits for the next one. */
  move: number = MoveStage.None;
  /** The client has ended once, so it may have dropped leases that the broker still knows. */
  forgetful = false;
  #arrived = 0;
  /** True while a worker of this client has a call. */
  servesCalls = (): boolean => false;
  /** While quick handlers follow each other, it returns the numbers of the tasks whose Starts are still to come. */
  upcoming: (() => number[]) | undefined;
  readonly timeout: number;
  readonly log: Logger;
  /** The secret id of the session. */
  readonly session: Uint8Array;
  /** As the program has named it, so it is empty for the broker's default. */
  readonly namespace: string;
  readonly claims = new Claims();
  readonly transit = new Transit({
    sendMarker: () => {
      this.send(FrameKind.Ping, {}, [], MARKER);
      return this.connected;
    },
    sendReceipt: () => this.send(FrameKind.Pong, { echo: RECEIPT_ECHO }),
    poll: () => this.poll(),
  });

  readonly #thread: Worker;
  readonly #port: MessagePort;
  readonly #counters = sharedIntegers(Object.keys(Counter).length);
  readonly #vitals = sharedIntegers(Object.keys(Vital).length);
  readonly #pulseMs: number;
  readonly #parts: Part[] = [];
  readonly #handlers = new Map<number, (frame: never) => void>();
  readonly #refusals = new Map<number, (error: wire.Error, correlation: number) => void>();
  readonly #replies = new Map<number, Waiter<Answer>>();
  readonly #awaitingConnection = new Set<Waiter<wire.Welcome>>();
  readonly #awaitingWrite: (() => void)[] = [];
  readonly #stopped: Promise<unknown>;
  #reader: wire.FrameReader | undefined;
  #usesCrc32 = false;
  #probe: Probe | undefined;
  #out: Uint8Array[] = [];
  #connection = 0;
  #number = 0;
  #holds = 0;
  /** The number of the last flush that asked for an acknowledgement. */
  #writes = 0;
  #pulse: NodeJS.Timeout | undefined;
  #trouble: string;
  #warned = "";
  #mayRetry = false;
  #dueFlush: NodeJS.Immediate | undefined;
  #flushing = false;
  #receiving = false;

  constructor(options: ClientOptions) {
    requireRealTimers();
    const settings = threadSettings(options);
    this.timeout = timeoutOf(options.timeout, 30_000);
    this.log = safeLogger(options.logger);
    this.#pulseMs = settings.watch.pulse;
    this.session = settings.hello.session;
    this.namespace = settings.hello.vnet ?? "";
    this.#trouble = `${settings.urls.join(",")} has not answered`;
    const { port1, port2 } = new MessageChannel();
    const shared = { counters: this.#counters, vitals: this.#vitals, claims: this.claims.ring };
    const isPatient = this.timeout >= PATIENT_TIMEOUT_MS;
    const workerData: Settings = { ...settings, ...shared, hasCrc32: wire.hasCrc32, isPatient, port: port2 };
    // The thread must not load the program's preloaded modules, so it gets neither its options nor NODE_OPTIONS.
    this.#thread = new Worker(source, { eval: true, workerData, transferList: [port2], execArgv: [], env: {} });
    this.#thread.on("error", (error) => this.#end(errorOf(ErrorCode.Internal, `the connection thread failed: ${messageOf(error)}`)));
    this.#stopped = new Promise((resolve) => this.#thread.once("exit", resolve));
    this.#thread.unref();
    this.#port = port1.on("message", (message: FromThread | ShortData) => this.#receive(message));
    this.#port.unref();
  }

  /** False if the broker is too old to say which tasks have lost a worker, and to keep at-most-once tasks out of a prefetch. */
  get hasIsolation(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Isolation) !== 0n;
  }

  get hasFlow(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Flow) !== 0n;
  }

  get hasKeys(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Keys) !== 0n;
  }

  get hasScratch(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Scratch) !== 0n;
  }

  get hasFacts(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Facts) !== 0n;
  }

  get hasSteps2(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Steps2) !== 0n;
  }

  get hasSteps4(): boolean {
    return this.welcome !== undefined && (this.welcome.features & wire.Feature.Steps4) !== 0n;
  }

  /** Why the last connection has ended or failed. */
  get trouble(): string {
    return this.#trouble;
  }

  /** True if something is waiting for the next flush. */
  get flushDue(): boolean {
    return this.#dueFlush !== undefined;
  }

  /** After a time without use, asking this starts the check of the connection. Its end resolves `ready`, as a WELCOME does. */
  get takesRequests(): boolean {
    return this.move < MoveStage.Everything && this.#probe?.expect() === true;
  }

  /** A broker that moves its clients waits for the calls that this one is serving, and those may need further calls. */
  get takesCalls(): boolean {
    return this.takesRequests && (this.move === MoveStage.None || this.servesCalls());
  }

  add(part: Part): void {
    this.#parts.push(part);
  }

  on<K extends wire.Frame["kind"]>(kind: K, handler: (frame: wire.FrameOf<K>) => void): void {
    this.#handlers.set(kind, handler);
  }

  /** Handles the broker's ERROR about a frame of this kind. */
  onRefusal(kind: number, handler: (error: wire.Error, correlation: number) => void): void {
    this.#refusals.set(kind, handler);
  }

  nextNumber(): number {
    return (this.#number = (this.#number % (THREAD_CORRELATIONS - 1)) + 1);
  }

  send<K extends keyof wire.MessageInits>(kind: K, message: wire.MessageInits[K], payloads?: readonly Uint8Array[], correlation = 0): void {
    if (!this.connected) return;
    if (EXPECTS_ANSWER.has(kind)) this.#probe?.expect();
    try {
      this.#out.push(wire.encodeFrame(kind, message, payloads, correlation, this.#usesCrc32));
    } catch (error) {
      throw invalid(messageOf(error));
    }
    if (!this.#flushing) this.touch();
  }

  /** Sends a frame that the broker answers with REPLY or ERROR. Exactly one method of `waiter` is called, at the latest by `down`. */
  ask<K extends keyof wire.MessageInits>(kind: K, message: wire.MessageInits[K], waiter: Waiter<Answer>): number {
    const correlation = this.nextNumber();
    this.send(kind, message, [], correlation);
    this.#replies.set(correlation, waiter);
    return correlation;
  }

  /** Schedules a flush at the end of this turn of the event loop. */
  touch(): void {
    if (!this.#dueFlush) this.#dueFlush = setImmediate(() => this.flush());
  }

  /**
   * Passes everything to the thread now. `written` is called when it has left the process, or when the connection has ended.
   * With `canWait`, the thread holds it briefly for its next write.
   */
  flush(written?: () => void, canWait = false): void {
    clearImmediate(this.#dueFlush);
    this.#dueFlush = undefined;
    if (!this.connected) return written?.();
    this.#flushing = true;
    for (const part of this.#parts) part.flush?.();
    this.#flushing = false;
    if (written) this.#awaitingWrite.push(written);
    else if (this.#out.length === 0) return void Atomics.notify(this.#counters, Counter.Urgent); // no quick result is coming
    const data = Buffer.allocUnsafeSlow(this.#out.reduce((size, frame) => size + frame.length, 0));
    let at = 0;
    for (const frame of this.#out) {
      data.set(frame, at);
      at += frame.length;
    }
    this.#out = [];
    const acknowledge = written && (this.#writes = (this.#writes + 1) | 0);
    const message: ToThread = { type: "send", connection: this.#connection, data, acknowledge, canWait };
    if (this.upcoming) message.upcoming = this.upcoming();
    this.#post(message, data.length > 4096 ? [data.buffer] : undefined);
  }

  /** Flushes, and blocks until the frames have left the process. If that is slow, it returns a promise for the rest of the wait. */
  flushAndWait(): Promise<void> | undefined {
    const previous = this.#writes;
    const written = new Promise<void>((resolve) => this.flush(resolve));
    // This returns at once if the previous write is still pending. A notification may be left over from that write, hence the loop.
    const end = performance.now() + WRITE_WAIT_MS;
    while (this.connected && Atomics.wait(this.#counters, Counter.Written, previous, end - performance.now()) === "ok");
    return Atomics.load(this.#counters, Counter.Written) === this.#writes ? undefined : written;
  }

  /** Handles what the thread has received, without waiting for the event loop. */
  poll(): void {
    for (let next; !this.#receiving && (next = receiveMessageOnPort(this.#port)); ) this.#receive(next.message as FromThread);
  }

  /** Ends the connection, so that the thread makes a new one. */
  reconnect(why: Failure): void {
    this.#reader = undefined;
    this.#post({ type: "drop", connection: this.#connection, why });
  }

  /** Gives the thread the registrations with which it claims the leases after a reconnect. From now on, it watches the event loop. */
  setRegistrations(entries: wire.EntryInit[], pinned: number[]): void {
    this.#post({ type: "registrations", entries, pinned });
    Atomics.store(this.#vitals, Vital.Served, this.#connection);
    this.#pulse ??= setTimeout(() => {
      this.pulse();
      this.#pulse?.refresh();
    }, this.#pulseMs).unref();
  }

  /** Names the registrations whose waiting tasks the thread gives back as soon as the event loop is blocked. */
  setPrefetching(entries: number[]): void {
    this.#post({ type: "prefetching", entries });
  }

  /** Returns what a health probe needs to know about this client, and makes the thread keep it current. */
  watchVitals(): Int32Array {
    this.#post({ type: "beat" });
    return this.#vitals;
  }

  /** Shows the thread that the event loop runs. */
  pulse(): void {
    Atomics.add(this.#counters, Counter.Pulse, 1);
  }

  /** Keeps the process alive until you call the returned function. */
  hold(): () => void {
    let held = true;
    this.#keepAlive(1);
    Atomics.add(this.#counters, Counter.Standing, 1);
    return () => {
      if (!held) return;
      held = false;
      this.#keepAlive(-1);
      Atomics.sub(this.#counters, Counter.Standing, 1);
    };
  }

  /** Starts the timeout of an operation: its own, or else the client's. */
  timer(timeout: number | undefined): TransitTimer {
    return new TransitTimer(this.transit, timeoutOf(timeout, this.timeout), timeout !== undefined);
  }

  /** Runs an operation with a timeout and a signal. The function that `start` returns is called once, when the wait ends in any way. */
  wait<T>(what: string, { timeout, signal, timer }: Limits, start: Start<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      if (signal && typeof signal.throwIfAborted !== "function") throw invalid("signal must be an AbortSignal");
      signal?.throwIfAborted();
      const delay = timer ? timer.remaining : timeoutOf(timeout, this.timeout);
      if (this.#mayRetry) {
        [this.ended, this.#mayRetry] = [undefined, false];
        this.#post({ type: "retry" });
      }
      if (this.ended) throw this.ended;
      const state: { over: boolean; cleanUp?: unknown } = { over: false };
      const cleanUp = (): void => {
        if (typeof state.cleanUp === "function") (state.cleanUp as () => void)();
      };
      const end = <V>(settle: (value: V) => void) => (value: V): void => {
        if (state.over) return;
        state.over = true;
        cancelTimer();
        removeListener?.();
        this.#keepAlive(-1);
        cleanUp();
        settle(value);
      };
      const fail = end<unknown>(reject);
      const removeListener = signal && onAbort(signal, () => fail(signal.reason));
      let cancelTimer = startTimer(delay, () => {
        this.poll(); // the answer may have arrived while the event loop was busy
        if (state.over) return;

        const expire = (): void => {
          fail(errorOf(ErrorCode.Timeout, `timed out waiting for ${what}${this.connected ? "" : `: ${this.#trouble}`}`));
        };
        const due = timer ?? new TransitTimer(this.transit, delay, timeout !== undefined, performance.now() - delay);
        cancelTimer = due.start(expire, true);
      });
      this.#keepAlive(1);
      try {
        state.cleanUp = start(end(resolve), fail);
        if (state.over) cleanUp();
      } catch (error) {
        fail(error);
      }
    });
  }

  /** Resolves at once if `now` is true, and otherwise after the next WELCOME. */
  ready(options: Limits = {}, now = this.connected): Promise<wire.Welcome> {
    return this.wait<wire.Welcome>("a connection", options, (resolve, reject) => {
      const waiter = { resolve, reject };
      if (now && this.welcome) resolve(this.welcome);
      else this.#awaitingConnection.add(waiter);
      return () => this.#awaitingConnection.delete(waiter);
    });
  }

  async request(request: wire.RequestInit, options: Limits = {}): Promise<wire.Reply> {
    const what = `the reply to ${wire.enumName(wire.Verb, request.verb ?? 0).toLowerCase().replaceAll("_", " ")}`;
    const limits = { signal: options.signal, timer: options.timer ?? this.timer(options.timeout) };
    let sent = false;
    let reply: Answer;
    try {
      while (!this.takesRequests) await this.ready(limits, false);
      reply = await this.wait<Answer>(what, limits, (resolve, reject) => {
        const correlation = this.ask(FrameKind.Request, request, { resolve, reject });
        sent = true;
        if (this.#out.length >= EARLY_FLUSH_FRAMES && !this.#flushing) this.flush();
        return () => this.#replies.delete(correlation);
      });
    } catch (error) {
      throw error instanceof HillockError && error !== options.signal?.reason ? withOutcome(error, sent) : error;
    }
    if (reply.code || "fatal" in reply) throw refusal(reply);
    return reply;
  }

  /** Ends the session and the thread. */
  async close(): Promise<void> {
    this.flush();
    const held = this.#parts.flatMap((part) => part.held?.() ?? []);
    this.#post({ type: "close", held: this.forgetful || held.length > HELD_MAX ? undefined : held });
    this.#end(errorOf(ErrorCode.Closed, "the client is closed"));
    clearTimeout(this.#pulse);
    this.#thread.ref();
    await this.#stopped;
  }

  #post(message: ToThread, transferred?: ArrayBuffer[]): void {
    this.#port.postMessage(message, transferred);
    if (isUrgent(message)) {
      Atomics.add(this.#counters, Counter.Urgent, 1);
      Atomics.notify(this.#counters, Counter.Urgent);
    } else {
      Atomics.store(this.#counters, Counter.Quick, 1);
    }
  }

  #keepAlive(change: 1 | -1): void {
    this.#holds += change;
    if (this.#holds === 0) this.#port.unref();
    else if (this.#holds === 1 && change === 1) this.#port.ref();
  }

  #receive(received: FromThread | ShortData): void {
    // The time of arrival matters only for tasks that expire, and those never come as a string.
    const message: FromThread = typeof received === "string" ? { type: "data", data: Buffer.from(received, "latin1"), at: 0 } : received;
    if (message.type === "data") Atomics.sub(this.#counters, Counter.Unread, message.data.length);
    if (message.type === "closed") void this.#thread.terminate();
    if (this.ended) return;
    this.#receiving = true;
    try {
      if (message.type === "data") this.#read(message);
      else if (message.type === "up") this.#up(message);
      else if (message.type === "stuck") for (const part of this.#parts) part.stuck?.(message.released, message.brief);
      else if (message.type === "written" && message.connection === this.#connection) this.#awaitingWrite.shift()?.();
      else if (message.type === "warning") this.log.warn(message.text);
      else if (message.type === "ended") this.#end(refusal(message.why), message.retry);
      else if (message.type === "down") {
        if (message.warn && (this.connected || message.why.text !== this.#warned)) {
          this.log.warn(`${(this.#warned = message.why.text)}; reconnecting`);
        }
        this.#trouble = message.why.text;
        if (this.connected) this.#down(errorOf(ErrorCode.Network, message.why.text));
      }
    } finally {
      this.#receiving = false;
    }
  }

  /** Milliseconds for which the delivery with an expiry that is being handled has waited for this thread. */
  get frameAge(): number {
    return (process.uptime() - this.#arrived) * 1000;
  }

  #read({ data, at }: { data: Uint8Array; at: number }): void {
    this.#arrived = at;
    this.#probe?.heard();
    this.transit.read(this.#reader?.isInsideFrame ?? false, at || process.uptime()); // short data comes without its time
    try {
      this.#reader?.push(Buffer.isBuffer(data) ? data : Buffer.from(data.buffer, data.byteOffset, data.length));
      for (let frame; (frame = this.#reader?.next()); ) this.#dispatch(frame);
    } catch (error) {
      this.reconnect({ code: ErrorCode.Malformed, text: `bad frame: ${messageOf(error)}` });
    }
  }

  #dispatch(frame: wire.Frame): void {
    if (frame.kind === FrameKind.Goodbye || (frame.kind === FrameKind.Error && frame.message.fatal)) {
      this.#reader = undefined; // the thread has stopped reading here, too
      if (frame.kind === FrameKind.Goodbye) this.#handlers.get(frame.kind)?.(frame as never);
    } else if (frame.kind === FrameKind.Move) {
      this.move = frame.message.stage;
      this.send(FrameKind.Move, frame.message);
    } else if (frame.kind === FrameKind.Ping) {
      if (frame.correlation === RECEIPT) this.transit.moved(); // the thread answers every PING
    } else if (frame.kind === FrameKind.Pong && frame.correlation === MARKER) {
      this.transit.markerReturned();
    } else if (frame.kind === FrameKind.Pong && this.#probe?.pong(frame.message.echo)) {
      for (const waiter of this.#awaitingConnection) waiter.resolve(this.welcome!);
      this.touch(); // for the events that have waited
    } else if (frame.kind === FrameKind.Reply) {
      this.#takeWaiter(frame.correlation)?.resolve(frame.message);
    } else if (frame.kind !== FrameKind.Error) {
      this.#handlers.get(frame.kind)?.(frame as never);
    } else if (frame.correlation < THREAD_CORRELATIONS) {
      const error = frame.message;
      const waiter = error.kind === FrameKind.Request || error.kind === FrameKind.Serve ? this.#takeWaiter(frame.correlation) : undefined;
      const handler = this.#refusals.get(error.kind);
      if (waiter) waiter.resolve(error);
      else if (handler) handler(error, frame.correlation);
      else this.log.warn(refusal(error).message);
    }
  }

  #takeWaiter(correlation: number): Waiter<Answer> | undefined {
    const waiter = this.#replies.get(correlation);
    this.#replies.delete(correlation);
    return waiter;
  }

  #up({ connection, welcome, url, lastTask }: FromThread & { type: "up" }): void {
    this.claims.last = lastTask;
    const storeChanged = (this.welcome ?? welcome).store !== welcome.store;
    [this.#connection, this.welcome, this.connected, this.#reader] = [connection, welcome, true, new wire.FrameReader()];
    this.#usesCrc32 = (welcome.features & wire.Feature.Crc32) !== 0n;
    this.move = MoveStage.None;
    this.transit.connectionChanged();
    this.#probe = this.#newProbe(welcome);
    this.log.info(`connected to ${url}`);
    for (const part of this.#parts) part.up?.(storeChanged);
    for (const waiter of this.#awaitingConnection) waiter.resolve(welcome);
    this.touch();
  }

  #newProbe({ heartbeatMs }: wire.Welcome): Probe {
    return new Probe(heartbeatMs, {
      ping: (echo) => this.send(FrameKind.Ping, { echo }),
      poll: () => this.poll(),
      movedAt: () => this.transit.movedAt,
      reconnect: (text) => this.reconnect({ code: ErrorCode.Network, text }),
      reconnectLosesNothing: () => {
        const servesOrSubscribes = Atomics.load(this.#counters, Counter.Standing) > 0;
        return !servesOrSubscribes && this.#replies.size === 0 && !this.#parts.some((part) => part.hasCalls?.());
      },
    });
  }

  #down(error: HillockError): void {
    this.#probe?.stop();
    this.#probe = undefined;
    this.transit.connectionChanged();
    [this.connected, this.#reader, this.#out] = [false, undefined, []];
    for (const correlation of this.#replies.keys()) this.#takeWaiter(correlation)?.reject(error);
    for (const part of this.#parts) part.down?.(error);
    for (const written of this.#awaitingWrite.splice(0)) written();
  }

  #end(error: HillockError, mayRetry = false): void {
    [this.ended, this.forgetful] = [error, true];
    this.#down(error);
    for (const waiter of this.#awaitingConnection) waiter.reject(error);
    this.#mayRetry = mayRetry;
  }
}
