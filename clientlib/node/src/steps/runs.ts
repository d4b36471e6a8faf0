// `step.run`: the attempts of a function, their time limit, and the delays between them.

import { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import { converted } from "../definition.js";
import { HillockError, invalid, messageOf, RetryLater } from "../errors.js";
import { checkOptions, integer } from "../options.js";
import { onAbort, performance, startTimer } from "../timing.js";
import { ErrorCode, StepKind, TaskState } from "../wire/index.js";
import { classify, clip, RETRIED, withDetails } from "../worker/failure.js";
import { codecOf, entryOf, timeLeft, timeoutLeft, type Entry } from "./entries.js";
import type { Replay, Work } from "./replay.js";
import type { RunOptions } from "./types.js";

const { Done, Failed, Scheduled } = TaskState;
const BACKOFF_MIN = 1000;
const BACKOFF_MAX = 300_000;

type StepFunction = (signal?: AbortSignal) => unknown;

/** The arguments of `step.run`. */
interface Run {
  name: string;
  fn: StepFunction;
  codec: Codec;
  options: RunOptions;
}

function checkArguments({ fn, options }: Run): void {
  if (typeof fn !== "function") throw invalid("pass a function, and not its result or promise");

  checkOptions("run", options, ["maxAttempts", "backoff", "retryIf", "timeout", "codec"]);
  integer("maxAttempts", options.maxAttempts ?? 1, 1, 65535);
  timeoutLeft(options.timeout);
  for (const option of ["backoff", "retryIf"] as const) {
    if (options[option] !== undefined && typeof options[option] !== "function") throw invalid(`${option} must be a function`);
  }
}

/** JavaScript cannot stop a function. So the attempt fails at its time limit, whether or not the function heeds its signal. */
function callWithTimeout(fn: StepFunction, timeout: number, deliveryEnds: AbortSignal): Promise<unknown> {
  const tooLate = (): HillockError => new HillockError("TIMEOUT", `the attempt has exceeded its timeout of ${timeout} ms`);
  if (timeout === 0) return Promise.reject(tooLate());

  return new Promise((resolve, reject) => {
    const controller = new AbortController();
    const stop = (reason: Error): void => {
      cleanUp();
      reject(reason);
      controller.abort(reason);
    };

    const cancelTimer = startTimer(timeout, () => stop(tooLate()), { keepAlive: true });
    const removeListener = onAbort(deliveryEnds, () => stop(deliveryEnds.reason as Error));
    const cleanUp = (): void => {
      cancelTimer();
      removeListener();
    };

    new Promise((called) => called(fn(controller.signal))).finally(cleanUp).then(resolve, reject);
  });
}

async function call(replay: Replay, { name, fn, options: { timeout } }: Run): Promise<unknown> {
  const { host } = replay;
  host.running?.add(name);
  try {
    // Without a timeout the function gets no argument, because it may have an optional parameter of its own.
    return await replay.call(timeout === undefined ? fn : () => callWithTimeout(fn, timeoutLeft(timeout), host.signal));
  } finally {
    host.running?.delete(name);
  }
}

function failedAttempt(replay: Replay, { name, options }: Run, attempt: number, error: unknown): Entry {
  const { maxAttempts = 5, backoff, retryIf } = options;
  try {
    const { code, text, retryAfter, final } = classify(error, false);
    const entry = entryOf(StepKind.Run, name, Scheduled, { attempt, code, value: clip(text) });
    if (error instanceof RetryLater) return { ...entry, attempt: attempt - 1, ref: BigInt(Math.ceil(error.delay)) };

    const retried = !final && RETRIED.includes(code) && attempt < maxAttempts &&
      (code === ErrorCode.Transient || !retryIf || retryIf(error));
    replay.host.attemptFailed(`step "${name}" failed at attempt ${attempt}${retried ? "" : " and will not be retried"}: ${text}`, error);
    if (!retried) return { ...entry, state: Failed, value: withDetails(text, error) };

    const delay = retryAfter || (backoff ? backoff(attempt, error) : Math.min(BACKOFF_MIN * 2 ** (attempt - 1), BACKOFF_MAX));
    return { ...entry, ref: BigInt(timeLeft("backoff", delay)) };
  } catch (second) {
    throw replay.misuse(`step "${name}": ${messageOf(error)}; while that was handled: ${messageOf(second)}`);
  }
}

async function runAttempt(replay: Replay, run: Run, attempt: number): Promise<void> {
  const { name, codec } = run;
  const began = performance.now();
  let value: unknown;
  try {
    value = await call(replay, run);
  } catch (error) {
    if (replay.halted) throw error;
    return replay.write(failedAttempt(replay, run, attempt, error), began);
  }

  let content;
  try {
    content = value instanceof BlobRef ? value : codec.encode(value);
  } catch (error) {
    const text = `its value cannot be encoded: ${messageOf(error)}`;
    return replay.write(entryOf(StepKind.Run, name, Failed, { attempt, code: ErrorCode.InvalidInput, value: clip(text) }), began);
  }

  const packed = replay.pack(`the value of step "${name}"`, content);
  const { kind, bytes } = packed instanceof Promise ? await packed : packed;
  await replay.write(entryOf(StepKind.Run, name, Done, { attempt, payload: kind, value: bytes }), began);
}

/** @internal */
export function run(replay: Replay, fn: StepFunction, options: RunOptions): Work {
  const codec = codecOf(options);
  return async (step) => {
    const { name } = step;
    const given = { name, fn, codec, options };
    const entry = await replay.outcome(step, () => {
      replay.checked(`step "${name}"`, () => checkArguments(given));

      const { deadline = -Infinity, failures = 0 } = replay.history.steps.get(name) ?? {};
      if (deadline > replay.host.now()) return replay.scheduler.wait({ kind: StepKind.Run, name, deadline, children: 0 });
      return replay.attempt(step, () => runAttempt(replay, given, failures + 1));
    });

    return await replay.decode(entry, codec, (data) => converted(`the value of step "${name}"`, () => codec.decode(data)));
  };
}
