// Finds out quickly whether a connection has survived a time without use. See ADR 96.
//
// A NAT can forget a connection without a word to either side, and the broker closes that of a process that was suspended.
//
// 1. After a gap in which nothing was read, the connection is in doubt. Only the PONG to a new PING ends that, because other input may
//    have waited in the socket since before the loss.
// 2. What cannot be sent twice waits during the doubt.
// 3. An operation that has heard nothing by the end of a heartbeat interval sends that PING too.
// 4. If the PING gets no answer, the client reconnects, unless that would end anything that is in progress.

import { clearTimeout, performance, setTimeout } from "./timing.js";

/** The time for the PONG, and the margin of a heartbeat. */
const PROBE_MS = 1000;

export interface ProbeHost {
  ping(echo: bigint): void;
  /** Handles what has arrived while the event loop was busy. */
  poll(): void;
  /** When a transfer has last made progress. */
  movedAt(): number;
  reconnectLosesNothing(): boolean;
  reconnect(why: string): void;
}

/** Belongs to one connection. */
export class Probe {
  #heardAt = performance.now();
  #inDoubt = false;
  /** An operation has begun, and nothing has shown since that the broker is there. */
  #expecting = false;
  #pingedAt: number | undefined;
  /** That of a heartbeat is 0. */
  #echo = 0n;
  #timer: NodeJS.Timeout | undefined;

  constructor(private readonly heartbeatMs: number, private readonly host: ProbeHost) {}

  /** An operation begins. Returns false if it must wait, unless it can be sent twice. */
  expect(): boolean {
    this.#expecting = true;
    this.#inDoubt ||= performance.now() - this.#heardAt > this.heartbeatMs + PROBE_MS;
    if (this.#inDoubt && this.#pingedAt === undefined) this.#ping();
    else if (!this.#timer) this.#startTimer();
    return !this.#inDoubt;
  }

  heard(): void {
    const now = performance.now();
    this.#inDoubt ||= now - this.#heardAt > this.heartbeatMs + PROBE_MS;
    this.#heardAt = now;
    if (!this.#inDoubt) this.#settle();
  }

  /** Returns true if this PONG ends a doubt. */
  pong(echo: bigint): boolean {
    if (this.#pingedAt === undefined || echo !== this.#echo) return false;
    this.#inDoubt = false;
    this.#settle();
    return true;
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#settle();
  }

  #settle(): void {
    this.#expecting = false;
    this.#pingedAt = undefined;
  }

  #ping(): void {
    this.#pingedAt = performance.now();
    this.host.ping(++this.#echo);
    this.#startTimer();
  }

  #due(): number {
    const inTransitUntil = this.host.movedAt() + this.heartbeatMs; // the PING or its PONG waits behind a transfer
    if (this.#pingedAt !== undefined) return Math.max(this.#pingedAt, this.#heardAt, inTransitUntil) + PROBE_MS;

    // The broker would not let the session resume on a new connection any sooner.
    return this.#heardAt + (this.#inDoubt ? 0 : this.heartbeatMs);
  }

  /** A timer that is too early stays, so that a run of operations costs one timer in each heartbeat interval. */
  #startTimer(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#check(), Math.max(this.#due() - performance.now(), 1)).unref();
  }

  #check(): void {
    this.#timer = undefined;
    this.host.poll();
    if (!this.#expecting) return;

    const overdue = performance.now() - this.#due();
    const stoodStill = overdue > PROBE_MS; // a process that was suspended has not listened
    if (overdue < 0) {
      this.#startTimer();
    } else if (this.#pingedAt === undefined) {
      this.#ping();
    } else if (stoodStill || !this.host.reconnectLosesNothing()) {
      this.#pingedAt = performance.now();
      this.#startTimer();
    } else {
      this.host.reconnect(`the broker did not answer a ping within ${PROBE_MS} ms`);
    }
  }
}
