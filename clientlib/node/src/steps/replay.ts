// What all steps of one delivery share. Each returns its stored outcome if it has one, and otherwise does its work and stores the outcome.
// The kinds of steps are in runs.ts, waits.ts, inbox.ts, children.ts, rounds.ts and markers.ts.
//
// 1. A handler can catch only what every replay would raise again, and a refusal to begin the steps. Misuse and a journal that cannot be
//    read or written end the delivery directly.
// 2. An argument is checked when it is needed. So one that is computed from the time cannot fail the replay of a finished step.

import { AsyncLocalStorage } from "node:async_hooks";
import { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import { converted, type Payload } from "../definition.js";
import { codeNumber, errorOf, failureOf, HillockError, invalid, messageOf, type ErrorName } from "../errors.js";
import { enumName, ErrorCode, PayloadKind, StepFlag, StepKind, TaskState } from "../wire/index.js";
import { Cancellation, type Step } from "./cancellation.js";
import { checkName, entryOf, type Entry } from "./entries.js";
import { replayed, replayedErrors, StepFailed } from "./errors.js";
import { hasAttempts, type History } from "./history.js";
import type { StepHost } from "./host.js";
import { Journal } from "./journal.js";
import { Scheduler, Turn, type Unreached } from "./scheduler.js";
import { GUARD_ADVICE, UnreachedSteps, type Consequence } from "./unreached.js";

const { Cancelled, Failed, Scheduled } = TaskState;

/** Does a step, once the journal is read. */
export type Work<T = unknown> = (step: Step) => Promise<T>;

const insideStep = new AsyncLocalStorage<Replay>();
/** The errors that stand for the task's own cancellation, and their steps. That of a cancelled child is a failure instead. */
const cancellations = new WeakMap<object, Step>();
const kindName = (kind: number): string => (kind === StepKind.Child ? "submit" : enumName(StepKind, kind).toLowerCase());

function cancellationAt(step: Step): HillockError {
  const error = replayed(errorOf(ErrorCode.Cancelled, `the task was cancelled at step "${step.name}"`));
  cancellations.set(error, step);
  return error;
}

/** @internal */
export class Replay {
  readonly journal: Journal;
  readonly history: History;
  readonly scheduler: Scheduler;
  readonly cancellation: Cancellation;
  readonly unreached: UnreachedSteps;
  /** The steps that this delivery has reached. */
  readonly names = new Set<string>();
  /** The steps whose keys were returned before the journal was read, and so have no generation. */
  readonly earlyKeys = new Set<string>();
  /** The delivery is over, so nothing may be stored any more. */
  halted = false;
  hasCalledContinue = false;
  /** A version marker was true, and no Run or Child has been called since. */
  isAfterTrueMarker = false;
  /** The Run and Child steps that were called since the last failure was stored. */
  readonly #called: Step[] = [];
  /** The Runs that have started without an entry since the last compensation was listed. */
  readonly #unlisted: string[] = [];
  /** Each ends when its attempt is stored or given up. */
  readonly #attempts = new Set<Promise<void>>();
  /** A call of `alone` is in progress. */
  #isAlone = false;
  /** The flag that the entries of a step get, if any. */
  readonly #flags = new Map<string, number>();
  /** The attempts that have started, and whose outcome is not durable. */
  #unstoredAttempts = 0;
  #hasEndedAttempt = false;
  #loading: Promise<void> | undefined;
  /** The steps of earlier deliveries that this one may not have reached yet, the oldest last. */
  #expected: { name: string; began: number }[] | undefined;

  constructor(readonly host: StepHost) {
    this.journal = new Journal(host, () => this.scheduler.wakeAll());
    this.history = this.journal.history;
    this.cancellation = new Cancellation(this.history);
    this.unreached = new UnreachedSteps(this.history);
    this.scheduler = new Scheduler(host, {
      arrivals: () => this.history.arrivals,
      readOn: () => void this.readOn().catch(() => undefined),
      unreached: () => this.#unreachedWaits(),
      missesBranch: (before) => this.#missesBranch(before),
      missesStep: () => this.unreached.first !== undefined,
      handBacks: () => this.journal.delivery?.handBacks ?? 0,
      mayBeReordered: () => this.#mayBeReordered,
      beginGroup: () => this.unreached.beginGroup(),
      closing: () => this.#giveDueWarning(),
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

  /** Returns the error with which the task ends, if its handler has thrown this one. */
  errorOfTask(error: unknown): unknown {
    const isFromJournal = error instanceof StepFailed || replayedErrors.has(error as Error) || this.isCancellation(error);
    return (isFromJournal && this.cancellation.doubt()) || error;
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

  /** Call it before a failure or a release of the task is reported, once no step can start. */
  reportOrderlyEnd(): void {
    if (this.begun && this.#unstoredAttempts === 0) this.host.endsOrderly();
  }

  #giveDueWarning(): void {
    const names = this.unreached.takeDueWarning();
    if (names) this.host.warnOfUnreached(...names);
  }

  // What the scheduler needs to know

  /** The journal does not say which children a Wait or Race needs, so the end of any child counts. */
  #unreachedWaits(): Unreached {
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

    step.isUnannounced = !this.scheduler.isActiveTurn;
    this.scheduler.noteStep(name, () => this.#mayGoOn(step));
    return this.scheduler.track(async () => {
      const work = this.#begin(step, prepare);
      step.followsFailure = this.cancellation.gotFailure;
      try {
        await this.load();
        const stored = this.history.steps.get(name)?.kind ?? kind;
        if (stored !== kind) throw this.misuse(`step "${name}" was a ${kindName(stored)} and is now a ${kindName(kind)}; ${GUARD_ADVICE}`);

        step.mayBeCutOff = this.cancellation.mayBeCutOff(step);
        step.keepsCutOff = hasAttempts(kind) && !this.#hasEndedAttempt && this.journal.delivery?.cutOffForMarkers === true;
        return await work(step);
      } catch (error) {
        return await this.raise(error, name);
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
    this.#noteMark(step);
    if (hasAttempts(kind)) {
      this.#called.push(step);
      [step.followsMarker, this.isAfterTrueMarker] = [this.isAfterTrueMarker, false];
    }
    return this.checked(`step "${name}"`, prepare);
  }

  #noteMark({ name, compensates, isUncancellable }: Step): void {
    if (compensates && this.host.storesMarks) this.#flags.set(name, StepFlag.Compensation);
    if (isUncancellable) this.#flags.set(name, StepFlag.Uncancellable);
  }

  /** Reads the entries of earlier deliveries, if that has not happened yet. */
  async load(): Promise<void> {
    this.checkOpen();
    await (this.#loading ??= this.journal.load().then(() => {
      this.unreached.load(this.journal.delivery?.passStep ?? "", this.journal.notedStep);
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
    this.#noteMark(step); // a further round of a Receive has not passed `#begin`

    // The timeout around a held step can pass before the handler has come to rest, such as while the journal is being read.
    if (step.isUnannounced && this.history.compensations.has(name)) this.scheduler.doubtHeldSteps();
    if (this.unreached.reach(name)) this.scheduler.noteReached();

    let givesWay = !hasAttempts(kind) && this.history.steps.has(name);
    let entry;
    while (!(entry = this.history.steps.get(name)?.outcome)) {
      this.checkOpen();
      const isCancelled = (): boolean => kind !== StepKind.Close && !this.#owesAttempt(step) && this.cancellation.ends(step);
      const wouldStart = this.#wouldStart(step);
      const consequence = wouldStart ? this.unreached.consequenceFor(step) : undefined;
      if (step.isUncancellable && !this.host.hasSteps4) {
        throw this.misuse(`this broker is too old for the uncancellable step "${name}"; upgrade it to version 0.7.0 or later`);
      }

      if (this.host.isDryRun) await this.endDryRun();
      else if (this.#isAlone) await this.scheduler.defer();
      else if (this.#waitsForMarker(name)) await this.#awaitMarker(step);
      else if (isCancelled()) await this.write(entryOf(kind, name, Cancelled, { code: ErrorCode.Cancelled }));
      else if (consequence) await this.#awaitUnreached(step, consequence);
      else if (givesWay && this.unreached.hasCompensation) givesWay = await this.#giveWay();
      else {
        if (wouldStart) this.unreached.noteStart(step);
        await advance();
      }
    }

    if (entry.state === Cancelled) throw cancellationAt(step);
    if (entry.state !== Failed) return entry;

    const { message, details } = failureOf(entry.value);
    throw Object.assign(new StepFailed(name, enumName(ErrorCode, entry.code) as ErrorName, message, entry.attempt), details);
  }

  /** A new step neither starts nor is cancelled while the journal looks like that of newer code. */
  #waitsForMarker(name: string): boolean {
    return !this.history.steps.has(name) && this.unreached.isOfNewerCode;
  }

  /** Gives the other branches the time to ask for the marker. */
  async #awaitMarker(step: Step): Promise<void> {
    this.cancellation.ends(step); // decided now, because other branches get their cancellations meanwhile

    const isMyTurn = await this.scheduler.holdBack({ turn: Turn.HandBack, position: Infinity, owesAttempt: true });
    if (!isMyTurn || this.scheduler.closed || !this.unreached.isOfNewerCode) return;

    if (this.#mayBeReordered && !this.host.stopping) this.unreached.fitsMarkers = true;
    else this.scheduler.handBack(...this.unreached.newerCode);
  }

  get #mayBeReordered(): boolean {
    return this.unreached.mayBeReordered(this.scheduler.hasOverlap);
  }

  /** False for a step that only goes on waiting. */
  #wouldStart({ name, kind }: Step): boolean {
    const stored = this.history.steps.get(name);
    return !stored || (hasAttempts(kind) && stored.deadline <= this.host.now());
  }

  /**
   * An open wait lets the other branches reach their compensations first, because its own branch might take a lock that they need.
   * Resolves to false once they are at rest.
   */
  async #giveWay(): Promise<boolean> {
    return !(await this.scheduler.holdBack({ turn: Turn.OpenWait, position: Infinity }));
  }

  /** Gives the other branches the time to reach the stored steps that must precede this one. */
  async #awaitUnreached(step: Step, consequence: Consequence): Promise<void> {
    const { host, scheduler, unreached } = this;
    const owesAttempt = step.mayBeCutOff || step.keepsCutOff;
    if (host.stopping && !owesAttempt) return scheduler.defer();

    const turn = consequence === "stop" ? Turn.Stop : Turn.Warning;
    const passing = unreached.passesCompensation(step) || step.mayBeAbandoned ? step : undefined;
    const isMyTurn = await scheduler.holdBack({ turn, position: Infinity, owesAttempt, passing });
    if (!isMyTurn) return;

    // A handler that had given the step up would have ended by now, unless its compensation is still waiting.
    if (step.mayBeAbandoned && !unreached.passesCompensation(step)) {
      const waiting = this.history.openMarkedStep;
      if (waiting !== undefined) throw this.abort(unreached.stopBeside(step, waiting));
      step.mayBeAbandoned = false;
    }
    if (unreached.consequenceFor(step) !== consequence) return;

    if (consequence === "stop") throw this.abort(unreached.stopBefore(step));
    host.warnOfUnreached(unreached.takeWarning(step), step.name);
  }

  /** A branch has come to the end of a saved journal. The delivery ends once the others have had the time to reach their steps. */
  async endDryRun(): Promise<void> {
    const isMyTurn = await this.scheduler.holdBack({ turn: Turn.Stop, position: Infinity });
    if (isMyTurn && !this.scheduler.closed) this.scheduler.handOver();
  }

  #owesAttempt({ name, mayBeCutOff = false }: Step): boolean {
    return mayBeCutOff && (this.history.steps.get(name)?.deadline ?? 0) <= this.host.now();
  }

  /** Passes an error on to the program, when the other branches have had their turn. `name` is the step whose outcome has caused it. */
  async raise(error: unknown, name?: string): Promise<never> {
    if (this.isInsideStep) throw error; // it belongs to that step's attempt, which the errors of other steps may be waiting for

    const cancelled = cancellations.get(error as object);
    while (this.isFrozen && !this.scheduler.closed) await this.scheduler.defer();
    if (this.history.cancelling && !this.scheduler.closed) {
      const turn = cancelled ? Turn.Cancellation : Turn.Failure;
      await this.scheduler.holdBack({ turn, position: this.history.steps.get(name ?? "")?.ended ?? 0 });
    }

    if (cancelled) this.cancellation.noteCancellation(cancelled);
    else this.cancellation.gotFailure = true;
    throw error;
  }

  /** Starts the next attempt of a Run or Child, or does what must come before it. */
  attempt(step: Step, start: () => Promise<void>): Promise<unknown> {
    const { name, kind } = step;
    const isNew = !this.history.steps.has(name);

    // Older code must find the step behind a marker, also after a hand-over.
    const completesMarker = isNew && step.followsMarker === true && this.host.hasSteps4 === true;

    // After a hand-over, the broker would no longer report the cut-off.
    if (this.host.stopping && !step.mayBeCutOff && !step.keepsCutOff && !completesMarker) return this.scheduler.defer();

    // A compensation must be in the journal even if the worker dies during its first attempt.
    // A cluster must refuse an uncancellable step before it has its effect.
    if (isNew && this.#flags.get(name) === StepFlag.Compensation) this.#listRunning();
    const isListed = (isNew && this.#flags.has(name)) || this.history.followsFailure(name);
    if (isListed) return this.write(entryOf(kind, name, Scheduled));
    if (completesMarker) {
      step.followsMarker = false;
      return this.orAbort(this.journal.noteStart(name));
    }
    if (this.journal.isStale) return this.readOn();

    // Once this attempt has ended, the Cancel would end the step that was cut off in a slower branch.
    if (step.mayBeCutOff && this.history.cancelling && !step.hasLetOthersCatchUp) {
      step.hasLetOthersCatchUp = true;
      return this.scheduler.holdBack({ turn: Turn.CutOffAttempt, position: Infinity, owesAttempt: true });
    }

    step.mayBeCutOff = step.keepsCutOff = false;
    if (kind === StepKind.Run && !this.history.steps.has(name)) this.#unlisted.push(name);

    this.#unstoredAttempts++;
    const attempt = start();
    const forget = (): void => {
      this.#attempts.delete(attempt);
      this.#hasEndedAttempt = true;
      this.cancellation.attemptEnded();
    };
    this.#attempts.add(attempt);
    attempt.then(() => {
      this.#unstoredAttempts--;
      forget();
    }, forget);
    return attempt;
  }

  /** Calls the function of a step. */
  call<T>(fn: () => T): T {
    return insideStep.run(this, fn);
  }

  get isInsideStep(): boolean {
    return insideStep.getStore() === this;
  }

  /** True while no error is returned, and no step gets a new entry except from an attempt that is running. */
  get isFrozen(): boolean {
    return this.#isAlone;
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

    const written = this.journal.write(this.#withMark(entry), began);
    this.unreached.noteOutcome(entry.name);
    return this.orAbort(written);
  }

  /** Like `write`, but it resolves to false if the broker refuses the entry with the code `refusal`. */
  offer(entry: Entry, refusal: ErrorName | undefined): Promise<boolean> {
    return this.orAbort(this.journal.offer(this.#withMark(entry), refusal));
  }

  #withMark(entry: Entry): Entry {
    const flags = this.#flags.get(entry.name);
    return flags ? { ...entry, flags } : entry;
  }

  /** Gives each parallel step an entry before the failure, so that a redrive does not take it for a compensation. */
  #listOthers(failed: string): void {
    for (const step of this.#called.splice(0)) {
      const { name, kind } = step;
      if (name === failed || this.history.steps.has(name)) continue;

      // With an entry, the next replay would not take it for new.
      const isHeld = this.unreached.consequenceFor(step) !== undefined || this.#waitsForMarker(name);
      if (isHeld) this.#called.push(step);
      else this.#list(kind, name);
    }
  }

  /** The Runs in progress go before a compensation. With a later entry, they would seem to have started after it. */
  #listRunning(): void {
    for (const name of this.#unlisted.splice(0)) if (!this.history.steps.has(name)) this.#list(StepKind.Run, name);
  }

  #list(kind: number, name: string): void {
    this.orAbort(this.journal.write(this.#withMark(entryOf(kind, name, Scheduled)))).catch(() => undefined);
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

  async decode(entry: Entry, codec: Codec, decode: (data: Uint8Array) => unknown): Promise<unknown> {
    const { payload: kind, value: bytes } = entry;
    const content = kind === PayloadKind.Inline ? bytes : await this.orAbort(this.host.fetch({ kind, bytes }, codec));
    try {
      return content instanceof BlobRef ? content : await decode(content);
    } catch (error) {
      if (this.host.isDryRun && entry.kind !== StepKind.Message) throw this.abort(error); // a bad message was bad for the old code too
      throw error instanceof HillockError ? replayed(error) : error;
    }
  }

  // Errors that end the delivery

  checkOpen(): void {
    if (this.scheduler.closed) throw errorOf(ErrorCode.Closed, "the delivery has ended");
  }

  abort<E>(error: E): E {
    if (!this.scheduler.closed) {
      this.#giveDueWarning();
      this.host.abort(error);
    }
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
