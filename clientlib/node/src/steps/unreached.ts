// The stored steps that this delivery has not called yet. If a new step starts before they are reached, the code has taken another way
// than an earlier delivery did. It would then ship an order that was refunded, or repeat a step that was renamed.

import type { HillockError } from "../errors.js";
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

  constructor(private readonly history: History) {}

  /** Call it once the journal is read. */
  load(): void {
    const { history } = this;
    this.#stored = new Set(history.steps.keys());
    this.#dropped = new Set(history.dropped);
    const all = new Map([...history.uncertain, ...history.compensations]);
    const finished = new Map(history.uncertain);
    for (const [name, { outcome, excused, began }] of history.steps) {
      if (excused || name.startsWith(MARKER_PREFIX)) continue;

      all.set(name, began);
      if (outcome) finished.set(name, began);
    }

    this.#all = inOrder(all);
    this.#finished = inOrder(finished);
    this.#compensations = inOrder(history.compensations);
  }

  /** Returns true if this was the last step that another one can be waiting for. */
  reach(name: string): boolean {
    this.#dropped.delete(name);

    let wasLast = false;
    for (const positions of [this.#all, this.#finished, this.#compensations]) {
      const began = positions.get(name) ?? 0;
      if (positions.delete(name)) wasLast ||= firstAfter(positions, began) === undefined;
    }
    return wasLast;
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

  /**
   * A step that a repair has removed is not new to the steps before its outcome, which may have been open beside it. A later step that
   * was cancelled has passed no check, so changed code may have come here through that one.
   */
  #finishedFor({ name, kind }: Step): string | undefined {
    const { history } = this;
    const stored = this.#stored.has(name) ? history.steps.get(name) : undefined;
    const position = stored?.began ?? history.ended.get(name) ?? 0;
    if (hasAttempts(kind) && history.cancelledBegan > position) return firstAfter(this.#finished, 0);

    return stored ? undefined : firstAfter(this.#finished, position);
  }

  /** Undefined if the step can start now. */
  consequenceFor(step: Step): Consequence | undefined {
    if (this.passesCompensation(step) || step.mayBeAbandoned) return "stop";
    if (this.#hasWarned || this.#finishedFor(step) === undefined) return undefined;

    return this.strict ? "stop" : "warning";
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
