// What the steps of a delivery need from the broker, or from the test kit.

import type { BlobRef } from "../blobs.js";
import type { Codec } from "../codec.js";
import type { AnyDefinition, Payload } from "../definition.js";
import type { TaskOptions } from "../options.js";
import type { JournalStore } from "./journal.js";
import type { SchedulerHost } from "./scheduler.js";

export interface StepHost extends JournalStore, SchedulerHost {
  /** The broker knows what version 0.5.0 has added to steps. */
  readonly hasSteps2: boolean;
  /** The broker stores which steps are compensation, as version 0.6.0 does. */
  readonly storesMarks: boolean;
  /** The delivery only checks the handler against a saved journal, so no step may do its work. */
  readonly isDryRun?: boolean;
  /** The handler is a generator, and has yielded an item in this delivery or an earlier one. */
  hasYielded(): boolean;
  /** Aborts when the handler should stop. */
  readonly signal: AbortSignal;
  /** Stores a large value as a blob. */
  pack(data: Uint8Array): Payload | Promise<Payload>;
  /** Returns the content of a blob, or its reference if the codec wants that. */
  fetch(payload: Payload, codec: Codec): Promise<Uint8Array | BlobRef>;
  /** Submits a task whose parent is this one. A cancellation of the tree leaves out a `compensation`. */
  submit(definition: AnyDefinition, input: unknown, options: TaskOptions<never>, compensation: boolean): Promise<bigint>;
  /** Tells operators which steps have a function that is running. */
  readonly running?: { add(name: string): void; delete(name: string): void };
  attemptFailed(text: string, error: unknown): void;
  /** Tells operators that a new step starts although a finished one was not reached. */
  warnOfUnreached(finished: string, starting: string): void;
  /** The delivery is about to fail or to put its task back, and has stored every attempt that it has started. */
  endsOrderly(): void;
  /** Ends the delivery with this error. */
  abort(error: unknown): void;
}

export function unreachedWarning(finished: string, starting: string): string {
  return `step "${starting}" starts although the stored step "${finished}" was not reached; if it was renamed, its work is done twice. ` +
    "Guard such a change with step.patched";
}
