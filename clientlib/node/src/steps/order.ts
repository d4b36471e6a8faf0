// Returns stored outcomes in the order in which they were stored, so that a lock admits the branches as it did then. Otherwise a branch
// could wait inside the lock for a compensation that needs it. That is rule 11 of "How a library replays" in the protocol.
//
// A step that awaits its turn counts as busy, so nothing is judged or suspended meanwhile.

import { clearImmediate, clearTimeout, performance, setImmediate, setTimeout } from "../timing.js";
import { PATIENCE_MAX_MS, type Scheduler } from "./scheduler.js";
import type { UnreachedSteps } from "./unreached.js";

/** The time in which a branch can come to the step whose outcome is next. */
const GAP_PATIENCE_MS = 1000;
const GAP_TICK_MS = 10;

export class FirstOrder {
  /** The steps whose outcomes have not been returned. */
  #queue = new Set<string>();
  /** Those of them that were called. */
  readonly #turns = new Map<string, () => void>();
  #hasSkipped = false;
  #deadline = Infinity;
  #next: NodeJS.Immediate | undefined;
  #gap: NodeJS.Timeout | undefined;

  constructor(private readonly unreached: UnreachedSteps, private readonly scheduler: Scheduler) {}

  /** Call it once the journal is read. After `milliseconds`, the order no longer counts. */
  begin(milliseconds: number): void {
    this.#queue = new Set(this.unreached.outcomesInOrder());
    this.#deadline = performance.now() + milliseconds;
  }

  appliesTo(name: string): boolean {
    return this.#queue.has(name) && this.unreached.hasCompensation;
  }

  awaitTurn(name: string): Promise<void> {
    return new Promise((resolve) => {
      this.#turns.set(name, resolve);
      this.#plan(0);
    });
  }

  get #first(): string {
    const [name = ""] = this.#queue;
    return name;
  }

  #passFirst(): void {
    const name = this.#first;
    this.#turns.get(name)?.();
    this.#turns.delete(name);
    this.#queue.delete(name);
  }

  /** If the code has changed, many steps may be missing, so only one is awaited. */
  get #gapPatience(): number {
    if (this.#hasSkipped) return 0;
    return this.scheduler.isHeld ? PATIENCE_MAX_MS : GAP_PATIENCE_MS;
  }

  /** `waited` is the time for which the step whose outcome is next has not been called. */
  #plan(waited: number): void {
    clearImmediate(this.#next);
    clearTimeout(this.#gap);

    const isInForce = this.unreached.hasCompensation && !this.scheduler.closed && performance.now() < this.#deadline;
    while (!isInForce && this.#turns.size > 0) this.#passFirst();
    if (this.#turns.size === 0) return;

    if (this.#turns.has(this.#first)) {
      this.#next = setImmediate(() => {
        this.#passFirst();
        this.#next = setImmediate(() => this.#plan(0)); // by then, its branch has come as far as it can
      });
    } else if (waited <= this.#gapPatience) {
      this.#gap = setTimeout(() => this.#plan(waited + GAP_TICK_MS), GAP_TICK_MS);
    } else {
      this.#hasSkipped = true;
      while (!this.#turns.has(this.#first)) this.#passFirst();
      this.#plan(0);
    }
  }
}
