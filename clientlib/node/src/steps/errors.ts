// The errors that steps raise from a journal. Every replay raises them again, so a retry of the task cannot help.

import { shareClass, sharedByCopies } from "../copies.js";
import { HillockError, type ErrorName } from "../errors.js";

/** A step has failed for good. `code` and `text` are those of its last error. If you do not catch it, the task becomes a dead letter. */
export class StepFailed extends HillockError {
  constructor(readonly step: string, code: ErrorName, text: string, readonly attempts: number) {
    super(code, text);
    this.message = `step "${step}" failed${attempts > 1 ? ` after ${attempts} attempts` : ""}: ${text || code}`;
  }
}
shareClass(StepFailed, "StepFailed");

/** The other errors of this kind: that of a child, of a cancelled step, or of a value that cannot be decoded. */
export const replayedErrors = sharedByCopies("replayedErrors", new WeakSet<Error>());

export function replayed(error: HillockError): HillockError {
  replayedErrors.add(error);
  return error;
}
