// Tracks the session's leases in the connection thread, which must claim them after a reconnect even if the main thread is blocked.

import * as wire from "../wire/index.js";
import type { Claims } from "./claims.js";

const { ErrorCode, FrameKind, ReportVerb, Signal } = wire;

export function leaseKey({ task, attempt, epoch }: wire.TaskRef): string {
  return `${task}:${attempt}:${epoch}`;
}

/** True if this answer to a report means that the broker no longer knows the lease. */
export function isVoid(code: number): boolean {
  return code === ErrorCode.StaleLease || code === ErrorCode.LateResult;
}

interface Held extends wire.TaskRef {
  /** Its number in `Claims`. */
  number: number;
  entry: number;
  once: boolean;
}

export class HeldLeases {
  readonly refs = new Map<string, Held>();

  constructor(private readonly claims: Claims) {}

  /** Removes and returns the leases whose handler has not been called. It then never will be. */
  takeUnstarted(pinned: number[]): wire.TaskRef[] {
    const movable = [...this.refs.values()].filter(({ entry, once }) => once || !pinned.includes(entry));
    const taken = movable.filter(({ number }) => this.claims.giveUp(number));
    for (const ref of taken) this.refs.delete(leaseKey(ref));
    return taken;
  }

  observe(frame: wire.Frame): void {
    if (frame.kind === FrameKind.Deliver) {
      const { items, epoch, entry, once } = frame.message;
      for (const { task, attempt } of items) {
        const ref = { task, attempt, epoch, number: ++this.claims.last, entry, once };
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
        this.claims.giveUp(lost.number); // the main thread may reach the handler before it reads this signal
        this.refs.delete(leaseKey(ref));
      }
    }
  }
}
