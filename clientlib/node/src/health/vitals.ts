// What the health thread knows about a worker. It is in shared memory, so a probe needs no other thread.
//
// Copies of the package share one health thread, so the positions and values here must stay compatible.

/** The positions in a client's vitals. */
export const Vital = {
  /** The number of the current connection, or 0. */
  Connection: 0,
  /** The number of the last connection on which the broker has accepted the registrations. */
  Served: 1,
  /** The connection thread, which sends the heartbeats, increases it regularly. */
  Beat: 2,
  /** 1 while a handler hangs. */
  Hanging: 3,
  /** The `Stage` that an operator has ordered, or 0. */
  Ordered: 4,
} as const;

export const Stage = { Starting: 0, Serving: 1, Draining: 2, Stopping: 3 } as const;

export interface Watched {
  vitals: Int32Array;
  /** One element: the worker's `Stage`. */
  stage: Int32Array;
}

/** A message for the health thread. Without `watched`, the worker has stopped. */
export interface Change {
  id: number;
  watched?: Watched;
}

export function sharedIntegers(count: number): Int32Array {
  return new Int32Array(new SharedArrayBuffer(4 * count));
}

const SILENT_SECONDS_MAX = 60;

/** Judges one worker. Its reasons are empty if all is well. */
export class Check {
  #beat = 0;
  #silentSeconds = 0;

  constructor(private readonly watched: Watched) {}

  /** Call it every second. Counting calls keeps a suspended process from looking dead. */
  tick(): void {
    const beat = this.#vital(Vital.Beat);
    this.#silentSeconds = beat === this.#beat ? this.#silentSeconds + 1 : 0;
    this.#beat = beat;
  }

  get whyBroken(): string {
    if (this.#vital(Vital.Hanging)) return "a handler hangs";
    return this.#silentSeconds >= SILENT_SECONDS_MAX ? `the connection thread has not run for ${SILENT_SECONDS_MAX} s` : "";
  }

  get whyUnready(): string {
    const stage = this.#vital(Vital.Ordered) || Atomics.load(this.watched.stage, 0);
    if (stage === Stage.Draining) return "draining";
    if (stage === Stage.Stopping) return "stopping";

    const connection = this.#vital(Vital.Connection);
    const isServing = stage === Stage.Serving && connection !== 0 && connection === this.#vital(Vital.Served);
    return isServing ? "" : "not connected to the broker";
  }

  #vital(position: number): number {
    return Atomics.load(this.watched.vitals, position);
  }
}
