// The attempts to connect that are open at the same time, and when the next one starts (section 3.7 of the protocol).

import { randomInt } from "node:crypto";
import { ErrorCode } from "../wire/index.js";
import { SECURED, type Connection } from "./connection.js";
import type { Attempt } from "./nodes.js";

const OPEN_MAX = 5;
/** The attempts that a single node may leave unanswered before the waits grow. */
const QUICK_ATTEMPTS = 5;
/** A wait lasts all of this, or at least half if the cluster knows series. */
const STAGGER_MS = 1000;
const STAGGER_MAX_MS = 5000;
/** For a leader whose follower could relay instead. */
const TRIAL_MS = 250;
/** For which a follower holds the HELLO on a connection that it has kept. */
const KEPT_MS = 2000;
const HOLD_FACTOR = 3;
const HOLD_MAX_MS = 3000;

/** The facts that decide how soon the next attempt follows a silent one. */
export interface Pace {
  trial: boolean;
  kept: boolean;
  /** The client knows no other node. This one may be starting, or busy with the handshakes of a whole fleet. */
  single: boolean;
  /** The cluster recognizes overlapping attempts. Any other broker may take each for a login of its own. */
  knowsSeries: boolean;
  /** Its address is behind a balancer and may be unreachable, so it costs the balancer no turn. */
  fallback: boolean;
}

export class Attempts {
  #series = randomInt(2 ** 32);
  /** Oldest first. */
  #open: Connection[] = [];
  #fallbacks = new WeakSet<Connection>();
  /** Until when a finished TLS handshake holds back the next attempt. */
  #holds = new WeakMap<Connection, number>();
  /** The attempts that an earlier one may close. */
  #closable = new WeakMap<Connection, Attempt>();
  /** Undefined once it has failed. */
  #newest: Connection | undefined;
  /** Attempts in a row that had no answer when the next one began. */
  #silent = 0;
  #timer: NodeJS.Timeout | undefined;
  /** The next attempt is due, and waits only for a hold to end. */
  #isHeld = false;

  /** `putBack` gives an attempt another turn, after an earlier one at another address has closed it. */
  constructor(private readonly startNext: () => void, private readonly putBack: (attempt: Attempt) => void) {}

  get anyOpen(): boolean {
    return this.#open.length > 0;
  }

  /** HELLO.series for the attempt that is added next. */
  nextSeries(): number {
    if (!this.anyOpen) this.#series = (this.#series + 1) % 2 ** 32;
    return this.#series;
  }

  add(connection: Connection, attempt: Attempt, how: Pace): void {
    if (this.#newest) this.#silent++;
    if (this.#open.length === OPEN_MAX) this.#close(this.#leastNeeded());
    if (how.fallback) this.#fallbacks.add(connection);
    this.#open.push((this.#newest = connection));

    const begun = performance.now();
    connection.onAdvance = () => this.#advanced(connection, attempt.url, performance.now() - begun);
    if (!how.trial) this.#closable.set(connection, attempt);

    if (how.single && !how.knowsSeries) return this.#cancelNext();
    if (how.fallback && this.#silent > 0) return this.startIn(1);

    const doublings = how.single ? Math.max(this.#silent - QUICK_ATTEMPTS + 1, 0) : 0;
    const stagger = Math.min(STAGGER_MS * 2 ** doublings, STAGGER_MAX_MS) * (how.knowsSeries ? 0.5 + Math.random() / 2 : 1);
    this.startIn(how.trial ? TRIAL_MS : stagger + (how.kept ? KEPT_MS : 0));
  }

  has(connection: Connection): boolean {
    return this.#open.includes(connection);
  }

  /** Takes out a connection that has ended. Returns true if no later attempt is open, so that the caller has to start the next. */
  remove(connection: Connection): boolean {
    this.#open = this.#open.filter((other) => other !== connection);
    if (!connection.timedOut) this.#silent = 0;
    if (this.#isHeld) this.startIn(1);
    if (connection !== this.#newest) return false;

    this.#newest = undefined;
    this.#cancelNext();
    return true;
  }

  startIn(ms: number): void {
    this.#cancelNext();
    const holdMs = Math.max(0, ...this.#open.map((connection) => (this.#holds.get(connection) ?? 0) - performance.now()));
    this.#isHeld = ms <= 0 && holdMs > 0;
    if (ms > 0 || this.#isHeld) this.#timer = setTimeout(() => this.startIn(0), this.#isHeld ? holdMs : ms);
    else this.startNext();
  }

  /** Starts no further attempt, and closes all but `winner`. */
  stop(winner?: Connection): void {
    this.#cancelNext();
    for (const connection of this.#open) if (connection !== winner) this.#close(connection);
    this.#newest = winner;
    this.#silent = 0;
  }

  #cancelNext(): void {
    clearTimeout(this.#timer);
    this.#isHeld = false;
  }

  /** A node answers, so the link may only be slow. Further TLS handshakes would slow it down for all clients that share it. */
  #advanced(connection: Connection, url: string, ageMs: number): void {
    // A TCP connection shows less, because a frozen node accepts that too. Behind a balancer, it must not cost that a turn.
    if (connection.stage === SECURED) this.#holds.set(connection, performance.now() + Math.min(HOLD_FACTOR * ageMs, HOLD_MAX_MS));
    else if (this.#fallbacks.has(connection)) return;
    if (!this.has(connection)) return;

    for (const later of this.#open.slice(this.#open.indexOf(connection) + 1).reverse()) {
      const attempt = this.#closable.get(later);
      if (!attempt || later.stage >= connection.stage) continue;
      this.#close(later);
      if (attempt.url !== url) this.putBack(attempt);
    }
    this.#newest &&= this.#open.at(-1);
  }

  /** The oldest attempt that is not the oldest of its kind. A slow link needs that one, at the balancer and behind it. */
  #leastNeeded(): Connection {
    const [first, second] = this.#open.map((connection) => this.#fallbacks.has(connection));
    return this.#open[first === second ? 1 : 2]!;
  }

  /** Sends no GOODBYE, because that would end the session. */
  #close(connection: Connection): void {
    this.#open = this.#open.filter((other) => other !== connection);
    connection.fail({ code: ErrorCode.Network, text: "the attempt is no longer needed" });
  }
}
