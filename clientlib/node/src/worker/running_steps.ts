// Tells the broker which steps of a job have been running for a while, so that operators can see them. Section 18.2 of the protocol.
//
// A quick step costs only an entry in a map. One timer serves all steps of the delivery.

import { performance, setTimeout } from "../timing.js";

const SLOW_MS = 500;
/** The broker keeps no more. */
const TEXT_MAX = 1024;

export class RunningSteps {
  /** When each step began, the oldest first. */
  readonly #began = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  /** What the broker has been told, and has not forgotten since. */
  #reported = "";

  constructor(private readonly send: (names: string) => void, private readonly hasEnded: () => boolean) {}

  add(name: string): void {
    this.#began.set(name, performance.now());
    if (!this.#timer) this.#checkAfter(SLOW_MS);
  }

  /** The entry of the attempt follows, and makes the broker forget the name. */
  delete(name: string): void {
    this.#began.delete(name);
  }

  /** The broker forgets the names at each entry. */
  entriesStored(): void {
    if (!this.#reported) return;

    this.#reported = "";
    this.#report();
  }

  /** The names are sent at the next check, by when the session has claimed its lease again. */
  reconnected(): void {
    this.#reported = "";
  }

  #checkAfter(delay: number): void {
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      if (this.#began.size === 0 || this.hasEnded()) return;

      this.#report();
      const now = performance.now();
      const nextToBeSlow = [...this.#began.values()].find((began) => now - began < SLOW_MS) ?? now;
      this.#checkAfter(Math.ceil(nextToBeSlow + SLOW_MS - now));
    }, delay).unref();
  }

  #report(): void {
    const now = performance.now();
    const slow = [];
    let size = 0;
    for (const [name, began] of this.#began) {
      if (now - began < SLOW_MS || (size += Buffer.byteLength(name) + 1) > TEXT_MAX) break;
      slow.push(name);
    }

    const names = slow.join("\n");
    if (!names || names === this.#reported) return;

    this.#reported = names;
    this.send(names);
  }
}
