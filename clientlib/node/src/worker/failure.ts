// What a worker does when a handler throws: it classifies the error, applies the retry options, logs it and tells the broker.

import { codeNumber, DETAILS, HillockError, isError, isFromLibrary, messageOf, RateLimited, RetryLater } from "../errors.js";
import { milliseconds, UINT_MAX } from "../options.js";
import { blameOf, replayedErrors, StepFailed } from "../steps/errors.js";
import * as wire from "../wire/index.js";
import type { Exit } from "./exit.js";
import type { Job } from "./job.js";
import { hasJournal } from "./steps.js";

const { ErrorCode, ReportVerb } = wire;
/** The bytes that the broker keeps of an error. */
const TEXT_MAX = 4096;
/** The bytes of a message that its stack trace never displaces. */
const MESSAGE_MIN = 1024;
const CAUSES_MAX = 5;
export const RETRIED: number[] = [ErrorCode.Transient, ErrorCode.Timeout, ErrorCode.ResourceExhausted, ErrorCode.Internal];
const FINAL: number[] = [
  ErrorCode.InvalidInput, ErrorCode.IntegrityMismatch, ErrorCode.Permanent, ErrorCode.Security, ErrorCode.Dependency,
];

/** The input or the result does not fit the task's definition. A newer worker may be able to run it, so it becomes a dead letter. */
export class Mismatch extends Error {}

/** At most `size` bytes of valid UTF-8. NUL is escaped because it ends the text for C programs. */
export function clip(text: string, size = TEXT_MAX): Buffer {
  const bytes = Buffer.from(String(text).slice(0, size).replaceAll("\0", "\\x00"));
  let end = Math.min(size, bytes.length);
  while (((bytes[end] ?? 0) & 0xc0) === 0x80) end--;
  return bytes.subarray(0, end);
}

interface Failure {
  code: number;
  text: string;
  appCode?: number;
  retryAfter?: number;
  /** The handler chose the code. */
  deliberate?: boolean;
  /** A retry would replay the same error, so the task becomes a dead letter whatever the code is. */
  final?: boolean;
}

function className(error: unknown): string {
  const own = typeof error === "object" ? (error as { name?: unknown } | null)?.name : undefined;
  const name = own === "Error" && isError(error) ? error.constructor.name : own;
  return typeof name === "string" && name ? name.slice(0, 200).replaceAll("\n", " ") : "Error";
}

/** An error that the library threw to the handler belongs to an inner operation, so its code is not the task's own. */
export function classify(error: unknown, isCall: boolean): Failure {
  if (error instanceof Mismatch) return { code: ErrorCode.InvalidInput, text: error.message, deliberate: true };
  if (error instanceof RetryLater) return { code: ErrorCode.Transient, text: error.message, deliberate: true };
  if (!(error instanceof HillockError)) return { code: ErrorCode.Internal, text: `${className(error)}: ${messageOf(error)}` };
  const code = codeNumber(error);
  const appCode = error.appCode >>> 0;
  if (error instanceof StepFailed) {
    return { code: RETRIED.includes(code) || FINAL.includes(code) ? code : ErrorCode.Permanent, text: error.message, final: true };
  }
  if (replayedErrors.has(error)) return { code: error.taskId ? ErrorCode.Dependency : ErrorCode.Permanent, text: error.text, final: true };
  if (isFromLibrary(error) && FINAL.includes(code)) {
    return { code: ErrorCode.Dependency, text: `an inner call or task failed: ${error.text || error.code}`, appCode };
  }
  if (isFromLibrary(error) || code === ErrorCode.Ok || !(isCall || RETRIED.includes(code) || FINAL.includes(code))) {
    const parts = [className(error), code !== ErrorCode.Internal && error.code, error.text];
    return { code: ErrorCode.Internal, text: parts.filter(Boolean).join(": ") };
  }
  const retryAfter = error.retryAfter > 0 ? Math.min(Math.ceil(error.retryAfter), UINT_MAX) : 0;
  return { code, text: error.text, appCode, retryAfter, deliberate: true };
}

/** The message, followed by the class and the stack traces of the error and its causes. */
export function withDetails(text: string, error: unknown): Buffer {
  const stacks: string[] = [];
  type Thrown = { stack?: unknown; cause?: unknown } | null | undefined;
  for (let one = error as Thrown; one && stacks.length < CAUSES_MAX; one = one.cause as Thrown) {
    if (typeof one.stack !== "string" && one === error) break;
    const stack = typeof one.stack === "string" ? one.stack : messageOf(one);
    const frames = stack.indexOf("\n    at ");
    stacks.push(frames > 600 ? stack.slice(0, 600) + stack.slice(frames) : stack);
  }
  const message = text.replaceAll(DETAILS, DETAILS.slice(1));
  if (stacks.length === 0) return clip(message);
  const room = TEXT_MAX - Math.min(Buffer.byteLength(message), MESSAGE_MIN);
  const details = clip(`${DETAILS}${className(error)}\n${stacks.join("\nCaused by: ")}`, room);
  return Buffer.concat([clip(message, TEXT_MAX - details.length), details]);
}

/** The failed attempts before this one. Deliveries that were given back do not count, so only the broker knows the number. */
async function history(job: Job): Promise<Pick<wire.TaskInfo, "failed" | "attempts">> {
  const { ref, leases, signal } = job;
  while (ref.attempt > 1) {
    try {
      const [info] = (await leases.link.request({ verb: wire.Verb.TaskShow, tasks: [ref.task] }, { signal, timeout: Infinity })).tasks;
      if (info) return info;
      break;
    } catch (error) {
      if (signal.aborted || !(error instanceof HillockError) || error.code !== "NETWORK") break; // such as without the permission "see"
    }
  }
  // The deliveries of a task with steps say nothing about its failures, so only the queue's limit applies to it.
  return { failed: ref.attempt === 1 || (await hasJournal(job)) ? 0 : ref.attempt - 1, attempts: [] };
}

/** True if the task may have reached the worker's own limit on attempts, or may be at the last of them. */
export function needsHistory(job: Job): boolean {
  const limit = job.worker.attemptLimit(job);
  return limit > 0 && job.ref.attempt > 1 && job.ref.attempt >= limit && !(limit === 1 && job.worker.hasPostponed(job));
}

/** A crash or a time limit fails an attempt without this worker, so the broker may deliver a task that has no attempts left. */
export async function checkHistory(job: Job): Promise<void> {
  const limit = job.worker.attemptLimit(job);
  const { failed, attempts } = await history(job);
  job.failures = failed;
  if (job.settled || job.worker.hasPostponed(job)) return;
  if (failed < limit && (!job.worker.isOnce(job) || (await hasJournal(job)))) return;
  const last = attempts.at(-1);
  const text = `no attempts are left (the limit is ${limit})${last ? `; the last failure: ${last.text}` : ""}`;
  job.leases.link.log.error(`${job.description} is not run: ${text}`);
  job.fail(ReportVerb.Reject, last && RETRIED.includes(last.code) ? last.code : ErrorCode.Internal, clip(text));
}

/** Returns the milliseconds until the next attempt, 0 for the queue's backoff, or undefined if there must be no further attempt. */
async function retryDelay(job: Job, error: unknown, { code, retryAfter }: Failure): Promise<number | undefined> {
  const { retryIf, backoff } = job.worker.options;
  const limit = job.worker.attemptLimit(job);
  if (retryIf && code !== ErrorCode.Transient && !retryIf(error, job.context)) return undefined;
  const failures = limit > 1 || backoff ? (await history(job)).failed + 1 : 1;
  if (limit > 0 && failures >= limit) return undefined;
  return retryAfter || (backoff ? Math.min(Math.max(milliseconds("backoff", backoff(failures, error)), 1), UINT_MAX) : 0);
}

async function report(job: Job, error: unknown): Promise<void> {
  if (error instanceof RetryLater && !job.isCall) return job.worker.postpone(job, Math.ceil(error.delay), error instanceof RateLimited);
  if (job.replay?.isCancellation(error)) return job.reportCancelled();
  const failure = classify(error, job.isCall);
  const { code, text, appCode, deliberate, final } = failure;
  const plain = error instanceof Mismatch || (job.isCall && deliberate);
  const retried = RETRIED.includes(code) && !final;
  const delay = retried && !job.isCall ? await retryDelay(job, error, failure) : 0;
  if (job.settled) return;
  if (job.stopReason) return job.reportCancelled();
  const rejected = delay === undefined || error instanceof Mismatch || final;
  const outcome = job.isCall || (retried && !rejected) ? "" : " and will not be retried";
  const line = `${job.description} failed${outcome}: ${text.slice(0, 1000)}`.replace(/\p{Cc}/gu, " ");
  if (deliberate && !outcome) job.leases.link.log.warn(line);
  else job.leases.link.log.error(line, ...(plain ? [] : [error]));
  const bytes = plain ? clip(text) : withDetails(text, error);
  job.fail(rejected ? ReportVerb.Reject : ReportVerb.Fail, code, bytes, appCode, delay, blameOf(error));
}

/** Settles a job with its handler's error. It never rejects, whatever the error's getters or the retry options do. */
export async function fail(job: Job, error: unknown): Promise<void> {
  if (job.settled) return;
  if (job.stopReason) return job.reportCancelled();
  try {
    await report(job, error);
  } catch (second) {
    const text = `${messageOf(error)}; while that was handled: ${messageOf(second)}`;
    job.leases.link.log.error(`${job.description} failed: ${text}`);
    job.fail(ReportVerb.Fail, ErrorCode.Internal, clip(text));
  }
}

/** The name in the source of the error's class. Unlike `error.name`, it holds no data. */
function declaredClass(error: unknown): string | undefined {
  try {
    return isError(error) ? String((Object.getPrototypeOf(error) as object).constructor.name) : undefined;
  } catch {
    return undefined; // a getter or a proxy has thrown
  }
}

/**
 * What the log of a running task should show about the end of its process.
 * The error may come from a task of another namespace or submitter, so its message and its stack are left out.
 */
export function describeExit({ code, crash }: Exit): Buffer {
  if (!crash) return clip(`the worker exited with code ${code} while this task ran`);

  const kind = crash.isRejection ? "unhandled rejection" : "uncaught exception";
  const name = declaredClass(crash.error);
  const cause = name ? `${kind} of ${name}` : kind;
  return clip(`the worker crashed while this task ran: ${cause}; its standard error has the details`);
}
