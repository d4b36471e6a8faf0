// The steps that deal with a task's messages: `step.receive`, `step.race` and `step.closeInbox`.

import type { Codec } from "../codec.js";
import { converted } from "../definition.js";
import { HillockError, invalid } from "../errors.js";
import { checkOptions } from "../options.js";
import { TaskState } from "../wire/index.js";
import type { Step } from "./cancellation.js";
import type { Children } from "./children.js";
import { checkName, codecOf, entryOf, timeoutLeft, type Entry } from "./entries.js";
import { blamed } from "./errors.js";
import type { Replay, Work } from "./replay.js";
import type { RaceOptions, RaceWinner, ReceiveOptions } from "./types.js";
import { waitFor, type Waiting } from "./waits.js";

const { Done, Expired } = TaskState;

/** Returns the value of the message that a step has taken. */
function takenMessage(replay: Replay, name: string, { ref }: Entry, codec: Codec): Promise<unknown> {
  const message = replay.history.messages.get(Number(ref));
  if (!message) throw replay.misuse(`step "${name}" has taken a message that is not in the journal`);

  return replay.decode(message, codec, (data) => {
    try {
      return converted(`the message of step "${name}"`, () => codec.decode(data) ?? null);
    } catch (error) {
      throw error instanceof HillockError ? blamed(error, "message_undecodable", name) : error;
    }
  });
}

/** Stores the earliest of these arrivals as the step's outcome. The end of a child has no topic. */
function takeEarliest(
  replay: Replay, { name, kind }: Step, arrivals: { number: number | undefined; topic: string }[],
): Promise<void> | undefined {
  let [earliest, topic] = [Infinity, ""];
  for (const one of arrivals) if ((one.number ?? Infinity) < earliest) [earliest, topic] = [one.number!, one.topic];

  if (earliest === Infinity) return undefined;
  return replay.write(entryOf(kind, name, Done, { ref: BigInt(earliest), value: Buffer.from(topic) }));
}

/** @internal */
export function receive(replay: Replay, options: ReceiveOptions): Work {
  const codec = codecOf(options);
  const given = { ...options };
  const { history } = replay;

  return async (first) => {
    const { name } = first;
    const { topic = name, timeout } = given;
    const plan = (step: Step): Waiting => {
      checkOptions("receive", given, ["topic", "timeout", "codec"]);
      checkName("the topic", topic);
      const finish = (): Promise<void> | undefined => takeEarliest(replay, step, [{ number: history.nextMessage(topic), topic }]);
      return { finish, timeout: () => timeoutLeft(timeout), topics: [topic] };
    };

    for (let round = 1, step = first; ; step = { ...step, name: `${name}#${++round}` }) {
      replay.names.add(step.name);
      const outcome = await waitFor(replay, step, () => plan(step));
      if (outcome.state === Expired) return undefined;

      try {
        return await takenMessage(replay, name, outcome, codec);
      } catch (error) {
        if (!history.steps.get(step.name)!.redriven) throw error;
      }
    }
  };
}

/** @internal */
export function race(replay: Replay, children: Children, options: RaceOptions): Work<RaceWinner | undefined> {
  const codec = codecOf(options);
  const given = { ...options };
  const { topics: list = [], timeout } = given;
  const topics = Array.isArray(list) ? [...new Set<string>(list)] : undefined;
  const byId = children.byId(given.children ?? []);
  const { history } = replay;

  const plan = (step: Step): Waiting => {
    checkOptions("race", given, ["topics", "children", "timeout", "codec"]);
    if (!topics) throw invalid("topics must be an array of strings");
    if (topics.length + byId.size === 0) throw invalid("a race needs at least one topic or child; to wait only for a time, use sleep");
    for (const topic of topics) checkName("a topic", topic);

    const finish = (): Promise<void> | undefined => takeEarliest(replay, step, [
      ...topics.map((topic) => ({ number: history.nextMessage(topic), topic })),
      ...[...byId.keys()].map((id) => ({ number: history.childEnds.current(id)?.number, topic: "" })),
    ]);
    return { finish, timeout: () => timeoutLeft(timeout), topics, children: () => Math.min(byId.size, 1) };
  };

  return async (step) => {
    replay.requireSteps2("race");
    const outcome = await waitFor(replay, step, () => plan(step));
    if (outcome.state === Expired) return undefined;

    const topic = Buffer.from(outcome.value).toString();
    if (topic) return { topic, value: await takenMessage(replay, step.name, outcome, codec) };
    return { child: children.winner(step, byId, history.childEnds.at(Number(outcome.ref))) };
  };
}

/** @internal */
export function closeInbox(replay: Replay): Work<boolean> {
  const { history } = replay;

  return async (step) => {
    const { name, kind } = step;
    /** The arrivals that the last decision has considered. A refusal means that there are more. */
    let decidedAt: number | undefined;
    let hasReadOn = false;

    replay.requireSteps2("closeInbox");
    const { state } = await replay.outcome(step, () => {
      hasReadOn = !hasReadOn;
      if (hasReadOn) return replay.readOn();
      if (history.hasUnread) return replay.write(entryOf(kind, name, Expired));

      const refusal = decidedAt === history.arrivals ? undefined : "WRONG_STATE"; // without new arrivals, another try cannot help
      decidedAt = history.arrivals;
      return replay.offer(entryOf(kind, name, Done, { ref: BigInt(decidedAt) }), refusal);
    });
    return state === Done;
  };
}
