// Runs a handler for one job or one batch: decodes the inputs, applies the hooks, and settles each job with its result or error.
//
// A first delivery reports its Start last, right before the handler, so that another task's crash during the preparation does not count
// against it. A redelivery reports it before the preparation, so that an input which crashes or hangs there does use up its attempts.

import { AsyncResource } from "node:async_hooks";
import { BlobRef } from "../blobs.js";
import { running } from "../context.js";
import { decodeInput, encodeOutput, unpack, type Payload } from "../definition.js";
import { codeNumber, errorOf, HillockError, isError, isTemporary, RetryLater } from "../errors.js";
import { inlineMax } from "../submitter.js";
import { sleep } from "../timing.js";
import { IN_TRANSIT } from "../transit.js";
import { ErrorCode, PayloadKind } from "../wire/index.js";
import { checkHistory, fail, Mismatch, needsHistory } from "./failure.js";
import type { Job } from "./job.js";
import { NO_BYTES } from "./leases.js";
import { turns } from "./turns.js";
import type { BatchHandler, Handler } from "./types.js";

/** A step of a Python workflow has this header. Its payload starts with the ids of the tasks whose results it takes. */
const WORKFLOW_HEADER = "hillock-inputs";

export type Handlers = { single: Handler<unknown, unknown, unknown> } | { batch: BatchHandler<unknown, unknown> };

function asMismatch(error: unknown): never {
  throw error instanceof HillockError && ["INVALID_INPUT", "UNSUPPORTED"].includes(error.code) ? new Mismatch(error.text) : error;
}

/** Returns the handler's input, or a promise of it. */
function inputOf(job: Job): unknown {
  const { definition, registry } = job.worker;
  const { headers, payloadKind: kind } = job.delivery;
  const { name } = definition.codec;
  if (headers.codec !== undefined && headers.codec !== name && name !== "bytes") {
    throw new Mismatch(`${definition.name}: the worker uses the codec ${name}, but the sender used ${headers.codec}`);
  }
  if (WORKFLOW_HEADER in headers && name === "json") {
    throw new Mismatch(`${definition.name} cannot take the result of an earlier step of a Python workflow; add the step with si()`);
  }
  try {
    // A download waits out an outage of the blob store, so it is no part of the preparation that has a limit.
    const downloads = kind !== PayloadKind.Inline;
    if (downloads) job.endPreparation();

    const options = downloads ? { timeout: Infinity, signal: job.signal } : {};
    const input = unpack(registry.blobs, definition.codec, { kind, bytes: job.bytes }, options, (data) => {
      if (downloads && !job.started && !job.settled) job.beginPreparation();
      return decodeInput(definition, data);
    });
    return input instanceof Promise ? input.catch(asMismatch) : input;
  } catch (error) {
    return asMismatch(error);
  }
}

/** While the blob store is full or failing, a task's upload is repeated, so that its work is not lost. */
async function uploadPatiently(job: Job, data: Uint8Array): Promise<Payload> {
  for (const { signal } = job; ; await sleep(1000, signal)) {
    try {
      return { kind: PayloadKind.Blob, bytes: await job.worker.registry.blobs.store(data, { timeout: Infinity, signal }) };
    } catch (error) {
      if (job.isCall || !(error instanceof HillockError) || !isTemporary(codeNumber(error))) throw error;
    }
  }
}

/** @internal */
export function upload(job: Job, data: Uint8Array): Promise<Payload> {
  if (job.delivery.defaultDeadline && !job.settled) job.leases.answer(job.ref.task, NO_BYTES, { more: IN_TRANSIT });
  job.leases.uploading.add(job);
  return uploadPatiently(job, data).finally(() => job.leases.uploading.delete(job));
}

function pack(job: Job, value: unknown): Payload | Promise<Payload> {
  if (value === undefined) return { kind: PayloadKind.Inline, bytes: NO_BYTES };
  let content;
  try {
    content = encodeOutput(job.worker.definition, value);
  } catch (error) {
    return asMismatch(error);
  }
  if (content instanceof BlobRef) return { kind: PayloadKind.Blob, bytes: content.toBytes() };
  if (content.length <= inlineMax(job.leases.link.welcome!)) return { kind: PayloadKind.Inline, bytes: content };
  return upload(job, content);
}

export function isGenerator(value: unknown): value is AsyncGenerator | Generator {
  const tag = typeof value === "object" && (value as { [Symbol.toStringTag]?: string } | null)?.[Symbol.toStringTag];
  return tag === "AsyncGenerator" || tag === "Generator";
}

/** Returns the generator's return value, which a streamed call has no place for. */
async function drain(job: Job, generator: AsyncGenerator | Generator): Promise<unknown> {
  try {
    for (;;) {
      const step = await generator.next();
      if (step.done) return job.isCall ? undefined : step.value;
      await job.yield(() => pack(job, step.value));
    }
  } finally {
    await generator.return(undefined);
  }
}

/** Resolves when the Starts of the jobs are reported, or all are settled. */
function startFirst(jobs: Job[]): Promise<void> {
  return new Promise((resolve) => turns.take(jobs, resolve));
}

/** Calls `body` for jobs that have started, unless all of them are settled by now. */
function callNow(jobs: Job[], body: () => unknown): unknown {
  for (const job of jobs) job.claim();
  turns.wake();
  if (jobs.some((job) => job.called)) return body();
  throw jobs[0]!.stopReason ?? errorOf(ErrorCode.StaleLease, "the task was given back");
}

/** Calls `body` as soon as the jobs have started. Returns its result or a promise of it. */
function callInTurn(jobs: Job[], body: () => unknown): unknown {
  if (jobs[0]!.started) return callNow(jobs, body);

  for (const job of jobs) job.endPreparation();

  const scope = new AsyncResource("hillock.handler"); // the turn comes in another context, without the task's stores and the hook's span
  return new Promise((resolve, reject) => turns.take(jobs, () => {
    try {
      resolve(scope.runInAsyncScope(() => callNow(jobs, body)));
    } catch (error) {
      // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- a handler may throw anything
      reject(error);
    }
  }));
}

/** Calls `body` in the context of the first job, and inside the hook if there is one. Returns its result or a promise of it. */
function invoke(jobs: Job[], body: () => unknown): unknown {
  const { context, worker } = jobs[0]!;
  const { hooks, link } = worker.registry;
  for (const job of jobs) {
    job.scope = context;
    job.batch = jobs;
  }
  if (!hooks.aroundHandler) return callInTurn(jobs, () => running.run(context, body));
  return running.run(context, async () => {
    let outcome: Promise<unknown> | undefined;
    const run = (): Promise<void> => {
      const done = (outcome ??= new Promise((resolve, reject) => {
        const job = jobs[0]!;
        job.onParked = () => resolve(undefined); // for the hook, a suspension is the end of a run
        new Promise((called) => called(callInTurn(jobs, body)))
          .finally(() => void job.replay?.handlerEnded()).then(resolve, reject);
      })).then(() => undefined);
      done.catch(() => undefined); // the hook may fail to await it
      return done;
    };
    try {
      await hooks.aroundHandler?.(jobs.map((job) => job.context), run);
    } catch (error) {
      if (!outcome) throw error;
      await outcome;
      link.log.error("the hook aroundHandler failed after its handler had started", error);
    }
    if (!outcome) throw new Error("the hook aroundHandler has returned without calling run");
    return outcome;
  });
}

async function runOne(job: Job, handler: Handler<unknown, unknown, unknown>): Promise<void> {
  try {
    if (needsHistory(job)) await checkHistory(job);
    if (job.ref.attempt > 1 && !job.started) await startFirst([job]);
    else if (!job.started && !job.settled) job.beginPreparation();
    if (job.settled) return;

    job.isPreparing = job.started;
    let input = inputOf(job);
    if (input instanceof Promise) input = await input;
    if (job.settled || job.stopReason) return job.reportCancelled();
    const result = await invoke([job], () => {
      const returned = handler(input, job.context);
      return isGenerator(returned) ? drain(job, returned) : returned;
    });
    if (job.settled) return;
    if (isError(result)) throw result;
    job.replay?.unreached.checkReturn();
    void job.replay?.handlerEnded();
    const payload = pack(job, result);
    job.complete(payload instanceof Promise ? await payload : payload);
    if (job.replay?.busy) {
      job.abandon(errorOf(ErrorCode.Closed, "the handler has returned"));
      await job.replay.handlerEnded();
    }
  } catch (error) {
    if (job.replay) await job.replay.handlerEnded(); // parallel steps store their values, so that a retry does not repeat them
    if (!job.settled && !job.replay?.isCancellation(error)) job.replay?.reportOrderlyEnd();
    await fail(job, job.replay ? job.replay.errorOfTask(error) : error);
  }
}

/** Settles one job of a batch. */
async function conclude(job: Job, outcome: { result: unknown } | { error: unknown }): Promise<void> {
  try {
    if ("error" in outcome) throw outcome.error;
    if (!job.settled) job.complete(await pack(job, outcome.result));
  } catch (error) {
    job.worker.noteHarmless(job);
    await fail(job, error);
  }
}

async function runBatch(all: Job[], handler: BatchHandler<unknown, unknown>): Promise<void> {
  if (all.some((job) => job.ref.attempt > 1)) {
    await Promise.all(all.filter(needsHistory).map(checkHistory));
    await startFirst(all);
  } else {
    for (const job of all) job.beginPreparation();
  }

  const inputs = new Map<Job, unknown>();
  await Promise.all(all.map(async (job) => {
    try {
      if (!job.settled) inputs.set(job, await inputOf(job));
    } catch (error) {
      await conclude(job, { error });
    }
    job.endPreparation(); // it must not go back because of another task's download
  }));
  for (const job of all) if (job.stopReason) job.reportCancelled();
  let jobs = all.filter((job) => !job.settled);
  if (jobs.length === 0) return;

  const callHandler = (): unknown => {
    jobs = jobs.filter((job) => job.called); // some may have gone back while the batch waited for its turn
    return handler(jobs.map((job) => inputs.get(job)), jobs.map((job) => job.context));
  };
  let results: unknown[];
  try {
    for (const job of jobs) if (!job.started) job.beginPreparation();
    const returned = (await invoke(jobs, callHandler)) ?? jobs.map(() => undefined);
    if (!Array.isArray(returned) || returned.length !== jobs.length) {
      throw new TypeError(`a batch handler must return nothing, or an array with one item for each of its ${jobs.length} inputs`);
    }
    results = returned;
  } catch (error) {
    if (jobs.every((job) => job.settled && !job.called)) return;
    const isolate = jobs.length > 1 && !(error instanceof RetryLater);
    if (isolate) jobs[0]!.leases.link.log.error(`a batch of ${jobs[0]!.delivery.type} failed, so each of its tasks runs alone`, error);
    const canRepeat = (job: Job): boolean => isolate && !job.isCall && !job.worker.isOnce(job) && !job.stopReason;
    for (const job of jobs) if (canRepeat(job)) job.release();
    await Promise.all(jobs.map((job) => fail(job, error)));
    return;
  }
  await Promise.all(jobs.map((job, at) => conclude(job, isError(results[at]) ? { error: results[at] } : { result: results[at] })));
}

/** True if nothing has to be done before the Start. */
function startsAtOnce(job: Job): boolean {
  const { ref, delivery, worker } = job;
  return ref.attempt > 1 ? !needsHistory(job) : delivery.payloadKind === PayloadKind.Inline && !worker.preparesInUserCode;
}

/**
 * Runs the jobs in the async context of `scope`. Calls `done` when the handler has returned and its jobs are settled.
 * @internal
 */
export function run(jobs: Job[], handlers: Handlers, scope: AsyncResource, done: () => void): void {
  const job = jobs[0]!;
  const runJobs = (): Promise<unknown> => "batch" in handlers
    ? runBatch(jobs, handlers.batch).catch((error: unknown) => Promise.all(jobs.map((one) => fail(one, error))))
    : runOne(job, handlers.single);
  const go = (): void => void scope.runInAsyncScope(runJobs).then(done);

  if ("single" in handlers && startsAtOnce(job)) turns.take(jobs, go); // cheaper than a wait inside runOne
  else go();
}
