// Runs handlers with steps in memory and on a simulated clock. The replay is the worker's own; only the broker is imitated.

import { BlobRef } from "../blobs.js";
import { running, type Running } from "../context.js";
import { decodeInput, decodeOutput, definitionOf, encodeInput, encodeOutput } from "../definition.js";
import type { AnyDefinition, Target, TaskDefinition } from "../definition.js";
import { errorOf, invalid, isError } from "../errors.js";
import { checkOptions, milliseconds, taskHead, type TaskOptions } from "../options.js";
import { ErrorCode, PayloadKind, Redelivery, StepKind, TaskState, type TaskHeadInit } from "../wire/index.js";
import { classify, clip } from "../worker/failure.js";
import { isGenerator } from "../worker/run.js";
import type { Handler } from "../worker/types.js";
import { entryOf, NO_DEADLINE, type Entry, type Suspension } from "./entries.js";
import { Replay, type StepHost } from "./replay.js";
import { encodeMessage } from "./requests.js";
import type { LateBranch } from "./scheduler.js";
import type { SendOptions } from "./types.js";

type AnyHandler = Handler<unknown, unknown, unknown>;
type Outcome = { result: Uint8Array } | { error: unknown; cancelled?: boolean };

/** A task of a {@link StepTester}. */
export interface TestTask<Output = unknown> {
  readonly id: string;
  /** How often the handler has started from the top. */
  readonly deliveries: number;
  /** The names of the steps that have an outcome, in the order in which they ended. */
  readonly steps: string[];
  /** Gives the task a message, which is kept until a step takes it. */
  send(topic: string, value?: unknown, options?: Pick<SendOptions, "key" | "codec">): void;
  /** Cancels the task. To cancel it at a certain step, call `advance` first. */
  cancel(): void;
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

/** What a task needs of its tester. */
interface World {
  now(): number;
  add(definition: AnyDefinition, input: unknown, options: TaskOptions<never>, parent: MemoryTask): MemoryTask;
  runUntilEnd(task: MemoryTask): Promise<void>;
}

class MemoryTask implements TestTask {
  deliveries = 0;
  outcome: Outcome | undefined;
  /** When it runs next, or Infinity. */
  due: number;
  suspension: Suspension | undefined;
  readonly #entries: Entry[] = [];
  readonly #messageKeys = new Set<string>();
  readonly #lateTasks = new Map<string, LateBranch>();
  #arrivals = 0;

  constructor(
    private readonly world: World, readonly id: string, readonly definition: AnyDefinition, private readonly head: TaskHeadInit,
    readonly input: Promise<Uint8Array>, private readonly parent: MemoryTask | undefined,
  ) {
    this.due = world.now() + (head.delayMs ?? 0);
  }

  get steps(): string[] {
    return this.#entries.filter(({ kind, state }) => kind < StepKind.Message && state !== TaskState.Scheduled).map(({ name }) => name);
  }

  send(topic: string, value?: unknown, options: SendOptions = {}): void {
    const content = inline(encodeMessage(topic, value, options));
    if (options.key && this.#messageKeys.has(options.key)) return;
    if (this.outcome) throw errorOf(ErrorCode.WrongState, `task ${this.id} has already finished`);
    if (options.key) this.#messageKeys.add(options.key);
    this.#arrive(entryOf(StepKind.Message, topic, TaskState.Done, { value: content }));
  }

  cancel(): void {
    if (this.outcome) return;
    if (this.deliveries > 0) this.#arrive(entryOf(StepKind.Cancel, "", TaskState.Done));
    else this.#end({ error: errorOf(ErrorCode.Cancelled, `task ${this.id} was cancelled`), cancelled: true });
  }

  async result(): Promise<unknown> {
    await this.world.runUntilEnd(this);
    if ("error" in this.outcome!) throw this.outcome.error;
    return decodeOutput(this.definition, this.outcome!.result, "output");
  }

  /** Runs the handler from the top, until it ends or the task is suspended. */
  async deliver(handler: AnyHandler, worker: AnyDefinition): Promise<void> {
    this.deliveries++;
    [this.due, this.suspension] = [Infinity, undefined];
    const stop = new AbortController();
    const outcome = await new Promise<Outcome | undefined>((resolve) => {
      const replay = new Replay(this.#host(resolve));
      const run = async (): Promise<Uint8Array> => {
        const input = await decodeInput(worker, await this.input);
        const context = this.#context(replay, stop.signal, worker);
        const result = await running.run(context, async () => {
          const returned = handler(input, context);
          if (!isGenerator(returned)) return returned;
          for (let item; ; ) if ((item = await returned.next()).done) return item.value as unknown;
        });
        if (isError(result)) throw result;
        replay.halt();
        return inline(encodeOutput(worker, result));
      };
      run().then((result) => resolve({ result }), async (error: unknown) => {
        await replay.handlerEnded();
        resolve({ error, cancelled: replay.isCancellation(error) });
      });
    });
    if (!outcome) return;
    stop.abort(errorOf(ErrorCode.Closed, "the task has ended"));
    this.#end(outcome);
  }

  #arrive(entry: Entry): void {
    this.#entries.push(entry);
    this.#arrivals++;
    const { suspension } = this;
    if (!suspension || this.outcome) return;
    const wakes = entry.kind === StepKind.ChildEnd
      ? --suspension.children === 0
      : entry.kind === StepKind.Cancel || suspension.waits.some(({ kind, name }) => kind === StepKind.Receive && name === entry.name);
    if (wakes) this.due = this.world.now();
  }

  #end(outcome: Outcome): void {
    [this.outcome, this.due] = [outcome, Infinity];
    if (!this.parent) return;
    const entry = entryOf(StepKind.ChildEnd, "", TaskState.Done, { ref: BigInt(this.id) });
    if ("result" in outcome) return this.parent.#arrive({ ...entry, value: outcome.result });
    if (outcome.cancelled) return this.parent.#arrive({ ...entry, state: TaskState.Cancelled, code: ErrorCode.Cancelled });
    const { code, text } = classify(outcome.error, false);
    this.parent.#arrive({ ...entry, state: code === ErrorCode.InvalidInput ? TaskState.Failed : TaskState.Dead, code, value: clip(text) });
  }

  #host(end: (outcome?: Outcome) => void): StepHost {
    const { world } = this;
    const hasDeadline = ({ state, ref }: Entry): boolean => state === TaskState.Scheduled && ref !== NO_DEADLINE;
    return {
      shortWait: 0,
      keyPrefix: `${"0".repeat(16)}-${this.id}`,
      attempt: this.deliveries,
      timeLimit: Infinity,
      lateTasks: this.#lateTasks,
      now: () => world.now(),
      wake: () => {
        if (this.suspension && !this.outcome) this.due = world.now();
      },
      read: (cursor) => {
        const left = (entry: Entry): bigint => BigInt(Math.max(entry.timeMs + Number(entry.ref) - world.now(), 0));
        const entries = this.#entries.slice(cursor).map((entry) => (hasDeadline(entry) ? { ...entry, ref: left(entry) } : entry));
        return Promise.resolve({ entries, more: false, arrivals: this.#arrivals });
      },
      record: (entries) => {
        for (const entry of entries) this.#entries.push({ ...entry, timeMs: world.now() });
        return Promise.resolve(this.#arrivals);
      },
      pack: (bytes) => ({ kind: PayloadKind.Inline, bytes }),
      fetch: () => Promise.reject(noBlobs()),
      submit: async (definition, input, options) => {
        const child = world.add(definition, input, options, this);
        await child.input;
        return BigInt(child.id);
      },
      attemptFailed: () => undefined,
      abort: (error) => end({ error }),
      suspend: (suspension) => {
        this.suspension = suspension;
        this.due = world.now() + (suspension.arrivals === this.#arrivals ? suspension.delay : 0);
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
      step: replay.api, throwIfAborted: () => signal.throwIfAborted(), progress: ignore, log: ignore, extend: ignore,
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
  readonly #workers = new Map<string, [AnyHandler, AnyDefinition]>();
  readonly #world: World = {
    now: () => this.#now,
    add: (definition, input, options, parent) => this.#add(definition, input, options, parent),
    runUntilEnd: (task) => this.#inTurn(async () => {
      while (!task.outcome) if (!(await this.#runNext(Infinity))) throw this.#deadlock();
    }),
  };

  /** The simulated milliseconds since the tester was created. */
  get elapsed(): number {
    return this.#now;
  }

  /** Sets the handler of a type. For a child, pass its real handler or a fake. */
  work<Input, Returned, Yielded>(
    target: TaskDefinition<never, unknown, unknown, Input, Returned, Yielded> | string, handler: Handler<Input, Returned, Yielded>,
  ): this {
    const definition = definitionOf(target);
    if (typeof handler !== "function") throw invalid(`${definition.name}: the handler must be a function`);
    this.#workers.set(definition.name, [handler as AnyHandler, definition]);
    return this;
  }

  /** Adds a task. The options set its delay, and what its context shows. */
  submit<Input, Output>(
    target: Target<Input, Output>, input: NoInfer<Input>,
    options: Pick<TaskOptions<NoInfer<Input>>, "delay" | "headers" | "flowKey" | "priority"> = {},
  ): TestTask<Output> {
    checkOptions("submit", options, ["delay", "headers", "flowKey", "priority"]);
    return this.#add(definitionOf(target), input, options) as TestTask<Output>;
  }

  /** Moves the clock by this many milliseconds, and runs all tasks until they wait for a later time. */
  advance(time = 0): Promise<void> {
    return this.#inTurn(async () => {
      const end = this.#now + milliseconds("the time", time);
      while (await this.#runNext(end));
      this.#now = end;
    });
  }

  #add(definition: AnyDefinition, input: unknown, options: TaskOptions<never>, parent?: MemoryTask): MemoryTask {
    if (input instanceof BlobRef) throw noBlobs();
    const head = taskHead(definition, input, options);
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
      else if (task.due < (next?.due ?? Infinity)) next = task;
    }
    if (!next || next.due > end) return false;
    const worker = this.#workers.get(next.definition.name);
    if (!worker) throw invalid(`StepTester has no handler for ${next.definition.name}; pass one to work`);
    this.#now = Math.max(this.#now, next.due);
    await next.deliver(...worker);
    return true;
  }

  #deadlock(): Error {
    const waits = [...this.#open].flatMap(({ id, definition, suspension }) => (suspension?.waits ?? []).map(({ kind, name }) =>
      `task ${id} (${definition.name}) waits ${kind === StepKind.Receive ? "for a message with the topic" : "in step"} "${name}"`));
    return errorOf(ErrorCode.Timeout, `no task can go on: ${waits.join("; ")}`);
  }
}
