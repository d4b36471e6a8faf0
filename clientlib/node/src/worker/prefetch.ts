// The automatic prefetch. It grows while a quick handler uses up its credit, and is given back as soon as its tasks are held up.
//
// This file notices a handler that is slow. One that blocks the event loop is noticed by thread/prefetch_watch.ts.
//
// It changes only with a SERVE, which tells the broker its size. The broker then keeps at-most-once tasks out of it.

import { FRAME_BYTES } from "../producer.js";
import { clearTimeout, setTimeout } from "../timing.js";
import { PayloadKind } from "../wire/index.js";
import type { Job } from "./job.js";
import { QUICK_MS } from "./turns.js";

export const PREFETCH_MAX = 512;
const CHECK_MS = 100;
/** The factor of each step. A step costs a SERVE, which is long in a client with many workers. */
const GROWTH = 8;
/** A quick task adds 1 to the score, and a slow one halves it. The prefetch grows at SCORE_MAX, and ends below SCORE_TRUSTED. */
const SCORE_MAX = 64;
const SCORE_TRUSTED = 16;

/** @internal */
export interface PrefetchHost {
  addCredit(credit: number): void;
  /** Asks for a SERVE. The host calls `resize` before it, and `withdrawn` at its answer if the prefetch is ending. */
  declare(): void;
  brokerKnowsIt(): boolean;
  /** The tasks that wait for a slot. */
  waiting(): Job[];
  /** Called with true before each wait for a check, and with false after the last check. */
  watch(active: boolean): void;
}

/** True for a small inline task that has no time limit, can be retried, and has lost no worker. */
function isPlain(job: Job): boolean {
  const { startAlone, startFirst, payloadKind } = job.delivery;
  const isSmall = payloadKind === PayloadKind.Inline && job.bytes.length <= FRAME_BYTES;
  return !startAlone && !startFirst && !job.lastAttempt && !job.timeLimit && isSmall;
}

/** @internal */
export class AutoPrefetch {
  /** From `end` until the broker has withdrawn the credit. */
  isEnding = false;

  #size = 0;
  /** With the next SERVE. */
  #grows = false;
  #score = 0;
  #halvedAt = 0;
  /** The tasks that have run since the last check. */
  #finished = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(private readonly host: PrefetchHost) {}

  /** `creditLeft` is what the broker still has. `room` is negative if the worker holds more tasks than it wants. */
  delivered(last: Job, creditLeft: number, room: number): void {
    if (this.isEnding) return;

    const mayGrow = this.#score === SCORE_MAX && this.#size < PREFETCH_MAX && isPlain(last);
    if (creditLeft <= 0 && mayGrow && this.host.brokerKnowsIt()) {
      this.#grows = true;
      this.host.declare();
    }
    if (!this.#timer && (this.#size > 0 || this.#grows || room < 0)) this.#scheduleCheck();
  }

  /** Returns the size for a SERVE, which after a reconnect may go to an older broker. */
  resize(): number {
    if (!this.host.brokerKnowsIt()) this.#setSize(0);
    else if (this.#grows) this.#setSize(Math.min(Math.max(GROWTH * this.#size, 1), PREFETCH_MAX));
    this.#grows = false;
    return this.#size;
  }

  count(calledAt: number, endedAt: number): void {
    this.#finished++;
    if (endedAt - calledAt < QUICK_MS) {
      this.#score = Math.min(this.#score + 1, SCORE_MAX);
    } else if (calledAt >= this.#halvedAt) {
      // One pause of the process, as for garbage collection, delays all running tasks. So those that overlap count once.
      this.#score >>= 1;
      this.#halvedAt = endedAt;
    }
  }

  /** Takes the credit back. The waiting tasks stay until then, because tasks keep their order only if they go back together. */
  end(): void {
    if (!this.#timer || this.isEnding) return;

    this.isEnding = true;
    this.#grows = false;
    this.#setSize(0);
    this.host.declare();
  }

  /** No more prefetched tasks can arrive. Gives back those that wait, unless all have a slot. The prefetch can grow again afterwards. */
  withdrawn(room: number): void {
    this.stop();
    if (room >= 0) return;

    for (const job of this.host.waiting()) job.recall();
  }

  stop(): void {
    this.isEnding = this.#grows = false;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.host.watch(false);
  }

  #setSize(size: number): void {
    if (size !== this.#size) this.host.addCredit(size - this.#size);
    this.#size = size;
  }

  #scheduleCheck(): void {
    this.#finished = 0;
    this.#timer = setTimeout(() => this.#check(), CHECK_MS).unref();
    this.host.watch(true);
  }

  #check(): void {
    const waiting = this.host.waiting().length;
    const keepsUp = this.#finished > waiting && this.#score >= SCORE_TRUSTED;
    if (!keepsUp) this.end();

    if (this.isEnding || this.#size > 0 || waiting > 0) this.#scheduleCheck();
    else this.stop();
  }
}
