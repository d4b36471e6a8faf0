// The functions for handlers whose code changes. A program may implement `Steps` itself, so that type cannot require their methods.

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
