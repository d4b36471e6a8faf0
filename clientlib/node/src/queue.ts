// The settings, limits and counters of one queue.
import { invalid } from "./errors.js";
import type { Link, WaitOptions } from "./link.js";
import { checkOptions, predicate, type SubmitOptions } from "./options.js";
import { type FullReply, only, request, type RequestFields, unless, type Verb } from "./requests.js";
import { choice, codeOf, count, dateOf } from "./values.js";
import type * as wire from "./wire/index.js";
import { TaskState } from "./wire/index.js";

/** At most `max` deliveries in each `duration`. */
export interface RateLimit {
  max: number;
  /** In milliseconds, from one second to one day. Default: 1,000. */
  duration?: number;
  /** The deliveries that are allowed at once after an idle time. Default: `max`. */
  burst?: number;
}

// The position of a word is its number in the protocol.
const CHOICES = {
  selection: ["credit", "round-robin", "cheapest", "hot", "sticky", "recent"],
  fair: ["off", "principal", "key"],
  redelivery: ["safe", "never"],
  renew: ["session", "task"],
  historyPayload: ["failures", "all", "none"],
} as const;
type Choice<Name extends keyof typeof CHOICES> = (typeof CHOICES)[Name][number];

/** The settings of a queue. Times are in milliseconds. A new queue takes its defaults from the broker's configuration. */
export interface QueueSettings {
  /** The most tasks that all workers together hold at once. 0: no limit. */
  concurrency: number;
  /** The same for each flow key. */
  keyConcurrency: number;
  /** The limit on deliveries, or false for none. */
  rate: RateLimit | false;
  /** The same for each flow key. */
  keyRate: RateLimit | false;
  /** Which task is next: the oldest ("off"), or the submitting principals take turns, or also their flow keys. */
  fair: Choice<"fair">;
  /** The most unfinished tasks. Further submissions are refused with `QUEUE_FULL`. 0: no limit. */
  lengthMax: number;
  /** The failed attempts after which a task becomes a dead letter. */
  maxAttempts: number;
  /** The delay before the first retry. It doubles with each failure. */
  backoffMin: number;
  /** The longest delay before a retry. */
  backoffMax: number;
  /** How long a worker keeps a task without renewing its lease. */
  lease: number;
  /** What renews a lease: the worker's connection ("session"), or only a report on the task. */
  renew: Choice<"renew">;
  /** A running task must report within this time, or the attempt fails. 0: no limit. */
  heartbeat: number;
  /** A task expires if it has not started within this time. 0: never. */
  expires: number;
  /** How long a result is stored, unless the task sets its own retention. */
  retention: number;
  /** Which of the matching workers gets a task. */
  selection: Choice<"selection">;
  /** Whether a task is delivered again ("safe") after its worker is lost. */
  redelivery: Choice<"redelivery">;
  /** Payloads of more bytes are sent as blobs. 0: no limit. */
  inlineMax: number;
  /** How long an idempotency key is remembered. 0: the broker's default. */
  dedupWindow: number;
  /** How long a successful task stays in the history. 0: the broker's default. */
  history: number;
  /** How long any other task stays in the history. 0: the broker's default. */
  failureHistory: number;
  /** Which tasks keep their payload in the history. */
  historyPayload: Choice<"historyPayload">;
  /** Whether lists without a filter leave out its finished tasks, and a full history drops them first. Default: false. */
  scratch?: boolean;
}

/** The state of a queue. */
export interface QueueInfo {
  name: string;
  paused: boolean;
  settings: QueueSettings;
  /** The number of workers that serve it. */
  workers: number;
  /** Its tasks in each state now. `scheduled` includes the `blocked` tasks, which wait for other tasks. */
  counts: Record<"ready" | "leased" | "scheduled" | "blocked" | "dead", number>;
  /** How many tasks were submitted, and how many have ended in each state. */
  totals: Record<"submitted" | "done" | "failed" | "expired" | "cancelled" | "dead", number>;
  /** The age of the oldest ready task in milliseconds, or 0. */
  oldestReady: number;
  /** An estimate of the payloads that it keeps, blobs included. Absent if the broker is older than 0.7.0, and does not report it. */
  payloadBytes?: number;
  /** Present while it refuses new tasks. */
  closed?: true;
}

/** The limits of a flow key. What is undefined comes from a less specific pattern, or else from the queue. */
export interface KeyLimit {
  /** The most tasks of the key that workers hold at once. 0: no limit. */
  concurrency?: number;
  rate?: RateLimit | false;
  /** The key's share of worker time, from 1 to 1,000, in a queue with `fair: "key"`. */
  weight?: number;
}

/** What a flow key is doing, and the limits that apply to it. */
export interface KeyState extends KeyLimit {
  key: string;
  running: number;
  waiting: number;
  /** The end of the pause that a worker has asked for. */
  pausedUntil: Date | undefined;
}

/** The scaling signal of a queue. */
export interface Demand {
  /** `startable` plus `running`: the number to scale your workers on. */
  total: number;
  /** The tasks that could start now, given enough workers. Delayed tasks and those that a limit holds do not count. */
  startable: number;
  running: number;
}

const COUNTS = ["concurrency", "keyConcurrency", "maxAttempts"] as const;
const SIZES = ["lengthMax", "inlineMax"] as const;
const TIMES = [
  "backoffMin", "backoffMax", "lease", "heartbeat", "expires", "retention", "dedupWindow", "history", "failureHistory",
] as const;
const WORDS = Object.keys(CHOICES) as (keyof typeof CHOICES)[];
const RATES = ["rate", "keyRate"] as const;

function rateFields(name: string, rate: RateLimit | false | undefined): Record<string, number> {
  if (rate === undefined) return {};
  if (rate === false) return { [name]: 0 };
  if (typeof rate !== "object" || !rate) throw invalid(`${name} must be like { max: 100, duration: 60_000 }, or false`);
  checkOptions(name, rate, ["max", "duration", "burst"]);
  return {
    [name]: count(`${name}.max`, rate.max, 1),
    [`${name}PeriodMs`]: count(`${name}.duration`, rate.duration ?? 1000, 1000, 86_400_000),
    [`${name}Burst`]: count(`${name}.burst`, rate.burst ?? 0),
  };
}

function rateOf(max: number, period: number, burst: number): RateLimit | false {
  return max > 0 && { max, duration: Math.max(period, 1000), burst: burst > 0 ? burst : max };
}

function encodeSettings(settings: Partial<QueueSettings>): wire.QueueSettingsInit {
  checkOptions("queue settings", settings, [...COUNTS, ...SIZES, ...TIMES, ...WORDS, ...RATES, "scratch"]);
  const given = <Name extends keyof QueueSettings>(names: readonly Name[]): Name[] => names.filter((name) => settings[name] !== undefined);
  const fields: wire.QueueSettingsInit = { ...rateFields("rate", settings.rate), ...rateFields("keyRate", settings.keyRate) };
  for (const name of given(COUNTS)) fields[name] = count(name, settings[name]);
  for (const name of given(SIZES)) fields[name] = BigInt(count(name, settings[name], 0, Number.MAX_SAFE_INTEGER));
  for (const name of given(TIMES)) fields[`${name}Ms`] = count(name, settings[name], 0, Number.MAX_SAFE_INTEGER);
  for (const name of given(WORDS)) fields[name] = choice(name, settings[name], CHOICES[name]);
  if (settings.scratch !== undefined) {
    if (typeof settings.scratch !== "boolean") throw invalid(`scratch must be true or false, got ${String(settings.scratch)}`);
    fields.scratch = Number(settings.scratch);
  }
  return fields;
}

function decodeSettings(fields: wire.QueueSettings): QueueSettings {
  return Object.fromEntries([
    ...[...COUNTS, ...SIZES].map((name) => [name, Math.max(Number(fields[name]), 0)]),
    ...TIMES.map((name) => [name, Math.max(fields[`${name}Ms`], 0)]),
    ...WORDS.map((name) => [name, CHOICES[name][Math.max(fields[name], 0)] ?? String(fields[name])]),
    ...RATES.map((name) => [name, rateOf(fields[name], fields[`${name}PeriodMs`], fields[`${name}Burst`])]),
    ["scratch", fields.scratch > 0],
  ]) as QueueSettings;
}

function keyLimitOf({ concurrency, rate, ratePeriodMs, rateBurst, weight }: wire.FlowLimit): KeyLimit {
  return {
    ...(concurrency >= 0 && { concurrency }),
    ...(rate >= 0 && { rate: rateOf(rate, ratePeriodMs, rateBurst) }),
    ...(weight >= 0 && { weight }),
  };
}

/** Configures and inspects one queue. You get it from `client.queue()`. */
export class Queue {
  readonly name: string;
  readonly #link: Link;

  /** @internal */
  constructor(link: Link, name: string) {
    // Several verbs read an empty name as "all queues".
    if (typeof name !== "string" || !name) throw invalid("a queue needs a name");
    this.name = name;
    this.#link = link;
  }

  #request<V extends Verb>(verb: V, fields: RequestFields<V>, options: WaitOptions = {}): Promise<FullReply<V>> {
    return request(this.#link, verb, { ...fields, name: this.name }, options);
  }

  /** Changes settings, and creates the queue if necessary. The settings that you leave out stay as they are. */
  async configure(settings: Partial<QueueSettings>, options?: WaitOptions): Promise<void> {
    const fields = { settings: encodeSettings(settings) };
    if (await unless("NOT_FOUND", this.#request("QueueSet", fields, options))) return;
    // A first task may create the queue in the meantime.
    if (!(await unless("EXISTS", this.#request("QueueCreate", fields, options)))) await this.#request("QueueSet", fields, options);
  }

  /** Returns the queue's settings and counters. Fails with `NOT_FOUND` if the queue does not exist. */
  async info(options?: WaitOptions): Promise<QueueInfo> {
    const row = only((await this.#request("QueueShow", {}, options)).queues);
    const states = ["ready", "leased", "scheduled", "blocked", "dead"] as const;
    const ends = ["submitted", "done", "failed", "expired", "cancelled", "dead"] as const;
    return {
      name: row.name, paused: row.paused, workers: row.workers, oldestReady: row.oldestReadyMs,
      settings: decodeSettings(only(row.settings ? [row.settings] : [])),
      counts: Object.fromEntries(states.map((name) => [name, Number(row[name])])) as QueueInfo["counts"],
      totals: Object.fromEntries(ends.map((name) => [name, Number(row[`${name}Total`])])) as QueueInfo["totals"],
      ...(row.hasPayloadBytes ? { payloadBytes: Number(row.payloadBytes) } : {}),
      ...(row.closed ? { closed: true } : {}),
    };
  }

  /** Stops deliveries. The queue still accepts tasks. */
  async pause(options?: WaitOptions): Promise<void> {
    await this.#request("QueuePause", {}, options);
  }

  /** Ends a pause, including the pauses that workers have asked for. */
  async resume(options?: WaitOptions): Promise<void> {
    await this.#request("QueueResume", {}, options);
  }

  /** Refuses new tasks with `QUEUE_FULL`, so that the queue can drain. It needs a broker of version 0.7.0, and store format 7. */
  async close(options?: WaitOptions): Promise<void> {
    await this.#request("QueueClose", {}, options);
  }

  /** Accepts new tasks again after `close`. */
  async open(options?: WaitOptions): Promise<void> {
    await this.#request("QueueOpen", {}, options);
  }

  /** Cancels all waiting tasks, and returns their number. */
  async purge(options?: WaitOptions): Promise<number> {
    return Number((await this.#request("QueuePurge", {}, options)).count);
  }

  /** Removes the queue. Fails with `WRONG_STATE` unless it is empty. */
  async remove(options?: WaitOptions): Promise<void> {
    await this.#request("QueueRemove", {}, options);
  }

  /**
   * Makes up to `limit` dead letters (default 100) ready again, and returns their number. `type` and `code` select among them. With a
   * broker older than 0.7.0, `type` needs the permission `see`.
   */
  async redrive(filter: { type?: string; code?: string; limit?: number } = {}, options?: WaitOptions): Promise<number> {
    checkOptions("redrive", filter, ["type", "code", "limit"]);
    const { type } = filter, code = codeOf(filter.code), limit = count("limit", filter.limit ?? 100, 1);
    if (type) await this.#link.ready(options ?? {});
    if (!type || this.#link.hasSteps4) return Number((await this.#request("DlqRedrive", { type, code, limit }, options)).count);

    // An older broker would ignore the type and redrive the others too, so the letters are found first.
    let total = 0, cursor = 0n;
    do {
      const search = { type, code, state: TaskState.Dead, cursor, limit: Math.min(limit - total, 1000) };
      const page = await this.#request("TaskFind", search, options);
      const tasks = page.tasks.filter((row) => !row.archived).map((row) => row.task);
      if (tasks.length) total += Number((await this.#request("DlqRedrive", { tasks }, options)).count);
      cursor = page.next;
    } while (cursor && total < limit);
    return total;
  }

  /** Adds a durable subscription: each later event that matches the pattern becomes a task in this queue. */
  async subscribe(pattern: string, options?: WaitOptions): Promise<void> {
    await this.#request("SubscriptionAdd", { text: pattern }, options);
  }

  /** Removes a durable subscription. */
  async unsubscribe(pattern: string, options?: WaitOptions): Promise<void> {
    if (!pattern) throw invalid("unsubscribe needs the pattern of the subscription");
    await this.#request("SubscriptionRemove", { text: pattern }, options);
  }

  /**
   * Gives some flow keys other limits than the queue's. `pattern` is a key, or a prefix followed by `*`. The limit replaces an
   * earlier one with the same pattern, and `{}` removes it.
   */
  async setKeyLimit(pattern: string, limit: KeyLimit, options?: WaitOptions): Promise<void> {
    checkOptions("a key limit", limit, ["concurrency", "rate", "weight"]);
    const { concurrency, rate, weight } = limit, spec: wire.FlowLimitInit = { pattern, ...rateFields("rate", rate) };
    if (concurrency !== undefined) spec.concurrency = count("concurrency", concurrency);
    if (weight !== undefined) spec.weight = count("weight", weight, 1, 1000);
    await this.#request("QueueLimit", { spec }, options);
  }

  /** Returns what `setKeyLimit` has set, by pattern. */
  async keyLimits(options?: WaitOptions): Promise<Map<string, KeyLimit>> {
    return new Map((await this.#request("QueueLimits", { limit: 0 }, options)).specs.map((row) => [row.pattern, keyLimitOf(row)]));
  }

  /** Returns the busiest flow keys, up to `limit` (default 100, at most 1,000), or only `key`. */
  async flowKeys(filter: { key?: string; limit?: number } = {}, options?: WaitOptions): Promise<KeyState[]> {
    checkOptions("flowKeys", filter, ["key", "limit"]);
    const limit = count("limit", filter.limit ?? 100, 1, 1000);
    const { specs } = await this.#request("QueueLimits", { flowKey: filter.key, limit }, options);
    return specs.filter((row) => row.isKey).map((row) => ({
      key: row.pattern, running: Number(row.running), waiting: Number(row.waiting), pausedUntil: dateOf(row.pausedUntilMs),
      ...keyLimitOf(row),
    }));
  }

  /** Returns the scaling signal. With `require`, only tasks with exactly this requirement count. A missing queue gives zeros. */
  async demand(filter: Pick<SubmitOptions, "require"> = {}, options?: WaitOptions): Promise<Demand> {
    checkOptions("demand", filter, ["require"]);
    const { count: total, asked: running } = await this.#request("QueueDemand", { text: predicate(filter.require) }, options);
    return { total: Number(total), startable: Number(total - running), running: Number(running) };
  }
}
