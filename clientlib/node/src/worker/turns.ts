// Decides when a task's Start is reported and its handler is called. All workers of a process share one event loop, so they take turns.
//
// 1. A Start is reported only for a task whose handler is called next. A handler that blocks or crashes then costs the others no attempt.
// 2. The Start reaches the connection thread before the handler runs, so that a blocking handler cannot hold it back. Quick handlers with
//    default settings follow each other without that step. If one of them blocks, the thread reports its Start (see thread/starts.ts).
// 3. While a Start waits for the broker's answer, no other handler is called. A slow link would make that too costly, so after
//    PATIENCE_MS, tasks that need no answer go ahead, and those that need one ask together. A task that has lost a worker asks alone.

import { AsyncResource } from "node:async_hooks";
import type { Link } from "../link.js";
import { clearTimeout, performance, setImmediate, setTimeout } from "../timing.js";
import type { Job } from "./job.js";

/** Handlers that take longer than this before they first await are called one per turn of the event loop, so that reports go in between. */
export const QUICK_MS = 1;
const FOLLOWERS_MAX = 256;
const PATIENCE_MS = 50;
const TICK_MS = 25;
/** After its Start, a task that starts alone keeps the turn this long for its download, its schema and its hook. */
const PREPARATION_MS = 500;

/** One call of a handler that waits for its turn. */
interface Turn {
  /** All belong to one worker. Those that are settled drop out. */
  jobs: readonly Job[];
  readonly link: Link;
  readonly go: () => void;
  /** Its place among all turns. */
  place: number;
  /** The event loop's idle time when it began to wait. */
  idleAt: number;
  /** It waits no longer. Removing it from its line at once would cost more than a quick handler does. */
  over: boolean;
}

/** Tasks whose Start is reported, and whose handler has not been called yet. */
interface Starting {
  readonly jobs: readonly Job[];
  readonly link: Link;
  readonly timer: NodeJS.Timeout;
  /** Counted in ticks, so that time in which the event loop was blocked does not count. */
  waitedMs: number;
  /** The value of `waitedMs` at which the next awaited Start no longer waits for it. */
  yieldsAt: number;
}

/** True if the Start must have left the process before the handler runs. */
function needsWrittenStart({ delivery, isCall, worker }: Job): boolean {
  // The broker assumes that a worker which has reported nothing has started nothing.
  return !isCall && (delivery.startFirst || delivery.startAlone || delivery.maxAttempts === 1 || !worker.hasStarted);
}

/** True if a neighbour that holds back this task's reports could make it time out or lose its only attempt. */
function runsAlone(job: Job): boolean {
  return !job.isCall && (job.timeLimit > 0 || needsWrittenStart(job) || job.lastAttempt);
}

function numbersOf(turns: Turn[]): number[] {
  const numbers: number[] = [];
  for (const { jobs } of turns) for (const job of jobs) numbers.push(job.number); // flatMap is many times slower
  return numbers;
}

function dropFinished(line: Turn[]): void {
  const firstWaiting = line.findIndex((turn) => !turn.over);
  line.splice(0, firstWaiting < 0 ? line.length : firstWaiting);
}

const isSettled = (job: Job): boolean => job.settled;
/** A preparation after the Start counts as a part of the handler, unless the task may crash, or cannot spare an attempt. */
const preparesInCompany = (job: Job): boolean => job.isPreparing && !job.delivery.startAlone && !job.lastAttempt;
const isPastStart = (job: Job): boolean => job.called || job.settled || preparesInCompany(job);
const awaitsAnswer = (job: Job): boolean => job.delivery.awaitStart;

class Turns {
  readonly #fillers = new Set<() => void>();
  #newcomers: Turn[] = [];
  /** The turns that need no answer from the broker, and those that do. */
  readonly #plain: Turn[] = [];
  readonly #awaited: Turn[] = [];
  readonly #starting = new Set<Starting>();
  #places = 0;
  /** Plain turns up to this place have waited for one answer already, so they go before the next awaited Start. */
  #overdue = 0;
  #previous: Job | undefined;
  #quick = false;
  #due = false;

  /** Calls `go` once: after the Starts of the jobs, or when all of them are settled. */
  take(jobs: readonly Job[], go: () => void): void {
    this.#newcomers.push({ jobs, link: jobs[0]!.leases.link, go, place: 0, idleAt: 0, over: false });
    this.wake();
  }

  /** Looks for the next turn in the next round of the event loop. Before that, it calls `fill`, which may add turns. */
  wake(fill?: () => void): void {
    if (fill) this.#fillers.add(fill);
    if (this.#due) return;
    this.#due = true;
    setImmediate(this.#runInOwnScope);
  }

  /** Without its own scope, the library's timers would keep the async context of the handler that happens to wake it. */
  readonly #runInOwnScope = AsyncResource.bind(() => this.#run());

  #run(): void {
    for (const fill of this.#fillers) {
      this.#fillers.delete(fill);
      fill();
    }
    this.#due = false;
    this.#admitNewcomers();
    this.#forgetStarted();

    const starting = [...this.#starting];
    if (starting.some(({ waitedMs }) => waitedMs < PATIENCE_MS)) return;

    const busyLinks = starting.filter(({ waitedMs, yieldsAt }) => waitedMs < yieldsAt).map(({ link }) => link);
    const plain = this.#first(this.#plain, []);
    const awaited = this.#first(this.#awaited, busyLinks);
    const plainIsNext = plain && (!awaited || plain.place <= Math.max(awaited.place, this.#overdue));
    const next = plainIsNext ? plain : awaited;
    if (!next) return;

    const previousLink = this.#previous?.leases.link;
    if (previousLink !== next.link && previousLink?.flushDue) previousLink.flush();
    if (plainIsNext) this.#startPlain(next);
    else this.#startAwaited(next);
    dropFinished(this.#plain);
    dropFinished(this.#awaited);
    if (this.#plain.length + this.#awaited.length > 0) this.wake();
  }

  /** Newcomers are sorted only among themselves, so that no task waits forever although it has a slot. */
  #admitNewcomers(): void {
    const newcomers = this.#newcomers.sort((a, b) => b.jobs[0]!.rank - a.jobs[0]!.rank || a.jobs[0]!.number - b.jobs[0]!.number);
    this.#newcomers = [];
    for (const turn of newcomers) {
      const isAwaited = turn.jobs.some(awaitsAnswer);
      turn.place = ++this.#places;
      if (isAwaited) turn.idleAt = performance.nodeTiming.idleTime;
      (isAwaited ? this.#awaited : this.#plain).push(turn);
    }
  }

  #forgetStarted(): void {
    for (const starting of this.#starting) {
      if (!starting.jobs.every(isPastStart)) continue;
      clearTimeout(starting.timer);
      this.#starting.delete(starting);
      this.#overdue = this.#places;
    }
  }

  #first(line: Turn[], busyLinks: Link[]): Turn | undefined {
    const first = line.find((turn) => this.#canStart(turn) && !busyLinks.includes(turn.link));
    dropFinished(line);
    return first;
  }

  /** Gives back the tasks that have expired while they waited, and ends a turn that has no task left. */
  #canStart(turn: Turn): boolean {
    if (turn.over) return false;
    for (const job of turn.jobs) if (job.delivery.startFirst && job.delivery.startBy <= performance.now()) job.recall();
    if (turn.jobs.some(isSettled)) turn.jobs = turn.jobs.filter((job) => !job.settled);
    if (turn.jobs.length > 0) return turn.link.connected && !turn.jobs[0]!.worker.registry.claiming; // otherwise, the leases may be gone

    turn.over = true;
    turn.go();
    return false;
  }

  #begin(turn: Turn): void {
    turn.over = true;
    for (const job of turn.jobs) job.start();
    this.#previous = turn.jobs[0];
  }

  #startPlain(first: Turn): void {
    const { jobs, link } = first;
    if (jobs.some(needsWrittenStart)) return this.#startWritten(first);

    const { worker } = jobs[0]!;
    const hasOneAttempt = jobs.some((job) => job.lastAttempt && !job.isCall);
    const startCanWait = worker.returnedQuickly && !link.flushDue && !worker.runsBatches && !hasOneAttempt;
    this.#begin(first);
    const followers = this.#quick && !jobs.some(runsAlone) ? this.#followersOn(link) : [];
    let begun = 0;
    if (followers.length > 0) link.upcoming = () => numbersOf(followers.slice(begun));
    link.flush(undefined, startCanWait);

    const began = performance.now();
    const isQuick = (): boolean => performance.now() - began < QUICK_MS * (begun + 1);
    first.go();
    while (begun < followers.length && isQuick()) {
      const turn = followers[begun++]!;
      if (!this.#canStart(turn)) continue;
      this.#begin(turn);
      turn.go();
    }
    link.upcoming = undefined;
    if (startCanWait) link.touch(); // the thread must not wait for a handler that turns out to be slow
    this.#quick = isQuick();
  }

  #followersOn(link: Link): Turn[] {
    const followers: Turn[] = [];
    for (const turn of this.#plain) {
      if (turn.over) continue;
      if (followers.length === FOLLOWERS_MAX || turn.link !== link || turn.jobs.some(runsAlone)) break;
      followers.push(turn);
    }
    return followers;
  }

  /** The wait for the write blocks, because other code that ran meanwhile could block the event loop with the Start already sent. */
  #startWritten(turn: Turn): void {
    this.#begin(turn);
    const written = turn.link.flushAndWait();
    if (written) return this.#goAfter(written, [turn]);

    turn.go();
    if (!turn.jobs.every(isPastStart)) this.#hold(turn.jobs, turn.link).yieldsAt = PREPARATION_MS;
  }

  #startAwaited(first: Turn): void {
    const turns = this.#companyOf(first);
    for (const turn of turns) this.#begin(turn);
    const answers = turns.flatMap(({ jobs }) => jobs.filter(awaitsAnswer).map((job) => job.startAnswered()));
    this.#goAfter(Promise.all(answers), turns);
    first.link.flush();
  }

  /** The turns that ask for their Starts together with `first`, itself included. */
  #companyOf(first: Turn): Turn[] {
    // A crash can end a last attempt that starts in company. If handlers overlap anyway, starting it alone would not save it.
    const handlersOverlap = this.#previous?.called === true && !this.#previous.settled;
    const canShare = (job: Job): boolean => !job.delivery.startAlone && (handlersOverlap || !job.lastAttempt);
    const waitingSince = performance.nodeTiming.idleTime - PATIENCE_MS;
    if (first.idleAt > waitingSince || !first.jobs.every(canShare)) return [first];

    const company = [first];
    for (const turn of this.#awaited) {
      if (turn.idleAt > waitingSince) break;
      const fits = turn !== first && turn.link === first.link && turn.jobs.every(canShare);
      if (fits && this.#canStart(turn)) company.push(turn);
    }
    return company;
  }

  #goAfter(reported: Promise<unknown>, turns: Turn[]): void {
    const { link } = turns[0]!;
    const starting = this.#hold(turns.flatMap(({ jobs }) => jobs), link);
    const go = (turn: Turn): void => {
      if (link.flushDue) link.flush(); // the previous result, in case this handler blocks
      starting.yieldsAt = starting.waitedMs + PREPARATION_MS;
      turn.go();
      this.wake();
    };

    // From an immediate, so that the loop handles a signal that arrives during a blocking handler before it grants more credit.
    void reported.then(() => turns.forEach((turn) => setImmediate(go, turn)));
  }

  /** Keeps other turns waiting until the handlers of these jobs have been called. */
  #hold(jobs: readonly Job[], link: Link): Starting {
    const tick = (): void => {
      starting.waitedMs += TICK_MS;
      link.pulse(); // otherwise, the thread would take a slow download for a blocked event loop
      starting.timer.refresh();
      this.wake();
    };
    const starting: Starting = { jobs, link, timer: setTimeout(tick, TICK_MS).unref(), waitedMs: 0, yieldsAt: Infinity };
    this.#starting.add(starting);
    return starting;
  }
}

/** @internal */
export const turns = new Turns();
