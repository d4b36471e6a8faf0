// A bounded queue between the handlers of incoming frames and the code that awaits them.
import type { Limits, Link } from "./link.js";

interface Taker<T> {
  resolve(item: T | undefined): void;
  reject(error: unknown): void;
}

export class Inbox<T> {
  readonly #takers = new Set<Taker<T>>();
  #items: ({ item: T; cost: number } | undefined)[] = [];
  #first = 0;
  #cost = 0;
  #end: { error?: unknown } | undefined;

  /** `what` names the items in the error of a timeout. `capacity` limits the total cost of the queued items. */
  constructor(private readonly link: Link, private readonly what: string, private readonly capacity = Infinity) {}

  get length(): number {
    return this.#items.length - this.#first;
  }

  /** Adds an item, or drops it if the inbox has ended. Returns false if the inbox is full. One item always fits. */
  put(item: T, cost = 1): boolean {
    if (this.#end) return true;
    for (const taker of this.#takers) {
      this.#takers.delete(taker);
      taker.resolve(item);
      return true;
    }
    if (this.length && this.#cost + cost > this.capacity) return false;
    this.#items.push({ item, cost });
    this.#cost += cost;
    return true;
  }

  /** After the queued items, `take` throws the error, or returns undefined if there is none. Only the first end counts. */
  end(error?: unknown): void {
    if (this.#end) return;
    this.#end = { error };
    this.interrupt(error);
  }

  /** Ends the present waits, and no later ones. */
  interrupt(error: unknown): void {
    for (const taker of [...this.#takers]) {
      if (error === undefined) taker.resolve(undefined);
      else taker.reject(error);
    }
    this.#takers.clear();
  }

  /** As `end`, but it takes effect at once: it drops the queued items and replaces an earlier end. */
  abort(error?: unknown): void {
    this.end(error);
    this.#end = { error };
    this.#items = [];
    this.#first = this.#cost = 0;
  }

  async take(options: Limits): Promise<T | undefined> {
    options.signal?.throwIfAborted();
    const next = this.#items[this.#first];
    if (next) {
      this.#items[this.#first++] = undefined;
      this.#cost -= next.cost;
      // Array.shift() would copy a long array each time.
      if (this.#first > this.length) [this.#items, this.#first] = [this.#items.slice(this.#first), 0];
      return next.item;
    }
    if (this.#end) {
      if (this.#end.error !== undefined) throw this.#end.error as unknown as Error;
      return undefined;
    }
    return this.link.wait<T | undefined>(this.what, options, (resolve, reject) => {
      const taker = { resolve, reject };
      this.#takers.add(taker);
      return () => void this.#takers.delete(taker);
    });
  }
}
