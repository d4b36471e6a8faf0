// The connection thread. It keeps one session alive over any number of connections, whatever the main thread is doing.
//
// 1. It reconnects, renews the credentials, and claims the session's leases after each WELCOME.
// 2. It passes the broker's bytes on unchanged. All other state of the session is in the main thread.
// 3. While the main thread is stuck, it withdraws the workers' credit and gives back the tasks whose handlers have not been called.
//    It does so much sooner for a worker with an automatic prefetch.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { workerData } from "node:worker_threads";
import { messageOf } from "../errors.js";
import { Stage, Vital } from "../health/vitals.js";
import * as wire from "../wire/index.js";
import { parseAddress } from "./address.js";
import { Attempts } from "./attempts.js";
import { Claims } from "./claims.js";
import { Connection, type Ending } from "./connection.js";
import { Credentials } from "./credentials.js";
import { HeldLeases, type Held } from "./held.js";
import { Mailbox } from "./mailbox.js";
import { Counter, SHORT_DATA_MAX, ThreadCorrelation, type FromThread, type Settings, type ShortData, type ToThread } from "./messages.js";
import { Nodes, type Attempt } from "./nodes.js";
import { PrefetchWatch } from "./prefetch_watch.js";
import { Renewal } from "./renewal.js";
import { Starts } from "./starts.js";

const { ErrorCode, Feature, FrameKind, Signal } = wire;
const MEMBER_UPDATES = 64n;
const STACK_TRACES = 256n;
const RECEIPTS = 1n << 29n;
const SERIES = 1n << 34n;
const PATIENT = 1n << 35n;
const FEATURES = Feature.LaterValues | Feature.Keeps | Feature.Served | Feature.CallCredit | Feature.Flow | MEMBER_UPDATES | STACK_TRACES |
  Feature.StartFirst | Feature.Moves | Feature.Steps | Feature.Keys | Feature.Reasons | Feature.Steps2 | Feature.Renew | Feature.Scratch |
  Feature.Facts | Feature.Repairs | Feature.Steps3 | Feature.Steps4 | Feature.Isolation | RECEIPTS;
/** After these answers to a HELLO, the same HELLO would fail again. */
const BAD_HELLO: number[] = [ErrorCode.Version, ErrorCode.TooBig, ErrorCode.InvalidInput];
const UNREAD_MAX = 16 << 20;
/** How long a worker or subscriber waits for its token file or certificate to be replaced, after a refused login. */
const REPLACEMENT_MS = 10_000;
const BEAT_MS = 1000;

/** Writes to standard error, because the client's logger runs in the blocked thread. */
function warn(text: string): void {
  try {
    writeSync(2, `hillock: ${text}\n`);
  } catch {
    // There is nowhere left to report this.
  }
}

class Session {
  readonly #nodes: Nodes;
  readonly #attempts = new Attempts(() => this.connect(), (attempt) => this.#nodes.putBack(attempt));
  readonly #credentials: Credentials;
  readonly #claims: Claims;
  readonly #held: HeldLeases;
  readonly #starts: Starts;
  readonly #prefetchWatch: PrefetchWatch;
  readonly #mailbox: Mailbox;
  #registrations: wire.EntryInit[] = [];
  #beat: NodeJS.Timeout | undefined;
  #watch: NodeJS.Timeout | undefined;
  #pulse = 0;
  /** Counted in ticks of `#watch`, so that a suspended process is not taken for a blocked one. */
  #blockedMs = 0;
  #stuck = false;
  /** The SERVEs of `#withdrawCredit` that the broker has not answered. */
  #openWithdrawals = 0;
  /** From its WELCOME on. */
  #connection: Connection | undefined;
  #number = 0;
  #store: bigint | undefined;
  #renewal: Renewal | undefined;
  /** The last WELCOME came from a cluster that recognizes late attempts. */
  #knowsSeries = false;
  #refusals = 0;
  /** The broker has ended the last session because of its credentials. */
  #evicted = false;
  /** That the rounds keep failing. */
  #hasWarned = false;
  #closing = false;
  #features: bigint;
  /** Leases were dropped that the broker may still know. */
  #forgot = false;
  #retry: (() => void) | undefined;
  /** A task with an expiry has been delivered. From then on, the main thread is told when data has arrived. */
  #hasSeenExpiry = false;
  /** The tasks in the data that is passed on next. */
  #newTasks = 0;

  constructor(private readonly settings: Settings) {
    this.#features = FEATURES | (settings.isPatient ? PATIENT : 0n);
    this.#nodes = new Nodes(settings.urls);
    this.#credentials = new Credentials(settings.credentials);
    this.#claims = new Claims(settings.claims);
    this.#held = new HeldLeases(this.#claims);

    const pulse = (): number => Atomics.load(settings.counters, Counter.Pulse);
    this.#starts = new Starts(this.#held, this.#claims, { pulse, writer: () => this.#writer });
    this.#prefetchWatch = new PrefetchWatch({ pulse, blocked: (entries, isFirstTick) => this.#endPrefetch(entries, isFirstTick) });
    this.#mailbox = new Mailbox(settings, (batch, isOverdue) => this.#takeBatch(batch, isOverdue));
  }

  /** Starts the next attempt. An error in it is a bug, which ends the thread, and the main thread reports it. */
  connect(): void {
    if (!this.#closing) void this.#converse(this.#nodes.next());
  }

  /** One connection, to its end. `kept` is a socket that a GOODBYE has left open. */
  async #converse(attempt: Attempt, kept?: Ending["kept"]): Promise<void> {
    const shown = this.#credentials.snapshot();
    let connection: Connection;
    try {
      connection = this.#open(attempt, kept);
    } catch (error) {
      return this.#ended(attempt, { code: ErrorCode.Network, text: messageOf(error) }, { shown, welcomed: false, isNewest: true });
    }

    this.#attempts.add(connection, attempt, {
      trial: Boolean(attempt.trial),
      kept: Boolean(kept),
      single: this.#nodes.isSingle,
      knowsSeries: this.#knowsSeries,
      fallback: this.#nodes.isBehindBalancer(attempt.url),
    });
    const ending = await connection.ended;
    if (!this.#attempts.has(connection)) return;

    const isNewest = this.#attempts.remove(connection);
    this.#connection = undefined;
    this.#openWithdrawals = 0;
    this.#starts.expect();
    this.#setVital(Vital.Connection, 0);
    this.#renewal?.stop();
    if (this.#closing) return this.#post({ type: "closed" });
    if (!ending.kept) return this.#ended(attempt, ending, { shown, welcomed: connection.welcomed, isNewest });

    this.#post({ type: "down", why: { code: ending.code, text: `${attempt.url}: ${ending.text}` }, warn: false });
    void this.#converse({ url: attempt.url }, ending.kept);
  }

  /** Reports the end of a connection, and plans the next attempt unless a newer one is open. */
  async #ended(attempt: Attempt, ending: Ending, was: { shown: string | undefined; welcomed: boolean; isNewest: boolean }): Promise<void> {
    const { welcomed } = was;
    const why = { code: ending.code, text: `${attempt.url}: ${ending.text}`, reason: ending.reason, subject: ending.subject };
    const denied = ending.code === ErrorCode.Permission;
    const isRedirected = this.#nodes.ended(attempt, ending, welcomed);
    if (welcomed) this.#evicted = denied;
    if (ending.code === ErrorCode.Displaced && welcomed) return this.#post({ type: "ended", why, retry: false });

    const { rounds } = this.#nodes;
    const isLasting = rounds === 3 || (rounds > 3 && !this.#hasWarned); // silent rounds fail later
    this.#hasWarned = !welcomed && (this.#hasWarned || isLasting);
    this.#post({ type: "down", why, warn: welcomed || isLasting });

    // A certificate that fails between two sessions may be in the middle of its renewal.
    const isFinal = BAD_HELLO.includes(ending.code) || (denied && (!ending.certificate || this.#evicted || this.#store === undefined));
    if (isFinal && !welcomed && !attempt.trial) {
      this.#attempts.stop(); // the others show the same credentials
      await this.#awaitCredentials(why, was.shown);
    } else if (!was.isNewest && !isRedirected) {
      return;
    }

    if (!this.#nodes.isRoundOver) return this.#attempts.startIn(0);
    const pause = this.#nodes.startRound(welcomed ? attempt.url : "", this.#attempts.anyOpen);
    this.#attempts.startIn(1 + Math.min(ending.retryAfterMs ?? 0, 60_000) + pause);
  }

  /** Returns when another login is worth trying. The broker counts each failed login against this machine's address. */
  async #awaitCredentials(why: Ending, shown: string | undefined): Promise<void> {
    const changed = (): boolean => (this.#credentials.snapshot() ?? shown) !== shown;
    const patient = this.#credentials.replaceable && Atomics.load(this.settings.counters, Counter.Standing) > 0;
    for (let waited = 0; patient && waited < REPLACEMENT_MS && !changed(); waited += 200) await sleep(200);
    const until = performance.now() + Math.min(10_000 * 4 ** this.#refusals++, 320_000) * (0.5 + Math.random() / 2);
    while (!changed() && performance.now() < until) {
      this.#held.refs.clear();
      this.#forgot = true;
      this.#post({ type: "ended", why, retry: true });
      await new Promise<void>((resolve) => (this.#retry = resolve));
    }
  }

  #open(attempt: Attempt, kept: Ending["kept"]): Connection {
    const { counters, hello } = this.settings;
    const address = parseAddress(attempt.url);
    const token = this.#credentials.token();
    const restoreToken = this.#credentials.restorer();
    const url = kept || attempt.relayed || address.scheme === "unix" ? "" : address.url;
    const resume = this.#store !== undefined;
    const features = this.#features | (wire.hasCrc32 && this.settings.hasCrc32 ? Feature.Crc32 : 0n);
    const series = this.#attempts.nextSeries();
    const frame = wire.encodeFrame(FrameKind.Hello, { ...hello, versions: [1], features, token, resume, url, series });

    const connection: Connection = new Connection(kept ?? address, this.#credentials, frame, {
      welcome: (welcome) => this.#welcome(attempt, connection, welcome, restoreToken),
      frame: (frame) => this.#observe(attempt, frame),
      data: (data) => this.#passOn(data),
      congested: () => Atomics.load(counters, Counter.Unread) > UNREAD_MAX,
    });
    return connection;
  }

  #welcome(attempt: Attempt, connection: Connection, welcome: wire.Welcome, restoreToken: () => void): Ending | undefined {
    // A broker up to 0.4.0 ignores the choice of a principal.
    const chosen = this.settings.hello.principal;
    if (chosen && welcome.principal !== chosen) {
      const cause = welcome.principal
        ? `the broker has chosen "${welcome.principal}", and choosing needs version 0.5.0 or later`
        : "the broker has given this session no principal";
      return { code: ErrorCode.Permission, text: `cannot log in as "${chosen}": ${cause}` };
    }
    if (!this.#nodes.welcomed(attempt, welcome.store, welcome.nodes)) {
      return { code: ErrorCode.Network, text: "the cluster advertises this address, but another broker answers there" };
    }

    this.#attempts.stop((this.#connection = connection));
    restoreToken(); // a later attempt may have read a newer one

    if (welcome.store !== this.#store) this.#held.refs.clear();
    this.#store = welcome.store;
    this.#knowsSeries = (welcome.features & SERIES) !== 0n;
    this.#refusals = 0;
    if (this.#held.refs.size > 0) {
      // Without credit, so that no task arrives before the main thread has sent a SERVE of its own.
      const entries = this.#registrations.map((entry) => ({ ...entry, credit: 0, next: 1n }));
      const held = [...this.#held.refs.values()];
      this.#connection?.write(wire.encodeFrame(FrameKind.Serve, { entries, held, complete: !this.#forgot }, [], ThreadCorrelation.Claim));
    }
    this.#renewal = new Renewal(this.#credentials, welcome, {
      write: (frame) => this.#connection?.write(frame),
      warn: (text) => this.#post({ type: "warning", text }),
    });
    this.#setVital(Vital.Connection, ++this.#number);
    this.#post({ type: "up", connection: this.#number, welcome, url: attempt.url, lastTask: this.#claims.last });
    return undefined;
  }

  #passOn(data: Buffer): void {
    Atomics.add(this.settings.counters, Counter.Unread, data.length);
    const isShort = data.length < SHORT_DATA_MAX && !this.#hasSeenExpiry;
    this.#post(isShort ? data.toString("latin1") : { type: "data", data, at: process.uptime() });

    if (this.#newTasks === 1) this.#mailbox.awaitQuickResult();
    this.#newTasks = 0;
  }

  #checkPulse(): void {
    const { counters, watch } = this.settings;
    const pulse = Atomics.load(counters, Counter.Pulse);
    const working = this.#registrations.length + this.#held.refs.size > 0;
    this.#blockedMs = working && pulse === this.#pulse ? this.#blockedMs + watch.pulse : 0;
    this.#pulse = pulse;
    if (this.#blockedMs >= watch.stuckTimeout) this.#giveBack();
    else this.#stuck = false;

    // A handler may block for as long as its attempt lasts. It hangs if it goes on after that.
    if (this.#blockedMs === 0) this.#held.lostRunningTask = false;
    this.#setVital(Vital.Hanging, Number(this.#stuck && this.#held.lostRunningTask));

    if (this.#blockedMs < watch.killTimeout) return;
    warn(`the event loop has been blocked for ${watch.killTimeout} ms (killTimeout), so the process is killed`);
    process.kill(process.pid, "SIGKILL");
  }

  /** Runs at each tick while the main thread is stuck, because more tasks may have been on their way. */
  #giveBack(): void {
    const released = this.#writer ? this.#held.takeUnstarted() : [];
    if (this.#stuck && released.length === 0) return;
    if (!this.#stuck) {
      warn(`the event loop has been blocked for ${this.settings.watch.stuckTimeout} ms; the workers take no tasks until it runs again`);
    }
    this.#stuck = true;
    this.#withdrawCredit(released);
  }

  /** The tasks go back only when no more can arrive, because they keep their order only if they go back together. */
  #endPrefetch(entries: readonly number[], isFirstTick: boolean): void {
    if (this.#stuck || !this.#writer) return;
    if (isFirstTick) return this.#withdrawCredit([]);
    if (this.#openWithdrawals > 0) return;

    const released = this.#held.takeUnstarted([...this.#held.refs.values()].filter(({ entry }) => entries.includes(entry)));
    if (released.length > 0) this.#withdrawCredit(released);
  }

  #withdrawCredit(released: Held[]): void {
    const entries = this.#registrations.map((entry) => ({ ...entry, credit: 0, next: 0n, stuck: this.#stuck }));
    this.#writer?.write(wire.encodeFrame(FrameKind.Serve, { entries }, [], ThreadCorrelation.Withdrawal));
    if (this.#writer) this.#openWithdrawals++;
    this.#starts.release(released);
    this.#post({ type: "stuck", released, brief: !this.#stuck });
  }

  get #writer(): Connection | undefined {
    return this.#connection?.welcomed ? this.#connection : undefined;
  }

  #observe(attempt: Attempt, frame: wire.Frame): void {
    if (frame.kind === FrameKind.Deliver) {
      this.#hasSeenExpiry ||= frame.message.expiresMs > 0;
      this.#newTasks += frame.message.items.length;
    }
    this.#held.observe(frame);
    this.#starts.observe(frame);
    this.#renewal?.observe(frame);
    for (const { signal } of frame.kind === FrameKind.Signals ? frame.message.items : []) {
      if (signal !== Signal.Drain && signal !== Signal.Stop) continue;
      this.#features |= Feature.Drained;
      this.#setVital(Vital.Ordered, signal === Signal.Drain ? Stage.Draining : Stage.Stopping);
    }
    const isAnswer = frame.kind === FrameKind.Reply || frame.kind === FrameKind.Error;
    if (isAnswer && frame.correlation === ThreadCorrelation.Withdrawal) this.#openWithdrawals--;
    if (frame.kind === FrameKind.Welcome) this.#nodes.membersChanged(attempt, frame.message.nodes);
    if (frame.kind === FrameKind.Reply && frame.correlation === ThreadCorrelation.Claim) {
      this.#forgot = false;
      this.#setVital(Vital.Served, this.#number);
    }
  }

  #takeBatch(batch: ToThread[], isOverdue: boolean): void {
    const mayHold = batch.length === 1 && !isOverdue;
    const takeEach = (): void => batch.forEach((message) => this.#take(message, mayHold));
    if (batch.length > 1 && this.#connection) this.#connection.writeTogether(takeEach);
    else takeEach();
  }

  #take(message: ToThread, mayHold: boolean): void {
    const current = "connection" in message && message.connection === this.#number && this.#connection?.welcomed;
    switch (message.type) {
      case "send": {
        const { acknowledge, connection } = message;
        const written = acknowledge === undefined ? undefined : (): void => {
          Atomics.store(this.settings.counters, Counter.Written, acknowledge);
          Atomics.notify(this.settings.counters, Counter.Written);
          this.#post({ type: "written", connection });
        };
        if (current) this.#starts.expect(message.upcoming);
        const holds = mayHold && message.canWait && !written;
        if (current && holds) this.#connection?.writeSoon(message.data);
        else if (current) this.#connection?.write(message.data, written);
        break;
      }
      case "drop":
        if (current) this.#connection?.fail(message.why);
        break;
      case "registrations":
        [this.#registrations, this.#held.pinned] = [message.entries, message.pinned];
        this.#watch ??= setInterval(() => this.#checkPulse(), this.settings.watch.pulse);
        break;
      case "prefetching":
        this.#prefetchWatch.set(message.entries);
        break;
      case "beat":
        clearInterval(this.#beat);
        this.#beat = setInterval(() => Atomics.add(this.settings.vitals, Vital.Beat, 1), BEAT_MS);
        break;
      case "retry":
        this.#retry?.();
        break;
      case "close":
        this.#closing = true;
        clearInterval(this.#watch);
        this.#prefetchWatch.set([]);
        this.#attempts.stop(this.#connection);
        if (this.#connection) this.#connection.close(message.held);
        else this.#post({ type: "closed" });
    }
  }

  #setVital(position: number, value: number): void {
    Atomics.store(this.settings.vitals, position, value);
  }

  #post(message: FromThread | ShortData): void {
    this.settings.port.postMessage(message);
  }
}

new Session(workerData as Settings).connect();
