// Runs handlers with steps in memory and on a simulated clock. The replay is the worker's own; only the broker is imitated.

import { BlobRef } from "../blobs.js";
import { running, type Running } from "../context.js";
import { decodeInput, decodeOutput, definitionOf, encodeInput, encodeOutput } from "../definition.js";
import type { AnyDefinition, Target, TaskDefinition } from "../definition.js";
import { errorOf, invalid, isError } from "../errors.js";
import { checkOptions, integer, milliseconds, taskHead, UINT_MAX, type SubmitOptions, type TaskOptions } from "../options.js";
import { encodeHead } from "../submitter.js";
import { Dedup, ErrorCode, PayloadKind, Redelivery, StepFlag, StepKind, TaskState, type TaskHeadInit } from "../wire/index.js";
import { classify, withDetails } from "../worker/failure.js";
import { isGenerator } from "../worker/run.js";
import type { Handler } from "../worker/types.js";
import { stepsOf } from "./api.js";
import { checkName, entryOf, type Entry, type Suspension } from "./entries.js";
import { blameOf } from "./errors.js";
import { unreachedWarning, type StepHost } from "./host.js";
import { MemoryJournal } from "./memory_journal.js";
import { addMessage, encodeMessage } from "./messages.js";
import { Replay } from "./replay.js";
import { checkAllReached, readSavedJournal } from "./saved_journal.js";
import type { LateBranch } from "./scheduler.js";
import type { SendOptions } from "./types.js";

type AnyHandler = Handler<unknown, unknown, unknown>;
type Outcome = { result: Uint8Array } | { error: unknown; cancelled?: boolean };
type UniqueOptions<Input> = Pick<SubmitOptions<Input>, "delay" | "headers" | "flowKey" | "priority" | "unique" | "message">;

/** A task of a {@link StepTester}. */
export interface TestTask<Output = unknown> {
  readonly id: string;
  /** How often the handler has started from the top. */
  readonly deliveries: number;
  /** The names of this round's steps that have an outcome, in the order in which they ended. */
  readonly steps: string[];
  /** The tasks that its steps have submitted, in that order. A rerun of a child is one more. */
  readonly children: readonly TestTask[];
  /** The number of its messages that no step has taken. */
  readonly unread: number;
  /** What a worker would have logged about finished steps that a replay has not reached. A StepTester always sets it. */
  readonly warnings?: readonly string[];
  /** Gives the task a message, which is kept until a step takes it. */
  send(topic: string, value?: unknown, options?: Pick<SendOptions, "key" | "codec">): void;
  /** Cancels the task, and with `tree` its descendants. To cancel it at a certain step, call `advance` first. */
  cancel(options?: { tree?: boolean }): void;
  /** Like `hillock task retry`, for a task that has failed or was cancelled. With `fromStep`, the steps from that one on run again. */
  retry(options?: { fromStep?: string }): void;
  /** With `force`, the task may go on without reaching its compensation. Unlike a broker, the tester refuses no repair for lack of it. */
  retry(options: { fromStep?: string; force?: boolean }): void;
  /** With `pass`, it does what `--pass` does, also for a task that waits for newer code. A retry without it only wakes such a task. */
  retry(options: { fromStep?: string; pass?: string; force?: boolean }): void;
  /**
   * Does what `hillock task rerun` does to a task that has ended, with this input.
   * Unless the task has succeeded, its parent counts the new task as the same child.
   */
  rerun(input: unknown): TestTask<Output>;
  /**
   * Runs all tasks and skips time until this one has ended. Rejects with the error of its handler, which is not retried.
   * It also rejects if the task waits without a timeout for a message that you have not sent.
   */
  result(): Promise<Output>;
}

function inline(content: Uint8Array | BlobRef): Uint8Array {
  if (content instanceof BlobRef) throw noBlobs();
  return content;
}

function noBlobs(): Error {
  return errorOf(ErrorCode.Unsupported, "StepTester has no blob store; use startBroker to test with a BlobRef");
}

interface Parent {
  task: MemoryTask;
  /** For a rerun, the id of the child that the parent has submitted. */
  knowsAs?: string;
}

/** What a task needs of its tester. */
interface World {
  now(): number;
  add(definition: AnyDefinition, input: unknown, head: TaskHeadInit, parent: Parent | undefined): MemoryTask;
  reopen(task: MemoryTask): void;
  runUntilEnd(task: MemoryTask): Promise<void>;
}

class MemoryTask implements TestTask {
  deliveries = 0;
  outcome: Outcome | undefined;
  /** When it runs next, or Infinity. */
  due: number;
  suspension: Suspension | undefined;
  /** The task that has taken its unique key, and starts when this one has ended. */
  #successor: { task: MemoryTask; due: number } | undefined;
  readonly children: MemoryTask[] = [];
  readonly warnings: string[] = [];
  readonly journal = new MemoryJournal(() => this.world.now());
  #hasYielded = false;
  #cancelled = false;
  /** The running delivery has stored every attempt that it has started. */
  #isOrderly = false;
  readonly #messageKeys = new Set<string>();
  readonly #lateTasks = new Map<string, LateBranch>();

  constructor(
    private readonly world: World, readonly id: string, readonly definition: AnyDefinition, private readonly head: TaskHeadInit,
    readonly input: Promise<Uint8Array>, private readonly parent: Parent | undefined,
  ) {
    this.due = world.now() + (head.delayMs ?? 0);
    parent?.task.children.push(this);
  }

  get steps(): string[] {
    return this.journal.finishedSteps;
  }

  get unread(): number {
    return this.journal.unread;
  }

  /** It has closed its inbox or was cancelled, so the next run gets the message of a submission. */
  get isEnding(): boolean {
    return this.journal.inboxClosed || this.#cancelled;
  }

  send(topic: string, value?: unknown, options: SendOptions = {}): void {
    const content = inline(encodeMessage(topic, value, options));
    if (options.key && this.#messageKeys.has(options.key)) return;

    this.addMessage(topic, content);
    if (options.key) this.#messageKeys.add(options.key);
  }

  addMessage(topic: string, value: Uint8Array): void {
    if (this.outcome) throw errorOf(ErrorCode.WrongState, `task ${this.id} has already finished`);
    if (this.journal.inboxClosed) throw errorOf(ErrorCode.WrongState, `task ${this.id} has closed its inbox`);

    this.#arrive(entryOf(StepKind.Message, topic, TaskState.Done, { value }));
  }

  precede(task: MemoryTask): void {
    this.#successor = { task, due: task.due };
    task.due = Infinity;
  }

  cancel(options: { tree?: boolean } = {}): void {
    checkOptions("cancel", options, ["tree"]);

    if (!this.outcome) this.#cancelled = true;
    if (!this.outcome && this.deliveries > 0) this.#arrive(entryOf(StepKind.Cancel, "", TaskState.Done));
    else if (!this.outcome) this.#end({ error: errorOf(ErrorCode.Cancelled, `task ${this.id} was cancelled`), cancelled: true });

    if (options.tree) for (const child of this.children) if (!child.head.compensation) child.cancel(options);
  }

  retry(options: { fromStep?: string; force?: boolean; pass?: string } = {}): void {
    checkOptions("retry", options, ["fromStep", "force", "pass"]);
    const [waiting] = this.outcome ? [] : this.suspension?.waits ?? [];
    const newerStep = waiting?.kind === StepKind.None ? waiting.name : undefined;
    const cause = this.outcome && "error" in this.outcome ? blameOf(this.outcome.error) : undefined;
    if (options.pass !== undefined && options.pass !== (cause?.reason === "step_unreached" ? cause.subject : newerStep)) {
      throw errorOf(ErrorCode.WrongState, `task ${this.id} has not stopped at that step`);
    }

    this.journal.passStep = options.pass ?? "";
    if (newerStep !== undefined && options.fromStep === undefined) return void (this.due = this.world.now());
    if (!this.outcome || "result" in this.outcome) {
      throw errorOf(ErrorCode.WrongState, `task ${this.id} cannot be retried: it must be dead, failed or cancelled`);
    }

    if (options.fromStep !== undefined) {
      checkName("fromStep", options.fromStep);
      if (!this.journal.begun) throw errorOf(ErrorCode.WrongState, `task ${this.id} has no steps`);
      this.journal.reset(options.fromStep);
    }
    this.journal.arrive(entryOf(StepKind.Redrive, "", TaskState.Done, { flags: options.force ? StepFlag.Forced : 0 }));
    if (options.force) this.journal.cutOffForMarkers = this.journal.begun; // even after an orderly end

    const hasFinishedCancellation = this.outcome.cancelled || blameOf(this.outcome.error)?.reason === "cancelled_after_failure";
    if (hasFinishedCancellation || options.force || options.fromStep !== undefined) this.#cancelled = false;
    if (this.#cancelled) {
      this.journal.arrive(entryOf(StepKind.Cancel, "", TaskState.Done));
      this.journal.cutOff = this.journal.cutOffForMarkers = false;
    }

    [this.outcome, this.due] = [undefined, this.world.now()];
    this.world.reopen(this);
    this.#tellParent(StepKind.ChildRetry);
  }

  rerun(input: unknown): MemoryTask {
    if (!this.outcome) throw errorOf(ErrorCode.WrongState, `task ${this.id} cannot be rerun, because it has not ended`);

    const standsIn = !("result" in this.outcome); // a success is never withdrawn
    const parent = this.parent && (standsIn ? { knowsAs: this.id, ...this.parent } : { task: this.parent.task });
    const task = this.world.add(this.definition, input, { ...this.head, delayMs: 0 }, parent);
    if (standsIn) task.#tellParent(StepKind.ChildRetry);
    return task;
  }

  async result(): Promise<unknown> {
    await this.world.runUntilEnd(this);
    if ("error" in this.outcome!) throw this.outcome.error;
    return decodeOutput(this.definition, this.outcome!.result, "output");
  }

  /** Runs the handler from the top, until it ends or the task is suspended. */
  async deliver(handler: AnyHandler, worker: AnyDefinition, version: number): Promise<void> {
    this.deliveries++;
    [this.journal.handlerVersion, this.#isOrderly] = [version, false];
    [this.due, this.suspension] = [Infinity, undefined];
    const stop = new AbortController();
    const outcome = await new Promise<Outcome | undefined>((resolve) => {
      const replay = new Replay(this.#host(resolve, stop.signal));
      const run = async (): Promise<Uint8Array> => {
        const result = await this.#call(handler, await decodeInput(worker, await this.input), this.#context(replay, stop.signal, worker));
        replay.unreached.checkReturn();
        replay.halt();
        return inline(encodeOutput(worker, result));
      };
      run().then((result) => resolve({ result }), async (thrown: unknown) => {
        await replay.handlerEnded();
        const error = replay.errorOfTask(thrown);
        if (!replay.isCancellation(thrown)) replay.reportOrderlyEnd();
        resolve({ error, cancelled: replay.isCancellation(error) });
      });
    });
    if (!outcome) return;
    stop.abort(errorOf(ErrorCode.Closed, "the task has ended"));
    this.#end(outcome);
  }

  /** Runs the handler as far as the journal goes, and rejects if it does not fit. */
  async dryRun(handler: AnyHandler, worker: AnyDefinition): Promise<void> {
    this.deliveries++;
    const input = await decodeInput(worker, await this.input);
    const stop = new AbortController();
    let replay: Replay;
    let thrown: { error: unknown } | undefined;

    const aborted = await new Promise<Outcome | undefined>((resolve) => {
      replay = new Replay({ ...this.#host(resolve, stop.signal), isDryRun: true });
      const run = async (): Promise<void> => {
        await this.#call(handler, input, this.#context(replay, stop.signal, worker)).catch((error: unknown) => (thrown = { error }));
        await replay.load(); // the handler may have called no step

        // `Promise.all` throws a stored failure before the other branches have reached their steps.
        while (!replay.scheduler.closed) await replay.scheduler.track(() => replay.endDryRun());
      };
      run().catch((error: unknown) => resolve({ error }));
    });

    stop.abort(errorOf(ErrorCode.Closed, "the replay has ended"));
    if (aborted && "error" in aborted) throw aborted.error;
    checkAllReached(replay!, thrown);
  }

  async #call(handler: AnyHandler, input: unknown, context: Running): Promise<unknown> {
    const result = await running.run(context, async () => {
      const returned = handler(input, context);
      if (!isGenerator(returned)) return returned;
      for (let item; ; this.#hasYielded = true) if ((item = await returned.next()).done) return item.value as unknown;
    });

    if (isError(result)) throw result;
    return result;
  }

  #arrive(entry: Entry): void {
    this.journal.arrive(entry);
    const { suspension } = this;
    if (!suspension || this.outcome) return;
    const wakes = entry.kind === StepKind.ChildEnd
      ? --suspension.children === 0
      : entry.kind === StepKind.Cancel || suspension.waits.some(({ kind, name }) => kind === StepKind.Receive && name === entry.name);
    if (wakes) this.due = this.world.now();
  }

  #end(outcome: Outcome): void {
    [this.outcome, this.due] = [outcome, Infinity];
    this.journal.cutOff = this.journal.begun;
    if (!this.#isOrderly) this.journal.cutOffForMarkers = this.journal.begun;

    const successor = this.#successor;
    this.#successor = undefined;
    if (successor && !successor.task.outcome) successor.task.due = successor.due;

    const { ChildEnd } = StepKind;
    if ("result" in outcome) return this.#tellParent(ChildEnd, { value: outcome.result });
    if (outcome.cancelled) return this.#tellParent(ChildEnd, { state: TaskState.Cancelled, code: ErrorCode.Cancelled });

    const { code, text } = classify(outcome.error, false);
    const state = code === ErrorCode.InvalidInput ? TaskState.Failed : TaskState.Dead;
    this.#tellParent(ChildEnd, { state, code, value: withDetails(text, outcome.error) });
  }

  #tellParent(kind: number, fields?: Partial<Entry>): void {
    if (!this.parent) return;

    const { task, knowsAs = this.id } = this.parent;
    task.#arrive(entryOf(kind, "", TaskState.Done, { ref: BigInt(knowsAs), ...fields }));
  }

  #host(end: (outcome?: Outcome) => void, signal: AbortSignal): StepHost {
    const { world, journal } = this;
    return {
      signal,
      hasSteps2: true,
      storesMarks: true,
      hasSteps4: true,
      stopping: false,
      hasYielded: () => this.#hasYielded,
      shortWait: 0,
      keyPrefix: `${"0".repeat(16)}-${this.id}`,
      attempt: this.deliveries,
      timeLimit: Infinity,
      lateTasks: this.#lateTasks,
      now: () => world.now(),
      wake: () => {
        if (this.suspension && !this.outcome) this.due = world.now();
      },
      read: (cursor) => journal.read(cursor),
      record: (entries) => journal.record(entries),
      replace: (entry, cursor, unread) => journal.replace(entry, cursor, unread),
      pack: (bytes) => ({ kind: PayloadKind.Inline, bytes }),
      fetch: () => Promise.reject(noBlobs()),
      submit: async (definition, input, options, compensation) => {
        const child = world.add(definition, input, { ...taskHead(definition, input, options), compensation }, { task: this });
        await child.input;
        return BigInt(child.id);
      },
      attemptFailed: () => undefined,
      warnOfUnreached: (finished, starting) => void this.warnings.push(unreachedWarning(finished, starting)),
      endsOrderly: () => void (this.#isOrderly = true),
      abort: (error) => end({ error }),
      suspend: (suspension) => {
        this.suspension = suspension;
        const isHandedBack = suspension.waits[0]?.kind === StepKind.None;
        journal.cutOff &&= isHandedBack;
        journal.cutOffForMarkers &&= isHandedBack;
        journal.handBacks = isHandedBack ? journal.handBacks + 1 : 0;
        this.due = world.now() + (suspension.arrivals === journal.arrivals ? suspension.delay : 0);
        end();
      },
      parked: () => undefined,
    };
  }

  #context(replay: Replay, signal: AbortSignal, { options }: AnyDefinition): Running {
    const { type = "", queue, headers = [], trace = "", flowKey = "", priority = 0 } = this.head;
    const { maxAttempts, redelivery } = this.head;
    const isOnce = redelivery === Redelivery.Never || (options.atMostOnce === true && redelivery !== Redelivery.Safe);
    const lastAttempt = isOnce || (maxAttempts || options.maxAttempts) === 1; // no attempt has failed, because the tester never retries
    const ignore = (): undefined => undefined;
    return {
      id: this.id, isCall: false, attempt: this.deliveries, type, queue: queue || type, trace, principal: "", flowKey, priority, signal,
      lastAttempt, headers: Object.fromEntries(headers.map(({ name = "", value = "" }) => [name, value])),
      step: stepsOf(replay), throwIfAborted: () => signal.throwIfAborted(), progress: ignore, log: ignore, extend: ignore,
      session: new Uint8Array(), ended: true, waitsFor: ignore, // so that a real client inherits nothing from this task
    };
  }
}

/**
 * Runs handlers that use steps without a broker. Sleeps, timeouts and retry delays take no real time, and after each wait the handler
 * runs again from the top, as it does in a worker. Tasks run one at a time, and only during `result` and `advance`.
 *
 * ```ts
 * const tester = new StepTester().work(fulfil, fulfilHandler).work(ship, () => "a fake parcel");
 * const task = tester.submit(fulfil, { order: 17 });
 * task.send("approval", true);
 * assert.equal(await task.result(), "shipped");
 * ```
 */
export class StepTester {
  #now = 0;
  #lastId = 0;
  #turn: Promise<unknown> = Promise.resolve();
  readonly #open = new Set<MemoryTask>();
  readonly #workers = new Map<string, [AnyHandler, AnyDefinition, version: number]>();
  /** The tasks of each unique key, oldest first. The last one that is open has the key. */
  readonly #unique = new Map<string, MemoryTask[]>();
  readonly #world: World = {
    now: () => this.#now,
    add: (definition, input, head, parent) => this.#add(definition, input, head, parent),
    reopen: (task) => void this.#open.add(task),
    runUntilEnd: (task) => this.#inTurn(async () => {
      while (!task.outcome) if (!(await this.#runNext(Infinity))) throw this.#deadlock();
    }),
  };

  /** The simulated milliseconds since the tester was created. */
  get elapsed(): number {
    return this.#now;
  }

  /** Sets the handler of a type. For a child, pass its real handler or a fake. Call it again with another `version` to deploy. */
  work<Input, Returned, Yielded>(
    target: TaskDefinition<never, unknown, unknown, Input, Returned, Yielded> | string, handler: Handler<Input, Returned, Yielded>,
    options: { version?: number } = {},
  ): this {
    checkOptions("work", options, ["version"]);
    const definition = definitionOf(target);
    if (typeof handler !== "function") throw invalid(`${definition.name}: the handler must be a function`);
    this.#workers.set(definition.name, [handler as AnyHandler, definition, integer("version", options.version ?? 0, 0, UINT_MAX)]);
    return this;
  }

  /** Adds a task. The options set its delay, and what its context shows. `unique` and `message` work as in `client.submit`. */
  submit<Input, Output>(
    target: Target<Input, Output>, input: NoInfer<Input>,
    options: Pick<TaskOptions<NoInfer<Input>>, "delay" | "headers" | "flowKey" | "priority"> | UniqueOptions<NoInfer<Input>> = {},
  ): TestTask<Output> {
    checkOptions("submit", options, ["delay", "headers", "flowKey", "priority", "unique", "message"]);
    const definition = definitionOf(target);
    const { unique, message } = options as UniqueOptions<Input>;
    const head = taskHead(definition, input, options);
    addMessage(head, message);
    if (message) encodeHead(head); // it throws if the message is too large

    // A key that only the definition sets does not merge tasks, so that the tasks of one tester stay independent.
    const key = head.dedup === Dedup.Unique ? JSON.stringify([head.type, head.queue, head.dedupKey]) : undefined;
    const runs = key ? this.#unique.get(key) ?? [] : [];
    while (runs.at(-1)?.outcome) runs.pop();
    const open = unique !== undefined || message ? runs.at(-1) : undefined;

    const task = open && !(message && open.isEnding) ? open : this.#add(definition, input, head);
    if (open && open !== task) open.precede(task);
    if (open !== task) runs.push(task);
    if (key) this.#unique.set(key, runs);
    if (message) task.addMessage(head.topic!, head.message!);
    return task as TestTask<Output>;
  }

  /**
   * Checks that the handler of this type can continue a task whose journal `hillock task journal ID > FILE` has saved. The handler runs
   * as far as the journal goes, and no step does its work. It rejects if the handler misses a stored step, or cannot use one.
   */
  async replay(target: { readonly name: string } | string, journal: Uint8Array): Promise<void> {
    const [handler, definition] = this.#workerOf(typeof target === "string" ? target : target?.name);
    const { id, codeVersion, input, headers, entries } = readSavedJournal(journal, definition.name);

    const task = new MemoryTask(this.#world, id, definition, { type: definition.name, headers }, Promise.resolve(input), undefined);
    task.journal.restore(entries);
    task.journal.handlerVersion = codeVersion;
    await task.dryRun(handler, definition);
  }

  #workerOf(type: string): [AnyHandler, AnyDefinition, version: number] {
    const worker = this.#workers.get(type);
    if (!worker) throw invalid(`StepTester has no handler for ${type}; pass one to work`);
    return worker;
  }

  /** Moves the clock by this many milliseconds, and runs all tasks until they wait for a later time. */
  advance(time = 0): Promise<void> {
    return this.#inTurn(async () => {
      const end = this.#now + milliseconds("the time", time);
      while (await this.#runNext(end));
      this.#now = end;
    });
  }

  #add(definition: AnyDefinition, input: unknown, head: TaskHeadInit, parent?: Parent): MemoryTask {
    if (input instanceof BlobRef) throw noBlobs();
    const content = Promise.resolve(encodeInput(definition, input, true));
    content.catch(() => undefined); // the delivery reports it
    const task = new MemoryTask(this.#world, String(++this.#lastId), definition, head, content, parent);
    this.#open.add(task);
    return task;
  }

  #inTurn(action: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(action);
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /** Delivers the task that is due first. Returns false if none is due by `end`. */
  async #runNext(end: number): Promise<boolean> {
    let next: MemoryTask | undefined;
    for (const task of this.#open) {
      if (task.outcome) this.#open.delete(task);
      else if (task.due < (next?.due ?? Infinity) && !this.#needsNewerCode(task)) next = task;
    }
    if (!next || next.due > end) return false;
    const worker = this.#workerOf(next.definition.name);
    this.#now = Math.max(this.#now, next.due);
    await next.deliver(...worker);
    return true;
  }

  #needsNewerCode({ definition, journal }: MemoryTask): boolean {
    const [, , version = 0] = this.#workers.get(definition.name) ?? [];
    return journal.codeVersion > version;
  }

  #deadlock(): Error {
    const waits = [...this.#open].flatMap(({ id, definition, suspension }) => (suspension?.waits ?? []).map(({ kind, name }) =>
      `task ${id} (${definition.name}) waits ${kind === StepKind.Receive ? "for a message with the topic" : "in step"} "${name}"`));
    for (const task of this.#open) {
      if (this.#needsNewerCode(task)) waits.push(`task ${task.id} (${task.definition.name}) needs version ${task.journal.codeVersion}`);
    }
    return errorOf(ErrorCode.Timeout, `no task can go on: ${waits.join("; ")}`);
  }
}
