// The errors that steps raise from a journal. Every replay raises them again, so a retry of the task cannot help.

import { shareClass, sharedByCopies } from "../copies.js";
import { because, errorOf, HillockError, type Cause, type ErrorName } from "../errors.js";
import { ErrorCode } from "../wire/index.js";

/**
 * A step has failed for good. If you do not catch it, the task becomes a dead letter. `code`, `text`, `exceptionClass` and `remoteStack`
 * describe its last error. The error itself is not kept, because a replay could not throw it again.
 */
export class StepFailed extends HillockError {
  constructor(readonly step: string, code: ErrorName, text: string, readonly attempts: number) {
    super(code, text);
    this.message = `step "${step}" failed${attempts > 1 ? ` after ${attempts} attempts` : ""}: ${text || code}`;
    blamed(this, "step_failed", step);
  }
}
shareClass(StepFailed, "StepFailed");

/** The other errors of this kind: that of a child, of a cancelled step, or of a value that cannot be decoded. */
export const replayedErrors = sharedByCopies("replayedErrors", new WeakSet<Error>());

export function replayed(error: HillockError): HillockError {
  replayedErrors.add(error);
  return error;
}

/** The errors of the running task's own steps and children. The errors of other tasks have reasons too, but those are not its own. */
const blamedErrors = sharedByCopies("blamedErrors", new WeakSet<object>());
const CAUSES_FOLLOWED = 8;

export function blamed(error: HillockError, reason: string, subject: string): HillockError {
  blamedErrors.add(error);
  return because(error, { reason, subject });
}

/** The error with which the library makes a task a dead letter, because an operator has to look at this step. */
export function stopAt(step: string, reason: string, text: string): HillockError {
  return replayed(blamed(errorOf(ErrorCode.Permanent, `step "${step}": ${text}`), reason, step));
}

/** The step or child whose error this is, or whose error is among its causes. */
export function blameOf(error: unknown): Cause | undefined {
  for (let depth = 0; typeof error === "object" && error !== null && depth < CAUSES_FOLLOWED; depth++) {
    if (blamedErrors.has(error)) return error;
    error = (error as { cause?: unknown }).cause;
  }
  return undefined;
}
