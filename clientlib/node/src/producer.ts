// Submissions from the caller's request to the broker's confirm. Section 5 of the protocol.
//
// 1. A submission gets its sequence number when it is first sent, and keeps it across reconnects, so it makes at most one task.
// 2. After an error or an abort it is never sent again.

import { randomBytes } from "node:crypto";
import { isTemporary, refusal, type Cause, type HillockError } from "./errors.js";
import type { Link, Part } from "./link.js";
import { flowOptionIn, tooOld } from "./options.js";
import { performance, setTimeout } from "./timing.js";
import type { TransitTimer } from "./transit.js";
import * as wire from "./wire/index.js";

export const FRAME_ITEMS = 1024;
export const FRAME_BYTES = 256 << 10;
/** How many payloads above FRAME_BYTES may be unanswered. More would clog the connection, and not be written sooner. */
const LARGE_SENT_MAX = 2;
/** Limits the copies of unconfirmed payloads that wait in the thread and the socket. */
const WINDOW_BYTES = 32 << 20;
/** A refused submission is not repeated this close to its deadline, so that its outcome is known. */
const LAST_TRY_MS = 500;

export interface Submission {
  /** The encoded `fields`, without the keys that are in `key` and `flowKey`. */
  readonly head: Buffer;
  readonly fields: wire.TaskHeadInit;
  readonly key: Buffer | undefined;
  readonly flowKey: Buffer | undefined;
  readonly bytes: Uint8Array;
  /** It needs a frame of its own. */
  readonly alone: boolean;
  readonly timer: TransitTimer;
  confirm(id: bigint): void;
  fail(error: HillockError): void;
  /** How often it was sent and not refused. Above 0, the outcome of an error is unknown. */
  copies: number;
  sequence: number;
  /** The correlation of the frame that carries it, or 0. */
  frame: number;
}

/**
 * The idempotency key or the flow key, if it can travel beside the head, so that tasks with different keys share a frame. It cannot with an
 * ordering key, because a task of such a frame can be accepted although an earlier one was refused.
 */
export function keyBeside(fields: wire.TaskHeadInit, name: "key" | "flowKey"): Buffer | undefined {
  const key = fields[name];
  const bytes = key && !fields.orderKey ? Buffer.from(key) : undefined;
  return bytes && bytes.length <= 255 ? bytes : undefined;
}

function packKeys(frame: Submission[], name: "key" | "flowKey"): Buffer | undefined {
  if (!frame[0]?.[name]) return undefined;

  const list = Buffer.allocUnsafe(frame.reduce((size, one) => size + 1 + one[name]!.length, 0));
  let at = 0;
  for (const { [name]: key } of frame) {
    list[at] = key!.length;
    list.set(key!, at + 1);
    at += 1 + key!.length;
  }
  return list;
}

/** How many tasks a frame with keys may have, so that their records fit into one of the broker's log batches. */
export function keyedTasksMax(framePayloadMax: number | undefined, headBytes: number): number {
  return Math.floor(((framePayloadMax || 4 << 20) - FRAME_BYTES - 4096) / (2 * headBytes + 1536));
}

export class Producer implements Part {
  readonly #number = randomBytes(8).readBigUInt64LE() | 1n;
  /** Those without a sequence number, in the order of their calls. */
  readonly #waiting = new Set<Submission>();
  readonly #open = new Map<number, Submission>();
  /** The large ones among them, unless they were refused: a full queue must not hold up the tasks of others. */
  readonly #large = new Set<Submission>();
  #openBytes = 0;
  #lowest = 1;
  #next = 1;
  #resend: Submission[] = [];
  #refused: Submission[] = [];
  /** The broker's GOODBYE has said that it accepted no task of that connection. */
  #tookNothing = false;
  /** `Transit.movedAt` at the last confirm. */
  #movedBeforeConfirm = -Infinity;

  constructor(private readonly link: Link) {
    link.add(this);
    link.on(wire.FrameKind.Confirms, ({ message }) => this.#confirms(message));
    link.on(wire.FrameKind.Goodbye, ({ message }) => void (this.#tookNothing = message.refused));
    link.onRefusal(wire.FrameKind.Submit, (error, correlation) => {
      for (const one of this.#open.values()) if (one.frame === correlation) this.#refuse(one, error.code, error);
    });
  }

  offer(one: Submission): void {
    this.#waiting.add(one);
    this.link.touch();
  }

  /** When a slow link has last advanced the line in which it waits to be sent, or 0 if it does not wait. */
  lineAdvancedAt(one: Submission | undefined): number {
    return one && this.#waiting.has(one) ? this.#movedBeforeConfirm : 0;
  }

  /** Must follow every end of a submission. */
  remove(one: Submission): void {
    if (one.sequence === 0) this.#waiting.delete(one);
    else if (this.#open.delete(one.sequence)) this.#openBytes -= one.bytes.length;
    this.#endTurn(one);
  }

  #endTurn(one: Submission): void {
    if (one.bytes.length > FRAME_BYTES) this.#large.delete(one);
    if (this.#waiting.size > 0) this.link.touch();
  }

  up(): void {
    this.#resend = [...this.#open.values()];
    this.#refused = [];
  }

  down(error: HillockError): void {
    for (const one of this.#open.values()) {
      if (one.frame !== 0 && this.#tookNothing) one.copies--;
      one.frame = 0;
    }
    this.#tookNothing = false;
    if (this.link.ended) for (const one of [...this.#open.values(), ...this.#waiting]) one.fail(error);
  }

  flush(): void {
    if (this.#waiting.size + this.#resend.length === 0) return;
    while (this.#lowest < this.#next && !this.#open.has(this.#lowest)) this.#lowest++;
    const due = this.#resend.splice(0).filter((one) => this.#open.has(one.sequence));
    const end = this.#lowest + Math.min(this.link.welcome?.windowMax ?? 0, 65535);
    for (const one of this.#waiting) {
      if (this.#next >= end || this.#openBytes >= WINDOW_BYTES) break;
      if (one.bytes.length > FRAME_BYTES) {
        if (this.#large.size >= LARGE_SENT_MAX) continue;
        this.#large.add(one);
      }
      one.timer.advance(this.#movedBeforeConfirm);
      this.#waiting.delete(one);
      this.#open.set((one.sequence = this.#next++), one);
      this.#openBytes += one.bytes.length;
      due.push(one);
    }
    const { hasKeys } = this.link;
    let frame: Submission[] = [];
    let size = 0;
    for (const one of due) {
      const unsupported = this.#unsupported(one.fields);
      if (unsupported) {
        one.fail(unsupported);
        continue;
      }
      const [first] = frame;
      const stored = one.bytes.length + (one.key || one.flowKey ? one.head.length : 0); // the broker stores a head for each key
      const keyed = (one.key || one.flowKey) && hasKeys;
      const most = keyed ? Math.min(FRAME_ITEMS, keyedTasksMax(this.link.welcome?.framePayloadMax, one.head.length)) : FRAME_ITEMS;
      const fits = frame.length < most && size + stored <= FRAME_BYTES;
      const alone = one.alone || (one.key && !hasKeys);
      const sameLists = !one.key === !first?.key && !one.flowKey === !first?.flowKey;
      const alike = sameLists && (hasKeys || one.fields.flowKey === first?.fields.flowKey);
      const follows = first && !alone && alike && one.sequence === first.sequence + frame.length;
      if (!fits || !follows || (one.head !== first.head && !one.head.equals(first.head))) {
        this.#send(frame);
        [frame, size] = [[], 0];
      }
      frame.push(one);
      size += stored;
    }
    this.#send(frame);
  }

  /** The error for an option that the broker would ignore. */
  #unsupported(fields: wire.TaskHeadInit): HillockError | undefined {
    const { link } = this;
    const flowOption = link.hasFlow ? "" : flowOptionIn(fields);
    if (fields.topic && !link.hasSteps2) return tooOld("the option message", "0.5.0");
    if (flowOption) return tooOld(`the option ${flowOption}`);
    return fields.keyWindowMs && !link.hasKeys ? tooOld("the option keyWindow", "0.4.0") : undefined;
  }

  #send(frame: Submission[]): void {
    const [first] = frame;
    if (!first) return;
    const correlation = this.link.nextNumber();
    for (const one of frame) {
      one.frame = correlation;
      one.copies++;
    }
    const payloads = frame.map(({ bytes }) => bytes);
    const sizes = payloads.map(({ length }) => length);
    const { hasKeys } = this.link;
    const head = (first.key || first.flowKey) && !hasKeys ? wire.encode(wire.TaskHead, first.fields) : first.head;

    // One literal, because V8 takes a slow path for each field that follows a spread.
    const message = {
      producer: this.#number, firstSeq: BigInt(first.sequence), resolvedBelow: BigInt(this.#lowest), head, sizes,
      keys: hasKeys ? packKeys(frame, "key") : undefined, flowKeys: hasKeys ? packKeys(frame, "flowKey") : undefined,
    };
    this.link.send(wire.FrameKind.Submit, message, payloads, correlation);
  }

  #confirms(message: wire.Confirms): void {
    for (const { firstSeq, firstTask, count, code } of message.runs) {
      const first = Number(firstSeq);
      for (let sequence = Math.max(first, this.#lowest); sequence < Math.min(first + count, this.#next); sequence++) {
        const one = this.#open.get(sequence);
        if (one && code) this.#refuse(one, code, message);
        else if (one) this.#confirm(one, firstTask + BigInt(sequence - first));
      }
    }
  }

  #confirm(one: Submission, id: bigint): void {
    this.#movedBeforeConfirm = this.link.transit.movedAt;
    one.timer.advance(this.#movedBeforeConfirm); // the tasks of a batch share it
    one.confirm(id);
  }

  #refuse(one: Submission, code: number, message: { text: string; retryAfterMs: number } & Cause): void {
    if (one.frame === 0) return;
    one.frame = 0;
    one.copies--; // a copy in an earlier connection still counts
    this.#endTurn(one);
    const pause = Math.min(message.retryAfterMs || 100, 60_000);
    if (!isTemporary(code) || performance.now() + pause + LAST_TRY_MS > one.timer.end) {
      one.fail(refusal({ ...message, code }));
    } else if (this.#refused.push(one) === 1) {
      setTimeout(() => {
        this.#resend = this.#resend.concat(this.#refused.splice(0)).sort((a, b) => a.sequence - b.sequence);
        this.link.touch();
      }, pause).unref();
    }
  }
}
