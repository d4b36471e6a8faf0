// The context of a running handler, and what new tasks and calls inherit from it.

import { AsyncLocalStorage } from "node:async_hooks";
import { createHmac } from "node:crypto";
import { sharedByCopies } from "./copies.js";
import { invalid } from "./errors.js";
import { headerList, type Inherited, type TaskOptions } from "./options.js";
import type { Steps } from "./steps/types.js";
import type * as wire from "./wire/index.js";
import type { Wait } from "./worker/lending.js";

export type LogLevel = "debug" | "info" | "notice" | "warn" | "error";

/** The task or call that a handler is running. Its methods also work while the handler blocks the event loop. */
export interface Context {
  /** The task's id in decimal, or the empty string in a call. */
  readonly id: string;
  readonly isCall: boolean;
  /** The number of this delivery, from 1. It also counts deliveries that were given back or suspended. In a call it is 0. */
  readonly attempt: number;
  /** True if a failure of this attempt ends the task, because it has no attempt left. In a call it is true. */
  readonly lastAttempt: boolean;
  readonly type: string;
  /** The task's queue, or the empty string in a call. */
  readonly queue: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The sender's W3C traceparent, or the empty string. */
  readonly trace: string;
  /** The authenticated sender, or the empty string. */
  readonly principal: string;
  readonly flowKey: string;
  readonly priority: number;
  /** Aborts when the task is cancelled, exceeds its time limit, or loses its lease. Its reason is a `HillockError`. */
  readonly signal: AbortSignal;
  /** Throws the signal's reason if the handler should stop. Unlike the signal, it also notices that inside a synchronous loop. */
  readonly throwIfAborted: () => void;
  /** Reports the finished part, from 0 to 1, to clients that watch the task. It also counts as the task's heartbeat. */
  readonly progress: (done: number, text?: string) => void;
  /** Sends a line of up to 4,096 bytes to clients that watch the task. The default level is `info`. */
  readonly log: (text: string, level?: LogLevel) => void;
  /** Moves the attempt timeout to this many milliseconds from now, and also the lease in a queue with `--renew task`. */
  readonly extend: (milliseconds: number) => void;
  /** Durable steps, with which the handler goes on where it stopped. A call or a batch handler cannot use them. */
  readonly step: Steps;
}

/** Connects a client to a tracing library. */
export interface Hooks {
  /** Returns the current span as W3C Trace Context. New tasks and calls carry it to their handler. */
  traceContext?(): { traceparent?: string | undefined; tracestate?: string | undefined } | undefined;
  /**
   * Wraps each run of a handler, for example in a span. A batch has several contexts.
   * `run` also rejects if the task is given back before its handler is called.
   * Call `run` once and await it. It rejects with the handler's error, and the task then fails even if you catch that error.
   */
  aroundHandler?(contexts: readonly Context[], run: () => Promise<void>): Promise<unknown>;
}

/** A context, with what the library needs to know about it. */
export interface Running extends Context {
  /** The secret id of the session that holds the task. */
  readonly session: Uint8Array;
  /** The task has its outcome. In a batch, all tasks have theirs. */
  readonly ended: boolean;
  /** Announces a wait for a task or a call, and returns a function that ends it. */
  waitsFor(wait: Wait): (() => void) | undefined;
}

export const running = sharedByCopies("running", new AsyncLocalStorage<Running>());

/** The context of the handler that runs this code, or undefined outside a handler. In a batch, it is that of the first task. */
export function currentContext(): Context | undefined {
  return running.getStore();
}

/** The task from which new work inherits, or null. A timer keeps the context in which it was started, even after that task has ended. */
export function currentParent(): Running | null {
  const context = running.getStore();
  return context && !context.ended ? context : null;
}

const HEADERS_MAX = 64;
const TRACE_STATE_MAX = 512;
const INHERITED: readonly Inherited[] = ["trace", "parent", "flowKey"];

/** Without a trace of its own, a task or call continues the current span, or else the trace of the running task. */
export function withTrace(
  hooks: Hooks, own: string | undefined, headers: Record<string, string> = {}, job = currentParent(),
): { trace: string; headers: Record<string, string> } {
  if (own) return { trace: own, headers };
  const span = hooks.traceContext?.();
  const [trace = "", state] = span?.traceparent ? [span.traceparent, span.tracestate] : [job?.trace, job?.trace && job.headers.tracestate];
  const fits = state && state.length <= TRACE_STATE_MAX && Object.keys(headers).length < HEADERS_MAX;
  return { trace, headers: fits ? { tracestate: state, ...headers } : headers };
}

/** Adds the inherited values to a head. They never cause a refusal, so a broker without flow control gets only trace and priority. */
export function inherit(head: wire.TaskHeadInit, options: TaskOptions<never>, hooks: Hooks, hasFlow: boolean, job: Running | null): void {
  const { inherit: wanted = true } = options;
  const names = wanted === true ? INHERITED : wanted || [];
  if (names !== INHERITED && !(Array.isArray(names) && names.every((name: Inherited) => INHERITED.includes(name)))) {
    throw invalid('inherit must be true, false, or an array with some of "trace", "parent" and "flowKey"');
  }
  if ((job || hooks.traceContext) && names.includes("trace")) {
    const { trace, headers } = withTrace(hooks, options.trace, options.headers, job);
    if (trace) Object.assign(head, { trace, headers: headerList(headers) });
  }
  if (!job || job.isCall) return;
  if (options.inheritPriority) head.priority = job.priority;
  if (!hasFlow) return;
  const id = BigInt(job.id);
  if (names.includes("flowKey")) head.flowKey ||= job.flowKey;
  if (names.includes("parent") && !head.parent) head.inheritedParent = id;
  if (head.parent === id || head.inheritedParent) {
    const message = Buffer.alloc(8); // with this proof, any client of the same principal can name the parent
    message.writeBigUInt64LE(id);
    head.parentProof = createHmac("sha256", job.session).update(message).digest().readBigUInt64LE() | 1n;
  }
}
