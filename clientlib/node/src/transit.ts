// Keeps the client's timeout from ending a slow transfer. See ADR 111.
//
// 1. The connection moves when a receipt of the broker arrives, or when a frame of the broker arrives slowly. A write shows nothing,
//    because its bytes may only have reached a buffer.
// 2. If the connection has moved when a timeout runs out, the client sends a marker, which is a PING. Until that returns, the timeout
//    counts from the last movement. The broker then has all that was sent before the marker.
// 3. The next time, a second marker waits for an answer that is on its way. Its return ends the wait, whatever else is moving.
// 4. When the operation itself advances, for example by one task of a batch, the timeout counts from the last movement and has its markers
//    again. Without movement a confirm extends nothing.

import { performance, startTimer } from "./timing.js";

/** Correlations of a PING. */
export const RECEIPT = 1;
export const MARKER = 0xffff_ffff;
/** The echo of a PONG that reports a slow download. */
export const RECEIPT_ECHO = 2n ** 64n - 1n;
/** As `more` of an answer's item: it is a notice, and no answer. */
export const IN_TRANSIT = 2;
/** From this timeout on, one receipt a second is enough. */
export const PATIENT_TIMEOUT_MS = 8000;
const SLOW_ARRIVAL_MS = 250;
const MARKERS_HERE_MAX = 2;
/** So a link that always breaks before the end of a transfer does not keep the operation for ever. */
const MARKERS_MAX = 6;
/** Between two looks whether a marker has returned. */
const POLL_MAX_MS = 1000;

export interface TransitHost {
  /** Returns false if there is no connection. */
  sendMarker(): boolean;
  /** Reports a slow download. It may be a call, whose deadline the broker enforces. */
  sendReceipt(): void;
  /** Handles what has arrived while the event loop was busy. */
  poll(): void;
}

export class Transit {
  movedAt = -Infinity;
  /** Changes when a connection begins or ends. */
  connection = 0;
  /** Numbers of markers. One is under way at a time. */
  returned = 0;
  #sent = 0;
  #wanted = 0;
  /** The time spent inside frames, less the time between them. */
  #balance = 0;
  #readAt = 0;

  constructor(readonly host: TransitHost) {}

  moved(): void {
    this.movedAt = performance.now();
  }

  /**
   * Notes that bytes have arrived. Frames that cross a fast link never gather enough time to count as movement.
   * @param at When the thread has read them, by `process.uptime()`. So a busy event loop does not look like a slow link.
   */
  read(continuesFrame: boolean, at: number): void {
    const waited = Math.max(at - this.#readAt, 0) * 1000;
    this.#readAt = Math.max(at, this.#readAt);
    this.#balance = continuesFrame ? this.#balance + waited : Math.max(this.#balance - waited, 0);
    if (this.#balance < SLOW_ARRIVAL_MS) return;

    [this.movedAt, this.#balance] = [performance.now(), 0];
    this.host.sendReceipt();
  }

  /** Returns the number of a marker that follows all that has been sent. */
  mark(): number {
    this.#wanted = this.#sent + 1;
    this.#sendWanted();
    return this.#wanted;
  }

  markerReturned(): void {
    this.returned = this.#sent;
    this.#sendWanted();
  }

  connectionChanged(): void {
    this.connection++;
    this.returned = this.#sent = this.#wanted;
  }

  #sendWanted(): void {
    if (this.returned !== this.#sent || this.#sent === this.#wanted) return;
    this.#sent = this.#wanted;
    if (!this.host.sendMarker()) this.returned = this.#sent;
  }
}

/** The timeout of one operation, which may span several waits. */
export class TransitTimer {
  /** Returns when the operation has last advanced. */
  advancedAt: (() => number) | undefined;
  /** The same for the line of its ordering key, which restarts a deadline too. */
  lineAdvancedAt: (() => number) | undefined;
  #marker = 0;
  #connection = -1;
  /** The markers that it has asked for: in all, and in that connection. */
  #markers = 0;
  #markersHere = 0;

  /** @param isDeadline The program has given this timeout to the operation, so transfers do not extend it. */
  constructor(
    private readonly transit: Transit, readonly timeout: number, readonly isDeadline: boolean, private since = performance.now(),
  ) {}

  /** When the timeout is over, unless something moves. */
  get end(): number {
    return this.since + this.timeout;
  }

  get remaining(): number {
    return Math.max(this.end - performance.now(), 0);
  }

  /** It restarts a deadline, too. */
  restart(at: number): void {
    if (at < this.since) return;
    this.since = at;
    this.#marker = this.#markers = this.#markersHere = 0;
  }

  advance(at: number): void {
    if (!this.isDeadline) this.restart(at);
  }

  /** Calls `expire` when the time is over, and returns a function that cancels this. With `isDue`, that may be at once. */
  start(expire: () => void, isDue = false): () => void {
    let cancelTimer = (): void => undefined;
    let cancelled = false;
    const checkAfter = (delay: number): void => {
      cancelTimer = startTimer(delay, () => {
        this.transit.host.poll();
        if (!cancelled) check();
      });
    };
    const check = (): void => {
      const left = this.#left();
      if (left < 1) expire();
      else checkAfter(left);
    };

    if (isDue) check();
    else checkAfter(this.remaining);
    return () => {
      cancelled = true;
      cancelTimer();
    };
  }

  #mayMark(): boolean {
    if (this.#connection !== this.transit.connection) [this.#connection, this.#markersHere] = [this.transit.connection, 0];
    return this.#markersHere < MARKERS_HERE_MAX && this.#markers < MARKERS_MAX;
  }

  /** Milliseconds until it has to be asked again. Below 1, the time is over. */
  #left(): number {
    const { transit } = this;
    this.restart(this.lineAdvancedAt?.() ?? 0);
    if (this.isDeadline) return this.remaining;

    this.advance(this.advancedAt?.() ?? 0);
    if (this.remaining < 1 && this.#marker === 0 && transit.movedAt > this.since && this.#mayMark()) {
      this.#markers++;
      this.#markersHere++;
      this.#marker = transit.mark();
    }
    if (this.#marker === 0) return this.remaining;

    const hasReturned = transit.returned >= this.#marker;
    if (hasReturned && !this.#mayMark()) return 0;
    this.since = Math.max(this.since, transit.movedAt);
    if (hasReturned) this.#marker = 0;
    return hasReturned ? this.remaining : Math.min(this.remaining, this.timeout / 8 + 1, POLL_MAX_MS);
  }
}
