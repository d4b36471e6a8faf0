// The tasks and calls that this session holds, and the reports about them. Sections 7 and 12 of the protocol.
//
// A job stays here until the broker has acknowledged its outcome. Until then, that report is sent again after every reconnect.

import { errorOf, isTemporary, type Cause, type HillockError } from "../errors.js";
import type { Link } from "../link.js";
import { FRAME_BYTES, FRAME_ITEMS } from "../producer.js";
import { isVoid, leaseKey } from "../thread/held.js";
import { performance, setTimeout } from "../timing.js";
import * as wire from "../wire/index.js";
import type { Job } from "./job.js";

const { ErrorCode, FrameKind, ReportVerb, Signal } = wire;
export const NO_BYTES = new Uint8Array();
/** A handler that reports in a tight loop gets this many immediate flushes in each period. */
const FLUSHES_MAX = 16;
const FLUSH_PERIOD_MS = 50;

export interface Report extends wire.ReportItem {
  bytes: Uint8Array;
  /** Set on a Release without a delay: see `releaseOrder`. */
  order?: number | undefined;
  /** Of a Fail or a Reject. */
  cause?: Cause | undefined;
}

/** A frame has a limited number of tables. */
const FRAME_CAUSES = 1024;

function reportFrame(items: Report[]): { items: Report[]; causes?: wire.ItemCause[] } {
  if (!items.some(({ cause }) => cause)) return { items };
  const causes = items.flatMap(({ cause }, item) => (cause ? [{ item, reason: cause.reason ?? "", subject: cause.subject ?? "" }] : []));
  return { items, causes: causes.slice(0, FRAME_CAUSES) };
}

export function reportOf(ref: wire.TaskRef, verb: number, bytes: Uint8Array = NO_BYTES): Report {
  return { ref, verb, bytes, size: bytes.length, appCode: 0, delayMs: 0, flags: 0, class: 0 };
}

function inFrames<T extends { bytes: Uint8Array }>(items: T[], send: (items: T[], payloads: Uint8Array[]) => void): void {
  for (let first = 0, end = 0; first < items.length; first = end) {
    let size = items[end++]!.bytes.length;
    while (end < items.length && end - first < FRAME_ITEMS && (size += items[end]!.bytes.length) <= FRAME_BYTES) end++;
    const some = items.slice(first, end);
    send(some, some.map(({ bytes }) => bytes));
  }
}

/** @internal */
export class Leases {
  /** The jobs whose result or yield is being stored. */
  readonly uploading = new Set<Job>();
  /** By the key of their lease. A call has the attempt and the epoch 0. */
  readonly jobs = new Map<string, Job>();
  /** The tasks and calls that have arrived so far. */
  arrivals = 0;
  #reports: Report[] = [];
  /** The reports that have an `order`. */
  #releases: Report[] = [];
  #answers: (wire.AnswerItem & { bytes: Uint8Array })[] = [];
  #periodEnds = 0;
  #flushes = 0;
  #pingDue = false;

  constructor(readonly link: Link, private readonly drain: () => void) {
    link.on(FrameKind.Reported, ({ message }) => this.#reported(message));
    link.on(FrameKind.Signals, ({ message }) => message.items.forEach((item) => this.#signal(item)));
    link.on(FrameKind.CallCancel, ({ message }) => {
      for (const call of message.calls) this.#call(call)?.lose(errorOf(ErrorCode.Cancelled, "the caller no longer waits for the answer"));
    });
    link.on(FrameKind.CallCredit, ({ message }) => this.#call(message.call)?.addCredit(message.bytes));
    link.onRefusal(FrameKind.Report, ({ code, text }) => link.reconnect({ code, text, retryAfterMs: 1000 }));
  }

  report(report: Report): void {
    if (!this.link.connected) return;
    (report.order === undefined ? this.#reports : this.#releases).push(report);
    this.link.touch();
  }

  /** Sends a report again. By now, a closing worker may be waiting for its acknowledgement. */
  repeat(report: Report): void {
    this.report({ ...report, flags: report.flags & ~wire.ReportFlag.LateAck });
  }

  /** Makes the broker acknowledge all reports so far without delay. */
  requestAcknowledgements(): void {
    this.#pingDue = true;
    this.link.touch();
  }

  /** Releases a task that no worker takes. If this report is lost, the next SERVE leaves the task out, which has the same effect. */
  giveBack(ref: wire.TaskRef, order: number, delayMs: number): void {
    this.report({ ...reportOf(ref, ReportVerb.Release), ...(delayMs ? { delayMs, flags: wire.ReportFlag.Delay } : { order }) });
  }

  answer(call: bigint, bytes: Uint8Array, fields: Partial<wire.AnswerItem>): void {
    this.#answers.push({ call, session: 0n, entry: 0, size: bytes.length, appCode: 0, code: 0, more: 0, payload: 0, ...fields, bytes });
    this.link.touch();
  }

  /** Sends the reports without waiting for the event loop, which the handler may be blocking. */
  hurry(): void {
    const now = performance.now();
    if (now > this.#periodEnds) [this.#periodEnds, this.#flushes] = [now + FLUSH_PERIOD_MS, 0];
    if (this.#flushes++ < FLUSHES_MAX) this.link.flush();
  }

  held(wanted: (job: Job) => boolean = () => true): wire.TaskRef[] {
    return [...this.jobs.values()].filter((job) => !job.isCall && wanted(job)).map((job) => job.ref);
  }

  up(storeChanged: boolean): void {
    for (const job of this.jobs.values()) {
      if (storeChanged) job.lose(errorOf(ErrorCode.StaleLease, "the broker's data was replaced"));
      else job.repeatReports();
    }
  }

  down(error: HillockError): void {
    for (const job of this.jobs.values()) {
      if (job.isCall || this.link.ended) job.lose(error);
      else if (job.onStartAnswered) job.giveUp();
    }
    this.#reports = [];
    this.#releases = [];
    this.#answers = [];
  }

  /** With `moreMayReturn`, tasks that are given back wait for a later flush, because their order only holds within one. */
  flush(moreMayReturn: boolean): void {
    if (this.#releases.length > 0 && !moreMayReturn) {
      this.#reports = this.#reports.concat(this.#releases.splice(0).sort((a, b) => a.order! - b.order!));
    }

    for (const report of this.#reports) if (report.verb === ReportVerb.Progress) this.jobs.get(leaseKey(report.ref))?.progressSent();
    inFrames(this.#reports.splice(0), (items, payloads) => this.link.send(FrameKind.Report, reportFrame(items), payloads));
    if (this.#pingDue) this.link.send(FrameKind.Ping, {});
    this.#pingDue = false;
  }

  flushAnswers(): void {
    inFrames(this.#answers.splice(0), (items, payloads) => this.link.send(FrameKind.Answer, { items }, payloads));
  }

  #call(call: bigint): Job | undefined {
    return this.jobs.get(leaseKey({ task: call, attempt: 0, epoch: 0 }));
  }

  #reported({ items, text, retryAfterMs }: wire.Reported): void {
    for (const { ref, code, verb, number } of items) {
      const job = this.jobs.get(leaseKey(ref));
      const report = job?.unacknowledged;
      const matches = report?.verb === verb && (verb !== ReportVerb.Yield || report.appCode === number);
      if (isVoid(code)) {
        job?.lose(errorOf(code, "the broker has ended the lease"));
      } else if (verb === ReportVerb.Start && !code) {
        job?.onStartAnswered?.();
      } else if (job && matches && isTemporary(code)) {
        setTimeout(() => job.unacknowledged === report && this.repeat(report), Math.min(retryAfterMs || 100, 60_000)).unref();
      } else if (job && matches) {
        job.acknowledged(report, code ? errorOf(code, text) : undefined);
      }
    }
  }

  #signal({ ref, signal, code, leftMs }: wire.SignalItem): void {
    const job = this.jobs.get(leaseKey(ref));
    if (signal === Signal.Drain || signal === Signal.Stop) this.drain();
    else if (signal === Signal.Cancel && code === ErrorCode.Expired) job?.recall();
    else if (signal === Signal.Cancel || signal === Signal.Interrupt) job?.cancel();
    else if (signal === Signal.LeaseLost) job?.lose(errorOf(code || ErrorCode.StaleLease, "the broker has ended the lease"));
    else if (signal === Signal.Postponed) job?.postponeLimit(leftMs, code !== 0);
    else if (signal === Signal.Pause || signal === Signal.Resume || signal === Signal.Step) job?.control(signal);
  }
}
