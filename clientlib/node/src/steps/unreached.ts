// The stored steps that this delivery has not called yet. If a new step starts before they are reached, the code has taken another way
// than an earlier delivery did. It would then ship an order that was refunded, or repeat a step that was renamed.

import type { HillockError } from "../errors.js";
import { TaskState } from "../wire/index.js";
import type { Step } from "./cancellation.js";
import { stopAt } from "./errors.js";
import { hasAttempts, type History } from "./history.js";

/** A version marker is stored as a Run with this prefix. Code may drop a marker, so it is never missed. */
export const MARKER_PREFIX = "patched:";
export const GUARD_ADVICE = "restore the old code, or guard the change with step.patched";

/** What follows if the steps that a new step waits for stay unreached. */
export type Consequence = "stop" | "warning";

/** Has the position at which each step began, in ascending order. */
type Positions = Map<string, number>;

const inOrder = (positions: Iterable<[string, number]>): Positions => new Map([...positions].sort(([, one], [, other]) => one - other));

function firstAfter(positions: Positions, position: number): string | undefined {
  for (const [name, began] of positions) if (began > position) return name;
  return undefined;
}

export class UnreachedSteps {
  strict = false;
  #hasWarned = false;
  #stored = new Set<string>();
  /** Only version markers look at these. */
  #dropped = new Set<string>();
  #all: Positions = new Map();
  /** It also has the steps that may have had their effect. */
  #finished: Positions = new Map();
  #compensations: Positions = new Map();
  /** The latest position at which a reached step with a Cancelled outcome began, or 0. */
  #cancelledBegan = 0;
  /** The steps that were called after such a step, although that one began later. */
  #newAgain = new Set<string>();
  /** The version markers that are true, until the handler asks for them. */
  #markers: Positions = new Map();
  /** The unreached steps that have not succeeded. */
  #notDone = new Set<string>();
  /** The latest position at which a reached step of an earlier delivery began, and the same for all Runs and Children. */
  #reachedBegan = 0;
  #workBegan = 0;
  /** The latest position of the outcome of a reached step that is no marker, or 0. */
  #reachedEnded = 0;
  /** The first and last position at which those steps began that were reached since no step was in progress. */
  #groupFirst = Infinity;
  #groupLast = 0;
  /** The position of the first unasked marker, if it lay between those two. */
  #markerInGroup: number | undefined;
  #passStep = "";
  /** The unasked markers may be those of this code, so they hold up no step. */
  fitsMarkers = false;
  /** The first step that has started without its warning, and where the earliest step began that it had not reached. */
  #dueWarning: { name: string; began: number } | undefined;

  constructor(private readonly history: History) {}

  /** Call it once the journal is read. */
  load(passStep: string, notedStep: string | undefined): void {
    const { history } = this;
    this.#passStep = passStep;
    this.#stored = new Set(history.steps.keys());
    this.#dropped = new Set(history.dropped);
    const all = new Map([...history.uncertain, ...history.compensations]);
    if (notedStep !== undefined && !all.has(notedStep)) all.set(notedStep, history.nextPosition);

    const finished = new Map(history.uncertain);
    for (const [name, { outcome, excused, began }] of history.steps) {
      const isMarker = name.startsWith(MARKER_PREFIX);
      if (isMarker && outcome && Buffer.from("true").equals(outcome.value)) this.#markers.set(name, began);
      if (excused || isMarker) continue;

      all.set(name, began);
      if (outcome) finished.set(name, began);
    }

    this.#all = inOrder(all);
    this.#finished = inOrder(finished);
    this.#compensations = inOrder(history.compensations);
    for (const [name, began] of this.#all) {
      if (history.steps.get(name)?.outcome?.state !== TaskState.Done) this.#notDone.add(name);
      if (this.#isWork(name)) this.#workBegan = began;
    }
  }

  /** Of the steps that a repair has removed, a replay must reach only Runs and Children. */
  #isWork(name: string): boolean {
    const step = this.history.steps.get(name);
    return !step || hasAttempts(step.kind);
  }

  /** For a step or a marker. Returns true if this was the last one that another step can be waiting for. */
  reach(name: string): boolean {
    const wasNewer = this.isOfNewerCode;
    this.#markers.delete(name);
    this.#reachedBegan = Math.max(this.#reachedBegan, this.#all.get(name) ?? 0);
    this.#notDone.delete(name);
    this.#joinGroup(this.#all.get(name));

    this.#dropped.delete(name);
    if (this.#cancelledBegan > this.#positionOf(name)) this.#newAgain.add(name);
    this.noteOutcome(name);

    let wasLast = false;
    for (const positions of [this.#all, this.#finished, this.#compensations]) {
      const began = positions.get(name) ?? 0;
      if (positions.delete(name)) wasLast ||= firstAfter(positions, began) === undefined;
    }
    return wasLast || (wasNewer && !this.isOfNewerCode);
  }

  beginGroup(): void {
    this.#groupFirst = Infinity;
    this.#groupLast = 0;
  }

  #joinGroup(began: number | undefined): void {
    if (began === undefined) return;

    this.#groupFirst = Math.min(this.#groupFirst, began);
    this.#groupLast = Math.max(this.#groupLast, began);
    const [marker = 0] = this.#markers.values();
    if (this.#groupFirst < marker && marker < this.#groupLast) this.#markerInGroup = marker;
  }

  /** A Run or Child that began after this position can only be one of newer code. */
  get #newerThan(): number {
    const [first = Infinity] = this.#markers.values();
    return Math.max(first, this.#reachedBegan);
  }

  /** A reached step raises `#newerThan` to its own position, so the last Run or Child is unreached if it lies beyond that. */
  get isOfNewerCode(): boolean {
    return this.#workBegan > this.#newerThan && !this.fitsMarkers && !this.#mayPass;
  }

  /** For a journal that looks newer. True if the marker may be in a branch of this code, behind a lock that a held step keeps. */
  mayBeReordered(hasBranches: boolean): boolean {
    const [first = Infinity] = this.#all.values();
    const [marker = 0] = this.#markers.values();
    const wasOpenBeside = (this.#reachedBegan < marker && marker < this.#reachedEnded) || this.#reachedEnded >= this.#workBegan;
    const isInBranch = wasOpenBeside || marker === this.#markerInGroup;
    return isInBranch || first < marker || (hasBranches && first < this.#reachedBegan);
  }

  /** The step and the marker that make `isOfNewerCode` true. */
  get newerCode(): [step: string, marker: string] {
    const [step] = [...this.#all].find(([name, began]) => began > this.#newerThan && this.#isWork(name))!;
    return [step, firstAfter(this.#markers, 0)!];
  }

  get #mayPass(): boolean {
    return this.#all.has(this.#passStep);
  }

  /** For a reached step. If it is cancelled, it has passed no check, so changed code may go on from it. */
  noteOutcome(name: string): void {
    const step = this.history.steps.get(name);
    if (!name.startsWith(MARKER_PREFIX)) this.#reachedEnded = Math.max(this.#reachedEnded, step?.ended ?? 0);
    if (step?.outcome?.state === TaskState.Cancelled) this.#cancelledBegan = Math.max(this.#cancelledBegan, step.began);
  }

  /** Where an earlier delivery began the step, or else where the outcome was that a repair has removed. 0 for a new step. */
  #positionOf(name: string): number {
    const stored = this.#stored.has(name) ? this.history.steps.get(name) : undefined;
    return stored?.began ?? this.history.ended.get(name) ?? 0;
  }

  /** The one that began first. */
  get first(): string | undefined {
    return firstAfter(this.#all, 0);
  }

  /** The new path could repeat a dropped Run under another key. If the run was on that path, it is the old one that could. */
  mayReplaceDropped(marker: string): boolean {
    return this.#dropped.size > 0 && !this.history.wasTrue.get(marker);
  }

  get hasCompensation(): boolean {
    return this.#compensations.size > 0;
  }

  /** If an attempt of the step has failed, its delivery had reached the compensations that began before, and had gone on from them. */
  #compensationFor({ name, compensates }: Step): string | undefined {
    return compensates ? undefined : firstAfter(this.#compensations, this.history.attempted.get(name) ?? 0);
  }

  /** A step that a repair has removed is not new to the steps before its outcome, which may have been open beside it. */
  #finishedFor({ name, kind }: Step): string | undefined {
    if (hasAttempts(kind) && this.#newAgain.has(name)) return firstAfter(this.#finished, 0);

    return this.#stored.has(name) ? undefined : firstAfter(this.#finished, this.#positionOf(name));
  }

  /** Undefined if the step can start now. */
  consequenceFor(step: Step): Consequence | undefined {
    if (this.passesCompensation(step) || step.mayBeAbandoned) return "stop";
    if (this.#hasWarned || this.#finishedFor(step) === undefined) return undefined;

    if (this.strict) return this.#mayPass ? "warning" : "stop";

    // The handler has gone past all unreached steps, which have succeeded. Waiting for them could only spare a warning.
    const mayWarnLater = this.#notDone.size === 0 && firstAfter(this.#all, this.#reachedBegan) === undefined;
    return mayWarnLater ? undefined : "warning";
  }

  /** Call it for a step that starts. */
  noteStart(step: Step): void {
    const finished = this.#hasWarned || this.#dueWarning ? undefined : this.#finishedFor(step);
    if (finished !== undefined) this.#dueWarning = { name: step.name, began: this.#finished.get(finished)! };
  }

  /** At the end of the delivery, it returns the step that is still unreached, and the one that has started without it. */
  takeDueWarning(): [finished: string, starting: string] | undefined {
    const due = this.#dueWarning;
    const finished = due && !this.#hasWarned ? firstAfter(this.#finished, due.began - 1) : undefined;
    if (!due || finished === undefined) return undefined;

    this.#hasWarned = true;
    return [finished, due.name];
  }

  passesCompensation(step: Step): boolean {
    return this.#compensationFor(step) !== undefined;
  }

  /** Returns the step to warn about. A delivery warns once. */
  takeWarning(step: Step): string {
    this.#hasWarned = true;
    return this.#finishedFor(step)!;
  }

  stopBefore(step: Step): HillockError {
    const instead = `goes on to step "${step.name}"`;
    const compensation = this.#compensationFor(step);
    if (compensation !== undefined) return this.#missedCompensation(compensation, instead);

    return stopAt(this.#finishedFor(step)!, "step_unreached", `it has run, but the function now ${instead} without reaching it; ` +
      "restore the old code or guard the change with step.patched, and then retry the task");
  }

  stopBeside(step: Step, compensation: string): HillockError {
    return stopAt(compensation, "compensation_unreached", `this compensation is not finished, and the function has reached it only after ` +
      `step "${step.name}"; if that is a parallel branch, announce its work with step.hold, and then retry the task`);
  }

  /** A task that was refunded must not count as done. */
  checkReturn(): void {
    const compensation = firstAfter(this.#compensations, 0);
    if (compensation !== undefined) throw this.#missedCompensation(compensation, "returns");
  }

  #missedCompensation(compensation: string, instead: string): HillockError {
    return stopAt(compensation, "compensation_unreached", `this compensation has started, but the function now ` +
      `${instead} without reaching it; check its effect, and then retry the task from an earlier step or delete it`);
  }
}
