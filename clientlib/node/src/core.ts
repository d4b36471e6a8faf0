// The part of a client that submits and serves tasks.

import { Blobs, type BlobRef } from "./blobs.js";
import { currentParent, type Hooks, type Running } from "./context.js";
import { shareClass } from "./copies.js";
import { defineTask, definitionOf, type AnyDefinition, type Target, type TaskDefinition } from "./definition.js";
import { errorOf, HillockError, invalid, messageOf, withOutcome } from "./errors.js";
import { Link } from "./link.js";
import { checkOptions, digestKey, TASK_OPTIONS, taskId, timeoutOf, WAIT_OPTIONS, withDefaults } from "./options.js";
import type { SubmitOptions, TaskIdLike } from "./options.js";
import { Results } from "./results.js";
import type { ClientOptions } from "./settings.js";
import { send } from "./steps/requests.js";
import type { SendOptions, TaskByKey } from "./steps/types.js";
import { Submitter, type Head } from "./submitter.js";
import { TaskHandle, type Task, type TaskServices } from "./task.js";
import { startTimer } from "./timing.js";
import { ErrorCode } from "./wire/index.js";
import { Registry } from "./worker/registry.js";
import type { BatchHandler, BatchOptions, CloseOptions, Handler, Worker, WorkOptions } from "./worker/types.js";
import { LocalWorker } from "./worker/worker.js";

const SUBMIT_OPTIONS = [...TASK_OPTIONS, ...WAIT_OPTIONS, "message"];
/** These limit the tasks of one `submitMany` that are unconfirmed at a time. */
const CHUNK_SIZE = 1024;
const CHUNKS_AT_ONCE = 4;
const UNTYPED = defineTask("a task");

/** Some tasks of `submitMany` were not confirmed. `code` and `cause` are those of the first failure. */
export class SubmitManyError<Output = unknown, Yield = unknown> extends HillockError {
  /** For each input, in order, its task or the reason why it has none. */
  declare readonly results: PromiseSettledResult<Task<Output, Yield>>[];

  constructor(results: PromiseSettledResult<Task<Output, Yield>>[], cause: unknown) {
    const reasons = results.flatMap((one): unknown[] => (one.status === "rejected" ? [one.reason] : []));
    const text = `${reasons.length} of ${results.length} tasks were not confirmed; the first failure: ${messageOf(cause)}`;
    super(cause instanceof HillockError ? cause.code : "CANCELLED", text, { cause });
    Object.defineProperty(this, "results", { value: results }); // not enumerable, because it may be too long to log
    this.outcomeUnknown = reasons.some((reason) => !(reason instanceof HillockError) || reason.outcomeUnknown);
  }
}
shareClass(SubmitManyError, "SubmitManyError");

/** The options of each task of `submitMany`. An idempotency key is the same when the call is repeated with the same inputs. */
function optionsOfMany(options: SubmitOptions<never>): (input: unknown, index: number) => SubmitOptions<never> {
  const isFixed = (key: unknown): key is string | number | bigint => key !== "" && ["string", "number", "bigint"].includes(typeof key);
  for (const name of ["unique", "debounce", "latest"] as const) {
    if (isFixed(options[name])) throw invalid(`submitMany: a fixed key in ${name} would make all inputs one task; pass true or a function`);
  }
  const { key } = options;
  return isFixed(key) ? (input, index) => ({ ...options, key: `${digestKey([key, input])}:${index}` }) : () => options;
}

export class TaskClient implements AsyncDisposable {
  /** @internal */
  protected readonly link: Link;
  /** @internal */
  protected readonly blobs: Blobs;
  /** @internal */
  protected readonly hooks: Hooks;
  readonly #submitter: Submitter;
  readonly #registry: Registry;
  readonly #services: TaskServices;

  /** Starts to connect, and reconnects until you close the client. An idle client does not keep the process alive. */
  constructor(options: ClientOptions = {}) {
    const link = (this.link = new Link(options));
    this.hooks = options.hooks ?? {};
    this.blobs = new Blobs(link, options.alwaysUpload ?? false);
    this.#submitter = new Submitter(link, this.blobs, this.hooks);
    this.#registry = new Registry(link, this.blobs, this.hooks, this.#submitter);
    this.#services = { link, blobs: this.blobs, results: new Results(link) };
  }

  /** Like the constructor, but it waits until the broker has accepted the client, so a wrong URL or token is an error here. */
  static async connect<Client extends TaskClient>(this: new (options?: ClientOptions) => Client, options?: ClientOptions): Promise<Client> {
    const client = new this(options);
    try {
      await client.link.ready();
      return client;
    } catch (error) {
      await client.close();
      throw error;
    }
  }

  /**
   * Submits a task, and returns it once it is durable. Concurrent submissions share frames and disk writes. If the queue is full or the
   * broker is away, this waits until the timeout.
   *
   * After an error or an abort, the task is not sent later. If the error has `outcomeUnknown`, or after an abort, it may exist already.
   * A repeat with the same `key` then returns that task.
   */
  async submit<Input, Output, Yield>(
    target: Target<Input, Output, Yield>, input: NoInfer<Input> | BlobRef, options: SubmitOptions<NoInfer<Input>> = {},
  ): Promise<Task<Output, Yield>> {
    const definition = definitionOf(target);
    checkOptions(definition.name, options, SUBMIT_OPTIONS);
    return new TaskHandle(this.#services, definition, await this.#submitter.submit(definition, input, options));
  }

  /**
   * Submits one task for each input, many in each frame, and returns them in the same order. The timeout applies to each task.
   * This is not atomic: soon after the first failure it stops, and rejects with a {@link SubmitManyError}.
   * A fixed `key` gives each task its own idempotency key, from that key, the input and its position.
   */
  async submitMany<Input, Output, Yield>(
    target: Target<Input, Output, Yield>, inputs: Iterable<NoInfer<Input> | BlobRef>, given: SubmitOptions<NoInfer<Input>> = {},
  ): Promise<Task<Output, Yield>[]> {
    const definition = definitionOf(target);
    checkOptions(definition.name, given, SUBMIT_OPTIONS);
    const all = [...inputs];
    const options = withDefaults(definition, given);
    const optionsOf = optionsOfMany(options);
    const parent = currentParent(); // now, because a handler that does not await this call may end before the last chunk
    const head = all.length > 0 ? this.#sharedHead(definition, options, parent) : undefined;
    const results = new Array<PromiseSettledResult<Task<Output, Yield>>>(all.length);
    const failures: unknown[] = [];
    let next = 0;
    const submitChunks = async (): Promise<void> => {
      while (next < all.length && failures.length === 0) {
        const first = next;
        const chunk = all.slice(first, (next += CHUNK_SIZE));
        const outcomes = await this.#submitter.submitEach(definition, chunk, (at) => optionsOf(chunk[at], first + at), head, parent);
        outcomes.forEach((outcome, at) => {
          if (typeof outcome !== "bigint") failures.push(outcome.reason);
          results[first + at] = typeof outcome === "bigint"
            ? { status: "fulfilled", value: new TaskHandle(this.#services, definition, outcome) }
            : { status: "rejected", reason: outcome.reason };
        });
      }
    };
    await Promise.all(Array.from({ length: CHUNKS_AT_ONCE }, submitChunks));
    if (failures.length === 0) return results.map((one) => (one as PromiseFulfilledResult<Task<Output, Yield>>).value);
    const reason = withOutcome(errorOf(ErrorCode.Cancelled, "an earlier task of submitMany has failed"), false);
    throw new SubmitManyError(results.fill({ status: "rejected", reason }, next), failures[0]);
  }

  /** The head of all tasks with these options, unless it depends on the input or on the time. */
  #sharedHead(definition: AnyDefinition, options: SubmitOptions<never>, parent: Running | null): Head | undefined {
    const varies = Object.values(options).some((value) => typeof value === "function" || value instanceof Date);
    const keyed = (options.key ?? options.unique ?? options.debounce ?? options.latest) !== undefined;
    if (varies || keyed || this.#submitter.needsWelcome(parent)) return undefined;
    return this.#submitter.head(definition, undefined, options, parent);
  }

  /** Returns the handle of an existing task, without asking the broker. Pass its definition to get its types, schemas and codec. */
  task<Output = unknown, Yield = unknown>(id: TaskIdLike, target?: Target<never, Output, Yield>): Task<Output, Yield> {
    const definition = target === undefined ? undefined : definitionOf(target);
    return new TaskHandle(this.#services, definition ?? UNTYPED, taskId(id), definition?.name ?? "");
  }

  /**
   * Gives an unfinished task a message for `step.receive`, and returns the task's id once the message is durable.
   * Name the task by its id, or by its type and idempotency key. After a lost connection it is resent until the timeout, and arrives once.
   */
  send(task: TaskIdLike | TaskByKey, topic: string, value?: unknown, options: SendOptions = {}): Promise<string> {
    return send(this.#services, task, topic, value, options);
  }

  /**
   * Serves the tasks and calls of one type, and returns once the broker has accepted the worker. It keeps the process alive.
   * The handler may be a plain function, an async function, or a generator whose items the caller reads with `yields`.
   */
  work<Input, Returned, Yielded>(
    target: TaskDefinition<never, unknown, unknown, Input, Returned, Yielded> | string,
    handler: Handler<Input, Returned, Yielded>, options: WorkOptions = {},
  ): Promise<Worker> {
    return LocalWorker.start(this.#registry, target, { single: handler as Handler<unknown, unknown, unknown> }, options);
  }

  /** Like `work`, but one call of the handler gets several tasks that have the same flow key. */
  workBatch<Input, Returned>(
    target: TaskDefinition<never, unknown, unknown, Input, Returned, unknown> | string,
    handler: BatchHandler<Input, Returned>, options: BatchOptions,
  ): Promise<Worker> {
    return LocalWorker.start(this.#registry, target, { batch: handler as BatchHandler<unknown, unknown> }, options);
  }

  /**
   * Lets this client's workers run until their queues are empty, and then closes them. The client stays open.
   * It does not wait for delayed tasks, for retries, or for tasks that other workers run. It also resolves if you close the workers.
   * It rejects if the broker refuses a worker, or is unreachable for the client's `timeout` while no handler runs. It rejects with
   * `PERMISSION` without the permission `monitor` on a queue, and with `WRONG_STATE` if tasks remain and none arrives for 30 s.
   */
  runUntilEmpty(): Promise<void> {
    return this.#registry.runUntilEmpty();
  }

  /**
   * Closes all workers, waits for unconfirmed submissions, and ends the session. Other operations reject with `CLOSED`.
   * `grace` limits the waiting, and its default is 5,000 ms. Inside a handler of this client, it only starts the stop and does not wait.
   */
  async close(options: CloseOptions = {}): Promise<void> {
    checkOptions("close", options, ["grace"]);
    const closing = this.#close(timeoutOf(options.grace, 5000, "grace"));
    if (!this.#registry.runsCaller) await closing;
  }

  async #close(grace: number): Promise<void> {
    let cancelTimer = (): void => undefined;
    const graceIsOver = new Promise<void>((resolve) => (cancelTimer = startTimer(grace, resolve)));
    await this.#registry.close(grace);
    await Promise.race([this.#submitter.idle(), graceIsOver]);
    cancelTimer();
    await this.link.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
