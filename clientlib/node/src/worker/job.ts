// One delivery of a task, or one call, from its arrival until the broker has acknowledged its outcome.

import type { Context, LogLevel, Running } from "../context.js";
import type { Payload } from "../definition.js";
import { errorOf, type Cause, type HillockError } from "../errors.js";
import { milliseconds, UINT_MAX } from "../options.js";
import { stepsOf } from "../steps/api.js";
import { Replay } from "../steps/replay.js";
import type { Steps } from "../steps/types.js";
import { LOG_LEVELS } from "../task.js";
import { leaseKey, releaseOrder } from "../thread/held.js";
import { performance, startTimer } from "../timing.js";
import * as wire from "../wire/index.js";
import type { Group } from "./backlog.js";
import { clip, Mismatch } from "./failure.js";
import type { Wait } from "./lending.js";
import { reportOf, type Leases, type Report } from "./leases.js";
import { BrokerHost, refusedSteps } from "./steps.js";
import type { LocalWorker } from "./worker.js";

const { ErrorCode, ReportFlag, ReportVerb, Signal } = wire;
/** A reachable broker ends an attempt at its time limit. The worker does so this much later. */
const LIMIT_MARGIN_MS = 1000;
const CALL_CREDIT = 512 << 10;
const PART_COST = 32;
/** Above every priority, because a caller is waiting. */
const CALL_RANK = 256;

/** What the tasks or calls of one frame share. */
export interface Delivery {
  type: string;
  queue: string;
  trace: string;
  principal: string;
  flowKey: string;
  priority: number;
  headers: Readonly<Record<string, string>>;
  payloadKind: number;
  /** The caller accepts yields. */
  stream: boolean;
  /** Of a call: the broker takes notices that it is in transit. */
  defaultDeadline?: boolean;
  /** The broker will not deliver the task again. */
  once: boolean;
  /** The task allows a second delivery, whatever its definition sets. */
  repeatable: boolean;
  maxAttempts: number;
  /** The broker will not retry the task if this attempt fails. */
  lastAttempt: boolean;
  attemptTimeout: number;
  heartbeat: number;
  /** The Start must have left the process before the handler runs. */
  startFirst: boolean;
  /** The broker must have answered the Start before the handler runs. */
  awaitStart: boolean;
  /** The task has lost a worker, or may have. So it never starts together with others. */
  startAlone: boolean;
  /** When the task expires, by `performance.now()`. */
  startBy: number;
}

/** @internal */
export class Job {
  readonly key: string;
  readonly isCall: boolean;
  /** The part of the backlog in which it waits. */
  group: Group | undefined;
  /** Its Start is reported. */
  started = false;
  /** Its preparation has begun, after its Start. */
  isPreparing = false;
  /** Its handler has been called. */
  called = false;
  /** When that was, by `performance.now()`. It is set only in a worker with an automatic prefetch. */
  calledAt = 0;
  /** Its failed attempts. They are looked up only if they could reach a limit that the worker enforces. */
  failures = 0;
  /** The context in which its handler runs. In a batch, it is that of the first job. */
  scope: Running | undefined;
  /** The jobs that share its call of the handler, itself included. */
  batch: readonly Job[] = [];
  /** Its outcome is decided, so whatever its handler does from now on is ignored. */
  settled = false;
  /** Why its handler should stop. */
  stopReason: HillockError | undefined;
  /** Its outcome or its current yield, until the broker answers. */
  unacknowledged: Report | undefined;
  /** Called if it is settled while its handler runs. */
  onAbandoned: (() => void) | undefined;
  /** Called if its handler will never return, because it awaits a step of a delivery that has ended. */
  onParked: (() => void) | undefined;
  /** Its steps, once the handler has asked for them. */
  replay: Replay | undefined;

  /** Set while it waits for the answer to its Start. */
  onStartAnswered: (() => void) | undefined;

  #steps: { api: Steps; host: BrokerHost } | undefined;
  #context: Running | undefined;
  #controller: AbortController | undefined;
  #progress: Report | undefined;
  #limit: { end: number; extended: boolean; cancelTimer: () => void } | undefined;
  #cancelPreparationLimit: (() => void) | undefined;
  #yields = 0;
  #yieldError: HillockError | undefined;
  #callCredit = CALL_CREDIT;
  #pausing = false;
  #paused = false;
  #wake: (() => void) | undefined;

  /** `number` identifies a task in `Claims`. */
  constructor(
    readonly leases: Leases, readonly worker: LocalWorker, readonly ref: wire.TaskRef,
    readonly delivery: Delivery, readonly bytes: Uint8Array, private readonly storedYields: number, readonly number: number,
  ) {
    this.key = leaseKey(ref);
    this.isCall = ref.attempt === 0;
    if (leases.jobs.has(this.key)) throw new Error("a task or call was delivered twice");
    leases.jobs.set(this.key, this);
    leases.arrivals++;
  }

  get context(): Running {
    return (this.#context ??= new JobContext(this));
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.stopReason) this.#controller.abort(this.stopReason);
    return this.#controller.signal;
  }

  get steps(): Steps {
    const refused = refusedSteps(this);
    if (refused) return refused;

    if (!this.#steps) {
      const host = new BrokerHost(this);
      this.replay = new Replay(host);
      this.#steps = { api: stepsOf(this.replay), host };
    }
    if (this.settled) this.replay?.halt();
    return this.#steps.api;
  }

  get description(): string {
    const { type } = this.delivery;
    return this.isCall ? `a call of ${type}` : `task ${this.ref.task} (${type}), attempt ${this.ref.attempt},`;
  }

  /** A job with a higher rank runs first. */
  get rank(): number {
    return this.isCall ? CALL_RANK : this.delivery.priority;
  }

  get lastAttempt(): boolean {
    if (this.isCall || this.delivery.lastAttempt || this.delivery.once) return true;
    const limit = this.worker.attemptLimit(this);
    return limit > 0 && this.failures + 1 >= limit;
  }

  /** The milliseconds after its Start at which a silent attempt fails, or 0. */
  get timeLimit(): number {
    return this.delivery.attemptTimeout || this.worker.attemptTimeout || this.delivery.heartbeat;
  }

  /** No time limit runs before the Start. So a task whose preparation takes too long goes back, and its redelivery starts first. */
  beginPreparation(): void {
    if (this.timeLimit > 0 && !this.isCall) this.#cancelPreparationLimit = startTimer(this.timeLimit, () => this.giveUp());
  }

  endPreparation(): void {
    this.#cancelPreparationLimit?.();
  }

  start(): void {
    this.started = true;
    if (this.isCall) return;
    this.worker.hasStarted = true;
    const report = reportOf(this.ref, ReportVerb.Start);
    if (this.delivery.awaitStart) report.flags = ReportFlag.Await;
    this.leases.report(report);
    if (!this.delivery.awaitStart) this.#startLimit();
  }

  #startLimit(): void {
    const limit = this.delivery.attemptTimeout || this.worker.attemptTimeout;
    if (limit) this.#setLimit(limit, false);
  }

  /** Resolves when the broker has answered the Start, or the job is settled. */
  startAnswered(): Promise<void> {
    return new Promise((resolve) => {
      this.onStartAnswered = () => {
        this.onStartAnswered = undefined;
        if (!this.settled) this.#startLimit();
        resolve();
      };
    });
  }

  /** The last step before the handler is called. If the task was cancelled, or the thread has given it up, this settles the job. */
  claim(): void {
    if (!this.isCall && !this.leases.link.claims.run(this.number)) this.giveUp();
    if (this.stopReason) this.reportCancelled();
    this.called = !this.settled;
    if (this.worker.prefetch) this.calledAt = performance.now();
  }

  /** Gives back a task whose handler has not been called. Its input may be downloading. */
  giveUp(): void {
    if (this.settled) return;
    this.worker.noteHarmless(this);
    this.release();
    this.abandon(errorOf(ErrorCode.StaleLease, "the task was given back"));
  }

  /** After a reconnect. */
  repeatReports(): void {
    this.#progress = undefined;
    this.#steps?.host.running.reconnected();
    if (this.started) this.leases.report(reportOf(this.ref, ReportVerb.Start));
    const left = this.#limit?.extended ? Math.ceil(this.#limit.end - performance.now()) : 0;
    if (left > 0) this.#reportExtension(left);
    if (this.unacknowledged) this.leases.repeat(this.unacknowledged);
  }

  // Outcomes

  complete({ kind, bytes }: Payload): void {
    if (this.isCall) return this.#answer(bytes, { payload: kind });
    const report = reportOf(this.ref, ReportVerb.Complete, bytes);
    report.flags = (kind << 1) | (this.worker.closing ? 0 : ReportFlag.LateAck);
    this.#settle(report);
  }

  /** `verb` is Fail or Reject. */
  fail(verb: number, code: number, text: Uint8Array, appCode = 0, delayMs = 0, cause?: Cause): void {
    if (this.isCall) return this.#answer(text, { code, appCode });
    this.#settle({ ...reportOf(this.ref, verb, text), class: code, appCode, delayMs, flags: delayMs ? ReportFlag.Delay : 0, cause });
  }

  /** Gives a task back without using an attempt. */
  release(delayMs = 0, pauseKey = false): void {
    if (this.isCall) return this.#answer(clip("the worker is shutting down"), { code: ErrorCode.NotDelivered });
    const unrun = this.delivery.awaitStart && !this.called;
    const flags = (delayMs ? ReportFlag.Delay : 0) | (pauseKey ? ReportFlag.PauseKey : 0) | (unrun ? ReportFlag.Await : 0);
    const order = delayMs ? undefined : releaseOrder(this.number, this.delivery.once);
    this.#settle({ ...reportOf(this.ref, ReportVerb.Release), delayMs, flags, order });
  }

  /** Gives a task back until what its steps wait for has happened. */
  suspend(suspension: Uint8Array): void {
    this.worker.noteHarmless(this);
    this.#settle({ ...reportOf(this.ref, ReportVerb.Release, suspension), flags: ReportFlag.Suspend });
  }

  /** The broker asks the worker to stop. A handler that runs may still complete the task. */
  cancel(): void {
    this.#stop(errorOf(ErrorCode.Cancelled, `task ${this.ref.task} was cancelled`));
    if (this.started) return;
    this.reportCancelled();
    this.onAbandoned?.();
  }

  /** The broker wants the task back, unless it has started. */
  recall(): void {
    if (!this.started) this.giveUp();
  }

  reportCancelled(): void {
    this.#settle(reportOf(this.ref, ReportVerb.Cancelled));
  }

  /** Stops the handler of a job whose outcome has just been decided without it. */
  abandon(reason: HillockError): void {
    this.#stop(reason);
    this.onAbandoned?.();
  }

  /** The lease or the caller is gone, so there is nothing left to report. */
  lose(reason: HillockError): void {
    const wasSettled = this.settled;
    if (!wasSettled && this.started && !this.isCall) this.leases.link.log.warn(`${this.description} is stopped: ${reason.message}`);
    this.#settle();
    this.#forget();
    if (!wasSettled) this.abandon(reason);
  }

  acknowledged(report: Report, error: HillockError | undefined): void {
    this.unacknowledged = undefined;
    if (report.verb === ReportVerb.Yield) {
      this.#yieldError = error;
      this.#wake?.();
    } else if (error && report.verb === ReportVerb.Complete) {
      const text = `the broker has refused the result: ${error.code}: ${error.text}`;
      this.leases.link.log.error(`${this.description} failed: ${text}`);
      this.leases.report((this.unacknowledged = { ...reportOf(this.ref, ReportVerb.Fail, clip(text)), class: ErrorCode.Internal }));
    } else {
      this.#forget();
    }
  }

  #settle(report?: Report): void {
    if (this.settled) return;
    this.settled = true;
    this.replay?.halt();
    this.onStartAnswered?.();
    this.endPreparation();
    this.#limit?.cancelTimer();
    this.#limit = undefined;
    this.worker.settled(this);
    if (report) this.leases.report((this.unacknowledged = report));
  }

  #answer(bytes: Uint8Array, fields: Partial<wire.AnswerItem>): void {
    if (this.settled) return;
    this.leases.answer(this.ref.task, bytes, fields);
    this.#settle();
    this.#forget();
  }

  #forget(): void {
    this.unacknowledged = undefined;
    this.leases.jobs.delete(this.key);
    this.worker.forget(this);
  }

  #stop(reason: HillockError): void {
    this.stopReason ??= reason;
    if (this.replay?.begun) this.replay.halt(); // otherwise, the first step rejects with the reason
    this.#controller?.abort(this.stopReason);
    this.#wake?.();
  }

  // While the handler runs

  throwIfAborted(): void {
    this.leases.link.poll();
    if (this.#limit && performance.now() >= this.#limit.end + this.#margin) this.#exceedLimit();
    if (this.stopReason) throw this.stopReason;
  }

  get #margin(): number {
    return this.delivery.attemptTimeout ? LIMIT_MARGIN_MS : 0;
  }

  #setLimit(limit: number, extended: boolean): void {
    this.#limit?.cancelTimer();
    this.#limit = { end: performance.now() + limit, extended, cancelTimer: startTimer(limit + this.#margin, () => this.#exceedLimit()) };
  }

  /** The broker has added this time to the limit, because the blob store fails. It does not know which job an upload is for. */
  postponeLimit(ms: number, forUpload: boolean): void {
    const { uploading } = this.leases;
    if (forUpload && uploading.size > 0 && !uploading.has(this)) return;
    if (this.#limit) this.#setLimit(this.#limit.end + ms - performance.now(), this.#limit.extended);
  }

  #exceedLimit(): void {
    const reason = errorOf(ErrorCode.Timeout, "the attempt has exceeded its time limit");
    this.leases.link.log.error(`${this.description} failed: ${reason.message}`);
    this.fail(this.worker.attemptLimit(this) === 1 ? ReportVerb.Reject : ReportVerb.Fail, ErrorCode.Timeout, clip(reason.text));
    this.abandon(reason);
  }

  progress(done: number, text: string): void {
    if (typeof done !== "number" || !(done >= 0 && done <= 1.000001)) throw new RangeError(`progress must be from 0 to 1, got ${done}`);
    if (this.isCall || this.settled) return;
    const report = { ...reportOf(this.ref, ReportVerb.Progress, clip(text)), appCode: Math.round(Math.min(done, 1) * 1e6) };
    if (this.#progress) Object.assign(this.#progress, report); // of a tight loop, only the latest is sent
    else this.leases.report((this.#progress = report));
    this.#hurry();
  }

  progressSent(): void {
    this.#progress = undefined;
  }

  log(text: string, level: LogLevel): void {
    if (!LOG_LEVELS.includes(level)) throw new RangeError(`the level must be one of ${LOG_LEVELS.join(", ")}, got ${level}`);
    if (this.isCall || this.settled) return;
    this.leases.report({ ...reportOf(this.ref, ReportVerb.Log, clip(text)), class: LOG_LEVELS.indexOf(level) });
    this.#hurry();
  }

  extend(time: number): void {
    const delay = Math.min(Math.max(milliseconds("extend", time), 1), UINT_MAX);
    if (this.isCall || this.settled) return;
    if (this.#limit) this.#setLimit(delay, true);
    this.#reportExtension(delay);
    this.leases.link.flush();
  }

  #reportExtension(delayMs: number): void {
    this.leases.report({ ...reportOf(this.ref, ReportVerb.Extend), delayMs, flags: ReportFlag.Delay });
  }

  /** The poll finds a new connection, without which a blocking handler's reports would be dropped. */
  #hurry(): void {
    this.leases.link.poll();
    this.leases.hurry();
  }

  // Generators

  get hasYielded(): boolean {
    return this.#yields > 0 || this.storedYields > 0;
  }

  /** Sends one item, unless an earlier attempt has stored it. Returns when the generator may go on. */
  async yield(pack: () => Payload | Promise<Payload>): Promise<void> {
    if (!this.delivery.stream) throw new Mismatch(`${this.delivery.type} is a generator; use stream instead of call`);
    const number = this.#yields++;
    if (number < this.storedYields) return;
    const { kind, bytes } = await pack();
    await this.#until(() => this.#callCredit > 0);
    if (this.isCall) {
      this.#callCredit -= bytes.length + PART_COST;
      this.leases.answer(this.ref.task, bytes, { payload: kind, more: 1 });
      return this.leases.hurry();
    }
    this.leases.report((this.unacknowledged = { ...reportOf(this.ref, ReportVerb.Yield, bytes), appCode: number, flags: kind << 1 }));
    await this.#until(() => !this.unacknowledged);
    if (this.#yieldError) throw this.#yieldError;
    if (!this.#pausing) return;
    this.#paused = true;
    this.leases.report(reportOf(this.ref, ReportVerb.Paused));
    await this.#until(() => !this.#paused);
    this.leases.report(reportOf(this.ref, ReportVerb.Resumed));
  }

  addCredit(bytes: number): void {
    this.#callCredit += bytes;
    this.#wake?.();
  }

  /** Pause, Resume or Step. A generator pauses after a yield, and other handlers cannot pause. */
  control(signal: number): void {
    this.#pausing = signal !== Signal.Resume;
    if (signal !== Signal.Pause) this.#paused = false;
    this.#wake?.();
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!this.stopReason && !condition()) await new Promise<void>((resolve) => (this.#wake = resolve));
    if (this.stopReason) throw this.stopReason;
  }
}

/** What a handler sees of its job. Logging or serializing it shows only plain fields. */
class JobContext implements Running {
  readonly id: string;
  readonly isCall: boolean;
  readonly attempt: number;
  readonly lastAttempt: boolean;
  readonly type: string;
  readonly queue: string;
  readonly headers: Context["headers"];
  readonly trace: string;
  readonly principal: string;
  readonly flowKey: string;
  readonly priority: number;
  readonly #job: Job;

  constructor(job: Job) {
    const { ref, delivery } = (this.#job = job);
    this.id = job.isCall ? "" : ref.task.toString();
    this.isCall = job.isCall;
    this.attempt = ref.attempt;
    this.lastAttempt = job.lastAttempt;
    this.type = delivery.type;
    this.queue = delivery.queue;
    this.headers = delivery.headers;
    this.trace = delivery.trace;
    this.principal = delivery.principal;
    this.flowKey = delivery.flowKey;
    this.priority = delivery.priority;
  }

  get signal(): AbortSignal {
    return this.#job.signal;
  }

  get step(): Steps {
    return this.#job.steps;
  }

  get session(): Uint8Array {
    return this.#job.leases.link.session;
  }

  get ended(): boolean {
    return this.#job.settled && this.#job.batch.every((job) => job.settled);
  }

  // These are getters, so that a handler can destructure its context.

  get throwIfAborted(): Context["throwIfAborted"] {
    return () => this.#job.throwIfAborted();
  }

  get progress(): Context["progress"] {
    return (done, text = "") => this.#job.progress(done, text);
  }

  get log(): Context["log"] {
    return (text, level = "info") => this.#job.log(text, level);
  }

  get extend(): Context["extend"] {
    return (time) => this.#job.extend(time);
  }

  waitsFor(wait: Wait): (() => void) | undefined {
    return this.#job.settled ? undefined : this.#job.worker.lending.begin(this.#job, wait);
  }
}
