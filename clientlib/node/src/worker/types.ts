// The public types of workers.

import type { BlobRef } from "../blobs.js";
import type { Context } from "../context.js";
import type { WaitOptions } from "../link.js";
import type { Params } from "../options.js";

type Awaitable<T> = T | PromiseLike<T>;

/**
 * Runs one task or call. If it throws or returns an `Error`, the task is retried, unless the error's class chooses another outcome.
 * A retry restarts a generator and skips as many items as were already stored, so yield in the same order each time.
 */
export type Handler<Input, Output, Yield> = (input: Input, context: Context) =>
  | Awaitable<Output | BlobRef>
  | AsyncGenerator<Yield | BlobRef, Output | BlobRef, undefined>
  | Generator<Yield | BlobRef, Output | BlobRef, undefined>;

/**
 * Runs a batch. It returns an array with a result or an `Error` for each input, in the same order, or nothing if there are no results.
 * If it throws, the tasks go back without using an attempt, and each then runs alone.
 */
export type BatchHandler<Input, Output> = (inputs: Input[], contexts: Context[]) =>
  Awaitable<readonly (Output | BlobRef | Error)[] | (undefined extends Output ? void : never)>;

/** `timeout` and `signal` apply to the wait for the broker to accept the worker. */
export interface WorkOptions extends WaitOptions {
  /** How many tasks and calls run at a time. For a batch handler, it counts batches. Default 1. */
  concurrency?: number;
  /**
   * How many more tasks wait in this worker, which speeds up short tasks. Default 0.
   * With "auto", it grows up to 512 while tasks take less than 1 ms, and tasks that a slow one holds up return to their queue.
   * That needs a broker of version 0.6.0 or later, and never prefetches an at-most-once task.
   */
  prefetch?: number | "auto";
  /** Describes this worker to the `require` option of tasks and calls. */
  params?: Params;
  /** The name is that of a queue. The handler gets its tasks of any type, and no calls. Default false. */
  byQueue?: boolean;
  /** The namespaces in which the worker is visible. Default: the client's. */
  namespaces?: readonly string[];
  /** A lower cost is preferred, in a queue that selects by cost. Default 0. */
  cost?: number;
  /** The models or caches that this worker has loaded, for the `hot` option of tasks. */
  hot?: readonly string[];
  /** The version of a handler with steps. Raise it when you change the steps: see `runVersion`. It needs a broker of 0.7.0. Default 0. */
  version?: number;
  /** Return false to make the task a dead letter instead of retrying it. It is not asked about a `TransientError`. */
  retryIf?: (error: unknown, context: Context) => boolean;
  /** Returns the milliseconds before the next attempt. `failures` counts from 1. Default: the queue's exponential backoff. */
  backoff?: (failures: number, error: unknown) => number;
}

export interface BatchOptions extends WorkOptions {
  /** How many more tasks wait in this worker, so that the next batch fills while one runs. Default 0. */
  prefetch?: number;
  /** The most tasks in one batch. */
  size: number;
  /** Milliseconds that the first task of a batch waits for others. Default 50. */
  wait?: number;
  /** The most payload bytes in one batch. A larger task runs alone. Default: no limit. */
  maxBytes?: number;
}

export interface CloseOptions {
  /** Milliseconds that running handlers get to finish. Then their signals abort, and their tasks go back to the queue. */
  grace?: number;
}

/** Serves one type of task until you close it. */
export interface Worker extends AsyncDisposable {
  /**
   * Resolves when the worker has stopped, after `close` or after `hillock worker drain` or `hillock worker stop`.
   * It rejects if the worker ends for another reason, such as a revoked token. That error is also logged, so you need not handle it.
   */
  readonly closed: Promise<void>;
  /**
   * Takes no more tasks, gives back those that have not started, and waits for running ones. By default, `grace` has no limit.
   * In that case, the broker gets the client's `timeout` to acknowledge the outcomes. If it does not, a warning is logged.
   * Inside one of this worker's handlers, it only starts the stop and does not wait.
   */
  close(options?: CloseOptions): Promise<void>;
}
