// The steps of one delivery. Each returns its stored outcome if it has one, and otherwise does its work and stores the outcome.
//
// A handler can catch only what every replay would raise again, and a refusal to begin the steps. Misuse and a journal that cannot be
// read or written end the delivery directly.

import { AsyncLocalStorage } from "node:async_hooks";
import { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import { converted, decodeOutput, definitionOf, type AnyDefinition, type Payload } from "../definition.js";
import { codeNumber, errorOf, HillockError, invalid, isTemporary, messageOf, remoteError, RetryLater, type ErrorName } from "../errors.js";
import { checkOptions, integer, milliseconds, TASK_OPTIONS, withDefaults, type TaskOptions } from "../options.js";
import { stateName } from "../results.js";
import { performance } from "../timing.js";
import { enumName, ErrorCode, PayloadKind, StepKind, TaskState } from "../wire/index.js";
import { classify, clip, RETRIED } from "../worker/failure.js";
import { checkName, codecOf, entryOf, NO_DEADLINE, type Entry } from "./entries.js";
import { replayed, StepFailed } from "./errors.js";
import type { StepState } from "./history.js";
import { Journal, type JournalStore } from "./journal.js";
import { Scheduler, type SchedulerHost, type Unreached } from "./scheduler.js";
import type { Child, ReceiveOptions, RunOptions, Steps } from "./types.js";

const { Cancelled, Done, Expired, Failed, Scheduled } = TaskState;
const BACKOFF_MIN = 1000;
const BACKOFF_MAX = 300_000;
const NOT_FOR_CHILDREN = ["key", "parent", "unique", "debounce", "latest"] as const;

/** The broker, or the test kit. */
export interface StepHost extends JournalStore, SchedulerHost {
  /** Stores a large value as a blob. */
  pack(data: Uint8Array): Payload | Promise<Payload>;
  /** Returns the content of a blob, or its reference if the codec wants that. */
  fetch(payload: Payload, codec: Codec): Promise<Uint8Array | BlobRef>;
  /** Submits a task whose parent is this one. */
  submit(definition: AnyDefinition, input: unknown, options: TaskOptions<never>): Promise<bigint>;
  attemptFailed(text: string, error: unknown): void;
  /** Ends the delivery with this error. */
  abort(error: unknown): void;
}

/** How a step without an outcome gets one. */
interface Waiting {
  /** Returns the `ref` of the outcome, once the step is done. */
  ready: () => bigint | undefined;
  /** The milliseconds to wait, counted from the first run. */
  timeout?: number;
  topic?: string;
  children?: () => number;
}

const insideStep = new AsyncLocalStorage<Replay>();
const kindName = (kind: number): string => (kind === StepKind.Child ? "submit" : enumName(StepKind, kind).toLowerCase());

/** @internal */
export class Replay {
  readonly #journal: Journal;
  readonly #scheduler: Scheduler;
  readonly #names = new Set<string>();
  /** The Run and Child steps that were called since the last failure was stored. */
  readonly #called: { name: string; kind: number }[] = [];
  /** Each ends when its attempt is stored or given up. */
  readonly #attempts = new Set<Promise<void>>();
  /** The handles that `submit` has returned. `awaited` is set when a wait has seen the child's end. */
  readonly #children = new Map<Child, { id: bigint; definition: AnyDefinition; awaited: boolean }>();
  /** Nothing may be stored any more. */
  #halted = false;

  /** What the handler sees. Its functions can be destructured. */
  readonly api = {
    run: (name: string, fn: () => unknown, options: RunOptions = {}) => this.#step(name, StepKind.Run, () => this.#run(name, fn, options)),
    key: (name: string) => this.#key(name),
    hold: (work: PromiseLike<unknown>) => this.#scheduler.hold(work),
    sleep: (name: string, time: number | Date) => this.#step(name, StepKind.Sleep, () => this.#sleep(name, time)),
    receive: (name: string, options: ReceiveOptions = {}) => this.#step(name, StepKind.Receive, () => this.#receive(name, options)),
    submit: (name: string, task: AnyDefinition | string, input: unknown, options: TaskOptions<never> = {}) =>
      this.#step(name, StepKind.Child, () => this.#submit(name, definitionOf(task), input, options)),
    wait: (name: string, children: readonly Child[]) => this.#step(name, StepKind.Wait, () => this.#waitForAll(name, children)),
    waitAny: (name: string, children: readonly Child[]) => this.#step(name, StepKind.Wait, () => this.#waitForAny(name, children)),
  } as Steps;

  constructor(private readonly host: StepHost) {
    this.#journal = new Journal(host, () => this.#scheduler.wakeAll());
    const readOn = (): void => void this.#orAbort(this.#journal.refresh()).catch(() => undefined);
    this.#scheduler = new Scheduler(host, () => this.#journal.history.arrivals, readOn, () => this.#unreached());
  }

  get begun(): boolean {
    return this.#journal.loaded;
  }

  /** True if a step is in progress that does not just wait. */
  get busy(): boolean {
    return this.#scheduler.busy > 0;
  }

  isCancellation(error: unknown): boolean {
    return this.#journal.history.cancelled && error instanceof HillockError && error.code === "CANCELLED";
  }

  /** The delivery is over, so nothing is run, stored or settled from now on. */
  halt(): void {
    this.#halted = true;
    this.#scheduler.close();
  }

  /** No further step begins. The promise resolves when those that are running have stored their outcomes. */
  handlerEnded(): Promise<void> {
    return this.#scheduler.handlerEnded();
  }

  /** The journal does not say which children a Wait needs, so the end of any child counts. */
  #unreached(): Unreached {
    const found: Unreached = { waits: [], overdue: false };
    for (const [name, step] of this.#journal.history.steps) {
      if (step.outcome || this.#names.has(name)) continue;
      const { kind, topic } = step;
      const isDue = step.deadline <= this.host.now();
      found.overdue ||= this.#mayGoOn(name, step);
      const deadline = isDue ? Infinity : step.deadline;
      if (topic || !isDue) found.waits.push({ kind, name: topic ?? name, deadline, children: Number(kind === StepKind.Wait) });
    }
    return found;
  }

  /** True if the step might do more than wait. */
  #mayGoOn(name: string, step: StepState | undefined): boolean {
    const { history } = this.#journal;
    if (!step || step.outcome || step.deadline <= this.host.now() || history.mustCancel(name)) return true;
    return step.topic ? history.nextMessage(step.topic) !== undefined : step.kind === StepKind.Wait && history.childEnds.size > 0;
  }

  // What all steps share

  /** `prepare` checks the arguments, and returns the function that does the step. */
  #step(name: string, kind: number, prepare: () => () => Promise<unknown>): Promise<unknown> {
    if (insideStep.getStore() === this) { // this rejects, because the outer step could not end otherwise
      const refusal = Promise.reject(this.#abort(invalid(`step "${name}" is inside the function of another step; steps cannot be nested`)));
      refusal.catch(() => undefined);
      return refusal;
    }
    this.#scheduler.noteStep(name, () => this.#mayGoOn(name, this.#journal.history.steps.get(name)));
    return this.#scheduler.track(async () => {
      let work;
      try {
        checkName("the name of a step", name);
        if (this.#names.has(name)) throw invalid(`step "${name}" is used twice; in a loop, add the index to the name`);
        this.#names.add(name);
        if (kind === StepKind.Run || kind === StepKind.Child) this.#called.push({ name, kind });
        work = converted(`step "${name}"`, prepare);
      } catch (error) {
        throw this.#abort(error);
      }
      if (!this.#scheduler.closed) await this.#journal.load();
      this.#checkOpen();
      const stored = this.#journal.history.steps.get(name)?.kind ?? kind;
      if (stored !== kind) throw this.#abort(invalid(`step "${name}" was a ${kindName(stored)} and is now a ${kindName(kind)}; rename it`));
      return await work();
    });
  }

  #checkOpen(): void {
    if (this.#scheduler.closed) throw errorOf(ErrorCode.Closed, "the delivery has ended");
  }

  #abort<E>(error: E): E {
    if (!this.#scheduler.closed) this.host.abort(error);
    this.halt();
    return error;
  }

  #orAbort<T>(pending: Promise<T>): Promise<T> {
    return pending.catch((error: unknown) => {
      throw this.#abort(error);
    });
  }

  #key(name: string): string {
    checkName("the name of a step", name);
    return `${this.host.keyPrefix}-${name}`;
  }

  async #write(entry: Entry, began?: number): Promise<void> {
    if (this.#halted) this.#checkOpen();
    if (entry.state === Failed || entry.state === Cancelled) this.#listOthers(entry.name);
    const written = this.#journal.write(entry, began);
    if (entry.state === Cancelled) this.#scheduler.wakeAll();
    try {
      await written;
    } catch (error) {
      throw this.#abort(error);
    }
  }

  /** Gives each parallel step an entry before the failure, so that a redrive does not take it for a compensation. */
  #listOthers(failed: string): void {
    for (const { name, kind } of this.#called.splice(0)) {
      if (name === failed || this.#journal.history.steps.has(name)) continue;
      this.#orAbort(this.#journal.write(entryOf(kind, name, Scheduled))).catch(() => undefined);
    }
  }

  /** Calls `advance` until the step has an outcome. Returns the outcome, or throws it if it is a failure or a cancellation. */
  async #outcome(name: string, kind: number, advance: () => Promise<unknown>): Promise<Entry> {
    const { history } = this.#journal;
    let entry;
    while (!(entry = history.steps.get(name)?.outcome?.entry)) {
      this.#checkOpen();
      await (history.mustCancel(name) ? this.#write(entryOf(kind, name, Cancelled, { code: ErrorCode.Cancelled })) : advance());
    }
    if (entry.state === Cancelled) {
      await Promise.allSettled(this.#attempts); // a compensation must not overtake them
      throw replayed(errorOf(ErrorCode.Cancelled, `the task was cancelled at step "${name}"`));
    }
    if (entry.state !== Failed) return entry;
    throw new StepFailed(name, enumName(ErrorCode, entry.code) as ErrorName, Buffer.from(entry.value).toString(), entry.attempt);
  }

  async #decode({ payload: kind, value: bytes }: Entry, codec: Codec, decode: (data: Uint8Array) => unknown): Promise<unknown> {
    const content = kind === PayloadKind.Inline ? bytes : await this.#orAbort(this.host.fetch({ kind, bytes }, codec));
    try {
      return content instanceof BlobRef ? content : await decode(content);
    } catch (error) {
      throw error instanceof HillockError ? replayed(error) : error;
    }
  }

  #waitFor(name: string, kind: number, { ready, timeout = Infinity, topic, children }: Waiting): Promise<Entry> {
    const { history } = this.#journal;
    const value = Buffer.from(topic ?? "");
    const write = (state: number, ref: bigint): Promise<void> => this.#write(entryOf(kind, name, state, { ref, value }));
    let readAfterDeadline = false;
    return this.#outcome(name, kind, () => {
      const ref = ready();
      if (ref !== undefined) return write(Done, ref);
      const deadline = history.steps.get(name)?.deadline;
      if (deadline === undefined && timeout > 0) return write(Scheduled, timeout === Infinity ? NO_DEADLINE : BigInt(timeout));
      if (deadline !== undefined && deadline > this.host.now()) {
        return this.#scheduler.wait({ kind, name: topic ?? name, deadline, children: children?.() ?? 0 });
      }
      if (kind === StepKind.Sleep) return write(Done, 0n);
      if (readAfterDeadline) return write(Expired, 0n);
      readAfterDeadline = true; // a message wins over the timeout
      return this.#orAbort(this.#journal.refresh());
    });
  }

  // The kinds of steps

  #run(name: string, fn: () => unknown, options: RunOptions): () => Promise<unknown> {
    if (typeof fn !== "function") throw invalid("pass a function, and not its result or promise");
    checkOptions("run", options, ["maxAttempts", "backoff", "retryIf", "codec"]);
    integer("maxAttempts", options.maxAttempts ?? 1, 1, 65535);
    for (const option of ["backoff", "retryIf"] as const) {
      if (options[option] !== undefined && typeof options[option] !== "function") throw invalid(`${option} must be a function`);
    }
    const codec = codecOf(options);
    return async () => {
      const entry = await this.#outcome(name, StepKind.Run, () => {
        const { deadline = -Infinity, failures = 0 } = this.#journal.history.steps.get(name) ?? {};
        if (deadline > this.host.now()) return this.#scheduler.wait({ kind: StepKind.Run, name, deadline, children: 0 });
        if (this.#journal.history.followsFailure(name)) return this.#write(entryOf(StepKind.Run, name, Scheduled));
        const attempt = this.#attempt(name, fn, failures + 1, codec, options);
        this.#attempts.add(attempt);
        const forget = (): void => void this.#attempts.delete(attempt);
        attempt.then(forget, forget);
        return attempt;
      });
      return await this.#decode(entry, codec, (data) => converted(`the value of step "${name}"`, () => codec.decode(data)));
    };
  }

  async #attempt(name: string, fn: () => unknown, attempt: number, codec: Codec, options: RunOptions): Promise<void> {
    const began = performance.now();
    let value: unknown;
    try {
      value = await insideStep.run(this, fn);
    } catch (error) {
      if (this.#halted) throw error;
      return this.#write(this.#failedAttempt(name, attempt, error, options), began);
    }
    let content;
    try {
      content = value instanceof BlobRef ? value : codec.encode(value);
    } catch (error) {
      const text = `its value cannot be encoded: ${messageOf(error)}`;
      return this.#write(entryOf(StepKind.Run, name, Failed, { attempt, code: ErrorCode.InvalidInput, value: clip(text) }), began);
    }
    const packed = content instanceof BlobRef ? { kind: PayloadKind.Blob, bytes: content.toBytes() } : this.host.pack(content);
    const { kind, bytes } = !(packed instanceof Promise) ? packed : await packed.catch((error: unknown) => {
      const code = error instanceof HillockError ? codeNumber(error) : ErrorCode.Internal;
      throw this.#abort(errorOf(code, `the value of step "${name}" cannot be stored: ${messageOf(error)}`));
    });
    await this.#write(entryOf(StepKind.Run, name, Done, { attempt, payload: kind, value: bytes }), began);
  }

  #failedAttempt(name: string, attempt: number, error: unknown, { maxAttempts = 5, backoff, retryIf }: RunOptions): Entry {
    try {
      const { code, text, retryAfter, final } = classify(error, false);
      const entry = entryOf(StepKind.Run, name, Scheduled, { attempt, code, value: clip(text) });
      if (error instanceof RetryLater) return { ...entry, attempt: attempt - 1, ref: BigInt(Math.ceil(error.delay)) };
      const retried = !final && RETRIED.includes(code) && attempt < maxAttempts &&
        (code === ErrorCode.Transient || !retryIf || retryIf(error));
      this.host.attemptFailed(`step "${name}" failed at attempt ${attempt}${retried ? "" : " and will not be retried"}: ${text}`, error);
      if (!retried) return { ...entry, state: Failed };
      const delay = retryAfter || (backoff ? backoff(attempt, error) : Math.min(BACKOFF_MIN * 2 ** (attempt - 1), BACKOFF_MAX));
      return { ...entry, ref: BigInt(milliseconds("backoff", delay)) };
    } catch (second) {
      throw this.#abort(invalid(`step "${name}": ${messageOf(error)}; while that was handled: ${messageOf(second)}`));
    }
  }

  #sleep(name: string, time: number | Date): () => Promise<void> {
    const timeout = milliseconds("the time", time ?? NaN);
    return async () => void (await this.#waitFor(name, StepKind.Sleep, { ready: () => undefined, timeout }));
  }

  #receive(name: string, options: ReceiveOptions): () => Promise<unknown> {
    checkOptions("receive", options, ["topic", "timeout", "codec"]);
    const { topic = name, timeout: time = Infinity } = options;
    checkName("the topic", topic);
    const timeout = time === Infinity ? Infinity : milliseconds("timeout", time);
    const codec = codecOf(options);
    const { history } = this.#journal;
    const ready = (): bigint | undefined => {
      const number = history.nextMessage(topic);
      return number === undefined ? undefined : BigInt(number);
    };
    return async () => {
      for (let round = 1, step = name; ; step = `${name}#${++round}`) {
        this.#names.add(step);
        const { state, ref } = await this.#waitFor(step, StepKind.Receive, { ready, timeout, topic });
        if (state === Expired) return undefined;
        const message = history.messages.get(Number(ref));
        if (!message) throw this.#abort(invalid(`step "${name}" has taken a message that is not in the journal`));
        try {
          return await this.#decode(message, codec, (data) => converted(`the message of step "${name}"`, () => codec.decode(data) ?? null));
        } catch (error) {
          if (!history.steps.get(step)!.redriven) throw error;
        }
      }
    };
  }

  #submit(name: string, definition: AnyDefinition, input: unknown, options: TaskOptions<never>): () => Promise<Child> {
    checkOptions(definition.name, options, TASK_OPTIONS);
    const merged = withDefaults(definition, options);
    const conflict = NOT_FOR_CHILDREN.find((option) => merged[option] || merged[option] === 0);
    if (conflict) throw invalid(`a child cannot have the option ${conflict}, because the step sets its key and its parent`);
    return async () => {
      const { ref: id } = await this.#outcome(name, StepKind.Child, () => {
        if (this.#journal.history.followsFailure(name)) return this.#write(entryOf(StepKind.Child, name, Scheduled));
        const began = performance.now();
        return this.host.submit(definition, input, { ...options, key: this.#key(name) }).then(
          (ref) => this.#write(entryOf(StepKind.Child, name, Done, { ref }), began),
          (error: unknown) => {
            const isRefusal = error instanceof HillockError && !error.outcomeUnknown && !isTemporary(codeNumber(error));
            throw this.#abort(isRefusal ? invalid(`step "${name}": cannot submit ${definition.name}: ${error.text}`) : error);
          },
        );
      });
      const child: Child = { id: String(id), result: () => this.#scheduler.track(() => this.#resultOf(child)) };
      this.#children.set(child, { id, definition, awaited: false });
      return child;
    };
  }

  async #resultOf(child: Child): Promise<unknown> {
    const { id, definition, awaited } = this.#children.get(child)!;
    const end = awaited && this.#journal.history.childEnds.get(id)?.entry;
    if (!end) throw this.#abort(invalid(`no step has waited for child ${id}; pass it to wait or waitAny, under a new name`));
    if (end.state !== Done) throw replayed(remoteError(end.code, end.value, 0, { id: child.id, state: stateName(end.state) }));
    if (end.code) throw replayed(errorOf(end.code, `child ${id} is done, but its result does not fit into the journal of its parent`));
    return this.#decode(end, definition.codec, (data) => decodeOutput(definition, data, "output"));
  }

  #idsOf(children: readonly Child[]): Map<bigint, Child> {
    const isOwn = Array.isArray(children) && children.every((child: Child) => this.#children.has(child));
    if (!isOwn) throw invalid("pass an array of the children that step.submit has returned; await each submit first");
    return new Map(children.map((child: Child) => [this.#children.get(child)!.id, child]));
  }

  #waitForAll(name: string, children: readonly Child[]): () => Promise<unknown[]> {
    let open = [...this.#idsOf(children).keys()];
    const all = [...children];
    const ready = (): bigint | undefined => {
      open = open.filter((id) => !this.#journal.history.childEnds.has(id));
      return open.length === 0 ? 0n : undefined;
    };
    return async () => {
      await this.#waitFor(name, StepKind.Wait, { ready, children: () => open.length });
      for (const child of all) this.#children.get(child)!.awaited = true;
      const results = [];
      for (const child of all) results.push(await this.#resultOf(child));
      return results;
    };
  }

  #waitForAny(name: string, children: readonly Child[]): () => Promise<Child> {
    const byId = this.#idsOf(children);
    if (byId.size === 0) throw invalid("waitAny needs at least one child");
    const ready = (): bigint | undefined => {
      const ends = [...byId.keys()].flatMap((id) => this.#journal.history.childEnds.get(id) ?? []);
      return ends.sort((a, b) => a.number - b.number)[0]?.entry.ref;
    };
    return async () => {
      const first = byId.get((await this.#waitFor(name, StepKind.Wait, { ready, children: () => 1 })).ref);
      if (!first) throw this.#abort(invalid(`step "${name}" has stored a child that is not in its list now; rename the step`));
      this.#children.get(first)!.awaited = true;
      return first;
    };
  }
}
