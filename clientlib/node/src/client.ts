// The client: everything for tasks, plus calls, events, blobs and administration.
import type { Readable } from "node:stream";
import type { BlobRef, BlobSource } from "./blobs.js";
import { type CallOptions, Calls, type DirectoryOptions, type Registration, type StreamOptions } from "./calls.js";
import { TaskClient } from "./core.js";
import { definitionOf, type Target } from "./definition.js";
import { defineEvent, type EventDefinition, Events, type PublishOptions, type SubscribeOptions, type Subscription } from "./events.js";
import type { WaitOptions } from "./link.js";
import { checkOptions } from "./options.js";
import { Queue } from "./queue.js";
import { type Reply, request, type RequestFields, type Verb } from "./requests.js";
import { Schedules } from "./schedules.js";
import { TaskAdmin } from "./task_admin.js";

function eventOf(event: EventDefinition | string): EventDefinition {
  return typeof event === "string" ? defineEvent(event) : event;
}

/** One connection to a broker or a cluster. Share it across your program: it can submit, work, call and subscribe at the same time. */
export class Client extends TaskClient {
  /** Tasks that the broker submits by a cron expression, at an interval, or once. */
  readonly schedules = new Schedules(this.link, this.blobs);
  /** Inspects, searches and repairs tasks. */
  readonly tasks = new TaskAdmin(this.link, this.blobs);
  readonly #calls = new Calls(this.link, this.blobs, this.hooks);
  readonly #events = new Events(this.link, this.blobs, this.hooks);

  /** Runs a task's handler on a connected worker now, and returns its result. Nothing is stored, and nothing is retried. */
  async call<Input, Output>(task: Target<Input, Output>, input: NoInfer<Input> | BlobRef, options: CallOptions = {}): Promise<Output> {
    return (await this.#calls.call(definitionOf(task), input, options)) as Output;
  }

  /** Calls a handler that is a generator, and yields its items. The call starts with your loop, and leaving the loop cancels it. */
  stream<Input, Yield>(
    task: Target<Input, unknown, Yield>, input: NoInfer<Input> | BlobRef, options: StreamOptions = {},
  ): AsyncGenerator<Yield, void> {
    return this.#calls.stream(definitionOf(task), input, options) as AsyncGenerator<Yield, void>;
  }

  /** Calls every matching worker, and returns the outcomes as `Promise.allSettled` does. Fails with `NOT_DELIVERED` if none matches. */
  async callAll<Input, Output>(
    task: Target<Input, Output>, input: NoInfer<Input> | BlobRef, options: Omit<CallOptions, "to" | "wait"> = {},
  ): Promise<PromiseSettledResult<Output>[]> {
    return (await this.#calls.callAll(definitionOf(task), input, options)) as PromiseSettledResult<Output>[];
  }

  /** Returns the workers that serve a task now, or all registrations if you name no task. */
  directory(task: { name: string } | string = "", options: DirectoryOptions = {}): Promise<Registration[]> {
    return this.#calls.directory(typeof task === "string" ? task : task.name, options);
  }

  /** Publishes an event, and returns the number of subscriptions that get it. After a lost connection it is resent until the timeout. */
  async publish<Input>(
    event: EventDefinition<unknown, Input> | string, data: NoInfer<Input> | BlobRef, options: PublishOptions = {},
  ): Promise<number> {
    return this.#events.publish(eventOf(event), data, options);
  }

  /** Deletes the retained value of an event type and key. Subscribers get an empty event, whose JSON data is `undefined`. */
  async clearRetained(event: { name: string } | string, options: WaitOptions & { key?: string } = {}): Promise<void> {
    checkOptions("clearRetained", options, ["key", "timeout", "signal"]);
    await this.#events.send(typeof event === "string" ? event : event.name, new Uint8Array(), { ...options, retain: true });
  }

  /** Subscribes to an event type, to `PREFIX.*` or to `*`. Once this resolves, you get every matching event while you are connected. */
  async subscribe<Data = unknown>(
    event: EventDefinition<Data, unknown> | string, options: SubscribeOptions = {},
  ): Promise<Subscription<Data>> {
    return (await this.#events.subscribe(eventOf(event), options)) as Subscription<Data>;
  }

  /**
   * Uploads content of any size with bounded memory, and continues after a lost connection. Use the reference soon, because the
   * broker deletes blobs that nothing refers to. `timeout` limits each wait for the broker, not the whole upload.
   */
  async putBlob(source: BlobSource, { mediaType = "", ...options }: WaitOptions & { mediaType?: string } = {}): Promise<BlobRef> {
    checkOptions("putBlob", options, ["mediaType", "timeout", "signal"]);
    return this.blobs.put(source, mediaType, options);
  }

  /**
   * Downloads a blob, given its reference or its SHA-256, and continues after a lost connection. If the content does not match the
   * digest, the stream fails instead of ending. `timeout` limits each wait for the broker, not the whole download.
   */
  getBlob(blob: BlobRef | string, options: WaitOptions = {}): Readable {
    checkOptions("getBlob", options, ["timeout", "signal"]);
    return this.blobs.get(blob, options);
  }

  /** Returns a handle for the settings and counters of a queue, given its name or a task that waits in it. */
  queue(queue: string | { name: string; options: { queue?: string } }): Queue {
    return new Queue(this.link, typeof queue === "string" ? queue : queue.options.queue || queue.name);
  }

  /**
   * Sends any administrative request of the protocol. Unless you give a `limit`, a list comes with all its pages.
   *
   * ```ts
   * const { workers } = await client.request("WorkerList");
   * ```
   */
  request<V extends Verb>(verb: V, fields: RequestFields<V> = {}, options: WaitOptions = {}): Promise<Reply<V>> {
    return request(this.link, verb, fields, options);
  }
}
