// Tracks the session's leases in the connection thread, which must claim them after a reconnect even if the main thread is blocked.

import * as wire from "../wire/index.js";
import type { Claims } from "./claims.js";

const { ErrorCode, FrameKind, ReportVerb, Signal } = wire;

export function leaseKey({ task, attempt, epoch }: wire.TaskRef): string {
  return `${task}:${attempt}:${epoch}`;
}

/**
 * Sorts releases so that the tasks keep their order. The broker puts a released task in front of its queue, so the last to arrive goes
 * first. It logs the release of an at-most-once task, and then sorts that task in. Version 0.4.0 appended it.
 */
export function releaseOrder(arrival: number, once: boolean): number {
  return once ? arrival : -arrival;
}

/** True if this answer to a report means that the broker no longer knows the lease. */
export function isVoid(code: number): boolean {
  return code === ErrorCode.StaleLease || code === ErrorCode.LateResult;
}

export interface Held extends wire.TaskRef {
  /** Its number in `Claims`. */
  number: number;
  entry: number;
  once: boolean;
  awaitStart: boolean;
  /** With `awaitStart`, the milliseconds after its Start in which the broker expects a report. Otherwise Infinity. */
  limit: number;
}

function limitOf({ awaitStart, head }: wire.Deliver): number {
  if (!awaitStart) return Infinity;
  const { executionMs, heartbeatMs } = wire.decode(wire.TaskHead, head);
  return Math.min(executionMs || Infinity, heartbeatMs || Infinity);
}

export class HeldLeases {
  readonly refs = new Map<string, Held>();
  /** The registrations whose tasks are never given back, unless the broker knows that they are at-most-once. */
  pinned: number[] = [];
  /** The broker has ended an attempt whose handler was called. The session resets it while the event loop runs. */
  lostRunningTask = false;

  constructor(private readonly claims: Claims) {}

  /** Removes and returns the leases whose handler has not been called. It then never will be. */
  takeUnstarted(among: readonly Held[] = [...this.refs.values()]): Held[] {
    const movable = among.filter(({ entry, once }) => once || !this.pinned.includes(entry));
    const taken = movable.filter(({ number }) => this.claims.giveUp(number));
    for (const ref of taken) this.refs.delete(leaseKey(ref));
    return taken;
  }

  observe(frame: wire.Frame): void {
    if (frame.kind === FrameKind.Deliver) {
      const { items, epoch, entry, once, awaitStart } = frame.message;
      const limit = limitOf(frame.message);
      for (const { task, attempt } of items) {
        const ref = { task, attempt, epoch, number: ++this.claims.last, entry, once, awaitStart, limit };
        this.refs.set(leaseKey(ref), ref);
      }
    } else if (frame.kind === FrameKind.Reported) {
      for (const { ref, code, verb } of frame.message.items) {
        const goesOn = verb === ReportVerb.Yield || verb === ReportVerb.Start;
        if (isVoid(code) || (code === ErrorCode.Ok && !goesOn)) this.refs.delete(leaseKey(ref));
      }
    } else if (frame.kind === FrameKind.Signals) {
      for (const { ref, signal } of frame.message.items) {
        const lost = signal === Signal.LeaseLost && this.refs.get(leaseKey(ref));
        if (!lost) continue;
        this.lostRunningTask ||= this.claims.hasRun(lost.number);
        this.claims.giveUp(lost.number); // the main thread may reach the handler before it reads this signal
        this.refs.delete(leaseKey(ref));
      }
    }
  }
}
