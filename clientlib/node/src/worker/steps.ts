// Connects the steps of a job to the broker: its journal, its blobs, its children, and its suspension.

import type { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import { unpack, type AnyDefinition, type Payload } from "../definition.js";
import { codeNumber, errorOf, HillockError, messageOf } from "../errors.js";
import type { TaskOptions } from "../options.js";
import { decodeEntries, encodeEntries, encodeNumbers, encodeSuspension, type Entry, type Suspension } from "../steps/entries.js";
import { blameOf } from "../steps/errors.js";
import { unreachedWarning, type StepHost } from "../steps/host.js";
import type { Page } from "../steps/journal.js";
import { fitsInline, hasSteps, persist, requireSteps } from "../steps/requests.js";
import type { LateBranch } from "../steps/scheduler.js";
import type { StrictSteps } from "../steps/types.js";
import { performance, sleep } from "../timing.js";
import * as wire from "../wire/index.js";
import { clip, Mismatch } from "./failure.js";
import type { Job } from "./job.js";
import { upload } from "./run.js";
import { RunningSteps } from "./running_steps.js";

const { ErrorCode, PayloadKind, ReportVerb, Verb } = wire;
const lateTasks = new Map<string, LateBranch>();
/** A broker before version 0.7.0 does not count them, so deliveries stand in. */
const HAND_BACKS_MAX = 31;

function leaseOf({ ref, worker }: Job): wire.RequestInit {
  return { tasks: [ref.task], attempt: ref.attempt, epoch: ref.epoch, codeVersion: worker.codeVersion };
}

/**
 * True if the task has begun its steps, in any delivery. A broker of version 0.4.0 takes the question for an empty write, and refuses
 * that as invalid if there is a journal.
 * @internal
 */
export async function hasJournal(job: Job): Promise<boolean> {
  const { link } = job.leases;
  if (job.replay?.begun) return true;
  if (!hasSteps(link)) return false;
  return persist(link, { verb: Verb.TaskRecord, asksForSteps: true, ...leaseOf(job) }, { signal: job.signal }).then(
    ({ count }) => count > 0,
    (refusal: unknown) => refusal instanceof HillockError && refusal.code === "INVALID_INPUT",
  );
}

/**
 * The steps of a call or a batch, which all fail. It is undefined for a job that can have steps.
 * @internal
 */
export function refusedSteps({ isCall, worker, delivery: { type } }: Job): StrictSteps | undefined {
  if (!isCall && !worker.runsBatches) return undefined;
  const why = isCall ? "a call cannot use steps; submit it as a task" : "a batch handler cannot use steps; use work instead of workBatch";
  const key = (): never => {
    throw new Mismatch(`${type}: ${why}`);
  };
  const step = (): Promise<never> => new Promise(key);
  const steps: StrictSteps = {
    key, hold: (work) => Promise.resolve(work), compensation: () => steps, run: step, sleep: step, receive: step, submit: step, wait: step,
    waitAny: step, race: step, closeInbox: step, carried: step, continueAsNew: step, patched: step, strict: () => steps,
    uncancellable: () => steps, version: step,
  };
  return steps;
}

/** @internal */
export class BrokerHost implements StepHost {
  readonly shortWait = 1000;
  readonly keyPrefix: string;
  readonly attempt: number;
  readonly timeLimit: number;
  readonly lateTasks = lateTasks;
  readonly running = new RunningSteps((names) => this.#reportRunning(names), () => this.job.settled);
  #warned = false;

  constructor(private readonly job: Job) {
    this.keyPrefix = `${job.leases.link.welcome!.store.toString(16).padStart(16, "0")}-${job.ref.task}`;
    this.attempt = job.ref.attempt;
    this.timeLimit = job.delivery.attemptTimeout || job.worker.attemptTimeout || Infinity;
  }

  get hasSteps2(): boolean {
    return this.job.leases.link.hasSteps2;
  }

  get storesMarks(): boolean {
    return ((this.job.leases.link.welcome?.features ?? 0n) & wire.Feature.Steps3) !== 0n;
  }

  get longWaits(): { pauseEnds: number } {
    return this.job.worker.longWaits;
  }

  get hasSteps4(): boolean {
    return this.job.leases.link.hasSteps4;
  }

  get signal(): AbortSignal {
    return this.job.signal;
  }

  get stopping(): boolean {
    const { worker } = this.job;
    return worker.closing && !worker.isOnce(this.job);
  }

  hasYielded(): boolean {
    return this.job.hasYielded;
  }

  now(): number {
    return performance.now();
  }

  async read(cursor: number): Promise<Page> {
    requireSteps(this.job.leases.link);
    const reply = await this.#request({ verb: Verb.TaskJournal, cursor: BigInt(cursor) });
    const { specs, next, count, cutOff, codeVersion, passStep } = reply;
    const handBacks = this.hasSteps4 ? reply.handBacks : Math.min(this.attempt - 1, HAND_BACKS_MAX);
    const delivery = { cutOffForMarkers: this.hasSteps4 ? reply.cutOffForMarkers : cutOff, codeVersion, handBacks, passStep };
    return { entries: specs[0] ? decodeEntries(specs[0].bytes) : [], more: next !== 0n, arrivals: Number(count), cutOff, delivery };
  }

  async record(entries: Entry[]): Promise<number> {
    const { count, text } = await this.#request({ verb: Verb.TaskRecord, spec: encodeEntries(entries) });
    this.running.entriesStored();
    if (text && !this.#warned) this.job.leases.link.log.warn(text);
    this.#warned ||= text !== "";
    return Number(count);
  }

  async replace(entry: Entry, cursor: number, unread: number[]): Promise<number> {
    const round = { spec: encodeEntries([entry]), cursor: BigInt(cursor), payload: encodeNumbers(unread) };
    return Number((await this.#request({ verb: Verb.TaskRecord, ...round })).count);
  }

  /** It is only for display, so errors are ignored. */
  #reportRunning(running: string): void {
    const { link } = this.job.leases;
    if (link.hasSteps2) link.request({ verb: Verb.TaskRecord, running, ...leaseOf(this.job) }).catch(() => undefined);
  }

  async #request(request: wire.RequestInit): Promise<wire.Reply> {
    const { job } = this;
    try {
      const reply = await persist(job.leases.link, Object.assign(request, leaseOf(job)), { signal: job.signal });
      if (job.stopReason) throw job.stopReason; // it has arrived right behind the reply
      return reply;
    } catch (error) {
      if (job.settled || !(error instanceof HillockError)) throw error;
      if (error.code === "STALE_LEASE") job.lose(error);
      else if (error.code === "CANCELLED") job.cancel();
      throw error;
    }
  }

  pack(data: Uint8Array): Payload | Promise<Payload> {
    return fitsInline(this.job.leases.link, data) ? { kind: PayloadKind.Inline, bytes: data } : upload(this.job, data);
  }

  async fetch(payload: Payload, codec: Codec): Promise<Uint8Array | BlobRef> {
    const { worker, signal } = this.job;
    return (await unpack(worker.registry.blobs, codec, payload, { timeout: Infinity, signal }, (data) => data)) as Uint8Array | BlobRef;
  }

  async submit(definition: AnyDefinition, input: unknown, options: TaskOptions<never>, compensation: boolean): Promise<bigint> {
    const { worker: { registry: { submitter } }, signal, context } = this.job;
    const all = { ...options, parent: context, timeout: Infinity, signal };
    const head = submitter.head(definition, input, all, context, compensation && this.hasSteps2);
    return await submitter.submit(definition, input, all, head, context);
  }

  attemptFailed(text: string, error: unknown): void {
    this.job.leases.link.log.warn(`${this.job.description} ${text.slice(0, 1000)}`.replace(/\p{Cc}/gu, " "), error);
  }

  /** The broker's copy of the warning is not worth a failure, so errors are ignored. */
  warnOfUnreached(finished: string, starting: string): void {
    const { job } = this;
    const { link } = job.leases;
    link.log.warn(`task ${job.ref.task} (${job.delivery.type}): ${unreachedWarning(finished, starting)}`);

    const unreached = `${finished}\n${starting}`;
    if (this.storesMarks) link.request({ verb: Verb.TaskRecord, unreached, ...leaseOf(job) }).catch(() => undefined);
  }

  /** The broker handles the frames of a connection in order, so the report of the task need not wait for the reply. */
  endsOrderly(): void {
    const { job } = this;
    if (this.hasSteps4) job.leases.link.request({ verb: Verb.TaskRecord, orderly: true, ...leaseOf(job) }).catch(() => undefined);
  }

  suspend(suspension: Suspension): void {
    this.job.suspend(encodeSuspension(suspension));
  }

  /** The lease is over, so this needs the permission "control". A task that is not suspended any more is left alone. */
  wake(step: string): void {
    const { job } = this;
    const { link } = job.leases;
    const wake = async (): Promise<void> => {
      while (job.unacknowledged && !link.ended) await sleep(10, new AbortController().signal);
      const { code, text } = await persist(link, { verb: Verb.TaskRetry, tasks: [job.ref.task], state: wire.TaskState.Scheduled }, {});
      if (code) throw errorOf(code, text);
    };
    wake().catch((error: unknown) => {
      if (error instanceof HillockError && error.code === "WRONG_STATE") return;
      link.log.error(`${job.description} reached step "${step}" after its suspension, and could not be woken (${messageOf(error)}); ` +
        "pass what the branch awaits before that step to step.hold");
    });
  }

  abort(error: unknown): void {
    const { job } = this;
    const code = error instanceof HillockError ? codeNumber(error) : ErrorCode.Internal;
    const text = messageOf(error);
    const cause = blameOf(error);
    const final = code === ErrorCode.InvalidInput || code === ErrorCode.TooBig || cause !== undefined;
    job.leases.link.log.error(`${job.description} failed${final ? " and will not be retried" : ""}: ${text}`);
    if (final) job.fail(ReportVerb.Reject, code === ErrorCode.TooBig ? ErrorCode.Permanent : code, clip(text), 0, 0, cause);
    else job.fail(ReportVerb.Fail, ErrorCode.Internal, clip(text));
    job.abandon(errorOf(code, text));
  }

  parked(): void {
    this.job.reportCancelled(); // an interrupted job is the only one that has no outcome yet
    this.job.onParked?.();
  }
}
