// The errors of the library, and the ones that a handler throws to choose what happens to its task.

import { inspect, types } from "node:util";
import { shareClass, sharedByCopies } from "./copies.js";
import * as wire from "./wire/index.js";

type Snake<S extends string> = S extends `${infer First}${infer Rest}`
  ? `${First extends Uppercase<First> ? "_" : ""}${Uppercase<First>}${Snake<Rest>}`
  : "";

/** The name of an error code, as the `hillock` command prints it, such as `NOT_FOUND`. A newer broker's code is its number. */
export type ErrorName = Snake<Uncapitalize<keyof typeof wire.ErrorCode>> | `${number}`;

/** In the text of a failure, this separates the message from the exception's class and stack. */
export const DETAILS = "\n\nException class: ";

const DAY = 86_400_000;
const NUMBERS = new Map<string, number>(Object.values(wire.ErrorCode).map((code) => [wire.enumName(wire.ErrorCode, code), code]));

export interface HillockErrorOptions {
  /** Milliseconds until another attempt makes sense. Default 0: not specified. */
  retryAfter?: number;
  /** A 32-bit number of your own that reaches the caller. Default 0. */
  appCode?: number;
  cause?: unknown;
}

/** The base of all errors. Test `code` to tell them apart. */
export class HillockError extends Error {
  readonly code: ErrorName;
  /** The message without the code. */
  readonly text: string;
  /** Milliseconds until another attempt makes sense, or 0 if that is not known. */
  readonly retryAfter: number;
  /** The number that the handler gave its error, or 0. */
  readonly appCode: number;
  /** True if the request was sent and may have taken effect. Either way, the client does not send it again. */
  outcomeUnknown = false;
  /** The id of the task that ended with this error. It is undefined if only your wait has failed. */
  declare taskId?: string;
  /** The final state of that task, such as `dead` or `cancelled`. */
  declare state?: string;
  /** The class of the exception in the worker, such as `TypeError`. */
  declare exceptionClass?: string;
  /** The stack trace of the exception in the worker. */
  declare remoteStack?: string;
  /** Which case of its code this is, such as `limit`. It is undefined if the code says all that is known. Later versions add reasons. */
  declare reason?: string;
  /** What the reason is about, such as `queue_length_max` or the name of a step. */
  declare subject?: string;

  constructor(code: ErrorName, text: string, options: HillockErrorOptions = {}) {
    super(text ? `${text} (${code})` : code, "cause" in options ? { cause: options.cause } : undefined);
    Object.defineProperty(this, "name", { value: new.target.name, writable: true, configurable: true });
    this.code = code;
    this.text = text;
    this.retryAfter = options.retryAfter ?? 0;
    this.appCode = options.appCode ?? 0;
  }
}

/** Throw it in a handler to have the task retried, after `retryAfter` milliseconds if you give that. It uses an attempt. */
export class TransientError extends HillockError {
  constructor(text = "", options?: HillockErrorOptions) {
    super("TRANSIENT", text, options);
  }
}

/** Throw it in a handler to make the task a dead letter at once. */
export class PermanentError extends HillockError {
  constructor(text = "", options?: HillockErrorOptions) {
    super("PERMANENT", text, options);
  }
}

/** A value is missing, unknown or out of range. If a handler throws it, the task ends as `failed` and is not retried. */
export class InvalidInputError extends HillockError {
  constructor(text = "", options?: HillockErrorOptions) {
    super("INVALID_INPUT", text, options);
  }
}

/** Throw it in a handler to put the task back without using an attempt. A call fails with `TRANSIENT` instead. */
export class RetryLater extends Error {
  override name = "RetryLater";

  /** @param delay Milliseconds until the task runs again, at most 49 days. Default 1,000. */
  constructor(readonly delay = 1000) {
    super(`try again in ${delay} ms`);
    if (!(delay >= 0 && delay <= 49 * DAY)) throw new RangeError(`the delay must be between 0 ms and 49 days, got ${delay}`);
  }
}

/** Like `RetryLater`, but it also pauses the task's flow key for all workers, or the whole queue if the task has no flow key. */
export class RateLimited extends RetryLater {
  override name = "RateLimited";

  /** @param retryAfter Milliseconds, or the text of an HTTP `Retry-After` header. A missing or unreadable header means 1,000. */
  constructor(retryAfter?: number | string | null) {
    super(typeof retryAfter === "number" ? retryAfter : headerDelay(retryAfter?.trim() ?? ""));
  }
}

function headerDelay(header: string): number {
  const delay = /^-?\d+(\.\d*)?$/.test(header) ? Number(header) * 1000 : header.endsWith("GMT") ? Date.parse(header) - Date.now() : NaN;
  return Number.isNaN(delay) ? 1000 : Math.min(Math.max(delay, 0), DAY);
}

shareClass(HillockError, "HillockError", (error) => typeof error.code === "string" && "appCode" in error && "outcomeUnknown" in error);
shareClass(TransientError, "TransientError");
shareClass(PermanentError, "PermanentError");
shareClass(InvalidInputError, "InvalidInputError");
shareClass(RetryLater, "RetryLater", ({ delay, message }) => typeof delay === "number" && message === `try again in ${delay} ms`);
shareClass(RateLimited, "RateLimited", (error) => error instanceof RetryLater && error.name === "RateLimited");

const CLASSES = new Map([["TRANSIENT", TransientError], ["PERMANENT", PermanentError], ["INVALID_INPUT", InvalidInputError]]);
const fromLibrary = sharedByCopies("fromLibrary", new WeakSet<Error>());

/** Makes an error of the library. A handler that lets such an error escape does not pass its code on as its own. */
export function errorOf(code: number, text: string, retryAfter = 0, appCode = 0): HillockError {
  const name = wire.enumName(wire.ErrorCode, code) as ErrorName;
  const Class = CLASSES.get(name);
  const error = Class ? new Class(text, { retryAfter, appCode }) : new HillockError(name, text, { retryAfter, appCode });
  fromLibrary.add(error);
  return error;
}

export function isFromLibrary(error: Error): boolean {
  return fromLibrary.has(error);
}

export function codeNumber(error: HillockError): number {
  return NUMBERS.get(error.code) ?? (Number(error.code) & 0xffff || wire.ErrorCode.Internal);
}

export function invalid(text: string): HillockError {
  return errorOf(wire.ErrorCode.InvalidInput, text);
}

/** The cause of an error as data. An empty text counts as none. */
export interface Cause {
  reason?: string | undefined;
  subject?: string | undefined;
}

export function because(error: HillockError, { reason, subject }: Cause = {}): HillockError {
  return Object.assign(error, reason ? { reason } : {}, reason && subject ? { subject } : {});
}

/** The cause of one item of RESULTS or ANSWER. */
export function itemCause(message: { causes: readonly wire.ItemCause[] }, place: number): Cause | undefined {
  return message.causes.find(({ item }) => item === place);
}

export function refusal(message: { code: number; text: string; retryAfterMs?: number } & Cause): HillockError {
  return because(errorOf(message.code, message.text, message.retryAfterMs), message);
}

/** True if the broker may accept the same frame later. */
export function isTemporary(code: number): boolean {
  const { Again, QueueFull, DiskFull, ResourceExhausted, Unavailable, IntegrityMismatch } = wire.ErrorCode;
  return ([Again, QueueFull, DiskFull, ResourceExhausted, Unavailable, IntegrityMismatch] as number[]).includes(code);
}

/** Unlike `instanceof`, it also knows the errors of another `vm` context, such as those of Node.js inside a Jest test. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value);
}

/** The message of anything that can be thrown. It never throws itself. */
export function messageOf(error: unknown): string {
  try {
    if (error instanceof HillockError) return String(error.text);
    if (typeof error !== "object" || error === null) return String(error);
    const { message } = error as { message?: unknown };
    if (typeof message === "string") return message;
    return inspect(isError(error) ? message : error, { breakLength: Infinity });
  } catch {
    return "a value that cannot be printed";
  }
}

const ENDINGS: Record<string, string> = { dead: "is a dead letter", cancelled: "was cancelled", expired: "expired", lost: "was lost" };

/** Takes apart the stored text of a failure. */
export function failureOf(data: Uint8Array): { message: string; details?: Pick<HillockError, "exceptionClass" | "remoteStack"> } {
  const [message = "", ...rest] = new TextDecoder().decode(data).split(DETAILS);
  if (rest.length === 0) return { message };

  const [exceptionClass = "", ...stack] = rest.join(DETAILS).split("\n");
  return { message, details: { exceptionClass, remoteStack: stack.join("\n") } };
}

/** The error that a call or a task has ended with. */
export function remoteError(code: number, data: Uint8Array, appCode: number, task?: { id: string; state: string }): HillockError {
  const { message, details } = failureOf(data);
  const text = task ? `task ${task.id} ${ENDINGS[task.state] ?? "failed"}${message && ": "}${message}` : message;
  const error = errorOf(code, text, 0, appCode);
  if (task) Object.assign(error, { taskId: task.id, state: task.state });
  return Object.assign(error, details);
}

/** A copy that also states whether the request can have had an effect. Several requests may share the original. */
export function withOutcome(error: HillockError, unknown: boolean, what = "it may have been carried out"): HillockError {
  const text = `${error.text}; ${unknown ? `outcome unknown: ${what}` : "not submitted"}`;
  return Object.assign(because(errorOf(codeNumber(error), text, error.retryAfter, error.appCode), error), { outcomeUnknown: unknown });
}
