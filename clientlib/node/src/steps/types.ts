// The public types of durable steps.

import type { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import type { Target } from "../definition.js";
import type { WaitOptions } from "../link.js";
import type { TaskOptions } from "../options.js";
import type { Stored } from "./stored.js";

export interface RunOptions {
  /** Failed attempts after which the step rejects with `StepFailed`. Default 5. */
  maxAttempts?: number;
  /** Returns the milliseconds before the next attempt. `failures` counts from 1. Default: 1,000, doubling up to 300,000. */
  backoff?: (failures: number, error: unknown) => number;
  /** Return false to make a failure final. It is not asked about a `TransientError`. */
  retryIf?: (error: unknown) => boolean;
  /**
   * The time limit of each attempt, in milliseconds. The function then gets a signal, which aborts at that time, and the attempt fails
   * with `TIMEOUT`. With 0 or less, it fails without a call of the function. Default: no limit, and no signal.
   */
  timeout?: number;
  /** The codec of the value. Default: `json`. */
  codec?: Codec;
}

export interface ReceiveOptions {
  /** Default: the name of the step. */
  topic?: string;
  /** Milliseconds to wait, or a deadline. With 0 or less, it takes only a message that has arrived already. Default: no limit. */
  timeout?: number | Date;
  /** The codec of the message. Default: `json`. */
  codec?: Codec;
}

/** Give at least one topic or child. */
export interface RaceOptions<One extends Child = Child> extends Omit<ReceiveOptions, "topic"> {
  topics?: readonly string[];
  children?: readonly One[];
}

/** A message, or a child that has ended. */
export type RaceWinner<T = unknown, One extends Child = Child> =
  | { topic: string; value: T; child?: undefined }
  | { child: One; topic?: undefined; value?: undefined };

export interface CarryOptions {
  /** The codec of the value that one round passes to the next. Default: `json`. */
  codec?: Codec;
}

/** A message that travels with a submission. */
export interface StartMessage {
  topic: string;
  value?: unknown;
  /** The codec of the value. Default: `json`. */
  codec?: Codec;
}

export interface SendOptions extends WaitOptions {
  /** An idempotency key. The task gets only the first message that has it. Default: a random one. */
  key?: string;
  /** The codec of the message. Default: `json`. */
  codec?: Codec;
}

/** Names a task by the idempotency key with which it was submitted. */
export interface TaskByKey {
  type: string | { readonly name: string };
  key: string | number | bigint;
  /** The principal that submitted the task. Default: your own. */
  submitter?: string;
}

/** The step sets the child's idempotency key and parent, so the options that would conflict with those are missing. */
export type ChildOptions<Input = unknown> =
  Omit<TaskOptions<Input>, "key" | "parent" | "unique" | "debounce" | "debounceMax" | "latest" | "cancelRunning">;

/** A task that `step.submit` has submitted. */
export interface Child<Output = unknown> {
  readonly id: string;
  /** Returns the child's result, or rejects with its error. Call it after a step has waited for the child's end. */
  result(): Promise<Output>;
}

/**
 * The durable steps of a task. After a crash or a long wait the handler runs again from the top, and each finished step returns its
 * stored outcome. A name has 1 to 200 bytes, and must be unique within the task.
 *
 * During a wait of a second or more, the task leaves the worker. The promise of the step then never settles, so neither `catch` nor
 * `finally` runs. If the task is cancelled, the waiting or next step of each branch rejects with `CANCELLED`. See `compensation`.
 */
export interface Steps {
  /**
   * Runs `fn` with its own retries, and stores its value. You get the decoded value in the first run too, so a `Date` is a string,
   * although its type says otherwise. The steps that `strict` returns have the exact type.
   */
  run<T>(name: string, fn: (() => T | PromiseLike<T>) | ((signal: AbortSignal) => T | PromiseLike<T>), options?: RunOptions): Promise<T>;
  /**
   * A key that is the same at each attempt of this step, and unique otherwise. Pass it to other services as an idempotency key.
   * It changes with each round, and when an operator repeats a finished step. So call it in or after a step, or after `carried`.
   */
  key(name: string): string;
  /**
   * Returns the outcome of `work`, and keeps the task in the worker until then. Use it where a parallel branch awaits anything but a step.
   * It is no step: nothing is stored, and every replay does the work again.
   */
  hold<T>(work: PromiseLike<T>): Promise<T>;
  /** Waits for this many milliseconds, or until this date. A negative time counts as 0. */
  sleep(name: string, time: number | Date): Promise<void>;
  /**
   * Returns the oldest unread message of the topic, or `undefined` after the timeout. A message without a value is `null`.
   * One that cannot be decoded counts as read, and rejects with `INVALID_INPUT`. If that ends the task, a redrive takes the next message.
   */
  receive<T = unknown>(name: string, options?: ReceiveOptions & { timeout?: undefined }): Promise<T>;
  receive<T = unknown>(name: string, options: ReceiveOptions): Promise<T | undefined>;
  /** Submits a child task once. If the broker refuses it for good, the parent becomes a dead letter. */
  submit<Input, Output>(
    name: string, task: Target<Input, Output>, input: NoInfer<Input> | BlobRef, options?: ChildOptions<NoInfer<Input>>,
  ): Promise<Child<Output>>;
  /** Waits until all children have ended. Returns their results in the given order, or rejects with the first error in that order. */
  wait<const All extends readonly Child[]>(
    name: string, children: All,
  ): Promise<{ -readonly [At in keyof All]: All[At] extends Child<infer Output> ? Output : never }>;
  /** Returns the child that ended first, whether it succeeded or not. The others go on. */
  waitAny<One extends Child>(name: string, children: readonly One[]): Promise<One>;
  /**
   * Waits for a message with one of the topics, or for the end of one of the children, and stores which came first.
   * Returns `undefined` after the timeout. Other messages stay unread, and other children go on.
   */
  race<T = unknown, One extends Child = Child>(
    name: string, options: RaceOptions<One> & { timeout?: undefined },
  ): Promise<RaceWinner<T, One>>;
  race<T = unknown, One extends Child = Child>(name: string, options: RaceOptions<One>): Promise<RaceWinner<T, One> | undefined>;
  /** Returns false if a message is unread. Otherwise it closes the inbox, so that further messages are refused, and returns true. */
  closeInbox(name: string): Promise<boolean>;
  /** Returns the value that the previous round has passed to `continueAsNew`, or `initial` in the first round. It is no step. */
  carried<T = undefined>(initial?: T, options?: CarryOptions): Promise<T>;
  /**
   * Starts the handler again with an empty journal. The task keeps its id, its input and its unread messages. Return or await the
   * promise. It never resolves, and rejects with `CANCELLED` if the task is cancelled. It cannot follow a `yield` or a closed inbox.
   */
  continueAsNew(value?: unknown, options?: CarryOptions): Promise<never>;
  /**
   * Returns the same methods for steps that undo earlier ones. Call it at the top of the handler. From then on, a cancellation ends
   * every other step and none of these. Without this call, it ends the next step of each branch, even if that is a refund.
   *
   * Once such a step has started, a replay must reach it before it starts any other step. Otherwise the task becomes a dead letter.
   */
  compensation(): Steps;
  /** Call it as `strict(ctx.step)`. It is optional only so that your own implementation can do without it. */
  strict?(): StrictSteps;
  /** Call it as `patched(ctx.step, change)`, or on the result of `strict`. It is optional like that method. */
  patched?(change: string): Promise<boolean>;
  /** Call it as `uncancellable(ctx.step)`. It is optional like `strict`. */
  uncancellable?(): Steps;
  /** Call it as `runVersion(ctx.step)`. It is optional like `strict`. */
  version?(): Promise<number>;
}

type StepFunction<T> = (() => T | PromiseLike<T>) | ((signal: AbortSignal) => T | PromiseLike<T>);

/** The steps in strict mode. Their types say what the json codec makes of a value, such as a string of a `Date`. */
export interface StrictSteps extends Steps {
  /** Runs `fn` with its own retries, and stores its value. You get the decoded value in the first run too. */
  run<T>(name: string, fn: StepFunction<T>, options?: RunOptions & { codec?: undefined }): Promise<Stored<T>>;
  run<T>(name: string, fn: StepFunction<T>, options: RunOptions): Promise<T>;
  /** Returns the value that the previous round has passed to `continueAsNew`, or `initial` in the first round. It is no step. */
  carried<T = undefined>(initial?: T, options?: { codec?: undefined }): Promise<T | Stored<T>>;
  carried<T = undefined>(initial: T, options: CarryOptions): Promise<T>;
  compensation(): StrictSteps;
  strict(): StrictSteps;
  /**
   * A version marker for a change in the handler. It is false in a run that the old code has taken past this point, and true otherwise.
   * The answer is stored, so it is the same in every call and every replay of this round.
   */
  patched(change: string): Promise<boolean>;
}
