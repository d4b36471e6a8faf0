// The stored steps that this delivery has not called yet. If a new step starts before they are reached, the code has taken another way
// than an earlier delivery did. It would then ship an order that was refunded, or repeat a step that was renamed.

import type { HillockError } from "../errors.js";
import type { Step } from "./cancellation.js";
import { stopAt } from "./errors.js";
import type { History } from "./history.js";

/** A version marker is stored as a Run with this prefix. Code may drop a marker, so it is never missed. */
export const MARKER_PREFIX = "patched:";
export const GUARD_ADVICE = "restore the old code, or guard the change with step.patched";

/** What follows if the steps that a new step waits for stay unreached. */
export type Consequence = "stop" | "warning";

const firstOf = (names: Set<string>): string => names.values().next().value!;

export class UnreachedSteps {
  strict = false;
  #hasWarned = false;
  #stored = new Set<string>();
  /** Each set is in the order in which its steps began. */
  readonly #all = new Set<string>();
  /** It also has the steps that may have had their effect. */
  readonly #finished = new Set<string>();
  readonly #compensations = new Set<string>();

  /** Call it once the journal is read. */
  load(history: History): void {
    this.#stored = new Set(history.steps.keys());
    const finished = new Map(history.uncertain);
    for (const [name, { outcome, excused, began }] of history.steps) {
      if (excused || name.startsWith(MARKER_PREFIX)) continue;

      this.#all.add(name);
      if (outcome) finished.set(name, began);
    }

    for (const [name] of [...finished].sort(([, one], [, other]) => one - other)) {
      this.#all.add(name);
      this.#finished.add(name);
    }

    for (const name of history.compensations.keys()) {
      this.#all.add(name);
      this.#compensations.add(name);
    }
  }

  /** Returns true if this was the last step that another one can be waiting for. */
  reach(name: string): boolean {
    const emptied = [this.#all, this.#finished, this.#compensations].filter((names) => names.delete(name) && names.size === 0);
    return emptied.length > 0;
  }

  /** The one that began first. */
  get first(): string | undefined {
    return this.#all.size > 0 ? firstOf(this.#all) : undefined;
  }

  /** Undefined if the step can start now. */
  consequenceFor(step: Step): Consequence | undefined {
    if (this.passesCompensation(step) || step.mayBeAbandoned) return "stop";
    if (this.#finished.size === 0 || this.#stored.has(step.name) || this.#hasWarned) return undefined;

    return this.strict ? "stop" : "warning";
  }

  passesCompensation({ compensates }: Step): boolean {
    return !compensates && this.#compensations.size > 0;
  }

  /** Returns the step to warn about. A delivery warns once. */
  takeWarning(): string {
    this.#hasWarned = true;
    return firstOf(this.#finished);
  }

  stopBefore(step: Step): HillockError {
    const instead = `goes on to step "${step.name}"`;
    if (this.passesCompensation(step)) return this.#missedCompensation(instead);

    return stopAt(firstOf(this.#finished), "step_unreached", `it has run, but the function now ${instead} without reaching it; ` +
      "restore the old code or guard the change with step.patched, and then retry the task");
  }

  stopBeside(step: Step, compensation: string): HillockError {
    return stopAt(compensation, "compensation_unreached", `this compensation is not finished, and the function has reached it only after ` +
      `step "${step.name}"; if that is a parallel branch, announce its work with step.hold, and then retry the task`);
  }

  /** A task that was refunded must not count as done. */
  checkReturn(): void {
    if (this.#compensations.size > 0) throw this.#missedCompensation("returns");
  }

  #missedCompensation(instead: string): HillockError {
    return stopAt(firstOf(this.#compensations), "compensation_unreached", `this compensation has started, but the function now ` +
      `${instead} without reaching it; check its effect, and then retry the task from an earlier step or delete it`);
  }
}
