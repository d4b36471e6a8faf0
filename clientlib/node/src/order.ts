// Keeps concurrent submissions that have the same ordering key in the order of their calls.
//
// A submission can fall behind a later one while it is validated, uploads a blob, or is refused by a full queue. So the submissions
// of one key go in batches, and a batch starts when the one before it has been answered. A payload shares a batch only if a payload
// of that size has already been accepted inline with the same head.

import { errorOf } from "./errors.js";
import type { Link, WaitOptions } from "./link.js";
import { FRAME_BYTES, FRAME_ITEMS } from "./producer.js";
import { performance } from "./timing.js";
import type { TransitTimer } from "./transit.js";
import { ErrorCode } from "./wire/index.js";

interface Turn {
  head: Buffer;
  size: number;
  admitted: boolean;
  start(): void;
}

interface Line {
  waiting: Set<Turn>;
  active: number;
  accepted?: Turn;
  confirmedAt: number;
}

function admit(line: Line): void {
  let size = 0;
  for (const turn of line.waiting) {
    const shares = line.accepted && turn.size <= line.accepted.size && turn.head.equals(line.accepted.head);
    if (line.active > 0 && (!shares || line.active === FRAME_ITEMS || size + turn.size > FRAME_BYTES)) return;
    line.active++;
    size += turn.size;
    turn.admitted = true;
    turn.start();
    if (!shares) return;
  }
}

export class Order {
  readonly #lines = new Map<string, Line>();

  constructor(private readonly link: Link) {}

  /**
   * Runs `submit` when it is its turn. The timer restarts whenever a submission ahead is confirmed.
   * `size` is Infinity if it is not known yet.
   */
  async inTurn<T extends { inline: boolean }>(
    key: string, head: Buffer, size: number, timer: TransitTimer, signal: WaitOptions["signal"], submit: () => Promise<T>,
  ): Promise<T> {
    const line = this.#lines.get(key) ?? { waiting: new Set(), active: 0, confirmedAt: 0 };
    this.#lines.set(key, line);
    timer.restart(performance.now());
    const turn: Turn = { head, size, admitted: false, start: () => undefined };
    try {
      await this.link.wait<void>("its turn", { timeout: Infinity, signal }, (resolve, reject) => {
        const expire = (): void => {
          reject(errorOf(ErrorCode.Timeout, `timed out waiting for an earlier task with the ordering key "${key}"`));
        };
        timer.lineAdvancedAt = () => line.confirmedAt;
        const cancelTimer = timer.start(expire);
        turn.start = () => {
          line.waiting.delete(turn);
          resolve();
        };
        line.waiting.add(turn);
        if (line.active === 0) admit(line);
        return () => {
          cancelTimer();
          line.waiting.delete(turn);
        };
      });
      timer.restart(line.confirmedAt);
      timer.lineAdvancedAt = undefined;
      const outcome = await submit();
      line.confirmedAt = performance.now();
      if (outcome.inline && size <= FRAME_BYTES && !(line.accepted?.head.equals(head) && line.accepted.size > size)) line.accepted = turn;
      return outcome;
    } finally {
      if (turn.admitted) line.active--;
      if (line.active === 0) admit(line);
      if (line.active === 0 && this.#lines.get(key) === line) this.#lines.delete(key);
    }
  }
}
