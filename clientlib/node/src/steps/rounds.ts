// `step.continueAsNew` and `step.carried`, with which a task runs in rounds, and the keys of steps, which differ between the rounds.

import { BlobRef } from "../blobs.js";
import { converted, type Payload } from "../definition.js";
import { checkOptions } from "../options.js";
import { StepKind, TaskState } from "../wire/index.js";
import { checkName, codecOf, entryOf } from "./entries.js";
import type { Replay } from "./replay.js";
import type { CarryOptions } from "./types.js";

/** The name of the Sleep whose Cancelled outcome stands for a refused Continue. */
const REFUSED_ROUND = "continue_as_new";

/** @internal */
export function keyOf(replay: Replay, name: string): string {
  checkName("the name of a step", name);
  if (!replay.begun) replay.earlyKeys.add(name);

  const generation = replay.begun ? replay.history.generationOf(name) : 0;
  return `${replay.host.keyPrefix}${generation ? `.${generation}` : ""}-${name}`;
}

/** @internal */
export function carried(replay: Replay, initial: unknown, options: CarryOptions): Promise<unknown> {
  return replay.scheduler.track(async () => {
    const codec = replay.checked("step.carried", () => {
      checkOptions("the second argument", options, ["codec"]);
      return codecOf(options);
    });

    await replay.load();
    const entry = replay.history.carried;
    return entry ? replay.decode(entry, codec, (data) => converted("the value of the previous round", () => codec.decode(data))) : initial;
  });
}

/** Replaces the journal and ends the delivery, unless the task turns out to be cancelled. */
async function startRound(replay: Replay, { kind, bytes }: Payload): Promise<void> {
  const { history, journal } = replay;
  await replay.readOn(); // the broker keeps every entry that the worker has not read, and those include its own
  replay.checkOpen();
  if (history.cancelling) return;
  if (history.inboxClosed) throw replay.misuse("step.continueAsNew cannot follow step.closeInbox, because a closed inbox stays closed");

  const entry = entryOf(StepKind.Continue, "continue", TaskState.Done, { ref: BigInt(history.generation), payload: kind, value: bytes });
  replay.scheduler.handOver(await replay.orAbort(journal.replace(entry)));
}

/** Reserves the name of the refusal, which a delivery may do more than once. Returns true if the refusal is stored. */
function claimRefusal(replay: Replay): boolean {
  const stored = replay.history.steps.get(REFUSED_ROUND);
  const isRefused = stored?.kind === StepKind.Sleep && stored.outcome?.state === TaskState.Cancelled;
  const isTaken = stored !== undefined || (replay.names.has(REFUSED_ROUND) && !replay.hasCalledContinue);
  if (isTaken && !isRefused) throw replay.misuse(`step.continueAsNew needs the name of step "${REFUSED_ROUND}"; rename that step`);

  replay.hasCalledContinue = true;
  replay.names.add(REFUSED_ROUND);
  return isRefused;
}

function checkRoundCanEnd(replay: Replay): void {
  replay.requireSteps2("continueAsNew");
  for (const name of replay.earlyKeys) throw replay.earlyKeyMisuse(name);
  if (replay.host.hasYielded()) {
    throw replay.misuse("step.continueAsNew cannot follow a yield, because the items of the next round would be skipped as repeats");
  }
}

/** @internal */
export function continueAsNew(replay: Replay, value: unknown, options: CarryOptions): Promise<never> {
  if (replay.isInsideStep) return replay.refuseNested("step.continueAsNew");

  const { scheduler } = replay;
  scheduler.noteStep("continue", () => true);
  const followsFailure = replay.cancellation.gotFailure;
  return scheduler.track(async () => {
    const content = replay.checked("step.continueAsNew", () => {
      checkOptions("the second argument", options, ["codec"]);
      return value instanceof BlobRef ? value : codecOf(options).encode(value);
    });

    await replay.load();
    if (!claimRefusal(replay)) checkRoundCanEnd(replay);

    // The only outcome that this step can get is Cancelled, so `outcome` always throws.
    const step = { name: REFUSED_ROUND, kind: StepKind.Sleep, compensates: false, followsFailure, endsAsCancelled: true };
    const endRound = async (): Promise<void> => startRound(replay, await replay.pack("the value for the next round", content));
    const error = await replay.outcome(step, () => replay.alone(endRound)).catch((thrown: unknown) => thrown);
    return replay.raise(error, REFUSED_ROUND);
  });
}
