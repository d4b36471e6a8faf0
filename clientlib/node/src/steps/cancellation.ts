// Decides which steps a Cancel ends. This is rule 4 of "How a library replays"; the scheduler holds back the errors.

import { StepKind, TaskState } from "../wire/index.js";
import type { History } from "./history.js";

/** One call of a step. */
export interface Step {
  readonly name: string;
  readonly kind: number;
  /** It was called on the result of `step.compensation()`. */
  readonly compensates: boolean;
  /** Whether the Cancel ends it, once that is decided. */
  endsAsCancelled?: boolean;
  /** An earlier delivery may have been running it, and this one has not tried it yet. */
  mayBeCutOff?: boolean;
  /** Before that attempt, the other branches have had the time to reach their own steps. */
  hasLetOthersCatchUp?: boolean;
}

/** The kinds that can wait for a long time without doing any work, even through a child. */
const IDLE_KINDS: readonly number[] = [StepKind.Sleep, StepKind.Receive, StepKind.Race];

// Without a mark, a loop that catches failures looks like a compensation. These limits make sure that it stops.
/** A failure is forgotten after so many steps in a row have succeeded before a Cancel. */
const COMPENSATION_STEPS = 5;
/** Failures delay a Cancel by so many steps, plus one for each step that may need undoing. */
const SPARED_MAX = 20;
/** More of those do not count, so that a long loop stops too. */
const UNDOABLE_MAX = 30;

/** A name without its numbers and UUIDs. It is the same in each round of a loop. */
function patternOf(name: string): string {
  return name.replace(/[0-9a-fA-F-]{32,}|[0-9]+/g, "0");
}

export class Cancellation {
  /** The program marks its compensation, so its other steps are forward work. */
  marked = false;
  /** The errors that this delivery has returned to the program. Without a mark, they are the only sign of a compensation. */
  #gotFailure = false;
  #gotCancellation = false;
  /** This is never forgotten, because the wait that ends `#gotFailure` may be that of another branch. */
  #hadFailure = false;
  /** The pattern of the step that returned the first failure. Later failures may belong to a compensation, which can loop too. */
  #failedPattern = "";
  #successesSinceFailure = 0;
  #spared = 0;
  /** The successes of steps that were not spared, and those among them that precede the latest failure. */
  #successes = 0;
  #undoable = 0;
  #inProgress = 0;
  #hadParallelSteps = false;
  /** The steps that an earlier delivery may have been running when it ended. */
  #cutOff: "none" | "any" | Set<string> = "none";

  constructor(private readonly history: History) {}

  /** True if only a replay can tell a branch that compensates for a failure from the branches that do forward work. */
  get needsReplay(): boolean {
    return !this.marked && this.#hadFailure && !this.#gotCancellation && this.#hadParallelSteps;
  }

  /** For a step that has no outcome and no running attempt. The first answer under a Cancel is final. */
  ends(step: Step): boolean {
    return this.history.cancelling && (step.endsAsCancelled ??= this.wouldEnd(step));
  }

  wouldEnd({ name, kind, compensates }: Step): boolean {
    if (!this.history.cancelling) return false;
    if (this.marked) return !compensates;

    const mayCompensate = this.#gotFailure && this.#spared < SPARED_MAX + Math.min(this.#undoable, UNDOABLE_MAX);
    const followsFailure = mayCompensate && !IDLE_KINDS.includes(kind) && !this.#repeatsFailedStep(name);
    const followsCancellation = this.#gotCancellation && !this.history.beganBeforeCancellation(name);
    return !followsFailure && !followsCancellation;
  }

  /** True for the next round of a loop that has caught the failure. */
  #repeatsFailedStep(name: string): boolean {
    return this.#gotFailure && patternOf(name) === this.#failedPattern;
  }

  /** False for forward work, even if that runs in spite of a Cancel because it was cut off. */
  isCompensation(step: Step): boolean {
    return step.compensates || (this.history.cancelling && !this.ends(step));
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

  stepBegins(): void {
    this.#hadParallelSteps ||= this.#inProgress > 0;
    this.#inProgress++;
  }

  /** The step has its outcome, which the program has not got yet. */
  noteOutcome({ name }: Step): void {
    if (this.#gotFailure && this.history.endedUnderThisCancel(name)) this.#spared++;
    else if (this.history.steps.get(name)?.outcome?.state === TaskState.Done) this.#successes++;
  }

  stepEnds({ name, kind }: Step, succeeded: boolean): void {
    this.#inProgress--;
    if (!succeeded) return;

    if (!this.history.steps.get(name)?.afterCancel) this.#successesSinceFailure++;
    const isLoop = this.#successesSinceFailure >= COMPENSATION_STEPS || this.#repeatsFailedStep(name);
    const hasMovedOn = IDLE_KINDS.includes(kind) ? this.#inProgress === 0 : !this.#hadParallelSteps && isLoop;
    if (hasMovedOn) this.#gotFailure = false;
  }

  /** The program gets an error from this step. */
  noteError(isCancellation: boolean, name = ""): void {
    this.#hadFailure ||= !isCancellation;
    if (!isCancellation) [this.#successesSinceFailure, this.#undoable] = [0, this.#successes];

    if (isCancellation) this.#gotCancellation = true;
    else if (!this.#gotFailure) [this.#gotFailure, this.#failedPattern] = [true, patternOf(name)];
  }
}
