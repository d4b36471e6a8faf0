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
  /** Ends the delivery with this error. */
  abort(error: unknown): void;
}
