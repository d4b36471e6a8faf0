// The automatic prefetch. It grows while a quick handler uses up its credit, and is given back as soon as its tasks are held up.
//
// This file notices a handler that is slow. One that blocks the event loop is noticed by thread/prefetch_watch.ts.
//
// A crash loses every at-most-once task that the worker holds. So such a task ends the prefetch, and starts only when the broker has
// taken back the surplus behind it.

import { clearTimeout, performance, setTimeout } from "../timing.js";
import { PayloadKind } from "../wire/index.js";
import type { Job } from "./job.js";
import { QUICK_MS } from "./turns.js";

export const PREFETCH_MAX = 512;
const CHECK_MS = 100;
/** After an at-most-once task, the prefetch does not grow for this long. */
const PAUSE_MS = 10_000;
/** A quick task adds 1 to the score, and a slow one halves it. The prefetch grows at SCORE_MAX, and ends below SCORE_TRUSTED. */
const SCORE_MAX = 64;
const SCORE_TRUSTED = 16;

/** @internal */
export interface PrefetchHost {
  addCredit(credit: number): void;
  /** Takes that credit back from the broker. When the broker has answered, the host calls `withdrawn`. */
  withdrawCredit(credit: number): void;
  /** The tasks that wait for a slot. */
  waiting(): Job[];
  /** Called with true before each wait for a check, and with false after the last check. */
  watch(active: boolean): void;
}

/** True for the first delivery of an inline task that has no time limit and can be retried. */
function isPlain(job: Job): boolean {
  const { ref, delivery } = job;
  return ref.attempt === 1 && !delivery.startFirst && !job.lastAttempt && !job.timeLimit && delivery.payloadKind === PayloadKind.Inline;
}

/** Leaves out the tasks up to the first at-most-once task, which would lose its place if it went back with others. */
function surplusBehindOnce(waiting: Job[], surplus: number): Job[] {
  waiting.sort((a, b) => b.rank - a.rank || a.number - b.number);
  const firstOnce = waiting.findIndex((job) => job.delivery.once);
  return waiting.slice(Math.max(firstOnce + 1, waiting.length - surplus));
}

/** @internal */
export class AutoPrefetch {
  /** From `end` until the broker has withdrawn the credit. */
  isEnding = false;

  #size = 0;
  #score = 0;
  #halvedAt = 0;
  /** The tasks that have run since the last check. */
  #finished = 0;
  #timer: NodeJS.Timeout | undefined;
  #pausedUntil = 0;
  #endsForOnce = false;
  /** The at-most-once tasks whose release the broker has not acknowledged. */
  readonly #returning = new Set<Job>();

  constructor(private readonly host: PrefetchHost) {}

  /** True while no at-most-once task may start. */
  get holdsBackOnce(): boolean {
    return this.isEnding || this.#returning.size > 0;
  }

  /** `creditLeft` is what the broker still has. `room` is negative if the worker holds more tasks than it wants. */
  delivered(last: Job, creditLeft: number, room: number): void {
    if (last.delivery.once) this.#pausedUntil = performance.now() + PAUSE_MS;
    if (this.isEnding) return;

    const mayGrow = this.#score === SCORE_MAX && this.#size < PREFETCH_MAX && isPlain(last);
    if (creditLeft <= 0 && mayGrow && performance.now() > this.#pausedUntil) {
      const more = Math.min(Math.max(this.#size, 1), PREFETCH_MAX - this.#size);
      this.#size += more;
      this.host.addCredit(more);
    }
    if (this.#size === 0 && room >= 0) return;

    if (!this.#timer) this.#scheduleCheck();
    this.#endsForOnce = last.delivery.once;
    if (this.#endsForOnce) this.end();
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
    this.host.withdrawCredit(this.#size);
    this.#size = 0;
  }

  /** No more prefetched tasks can arrive. Gives back those that wait, unless all have a slot. The prefetch can grow again afterwards. */
  withdrawn(room: number): void {
    const endsForOnce = this.#endsForOnce;
    this.stop();
    if (room >= 0) return;

    const returning = endsForOnce ? surplusBehindOnce(this.host.waiting(), -room) : this.host.waiting();
    for (const job of returning) {
      if (job.delivery.once) this.#returning.add(job);
      job.recall();
    }
    if (endsForOnce && returning.length < -room) this.#scheduleCheck();
  }

  /** The job's lease has ended. Returns true if at-most-once tasks have waited for that. */
  forget(job: Job): boolean {
    return job.delivery.once && this.#returning.delete(job);
  }

  stop(): void {
    this.isEnding = this.#endsForOnce = false;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.host.watch(false);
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
