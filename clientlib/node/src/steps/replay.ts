// What all steps of one delivery share. Each returns its stored outcome if it has one, and otherwise does its work and stores the outcome.
// The kinds of steps are in runs.ts, waits.ts, children.ts and rounds.ts.
//
// 1. A handler can catch only what every replay would raise again, and a refusal to begin the steps. Misuse and a journal that cannot be
//    read or written end the delivery directly.
// 2. An argument is checked when it is needed. So one that is computed from the time cannot fail the replay of a finished step.

import { AsyncLocalStorage } from "node:async_hooks";
import { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import { converted, type Payload } from "../definition.js";
import { codeNumber, errorOf, failureOf, HillockError, invalid, messageOf, type ErrorName } from "../errors.js";
import { enumName, ErrorCode, PayloadKind, StepKind, TaskState } from "../wire/index.js";
import { Cancellation, type Step } from "./cancellation.js";
import { checkName, entryOf, type Entry } from "./entries.js";
import { replayed, StepFailed } from "./errors.js";
import type { History } from "./history.js";
import type { StepHost } from "./host.js";
import { Journal } from "./journal.js";
import { Scheduler, Turn, type Unreached } from "./scheduler.js";

const { Cancelled, Failed, Scheduled } = TaskState;

/** Does a step, once the journal is read. */
export type Work<T = unknown> = (step: Step) => Promise<T>;

const insideStep = new AsyncLocalStorage<Replay>();
/** The errors that stand for the task's own cancellation. That of a cancelled child has the same code, but is a failure. */
const cancellations = new WeakSet<object>();
const kindName = (kind: number): string => (kind === StepKind.Child ? "submit" : enumName(StepKind, kind).toLowerCase());

function cancellationAt(where: string): HillockError {
  const error = replayed(errorOf(ErrorCode.Cancelled, `the task was cancelled at ${where}`));
  cancellations.add(error);
  return error;
}

/** @internal */
export class Replay {
  readonly journal: Journal;
  readonly history: History;
  readonly scheduler: Scheduler;
  readonly cancellation: Cancellation;
  /** The steps that this delivery has reached. */
  readonly names = new Set<string>();
  /** The steps whose keys were returned before the journal was read, and so have no generation. */
  readonly earlyKeys = new Set<string>();
  /** The delivery is over, so nothing may be stored any more. */
  halted = false;
  hasCalledContinue = false;
  /** The Run and Child steps that were called since the last failure was stored. */
  readonly #called: Step[] = [];
  /** Each ends when its attempt is stored or given up. */
  readonly #attempts = new Set<Promise<void>>();
  /** A call of `alone` is in progress. */
  #isAlone = false;
  /** The task is being handed over, because only a replay can give each branch its cancellation. */
  #restarts = false;
  #knowsCancel = false;
  #loading: Promise<void> | undefined;
  /** The steps of earlier deliveries that this one may not have reached yet, the oldest last. */
  #expected: { name: string; began: number }[] | undefined;

  constructor(readonly host: StepHost) {
    this.journal = new Journal(host, () => this.#arrived());
    this.history = this.journal.history;
    this.cancellation = new Cancellation(this.history);
    this.scheduler = new Scheduler(host, {
      arrivals: () => this.history.arrivals,
      readOn: () => void this.readOn().catch(() => undefined),
      unreached: () => this.#unreached(),
      missesBranch: (before) => this.#missesBranch(before),
    });
  }

  get begun(): boolean {
    return this.journal.loaded;
  }

  /** True if a step is in progress that does not just wait. */
  get busy(): boolean {
    return this.scheduler.busy > 0;
  }

  isCancellation(error: unknown): boolean {
    return this.history.cancelled && error instanceof HillockError && error.code === "CANCELLED";
  }

  /** The delivery is over, so nothing is run, stored or settled from now on. */
  halt(): void {
    this.halted = true;
    this.scheduler.close();
  }

  /** No further step begins. The promise resolves when those that are running have stored their outcomes. */
  handlerEnded(): Promise<void> {
    return this.scheduler.handlerEnded();
  }

  // What the scheduler needs to know

  #arrived(): void {
    const isNewCancel = this.history.cancelling && !this.#knowsCancel;
    this.#knowsCancel = this.history.cancelling;
    if (isNewCancel && this.cancellation.needsReplay) this.#restarts = true;

    this.scheduler.wakeAll();
  }

  /** The journal does not say which children a Wait or Race needs, so the end of any child counts. */
  #unreached(): Unreached {
    const found: Unreached = { waits: [], overdue: false };
    for (const [name, step] of this.history.steps) {
      if (step.outcome || this.names.has(name)) continue;

      const { kind, topics } = step;
      const isDue = step.deadline <= this.host.now();
      const children = Number(kind === StepKind.Wait || kind === StepKind.Race);
      found.overdue ||= this.#mayGoOn({ name, kind, compensates: false });
      if (topics || !isDue) found.waits.push({ kind, name, topics, deadline: isDue ? Infinity : step.deadline, children });
    }
    return found;
  }

  /** True if the step might do more than wait. */
  #mayGoOn(step: Step): boolean {
    const { history } = this;
    const state = history.steps.get(step.name);
    if (!state || state.outcome || state.deadline <= this.host.now() || this.cancellation.wouldEnd(step)) return true;

    const mayHaveChildren = state.kind === StepKind.Wait || state.kind === StepKind.Race;
    const hasMessage = state.topics?.some((topic) => history.nextMessage(topic) !== undefined) ?? false;
    return hasMessage || (mayHaveChildren && !history.childEnds.isEmpty);
  }

  /** A step that began before an error cannot depend on it. So if this delivery has not reached such a step, a branch is late. */
  #missesBranch(before: number): boolean {
    const expected = (this.#expected ??= [...this.history.steps].map(([name, { began }]) => ({ name, began })).reverse());
    while (expected.length > 0 && this.names.has(expected.at(-1)!.name)) expected.pop();
    return (expected.at(-1)?.began ?? Infinity) < before;
  }

  // The course of a step

  /** `prepare` copies the arguments, and checks those that a stored outcome needs too. */
  step<T>(step: Step, prepare: () => Work<T>): Promise<T> {
    const { name, kind } = step;
    if (this.isInsideStep) return this.refuseNested(`step "${name}"`);

    this.scheduler.noteStep(name, () => this.#mayGoOn(step));
    return this.scheduler.track(async () => {
      const work = this.#begin(step, prepare);
      let succeeded = false;
      this.cancellation.stepBegins();
      try {
        await this.load();
        const stored = this.history.steps.get(name)?.kind ?? kind;
        if (stored !== kind) throw this.misuse(`step "${name}" was a ${kindName(stored)} and is now a ${kindName(kind)}; rename it`);

        step.mayBeCutOff = this.cancellation.mayBeCutOff(step);
        const value = await work(step);
        succeeded = true;
        return value;
      } catch (error) {
        return await this.raise(error, name);
      } finally {
        this.cancellation.stepEnds(step, succeeded);
      }
    });
  }

  #begin<T>(step: Step, prepare: () => Work<T>): Work<T> {
    const { name, kind } = step;
    try {
      checkName("the name of a step", name);
    } catch (error) {
      throw this.abort(error);
    }
    if (this.names.has(name)) throw this.misuse(`step "${name}" is used twice; in a loop, add the index to the name`);

    this.names.add(name);
    if (kind === StepKind.Run || kind === StepKind.Child) this.#called.push(step);
    return this.checked(`step "${name}"`, prepare);
  }

  /** Reads the entries of earlier deliveries, if that has not happened yet. */
  async load(): Promise<void> {
    this.checkOpen();
    await (this.#loading ??= this.journal.load().then(() => {
      this.#knowsCancel = this.history.cancelling;
      if (this.journal.cutOff) this.cancellation.noteCutOff();

      const stale = [...this.earlyKeys].find((name) => this.history.generationOf(name) > 0);
      if (stale !== undefined) throw this.earlyKeyMisuse(stale);
    }));
    this.checkOpen();
  }

  readOn(): Promise<void> {
    return this.orAbort(this.journal.refresh());
  }

  /** Calls `advance` until the step has an outcome. Returns the outcome, or throws it if it is a failure or a cancellation. */
  async outcome(step: Step, advance: () => Promise<unknown>): Promise<Entry> {
    const { name, kind } = step;
    let entry;
    while (!(entry = this.history.steps.get(name)?.outcome)) {
      this.checkOpen();
      const owesAttempt = this.#owesAttempt(step);
      if (this.#isAlone || (this.#restarts && !owesAttempt)) await this.scheduler.defer();
      else if (kind === StepKind.Close || owesAttempt || !this.cancellation.ends(step)) await advance();
      else await this.write(entryOf(kind, name, Cancelled, { code: ErrorCode.Cancelled }));
    }

    this.cancellation.noteOutcome(step);
    if (entry.state === Cancelled) throw cancellationAt(`step "${name}"`);
    if (entry.state !== Failed) return entry;

    const { message, details } = failureOf(entry.value);
    throw Object.assign(new StepFailed(name, enumName(ErrorCode, entry.code) as ErrorName, message, entry.attempt), details);
  }

  #owesAttempt({ name, mayBeCutOff = false }: Step): boolean {
    return mayBeCutOff && (this.history.steps.get(name)?.deadline ?? 0) <= this.host.now();
  }

  /** Passes an error on to the program, when the other branches have had their turn. `name` is the step whose outcome has caused it. */
  async raise(error: unknown, name?: string): Promise<never> {
    if (this.isInsideStep) throw error; // it belongs to that step's attempt, which the errors of other steps may be waiting for

    const isCancellation = cancellations.has(error as object);
    while (this.isFrozen && !this.scheduler.closed) await this.scheduler.defer();
    if (this.history.cancelling && !this.scheduler.closed) {
      const turn = isCancellation ? Turn.Cancellation : Turn.Failure;
      await this.scheduler.holdBack({ turn, position: this.history.steps.get(name ?? "")?.ended ?? 0 });
    }

    this.cancellation.noteError(isCancellation, name);
    throw error;
  }

  /** Starts the next attempt of a Run or Child, or does what must come before it. */
  attempt(step: Step, start: () => Promise<void>): Promise<void> {
    const { name, kind } = step;
    // After a hand-over, the broker would no longer report the cut-off.
    if (this.host.stopping && !step.mayBeCutOff) return this.scheduler.defer();
    if (this.history.followsFailure(name)) return this.write(entryOf(kind, name, Scheduled));
    if (this.journal.isStale) return this.readOn();

    // Once this attempt has ended, the Cancel would end the step that was cut off in a slower branch.
    if (step.mayBeCutOff && this.history.cancelling && !step.hasLetOthersCatchUp) {
      step.hasLetOthersCatchUp = true;
      return this.scheduler.holdBack({ turn: Turn.CutOffAttempt, position: Infinity });
    }

    step.mayBeCutOff = false;
    const attempt = start();
    const forget = (): void => {
      this.#attempts.delete(attempt);
      this.cancellation.attemptEnded();
    };
    this.#attempts.add(attempt);
    attempt.then(forget, forget);
    return attempt;
  }

  /** Calls the function of a step. */
  call<T>(fn: () => T): T {
    return insideStep.run(this, fn);
  }

  get isInsideStep(): boolean {
    return insideStep.getStore() === this;
  }

  /** True while no error is returned, and no step gets a new entry except from an attempt that is running or owed. */
  get isFrozen(): boolean {
    return this.#isAlone || this.#restarts;
  }

  /** Stops all other steps. Once their running attempts are stored, it calls `action`, and then lets them go on. */
  async alone(action: () => Promise<void>): Promise<void> {
    this.#isAlone = true;
    try {
      await Promise.allSettled(this.#attempts);
      await this.journal.flushed();
      await action();
    } finally {
      this.#isAlone = false;
      this.scheduler.wakeAll();
    }
  }

  // Entries and values

  write(entry: Entry, began?: number): Promise<void> {
    if (this.halted) this.checkOpen();
    if (entry.state === Failed || entry.state === Cancelled) this.#listOthers(entry.name);
    return this.orAbort(this.journal.write(entry, began));
  }

  /** Gives each parallel step an entry before the failure, so that a redrive does not take it for a compensation. */
  #listOthers(failed: string): void {
    for (const { name, kind } of this.#called.splice(0)) {
      if (name === failed || this.history.steps.has(name)) continue;
      this.orAbort(this.journal.write(entryOf(kind, name, Scheduled))).catch(() => undefined);
    }
  }

  /** Stores a large value as a blob. `what` names the value in an error. */
  pack(what: string, content: Uint8Array | BlobRef): Payload | Promise<Payload> {
    const packed = content instanceof BlobRef ? { kind: PayloadKind.Blob, bytes: content.toBytes() } : this.host.pack(content);
    if (!(packed instanceof Promise)) return packed;

    return packed.catch((error: unknown) => {
      const code = error instanceof HillockError ? codeNumber(error) : ErrorCode.Internal;
      throw this.abort(errorOf(code, `${what} cannot be stored: ${messageOf(error)}`));
    });
  }

  async decode({ payload: kind, value: bytes }: Entry, codec: Codec, decode: (data: Uint8Array) => unknown): Promise<unknown> {
    const content = kind === PayloadKind.Inline ? bytes : await this.orAbort(this.host.fetch({ kind, bytes }, codec));
    try {
      return content instanceof BlobRef ? content : await decode(content);
    } catch (error) {
      throw error instanceof HillockError ? replayed(error) : error;
    }
  }

  // Errors that end the delivery

  checkOpen(): void {
    if (this.scheduler.closed) throw errorOf(ErrorCode.Closed, "the delivery has ended");
  }

  abort<E>(error: E): E {
    if (!this.scheduler.closed) this.host.abort(error);
    this.halt();
    return error;
  }

  orAbort<T>(pending: Promise<T>): Promise<T> {
    return pending.catch((error: unknown) => {
      throw this.abort(error);
    });
  }

  misuse(text: string): HillockError {
    return this.abort(invalid(text));
  }

  /** Returns the result of `check`, which throws if an argument is invalid. */
  checked<T>(what: string, check: () => T): T {
    try {
      return converted(what, check);
    } catch (error) {
      throw this.abort(error);
    }
  }

  /** This rejects, because the outer step could not end otherwise. */
  refuseNested(what: string): Promise<never> {
    const refusal = Promise.reject(this.misuse(`${what} is inside the function of another step; steps cannot be nested`));
    refusal.catch(() => undefined);
    return refusal;
  }

  requireSteps2(method: string): void {
    if (!this.host.hasSteps2) throw this.misuse(`this broker is too old for step.${method}; upgrade it to version 0.5.0 or later`);
  }

  earlyKeyMisuse(name: string): HillockError {
    return this.misuse(`step.key("${name}") was called before the first step, but a key changes with each round and after a reset; ` +
      "await step.carried() first");
  }
}
