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
  /** The highest rank of its jobs. */
  rank: number;
  bytes: number;
}

function payloadSize({ bytes, delivery }: Job): number {
  return delivery.payloadKind === 1 && bytes.length === 48 ? Number(Buffer.from(bytes).readBigUInt64LE(32)) : bytes.length;
}

/** @internal */
export class Backlog {
  /** The groups that can start, by rank and then in the order of their arrival. */
  readonly #ready: (Set<Group> | undefined)[] = [];
  #readyCount = 0;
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
      this.#makeReady((job.group = { jobs: new Set([job]), key: "", due: 0, rank: job.rank, bytes: 0 }));
      return;
    }
    const key = `${job.delivery.type} ${job.delivery.flowKey}`;
    const size = payloadSize(job);
    let group = this.#filling.get(key);
    if (!group || group.bytes + size > batching.maxBytes) {
      if (group) this.#seal(group);
      this.#filling.set(key, (group = { jobs: new Set(), key, due: performance.now() + batching.wait, rank: 0, bytes: 0 }));
    }
    job.group = group;
    group.jobs.add(job);
    group.bytes += size;
    group.rank = Math.max(group.rank, job.rank);
    if (group.jobs.size >= batching.size || group.bytes >= batching.maxBytes) this.#seal(group);
  }

  remove(job: Job): void {
    const { group } = job;
    job.group = undefined;
    if (!group?.jobs.delete(job)) return;
    group.bytes -= payloadSize(job);
    if (group.jobs.size > 0) return;
    if (this.#filling.get(group.key) === group) this.#filling.delete(group.key);
    if (this.#ready[group.rank]?.delete(group)) this.#readyCount--;
  }

  /** Removes up to `most` groups that can start. With `full`, no more tasks can arrive, so the oldest batch waits no longer. */
  take(most: number, full: boolean): Job[][] {
    for (const group of this.#filling.values()) {
      if (group.due > performance.now() && !(full && this.#readyCount === 0)) break;
      this.#seal(group);
    }
    const taken: Job[][] = [];
    for (let rank = this.#ready.length - 1; rank >= 0 && this.#readyCount > 0; rank--) {
      const line = this.#ready[rank];
      if (!line) continue;
      for (const group of line) {
        if (taken.length >= most) return taken;
        const jobs = [...group.jobs];
        line.delete(group);
        this.#readyCount--;
        for (const job of jobs) job.group = undefined;
        taken.push(jobs);
      }
    }
    return taken;
  }

  #seal(group: Group): void {
    this.#filling.delete(group.key);
    this.#makeReady(group);
  }

  #makeReady(group: Group): void {
    (this.#ready[group.rank] ??= new Set()).add(group);
    this.#readyCount++;
  }
}
