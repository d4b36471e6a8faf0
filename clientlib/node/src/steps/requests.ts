// What senders and workers share to reach a journal: the check for a broker with steps, repeated requests, and messages.

import { randomUUID } from "node:crypto";
import { BlobRef, type Blobs } from "../blobs.js";
import type { Payload } from "../definition.js";
import { codeNumber, errorOf, HillockError, invalid, isTemporary } from "../errors.js";
import type { Limits, Link } from "../link.js";
import { checkOptions, keyText, taskId, type TaskIdLike } from "../options.js";
import { inlineMax } from "../submitter.js";
import { sleep } from "../timing.js";
import * as wire from "../wire/index.js";
import { VALUE_MAX } from "./entries.js";
import { encodeMessage } from "./messages.js";
import type { SendOptions, TaskByKey } from "./types.js";

const { ErrorCode, PayloadKind } = wire;
const NEVER = new AbortController().signal;

/** @internal */
export function hasSteps({ welcome }: Link): boolean {
  return welcome !== undefined && (welcome.features & wire.Feature.Steps) !== 0n;
}

/** @internal */
export function requireSteps(link: Link): void {
  if (!hasSteps(link)) throw errorOf(ErrorCode.Unsupported, "this broker is too old for steps and messages; upgrade it to version 0.4.0");
}

/** @internal */
export function fitsInline(link: Link, data: Uint8Array): boolean {
  return data.length <= Math.min(inlineMax(link.welcome!), VALUE_MAX);
}

/**
 * Repeats a request after a lost connection or a temporary refusal, until the timeout. A full inbox is reported at once.
 * @internal
 */
export async function persist(link: Link, request: wire.RequestInit, limits: Limits): Promise<wire.Reply> {
  const { signal, timer = link.timer(limits.timeout ?? Infinity) } = limits;
  for (let outcomeUnknown = false; ; ) {
    try {
      return await link.request(request, { timer, signal });
    } catch (error) {
      if (!(error instanceof HillockError) || signal?.aborted) throw error;
      error.outcomeUnknown = outcomeUnknown ||= error.outcomeUnknown;
      const delay = Math.min(error.retryAfter || 100, 60_000);
      const temporary = error.code === "NETWORK" || (isTemporary(codeNumber(error)) && error.code !== "QUEUE_FULL");
      if (!temporary || link.ended || delay > timer.remaining) throw error;
      await sleep(delay, signal ?? NEVER);
    }
  }
}

function addressOf(task: TaskIdLike | TaskByKey): wire.RequestInit {
  if (typeof task !== "object" || task === null || "id" in task) return { tasks: [taskId(task)] };
  checkOptions("send", task, ["type", "key", "submitter"]);
  const address = { type: typeof task.type === "string" ? task.type : task.type?.name, key: keyText("key", task.key) };
  if (!address.type || !address.key) throw invalid("send needs a task's id, or its type and its idempotency key");
  return { ...address, submitter: task.submitter };
}

/**
 * Returns the task's id.
 * @internal
 */
export async function send(
  { link, blobs }: { link: Link; blobs: Blobs }, task: TaskIdLike | TaskByKey, topic: string, value: unknown, options: SendOptions,
): Promise<string> {
  const content = encodeMessage(topic, value, options);
  const request = { ...addressOf(task), verb: wire.Verb.TaskSend, name: topic, messageKey: keyText("key", options.key) || randomUUID() };
  const timer = link.timer(options.timeout), { signal } = options;
  await link.ready({ timer, signal });
  requireSteps(link);
  const { kind, bytes }: Payload = content instanceof Uint8Array && fitsInline(link, content)
    ? { kind: PayloadKind.Inline, bytes: content }
    : { kind: PayloadKind.Blob, bytes: content instanceof BlobRef ? content.toBytes() : await blobs.storeWithin(content, timer, signal) };
  const forVersion04 = { code: kind, text: request.messageKey, worker: request.submitter };
  const reply = await persist(link, { ...request, ...forVersion04, payloadKind: kind, payload: bytes }, { timer, signal });
  if (reply.text) link.log.warn(reply.text);
  return String(reply.count);
}
