// Tracks which steps of one delivery are busy and which wait, and acts when none is busy: it suspends the task, hands it over, or
// lets the calls go on that it has held back. Those are errors during a cancellation, and steps that wait for unreached ones.
//
// Once it is closed, no promise of a step settles. Nothing refers to those promises, so the handler is collected as garbage.
//
// JavaScript cannot tell whether a branch of the handler still awaits something else. So:
// 1. A suspension has all open waits of the journal, whether this delivery has reached them or not.
// 2. If one of the latter could go on, the task is delivered again after a pause. That pause and the patience double with each delivery.
// 3. A step that begins after the suspension wakes the task, and the next delivery waits twice as long as that branch took.

import { clearImmediate, clearTimeout, performance, setImmediate, setTimeout, startTimer } from "../timing.js";
import { StepKind } from "../wire/index.js";
import type { Step } from "./cancellation.js";
import type { Suspension } from "./entries.js";

/** Waiting steps look for arrivals this often while the task stays in the worker. */
const POLL_MS = 500;
/** The turns of the event loop in which another branch can begin its next step. */
const QUIET_TURNS = 4;
/** The time in which a branch can reach a step that could go on. */
const PATIENCE_MS = 250;
const PATIENCE_MAX_MS = 8000;
/** How long `hold` can keep a task from being stopped for its unreached steps. */
const HOLD_BEFORE_STOP_MS = 300_000;
const RECHECK_MAX_MS = 86_400_000;
/** The delay after a hand-back. It doubles with each in a row, and so does the patience before it. */
const HAND_BACK_MS = 500;
const HAND_BACK_MAX_MS = 3_600_000;
/** At a broker before version 0.7.0, where ordinary deliveries count as hand-backs. */
const UNCOUNTED_HAND_BACK_MAX_MS = 16_000;
/** After a long wait in vain, a handler has none for so many times as long, so that its other tasks get its slots. */
const PAUSE_FACTOR = 4;
const LATE_TASKS_MAX = 10_000;

/** The step that a branch was late for, and the milliseconds that the branch took. */
export interface LateBranch {
  step: string;
  took: number;
}

export interface SchedulerHost {
  /** A wait with fewer milliseconds left stays in the worker. */
  readonly shortWait: number;
  /** The store's number and the task's id, as a step's key begins. */
  readonly keyPrefix: string;
  /** The number of this delivery. */
  readonly attempt: number;
  /** Its time limit in milliseconds, or Infinity. */
  readonly timeLimit: number;
  /** By `keyPrefix`. Losing an entry costs a replay. */
  readonly lateTasks: Map<string, LateBranch>;
  /** The worker is stopping, and another one should go on with the task. */
  readonly stopping: boolean;
  /** The broker knows what version 0.7.0 has added to steps. */
  readonly hasSteps4?: boolean;
  /** Shared by the deliveries of a handler. Until this time, none waits for longer than usual before a hand-back. */
  readonly longWaits?: { pauseEnds: number };
  now(): number;
  suspend(suspension: Suspension): void;
  /** Ends the suspension, which this step has missed. */
  wake(step: string): void;
  /** The handler awaits a step that will never settle, and no step is busy. It may be called more than once. */
  parked(): void;
}

export interface Wait {
  kind: number;
  name: string;
  topics?: readonly string[] | undefined;
  deadline: number;
  /** How many more children must end, or 0. */
  children: number;
}

/** The steps of earlier deliveries that are still open, and that this one has not reached. */
export interface Unreached {
  waits: Wait[];
  /** One of them might do more than wait. */
  overdue: boolean;
}

/** What the scheduler needs to know about the journal. */
export interface JournalView {
  arrivals(): number;
  readOn(): void;
  unreached(): Unreached;
  /** True if this delivery has not reached a step that began before this position in the history. */
  missesBranch(before: number): boolean;
  /** True if this delivery has not reached every stored step. */
  missesStep(): boolean;
  /** The deliveries in a row that have handed the task back. */
  handBacks?(): number;
  /** True if the steps that wait for a marker go on after the usual patience. */
  mayBeReordered?(): boolean;
  /** A step is called while no other is in progress. */
  beginGroup?(): void;
  /** No further step can start, and the task is not reported yet. It may be called more than once. */
  closing?(): void;
}

/**
 * The order in which held calls go on. Failures and markers precede cancellations, so that the steps behind them are cancelled too.
 * A task is warned about or stopped last, because each of the others can lead a branch to the step that is missed.
 */
export const Turn = { CutOffAttempt: 0, Failure: 1, Marker: 2, Cancellation: 3, OpenWait: 4, HandBack: 5, Warning: 6, Stop: 7 } as const;

const awaitsUnreached = (turn: number): boolean => turn === Turn.Marker || turn >= Turn.OpenWait;

/** A call that waits until the other branches are at rest. */
export interface HeldCall {
  turn: number;
  /** The position in the history of the outcome that has caused the error, or Infinity. */
  position: number;
  /** It is a step that may have been cut off, which the broker would forget at a hand-over. */
  owesAttempt?: boolean | undefined;
  /** The step, if it waits for a compensation to be reached. */
  passing?: Step | undefined;
}

/** The lines of a suspension for this wait. A Receive has only the line of its topic. */
function linesOf({ kind, name, topics = [] }: Wait): Suspension["waits"] {
  const lines = topics.map((topic) => ({ kind: StepKind.Receive, name: topic }));
  return kind === StepKind.Receive ? lines : [{ kind, name }, ...lines];
}

export class Scheduler {
  /** The steps that are in progress and do not wait. */
  busy = 0;
  closed = false;
  /** Two steps have been in progress at once. */
  hasOverlap = false;
  /** Before a hand-back. It is decided when the first step waits for a marker. */
  #mayWaitLong: boolean | undefined;
  #waitsLongSince: number | undefined;
  #handlerEnded = false;
  #hasParked = false;
  /** Each wait has a function that ends it, and one that cancels its timer. */
  readonly #waits = new Map<Wait, { resolve: () => void; cancelTimer: () => void }>();
  #held: (HeldCall & { resolve: (isItsTurn: boolean) => void })[] = [];
  /** The steps that are left for the next delivery. */
  readonly #deferred: (() => void)[] = [];
  /** Since when errors are held or steps deferred, while no step has begun or ended. Arrivals must not prolong that wait. */
  #stalledSince: number | undefined;
  /** A late branch has used up its time once, and does not delay further errors. */
  #gaveUpOnBranch = false;
  readonly #onIdle: (() => void)[] = [];
  #quiet: NodeJS.Immediate | undefined;
  #poll: NodeJS.Timeout | undefined;
  #patience: NodeJS.Timeout | undefined;
  #holds = 0;
  /** A step has begun or ended, or a hold has ended, in this turn of the event loop. */
  isActiveTurn = false;
  /** Since when the handler had been quiet when the task was suspended. */
  #suspendedAfter: number | undefined;
  #hasWoken = false;
  readonly #lateBefore: LateBranch | undefined;
  readonly #began = performance.now();
  /** Once the late branch has reached its step, the wait for further ones must not run into the time limit. */
  #patienceEnds = Infinity;

  constructor(private readonly host: SchedulerHost, private readonly journal: JournalView) {
    this.#lateBefore = host.lateTasks.get(host.keyPrefix);
    host.lateTasks.delete(host.keyPrefix);
  }

  /** The task does not suspend before the promise has settled. */
  async hold<T>(work: PromiseLike<T>): Promise<T> {
    this.#holds++;
    try {
      return await work;
    } finally {
      this.#holds--;
      this.#noteActivity();
      this.#changed();
    }
  }

  /** A step begins. If it could do more than wait and the task is suspended already, that was too early. */
  noteStep(name: string, mayGoOn: () => boolean): void {
    if (name === this.#lateBefore?.step) this.#patienceEnds = this.#began + 0.75 * this.host.timeLimit;
    if (this.#suspendedAfter === undefined || !mayGoOn()) return;
    const { lateTasks, keyPrefix } = this.host;
    if (lateTasks.size >= LATE_TASKS_MAX) lateTasks.clear();
    lateTasks.set(keyPrefix, { step: name, took: performance.now() - this.#suspendedAfter });
    if (!this.#hasWoken) this.host.wake(name);
    this.#hasWoken = true;
  }

  /** Returns the promise that the handler gets for a step. */
  track<T>(step: () => Promise<T>): Promise<T> {
    const promise = new Promise<T>((resolve, reject) => {
      const end = <V>(settle: (value: V) => void) => (value: V): void => {
        if (this.closed) this.#hasParked = true;
        else settle(value);
        this.#noteActivity();
        this.#stalledSince = undefined;
        this.#leave();
      };
      const isAlone = this.busy + this.#waits.size + this.#held.length === 0;
      if (isAlone) this.journal.beginGroup?.();
      else this.hasOverlap = true;
      this.busy++;
      this.#stalledSince = undefined;
      step().then(end(resolve), end(reject));
      this.#noteActivity();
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

  /** Resolves to true at this call's turn. One that waits for unreached steps gets false when it should look again. Call it like `wait`. */
  holdBack(call: HeldCall): Promise<boolean> {
    return new Promise((resolve) => {
      this.#held.push({ ...call, resolve });
      this.#leave();
    });
  }

  /** Hands the task over as soon as no step is busy. It resolves only after `wakeAll`. Call it like `wait`. */
  defer(): Promise<void> {
    return new Promise((resolve) => {
      this.#deferred.push(resolve);
      this.#leave();
    });
  }

  wakeAll(): void {
    for (const wait of this.#waits.keys()) this.#wake(wait);
    for (const resolve of this.#deferred.splice(0)) this.#resume(resolve);
    this.#release(awaitsUnreached, false);
  }

  /** The steps that others wait for have been reached. The pause lets their branches act on the outcomes first. */
  noteReached(turns = QUIET_TURNS): void {
    if (!this.#held.some(({ turn }) => awaitsUnreached(turn))) return;

    if (turns > 0) return void setImmediate(() => this.noteReached(turns - 1));

    this.#stalledSince = undefined;
    this.#release(awaitsUnreached, false);
  }

  /** See `Step.mayBeAbandoned`. */
  doubtHeldSteps(): void {
    for (const { passing } of this.#held) if (passing) passing.mayBeAbandoned = true;
  }

  /** A tick that a microtask asks for runs after all microtasks, and before any timer. An immediate could come after one. */
  #noteActivity(): void {
    if (!this.isActiveTurn) void Promise.resolve().then(() => process.nextTick(() => (this.isActiveTurn = false)));
    this.isActiveTurn = true;
  }

  /** Suspends the task with no delay. */
  handOver(arrivals = this.journal.arrivals()): void {
    this.close();
    this.host.suspend({ delay: 0, arrivals, children: 0, waits: [] });
  }

  /** Suspends the task until newer code may be there. Its lines of no kind make the broker keep a cut-off. */
  handBack(step: string, marker: string): void {
    const growth = this.#handBackGrowth;
    const kitGivesUp = this.host.shortWait === 0 && PATIENCE_MS * growth >= PATIENCE_MAX_MS; // it would skip the pauses for ever
    const delayMax = this.host.hasSteps4 ? HAND_BACK_MAX_MS : UNCOUNTED_HAND_BACK_MAX_MS;
    const delay = kitGivesUp ? Infinity : Math.min(HAND_BACK_MS * growth, delayMax);
    const waits = [step, marker].map((name) => ({ kind: StepKind.None, name }));

    const { longWaits } = this.host;
    const now = performance.now();
    if (longWaits && this.#waitsLongSince !== undefined) {
      longWaits.pauseEnds = Math.max(longWaits.pauseEnds, now + PAUSE_FACTOR * (now - this.#waitsLongSince));
    }

    this.close();
    this.host.suspend({ delay, arrivals: this.journal.arrivals(), children: 0, waits });
  }

  close(): void {
    this.journal.closing?.();
    this.closed = true;
    this.#hasParked ||= this.#waits.size > 0 || this.#isStalled;
    for (const { cancelTimer } of this.#waits.values()) cancelTimer();
    this.#waits.clear();
    this.#held.length = this.#deferred.length = 0;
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
    this.#resume(resolve);
  }

  #resume(resolve: () => void): void {
    this.busy++;
    resolve();
  }

  #release(isDue: (turn: number) => boolean, isItsTurn: boolean): void {
    const due = this.#held.filter(({ turn }) => isDue(turn));
    this.#held = this.#held.filter(({ turn }) => !isDue(turn));
    for (const { resolve } of due) this.#resume(() => resolve(isItsTurn));
  }

  get #isStalled(): boolean {
    return this.#held.length + this.#deferred.length > 0;
  }

  #keepPolling(): void {
    this.#poll ??= setTimeout(() => {
      this.#poll = undefined;
      if (this.#waits.size === 0) return;
      this.#keepPolling();
      this.journal.readOn();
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
    if (this.#waits.size > 0 || this.#isStalled) this.#restAfter(QUIET_TURNS, performance.now());
    else if (this.#hasParked && !this.#handlerEnded) this.#quiet = setImmediate(() => this.host.parked());
  }

  #restAfter(turns: number, quietSince: number): void {
    if (this.busy > 0 || (this.#holds > 0 && !this.#isStalled)) return;

    if (turns > 0) this.#quiet = setImmediate(() => this.#restAfter(turns - 1, quietSince));
    else if (this.#isStalled) this.#endStall((this.#stalledSince ??= quietSince));
    else this.#suspend(quietSince);
  }

  /** Returns false if the handler has been quiet for long enough. Otherwise it looks again, also because the worker may stop. */
  #staysPatient(patience: number, quietSince: number): boolean {
    const left = patience - (performance.now() - quietSince);
    if (left > 0) this.#patience = setTimeout(() => this.#restAfter(QUIET_TURNS, quietSince), Math.min(left, POLL_MS));
    return left > 0;
  }

  get #growth(): number {
    return 2 ** Math.min(this.host.attempt - 1, 20);
  }

  /** How long a branch that is busy outside of steps gets. `isExpected` means that the journal has a step for it. */
  #patienceFor(isExpected: boolean, quietSince: number): number {
    const forExpected = isExpected ? Math.min(PATIENCE_MS * this.#growth, PATIENCE_MAX_MS, this.host.timeLimit / 2) : 0;
    const forLate = this.#lateBefore ? Math.min(2 * this.#lateBefore.took + PATIENCE_MS, this.#patienceEnds - quietSince) : 0;
    return Math.max(forExpected, forLate);
  }

  get #handBackGrowth(): number {
    return 2 ** (this.journal.handBacks?.() ?? 0);
  }

  #patienceForMarker(): number {
    if (this.host.stopping) return 0;

    const usual = this.#holds > 0 ? PATIENCE_MAX_MS : PATIENCE_MS;
    const long = Math.min(this.#holds > 0 ? Infinity : PATIENCE_MS * this.#handBackGrowth, HOLD_BEFORE_STOP_MS);
    this.#mayWaitLong ??= performance.now() >= (this.host.longWaits?.pauseEnds ?? 0);
    const waitsLong = long > usual && this.#mayWaitLong && !this.journal.mayBeReordered?.();

    this.#waitsLongSince = waitsLong ? this.#stalledSince : undefined;
    return waitsLong ? long : usual;
  }

  /** How long the branches get to reach the steps that a call of this turn waits for. A dead letter must not come from a slow machine. */
  #patienceForUnreached(turn: number): number {
    const isKit = this.host.shortWait === 0;
    if (!this.journal.missesStep() && !this.#held.some(({ passing }) => passing)) return 0;
    if (turn === Turn.HandBack) return this.#patienceForMarker();
    if (this.#holds > 0) return turn === Turn.Stop ? HOLD_BEFORE_STOP_MS : PATIENCE_MAX_MS;

    // A timer that fires meanwhile could reach the compensation, and the step behind the wait would not be known to be abandoned.
    if (turn === Turn.OpenWait) return 0;

    return turn === Turn.Stop && !isKit ? PATIENCE_MAX_MS : PATIENCE_MS;
  }

  /** A hand-over drops the held errors, because the next delivery raises them again. It would not repeat a cut-off attempt. */
  #endStall(since: number): void {
    const next = this.#held.reduce((least, { turn }) => Math.min(least, turn), Infinity);
    const handsOver = this.#deferred.length > 0 && !this.#held.some(({ owesAttempt }) => owesAttempt);
    if (awaitsUnreached(next) && !handsOver) {
      if (this.#holds === 0 && next !== Turn.OpenWait) this.doubtHeldSteps();
      if (this.#staysPatient(Math.min(this.#patienceForUnreached(next), this.host.timeLimit / 2), since)) return;

      this.#stalledSince = undefined;
      return this.#release((turn) => turn === next, true);
    }

    const earliest = this.#held.reduce((least, { position }) => Math.min(least, position), Infinity);
    const forBranch = handsOver || this.#gaveUpOnBranch ? 0 : this.#patienceFor(this.journal.missesBranch(earliest), since);
    const patience = Math.min(this.#holds > 0 ? Infinity : forBranch, PATIENCE_MAX_MS, this.host.timeLimit / 2);
    if (this.#staysPatient(patience, since)) return;
    if (handsOver) return this.handOver();

    this.#gaveUpOnBranch ||= forBranch > 0;
    this.#release((turn) => turn === next, true);
  }

  #suspend(quietSince: number): void {
    const { host } = this;
    const timeLeft = (waits: Wait[]): number => waits.reduce((least, { deadline }) => Math.min(least, deadline), Infinity) - host.now();
    const reached = [...this.#waits.keys()];
    if (timeLeft(reached) < host.shortWait && !host.stopping) return;

    const { waits: unreached, overdue } = this.journal.unreached();
    if (this.#staysPatient(this.#patienceFor(overdue, quietSince), quietSince)) return;

    const growth = this.#growth;
    const rechecks = overdue && (host.shortWait > 0 || PATIENCE_MS * growth < PATIENCE_MAX_MS); // the test kit would skip pauses for ever
    const waits = [...reached, ...unreached];
    const delay = Math.max(Math.min(timeLeft(waits), rechecks ? Math.min(500 * growth, RECHECK_MAX_MS) : Infinity), 0);
    const children = waits.reduce((least, wait) => (least && wait.children ? Math.min(least, wait.children) : least || wait.children), 0);

    this.#suspendedAfter = quietSince;
    this.close();
    host.suspend({ delay, arrivals: this.journal.arrivals(), children, waits: waits.flatMap(linesOf) });
  }
}
