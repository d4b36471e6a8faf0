// The journal of a task in the test kit. It answers as the broker does in section 18 of the protocol.

import { errorOf } from "../errors.js";
import { ErrorCode, StepKind, TaskState } from "../wire/index.js";
import { entryOf, NO_DEADLINE, type Entry } from "./entries.js";
import { hasAttempts, History } from "./history.js";
import type { JournalStore, Page } from "./journal.js";
import { MARKER_PREFIX } from "./unreached.js";

const isArrival = ({ kind }: Entry): boolean => kind >= StepKind.Message;

export class MemoryJournal implements JournalStore {
  /** A handler has begun its steps. */
  begun = false;
  /** An earlier delivery may have ended in the middle of a step. */
  cutOff = false;
  cutOffForMarkers = false;
  /** The versions of the handler that has started this round, and of the one that is running. */
  codeVersion = 0;
  handlerVersion = 0;
  handBacks = 0;
  passStep = "";
  inboxClosed = false;
  arrivals = 0;
  #entries: Entry[] = [];
  #startNote: Entry | undefined;
  #generation = 0;

  constructor(readonly now: () => number) {}

  /** The names of the steps that have an outcome, in the order in which they ended. */
  get finishedSteps(): string[] {
    return this.#entries.filter(({ kind, state }) => kind < StepKind.Continue && state !== TaskState.Scheduled).map(({ name }) => name);
  }

  get unread(): number {
    const history = new History();
    this.#entries.forEach((entry, number) => history.add(entry, number, 0));
    return history.unread().length;
  }

  arrive(entry: Entry): void {
    this.#entries.push(entry);
    this.arrivals++;
  }

  /** Starts from the entries of another journal. */
  restore(entries: Entry[]): void {
    this.#entries = entries.map((entry) => ({ ...entry, timeMs: this.now() }));
    this.arrivals = entries.filter(isArrival).length;
  }

  reset(step: string): void {
    this.inboxClosed = false;
    this.#startNote = undefined;
    this.arrive(entryOf(StepKind.Reset, step, TaskState.Done, { ref: BigInt(++this.#generation) }));
  }

  read(cursor: number): Promise<Page> {
    const hasDeadline = ({ state, ref }: Entry): boolean => state === TaskState.Scheduled && ref !== NO_DEADLINE;
    const left = (entry: Entry): bigint => BigInt(Math.max(entry.timeMs + Number(entry.ref) - this.now(), 0));
    const entries = this.#entries.slice(cursor).map((entry) => (hasDeadline(entry) ? { ...entry, ref: left(entry) } : entry));
    if (this.#startNote) entries.push(this.#startNote);

    if (!this.begun) this.codeVersion = this.handlerVersion;
    this.begun = true;

    const { arrivals, cutOff, cutOffForMarkers, codeVersion, handBacks, passStep } = this;
    this.passStep = "";
    const delivery = { cutOffForMarkers, codeVersion, handBacks, passStep };
    return Promise.resolve({ entries, more: false, arrivals, cutOff, delivery });
  }

  record(entries: Entry[]): Promise<number> {
    const close = entries.find(({ kind, state }) => kind === StepKind.Close && state === TaskState.Done);
    if (close && close.ref < this.arrivals) return Promise.reject(errorOf(ErrorCode.WrongState, "the journal has new arrivals"));

    if (entries[0]?.kind === StepKind.None) {
      this.#startNote = entries[0];
      return Promise.resolve(this.arrivals);
    }

    const endsWait = ({ kind, state }: Entry): boolean => !hasAttempts(kind) && state !== TaskState.Scheduled;
    if (!entries.every((entry) => endsWait(entry) || entry.name.startsWith(MARKER_PREFIX))) this.#startNote = undefined;

    this.inboxClosed ||= close !== undefined;
    for (const entry of entries) this.#entries.push({ ...entry, timeMs: this.now() });
    return Promise.resolve(this.arrivals);
  }

  replace(entry: Entry, cursor: number, unread: number[]): Promise<number> {
    const kept = [...unread.map((number) => this.#entries[number]!), ...this.#entries.slice(cursor).filter(isArrival)];
    this.#entries = [{ ...entry, ref: BigInt(++this.#generation) }, ...kept];
    this.#startNote = undefined;
    this.arrivals = kept.length;
    this.codeVersion = this.handlerVersion;
    return Promise.resolve(this.arrivals);
  }
}
