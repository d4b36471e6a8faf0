// Inspects, searches, retries, moves, reruns and erases tasks.
import { BlobRef, type Blobs } from "./blobs.js";
import { because, DETAILS, errorOf, invalid, type HillockError } from "./errors.js";
import type { Link, WaitOptions } from "./link.js";
import { checkOptions, taskId, type TaskIdLike } from "./options.js";
import { only, request, type RequestFields } from "./requests.js";
import { choice, codeName, codeOf, count, dateOf, headersOf, idOf, timeOf } from "./values.js";
import * as wire from "./wire/index.js";

const { ErrorCode, PayloadKind } = wire;
// The position of a word is its number in the protocol.
const STATES = ["unknown", "scheduled", "ready", "leased", "started", "done", "failed", "cancelled", "expired", "lost", "dead"] as const;
const REASONS = [
  "unknown", "settled", "leased", "paused", "delayed", "order", "unreadable", "no_entry", "requirement", "no_credit", "away", "in_line",
  "expires", "after", "group", "share", "denied", "concurrency", "rate", "worker_pause", "key_concurrency", "key_rate", "key_pause",
  "key_turn", "step", "withheld",
] as const;
const PAGE = 1000;

/** One failed attempt of a task. */
export interface FailedAttempt {
  /** The number of the delivery, from 1. */
  attempt: number;
  at: Date | undefined;
  worker: string;
  /** The error code, such as "INTERNAL". */
  code: string | undefined;
  message: string;
  /** The class of the exception and its stack trace, if the worker has sent them and you asked for the task's data. */
  stack: string | undefined;
}

/** A task as the broker knows it. Text that the broker does not know is empty. */
export interface TaskRecord {
  id: string;
  state: (typeof STATES)[number];
  type: string;
  queue: string;
  priority: number;
  /** Its idempotency key. */
  key: string;
  /** Its flow key and headers. They are undefined in the results of a search. */
  flowKey: string | undefined;
  headers: Record<string, string> | undefined;
  parent: string | undefined;
  /** The principal that submitted it. */
  principal: string;
  /** The worker of its latest attempt. */
  worker: string;
  submittedAt: Date | undefined;
  /** When its latest attempt started. */
  startedAt: Date | undefined;
  endedAt: Date | undefined;
  /** How often it was delivered. */
  deliveries: number;
  /** Its failed attempts, as far as they are kept. A search leaves them out. */
  failures: FailedAttempt[];
  /** How it failed. */
  error: { code: string; message: string } | undefined;
  /** The `reason` and the `subject` of that error, as in `HillockError`. */
  errorReason?: string;
  errorSubject?: string;
  /** Its encoded input and result, if you asked for its data and the broker still has them. */
  payload: Uint8Array | BlobRef | undefined;
  result: Uint8Array | BlobRef | undefined;
  /** The size of its payload, for a blob that of the content. Absent if it is not known. */
  payloadBytes?: number;
  /** True if `payload` or `result` has only the start of the data. */
  truncated: boolean;
  /** The task that took its place. */
  replacedBy: string | undefined;
  erased: boolean;
  /** True if this record comes from the history. */
  archived: boolean;
  /** True if it has steps or messages. Absent if the broker is older than 0.6.0, and does not report it. */
  hasSteps?: boolean;
  /** The number of its messages that no step has received. Absent if `hasSteps` is. */
  unreadCount?: number;
  /** Present if it has not succeeded, and its last steps are marked as compensation. */
  compensation?: "done" | "failed" | "unfinished";
  /** Present if a redrive of its queue leaves it alone: why, as the `reason` of an error. */
  holdReason?: string;
}

const COMPENSATIONS: Record<number, NonNullable<TaskRecord["compensation"]>> = {
  [wire.Compensation.Unfinished]: "unfinished", [wire.Compensation.Done]: "done", [wire.Compensation.Failed]: "failed",
};

/** One reason why a task is where it is. */
export interface Reason {
  /** As in `hillock task why -o json`. "no_entry" means that no worker serves the queue, and "no_credit" that a worker is busy. */
  kind: (typeof REASONS)[number];
  /** For a limit, a sentence with its numbers. */
  text: string;
  /** For a limit, the flow key. For a requirement, the worker's parameter. */
  value: string;
  /** The requirement that is not met. */
  predicate: string;
  worker: string;
  /** The task that it waits for, or that has replaced it. */
  task: string | undefined;
  /** When the delay, rate limit or pause ends. */
  at: Date | undefined;
}

/** Selects tasks. A task must match all filters that you give. */
export interface TaskFilter {
  queue?: string;
  /** A trailing `*` matches a prefix. */
  type?: string;
  state?: Exclude<TaskRecord["state"], "unknown">;
  /** The idempotency key. */
  key?: string;
  flowKey?: string;
  /** One header, as "NAME=VALUE". */
  header?: string;
  worker?: string;
  group?: string;
  /** The error code that it ended with, such as "TIMEOUT". */
  code?: string;
  /** A part of its error message. */
  error?: string;
  /** It was submitted at or after `since`, and before `until`. */
  since?: Date;
  until?: Date;
  /** The most tasks to return. Default: 100. */
  limit?: number;
  /** The `cursor` of an earlier result, to continue that search. */
  cursor?: string;
  /** Leave out the namespaces that are paused or belong to another cell. Default: a search that covers one fails with `UNAVAILABLE`. */
  partial?: boolean;
}

/** One page of a search. */
export interface SearchResult {
  /** Newest first. */
  tasks: TaskRecord[];
  /** Pass it with the same filters to get older tasks. It is undefined if there are no more. */
  cursor: string | undefined;
  /** How far back the history reaches. Tasks that ended earlier may be missing. */
  historyFrom: Date | undefined;
  /** Only present if a `partial` search has left namespaces out: their names. A long list ends with "...". */
  unreached?: string[];
}

/** The outcome of a change for each task, by its id. */
export interface Changes {
  /** The id that each changed task has now. Only a moved task has a new one. */
  done: Map<string, string>;
  refused: Map<string, HillockError>;
}

/** The effect of `retryWithDependents`. */
export interface Retried {
  /** The tasks that will run again. */
  count: number;
  /** Why dependents stay cancelled, by id, for up to 1,000 of them. */
  left: Map<string, HillockError>;
}

const FILTERS = [
  "queue", "type", "state", "key", "flowKey", "header", "worker", "group", "code", "error", "since", "until", "limit", "cursor", "partial",
];

function causeOf({ errorReason: reason, errorSubject: subject }: wire.TaskInfo): { reason?: string; subject?: string } {
  return { ...(reason ? { reason } : {}), ...(subject ? { subject } : {}) };
}

/** An older broker tells the size of a blob only with the blob's name. A task without a type has lost its record. */
function payloadBytesOf(info: wire.TaskInfo): number | undefined {
  if (info.payloadKind !== PayloadKind.Blob) return info.type && !info.erased ? info.size : undefined;
  return info.payload.length ? BlobRef.fromBytes(info.payload).size : Number(info.blobSize) || undefined;
}

function recordOf(link: Link, info: wire.TaskInfo, withData = false): TaskRecord {
  const head = info.head.length ? wire.decode(wire.TaskHead, info.head) : undefined;
  const state = STATES[info.state] ?? "unknown", code = codeName(info.code), readable = withData && !info.erased;
  const data = (kind: number, bytes: Uint8Array) => (kind === PayloadKind.Blob && bytes.length ? BlobRef.fromBytes(bytes) : bytes);
  const payload = readable && (info.payload.length || (info.type && !info.size)) ? data(info.payloadKind, info.payload) : undefined;
  const result = readable && state === "done" && !info.gone ? data(info.resultKind, info.result) : undefined;
  const isCut = (part: unknown, size: number): boolean => part instanceof Uint8Array && part.length < size;
  const payloadBytes = payloadBytesOf(info);
  return {
    id: String(info.task), state, type: info.type, queue: info.queue, priority: info.priority, key: info.key, flowKey: head?.flowKey,
    headers: head && headersOf(head), parent: idOf(info.parent), principal: info.principal, worker: info.worker,
    submittedAt: dateOf(info.submittedMs), startedAt: dateOf(info.startedMs), endedAt: dateOf(info.settledMs), deliveries: info.acquired,
    failures: info.attempts.map(({ attempt, timeMs, worker, code, text }) => {
      const [message = "", ...details] = text.split(DETAILS);
      return { attempt, at: dateOf(timeMs), worker, code: codeName(code), message, stack: details.join(DETAILS) || undefined };
    }),
    error: code === undefined ? undefined : { code, message: info.reason.split(DETAILS, 1)[0]! },
    ...(info.errorReason ? { errorReason: info.errorReason } : {}),
    ...(info.errorSubject ? { errorSubject: info.errorSubject } : {}),
    payload, result, truncated: isCut(payload, info.size) || isCut(result, info.resultSize),
    replacedBy: idOf(info.replacedBy), erased: info.erased, archived: info.archived,
    ...(link.hasFacts ? { hasSteps: info.hasSteps, unreadCount: info.unread } : {}),
    ...(COMPENSATIONS[info.compensation] ? { compensation: COMPENSATIONS[info.compensation] } : {}),
    ...(info.holdReason ? { holdReason: info.holdReason } : {}),
    ...(payloadBytes === undefined ? {} : { payloadBytes }),
  };
}

/** Looks at tasks and repairs them, as `client.tasks`. You can name a task by its id or by its handle. */
export class TaskAdmin {
  readonly #link: Link;
  readonly #blobs: Blobs;

  /** @internal */
  constructor(link: Link, blobs: Blobs) {
    this.#link = link;
    this.#blobs = blobs;
  }

  /** Returns a task with its failed attempts. With `data`, it has up to 64 KiB each of its payload and result. Fails with `NOT_FOUND`. */
  async show(task: TaskIdLike, { data = false, ...options }: WaitOptions & { data?: boolean } = {}): Promise<TaskRecord> {
    const reply = await request(this.#link, data ? "TaskPeek" : "TaskShow", { tasks: [task] }, options);
    return recordOf(this.#link, only(reply.tasks), data);
  }

  /** Returns what keeps a task from starting, such as a limit or a missing worker, or else where it is. */
  async why(task: TaskIdLike, options: WaitOptions = {}): Promise<Reason[]> {
    const { specs } = await request(this.#link, "TaskWhy", { tasks: [task] }, options);
    return specs.map(({ kind, text, value, predicate, worker, task, atMs }) => (
      { kind: REASONS[kind] ?? "unknown", text, value, predicate, worker, task: idOf(task), at: dateOf(atMs) }));
  }

  /** Finds unfinished tasks and those in the history, newest first. */
  async search(filter: TaskFilter = {}, options: WaitOptions = {}): Promise<SearchResult> {
    checkOptions("search", filter, FILTERS);
    const { queue, state, code, error, since, until, limit = 100, cursor, ...same } = filter;
    const fields = {
      ...same, name: queue, state: state === undefined ? 0 : 1 + choice("state", state, STATES.slice(1)), code: codeOf(code), text: error,
      fromMs: timeOf("since", since), toMs: timeOf("until", until), newestFirst: true,
    };
    const tasks: TaskRecord[] = [];
    let left: { unreached: string[] } | undefined;
    count("limit", limit, 1);
    for (let next = cursor === undefined ? 0n : taskId(cursor); ; ) {
      const page = await request(this.#link, "TaskFind", { ...fields, cursor: next, limit: Math.min(limit - tasks.length, PAGE) }, options);
      for (const info of page.tasks) tasks.push(recordOf(this.#link, info));
      if (page.next && page.next === next) throw errorOf(ErrorCode.Malformed, "the broker repeats a page of the search");
      next = page.next;
      if (page.text) left = { unreached: page.text.split(", ") };
      if (!next || tasks.length >= limit) return { tasks, cursor: idOf(next), historyFrom: dateOf(page.historyFromMs), ...left };
    }
  }

  /** Yields all tasks that `search` finds, newest first, and fetches them page by page. `limit` has no default here. */
  async *list(filter: Omit<TaskFilter, "cursor"> = {}, options: WaitOptions = {}): AsyncGenerator<TaskRecord, void, undefined> {
    let left = filter.limit === undefined ? Infinity : count("limit", filter.limit, 1);
    for (let from: Pick<TaskFilter, "cursor"> = {}; left > 0; ) {
      const { tasks, cursor } = await this.search({ ...filter, ...from, limit: Math.min(left, PAGE) }, options);
      yield* tasks;
      if (cursor === undefined) return;
      left -= tasks.length;
      from = { cursor };
    }
  }

  /**
   * Makes a failed, cancelled, lost, dead or delayed task ready, with its id. Fails with `WRONG_STATE` in any other state. Without
   * `force`, it is refused if the task could go forward past a compensation, or if its parent has compensated.
   */
  async retry(task: TaskIdLike, { force = false, ...options }: WaitOptions & { force?: boolean } = {}): Promise<void> {
    await request(this.#link, "TaskRetry", { tasks: [task], force }, options);
  }

  /**
   * Retries a task unless it is open or done, and resumes the tasks that were cancelled because of it. They wait for their earlier tasks
   * again. It needs a broker of version 0.7.0, and store format 7.
   */
  async retryWithDependents(task: TaskIdLike, { force = false, ...options }: WaitOptions & { force?: boolean } = {}): Promise<Retried> {
    const reply = await request(this.#link, "TaskRetryDependents", { tasks: [task], force }, options);
    const left = new Map(reply.tasks.map((row) => [String(row.task), because(errorOf(row.code, row.reason), causeOf(row))]));
    return { count: Number(reply.count), left };
  }

  /** Submits a task that has ended again, and returns the new id. `payload` is a corrected, encoded input. */
  rerun(task: TaskIdLike, options?: WaitOptions & { payload?: Uint8Array | BlobRef }): Promise<string>;
  /** Without `force`, it is refused if one of the task's steps or children may have had its effect, or if its parent has compensated. */
  rerun(task: TaskIdLike, options: WaitOptions & { payload?: Uint8Array | BlobRef; force?: boolean }): Promise<string>;
  async rerun(
    task: TaskIdLike, { payload, force = false, ...options }: WaitOptions & { payload?: Uint8Array | BlobRef; force?: boolean } = {},
  ): Promise<string> {
    let corrected: RequestFields<"TaskRerun"> = {};
    if (payload !== undefined) {
      if (!(payload instanceof Uint8Array || payload instanceof BlobRef)) throw invalid("payload must be a Uint8Array or a BlobRef");
      const { kind, bytes } = await this.#blobs.pack(payload, options);
      corrected = kind === PayloadKind.Blob
        ? { hasPayload: true, spec: { digest: bytes.subarray(0, 32), size: BigInt(BlobRef.fromBytes(bytes).size) } }
        : { hasPayload: true, payload: bytes };
    }
    const row = only((await request(this.#link, "TaskRerun", { ...corrected, tasks: [task], force }, options)).tasks);
    if (row.code) throw because(errorOf(row.code, row.reason), causeOf(row));
    return String(row.replacedBy || row.task);
  }

  /** Makes a task ready that is delayed, or that waits for its next attempt or for that of a step. */
  async runNow(task: TaskIdLike, options: WaitOptions = {}): Promise<void> {
    await request(this.#link, "TaskRetry", { tasks: [task], state: wire.TaskState.Scheduled, force: true }, options);
  }

  /** Moves waiting tasks or dead letters to another queue. Each gets a new id. */
  move(tasks: readonly TaskIdLike[], queue: string, options: WaitOptions = {}): Promise<Changes> {
    return this.#change("TaskMove", tasks, queue, options);
  }

  /** Removes dead letters. */
  dropDead(tasks: readonly TaskIdLike[], options: WaitOptions = {}): Promise<Changes> {
    return this.#change("DlqRemove", tasks, undefined, options);
  }

  /** Erases the data of tasks, so that no API returns it. You cannot undo this. */
  erase(tasks: readonly TaskIdLike[], options: WaitOptions = {}): Promise<Changes> {
    return this.#change("TaskErase", tasks, undefined, options);
  }

  /** The broker handles the first tasks of a request, and answers with a row for each of those. */
  async #change(
    verb: "TaskMove" | "DlqRemove" | "TaskErase", tasks: readonly TaskIdLike[], target: string | undefined, options: WaitOptions,
  ): Promise<Changes> {
    const ids = [...new Set(tasks.map(taskId))], changes: Changes = { done: new Map(), refused: new Map() };
    for (let at = 0; at < ids.length; ) {
      const { tasks: rows } = await request(this.#link, verb, { tasks: ids.slice(at, at + PAGE), target }, options);
      only(rows);
      for (const row of rows) {
        const { task, code, reason, replacedBy } = row;
        if (code) changes.refused.set(String(task), because(errorOf(code, reason), causeOf(row)));
        else changes.done.set(String(task), String(replacedBy || task));
      }
      at += rows.length;
    }
    return changes;
  }
}
