// The content of a message, whether it is sent to a task or travels in the head of a submission.

import { BlobRef } from "../blobs.js";
import { converted } from "../definition.js";
import { invalid } from "../errors.js";
import { checkOptions, WAIT_OPTIONS } from "../options.js";
import { Dedup, type TaskHeadInit } from "../wire/index.js";
import { checkName, codecOf } from "./entries.js";
import type { SendOptions, StartMessage } from "./types.js";

export const LARGE_MESSAGE_ADVICE = "send a small message that refers to the data, or submit without it and then call task.send";

/** Checks the arguments of a message, and returns its content. */
export function encodeMessage(topic: string, value: unknown, options: SendOptions): Uint8Array | BlobRef {
  checkOptions("send", options, [...WAIT_OPTIONS, "key", "codec"]);
  checkName("the topic", topic);
  const codec = codecOf(options);
  return value instanceof BlobRef ? value : converted(`the message "${topic}"`, () => codec.encode(value));
}

/** Puts the option `message` of a submission into its head. */
export function addMessage(head: TaskHeadInit, message: StartMessage | undefined): void {
  if (message === undefined) return;

  checkOptions("message", message, ["topic", "value", "codec"]);
  if (head.dedup !== Dedup.Unique) throw invalid("message needs a key in unique, which names the task that gets the message");

  const content = encodeMessage(message.topic, message.value, { codec: message.codec });
  if (content instanceof BlobRef) throw invalid(`the message of a submission cannot be a BlobRef; ${LARGE_MESSAGE_ADVICE}`);
  [head.topic, head.message] = [message.topic, content];
}
