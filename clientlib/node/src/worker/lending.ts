// Keeps handlers that wait for other tasks or calls from holding all the slots that those tasks or calls need.
//
// Lending a slot admits one more task, beyond `concurrency`. So a handler lends at once only if its wait leads back to its own worker,
// directly or through other workers of the client. A cycle through another client is invisible. A cycle of calls ends at their timeout,
// and for tasks, a slot is lent when all slots have waited for a long time.

import { clearTimeout, setTimeout } from "../timing.js";

const STALL_MS = 10_000;
const EDGES_MAX = 4096;

/** What a handler waits for. The type is empty if it is not known. */
export interface Wait {
  type: string;
  isCall: boolean;
}

interface Waiter {
  readonly delivery: { readonly type: string };
}

/** For each type that a client serves, the types that its handlers have ever waited for. */
export class WaitGraph {
  /** Each is called when the graph has grown. */
  readonly observers = new Set<() => void>();
  readonly #edges = new Map<string, Set<string>>();
  #size = 0;

  add(from: string, to: string): void {
    if (this.#size >= EDGES_MAX || this.#edges.get(from)?.has(to)) return;
    this.#edges.set(from, (this.#edges.get(from) ?? new Set<string>()).add(to));
    this.#size++;
    for (const observer of this.observers) observer();
  }

  leads(from: string, to: string): boolean {
    const reached = new Set([from]);
    for (const type of reached) for (const next of this.#edges.get(type) ?? []) reached.add(next);
    return reached.has(to);
  }
}

export interface Slots<Job> {
  readonly concurrency: number;
  /** The job lends its slot (1), or takes it back (-1). */
  change(job: Job, step: 1 | -1): void;
  warn(text: string): void;
}

/** The waiting handlers of one worker. */
export class Lending<Job extends Waiter> {
  /** Jobs that wait and hold their slot. */
  readonly #blocked = new Map<Job, Set<Wait>>();
  readonly #lent = new Map<Job, Set<Wait>>();
  #stall: NodeJS.Timeout | undefined;

  constructor(private readonly graph: WaitGraph, private readonly slots: Slots<Job>, private readonly stallMs = STALL_MS) {}

  /** Returns a function that ends the wait. */
  begin(job: Job, wait: Wait): () => void {
    this.graph.add(job.delivery.type, wait.type);
    const waits = (this.#lent.get(job) ?? this.#blocked.get(job) ?? new Set<Wait>()).add(wait);
    if (!this.#lent.has(job)) {
      this.#blocked.set(job, waits);
      if (this.graph.leads(wait.type, job.delivery.type)) this.#lend(job, waits);
      this.#watch();
    }
    return () => {
      waits.delete(wait);
      this.#stall?.refresh();
      if (waits.size === 0) this.forget(job);
    };
  }

  forget(job: Job): void {
    if (this.#lent.delete(job)) this.slots.change(job, -1);
    else if (this.#blocked.delete(job)) this.#watch();
  }

  #lend(job: Job, waits: Set<Wait>): void {
    this.#blocked.delete(job);
    this.#lent.set(job, waits);
    this.slots.change(job, 1);
  }

  readonly #review = (): void => {
    for (const [job, waits] of this.#blocked) {
      if ([...waits].some(({ type }) => this.graph.leads(type, job.delivery.type))) this.#lend(job, waits);
    }
    this.#watch();
  };

  #watch(): void {
    if (this.#blocked.size > 0) this.graph.observers.add(this.#review);
    else this.graph.observers.delete(this.#review);
    if (this.#blocked.size >= this.slots.concurrency) {
      this.#stall ??= setTimeout(() => this.#stalled(), this.stallMs * (1 + this.#lent.size / 4)).unref();
    } else {
      clearTimeout(this.#stall);
      this.#stall = undefined;
    }
  }

  #stalled(): void {
    this.#stall = undefined;
    const found = [...this.#blocked].find(([, waits]) => [...waits].some(({ isCall }) => !isCall));
    if (found && this.#lent.size === 0) {
      this.slots.warn(`all its slots (concurrency ${this.slots.concurrency}) have waited for other tasks for ${this.stallMs} ms. ` +
        'Those may need this worker, so it takes one more task or call. To avoid this, submit with "after" instead of waiting');
    }
    if (found) this.#lend(...found);
    this.#watch();
  }
}
