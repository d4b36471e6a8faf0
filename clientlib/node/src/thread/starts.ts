// Keeps the broker's view of which tasks have started true while the main thread is blocked.
//
// 1. Quick handlers are called before their Starts reach this thread. If one blocks, the claims show which have been called.
// 2. A task whose Start the broker has answered is given back if the event loop does not get to its handler.

import * as wire from "../wire/index.js";
import type { Claims } from "./claims.js";
import { leaseKey, releaseOrder, type Held, type HeldLeases } from "./held.js";

const { FrameKind, ReportFlag, ReportVerb } = wire;
const LOOK_MS = 10;
/** It grows with each delivery, so that a task also gets to run in a process that blocks often. */
const CALL_WAIT_MS = 200;
const CALL_WAIT_MIN_MS = 50;
const CALL_WAIT_MAX_MS = 2000;
const ITEMS_IN_FRAME = 1024;

export interface Host {
  /** The counter that the main thread increases while its event loop runs. */
  pulse(): number;
  /** Undefined while there is no connection. */
  writer(): { write(frame: Uint8Array): void } | undefined;
}

export class Starts {
  #upcoming: readonly number[] = [];
  #look: NodeJS.Timeout | undefined;

  constructor(private readonly held: HeldLeases, private readonly claims: Claims, private readonly host: Host) {}

  /** The numbers of the tasks that the main thread may start before its next message. That message has the Starts of earlier ones. */
  expect(upcoming: readonly number[] = []): void {
    this.#upcoming = upcoming;
    if (upcoming.length > 0 && !this.#look) this.#look = setTimeout(() => this.#reportCalled(), LOOK_MS);
  }

  observe(frame: wire.Frame): void {
    if (frame.kind !== FrameKind.Reported) return;
    const started = frame.message.items.filter(({ verb, code }) => verb === ReportVerb.Start && !code);
    const leases = started.flatMap(({ ref }) => this.held.refs.get(leaseKey(ref)) ?? []);
    if (leases.length > 0) this.#awaitCalls(leases);
  }

  /** Reports that the handlers of these tasks were never called. */
  release(leases: readonly Held[]): void {
    const order = ({ number, once }: Held): number => releaseOrder(number, once);
    this.#report([...leases].sort((a, b) => order(a) - order(b)), ReportVerb.Release);
  }

  #reportCalled(): void {
    const called = new Set(this.#upcoming.filter((number) => this.claims.hasRun(number)));
    if (called.size > 0) this.#report([...this.held.refs.values()].filter(({ number }) => called.has(number)), ReportVerb.Start);
    this.#look = undefined;
    this.expect(this.#upcoming.filter((number) => !called.has(number)));
  }

  #awaitCalls(leases: readonly Held[]): void {
    const pulse = this.host.pulse();
    const wait = leases.reduce((least, { attempt, limit }) => Math.min(least, CALL_WAIT_MS * attempt, limit / 3), CALL_WAIT_MAX_MS);
    setTimeout(() => {
      const uncalled = leases.filter((lease) => this.held.refs.has(leaseKey(lease)) && !this.claims.hasRun(lease.number));
      if (uncalled.length === 0) return;
      if (this.host.pulse() === pulse && this.host.writer()) this.release(this.held.takeUnstarted(uncalled));
      else this.#awaitCalls(uncalled);
    }, Math.max(wait, CALL_WAIT_MIN_MS));
  }

  #report(leases: readonly Held[], verb: number): void {
    const items = leases.map((ref) => {
      const flags = verb === ReportVerb.Release && ref.awaitStart ? ReportFlag.Await : 0;
      return { ref, verb, size: 0, appCode: 0, delayMs: 0, flags, class: 0 };
    });
    const writer = this.host.writer();
    while (writer && items.length > 0) writer.write(wire.encodeFrame(FrameKind.Report, { items: items.splice(0, ITEMS_IN_FRAME) }));
  }
}
