// The steps that submit child tasks and wait for them, and the handles of those children.

import { decodeOutput, type AnyDefinition } from "../definition.js";
import { codeNumber, errorOf, HillockError, invalid, isTemporary, remoteError } from "../errors.js";
import { checkOptions, TASK_OPTIONS, withDefaults, type TaskOptions } from "../options.js";
import { stateName } from "../results.js";
import { performance } from "../timing.js";
import { StepKind, StepWait, TaskState } from "../wire/index.js";
import type { Step } from "./cancellation.js";
import type { ChildEnd } from "./child_ends.js";
import { encodeNumbers, entryOf, type Entry } from "./entries.js";
import { blamed, replayed } from "./errors.js";
import type { Replay, Work } from "./replay.js";
import { keyOf } from "./rounds.js";
import type { Child } from "./types.js";
import { GUARD_ADVICE } from "./unreached.js";
import { waitFor, type Waiting } from "./waits.js";

const { Done } = TaskState;
const NOT_FOR_CHILDREN = ["key", "parent", "unique", "debounce", "latest"] as const;
const DEADLINES = ["delay", "expires", "totalTimeout"] as const;

interface Submitted {
  readonly id: bigint;
  readonly definition: AnyDefinition;
  /** The end that a wait has counted for it, and the name of that step. */
  awaited?: { end: ChildEnd | undefined; step: string };
}

/** Checks the options of a child. A time that has become negative counts as a date in the past. */
function childOptions(definition: AnyDefinition, given: TaskOptions<never>): TaskOptions<never> {
  checkOptions(definition.name, given, TASK_OPTIONS);
  const merged = withDefaults(definition, given);
  const conflict = NOT_FOR_CHILDREN.find((option) => merged[option] || merged[option] === 0);
  if (conflict) throw invalid(`a child cannot have the option ${conflict}, because the step sets its key and its parent`);

  const options = { ...given };
  for (const name of DEADLINES) if (typeof given[name] === "number" && given[name] < 0) options[name] = new Date(0);
  return options;
}

/** @internal */
export class Children {
  readonly #handles = new Map<Child, Submitted>();
  /** The broker has refused a Wait with a value, as a cluster does until all its nodes are upgraded. */
  #valueRefused = false;

  constructor(private readonly replay: Replay) {}

  submit(definition: AnyDefinition, input: unknown, given: TaskOptions<never>): Work<Child> {
    const { replay } = this;
    return async (step) => {
      const { ref: id } = await replay.outcome(step, () => {
        const options = replay.checked(`step "${step.name}"`, () => childOptions(definition, given));
        return replay.attempt(step, () => this.#submit(step, definition, input, options));
      });

      const submitted: Submitted = { id, definition };
      const read = (): Promise<unknown> =>
        this.#resultOf(submitted).catch((error: unknown) => replay.raise(error, submitted.awaited?.step));
      const child: Child = { id: String(id), result: () => replay.scheduler.track(read) };
      this.#handles.set(child, submitted);
      return child;
    };
  }

  async #submit(step: Step, definition: AnyDefinition, input: unknown, options: TaskOptions<never>): Promise<void> {
    const { replay } = this;
    const { name } = step;
    const began = performance.now();
    let ref;
    try {
      ref = await replay.host.submit(definition, input, { ...options, key: keyOf(replay, name) }, replay.cancellation.isCompensation(step));
    } catch (error) {
      const isRefusal = error instanceof HillockError && !error.outcomeUnknown && !isTemporary(codeNumber(error));
      throw isRefusal ? replay.misuse(`step "${name}": cannot submit ${definition.name}: ${error.text}`) : replay.abort(error);
    }

    await replay.write(entryOf(StepKind.Child, name, Done, { ref }), began);
  }

  waitForAll(children: readonly Child[]): Work<unknown[]> {
    const ids = [...this.byId(children).keys()];
    const all = [...children];
    const open = (): number => ids.reduce((count, id) => count + Number(!this.#endNow(id)), 0);

    return async (step) => {
      const finish: Waiting["finish"] = () => (open() > 0 ? undefined : this.#storeWait(step, 0n, ids, ids));
      const outcome = await waitFor(this.replay, step, () => ({ finish, children: open }));

      const counted = all.map((child) => {
        const submitted = this.#handles.get(child)!;
        submitted.awaited = { end: this.#endFor(outcome, submitted.id), step: step.name };
        return { ...submitted }; // a parallel wait may count another end
      });

      const results = [];
      for (const submitted of counted) results.push(await this.#resultOf(submitted));
      return results;
    };
  }

  waitForAny(children: readonly Child[]): Work<Child> {
    const byId = this.byId(children);
    if (byId.size === 0) throw invalid("waitAny needs at least one child");

    return async (step) => {
      const finish: Waiting["finish"] = () => {
        const [first] = [...byId.keys()].flatMap((id) => this.#endNow(id) ?? []).sort((a, b) => a.number - b.number);
        return first && this.#storeWait(step, first.entry.ref, [first.entry.ref], [...byId.keys()]);
      };

      const outcome = await waitFor(this.replay, step, () => ({ finish, children: () => 1 }));
      return this.winner(step, byId, this.#endFor(outcome, outcome.ref));
    };
  }

  byId(children: readonly Child[]): Map<bigint, Child> {
    const isOwn = Array.isArray(children) && children.every((child: Child) => this.#handles.has(child));
    if (!isOwn) throw invalid("pass an array of the children that step.submit has returned; await each submit first");

    return new Map(children.map((child: Child) => [this.#handles.get(child)!.id, child]));
  }

  /** Returns the child whose end has decided a step. From now on, its result can be read. */
  winner({ name }: Step, byId: Map<bigint, Child>, end: ChildEnd | undefined): Child {
    const child = end && byId.get(end.entry.ref);
    if (!child) throw this.replay.misuse(`step "${name}" has stored a child that is not in its list now; ${GUARD_ADVICE}`);

    this.#handles.get(child)!.awaited = { end, step: name };
    return child;
  }

  /** The end that a Wait would count if it were stored now. */
  #endNow(id: bigint): ChildEnd | undefined {
    const { host, history } = this.replay;
    return host.hasSteps2 && !this.#valueRefused ? history.childEnds.current(id) : history.childEnds.first(id);
  }

  /** The end that a finished Wait counts. */
  #endFor({ value }: Entry, id: bigint): ChildEnd | undefined {
    const { childEnds } = this.replay.history;
    return value.length < 4 ? childEnds.first(id) : childEnds.latestAmong(id, Buffer.from(value).readUInt32LE());
  }

  /** A value keeps workers of version 0.4.0 away from the task, so it is stored only if it makes a difference. */
  async #storeWait({ name, kind }: Step, ref: bigint, deciding: bigint[], all: bigint[]): Promise<void> {
    const { replay } = this;
    const { childEnds, arrivals } = replay.history;
    const haveSucceeded = all.map((id) => this.#endNow(id)?.entry).every((end) => end?.state === Done && !end.code);
    const done = entryOf(kind, name, Done, { ref, attempt: haveSucceeded ? StepWait.AllSucceeded : StepWait.Unknown });
    if (deciding.every((id) => this.#endNow(id) === childEnds.first(id))) return replay.write(done);

    const entry = { ...done, value: encodeNumbers([arrivals]) };
    if (!(await replay.offer(entry, "UNSUPPORTED"))) this.#valueRefused = true;
  }

  async #resultOf({ id, definition, awaited }: Submitted): Promise<unknown> {
    const end = awaited?.end?.replacement ?? awaited?.end?.entry;
    if (!end) {
      const remedy = awaited ? `step "${awaited.step}" has waited for other children; ${GUARD_ADVICE}` : "pass it to wait or waitAny";
      throw this.replay.misuse(`no step has waited for child ${id}; ${remedy}`);
    }

    const failed = (error: HillockError): HillockError => replayed(blamed(error, "child_failed", String(id)));
    if (end.state !== Done) throw failed(remoteError(end.code, end.value, 0, { id: String(id), state: stateName(end.state) }));
    if (end.code) throw failed(errorOf(end.code, `child ${id} is done, but its result does not fit into the journal of its parent`));

    return this.replay.decode(end, definition.codec, (data) => decodeOutput(definition, data, "output"));
  }
}
