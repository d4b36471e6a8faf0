// The ends of a task's children. A child that is retried or rerun ends more than once, and a step counts one of those ends.
// These are the parts of rules 3 and 5 of "How a library replays" that are about children.

import { TaskState } from "../wire/index.js";
import type { Entry } from "./entries.js";

export interface ChildEnd {
  readonly entry: Entry;
  /** Its place in the journal. */
  readonly number: number;
  /** The number of arrivals up to and including it. */
  readonly arrivals: number;
  /** The later end that counts in its place, since a Redrive. */
  replacement?: Entry;
}

export class ChildEnds {
  readonly #byChild = new Map<bigint, ChildEnd[]>();
  readonly #byNumber = new Map<number, ChildEnd>();
  readonly #reopened = new Set<bigint>();

  get isEmpty(): boolean {
    return this.#byChild.size === 0;
  }

  add(end: ChildEnd): void {
    const child = end.entry.ref;
    if (!this.#byChild.has(child)) this.#byChild.set(child, []);

    this.#byChild.get(child)!.push(end);
    this.#byNumber.set(end.number, end);
    this.#reopened.delete(child);
  }

  reopen(child: bigint): void {
    this.#reopened.add(child);
  }

  at(number: number): ChildEnd | undefined {
    return this.#byNumber.get(number);
  }

  first(child: bigint): ChildEnd | undefined {
    return this.#byChild.get(child)?.[0];
  }

  /** The latest end, unless the child is open again. */
  current(child: bigint): ChildEnd | undefined {
    return this.#reopened.has(child) ? undefined : this.#byChild.get(child)?.at(-1);
  }

  /** The latest end among the journal's first `arrivals` arrivals. */
  latestAmong(child: bigint, arrivals: number): ChildEnd | undefined {
    return this.#byChild.get(child)?.filter((end) => end.arrivals <= arrivals).at(-1);
  }

  /** Replaces each failure by the child's latest end. The task has acted on the first `actedOn` arrivals, so those stay. */
  redrive(actedOn: number): void {
    for (const ends of this.#byChild.values()) {
      for (const end of ends) if (end.entry.state !== TaskState.Done && end.arrivals > actedOn) end.replacement = ends.at(-1)!.entry;
    }
  }
}
