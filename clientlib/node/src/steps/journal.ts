// One delivery's view of its task's journal: it reads new entries and writes its own, through a broker or the test kit.
//
// 1. One write is on its way at a time, and takes all entries that have gathered. So a repeated request cannot reorder them.
// 2. An own entry counts in the history at once, so two steps never take the same message. Only an entry that the
//    broker may refuse counts once it is stored.

import { errorOf, codeNumber, HillockError, type ErrorName } from "../errors.js";
import { UINT_MAX } from "../options.js";
import { performance } from "../timing.js";
import { StepKind, TaskState } from "../wire/index.js";
import { entryOf, sizeOf, type Entry } from "./entries.js";
import { History } from "./history.js";
import { MARKER_PREFIX } from "./unreached.js";

const REQUEST_MAX = 768 << 10;
const REPLY_AGE_MAX_MS = 1000;

/** What the store says about the delivery that reads. */
export interface DeliveryFacts {
  /** As `Page.cutOff`, but also in the task's last attempt. */
  cutOffForMarkers: boolean;
  /** That of the handler that has started this round. */
  codeVersion: number;
  /** The deliveries in a row that have handed the task back to wait for newer code. */
  handBacks: number;
  /** An operator lets this delivery go on without reaching this step. Empty for none. */
  passStep: string;
}

export interface Page {
  entries: Entry[];
  more: boolean;
  /** Those of the whole journal. */
  arrivals: number;
  /** An earlier delivery may have ended in the middle of a step. */
  cutOff: boolean;
  delivery: DeliveryFacts;
}

export interface JournalStore {
  /** The first answer for a task may have no entries. */
  read(cursor: number): Promise<Page>;
  /** Returns the number of arrivals, once the entries are durable. */
  record(entries: Entry[]): Promise<number>;
  /** Replaces the journal by a Continue, the `unread` messages, and the entries from `cursor` on. Returns the number of arrivals. */
  replace(entry: Entry, cursor: number, unread: number[]): Promise<number>;
  /** A monotonic clock in milliseconds. */
  now(): number;
}

interface Write {
  entry: Entry;
  /** It is the only entry of its request, and is not in the history yet. */
  offered?: { refusal: ErrorName | undefined };
  resolve(stored: boolean): void;
  reject(error: unknown): void;
}

export class Journal {
  readonly history = new History();
  /** The entries of earlier deliveries have been read. */
  loaded = false;
  /** As in the first page. */
  cutOff: boolean | undefined;
  delivery: DeliveryFacts | undefined;
  /** This delivery has added an entry other than a version marker. */
  hasWrittenStep = false;
  /** An earlier delivery has started this step behind a marker, and has not stored its outcome. */
  notedStep: string | undefined;
  #cursor = 0;
  /** When the store last told the number of arrivals. */
  #repliedAt = -Infinity;
  #loading: Promise<void> | undefined;
  #lastRead: Promise<void> = Promise.resolve();
  #nextRead: Promise<void> | undefined;
  readonly #writes: Write[] = [];
  #writing: Promise<void> | undefined;
  /** A Continue has been sent, so the cursor means nothing to the broker any more. */
  #replaced = false;

  constructor(private readonly store: JournalStore, private readonly onArrival: () => void) {}

  load(): Promise<void> {
    return (this.#loading ??= this.#readPages().then(async (arrivals) => {
      if (arrivals > this.history.arrivals) await this.#readPages();
      this.loaded = true;
    }));
  }

  /** True if the last reply is so old that the store must be asked before an attempt. No signal announces a Cancel. */
  get isStale(): boolean {
    return this.store.now() - this.#repliedAt > REPLY_AGE_MAX_MS;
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
    return new Promise((resolve, reject) => this.#enqueue({ entry, resolve: () => resolve(), reject }));
  }

  /** Like `write`, but it resolves to false if the broker refuses the entry with the code `refusal`. */
  offer(entry: Entry, refusal: ErrorName | undefined): Promise<boolean> {
    return new Promise((resolve, reject) => this.#enqueue({ entry, offered: { refusal }, resolve, reject }));
  }

  /** Stores a start note for a step without an entry. It is refused if an older node has become the leader. */
  async noteStart(name: string): Promise<void> {
    await this.offer(entryOf(StepKind.None, name, TaskState.Scheduled), "INVALID_INPUT");
  }

  /** Resolves when no write is on its way. */
  async flushed(): Promise<void> {
    await this.#writing;
  }

  /** Starts a new round with this Continue, and returns the number of arrivals in it. All own entries must have been read. */
  replace(entry: Entry): Promise<number> {
    this.#replaced = true;
    return this.store.replace(entry, this.#cursor, this.history.unread());
  }

  async #readPages(): Promise<number> {
    while (!this.#replaced) {
      const { entries, more, arrivals, cutOff, delivery } = await this.store.read(this.#cursor);
      this.cutOff ??= cutOff;
      this.delivery ??= delivery;
      if (this.#replaced) break;

      const now = (this.#repliedAt = this.store.now());
      for (const entry of entries) {
        if (entry.kind === StepKind.None) { // a start note, which has no number
          this.notedStep = entry.name;
          continue;
        }

        if (!this.loaded || entry.kind >= StepKind.Message) this.history.add(entry, this.#cursor, now);
        this.#cursor++;
      }
      if (!more) return arrivals;
    }
    return this.history.arrivals;
  }

  #enqueue(write: Write): void {
    this.hasWrittenStep ||= write.entry.kind !== StepKind.None && !write.entry.name.startsWith(MARKER_PREFIX);
    this.#writes.push(write);
    this.#writing ??= this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    while (this.#writes.length > 0) {
      let size = 0;
      const end = this.#writes.findIndex(({ entry, offered }) => offered !== undefined || (size += sizeOf(entry)) > REQUEST_MAX);
      await this.#writeBatch(this.#writes.splice(0, end < 0 ? Infinity : Math.max(end, 1)));
    }
    this.#writing = undefined;
  }

  async #writeBatch(batch: Write[]): Promise<void> {
    const first = batch[0]!;
    try {
      const arrivals = await this.store.record(batch.map(({ entry }) => entry));
      this.#repliedAt = this.store.now();
      if (first.offered && first.entry.kind !== StepKind.None) this.history.add(first.entry, Infinity, this.store.now());
      if (arrivals > this.history.arrivals) await this.refresh();
      for (const write of batch) write.resolve(true);
    } catch (error) {
      if (error instanceof HillockError && error.code === first.offered?.refusal) return first.resolve(false);

      const what = `step "${first.entry.name}" cannot be stored`;
      const named = error instanceof HillockError ? errorOf(codeNumber(error), `${what}: ${error.text}`) : error;
      for (const write of [...batch, ...this.#writes.splice(0)]) write.reject(named);
    }
  }
}
