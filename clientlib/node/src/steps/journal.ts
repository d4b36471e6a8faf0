// One delivery's view of its task's journal: it reads new entries and writes its own, through a broker or the test kit.
//
// 1. One write is on its way at a time, and takes all entries that have gathered. So a repeated request cannot reorder them.
// 2. An own entry counts in the history at once, so two steps never take the same message or cancellation.

import { errorOf, codeNumber, HillockError } from "../errors.js";
import { UINT_MAX } from "../options.js";
import { performance } from "../timing.js";
import { StepKind } from "../wire/index.js";
import { sizeOf, type Entry } from "./entries.js";
import { History } from "./history.js";

const REQUEST_MAX = 768 << 10;

export interface JournalStore {
  /** `arrivals` counts those of the whole journal. The first answer for a task may have no entries. */
  read(cursor: number): Promise<{ entries: Entry[]; more: boolean; arrivals: number }>;
  /** Returns the number of arrivals, once the entries are durable. */
  record(entries: Entry[]): Promise<number>;
  /** A monotonic clock in milliseconds. */
  now(): number;
}

interface Write {
  entry: Entry;
  resolve(): void;
  reject(error: unknown): void;
}

export class Journal {
  readonly history = new History();
  /** The entries of earlier deliveries have been read. */
  loaded = false;
  #cursor = 0;
  #loading: Promise<void> | undefined;
  #lastRead: Promise<void> = Promise.resolve();
  #nextRead: Promise<void> | undefined;
  readonly #writes: Write[] = [];
  #writing = false;

  constructor(private readonly store: JournalStore, private readonly onArrival: () => void) {}

  load(): Promise<void> {
    return (this.#loading ??= this.#readPages().then(async (arrivals) => {
      if (arrivals > this.history.arrivals) await this.#readPages();
      this.loaded = true;
    }));
  }

  /** Resolves when a read that starts after this call has ended. */
  refresh(): Promise<void> {
    return (this.#nextRead ??= this.#lastRead = this.#lastRead.then(async () => {
      this.#nextRead = undefined;
      const before = this.history.arrivals;
      await this.#readPages();
      if (this.history.arrivals > before) this.onArrival();
    }));
  }

  /** Resolves when the entry is durable and all earlier arrivals are read. `began` is the start of an attempt, by `performance.now()`. */
  write(entry: Entry, began?: number): Promise<void> {
    if (began !== undefined) entry.durationMs = Math.min(Math.round(performance.now() - began), UINT_MAX);
    this.history.add(entry, Infinity, this.store.now());
    return new Promise((resolve, reject) => {
      this.#writes.push({ entry, resolve, reject });
      if (!this.#writing) void this.#writeAll();
    });
  }

  async #readPages(): Promise<number> {
    for (;;) {
      const { entries, more, arrivals } = await this.store.read(this.#cursor);
      const now = this.store.now();
      for (const entry of entries) {
        if (!this.loaded || entry.kind >= StepKind.Message) this.history.add(entry, this.#cursor, now);
        this.#cursor++;
      }
      if (!more) return arrivals;
    }
  }

  async #writeAll(): Promise<void> {
    this.#writing = true;
    while (this.#writes.length > 0) {
      let size = 0;
      const tooMany = this.#writes.findIndex(({ entry }) => (size += sizeOf(entry)) > REQUEST_MAX);
      const batch = this.#writes.splice(0, tooMany < 0 ? Infinity : Math.max(tooMany, 1));
      try {
        if ((await this.store.record(batch.map(({ entry }) => entry))) > this.history.arrivals) await this.refresh();
        for (const write of batch) write.resolve();
      } catch (error) {
        const what = `step "${batch[0]!.entry.name}" cannot be stored`;
        const named = error instanceof HillockError ? errorOf(codeNumber(error), `${what}: ${error.text}`) : error;
        for (const write of [...batch, ...this.#writes.splice(0)]) write.reject(named);
      }
    }
    this.#writing = false;
  }
}
