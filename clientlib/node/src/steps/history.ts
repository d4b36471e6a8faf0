// What the entries of a journal mean: the state of each step, the unread messages, the generation, and whether a Cancel is in force.
// These are rules 2, 3, 5 and 7 of "How a library replays" in the protocol.

import { ErrorCode, StepFlag, StepKind, TaskState } from "../wire/index.js";
import { ChildEnds } from "./child_ends.js";
import { NO_DEADLINE, topicsOf, type Entry } from "./entries.js";

/** `began` and `ended` are positions in the order in which the history got its entries. */
export interface StepState {
  readonly kind: number;
  readonly began: number;
  ended?: number;
  outcome?: Entry;
  /** One of its entries is marked as compensation. */
  compensates?: boolean;
  /** It is a compensation that an operator has let the task go past, so no replay has to reach it. */
  excused?: boolean;
  /** The end of its wait or of the delay before its next attempt, by the clock that `add` gets. */
  deadline: number;
  /** The failed attempts of a Run. */
  failures: number;
  /** The topics of a Receive or Race that waits. */
  topics?: string[];
  /** It has taken a message, and a Redrive has followed before another step began. */
  redriven?: boolean;
}

/** The other kinds of steps only wait, and have no effect. */
export const hasAttempts = (kind: number): boolean => kind === StepKind.Run || kind === StepKind.Child;

function isFailedAttempt({ kind, state, code }: Entry): boolean {
  return kind === StepKind.Run && code !== 0 && (state === TaskState.Scheduled || state === TaskState.Failed);
}

/** After any error but a permanent one, such as a timeout, the other side may have done the work. */
const leavesEffectOpen = (entry: Entry): boolean => isFailedAttempt(entry) && entry.code !== ErrorCode.Permanent;

export class History {
  /** In the order in which they began. */
  readonly steps = new Map<string, StepState>();
  /** By their place in the journal. */
  readonly messages = new Map<number, Entry>();
  /**
   * The marked Runs and Children, which a replay must reach before it goes forward, and where each began. One that a Redrive has removed
   * is still here, because a refund that has failed may have had its effect.
   */
  readonly compensations = new Map<string, number>();
  /** The same for the Runs that have not succeeded, but may have had their effect. */
  readonly uncertain = new Map<string, number>();
  /** The uncertain Runs that a Reset has removed, until they succeed. */
  readonly dropped = new Set<string>();
  /** Whether the value of a step was `true` when a Reset last removed it. Version markers ask that. */
  readonly wasTrue = new Map<string, boolean>();
  /** Where each Run with a failed attempt began, even if a repair has removed it. */
  readonly attempted = new Map<string, number>();
  /** The same for the outcomes, but not Cancelled ones, whose steps may never have started. */
  readonly ended = new Map<string, number>();
  readonly childEnds = new ChildEnds();
  arrivals = 0;
  /** The task was cancelled. Even after a redrive, a replay can then meet a cancelled step. */
  cancelled = false;
  /** It has not been redriven since, so the Cancel is in force. */
  cancelling = false;
  inboxClosed = false;
  generation = 0;
  /** The Continue with which this round began. */
  carried: Entry | undefined;
  #position = 0;
  /** The position of the first Cancelled outcome that still counts. */
  #firstCancelled: number | undefined;
  readonly #topics = new Map<string, { numbers: number[]; next: number }>();
  readonly #taken = new Set<number>();
  /** The generation in the key of each step that does not have that of `#otherKeys`. */
  readonly #keys = new Map<string, number>();
  #otherKeys = 0;
  /** The Failed and Cancelled steps after whose outcome no step has begun. */
  #redrivable: string[] = [];
  /** The same for those that have taken a message. */
  #received: StepState[] = [];
  /** The number of arrivals before the last outcome of a wait for children, and the same for the last one that a step has followed. */
  #waited = 0;
  #acted = 0;

  /** The place of a worker's own new entry is not known. Only that of an arrival is used. */
  add(entry: Entry, number: number, now: number): void {
    this.#position++;
    if (entry.kind >= StepKind.Message) {
      this.#addArrival(entry, number);
    } else if (entry.kind === StepKind.Continue) {
      this.carried = entry;
      this.generation = this.#otherKeys = Number(entry.ref);
    } else {
      this.#addToStep(entry, now);
    }
  }

  get nextPosition(): number {
    return this.#position + 1;
  }

  /** True if this would be the first step to begin since a failure that a redrive can still remove. */
  followsFailure(name: string): boolean {
    return this.#redrivable.length > 0 && !this.steps.has(name);
  }

  /** A marked step of any kind that has no outcome. */
  get openMarkedStep(): string | undefined {
    const marked = [...this.steps].filter(([, { compensates, excused }]) => compensates && !excused).map(([name]) => name);
    return [...this.compensations.keys(), ...marked].find((name) => !this.steps.get(name)?.outcome);
  }

  get hasCancelledStep(): boolean {
    return this.#firstCancelled !== undefined;
  }

  /** True if a step has ended as Cancelled, and this one had begun by then. */
  beganBeforeCancellation(name: string): boolean {
    return this.#firstCancelled !== undefined && (this.steps.get(name)?.began ?? Infinity) < this.#firstCancelled;
  }

  /** True if a Redrive would now remove the outcome of this step. */
  isRedrivable(name: string): boolean {
    return this.#redrivable.includes(name);
  }

  /** The generation in the step's key, or 0. */
  generationOf(name: string): number {
    return this.#keys.get(name) ?? this.#otherKeys;
  }

  /** The place of the topic's oldest message that no step has taken. */
  nextMessage(topic: string): number | undefined {
    const queue = this.#topics.get(topic);
    while (queue && this.#taken.has(queue.numbers[queue.next] ?? -1)) queue.next++;
    return queue?.numbers[queue.next];
  }

  get hasUnread(): boolean {
    return this.messages.size > this.#taken.size;
  }

  /** The places of the messages that no step has taken, in ascending order. */
  unread(): number[] {
    return [...this.messages.keys()].filter((number) => !this.#taken.has(number));
  }

  #addArrival(entry: Entry, number: number): void {
    this.arrivals++;
    switch (entry.kind) {
      case StepKind.Message:
        this.messages.set(number, entry);
        if (!this.#topics.has(entry.name)) this.#topics.set(entry.name, { numbers: [], next: 0 });
        this.#topics.get(entry.name)!.numbers.push(number);
        break;
      case StepKind.ChildEnd:
        this.childEnds.add({ entry, number, arrivals: this.arrivals });
        break;
      case StepKind.ChildRetry:
        this.childEnds.reopen(entry.ref);
        break;
      case StepKind.Cancel:
        this.cancelled = this.cancelling = true;
        break;
      case StepKind.Reset:
        this.#reset(entry);
        break;
      case StepKind.Redrive:
        this.#redrive(entry);
        break;
    }
  }

  #addToStep(entry: Entry, now: number): void {
    let step = this.steps.get(entry.name);
    if (!step) {
      this.steps.set(entry.name, (step = { kind: entry.kind, began: this.#position, deadline: 0, failures: 0 }));
      this.#redrivable = [];
      this.#received = [];
      this.#acted = this.#waited;
    }
    if (entry.flags & StepFlag.Compensation) this.#mark(entry.name, step);

    const isListing = entry.kind === StepKind.Run && entry.state === TaskState.Scheduled && !entry.attempt && !entry.code;
    if (step.outcome || isListing) return;

    if (isFailedAttempt(entry)) this.attempted.set(entry.name, step.began);
    if (entry.state === TaskState.Done) {
      this.uncertain.delete(entry.name);
      this.dropped.delete(entry.name);
    } else if (leavesEffectOpen(entry)) {
      this.uncertain.set(entry.name, step.began);
    }
    if (entry.state !== TaskState.Scheduled) return this.#addOutcome(step, entry);

    step.deadline = entry.ref === NO_DEADLINE ? Infinity : now + Number(entry.ref);
    step.failures = Math.max(step.failures, entry.attempt);
    step.topics = topicsOf(entry);
  }

  #mark(name: string, step: StepState): void {
    step.compensates = true;
    step.excused = false;
    if (hasAttempts(step.kind) && !this.compensations.has(name)) this.compensations.set(name, step.began);
  }

  #addOutcome(step: StepState, entry: Entry): void {
    const { kind, state } = entry;
    [step.outcome, step.ended] = [entry, this.#position];
    if (state === TaskState.Failed || state === TaskState.Cancelled) this.#redrivable.push(entry.name);
    if (state === TaskState.Cancelled) this.#firstCancelled ??= this.#position;
    else this.ended.set(entry.name, this.#position);
    if (kind === StepKind.Wait) this.#waited = this.arrivals;
    if (state !== TaskState.Done) return;

    if (kind === StepKind.Receive || (kind === StepKind.Race && entry.value.length > 0)) {
      this.#taken.add(Number(entry.ref));
      this.#received.push(step);
    } else if (kind === StepKind.Race) {
      this.#waited = this.arrivals; // a child has won, so the next step may compensate for it, as after a Wait
    } else if (kind === StepKind.Close) {
      this.inboxClosed = true;
    }
  }

  #reset({ name: from, ref }: Entry): void {
    const first = this.steps.get(from)?.began ?? Infinity;
    this.generation = Number(ref);
    this.inboxClosed = false;

    const firstCompensation = Math.min(first, this.compensations.get(from) ?? Infinity);
    for (const [name, began] of this.compensations) if (began >= firstCompensation) this.compensations.delete(name);
    for (const [name, began] of this.uncertain) {
      if (began >= first) this.dropped.add(name);
      if (began > first) this.uncertain.delete(name);
    }

    let removesRefund = false;
    for (const [name, { kind, began, outcome, compensates = false }] of this.steps) {
      if (began < first && kind !== StepKind.Close) continue;

      const isDone = outcome?.state === TaskState.Done;
      if (isDone) this.#keys.set(name, this.generation);
      if (outcome) this.wasTrue.set(name, Buffer.from("true").equals(outcome.value));
      removesRefund ||= isDone && compensates && hasAttempts(kind);
      this.steps.delete(name);
      this.compensations.delete(name);
    }

    if (removesRefund) this.#renewKeys();
  }

  /** A refund may have voided the key of a step that has failed, or that was cut off without an entry. */
  #renewKeys(): void {
    const kept = [...this.steps.keys()].map((name) => [name, this.generationOf(name)] as const);
    this.#keys.clear();
    for (const [name, generation] of kept) this.#keys.set(name, generation);
    this.#otherKeys = this.generation;
  }

  #redrive({ flags }: Entry): void {
    if (flags & StepFlag.Forced) {
      for (const step of this.steps.values()) step.excused = step.compensates ?? false;
      this.compensations.clear();
      this.uncertain.clear();
    }

    this.cancelling = false;
    for (const name of this.#redrivable.splice(0)) this.steps.delete(name);
    for (const step of this.#received) step.redriven = true;
    this.childEnds.redrive(this.#acted);

    this.#firstCancelled = undefined;
    for (const { outcome, ended } of this.steps.values()) {
      if (outcome?.state === TaskState.Cancelled) this.#firstCancelled = Math.min(this.#firstCancelled ?? Infinity, ended!);
    }
  }
}
