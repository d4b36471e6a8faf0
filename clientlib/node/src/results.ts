// Waits for the results of tasks, and for the updates that precede them. Section 8 of the protocol.

import type { Payload } from "./definition.js";
import { because, errorOf, itemCause, remoteError, type HillockError } from "./errors.js";
import type { Link, Part } from "./link.js";
import { FRAME_ITEMS } from "./producer.js";
import { setTimeout } from "./timing.js";
import * as wire from "./wire/index.js";

const { ErrorCode, FrameKind, UpdateKind } = wire;

/** One wait for one task. It gets one call of `done` or `fail`, unless it is removed first. */
export interface Watcher {
  done(result: Payload): void;
  fail(error: HillockError): void;
  /** Set if it wants updates. It gets each yield once and in order. */
  updates?: {
    take(item: wire.UpdateItem, bytes: Uint8Array): void;
    nextYield: number;
    /** The values of `nextYield` for which it has asked again, after a gap and after a result that came too early. */
    askedAtGap: number;
    askedAtResult: number;
  };
}

export function stateName(state: number): string {
  const name = wire.enumName(wire.TaskState, state).toLowerCase();
  return /\d/.test(name) ? "failed" : name;
}

export function unknownTask(id: bigint | string): HillockError {
  return errorOf(ErrorCode.NotFound, `task ${id} not found: it never existed, is no longer kept, or was lost in a restore`);
}

function failureOf({ task, code, state, appCode }: wire.ResultItem, bytes: Uint8Array): HillockError {
  if (state !== wire.TaskState.Unknown) return remoteError(code, bytes, appCode, { id: String(task), state: stateName(state) });
  if (code === ErrorCode.NotFound) return unknownTask(task);
  const why = code === ErrorCode.Permission ? 'you need the permission "see"' : Buffer.from(bytes).toString();
  return errorOf(code, `cannot read the result of task ${task}${why && ": "}${why}`);
}

export class Results implements Part {
  readonly #watchers = new Map<bigint, Watcher[]>();
  readonly #toAwait = new Set<bigint>();
  readonly #toForget = new Set<bigint>();
  #retry: NodeJS.Timeout | undefined;

  constructor(private readonly link: Link) {
    link.add(this);
    link.on(FrameKind.Updates, (frame) => this.#updates(frame));
    link.on(FrameKind.Results, (frame) => this.#results(frame));
    link.onRefusal(FrameKind.Await, () => {
      if (this.#retry) return;
      this.#retry = setTimeout(() => {
        this.#retry = undefined;
        this.up(false);
      }, 1000).unref();
    });
  }

  add(task: bigint, watcher: Watcher): void {
    const watchers = this.#watchers.get(task);
    if (watchers) watchers.push(watcher);
    else this.#watchers.set(task, [watcher]);
    if (watcher.updates) watcher.updates.askedAtGap = watcher.updates.nextYield;
    this.#ask(task);
  }

  remove(task: bigint, watcher: Watcher, answered = false): void {
    const watchers = this.#watchers.get(task);
    const place = watchers?.indexOf(watcher) ?? -1;
    if (!watchers || place < 0) return;
    watchers.splice(place, 1);
    if (watchers.length > 0) return;
    this.#watchers.delete(task);
    this.#toAwait.delete(task);
    if (answered || !this.link.connected) return;
    this.#toForget.add(task);
    this.link.touch();
  }

  up(storeChanged: boolean): void {
    if (storeChanged) this.#failAll(errorOf(ErrorCode.NotFound, "the broker's data was replaced, so this id now means another task"));
    for (const task of this.#watchers.keys()) this.#ask(task);
  }

  down(error: HillockError): void {
    if (this.link.ended) this.#failAll(error);
  }

  flush(): void {
    if (this.#toAwait.size + this.#toForget.size === 0) return;
    this.#sendIds(FrameKind.Forget, [...this.#toForget]);
    const plain = [];
    for (const task of this.#toAwait) {
      const from = this.#watchers.get(task)?.reduce((least, { updates }) => Math.min(least, updates?.nextYield ?? Infinity), Infinity);
      if (from === Infinity) plain.push(task);
      else if (from !== undefined) this.link.send(FrameKind.Await, { tasks: [task], wantUpdates: true, fromYield: [from] });
    }
    this.#sendIds(FrameKind.Await, plain);
    this.#toForget.clear();
    this.#toAwait.clear();
  }

  #sendIds(kind: typeof FrameKind.Await | typeof FrameKind.Forget, tasks: bigint[]): void {
    for (let at = 0; at < tasks.length; at += FRAME_ITEMS) this.link.send(kind, { tasks: tasks.slice(at, at + FRAME_ITEMS) });
  }

  #ask(task: bigint): void {
    this.#toAwait.add(task);
    this.link.touch();
  }

  #failAll(error: HillockError): void {
    const watchers = [...this.#watchers.values()].flat();
    this.#watchers.clear();
    for (const watcher of watchers) watcher.fail(error);
  }

  #updates({ message, payload }: wire.FrameOf<typeof FrameKind.Updates>): void {
    let at = 0;
    for (const item of message.items) {
      const bytes = payload.subarray(at, (at += item.size));
      for (const { updates } of [...(this.#watchers.get(item.task) ?? [])]) {
        if (!updates) continue;
        if (item.kind !== UpdateKind.Yield) {
          updates.take(item, bytes);
        } else if (item.number === updates.nextYield) {
          updates.nextYield++;
          updates.take(item, bytes);
        } else if (item.number > updates.nextYield && updates.askedAtGap !== updates.nextYield) {
          updates.askedAtGap = updates.nextYield;
          this.#ask(item.task);
        }
      }
    }
  }

  #results({ message, payload }: wire.FrameOf<typeof FrameKind.Results>): void {
    let at = 0;
    message.items.forEach((item, place) => {
      const { task } = item;
      const bytes = payload.subarray(at, (at += item.size));
      for (const watcher of [...(this.#watchers.get(task) ?? [])]) {
        const { updates } = watcher;
        const lacksYields = updates !== undefined && updates.nextYield < item.yields;
        if (lacksYields && updates.askedAtResult !== updates.nextYield) {
          updates.askedAtResult = updates.nextYield;
          this.#ask(task);
          continue;
        }
        this.remove(task, watcher, true);
        if (item.code) {
          watcher.fail(because(failureOf(item, bytes), itemCause(message, place)));
        } else if (lacksYields || message.gone[place]) {
          const text = `task ${task} is done, but its result is no longer stored: it was erased, or needed a longer retention`;
          watcher.fail(errorOf(ErrorCode.NotFound, text));
        } else {
          watcher.done({ kind: message.kinds[place] ?? wire.PayloadKind.Inline, bytes });
        }
      }
    });
  }
}
