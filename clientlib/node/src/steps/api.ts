// The object that a handler gets as `ctx.step`. Its functions can be destructured.

import { definitionOf, type AnyDefinition } from "../definition.js";
import type { TaskOptions } from "../options.js";
import { StepKind } from "../wire/index.js";
import { Children } from "./children.js";
import { closeInbox, race, receive } from "./inbox.js";
import { Markers } from "./markers.js";
import type { Replay, Work } from "./replay.js";
import { carried, continueAsNew, keyOf } from "./rounds.js";
import { run } from "./runs.js";
import type { CarryOptions, Child, RaceOptions, ReceiveOptions, RunOptions, Steps } from "./types.js";
import { sleep } from "./waits.js";

/** @internal */
export function stepsOf(replay: Replay): Steps {
  const children = new Children(replay);
  const markers = new Markers(replay);
  let marked: Steps | undefined;

  const compensation = (): Steps => {
    replay.cancellation.marked = true;
    return (marked ??= methods(true));
  };

  const methods = (compensates: boolean, isUncancellable = false): Steps => {
    const step = (name: string, kind: number, prepare: () => Work): Promise<unknown> =>
      replay.step({ name, kind, compensates, isUncancellable }, prepare);
    const steps = {
      run: (name: string, fn: () => unknown, options: RunOptions = {}) => step(name, StepKind.Run, () => run(replay, fn, options)),
      key: (name: string) => keyOf(replay, name),
      hold: (work: PromiseLike<unknown>) => replay.scheduler.hold(work),
      sleep: (name: string, time: number | Date) => step(name, StepKind.Sleep, () => sleep(replay, time)),
      receive: (name: string, options: ReceiveOptions = {}) => step(name, StepKind.Receive, () => receive(replay, options)),
      submit: (name: string, task: AnyDefinition | string, input: unknown, options: TaskOptions<never> = {}) =>
        step(name, StepKind.Child, () => children.submit(definitionOf(task), input, options)),
      wait: (name: string, list: readonly Child[]) => step(name, StepKind.Wait, () => children.waitForAll(list)),
      waitAny: (name: string, list: readonly Child[]) => step(name, StepKind.Wait, () => children.waitForAny(list)),
      race: (name: string, options: RaceOptions = {}) => step(name, StepKind.Race, () => race(replay, children, options)),
      closeInbox: (name: string) => step(name, StepKind.Close, () => closeInbox(replay)),
      carried: (initial?: unknown, options: CarryOptions = {}) => carried(replay, initial, options),
      continueAsNew: (value?: unknown, options: CarryOptions = {}) => continueAsNew(replay, value, options),
      patched: (change: string) => markers.patched(change),
      compensation,
      uncancellable: (): Steps => (compensates ? steps : methods(false, true)),
      version: () => replay.scheduler.track(() => replay.load().then(() => replay.journal.delivery?.codeVersion ?? 0)),
      strict(): Steps {
        replay.unreached.strict = true;
        return steps;
      },
    } as Steps;
    return steps;
  };

  return methods(false);
}
