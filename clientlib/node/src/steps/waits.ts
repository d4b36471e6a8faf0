// The course of every step that waits, and `step.sleep`, which waits only for its time.

import { StepKind, TaskState } from "../wire/index.js";
import type { Step } from "./cancellation.js";
import { entryOf, NO_DEADLINE, timeLeft, topicsValue, type Entry } from "./entries.js";
import type { Replay, Work } from "./replay.js";

const { Done, Expired, Scheduled } = TaskState;

/** How a step without an outcome gets one. */
export interface Waiting {
  /** Tries to store the outcome. It returns undefined if what the step waits for has not arrived. */
  finish?: () => Promise<unknown> | undefined;
  /** Returns the milliseconds to wait. It is called only until the deadline is stored. Default: no limit. */
  timeout?: () => number;
  topics?: readonly string[];
  /** Returns how many more children must end. */
  children?: () => number;
}

/**
 * Returns the outcome of a step that waits. `plan` checks the arguments, and is not called for a finished step.
 * @internal
 */
export function waitFor(replay: Replay, step: Step, plan: () => Waiting): Promise<Entry> {
  const { name, kind } = step;
  let waiting: Waiting | undefined;
  let readAfterDeadline = false;

  return replay.outcome(step, () => {
    const { finish, timeout, topics, children } = (waiting ??= replay.checked(`step "${name}"`, plan));
    const deadline = replay.history.steps.get(name)?.deadline;
    const time = deadline === undefined && timeout ? replay.checked(`step "${name}"`, timeout) : Infinity;
    const finishing = finish?.();
    if (finishing) return finishing;

    if (deadline === undefined && time > 0) {
      const ref = time === Infinity ? NO_DEADLINE : BigInt(time);
      return replay.write(entryOf(kind, name, Scheduled, { ref, value: topicsValue(kind, topics) }));
    }
    if (deadline !== undefined && deadline > replay.host.now()) {
      return replay.scheduler.wait({ kind, name, topics, deadline, children: children?.() ?? 0 });
    }

    if (kind === StepKind.Sleep) return replay.write(entryOf(kind, name, Done));
    if (!readAfterDeadline) {
      readAfterDeadline = true; // an arrival wins over the timeout
      return replay.readOn();
    }
    return replay.write(entryOf(kind, name, Expired, { value: topicsValue(kind, kind === StepKind.Receive ? topics : []) }));
  });
}

/** @internal */
export function sleep(replay: Replay, time: number | Date): Work<void> {
  return async (step) => void (await waitFor(replay, step, () => ({ timeout: () => timeLeft("the time", time ?? NaN) })));
}
