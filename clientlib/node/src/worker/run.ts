// Runs a handler for one job or one batch: decodes the inputs, applies the hooks, and settles each job with its result or error.

import { BlobRef } from "../blobs.js";
import { running } from "../context.js";
import { decodeInput, encodeOutput, unpack, type Payload } from "../definition.js";
import { codeNumber, errorOf, HillockError, isError, isTemporary, RetryLater } from "../errors.js";
import { inlineMax } from "../submitter.js";
import { sleep } from "../timing.js";
import { ErrorCode, PayloadKind } from "../wire/index.js";
import { fail, Mismatch, rejectIfExhausted } from "./failure.js";
import type { Job } from "./job.js";
import { NO_BYTES } from "./leases.js";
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
    const options = kind === PayloadKind.Inline ? {} : { timeout: Infinity, signal: job.signal };
    const input = unpack(registry.blobs, definition.codec, { kind, bytes: job.bytes }, options, (data) => decodeInput(definition, data));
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

/** Calls `body` in the context of the first job, and inside the hook if there is one. Returns its result or a promise of it. */
function invoke(jobs: Job[], body: () => unknown): unknown {
  const { context, worker } = jobs[0]!;
  const { hooks, link } = worker.registry;
  for (const job of jobs) {
    job.scope = context;
    job.batch = jobs;
  }
  if (!hooks.aroundHandler) return running.run(context, body);
  return running.run(context, async () => {
    let outcome: Promise<unknown> | undefined;
    const run = (): Promise<void> => {
      const done = (outcome ??= new Promise((resolve, reject) => {
        const job = jobs[0]!;
        job.onParked = () => resolve(undefined); // for the hook, a suspension is the end of a run
        Promise.resolve().then(body).finally(() => void job.replay?.handlerEnded()).then(resolve, reject);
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

function mayBeExhausted(job: Job): boolean {
  const limit = job.worker.attemptLimit(job);
  return limit > 0 && job.ref.attempt > limit && !job.worker.hasPostponed(job);
}

async function runOne(job: Job, handler: Handler<unknown, unknown, unknown>): Promise<void> {
  try {
    if (mayBeExhausted(job)) await rejectIfExhausted(job);
    let input = inputOf(job);
    if (input instanceof Promise) input = await input;
    job.claim();
    if (job.settled || job.stopReason) return job.reportCancelled();
    const result = await invoke([job], () => {
      const returned = handler(input, job.context);
      return isGenerator(returned) ? drain(job, returned) : returned;
    });
    if (job.settled) return;
    if (isError(result)) throw result;
    void job.replay?.handlerEnded();
    const payload = pack(job, result);
    job.complete(payload instanceof Promise ? await payload : payload);
    if (job.replay?.busy) {
      job.abandon(errorOf(ErrorCode.Closed, "the handler has returned"));
      await job.replay.handlerEnded();
    }
  } catch (error) {
    if (job.replay) await job.replay.handlerEnded(); // parallel steps store their values, so that a retry does not repeat them
    await fail(job, error);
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
  const decoded = await Promise.all(all.map(async (job) => {
    try {
      if (mayBeExhausted(job)) await rejectIfExhausted(job);
      return await inputOf(job);
    } catch (error) {
      return conclude(job, { error });
    }
  }));
  for (const job of all) {
    job.claim();
    if (job.stopReason) job.reportCancelled();
  }
  const jobs = all.filter((job) => !job.settled);
  const inputs = decoded.filter((_, at) => !all[at]!.settled);
  if (jobs.length === 0) return;
  let results: unknown[];
  try {
    const returned = (await invoke(jobs, () => handler(inputs, jobs.map((job) => job.context)))) ?? jobs.map(() => undefined);
    if (!Array.isArray(returned) || returned.length !== jobs.length) {
      throw new TypeError(`a batch handler must return nothing, or an array with one item for each of its ${jobs.length} inputs`);
    }
    results = returned;
  } catch (error) {
    const isolate = jobs.length > 1 && !(error instanceof RetryLater);
    if (isolate) jobs[0]!.leases.link.log.error(`a batch of ${jobs[0]!.delivery.type} failed, so each of its tasks runs alone`, error);
    const canRepeat = (job: Job): boolean => isolate && !job.isCall && !job.worker.isOnce(job) && !job.stopReason;
    for (const job of jobs) if (canRepeat(job)) job.release();
    await Promise.all(jobs.map((job) => fail(job, error)));
    return;
  }
  await Promise.all(jobs.map((job, at) => conclude(job, isError(results[at]) ? { error: results[at] } : { result: results[at] })));
}

/**
 * Resolves when the handler has returned and its jobs are settled. It never rejects.
 * @internal
 */
export function run(jobs: Job[], handlers: Handlers): Promise<unknown> {
  if ("single" in handlers) return runOne(jobs[0]!, handlers.single);
  return runBatch(jobs, handlers.batch).catch((error: unknown) => Promise.all(jobs.map((job) => fail(job, error))));
}
