// Tracks which steps of one delivery are busy and which wait, and suspends the task when all of them wait.
//
// Once it is closed, no promise of a step settles. Nothing refers to those promises, so the handler is collected as garbage.

import { clearImmediate, clearTimeout, setImmediate, setTimeout, startTimer } from "../timing.js";
import type { Suspension } from "./entries.js";

/** Waiting steps look for arrivals this often while the task stays in the worker. */
const POLL_MS = 500;
/** The turns of the event loop in which another branch can begin its next step. */
const QUIET_TURNS = 4;
/** The time in which a branch can reach a step that has been waiting since an earlier delivery. */
const PATIENCE_MS = 250;

export interface SchedulerHost {
  /** A wait with fewer milliseconds left stays in the worker. */
  readonly shortWait: number;
  now(): number;
  suspend(suspension: Suspension): void;
  /** The handler awaits a step that will never settle, and no step is busy. It may be called more than once. */
  parked(): void;
}

export interface Wait {
  kind: number;
  /** The name of the step, or the topic of a Receive. */
  name: string;
  deadline: number;
  /** How many more children must end, or 0. */
  children: number;
}

export class Scheduler {
  /** The steps that are in progress and do not wait. */
  busy = 0;
  closed = false;
  #handlerEnded = false;
  #hasParked = false;
  /** Each wait has a function that ends it, and one that cancels its timer. */
  readonly #waits = new Map<Wait, { resolve: () => void; cancelTimer: () => void }>();
  readonly #onIdle: (() => void)[] = [];
  #quiet: NodeJS.Immediate | undefined;
  #poll: NodeJS.Timeout | undefined;
  #patience: NodeJS.Timeout | undefined;

  constructor(
    private readonly host: SchedulerHost,
    private readonly arrivals: () => number,
    private readonly readOn: () => void,
    private readonly hasUnreached: () => boolean,
  ) {}

  /** Returns the promise that the handler gets for a step. */
  track<T>(step: () => Promise<T>): Promise<T> {
    const promise = new Promise<T>((resolve, reject) => {
      const end = <V>(settle: (value: V) => void) => (value: V): void => {
        if (this.closed) this.#hasParked = true;
        else settle(value);
        this.#leave();
      };
      this.busy++;
      step().then(end(resolve), end(reject));
    });
    promise.catch(() => undefined); // a parallel step may fail before the handler awaits it, which must not end the process
    return promise;
  }

  /** Resolves at the deadline or after `wakeAll`. Call it from a tracked step, and only while this is not closed. */
  wait(wait: Wait): Promise<void> {
    return new Promise((resolve) => {
      this.#waits.set(wait, { resolve, cancelTimer: startTimer(wait.deadline - this.host.now(), () => this.#wake(wait)) });
      this.#keepPolling();
      this.#leave();
    });
  }

  wakeAll(): void {
    for (const wait of this.#waits.keys()) this.#wake(wait);
  }

  close(): void {
    this.closed = true;
    this.#hasParked ||= this.#waits.size > 0;
    for (const { cancelTimer } of this.#waits.values()) cancelTimer();
    this.#waits.clear();
    clearTimeout(this.#poll);
    this.#changed();
  }

  /** The handler has returned or thrown. The promise resolves when no step is busy. */
  handlerEnded(): Promise<void> {
    this.#handlerEnded = true;
    return new Promise((resolve) => {
      this.#onIdle.push(resolve);
      this.close();
    });
  }

  #wake(wait: Wait): void {
    const { resolve, cancelTimer } = this.#waits.get(wait)!;
    this.#waits.delete(wait);
    cancelTimer();
    this.busy++;
    resolve();
  }

  #keepPolling(): void {
    this.#poll ??= setTimeout(() => {
      this.#poll = undefined;
      if (this.#waits.size === 0) return;
      this.#keepPolling();
      this.readOn();
    }, POLL_MS);
  }

  #leave(): void {
    this.busy--;
    this.#changed();
  }

  #changed(): void {
    clearImmediate(this.#quiet);
    clearTimeout(this.#patience);
    this.#quiet = undefined;
    if (this.busy > 0) return;
    for (const resolve of this.#onIdle.splice(0)) resolve();
    if (this.#waits.size > 0) this.#suspendAfter(QUIET_TURNS);
    else if (this.#hasParked && !this.#handlerEnded) this.#quiet = setImmediate(() => this.host.parked());
  }

  #suspendAfter(turns: number, patient = true): void {
    if (this.busy > 0) return;
    if (turns > 0) return void (this.#quiet = setImmediate(() => this.#suspendAfter(turns - 1, patient)));
    const waits = [...this.#waits.keys()];
    const delay = waits.reduce((least, { deadline }) => Math.min(least, deadline), Infinity) - this.host.now();
    if (delay < this.host.shortWait) return;
    if (patient && this.hasUnreached()) {
      this.#patience = setTimeout(() => this.#suspendAfter(QUIET_TURNS, false), PATIENCE_MS);
      return;
    }
    const children = waits.reduce((least, wait) => (least && wait.children ? Math.min(least, wait.children) : least || wait.children), 0);
    this.close();
    this.host.suspend({ delay, arrivals: this.arrivals(), children, waits });
  }
}
