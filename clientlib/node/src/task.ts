// The handle of a submitted task: its result, its updates, its state, and its cancellation.

import type { Blobs } from "./blobs.js";
import { running, type LogLevel } from "./context.js";
import { decodeOutput, unpack, type AnyDefinition, type Payload } from "./definition.js";
import { errorOf, HillockError } from "./errors.js";
import type { Link, WaitOptions } from "./link.js";
import { checkOptions, timeoutOf, WAIT_OPTIONS } from "./options.js";
import { stateName, unknownTask, type Results, type Watcher } from "./results.js";
import { send } from "./steps/requests.js";
import type { SendOptions } from "./steps/types.js";
import * as wire from "./wire/index.js";

const { UpdateKind } = wire;
export const LOG_LEVELS: readonly LogLevel[] = ["debug", "info", "notice", "warn", "error"];
/** If this many bytes of updates wait for the reader, the task is not watched until they have been read. */
const UNREAD_MAX = 8 << 20;
const ITEM_COST = 128;

/** `scheduled` means delayed, blocked or waiting for a retry. The states from `done` on are final. */
export type TaskState = "scheduled" | "ready" | "leased" | "started" | "done" | "failed" | "cancelled" | "expired" | "lost" | "dead";

export type Update<Output = unknown, Yield = unknown> =
  | { kind: "progress"; done: number; text: string }
  | { kind: "log"; level: LogLevel; text: string }
  /** `phase` is a word such as `started`, `retry` or `cancelling`. */
  | { kind: "state"; phase: string; attempt: number }
  | { kind: "yield"; index: number; value: Yield }
  | { kind: "result"; value: Output };

export interface CancelOptions extends WaitOptions {
  /** Text that is kept with the task. */
  reason?: string;
  /** Also cancel the tasks that name it as their `parent`, and their descendants. Default false. */
  tree?: boolean;
}

/** A task in the broker. `JSON.stringify` gives its id and type, and `client.task(id)` returns a handle again. */
export interface Task<Output = unknown, Yield = unknown> {
  /** The 64-bit id in decimal. */
  readonly id: string;
  /** The task's type, or the empty string if the handle was made from an id alone. */
  readonly type: string;
  /**
   * Waits for the task and returns its result. If the task has not succeeded, this rejects with a `HillockError` that has `taskId`.
   * By default there is no timeout. A timeout or an abort ends only the wait, not the task.
   */
  result(options?: WaitOptions): Promise<Output>;
  /**
   * Iterates over all yields from the first, the progress, log lines and states from now on, and then the result.
   * Only yields and the result are never skipped. The timeout applies to each item, and by default there is none.
   */
  updates(options?: WaitOptions): AsyncGenerator<Update<Output, Yield>, void, undefined>;
  /** Like `updates`, but it gives only the yielded values. */
  yields(options?: WaitOptions): AsyncGenerator<Yield, void, undefined>;
  /** Asks the broker for the task's current state. */
  state(options?: WaitOptions): Promise<TaskState>;
  /** Cancels the task. If it is running, its handler's signal aborts. If it has started a step, a step rejects instead. */
  cancel(options?: CancelOptions): Promise<void>;
  /** Gives the task a message for `step.receive`, and resolves once that is durable. It is kept until a step takes it. */
  send(topic: string, value?: unknown, options?: SendOptions): Promise<void>;
}

/** @internal */
export interface TaskServices {
  link: Link;
  blobs: Blobs;
  results: Results;
}

type Arrival = { item: wire.UpdateItem; bytes: Uint8Array } | { result: Payload } | { error: HillockError };

/** @internal */
export class TaskHandle<Output, Yield> implements Task<Output, Yield> {
  readonly id: string;
  readonly type: string;
  readonly #services: TaskServices;
  readonly #definition: AnyDefinition;
  readonly #id: bigint;

  constructor(services: TaskServices, definition: AnyDefinition, id: bigint, type = definition.name) {
    this.id = id.toString();
    this.type = type;
    this.#services = services;
    this.#definition = definition;
    this.#id = id;
  }

  async result(options: WaitOptions = {}): Promise<Output> {
    checkOptions("result", options, WAIT_OPTIONS);
    const { results } = this.#services;
    const payload = await this.#wait<Payload>(options, (done, fail) => {
      const watcher = { done, fail };
      results.add(this.#id, watcher);
      return () => results.remove(this.#id, watcher);
    });
    return this.#value(payload, "output", options) as Output;
  }

  updates(options: WaitOptions = {}): AsyncGenerator<Update<Output, Yield>, void, undefined> {
    return this.#updates(options, true);
  }

  async *yields(options: WaitOptions = {}): AsyncGenerator<Yield, void, undefined> {
    for await (const update of this.#updates(options, false)) if (update.kind === "yield") yield update.value;
  }

  async state(options: WaitOptions = {}): Promise<TaskState> {
    checkOptions("state", options, WAIT_OPTIONS);
    const [info] = (await this.#request({ verb: wire.Verb.TaskShow }, options)).tasks;
    if (!info) throw unknownTask(this.id);
    return stateName(info.state) as TaskState;
  }

  async cancel(options: CancelOptions = {}): Promise<void> {
    checkOptions("cancel", options, [...WAIT_OPTIONS, "reason", "tree"]);
    await this.#request({ verb: wire.Verb.TaskCancel, text: options.reason, tree: options.tree }, options);
  }

  async send(topic: string, value?: unknown, options: SendOptions = {}): Promise<void> {
    await send(this.#services, this.#id, topic, value, options);
  }

  #request(request: wire.RequestInit, options: WaitOptions): Promise<wire.Reply> {
    return this.#services.link.request({ ...request, tasks: [this.#id] }, options).catch((error: unknown) => {
      throw error instanceof HillockError && error.code === "NOT_FOUND" ? unknownTask(this.id) : error;
    });
  }

  #wait<T>(options: WaitOptions, start: (resolve: (value: T) => void, reject: (error: unknown) => void) => () => void): Promise<T> {
    const limits = { timeout: timeoutOf(options.timeout, Infinity), signal: options.signal };
    return this.#services.link.wait<T>(`task ${this.id}`, limits, (resolve, reject) => {
      const cleanUp = start(resolve, reject);
      const waitEnds = running.getStore()?.waitsFor({ type: this.type, isCall: false });
      return () => {
        cleanUp();
        waitEnds?.();
      };
    });
  }

  #value(payload: Payload, which: "output" | "yields", { timeout = Infinity, signal }: WaitOptions): unknown {
    const definition = this.#definition;
    return unpack(this.#services.blobs, definition.codec, payload, { timeout, signal }, (data) => decodeOutput(definition, data, which));
  }

  async *#updates(options: WaitOptions, withResult: boolean): AsyncGenerator<Update<Output, Yield>, void, undefined> {
    checkOptions("updates", options, WAIT_OPTIONS);
    const { results } = this.#services;
    const arrivals: Arrival[] = [];
    let unread = 0;
    let watching = false;
    let wake: (() => void) | undefined;
    const put = (arrival: Arrival): void => {
      arrivals.push(arrival);
      wake?.();
    };
    const take = (item: wire.UpdateItem, bytes: Uint8Array): void => {
      if (!withResult && item.kind !== UpdateKind.Yield) return;
      put({ item, bytes: Buffer.from(bytes) });
      if ((unread += bytes.length + ITEM_COST) <= UNREAD_MAX) return;
      watching = false;
      results.remove(this.#id, watcher);
    };
    const updates = { take, nextYield: 0, askedAtGap: -1, askedAtResult: -1 };
    const watcher: Watcher = { done: (result) => put({ result }), fail: (error) => put({ error }), updates };
    try {
      for (;;) {
        if (arrivals.length === 0) {
          await this.#wait<void>(options, (resolve) => {
            if (!watching) results.add(this.#id, watcher);
            [watching, wake] = [true, resolve];
            return () => (wake = undefined);
          });
        }
        for (const arrival of arrivals.splice(0)) {
          options.signal?.throwIfAborted();
          if ("error" in arrival) throw arrival.error;
          if ("result" in arrival) {
            if (withResult) yield { kind: "result", value: (await this.#value(arrival.result, "output", options)) as Output };
            return;
          }
          unread -= arrival.bytes.length + ITEM_COST;
          const update = await this.#update(arrival.item, arrival.bytes, options);
          if (update) yield update;
        }
      }
    } finally {
      results.remove(this.#id, watcher);
    }
  }

  async #update(item: wire.UpdateItem, bytes: Uint8Array, options: WaitOptions): Promise<Update<Output, Yield> | undefined> {
    switch (item.kind) {
      case UpdateKind.Progress:
        return { kind: "progress", done: item.number / 1e6, text: Buffer.from(bytes).toString() };
      case UpdateKind.Log:
        return { kind: "log", level: LOG_LEVELS[item.level] ?? "error", text: Buffer.from(bytes).toString() };
      case UpdateKind.State:
        return { kind: "state", phase: wire.enumName(wire.Phase, item.level).toLowerCase(), attempt: item.number };
      case UpdateKind.Yield:
        if (item.code) throw errorOf(item.code, `cannot read yield ${item.number} of task ${this.id}`);
        return { kind: "yield", index: item.number, value: (await this.#value({ kind: item.payload, bytes }, "yields", options)) as Yield };
      default:
        return undefined;
    }
  }
}
