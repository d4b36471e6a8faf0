// The workers of one client as the broker sees them: their registrations, their credit, and the tasks and calls that arrive for them.
//
// One SERVE is on its way at a time. After a WELCOME, the SERVE that lists the held leases goes before any report.

import type { Blobs } from "../blobs.js";
import type { Hooks } from "../context.js";
import { errorOf, invalid, isTemporary, messageOf, refusal, type HillockError } from "../errors.js";
import type { Link, Part } from "../link.js";
import type { Submitter } from "../submitter.js";
import { leaseKey, releaseOrder } from "../thread/held.js";
import { clearTimeout, performance, setImmediate, setTimeout } from "../timing.js";
import * as wire from "../wire/index.js";
import { addExitAction, removeExitAction, type Exit } from "./exit.js";
import { clip } from "./failure.js";
import { Job, type Delivery } from "./job.js";
import { Leases } from "./leases.js";
import { WaitGraph } from "./lending.js";
import { waitUntilEmpty } from "./until_empty.js";
import type { LocalWorker } from "./worker.js";

const { ErrorCode, FrameKind } = wire;
export const CREDIT_MAX = 65536;
const SERVE_AGAIN_MS = 3000;
/** The delay of a task in a shared queue for which this client has no handler. */
const FOREIGN_DELAY_MS = 1000;
const TYPES_MAX = 4096;

/** @internal */
export interface Registration {
  readonly entry: wire.EntryInit & { id: number; capacity: number };
  readonly worker: LocalWorker;
  /** The tasks that have arrived for it on this connection. */
  received: number;
}

interface KnownHead {
  readonly bytes: Buffer;
  readonly head: wire.TaskHead;
  readonly headers: Delivery["headers"];
}

function headersOf({ headers }: wire.EventHead): Delivery["headers"] {
  return Object.freeze(Object.fromEntries(headers.filter(({ name }) => name !== "hillock-types").map(({ name, value }) => [name, value])));
}

function deliveryOf(head: wire.EventHead, principal: string): Delivery {
  return {
    type: head.type, trace: head.trace, principal, headers: headersOf(head), payloadKind: head.payload,
    queue: "", flowKey: "", priority: 0, stream: true, once: false, repeatable: false, maxAttempts: 0, attemptTimeout: 0,
    lastAttempt: false, heartbeat: 0, startFirst: false, awaitStart: false, startAlone: false, startBy: Infinity,
  };
}

/** The keys of a list that is empty, or has one for each of `count` tasks. */
function splitKeys(list: Uint8Array, count: number): string[] {
  const keys: string[] = [];
  if (list.length === 0) return keys;
  const bytes = Buffer.from(list.buffer, list.byteOffset, list.length);
  let at = 0;
  for (let size; (size = bytes[at]); at += 1 + size) keys.push(bytes.toString("utf8", at + 1, at + 1 + size));
  if (at !== list.length || keys.length !== count) throw new Error("a delivery does not have one flow key for each task");
  return keys;
}

/** @internal */
export class Registry implements Part {
  readonly leases: Leases;
  readonly waits = new WaitGraph();
  /** This includes workers that have withdrawn their registrations but still run tasks. */
  readonly #workers = new Set<LocalWorker>();
  readonly #registrations = new Map<number, Registration>();
  /** The registrations that have an automatic prefetch now. */
  readonly #prefetching = new Set<number>();
  #changed = false;
  #serving = false;
  #claims = false;
  #hasServed = false;
  /** The thread has withdrawn the credit, and the event loop has not run since. A blocking handler's reports must not grant more. */
  #stuck = false;
  #warnsOfStuck = false;
  #serveAgain: NodeJS.Timeout | undefined;
  /** The next delivery usually repeats it. */
  #lastHead: KnownHead | undefined;

  constructor(readonly link: Link, readonly blobs: Blobs, readonly hooks: Hooks, readonly submitter: Submitter) {
    this.leases = new Leases(link, () => void this.close(Infinity));
    link.add(this);
    link.servesCalls = () => [...this.#workers].some((worker) => worker.hasCalls);
    link.on(FrameKind.Deliver, (frame) => this.#deliver(frame));
    link.on(FrameKind.Invoke, (frame) => this.#invoke(frame));
    link.onRefusal(FrameKind.Serve, (error) => this.#refused(error, []));
    link.onRefusal(FrameKind.Credit, (error) => link.log.debug(refusal(error).message));
  }

  /** Throws now what would otherwise fail in the middle of a flush. */
  check(entries: wire.EntryInit[]): void {
    try {
      wire.encodeFrame(FrameKind.Serve, { entries: [...entries, ...[...this.#registrations.values()].map(({ entry }) => entry)] });
    } catch (error) {
      throw invalid(messageOf(error));
    }
  }

  add(worker: LocalWorker): void {
    this.#workers.add(worker);
    addExitAction(this.#exit);
    for (const one of worker.registrations) this.#registrations.set(one.entry.id, one);
    this.declare();
  }

  withdraw(worker: LocalWorker): void {
    for (const { entry } of worker.registrations) if (this.#registrations.delete(entry.id)) this.declare();
  }

  remove(worker: LocalWorker): void {
    this.withdraw(worker);
    this.#workers.delete(worker);
    if (this.#workers.size === 0) removeExitAction(this.#exit);
  }

  /** Sends the outcomes that are known, and gives back the tasks whose handlers were not called, so that they count no failure. */
  readonly #exit = (exit: Exit): void => {
    for (const worker of this.#workers) worker.exit(exit);
    void this.link.flushAndWait();
  };

  declare(): void {
    this.#changed = true;
    this.link.touch();
  }

  /** True from a WELCOME until the broker has said which leases are lost. */
  get claiming(): boolean {
    return this.#claims;
  }

  get openWorkers(): LocalWorker[] {
    return [...this.#workers].filter(({ closing }) => !closing);
  }

  /** True while the broker knows all workers, so that it delivers their tasks. */
  get isServing(): boolean {
    return this.link.connected && !this.#claims && this.openWorkers.every(({ accepted }) => accepted);
  }

  held(): wire.TaskRef[] {
    return this.leases.held((job) => job.unacknowledged?.verb !== wire.ReportVerb.Release);
  }

  get runsCaller(): boolean {
    return [...this.#workers].some((worker) => worker.runsCaller);
  }

  async close(grace: number): Promise<void> {
    await Promise.all([...this.#workers].map((worker) => worker.close(grace)));
  }

  async runUntilEmpty(): Promise<void> {
    if (this.runsCaller) throw invalid("runUntilEmpty cannot be called in a handler, because it waits for that handler");
    if (this.#workers.size === 0 && !this.#hasServed) throw invalid("runUntilEmpty needs a worker; call work first");

    const workers = [...this.#workers];
    try {
      await waitUntilEmpty(this);
    } catch (error) {
      await this.close(this.link.connected ? Infinity : 0);
      throw error;
    }

    await this.close(Infinity);
    await Promise.all(workers.map(({ closed }) => closed)); // rejects if the broker has refused one of them
  }

  up(storeChanged: boolean): void {
    for (const one of this.#registrations.values()) one.received = 0;
    this.leases.up(storeChanged);
    // A resumed session may still have registrations or leases of a worker that has been closed since.
    this.#changed = this.#claims = this.#changed || this.#hasServed;
    for (const worker of this.#workers) worker.pump();
  }

  down(error: HillockError): void {
    this.#serving = false;
    if (this.link.ended) for (const worker of this.#workers) worker.refuse(error);
    this.leases.down(error);
    for (const worker of this.#workers) if (worker.closing) worker.noteLeft();
  }

  /** Lets the thread give back the worker's prefetched tasks if the event loop blocks. While `active`, call it regularly. */
  watchPrefetch(worker: LocalWorker, active: boolean): void {
    const before = this.#prefetching.size;
    for (const { entry } of worker.registrations) {
      if (active) this.#prefetching.add(entry.id);
      else this.#prefetching.delete(entry.id);
    }

    if (active) this.link.pulse();
    if (this.#prefetching.size !== before) this.link.setPrefetching([...this.#prefetching]);
  }

  stuck(released: wire.TaskRef[], brief: boolean): void {
    for (const ref of released) this.leases.jobs.get(leaseKey(ref))?.giveUp();
    for (const worker of this.#workers) worker.prefetch?.end();
    this.#warnsOfStuck ||= !brief;
    if (this.#stuck) return;
    this.#stuck = true;
    setImmediate(() => {
      this.#stuck = false;
      this.link.pulse();
      if (this.#warnsOfStuck) this.link.log.warn("the event loop was blocked for longer than stuckTimeout; the workers take tasks again");
      this.#warnsOfStuck = false;
      this.declare();
    });
  }

  flush(): void {
    this.leases.flushAnswers(); // first, because a SERVE that withdraws a registration ends its unanswered calls
    if (this.#changed && !this.#serving) this.#serve();
    // Until the broker has answered the SERVE of a closing worker, more tasks can arrive that must go back.
    this.leases.flush(this.#serving && [...this.#workers].some((worker) => worker.closing && !worker.outOfTime));
    const items = [];
    for (const worker of this.#workers) {
      if (worker.freed <= 0 || worker.closing || this.#stuck) continue;
      items.push({ entry: worker.registrations[0]!.entry.id, credit: worker.freed });
      worker.freed = 0;
    }
    if (items.length > 0) this.link.send(FrameKind.Credit, { items });
  }

  #serve(): void {
    // An older broker would give the runs of this version to older workers.
    for (const worker of this.link.hasSteps4 ? [] : [...this.#workers].filter(({ codeVersion }) => codeVersion > 0)) {
      const text = `this broker is too old for the version of ${worker.definition.name}; upgrade it to version 0.7.0 or later`;
      worker.refuse(errorOf(ErrorCode.Unsupported, text));
    }

    this.#shareQueues();
    const sent = [...this.#registrations.values()];
    const types = typesOf(sent);
    const entries = sent.map(({ entry, worker, received }, index) => {
      const automaticPrefetch = worker.prefetch?.resize() ?? 0;
      worker.freed = Math.min(worker.room, 0);
      const credit = worker.closing || this.#stuck ? 0 : Math.min(Math.max(worker.room, 0), CREDIT_MAX);
      const capacity = entry.capacity + worker.lentByCalls;
      const pool = worker.registrations.length > 1 ? BigInt(worker.registrations[0]!.entry.id) : undefined;
      const next = BigInt(received + 1);
      return { ...entry, capacity, credit, pool, next, leaving: worker.closing, types: types[index], awaitsStart: true, automaticPrefetch };
    });
    const leaving = sent.filter(({ worker }) => worker.closing);
    const endingPrefetch = new Set(sent.map(({ worker }) => worker).filter(({ prefetch }) => prefetch?.isEnding));
    [this.#changed, this.#serving, this.#hasServed] = [false, true, true];
    const held = this.#claims ? this.leases.held() : undefined;
    this.link.ask(FrameKind.Serve, { entries, held, complete: this.#claims && !this.link.forgetful }, {
      reject: () => undefined, // the next connection sends it again
      resolve: (answer) => {
        this.#serving = false;
        this.link.touch();
        for (const { worker } of leaving) worker.noteLeft();
        for (const { prefetch, room } of endingPrefetch) prefetch?.withdrawn(room);
        if (held && !("fatal" in answer)) this.link.forgetful = false; // the broker has taken back what the list left out
        if (!("fatal" in answer) || answer.code === ErrorCode.Blocked) this.#claims = false;
        for (const worker of this.#workers) worker.pump();
        if ("fatal" in answer) return this.#refused(answer, sent);
        // A worker that enforces `atMostOnce` itself refuses a second delivery, so a task that was given back would be a dead letter.
        this.link.setRegistrations(entries, sent.filter(({ worker }) => worker.definition.options.atMostOnce).map(({ entry }) => entry.id));
        for (const { worker } of sent) worker.confirm();
      },
    });
  }

  /** A submitter can put any task into a shared queue, but a registration has one version. So each version needs one there. */
  #shareQueues(): void {
    const open = [...this.#registrations.values()].filter(({ worker }) => !worker.closing);
    const shared = open.filter((one) => one !== one.worker.registrations[0]);
    const keyOf = ({ entry }: Registration, { codeVersion }: LocalWorker): string => `${codeVersion} ${entry.service}`;
    const served = new Set(shared.map((one) => keyOf(one, one.worker)));

    for (const queue of shared) {
      for (const { entry, worker } of open) {
        if (entry.byQueue || entry.service === queue.entry.service || served.has(keyOf(queue, worker))) continue;
        served.add(keyOf(queue, worker));
        this.#joinQueue(worker, queue);
      }
    }
  }

  #refused(error: wire.Error, sent: Registration[]): void {
    const fresh = sent.filter(({ worker }) => !worker.accepted);
    if (error.code === ErrorCode.Blocked || sent.length === 0 || (isTemporary(error.code) && fresh.length === 0)) {
      this.link.log.warn(refusal(error).message);
      clearTimeout(this.#serveAgain);
      this.#serveAgain = setTimeout(() => this.declare(), SERVE_AGAIN_MS).unref();
      return;
    }
    const faulty = sent[error.item - 1];
    for (const { worker } of faulty ? [faulty] : fresh.length > 0 ? fresh : sent) worker.refuse(refusal(error));
    this.declare();
  }

  #decodeHead(encoded: Uint8Array): KnownHead {
    if (this.#lastHead?.bytes.equals(encoded)) return this.#lastHead;

    const bytes = Buffer.from(encoded); // a copy, so that the frame's payloads can be freed
    const head = wire.decode(wire.TaskHead, bytes);
    return (this.#lastHead = { bytes, head, headers: headersOf(head) });
  }

  #deliver({ message, payload }: wire.FrameOf<typeof FrameKind.Deliver>): void {
    const { head, headers } = this.#decodeHead(message.head);
    const delivery: Delivery = {
      type: head.type, trace: head.trace, principal: message.principal, headers, payloadKind: head.payload, stream: true,
      queue: message.queue || head.queue || head.type, flowKey: head.flowKey,
      priority: head.priority, once: message.once || head.redelivery === wire.Redelivery.Never,
      repeatable: head.redelivery === wire.Redelivery.Safe, maxAttempts: head.maxAttempts, attemptTimeout: head.executionMs,
      heartbeat: head.heartbeatMs, startFirst: message.startFirst, awaitStart: message.awaitStart,
      startAlone: this.link.hasIsolation ? message.startAlone : message.items.some(({ attempt }) => attempt > 1),
      lastAttempt: message.lastAttempt || (head.maxAttempts === 1 && !head.senderRetries), // an older broker does not set the flag
      startBy: message.expiresMs ? performance.now() + message.expiresMs - this.link.frameAge : Infinity,
    };
    const registration = this.#registrations.get(message.entry);
    const creditor = registration?.worker;
    if (registration) registration.received += message.items.length;
    const shared = registration && registration !== creditor?.registrations[0];
    const worker = shared ? [creditor, ...this.#workers].find((one) => one?.definition.name === head.type && !one.closing) : creditor;
    if (registration && worker && worker !== creditor) this.#joinQueue(worker, registration);
    const flowKeys = splitKeys(message.flowKeys, message.items.length);
    let at = 0;
    let last: Job | undefined;
    message.items.forEach(({ task, attempt, size }, place) => {
      const flowKey = flowKeys[place];
      const own = flowKey ? { ...delivery, flowKey } : delivery;
      const ref = { task, attempt, epoch: message.epoch };
      const number = ++this.link.claims.last;
      const bytes = payload.subarray(at, (at += size));
      if (attempt === 0) throw new Error("a task has the attempt 0");
      if (worker && creditor && !creditor.closing) {
        if (worker.room <= -CREDIT_MAX) throw new Error("far more tasks arrived than the worker has credit for");
        if (worker !== creditor) {
          creditor.freed++;
          worker.freed--;
        }
        worker.accept((last = new Job(this.leases, worker, ref, own, bytes, message.yields[place] ?? 0, number)));
      } else {
        this.leases.giveBack(ref, releaseOrder(number, message.once), creditor && !creditor.closing ? FOREIGN_DELAY_MS : 0);
        if (creditor) creditor.freed++;
      }
    });
    if (!last || !worker?.prefetch) return;

    worker.freed = Math.min(worker.freed, worker.room); // tasks that came on withdrawn credit must not earn new credit
    worker.prefetch.delivered(last, worker.room - worker.freed, worker.room);
  }

  /**
   * A task for `worker` has come through another worker's queue. From now on, it serves that queue with its own credit. Otherwise its
   * tasks would use up the other worker's credit while they wait for a slot.
   */
  #joinQueue(worker: LocalWorker, { entry: { service, vnets } }: Registration): void {
    this.link.touch();
    if (worker.registrations.some(({ entry }) => entry.byQueue && entry.service === service)) return;

    const entry = { ...worker.registrations[0]!.entry, id: this.link.nextNumber(), service, vnets, byQueue: true };
    worker.registrations.push({ entry, worker, received: 0 });
    this.add(worker);
  }

  #invoke({ message, payload }: wire.FrameOf<typeof FrameKind.Invoke>): void {
    const { stream, defaultDeadline } = message;
    const delivery = { ...deliveryOf(wire.decode(wire.EventHead, message.head), message.principal), stream, defaultDeadline };
    const worker = this.#registrations.get(message.entry)?.worker;
    let at = 0;
    for (const { call, size } of message.items) {
      const bytes = payload.subarray(at, (at += size));
      if (delivery.type === "hillock.Ping") {
        this.leases.answer(call, bytes, {});
      } else if (!worker || worker.left) {
        this.leases.answer(call, clip("the worker is shutting down"), { code: ErrorCode.NotDelivered });
      } else {
        worker.accept(new Job(this.leases, worker, { task: call, attempt: 0, epoch: 0 }, delivery, bytes, 0, 0));
      }
    }
  }
}

/**
 * The task types that each registration takes, where it serves a shared queue. The first one for a queue also takes those of the workers
 * that have another queue, because a submitter can choose any queue.
 */
function typesOf(all: Registration[]): (string | undefined)[] {
  const open = all.filter(({ worker }) => !worker.closing);
  return all.map((one) => {
    const { entry, worker } = one;
    if (one === worker.registrations[0]) return undefined;
    const sharing = open.filter((other) => other !== other.worker.registrations[0] && other.entry.service === entry.service);
    const hasSameVersion = (other: Registration): boolean => other.worker.codeVersion === worker.codeVersion;
    const isElsewhere = (own: Registration): boolean => !own.entry.byQueue && !sharing.some((x) => x.worker === own.worker);
    const others = one === sharing.find(hasSameVersion) ? open.filter(isElsewhere).filter(hasSameVersion) : [];
    const types = [worker.definition.name, ...others.map((own) => own.entry.service)].join("\n");
    return Buffer.byteLength(types) <= TYPES_MAX ? types : undefined;
  });
}
