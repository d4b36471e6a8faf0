// The jobs that wait in a worker for a free slot. For a batch handler, they are collected in groups with the same flow key.

import { performance } from "../timing.js";
import type { Job } from "./job.js";

export interface Batching {
  size: number;
  wait: number;
  maxBytes: number;
}

/** Jobs that will run in one call of the handler. */
export interface Group {
  readonly jobs: Set<Job>;
  readonly key: string;
  /** When it starts, even if it is not full. */
  readonly due: number;
  bytes: number;
}

function payloadSize({ bytes, delivery }: Job): number {
  return delivery.payloadKind === 1 && bytes.length === 48 ? Number(Buffer.from(bytes).readBigUInt64LE(32)) : bytes.length;
}

/** @internal */
export class Backlog {
  /** Calls go first, because their callers are waiting. */
  readonly #calls = new Set<Group>();
  readonly #ready = new Set<Group>();
  /** Batches that are not full, oldest first. */
  readonly #filling = new Map<string, Group>();

  constructor(private readonly batching: Batching | undefined) {}

  /** When the oldest incomplete batch is due, or undefined. */
  get nextDue(): number | undefined {
    return this.#filling.values().next().value?.due;
  }

  add(job: Job, alone: boolean): void {
    const { batching } = this;
    if (!batching || alone) {
      (job.isCall ? this.#calls : this.#ready).add((job.group = { jobs: new Set([job]), key: "", due: 0, bytes: 0 }));
      return;
    }
    const key = `${job.delivery.type} ${job.delivery.flowKey}`;
    const size = payloadSize(job);
    let group = this.#filling.get(key);
    if (!group || group.bytes + size > batching.maxBytes) {
      if (group) this.#seal(group);
      this.#filling.set(key, (group = { jobs: new Set(), key, due: performance.now() + batching.wait, bytes: 0 }));
    }
    job.group = group;
    group.jobs.add(job);
    group.bytes += size;
    if (group.jobs.size >= batching.size || group.bytes >= batching.maxBytes) this.#seal(group);
  }

  remove(job: Job): void {
    const { group } = job;
    job.group = undefined;
    if (!group?.jobs.delete(job)) return;
    group.bytes -= payloadSize(job);
    if (group.jobs.size > 0) return;
    if (this.#filling.get(group.key) === group) this.#filling.delete(group.key);
    this.#calls.delete(group);
    this.#ready.delete(group);
  }

  /**
   * Removes up to `most` groups that can start. With `full`, no more tasks can arrive, so the oldest batch waits no longer.
   * A group with a job that `goesFirst` is never behind another group.
   */
  take(most: number, full: boolean, goesFirst: (job: Job) => boolean): Job[][] {
    for (const group of this.#filling.values()) {
      if (group.due > performance.now() && !(full && this.#ready.size === 0)) break;
      this.#seal(group);
    }
    const taken: Job[][] = [];
    for (const line of [this.#calls, this.#ready]) {
      for (const group of line) {
        if (taken.length >= most) return taken;
        const jobs = [...group.jobs];
        if (taken.length > 0 && jobs.some(goesFirst)) return taken;
        line.delete(group);
        for (const job of jobs) job.group = undefined;
        taken.push(jobs);
      }
    }
    return taken;
  }

  #seal(group: Group): void {
    this.#filling.delete(group.key);
    this.#ready.add(group);
  }
}
