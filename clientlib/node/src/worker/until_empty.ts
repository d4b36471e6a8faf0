// Decides when the workers of a client have nothing left to do. docs/adr/0102-until-empty.md has the rule, which all libraries share.

import { because, codeNumber, errorOf, HillockError } from "../errors.js";
import type { Link } from "../link.js";
import { setTimeout } from "../timing.js";
import { ErrorCode, Verb } from "../wire/index.js";
import type { Registry } from "./registry.js";
import type { LocalWorker } from "./worker.js";

/** Time is counted in ticks, so that a blocked event loop does not pass for a quiet broker. */
const TICK_MS = 250;
const QUIET_MS = 1000;
/** Far longer than the broker holds tasks back after a failover. */
const QUIET_MAX_MS = 30_000;

interface Demand {
  /** The tasks and calls that could start. */
  startable: number;
  /** The broker's accounts of ready tasks that cannot. */
  leftovers: Set<string>;
}

/** The demand of the queues of these workers, or the error that has prevented the count. */
async function askDemand(link: Link, workers: LocalWorker[]): Promise<Demand | HillockError> {
  const entries = workers.flatMap(({ registrations }) => registrations.map(({ entry }) => entry));
  const distinct = new Map(entries.map((entry) => [`${entry.service} ${entry.params}`, entry]));

  let startable = 0;
  const leftovers = new Set<string>();
  try {
    for (const { service, params } of distinct.values()) {
      const demand = await link.request({ verb: Verb.QueueDemand, name: service, hasPayload: true, payload: Buffer.from(params ?? "") });
      startable += Number(demand.count - demand.asked);
      if (demand.text) leftovers.add(demand.text);
    }
  } catch (error) {
    if (error instanceof HillockError) return error;
    throw error;
  }
  return { startable, leftovers };
}

/** A stretch of time on one connection, in which the workers have held nothing. */
class Quiet {
  ms = 0;
  readonly #mark: unknown[];

  constructor(private readonly registry: Registry) {
    this.#mark = this.#currentMark();
  }

  get lasts(): boolean {
    return this.#mark[0] === true && this.#currentMark().every((value, at) => value === this.#mark[at]);
  }

  #currentMark(): unknown[] {
    const { link, leases, isServing, openWorkers } = this.registry;
    return [isServing && leases.jobs.size === 0, link.welcome, leases.arrivals, openWorkers.length];
  }
}

/**
 * Resolves when the queues are empty or all workers are closing. Rejects if that is unknown, or if tasks remain that do not arrive.
 * @internal
 */
export async function waitUntilEmpty(registry: Registry): Promise<void> {
  const { link, leases } = registry;
  let quiet = new Quiet(registry);
  let unreachableMs = 0;

  while (registry.openWorkers.length > 0) {
    await new Promise((resolve) => setTimeout(resolve, TICK_MS));

    const waitsForBroker = !registry.isServing && ![...leases.jobs.values()].some((job) => job.called && !job.settled);
    unreachableMs = waitsForBroker ? unreachableMs + TICK_MS : 0;
    if (unreachableMs > link.timeout) {
      const cause = link.connected ? "the broker has not accepted the workers" : link.trouble;
      throw errorOf(ErrorCode.Timeout, `cannot tell whether the queues are empty: ${cause}`);
    }

    if (quiet.lasts) quiet.ms += TICK_MS;
    else quiet = new Quiet(registry);
    if (quiet.ms === 0 || quiet.ms % QUIET_MS !== 0) continue;

    const demand = await askDemand(link, registry.openWorkers);
    if (!quiet.lasts) continue;

    if (demand instanceof HillockError) {
      throw because(errorOf(codeNumber(demand), `cannot tell whether the queues are empty: ${demand.text}`), demand);
    }
    if (demand.startable === 0) {
      for (const text of demand.leftovers) link.log.warn(text);
      return;
    }
    if (quiet.ms >= QUIET_MAX_MS) {
      throw errorOf(ErrorCode.WrongState, `tasks remain, but the workers have got none for ${quiet.ms / 1000} s: `
        + "a rate limit or a pause holds them, or they are of types that these workers do not serve");
    }
  }
}
