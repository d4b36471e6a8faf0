// The options of a task, their checks, and the TaskHead that they become.

import { createHash } from "node:crypto";
import type { AnyDefinition } from "./definition.js";
import { errorOf, invalid, type HillockError } from "./errors.js";
import { stringify } from "./json.js";
import type { WaitOptions } from "./link.js";
import type { StartMessage } from "./steps/types.js";
import * as wire from "./wire/index.js";

/** A task's id as decimal text or as a bigint, or an object with that id, such as a `Task` or a `Context`. */
export type TaskIdLike = string | bigint | { readonly id: string };

/** Properties of a worker, such as `{ gpu: "A100", vram_gb: 80 }`. */
export type Params = Record<string, string | number | bigint | boolean | readonly string[]>;

/** A value, or a function that computes it from the task's input in the producer. Undefined means none. */
export type FromInput<Input, Value> = Value | ((input: Input) => Value | undefined);

type Key = string | number | bigint;
export type Inherited = "trace" | "parent" | "flowKey";

/** How a task is queued and run. Times are in milliseconds. */
export interface TaskOptions<Input = unknown> {
  /** The queue to wait in. Default: the one named like the task's type. */
  queue?: string;
  /** 0 to 31, and higher goes first. Default 4. */
  priority?: number;
  /** An idempotency key. A repeat within the key window returns the first task. */
  key?: FromInput<Input, Key>;
  /** How long `key` is remembered, at most 365 days. Default: the queue's or the broker's setting. */
  keyWindow?: number;
  /** The tasks of a queue that have the same ordering key run one at a time, in the order of your calls. */
  orderKey?: FromInput<Input, Key>;
  /** A key, such as a customer id, to which the queue applies its limits per key and its fairness. */
  flowKey?: FromInput<Input, Key>;
  /** The units that each delivery takes from the queue's rate limits. Default 1. */
  cost?: FromInput<Input, number>;
  /** While a task with this key has not ended, you get that task instead of a new one. `true` derives the key from the input. */
  unique?: FromInput<Input, Key | boolean>;
  /** The task replaces one with this key that has not started, and starts after `delay`. `true` derives the key from the input. */
  debounce?: FromInput<Input, Key | boolean>;
  /** With `debounce`, the longest time from the first submission to the start. Default: ten times `delay`, and at least 60,000. */
  debounceMax?: number;
  /** The task replaces one with this key that has not started, and waits for one that runs. `true` derives the key from the input. */
  latest?: FromInput<Input, Key | boolean>;
  /** With `latest`, also cancel the task that runs. Default false. */
  cancelRunning?: boolean;
  /** The time or date before which the task does not start. Default 0. */
  delay?: number | Date;
  /** The task expires if it has not started within this time, or by this date. Default: the queue's setting. */
  expires?: number | Date;
  /** The time limit of one attempt. Default: none. */
  attemptTimeout?: number;
  /** A running task must report progress within this time, or the attempt fails. Default: the queue's setting. */
  heartbeat?: number;
  /** The time limit or deadline of the whole task, including waiting and retries. Default: none. */
  totalTimeout?: number | Date;
  /** How long the result is kept. Default 600,000. 0 uses the queue's setting. */
  retention?: number;
  /** Failed attempts after which the task is a dead letter. Default: the queue's setting. */
  maxAttempts?: number;
  /** Deliver the task at most once, even if its worker dies. Default: the queue's setting. */
  atMostOnce?: boolean;
  /** Reject with `NOT_DELIVERED` if no worker could take the task now. Default false. */
  failFast?: boolean;
  /** Parameters that the worker must have, as an object or as a predicate such as `vram_gb >= 40`. Default: any worker. */
  require?: string | Params;
  /** Tasks that must end first. */
  after?: TaskIdLike | readonly TaskIdLike[];
  /** Run even if a task in `after` or `afterGroup` has failed. Default false: the task is then cancelled. */
  afterFailure?: boolean;
  /** The group that the task joins. */
  group?: string;
  /** Run when all members of this group have ended. */
  afterGroup?: string;
  /** The number of members that `afterGroup` waits for. Default: those submitted so far. */
  groupSize?: number;
  /** A task that this process is running. Unlike an inherited child, the new task is stopped by a `cancel` of that task with `tree`. */
  parent?: TaskIdLike;
  /** What the task takes from the running task that submits it. Default true: the trace, the parent and the flow key. */
  inherit?: boolean | readonly Inherited[];
  /** Inside a running task, use that task's priority instead of `priority`. Default false. */
  inheritPriority?: boolean;
  /** Prefer workers that list this name as hot, in a queue with `--selection hot`. */
  hot?: string;
  /** Send tasks with the same value to the same worker, in a queue with `--selection sticky`. */
  sticky?: string;
  /** Names and values that the handler gets. */
  headers?: Record<string, string>;
  /** A W3C traceparent that the handler gets. Default: see `inherit`. */
  trace?: string;
  /** The hash of the payload's schema, which the broker checks if the type is registered with a policy. */
  fingerprint?: bigint;
}

/** `timeout` limits the wait for the broker's confirm. Its default is the client's timeout. */
export interface SubmitOptions<Input = unknown> extends TaskOptions<Input>, WaitOptions {
  /** With `unique`, a message for `step.receive`. It goes to the open task that has the key, or else to the new one. At most 16 KiB. */
  message?: StartMessage;
}

export const TASK_OPTIONS: readonly string[] = [
  "queue", "priority", "key", "orderKey", "flowKey", "cost", "unique", "debounce", "debounceMax", "latest", "cancelRunning", "delay",
  "expires", "attemptTimeout", "heartbeat", "totalTimeout", "retention", "maxAttempts", "atMostOnce", "failFast", "require", "after",
  "afterFailure", "group", "afterGroup", "groupSize", "parent", "inherit", "inheritPriority", "hot", "sticky", "headers", "trace",
  "fingerprint", "keyWindow",
] satisfies (keyof TaskOptions)[];
export const WAIT_OPTIONS: readonly string[] = ["timeout", "signal"];

const FROM_BULLMQ = new Map([["attempts", "maxAttempts"], ["jobId", "key"], ["deduplication", "unique"], ["connection", "url"]]);
const DEDUP = { unique: wire.Dedup.Unique, debounce: wire.Dedup.Debounce, latest: wire.Dedup.Latest };
const DEDUP_NAMES = ["unique", "debounce", "latest"] as const;
export const UINT_MAX = 0xffff_ffff;

function shown(value: unknown): string {
  return typeof value === "string" ? JSON.stringify(value) : typeof value === "object" && value ? "an object" : String(value);
}

export function checkOptions(what: string, options: object, known: readonly string[]): void {
  if (typeof options !== "object" || options === null) throw invalid(`${what}: the options must be an object, got ${shown(options)}`);
  for (const name in options) {
    if (known.includes(name)) continue;
    const near = known.find((one) => one === FROM_BULLMQ.get(name) || one.toLowerCase() === name.replaceAll("_", "").toLowerCase());
    throw invalid(`${what}: unknown option "${name}"${near ? `; do you mean "${near}"?` : ""}`);
  }
}

export function integer(name: string, value: unknown, least: number, most: number): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= least && value <= most) return value;
  throw invalid(`${name} must be a whole number from ${least} to ${most}, got ${shown(value)}`);
}

/** Whole milliseconds, rounded up. A date in the past gives 1, because 0 means "no limit" in most places. */
export function milliseconds(name: string, value: number | Date | undefined): number {
  const time = value instanceof Date ? Math.max(value.getTime() - Date.now(), 1) : (value ?? 0);
  if (typeof time === "number" && time >= 0 && time <= Number.MAX_SAFE_INTEGER) return Math.ceil(time);
  throw invalid(`${name} must be a number of milliseconds, 0 or more, got ${shown(value)}`);
}

export function timeoutOf(value: number | undefined, otherwise: number, name = "timeout"): number {
  return value === undefined ? otherwise : value === Infinity ? value : milliseconds(name, value);
}

export function taskId(task: TaskIdLike): bigint {
  const id: unknown = typeof task === "object" ? task?.id : task;
  const valid = typeof id === "bigint" || Number.isSafeInteger(id) || (typeof id === "string" && /^\d{1,20}$/.test(id));
  const number = valid ? BigInt(id as string) : 0n;
  if (number <= 0n || number >> 64n) throw invalid(`${shown(id)} is not a task id`);
  return number;
}

function literal(value: Params[string]): string {
  if (Array.isArray(value)) return `[${value.map(literal).join(", ")}]`;
  if (typeof value === "string") return JSON.stringify(value.replace(/\p{Cc}/gu, " "));
  if (typeof value === "boolean" || typeof value === "bigint" || Number.isFinite(value)) return stringify(value);
  throw invalid(`a parameter must be a string, a number, a boolean or an array of strings, got ${shown(value)}`);
}

export function paramsText(params: Params, equals = "=", between = ", "): string {
  return Object.entries(params).map(([name, value]) => {
    if (!/^[A-Za-z_][\w.-]*$/.test(name)) throw invalid(`invalid parameter name "${name}"`);
    return name + equals + literal(value);
  }).join(between);
}

export function predicate(require: string | Params | undefined): string {
  return typeof require === "string" ? require : require ? paramsText(require, " == ", " && ") : "";
}

export function headerList(headers: Record<string, string> = {}): wire.HeaderInit[] {
  return Object.entries(headers).map(([name, value]) => {
    if (typeof value !== "string") throw invalid(`the header "${name}" must be a string, got ${shown(value)}`);
    return { name, value };
  });
}

/** A key that is the same for equal values in every process. */
export function digestKey(value: unknown): string {
  return createHash("sha256").update(stringify(value, true)).digest("hex").slice(0, 32);
}

function computed(option: unknown, input: unknown): unknown {
  return typeof option === "function" ? (option as (input: unknown) => unknown)(input) : option;
}

export function keyText(name: string, key: unknown): string {
  if (typeof key === "string" || typeof key === "bigint" || Number.isFinite(key)) return String(key);
  if (key === undefined || key === null) return "";
  throw invalid(`${name} must be a string or a number, got ${shown(key)}`);
}

function addDedup(head: wire.TaskHeadInit, input: unknown, options: TaskOptions<never>): void {
  const [name, other] = DEDUP_NAMES.filter((one) => options[one] || options[one] === 0);
  if (other) throw invalid(`${name} and ${other} exclude each other; give only one of them`);
  if (options.debounceMax && name !== "debounce") throw invalid("debounceMax needs debounce");
  if (options.cancelRunning && name !== "latest") throw invalid("cancelRunning needs latest");
  if (name === "debounce" && !head.delayMs) throw invalid("debounce needs delay, the quiet period after which the task starts");
  if (!name) return;
  const key = computed(options[name], input);
  head.dedupKey = key === true ? digestKey([head.type, input]) : key === false ? "" : keyText(name, key);
  if (!head.dedupKey) return;
  head.dedup = options.cancelRunning ? wire.Dedup.LatestCancel : DEDUP[name];
  head.debounceMaxMs = milliseconds("debounceMax", options.debounceMax);
}

/** The definition's defaults, overridden by the options that are not undefined. Headers are merged. */
export function withDefaults<Options extends TaskOptions<never>>(definition: AnyDefinition, options: Options): Options {
  const merged: Record<string, unknown> = { ...definition.options };
  for (const name in options) if (options[name] !== undefined) merged[name] = options[name];
  if (definition.options.headers) merged.headers = { ...definition.options.headers, ...options.headers };
  return merged as Options;
}

/** The head of a task, without anything inherited. */
export function taskHead(definition: AnyDefinition, input: unknown, given: TaskOptions<never>): wire.TaskHeadInit {
  const options = withDefaults(definition, given);
  const { queue, group, afterGroup, hot, sticky, trace, failFast, fingerprint, after, parent, atMostOnce } = options;
  const head: wire.TaskHeadInit = {
    type: definition.name, queue, group, afterGroup, hot, sticky, trace, failFast, fingerprint,
    priority: integer("priority", options.priority ?? 4, 0, 31),
    key: keyText("key", computed(options.key, input)),
    orderKey: keyText("orderKey", computed(options.orderKey, input)),
    flowKey: keyText("flowKey", computed(options.flowKey, input)),
    cost: integer("cost", computed(options.cost, input) ?? 0, 0, UINT_MAX),
    delayMs: milliseconds("delay", options.delay),
    expiresMs: milliseconds("expires", options.expires),
    executionMs: milliseconds("attemptTimeout", options.attemptTimeout),
    heartbeatMs: milliseconds("heartbeat", options.heartbeat),
    closeMs: milliseconds("totalTimeout", options.totalTimeout),
    retentionMs: milliseconds("retention", options.retention ?? 600_000),
    maxAttempts: integer("maxAttempts", options.maxAttempts ?? 0, 0, 65535),
    redelivery: atMostOnce ? wire.Redelivery.Never : definition.options.atMostOnce ? wire.Redelivery.Safe : wire.Redelivery.Default,
    requirements: predicate(options.require),
    after: after === undefined ? undefined : [after].flat().map(taskId),
    onFailure: options.afterFailure ? wire.OnFailure.Run : wire.OnFailure.Cancel,
    groupSize: BigInt(integer("groupSize", options.groupSize ?? 0, 0, Number.MAX_SAFE_INTEGER)),
    parent: parent === undefined ? undefined : taskId(parent),
    headers: options.headers && headerList(options.headers),
  };
  if (options.groupSize && !afterGroup) throw invalid("groupSize needs afterGroup");
  if (head.key) head.keyWindowMs = milliseconds("keyWindow", options.keyWindow);
  else if (options.keyWindow && typeof options.key !== "function") throw invalid("keyWindow needs key");
  addDedup(head, input, options);
  return head;
}

/** The name of an option in this head that a broker before 0.3.0 would ignore, or the empty string. */
export function flowOptionIn(head: wire.TaskHeadInit): string {
  if (head.dedup) return DEDUP_NAMES.find((name) => DEDUP[name] === head.dedup) ?? "latest";
  return head.flowKey ? "flowKey" : head.cost ? "cost" : "";
}

export function tooOld(what: string, version = "0.3.0"): HillockError {
  return errorOf(wire.ErrorCode.Unsupported, `this broker is too old for ${what}; upgrade it to version ${version} or later`);
}
