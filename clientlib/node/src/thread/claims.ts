// Decides, for each delivered task, whether the main thread calls its handler or the connection thread gives it up. The first claim wins.
//
// Both threads number the tasks in the order of their arrival. A shared ring holds the newest claim for each position: the task's number,
// shifted left, with the lowest bit set if the task was given up. Numbers wrap around, so they are compared by their difference.

/** The connection thread may give up only the newest this many tasks, because older ones share their position with a newer task. */
export const CLAIMS = 1 << 16;

export class Claims {
  /** The number of the last task that this thread has seen. */
  last = 0;

  constructor(readonly ring = new Int32Array(new SharedArrayBuffer(4 * CLAIMS))) {}

  /** Returns true if the handler may be called. */
  run(number: number): boolean {
    const earlier = this.#claim(number, 0);
    return earlier === undefined || (earlier & 1) === 0;
  }

  /** True if the main thread has claimed the task. */
  hasRun(number: number): boolean {
    return Atomics.load(this.ring, number % CLAIMS) === number << 1;
  }

  /** Returns true if the handler has not been called, and now never will be. */
  giveUp(number: number): boolean {
    return this.last - number < CLAIMS && this.#claim(number, 1) === undefined;
  }

  /** Returns the claim that is in the way, which is for this task or a newer one. */
  #claim(number: number, bit: 0 | 1): number | undefined {
    for (const at = number % CLAIMS; ; ) {
      const earlier = Atomics.load(this.ring, at);
      if (((earlier - (number << 1)) | 0) >= 0) return earlier;
      if (Atomics.compareExchange(this.ring, at, earlier, (number << 1) | bit) === earlier) return undefined;
    }
  }
}
