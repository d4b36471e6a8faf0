// The entries of a journal and the suspension of a task, and their bytes. Section 18 of the protocol.

import { json, type Codec } from "../codec.js";
import { invalid } from "../errors.js";
import { milliseconds } from "../options.js";
import { Reader, Writer } from "../wire/buffers.js";
import * as wire from "../wire/index.js";

const { StepEntry, StepFlag, StepKind, StepSuspend } = wire;
const FLAGS = StepFlag.Compensation | StepFlag.Forced | StepFlag.Uncancellable;
export const NO_DEADLINE = 2n ** 64n - 1n;
/** A larger value or message must be a blob. */
export const VALUE_MAX = 512 << 10;
const NAME_MAX = 200;
const LINES_MAX = 1024;
const NO_VALUE = new Uint8Array();

export interface Entry extends Omit<wire.StepEntry, "size" | "nameSize"> {
  name: string;
  value: Uint8Array;
  /** Its `StepFlag`s. On the wire, they share a byte with `payload`. */
  flags: number;
}

/** What a suspended task waits for. */
export interface Suspension {
  /** Milliseconds, or Infinity. */
  delay: number;
  /** How many entries of the broker the worker has read. */
  arrivals: number;
  /** The number of further ends of children that wakes the task, or 0. */
  children: number;
  /** The waiting steps. A Receive has its topic as the name. */
  waits: { kind: number; name: string }[];
}

export function checkName(what: string, name: unknown): asserts name is string {
  if (typeof name === "string" && name && Buffer.byteLength(name) <= NAME_MAX && !/[\p{Cc}\p{Cs}]/u.test(name)) return;
  const shown = typeof name === "string" ? JSON.stringify(name.slice(0, NAME_MAX)) : typeof name;
  throw invalid(`${what} must be a string of 1 to ${NAME_MAX} bytes without control characters, got ${shown}`);
}

/** Whole milliseconds. A time that is computed from a deadline becomes negative when that has passed, and then counts as 0. */
export function timeLeft(name: string, time: number | Date): number {
  return typeof time === "number" && time < 0 ? 0 : milliseconds(name, time);
}

export function timeoutLeft(timeout: number | Date = Infinity): number {
  return timeout === Infinity ? Infinity : timeLeft("timeout", timeout);
}

export function codecOf(options: { codec?: Codec }): Codec {
  if (typeof options !== "object" || options === null) throw invalid("the options must be an object");
  const { codec = json } = options;
  if (typeof codec?.encode !== "function" || typeof codec.decode !== "function") throw invalid("codec must be a codec, such as json");
  return codec;
}

export function entryOf(kind: number, name: string, state: number, fields?: Partial<Entry>): Entry {
  return { kind, name, state, timeMs: 0, ref: 0n, durationMs: 0, attempt: 0, code: 0, payload: 0, flags: 0, value: NO_VALUE, ...fields };
}

/** The value of the entry with which a step begins to wait. */
export function topicsValue(kind: number, topics: readonly string[] = []): Uint8Array {
  return Buffer.from(topics.map((topic) => (kind === StepKind.Race ? `${topic}\n` : topic)).join(""));
}

/** The reverse of `topicsValue`. */
export function topicsOf({ kind, value }: Entry): string[] | undefined {
  if (kind !== StepKind.Receive && kind !== StepKind.Race) return undefined;
  return Buffer.from(value).toString().split("\n").filter(Boolean);
}

/** Each number takes 32 bits. */
export function encodeNumbers(numbers: readonly number[]): Buffer {
  const bytes = Buffer.alloc(4 * numbers.length);
  numbers.forEach((number, at) => bytes.writeUInt32LE(number, 4 * at));
  return bytes;
}

export function sizeOf({ name, value }: Entry): number {
  return StepEntry.size + Buffer.byteLength(name) + value.length;
}

const writer = new Writer();

export function encodeEntries(entries: Entry[]): Buffer {
  const bytes = Buffer.allocUnsafe(entries.reduce((size, entry) => size + sizeOf(entry), 0));
  let at = 0;
  for (const { timeMs, ref, durationMs, attempt, code, kind, state, payload: valueKind, flags, name, value } of entries) {
    const payload = valueKind | flags;
    const nameSize = bytes.write(name, at + StepEntry.size);
    StepEntry.write(writer, 0, { timeMs, ref, size: value.length, durationMs, attempt, code, kind, state, payload, nameSize });
    at += writer.bytes.copy(bytes, at, 0, StepEntry.size) + nameSize;
    bytes.set(value, at);
    at += value.length;
  }
  return bytes;
}

export function decodeEntries(bytes: Uint8Array): Entry[] {
  const reader = new Reader("journal", bytes);
  const entries = [];
  for (let at = 0; at < bytes.length; ) {
    const head = StepEntry.read(reader, reader.check(at, StepEntry.size));
    const name = reader.check(at + StepEntry.size, head.nameSize + head.size);
    const value = name + head.nameSize;
    at = value + head.size;
    entries.push({
      ...head, payload: head.payload & ~FLAGS, flags: head.payload & FLAGS,
      name: reader.bytes.toString("utf8", name, value), value: bytes.subarray(value, at),
    });
  }
  return entries;
}

/** Topics decide when the task wakes, so if they do not fit, it waits for every message. The other lines only inform operators. */
function linesOf(waits: Suspension["waits"]): string {
  const lines = (isTopic: boolean): string[] =>
    [...new Set(waits.filter(({ kind }) => (kind === StepKind.Receive) === isTopic).map(({ kind, name }) => `${kind}${name}\n`))];
  let text = lines(true).join("");
  if (Buffer.byteLength(text) > LINES_MAX) text = `${StepKind.Receive}\n`;
  for (const line of lines(false)) if (Buffer.byteLength(text + line) <= LINES_MAX) text += line;
  return text;
}

export function encodeSuspension({ delay, arrivals, children, waits }: Suspension): Buffer {
  StepSuspend.write(writer, 0, { delayMs: Math.min(Math.ceil(delay), Number.MAX_SAFE_INTEGER), arrivals, children });
  if (delay === Infinity) writer.view.setBigUint64(0, NO_DEADLINE, true);
  return Buffer.concat([writer.bytes.subarray(0, StepSuspend.size), Buffer.from(linesOf(waits))]);
}
