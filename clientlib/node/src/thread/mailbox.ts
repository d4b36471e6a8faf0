// Takes the main thread's messages in batches, so that they share one wake-up of the connection thread and one system call.
//
// A quick handler causes two messages: its Start, which can wait, and its result. Each would wake this thread's event loop. So after such
// a delivery the thread sleeps outside of its loop, where only a message that cannot wait wakes it.

import { receiveMessageOnPort } from "node:worker_threads";
import { Counter, HOLD_MS, isUrgent, type Settings, type ToThread } from "./messages.js";

/** A main thread that never stops sending must not keep this one from its socket and its heartbeats. */
const BATCH_MAX = 1000;

export class Mailbox {
  /** It equals `Counter.Urgent` while no urgent message waits. */
  #urgentTaken = 0;

  /** `handle` gets the messages in their order. With `isOverdue`, they have waited for HOLD_MS already. */
  constructor(
    private readonly settings: Pick<Settings, "port" | "counters">,
    private readonly handle: (batch: ToThread[], isOverdue: boolean) => void,
  ) {
    settings.port.on("message", (first: ToThread) => this.#takeAll([first], false));
  }

  /** A task has been passed on. If the previous handler was quick, this blocks for the result, at most for HOLD_MS. */
  awaitQuickResult(): void {
    const { counters } = this.settings;
    if (Atomics.exchange(counters, Counter.Quick, 0) === 0) return;

    const outcome = Atomics.wait(counters, Counter.Urgent, this.#urgentTaken, HOLD_MS);
    this.#takeAll([], outcome === "timed-out");
  }

  #takeAll(batch: ToThread[], isOverdue: boolean): void {
    for (let next; batch.length < BATCH_MAX && (next = receiveMessageOnPort(this.settings.port)); ) batch.push(next.message as ToThread);
    for (const message of batch) if (isUrgent(message)) this.#urgentTaken = (this.#urgentTaken + 1) | 0;
    this.handle(batch, isOverdue);
  }
}
