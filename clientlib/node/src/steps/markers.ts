// `step.patched`: a version marker, which tells a run that has passed a change in the code from one that has not.

import { StepKind, TaskState } from "../wire/index.js";
import { checkName, entryOf } from "./entries.js";
import type { Replay } from "./replay.js";
import { Turn } from "./scheduler.js";
import { GUARD_ADVICE, MARKER_PREFIX } from "./unreached.js";

/** Each start note costs a sync, which would slow down a loop with a marker for each item. */
const NOTED_MARKERS_MAX = 16;

/** A run is old if it has steps behind this point. Those of other branches are reached by themselves, if they get the time. */
async function isNewRun({ journal, scheduler, unreached }: Replay, marker: string): Promise<boolean> {
  // The old code may have been in the middle of the old step, which leaves no entry.
  if (journal.delivery?.cutOffForMarkers && !journal.hasWrittenStep) return false;
  if (unreached.mayReplaceDropped(marker)) return false;

  while (unreached.first !== undefined && !scheduler.closed) {
    const isMyTurn = await scheduler.holdBack({ turn: Turn.Marker, position: Infinity });
    if (isMyTurn) break;
  }
  return unreached.first === undefined;
}

async function answer(replay: Replay, name: string): Promise<boolean> {
  await replay.load();
  if (replay.unreached.reach(name)) replay.scheduler.noteReached();

  const stored = replay.history.steps.get(name);
  if (stored) {
    const value = stored.kind === StepKind.Run && Buffer.from(stored.outcome?.value ?? []).toString();
    if (value !== "true" && value !== "false") throw replay.misuse(`step "${name}" is stored, but is no version marker; ${GUARD_ADVICE}`);
    return value === "true";
  }

  const isNew = await isNewRun(replay, name);
  while (replay.isFrozen && !replay.scheduler.closed) await replay.scheduler.defer();
  replay.checkOpen();

  await replay.write(entryOf(StepKind.Run, name, TaskState.Done, { attempt: 1, value: Buffer.from(String(isNew)) }));
  return isNew;
}

/** @internal */
export class Markers {
  readonly #answers = new Map<string, Promise<boolean>>();
  #trueAnswers = 0;

  constructor(private readonly replay: Replay) {}

  patched(change: string): Promise<boolean> {
    const { replay } = this;
    if (replay.isInsideStep) return replay.refuseNested("step.patched");

    const known = this.#answers.get(change);
    if (known) return known;

    const name = `${MARKER_PREFIX}${String(change)}`;
    replay.scheduler.noteStep(name, () => true);
    const pending = replay.scheduler.track(async () => {
      replay.checked("step.patched", () => checkName("the name of a change", change));
      const isNew = await answer(replay, name);
      if (isNew && ++this.#trueAnswers <= NOTED_MARKERS_MAX) replay.isAfterTrueMarker = true;
      return isNew;
    });

    this.#answers.set(change, pending);
    return pending;
  }
}
