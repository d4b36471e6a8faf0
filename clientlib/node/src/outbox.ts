// Submits a task in the application's PostgreSQL transaction, and follows its row in the outbox until the relay has sent it.

import { BlobRef } from "./blobs.js";
import { currentParent, inherit, type Hooks } from "./context.js";
import type { TaskClient } from "./core.js";
import { definitionOf, encodeInput, type AnyDefinition, type Target } from "./definition.js";
import { errorOf, invalid } from "./errors.js";
import type { WaitOptions } from "./link.js";
import { checkOptions, TASK_OPTIONS, taskHead, timeoutOf, WAIT_OPTIONS, withDefaults, type TaskOptions } from "./options.js";
import { safeLogger } from "./settings.js";
import type { Task } from "./task.js";
import { onAbort, performance, sleep, startTimer } from "./timing.js";
import { encoded, headersOf } from "./values.js";
import * as wire from "./wire/index.js";

const { Dedup, ErrorCode, Redelivery } = wire;

/** A `Pool` or a `Client` of node-postgres, a `DataSource` or `EntityManager` of TypeORM, or any object with the same `query`. */
export interface Database {
  query(text: string, values: unknown[]): Promise<{ rows: unknown[] }>;
  /** For a wrapper: true if it holds a pool, which `submitIn` refuses, and false if it holds a transaction, which saves a query. */
  readonly isPool?: boolean;
}

/** The result of `pool.connect()`, or an object whose queries all run in one transaction. */
export interface DatabaseClient extends Database {
  /** A `Pool` has this property, and is not accepted. */
  readonly totalCount?: never;
}

export interface OutboxOptions {
  /** The PostgreSQL schema of the outbox. Default: `hillock`. */
  schema?: string;
}

/** The options that an outbox cannot store. */
type DirectOnly = "after" | "afterFailure" | "group" | "afterGroup" | "groupSize" | "parent" | "failFast";

export interface SubmitInOptions<Input = unknown> extends Omit<TaskOptions<Input>, DirectOnly>, OutboxOptions {
  /** The hooks that you give your `Client`. The task carries the trace of their `traceContext`. */
  hooks?: Hooks;
}

/** A row in the outbox. It holds no connection, and {@link outboxTask} returns it again in any process. */
export interface OutboxTask<Output = unknown, Yield = unknown> {
  /** The row's UUID. The task gets its own id when the relay sends it. */
  readonly id: string;
  readonly type: string;
  /**
   * Polls the database until the relay has sent the row, and returns the task. The client must be in the relay's namespace.
   * By default there is no timeout. Besides the errors of your driver, it rejects with these codes:
   *
   * - `WRONG_STATE`: the transaction is still open, or the row is held for an operator because it may have been sent already.
   * - `NOT_FOUND`: there is no such row, because it was rolled back or pruned. After `outboxTask`, it may also be uncommitted.
   * - `PERMANENT`: the broker has refused the row.
   */
  task(client: Pick<TaskClient, "task">, pool: Database, options?: WaitOptions): Promise<Task<Output, Yield>>;
  /** Waits as `task` does, and then for the task's result. The timeout covers both waits. */
  result(client: Pick<TaskClient, "task">, pool: Database, options?: WaitOptions): Promise<Output>;
}

const SUBMIT_IN_OPTIONS = [...TASK_OPTIONS, "schema", "hooks"];
const [POLL_FIRST_MS, POLL_MAX_MS] = [10, 500];

/** The fields of a head that `hillock.submit` takes as they are, under their names in snake case. */
const PLAIN_FIELDS = new Set([
  // begin generated: task options (tools/generate.py)
  "queue", "key", "keyWindowMs", "orderKey", "flowKey", "cost", "debounceMaxMs", "delayMs", "expiresMs", "executionMs", "closeMs",
  "heartbeatMs", "maxAttempts", "retentionMs", "requirements", "hot", "sticky", "trace", "correlation",
  // end generated
]);
const DEDUP_OPTIONS = new Map<number, string>([
  [Dedup.Unique, "unique"], [Dedup.Debounce, "debounce"], [Dedup.Latest, "latest"], [Dedup.LatestCancel, "latest"],
]);

/** The options of `hillock.submit` for this head. Any field that has no counterpart there is refused. */
function sqlOptions({ type, priority, fingerprint, headers, redelivery, dedup, dedupKey, ...rest }: wire.TaskHead): string {
  const options: Record<string, unknown> = { priority };
  for (const [field, value] of Object.entries(rest)) {
    if (Array.isArray(value) || value instanceof Uint8Array ? value.length === 0 : !value) continue;
    if (!PLAIN_FIELDS.has(field)) {
      throw invalid(`${type}: an outbox does not support the option "${field === "onFailure" ? "afterFailure" : field}"`);
    }
    options[field.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)] = value;
  }
  if (fingerprint) options.fingerprint = String(fingerprint);
  if (headers.length > 0) options.headers = headersOf({ headers });
  if (redelivery) options[redelivery === Redelivery.Never ? "never_again" : "again"] = true;
  if (dedup) options[DEDUP_OPTIONS.get(dedup)!] = dedupKey;
  if (dedup === Dedup.LatestCancel) options.cancel_running = true;
  const texts = [type, ...Object.values(options), ...headers.flatMap(({ name, value }) => [name, value])];
  if (texts.some((text) => typeof text === "string" && text.includes("\0"))) {
    throw invalid(`${type}: PostgreSQL cannot store an option or header that contains a NUL character`);
  }
  return JSON.stringify(options);
}

function headOf(definition: AnyDefinition, input: unknown, options: TaskOptions<never>, hooks: Hooks): wire.TaskHead {
  const fields = taskHead(definition, input, options);
  inherit(fields, withDefaults(definition, options), hooks, true, currentParent());
  // The relay cannot name a parent, because it does not hold that task.
  const bytes = encoded(definition.name, wire.TaskHead, { ...fields, inheritedParent: undefined, parentProof: undefined });
  return wire.decode(wire.TaskHead, bytes); // exactly what a broker would get
}

function quotedSchema(schema: unknown = "hillock"): string {
  if (typeof schema === "string" && /^[ -#%-[\]-\uffff]+$/.test(schema) && Buffer.byteLength(schema) <= 63) {
    return `"${schema.replaceAll('"', '""')}"`;
  }
  throw invalid(`invalid schema "${String(schema)}": a name has 1 to 63 bytes, and no "$", backslash or control character`);
}

function checkDatabase(what: string, database: Database): void {
  if (typeof database?.query === "function") return;
  throw invalid(`${what} must come from node-postgres, or have the same query method; the guide to the outbox has a wrapper for ` +
    "knex, Drizzle and Prisma");
}

/** All statements here return one row, and only text, so that the application's type parsers cannot change an id. */
async function queryRow<Row>(database: Database, text: string, values: unknown[]): Promise<Row> {
  const result = await database.query(text, values);
  const row = (result?.rows ?? (Array.isArray(result) ? (result as unknown[]) : []))[0]; // TypeORM returns the rows themselves
  if (!row) throw invalid("the query method of the database must return an object with rows, as that of node-postgres does");
  return row as Row;
}

/** A `DataSource`, a `QueryRunner` or an `EntityManager`. The first two have one of the last. */
interface TypeOrmObject {
  "@instanceof"?: unknown;
  manager?: TypeOrmObject;
  queryRunner?: { isTransactionActive: boolean };
}

/** Refuses a `Pool`, and a wrapper that says it holds one. Returns true if `db` is known to run inside a transaction. */
function checkTransaction(db: DatabaseClient & TypeOrmObject): boolean {
  if (db.totalCount !== undefined) {
    throw invalid("submitIn: a Pool would run outside your transaction; pass the client from pool.connect() on which you ran BEGIN");
  }

  if (db.isPool === true) {
    throw invalid("submitIn: the first argument is not in a transaction, so a rollback would not discard the task; " +
      "pass the object that your library gives you for the transaction");
  }

  const hasManager = "@instanceof" in db || db.manager?.queryRunner === (db as object); // a user's wrapper may have such a field too
  const manager = (hasManager && db.manager) || db;
  const isTypeOrm = manager["@instanceof"] === Symbol.for("EntityManager");
  return isTypeOrm ? manager.queryRunner?.isTransactionActive === true : db.isPool === false;
}

interface Written {
  id: string;
  transaction: string;
  /** The transaction's id before this statement. It has none until its first write. */
  earlier: string | null;
}

const IN_FAILED_TRANSACTION = "25P02";

/** The caller must learn of an aborted transaction, because its COMMIT would roll back without an error. */
async function isAborted(db: Database): Promise<boolean> {
  try {
    await db.query("SELECT 1", []);
    return false;
  } catch (error) {
    const { code, cause, message } = Object(error) as { code?: unknown; cause?: { code?: unknown }; message?: unknown };
    return [code, cause?.code, message].some((text) => String(text).includes(IN_FAILED_TRANSACTION)); // libraries wrap the error
  }
}

let hasWarned = false;

/** A wrapper around a pool is a mistake, but looks the same as one around a connection in autocommit. So this only warns, once. */
async function warnIfEnded(db: Database, transaction: string): Promise<void> {
  try {
    const { id } = await queryRow<{ id: string | null }>(db, "SELECT pg_current_xact_id_if_assigned()::text AS id", []);
    if (id === transaction || hasWarned) return;
  } catch (error) {
    // The row may be committed already, and a caller that got the error would submit it again.
    if (await isAborted(db)) throw error;
    return;
  }

  hasWarned = true;
  safeLogger(undefined).warn("submitIn: the first argument is not in a transaction, so a rollback would not discard the task; " +
    "unless you intend that, wrap the object that your library gives you for the transaction, and await submitIn before it ends");
}

interface Status {
  state: string | null;
  task: string | null;
  error: string | null;
  /** The submitting transaction is open, or the one that asks has written something. */
  open: string | null;
  /** When the transaction that asks began, if it keeps its first snapshot. */
  frozen: string | null;
}

class OutboxHandle<Output, Yield> implements OutboxTask<Output, Yield> {
  readonly type: string;
  readonly #definition: AnyDefinition;
  readonly #schema: string;
  readonly #transaction: string | null;

  constructor(readonly id: string, definition: AnyDefinition, schema: string, transaction: string | null) {
    this.type = definition.name;
    this.#definition = definition;
    this.#schema = schema;
    this.#transaction = transaction;
  }

  async task(client: Pick<TaskClient, "task">, pool: Database, options: WaitOptions = {}): Promise<Task<Output, Yield>> {
    if (typeof client?.task !== "function") throw invalid("the first argument must be a Client of Hillock, and the second the database");
    checkDatabase("the pool", pool);
    checkOptions(this.type, options, WAIT_OPTIONS);
    const { signal } = options;
    if (signal && typeof signal.throwIfAborted !== "function") throw invalid("signal must be an AbortSignal");
    signal?.throwIfAborted();
    const stop = new AbortController();
    const cancelTimer = startTimer(timeoutOf(options.timeout, Infinity), () => {
      stop.abort(errorOf(ErrorCode.Timeout, `timed out waiting for the relay to send the outbox row ${this.id}`));
    });
    const removeListener = signal && onAbort(signal, () => stop.abort(signal.reason));
    try {
      const stopped = new Promise<undefined>((resolve) => onAbort(stop.signal, () => resolve(undefined))); // also during a slow query
      const id = await Promise.race([this.#poll(pool, stop.signal), stopped]);
      stop.signal.throwIfAborted();
      return client.task(id!, this.#definition) as Task<Output, Yield>;
    } finally {
      cancelTimer();
      removeListener?.();
    }
  }

  async result(client: Pick<TaskClient, "task">, pool: Database, options: WaitOptions = {}): Promise<Output> {
    const start = performance.now();
    const task = await this.task(client, pool, options);
    return task.result({ ...options, timeout: Math.max(timeoutOf(options.timeout, Infinity) - (performance.now() - start), 0) });
  }

  /** The statement's own snapshot says whether the transaction is open, so a commit during the query cannot look like a rollback. */
  async #poll(pool: Database, signal: AbortSignal): Promise<string> {
    const text = `SELECT s.state, s.task::text AS task, s.error,
      (pg_current_xact_id_if_assigned() IS NOT NULL OR NOT pg_visible_in_snapshot($2::text::xid8, pg_current_snapshot()))::text AS open,
      CASE WHEN current_setting('transaction_isolation') NOT LIKE 'read %' THEN now()::text END AS frozen
      FROM (SELECT) AS one LEFT JOIN ${this.#schema}.status($1::text::uuid) AS s ON true`;
    const row = `the outbox row ${this.id}`;
    let before: string | null = null;
    for (let pause = POLL_FIRST_MS; ; pause = Math.min(2 * pause, POLL_MAX_MS)) {
      const { state, task, error, open, frozen } = await queryRow<Status>(pool, text, [this.id, this.#transaction]);
      if (state === "sent") return task!;
      if (state === "failed") throw errorOf(ErrorCode.Permanent, `the broker has refused ${row}: ${error}; see hillock outbox retry`);
      if (state === "held") throw errorOf(ErrorCode.WrongState, `${row} is held for an operator: ${error}`);
      if (open === "true") throw errorOf(ErrorCode.WrongState, `cannot wait for ${row} while the transaction is open; commit first`);
      if (state === null) {
        const reasons = this.#transaction ? "was rolled back" : "is not committed yet, was rolled back";
        throw errorOf(ErrorCode.NotFound, `${row} is not in the schema ${this.#schema}: it ${reasons}, or was sent and then pruned`);
      }
      if (state !== "waiting") throw errorOf(ErrorCode.Unsupported, `${row} has the unknown state "${state}"; upgrade this library`);
      if (frozen && frozen === before) {
        throw errorOf(ErrorCode.WrongState, `this transaction keeps its snapshot, and would never see ${row} being sent; pass the pool`);
      }
      before = frozen;
      await sleep(pause, signal);
    }
  }
}

/**
 * Writes a task to the outbox, on your PostgreSQL connection. The task exists exactly if your transaction commits,
 * and `hillock outbox run` then sends it to the broker. This needs no `Client`, works while the broker is down, and never commits.
 *
 * ```ts
 * await db.query("BEGIN");
 * await db.query("INSERT INTO orders VALUES ($1)", [order]);
 * await submitIn(db, confirm, { order });
 * await db.query("COMMIT");
 * ```
 *
 * Without `BEGIN`, the row is committed at once, and TypeORM or a wrapper causes one warning. A `Pool` or `isPool: true` is refused.
 * The errors of your driver are passed on unchanged, and abort the transaction like those of any other statement.
 */
export async function submitIn<Input, Output, Yield>(
  db: DatabaseClient, target: Target<Input, Output, Yield>, input: NoInfer<Input>, given: SubmitInOptions<NoInfer<Input>> = {},
): Promise<OutboxTask<Output, Yield>> {
  checkDatabase("submitIn: the first argument", db);
  const isInTransaction = checkTransaction(db);
  const definition = definitionOf(target);
  checkOptions(definition.name, given, SUBMIT_IN_OPTIONS);
  if (input instanceof BlobRef) throw invalid(`${definition.name}: an outbox cannot keep a blob alive; pass the content itself`);
  const { schema: name, hooks = {}, ...options } = given;
  const [schema, stored] = [quotedSchema(name), sqlOptions(headOf(definition, input, options, hooks))];
  // Without an asynchronous schema the statement is queued at once, so rows keep the order of the calls.
  const content = encodeInput(definition, input, true);
  const payload = Buffer.from(content instanceof Promise ? await content : content);

  const text = `SELECT ${schema}.submit($1::text, $2::bytea, $3::text::jsonb)::text AS id, pg_current_xact_id()::text AS transaction,
    earlier FROM (SELECT pg_current_xact_id_if_assigned()::text AS earlier OFFSET 0) AS evaluated_first`;
  const { id, transaction, earlier } = await queryRow<Written>(db, text, [definition.name, payload, stored]);

  const isPgClient = "connectionParameters" in db; // one connection, on which the caller decides whether to run BEGIN
  const mayBePool = earlier === null && !isPgClient && !isInTransaction;
  if (mayBePool && !hasWarned) await warnIfEnded(db, transaction);
  return new OutboxHandle(id, definition, schema, transaction);
}

/** Returns the handle of an outbox row from its UUID, without asking the database. The definition gives it its types and schemas. */
export function outboxTask<Output = unknown, Yield = unknown>(
  id: string, target: Target<never, Output, Yield>, options: OutboxOptions = {},
): OutboxTask<Output, Yield> {
  checkOptions("outboxTask", options, ["schema"]);
  if (typeof id !== "string" || !/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(id)) throw invalid(`"${String(id)}" is not a UUID`);
  return new OutboxHandle(id, definitionOf(target), quotedSchema(options.schema), null);
}
