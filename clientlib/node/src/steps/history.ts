// What the entries of a journal mean: the state of each step, the unread messages, the ends of children, and the cancellation.
// These are rules 2 to 5 of "How a library replays" in the protocol.

import { StepKind, TaskState } from "../wire/index.js";
import { NO_DEADLINE, type Entry } from "./entries.js";

/** An entry with its place in the journal. */
export interface Numbered {
  entry: Entry;
  number: number;
}

export interface StepState {
  readonly kind: number;
  outcome?: Numbered;
  /** The end of its wait or of the delay before its next attempt, by the clock that `add` gets. */
  deadline: number;
  /** The failed attempts of a Run. */
  failures: number;
  /** It was waiting when another step took the cancellation, so it ends as Cancelled too. */
  doomed: boolean;
  /** The topic of a Receive that waits. */
  topic?: string;
  /** It has taken a message, and a Redrive has followed before another step began. */
  redriven?: boolean;
}

export class History {
  readonly steps = new Map<string, StepState>();
  /** By their place in the journal. */
  readonly messages = new Map<number, Entry>();
  readonly childEnds = new Map<bigint, Numbered>();
  arrivals = 0;
  /** The task was cancelled. Even after a redrive, a replay can then meet a cancelled step. */
  cancelled = false;
  /** It has not been redriven since. */
  #cancelling = false;
  /** No step has ended as Cancelled since then. */
  #cancelIsDue = false;
  readonly #topics = new Map<string, { numbers: number[]; next: number }>();
  readonly #taken = new Set<number>();
  /** The Failed and Cancelled steps after whose outcome no step has begun. */
  #redrivable: string[] = [];
  /** The same for those that have taken a message. */
  #received: StepState[] = [];
  /** The number of arrivals before the last outcome of a Wait, and the same for the last one that a step has followed. */
  #waited = 0;
  #acted = 0;
  /** By child: the number of arrivals up to its first end, and its latest end. */
  readonly #failedChildren = new Map<bigint, { arrivals: number; entry: Entry }>();

  /** The place of a worker's own new entry is not known. Only that of an arrival is used. */
  add(entry: Entry, number: number, now: number): void {
    if (entry.kind < StepKind.Message) return this.#addToStep(entry, number, now);
    this.arrivals++;
    if (entry.kind === StepKind.Message) {
      this.messages.set(number, entry);
      if (!this.#topics.has(entry.name)) this.#topics.set(entry.name, { numbers: [], next: 0 });
      this.#topics.get(entry.name)!.numbers.push(number);
    } else if (entry.kind === StepKind.ChildEnd) {
      if (!this.childEnds.has(entry.ref)) this.childEnds.set(entry.ref, { entry, number });
      if (this.childEnds.get(entry.ref)!.entry.state === TaskState.Done) return;
      this.#failedChildren.set(entry.ref, { arrivals: this.#failedChildren.get(entry.ref)?.arrivals ?? this.arrivals, entry });
    } else if (entry.kind === StepKind.Cancel) {
      this.#cancelIsDue ||= !this.#cancelling;
      this.cancelled = this.#cancelling = true;
    } else if (entry.kind === StepKind.Redrive) {
      this.#redrive();
    }
  }

  /** True if this would be the first step to begin since a failure that a redrive can still remove. */
  followsFailure(name: string): boolean {
    return this.#redrivable.length > 0 && !this.steps.has(name);
  }

  /** For a step without an outcome. */
  mustCancel(name: string): boolean {
    return this.#cancelIsDue || this.steps.get(name)?.doomed === true;
  }

  /** The place of the topic's oldest message that no step has taken. */
  nextMessage(topic: string): number | undefined {
    const queue = this.#topics.get(topic);
    while (queue && this.#taken.has(queue.numbers[queue.next] ?? -1)) queue.next++;
    return queue?.numbers[queue.next];
  }

  #addToStep(entry: Entry, number: number, now: number): void {
    let step = this.steps.get(entry.name);
    if (!step) {
      this.steps.set(entry.name, (step = { kind: entry.kind, deadline: 0, failures: 0, doomed: false }));
      this.#redrivable = [];
      this.#received = [];
      this.#acted = this.#waited;
    }
    if (step.outcome || (entry.kind === StepKind.Run && entry.state === TaskState.Scheduled && !entry.attempt && !entry.code)) return;
    if (entry.state === TaskState.Scheduled) {
      step.deadline = entry.ref === NO_DEADLINE ? Infinity : now + Number(entry.ref);
      step.failures = Math.max(step.failures, entry.attempt);
      if (entry.kind === StepKind.Receive) step.topic = Buffer.from(entry.value).toString();
      return;
    }
    step.outcome = { entry, number };
    if (entry.state === TaskState.Failed || entry.state === TaskState.Cancelled) this.#redrivable.push(entry.name);
    if (entry.kind === StepKind.Wait) this.#waited = this.arrivals;
    if (entry.kind === StepKind.Receive && entry.state === TaskState.Done) {
      this.#taken.add(Number(entry.ref));
      this.#received.push(step);
    }
    if (entry.state !== TaskState.Cancelled || !this.#cancelIsDue) return;
    this.#cancelIsDue = false;
    for (const other of this.steps.values()) other.doomed = !other.outcome;
  }

  #redrive(): void {
    this.#cancelling = this.#cancelIsDue = false;
    for (const name of this.#redrivable.splice(0)) this.steps.delete(name);
    for (const step of this.steps.values()) step.doomed = false;
    for (const step of this.#received) step.redriven = true;
    for (const [child, { arrivals, entry }] of this.#failedChildren) if (arrivals > this.#acted) this.childEnds.get(child)!.entry = entry;
  }
}
