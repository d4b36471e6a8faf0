// Decides which steps a Cancel ends. This is rule 4 of "How a library replays"; the scheduler holds back the errors.

import type { HillockError } from "../errors.js";
import { StepKind } from "../wire/index.js";
import { stopAt } from "./errors.js";
import type { History } from "./history.js";

/** One call of a step. */
export interface Step {
  readonly name: string;
  readonly kind: number;
  /** It was called on the result of `step.compensation()`. */
  readonly compensates: boolean;
  /** It was called on the result of `uncancellable`, and is no compensation. */
  readonly isUncancellable?: boolean;
  /** It is the first Run or Child after a version marker that is true. */
  followsMarker?: boolean;
  /** The program had got a failure when it called this step. */
  followsFailure?: boolean;
  /** Whether the Cancel ends it, once that is decided. */
  endsAsCancelled?: boolean;
  /** An earlier delivery may have been running it, and this one has not tried it yet. */
  mayBeCutOff?: boolean;
  /** The same as version markers see it. That keeps the step from a hand-over, but not from a cancellation. */
  keepsCutOff?: boolean;
  /** Before that attempt, the other branches have had the time to reach their own steps. */
  hasLetOthersCatchUp?: boolean;
  /**
   * It was waiting for a compensation to be reached while the handler did nothing that we can see. What reaches the compensation then may
   * be a slow branch, or the `catch` of a timeout around this very step, as with `Promise.race`.
   */
  mayBeAbandoned?: boolean;
  /** Something other than a step or a `hold`, such as a timer, has led the handler to this call. */
  isUnannounced?: boolean;
}

export class Cancellation {
  /** The program marks its compensation, so its other steps are forward work. */
  marked = false;
  /** This delivery has returned the error of a step, of a child or of a message to the program. */
  gotFailure = false;
  #gotCancellation = false;
  /** The first step that was cancelled after a failure. Without a mark, nothing tells whether it was a compensation. */
  #inDoubt: string | undefined;
  /** The steps that an earlier delivery may have been running when it ended. */
  #cutOff: "none" | "any" | Set<string> = "none";

  constructor(private readonly history: History) {}

  /** For a step that has no outcome and no running attempt. The first answer under a Cancel is final. */
  ends(step: Step): boolean {
    return this.history.cancelling && (step.endsAsCancelled ??= this.wouldEnd(step));
  }

  wouldEnd({ name, compensates, isUncancellable }: Step): boolean {
    if (!this.history.cancelling || isUncancellable) return false;
    if (this.marked) return !compensates;

    return !this.#gotCancellation || this.history.beganBeforeCancellation(name);
  }

  /** False for forward work, even if that runs in spite of a Cancel because it was cut off. */
  isCompensation(step: Step): boolean {
    return step.compensates || (this.history.cancelling && !this.ends(step) && !step.isUncancellable);
  }

  /** The journal has been read, and the broker has reported a cut-off. After a Cancelled outcome, a new step would have had an entry. */
  noteCutOff(): void {
    this.#cutOff = this.history.hasCancelledStep ? new Set(this.history.steps.keys()) : "any";
  }

  /** The steps that are called from now on may follow from that attempt, which no earlier delivery has stored. */
  attemptEnded(): void {
    this.#cutOff = "none";
  }

  /** Such a step may have had its effect, so the program must learn its outcome. Ask when the step is called. */
  mayBeCutOff({ name, kind }: Step): boolean {
    if (this.#cutOff === "none" || (kind !== StepKind.Run && kind !== StepKind.Child)) return false;
    if (this.#cutOff !== "any") return this.#cutOff.has(name);

    // No earlier delivery has seen a cancellation, so none has reached a step that follows from one.
    return !this.#gotCancellation || this.history.steps.has(name);
  }

  /** The program gets the cancellation from this step. */
  noteCancellation({ name, followsFailure }: Step): void {
    this.#gotCancellation = true;
    if (followsFailure && !this.marked) this.#inDoubt ??= name;
  }

  /** The error that asks an operator to look at the step in doubt, if there is one. */
  doubt(): HillockError | undefined {
    const name = this.#inDoubt;
    if (name === undefined) return undefined;

    const isRedrivable = this.history.isRedrivable(name);
    const remedy = isRedrivable ? "a retry runs all remaining steps" : "a retry from this step runs it and all later steps";
    return stopAt(name, "cancelled_after_failure", "the task was cancelled here after the function had caught a failure, " +
      `so this step may be a compensation that has not run; ${remedy}`);
  }
}
