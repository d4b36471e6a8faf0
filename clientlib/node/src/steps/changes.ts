// The functions that steps have gained later. A program may implement `Steps` itself, so that type cannot require their methods.

import { invalid } from "../errors.js";
import type { Steps, StrictSteps } from "./types.js";

const lacks = (method: string): Error => invalid(`these steps have no method "${method}"; add it to your implementation of Steps`);

/**
 * Turns strict mode on, and returns the same steps with exact types. Call it with `ctx.step` at the top of the handler. If a replay would
 * start a new step although it has not reached a finished one, as after a rename, the task then becomes a dead letter. By default the
 * worker warns.
 */
export function strict(steps: Steps): StrictSteps {
  if (!steps.strict) throw lacks("strict");
  return steps.strict();
}

/** The version marker of `StrictSteps.patched`, for a handler that is not in strict mode. */
export function patched(steps: Steps, change: string): Promise<boolean> {
  return steps.patched ? steps.patched(change) : Promise.reject(lacks("patched"));
}

/**
 * Returns the same methods for steps that must finish and are no refund, such as the release of a lock. A cancellation does not end them.
 * In every other way they are ordinary, and this call does not count as one of `compensation`, whose steps stay a compensation.
 * It needs a broker of version 0.7.0.
 */
export function uncancellable<Given extends Steps>(steps: Given): Given extends StrictSteps ? StrictSteps : Steps {
  if (!steps.uncancellable) throw lacks("uncancellable");
  return steps.uncancellable() as StrictSteps;
}

/**
 * Returns the `version` of the worker that has started this round of the task, or 0 if that had none. It is no step. Workers with a lower
 * version do not get the task. So raise the version when you change the steps, and keep the old steps for the runs of earlier versions.
 */
export function runVersion(steps: Steps): Promise<number> {
  return steps.version ? steps.version() : Promise.reject(lacks("version"));
}
