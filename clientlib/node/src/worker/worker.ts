// One worker: its slots, its credit, and its graceful stop. A job that has a slot still waits for its turn (see turns.ts).

import { AsyncResource } from "node:async_hooks";
import { running, type Running } from "../context.js";
import { definitionOf, type AnyDefinition } from "../definition.js";
import { errorOf, invalid, type HillockError } from "../errors.js";
import { wantsProbes, watch } from "../health/listener.js";
import { sharedIntegers, Stage } from "../health/vitals.js";
import { checkOptions, integer, milliseconds, paramsText, timeoutOf, UINT_MAX, WAIT_OPTIONS } from "../options.js";
import { LOG_LEVELS } from "../task.js";
import { clearTimeout, performance, setTimeout, startTimer } from "../timing.js";
import { TransitTimer } from "../transit.js";
import * as wire from "../wire/index.js";
import { Backlog, type Batching } from "./backlog.js";
import type { Exit } from "./exit.js";
import { clip, describeExit } from "./failure.js";
import type { Job } from "./job.js";
import { reportOf } from "./leases.js";
import { Lending } from "./lending.js";
import { AutoPrefetch, PREFETCH_MAX } from "./prefetch.js";
import { CREDIT_MAX, type Registration, type Registry } from "./registry.js";
import { watchRivals } from "./rivals.js";
import { run, type Handlers } from "./run.js";
import { QUICK_MS, turns } from "./turns.js";
import type { BatchOptions, CloseOptions, Worker, WorkOptions } from "./types.js";

const { ErrorCode } = wire;
const OPTIONS = [...WAIT_OPTIONS, "concurrency", "prefetch", "params", "byQueue", "namespaces", "cost", "hot", "retryIf", "backoff",
  "version"];
/** A handler that ignores the loss of its task keeps its slot for this long. */
const ABANDON_MS = 10_000;
/** A worker that is idle when it is closed waits this long for the broker. */
const IDLE_STOP_MS = 3500;
const HARMLESS_MAX = 10_000;

function batchingOf({ size, wait = 50, maxBytes = Number.MAX_SAFE_INTEGER }: BatchOptions): Batching {
  return {
    size: integer("size", size, 1, CREDIT_MAX),
    wait: milliseconds("wait", wait),
    maxBytes: integer("maxBytes", maxBytes, 1, Number.MAX_SAFE_INTEGER),
  };
}

/** @internal */
export class LocalWorker {
  readonly registrations: Registration[];
  /** See `SchedulerHost.longWaits`. */
  readonly longWaits = { pauseEnds: 0 };
  /** The time limit of a task that has none of its own, or 0. */
  readonly attemptTimeout: number;
  readonly codeVersion: number;
  readonly closed: Promise<void>;
  /** The broker has accepted the registrations at least once. */
  accepted = false;
  closing = false;
  /** It is closing, and no more calls can arrive. */
  left = false;
  /** How many more tasks it can hold. */
  room: number;
  /** Credit that the broker has not been told of yet. */
  freed = 0;
  readonly lending: Lending<Job>;
  /** Set with the option `prefetch: "auto"`. */
  readonly prefetch: AutoPrefetch | undefined;
  /** Slots that waiting calls have lent. They add to the declared capacity, which limits the calls that the broker sends. */
  lentByCalls = 0;
  /** It has reported a Start. */
  hasStarted = false;
  /** The last handler took less than QUICK_MS, including what it awaited. */
  returnedQuickly = false;
  /** Its grace period is over, or the process exits, so its reports must not wait any longer. */
  outOfTime = false;

  /** The async context in which the worker was started, without the task whose handler may have done that. */
  readonly #startScope = running.run(undefined as unknown as Running, () => new AsyncResource("hillock.worker"));
  readonly #backlog: Backlog;
  readonly #jobs = new Set<Job>();
  readonly #release: () => void;
  /** For each task that this worker has postponed or failed singly, the attempt in which that happened. */
  readonly #harmless = new Map<bigint, number>();
  readonly #graceTimers: (() => void)[] = [];
  #freeSlots: number;
  #error: HillockError | undefined;
  #calls = 0;
  /** The jobs that have no outcome yet. The others wait for the broker's acknowledgement. */
  #unsettled = 0;
  #closeIsBounded = false;
  #cancelIdleStop: (() => void) | undefined;
  /** Set if health probes watch this worker. */
  #health: { stage: Int32Array; unwatch(): Promise<void> } | undefined;
  #unwatchRivals: (() => void) | undefined;
  #batchTimer: NodeJS.Timeout | undefined;
  #starting: { resolve(): void; reject(error: unknown): void } | undefined;
  #finish: ((error?: HillockError) => void) | undefined;

  static async start(registry: Registry, target: AnyDefinition | string, handlers: Handlers, options: WorkOptions): Promise<Worker> {
    const worker = new LocalWorker(registry, definitionOf(target), handlers, options);
    try {
      if (wantsProbes()) await worker.#answerProbes();
      await registry.link.wait<void>(`the broker to accept the worker of ${worker.definition.name}`, options, (resolve, reject) => {
        worker.#starting = { resolve, reject };
        registry.add(worker);
      });
    } catch (error) {
      await worker.close(0);
      throw error;
    } finally {
      worker.#starting = undefined;
    }
    const close = async (closeOptions: CloseOptions = {}): Promise<void> => {
      checkOptions("close", closeOptions, ["grace"]);
      const closing = worker.close(timeoutOf(closeOptions.grace, Infinity, "grace"));
      if (!worker.runsCaller) await closing;
    };
    return { closed: worker.closed, close, [Symbol.asyncDispose]: () => close() };
  }

  private constructor(
    readonly registry: Registry, readonly definition: AnyDefinition, private readonly handlers: Handlers, readonly options: WorkOptions,
  ) {
    const { name } = definition;
    checkOptions(name, options, "batch" in handlers ? [...OPTIONS, "size", "wait", "maxBytes"] : OPTIONS);
    if (typeof Object.values(handlers)[0] !== "function") throw invalid(`${name}: the handler must be a function`);
    const batching = "batch" in handlers ? batchingOf(options as BatchOptions) : undefined;
    this.#backlog = new Backlog(batching);
    this.#freeSlots = integer("concurrency", options.concurrency ?? 1, 1, CREDIT_MAX);
    this.lending = new Lending(registry.waits, {
      concurrency: this.#freeSlots,
      change: (job, step) => this.#addSlot(job, step),
      warn: (text) => registry.link.log.warn(`${name}: ${text}`),
    });
    const capacity = this.#freeSlots * (batching?.size ?? 1);
    const isAutomatic = options.prefetch === "auto";
    if (isAutomatic && batching) throw invalid(`${name}: a batch handler cannot use prefetch "auto"; set it to a number`);
    this.prefetch = isAutomatic ? this.#newPrefetch() : undefined;
    this.room = capacity + (isAutomatic ? 0 : integer("prefetch", options.prefetch ?? 0, 0, CREDIT_MAX));
    const most = this.room + (isAutomatic ? PREFETCH_MAX : 0);
    if (most > CREDIT_MAX) throw invalid(`${name}: the worker would hold ${most} tasks, but the limit is ${CREDIT_MAX}`);

    const { attemptTimeout, totalTimeout, queue } = definition.options;
    this.attemptTimeout = milliseconds("attemptTimeout", attemptTimeout ?? (typeof totalTimeout === "number" ? totalTimeout : 0));

    this.codeVersion = integer("version", options.version ?? 0, 0, UINT_MAX);
    if (this.codeVersion > 0 && batching) throw invalid(`${name}: a batch handler cannot have a version, because it has no steps`);

    const id = registry.link.nextNumber();
    const entry: Registration["entry"] = {
      id, service: name, byQueue: options.byQueue, params: paramsText(options.params ?? {}), capacity, batch: batching?.size,
      cost: integer("cost", options.cost ?? 0, 0, UINT_MAX), vnets: options.namespaces, hot: options.hot, codeVersion: this.codeVersion,
    };
    const entries = queue && queue !== name && !options.byQueue
      ? [entry, { ...entry, id: registry.link.nextNumber(), service: queue, byQueue: true }]
      : [entry];
    this.registrations = entries.map((one) => ({ entry: one, worker: this, received: 0 }));
    registry.check(entries);

    this.closed = new Promise((resolve, reject) => (this.#finish = (error) => (error ? reject(error) : resolve())));
    this.closed.catch(() => undefined);
    this.#release = registry.link.hold();
  }

  #newPrefetch(): AutoPrefetch {
    return new AutoPrefetch({
      addCredit: (credit) => this.#addCredit(credit),
      declare: () => this.registry.declare(),
      brokerKnowsIt: () => this.registry.link.hasIsolation,
      // If the worker enforces `atMostOnce` itself, it would refuse the next delivery of a task that it has given back.
      waiting: () => [...this.#jobs].filter((job) => job.group && !job.isCall && (job.delivery.once || !this.isOnce(job))),
      watch: (active) => this.registry.watchPrefetch(this, active),
    });
  }

  /** True if a hook or a schema runs before each handler. */
  get preparesInUserCode(): boolean {
    return this.registry.hooks.aroundHandler !== undefined || this.definition.input !== undefined;
  }

  async #answerProbes(): Promise<void> {
    const stage = sharedIntegers(1);
    this.#health = { stage, unwatch: await watch({ stage, vitals: this.registry.link.watchVitals() }) };
  }

  #showStage(): void {
    if (this.#health) Atomics.store(this.#health.stage, 0, this.closing ? Stage.Stopping : Stage.Serving);
  }

  // The limits of the definition, for tasks from producers that do not know it

  isOnce({ delivery }: Job): boolean {
    return delivery.once || (this.definition.options.atMostOnce === true && !delivery.repeatable);
  }

  /** The attempts that this worker must enforce, or 0 if the broker does. */
  attemptLimit(job: Job): number {
    if (job.isCall || job.delivery.once) return 0;
    return this.isOnce(job) ? 1 : job.delivery.maxAttempts ? 0 : (this.definition.options.maxAttempts ?? 0);
  }

  // Jobs

  accept(job: Job): void {
    this.#jobs.add(job);
    this.#unsettled++;
    this.#cancelIdleStop?.();
    if (job.isCall) this.#calls++;
    else this.room--;
    // A task that comes again may have crashed its batch, so it runs alone.
    this.#backlog.add(job, job.ref.attempt > 1 && this.#harmless.get(job.ref.task) !== job.ref.attempt - 1);
    this.pump();
  }

  /** The job has its outcome, so its credit is free. */
  settled(job: Job): void {
    this.pump(); // first, so that its report and the next Start cross to the thread together
    this.#backlog.remove(job);
    this.lending.forget(job);
    if (job.isCall) this.#calls--;
    else this.#addCredit(1);
    this.#unsettled--;
    if (this.closing) this.#limitAcknowledgementWait();
  }

  forget(job: Job): void {
    this.#jobs.delete(job);
    if (this.closing) this.#checkClosed();
  }

  noteHarmless({ ref }: Job): void {
    this.#harmless.delete(ref.task);
    this.#harmless.set(ref.task, ref.attempt);
    if (this.#harmless.size > HARMLESS_MAX) this.#harmless.delete(this.#harmless.keys().next().value!);
  }

  hasPostponed({ ref }: Job): boolean {
    return this.#harmless.get(ref.task) === ref.attempt - 1;
  }

  /** With `pauseKey`, the tasks of the same key that wait in this client go back too, because they would start during the pause. */
  postpone(job: Job, delay: number, pauseKey: boolean): void {
    const { link, leases } = this.registry;
    const { queue, flowKey } = job.delivery;
    this.noteHarmless(job);
    job.release(Math.max(delay, 1), pauseKey && link.hasFlow);
    if (!pauseKey) return;
    if (!link.hasFlow) return link.log.warn(`${job.description} is delayed alone, because this broker is too old to pause a flow key`);
    for (const other of leases.jobs.values()) {
      const sharesKey = other.delivery.queue === queue && (!flowKey || other.delivery.flowKey === flowKey);
      if (sharesKey && !other.isCall) other.recall();
    }
  }

  #addSlot(lender: Job, step: 1 | -1): void {
    if (lender.isCall) {
      this.lentByCalls += step;
      this.registry.declare();
    }
    this.#freeSlots += step;
    this.#addCredit(step);
    this.pump();
  }

  #addCredit(credit: number): void {
    this.room += credit;
    this.freed += credit;
    this.registry.link.touch();
  }

  /** Gives the free slots to waiting jobs in the next turn of the event loop. */
  pump(): void {
    turns.wake(this.#fillSlots);
  }

  readonly #fillSlots = (): void => {
    if (!this.registry.link.connected || this.registry.claiming || this.#freeSlots <= 0) return; // the leases may be gone
    const groups = this.#backlog.take(this.#freeSlots, this.room <= 0);
    const due = this.#backlog.nextDue;
    clearTimeout(this.#batchTimer);
    if (due !== undefined) this.#batchTimer = setTimeout(() => this.pump(), Math.min(Math.max(due - performance.now(), 1), 60_000)).unref();

    // A schema or a hook may block or crash before the next Start takes the previous result along.
    const { link } = this.registry;
    if (this.preparesInUserCode && link.flushDue && groups[0]?.[0]!.delivery.startFirst) link.flush();

    this.#freeSlots -= groups.length;
    for (const jobs of groups) this.#run(jobs);
  };

  #run(jobs: Job[]): void {
    let timer: NodeJS.Timeout | undefined;
    let holdsSlot = true;
    const began = performance.now();
    const freeSlot = (): void => {
      const now = performance.now();
      this.returnedQuickly = now - began < QUICK_MS;
      if (jobs[0]!.called) this.prefetch?.count(jobs[0]!.calledAt, now);
      clearTimeout(timer);
      if (holdsSlot) this.#freeSlots++;
      holdsSlot = false;
      this.pump();
    };
    const onAbandoned = (): void => {
      if (timer || !holdsSlot || jobs.some((job) => !job.settled)) return;
      timer = setTimeout(() => {
        this.registry.link.log.warn(`${jobs[0]!.description} ignores its signal, so another task takes its slot`);
        freeSlot();
      }, ABANDON_MS).unref();
    };
    for (const job of jobs) job.onAbandoned = onAbandoned;
    jobs[0]!.onParked = freeSlot;
    run(jobs, this.handlers, this.#newScope(), freeSlot);
  }

  /** Each run gets a copy of the worker's context, because `enterWith` changes the scope in which it is called. */
  #newScope(): AsyncResource {
    return this.#startScope.runInAsyncScope(() => new AsyncResource("hillock.task"));
  }

  // Starting and stopping

  /** True inside one of its handlers, which must not wait for the worker to stop. */
  get runsCaller(): boolean {
    const context = running.getStore();
    return context !== undefined && [...this.#jobs].some((job) => !job.settled && job.scope === context);
  }

  get runsBatches(): boolean {
    return "batch" in this.handlers;
  }

  get hasCalls(): boolean {
    return this.#calls > 0;
  }

  noteLeft(): void {
    this.left = true;
    this.#checkClosed();
  }

  confirm(): void {
    const isNew = !this.accepted && !this.closing;
    if (isNew) this.#unwatchRivals = watchRivals(this.registry.link, this.registrations[0]!.entry, Object.values(this.handlers)[0]);

    this.accepted = true;
    this.#showStage();
    this.#starting?.resolve();
  }

  /** The broker has refused the worker for good, or the client has ended. Tasks that are running may finish, if they still can. */
  refuse(error: HillockError): void {
    if (this.#starting) this.#starting.reject(error);
    else if (!this.closing) this.registry.link.log.error(`the worker of ${this.definition.name} has stopped: ${error.message}`);
    this.#error ??= this.closing && error.code === "CLOSED" ? undefined : error;
    this.registry.withdraw(this);
    this.left = true;
    void this.close(Infinity);
  }

  /** Resolves when the worker has stopped, whatever the reason. */
  close(grace: number): Promise<void> {
    this.#closeIsBounded ||= grace !== Infinity;
    if (!this.closing) {
      this.closing = true;
      this.#unwatchRivals?.();
      this.#showStage();
      this.#starting?.reject(errorOf(ErrorCode.Closed, "the worker was closed before the broker accepted it"));
      this.registry.declare();
      if (this.#jobs.size > 0) this.registry.leases.requestAcknowledgements();
      for (const job of this.#jobs) if (!job.isCall) job.recall();
      this.prefetch?.stop();
      this.left ||= !this.accepted || !this.registry.link.connected || this.options.byQueue === true;
      if (this.#unsettled === 0) {
        const idleStop = new TransitTimer(this.registry.link.transit, IDLE_STOP_MS, this.#jobs.size === 0);
        this.#graceTimers.push((this.#cancelIdleStop = idleStop.start(() => this.#giveUp())));
      }
    }
    this.#checkClosed();
    if (this.#finish) this.#graceTimers.push(startTimer(grace, () => this.#abandonJobs(grace)));
    this.#limitAcknowledgementWait();
    return this.closed.catch(() => undefined);
  }

  /** The process exits, so no further handler will be called. */
  exit(exit: Exit): void {
    this.outOfTime = true;
    for (const job of this.#jobs) if (!job.called) job.release();

    // The running tasks only get a line in their log. The broker must see them lose their worker, and not fail:
    // it then starts their retries alone, and ends an at-most-once task as lost.
    const cause = describeExit(exit);
    for (const job of this.#jobs) {
      if (job.settled || job.isCall) continue;
      job.leases.report({ ...reportOf(job.ref, wire.ReportVerb.Log, cause), class: LOG_LEVELS.indexOf("error") });
    }

    void this.close(Infinity);
  }

  /** Without a grace period, handlers may take any time, but the broker then gets only the client's timeout. */
  #limitAcknowledgementWait(): void {
    if (this.#closeIsBounded || this.#unsettled > 0 || !this.#finish) return;
    this.#closeIsBounded = true;
    this.#graceTimers.push(this.registry.link.timer(undefined).start(() => this.#giveUp()));
  }

  #giveUp(): void {
    this.#logUnacknowledged();
    this.#end();
  }

  #logUnacknowledged(): void {
    const count = this.#jobs.size - this.#unsettled;
    const text = `the broker has not acknowledged ${count} of its outcomes; those tasks may run again`;
    if (count > 0) this.registry.link.log.warn(`the worker of ${this.definition.name} has stopped, but ${text}`);
  }

  #abandonJobs(grace: number): void {
    this.outOfTime = true;
    if (grace > 0 || !this.registry.link.connected) this.#logUnacknowledged();
    const reason = errorOf(ErrorCode.Closed, "the worker was closed");
    for (const job of this.#jobs) {
      if (job.settled) continue;
      const text = "its worker stopped, and an at-most-once task is not delivered again";
      if (!job.isCall && this.isOnce(job)) job.fail(wire.ReportVerb.Fail, ErrorCode.Permanent, clip(text));
      else job.release();
      job.abandon(reason);
    }
    this.registry.link.flush(() => this.#end());
  }

  /** The registrations stay while calls run or may arrive, because withdrawing them would end those calls. */
  #checkClosed(): void {
    if (!this.left) return;
    if (this.#calls === 0) this.registry.withdraw(this);
    if (this.#jobs.size === 0) this.#end();
  }

  #end(): void {
    for (const cancel of this.#graceTimers.splice(0)) cancel();
    clearTimeout(this.#batchTimer);
    this.registry.remove(this);
    this.#release();

    const finish = this.#finish;
    this.#finish = undefined;
    if (finish && this.#health) void this.#health.unwatch().then(() => finish(this.#error));
    else finish?.(this.#error);
  }
}
