// submitIn with node-postgres. scenarios_outbox_drivers.py provides PostgreSQL, the broker and the relay.
import assert from "node:assert/strict";
import { after, test, type TestContext } from "node:test";
import { bytes, Client, defineTask, outboxTask, submitIn, text, type ClientOptions, type SubmitInOptions, type Target } from "hillock";
import pg from "pg";

const TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const BIG = 2n ** 64n - 2n;
const wait = { timeout: 120_000 };
const next = defineTask<{ n: bigint }, bigint>("math.next");
const pool = new pg.Pool({ connectionString: process.env.DATABASE });
after(() => pool.end());
pg.types.setTypeParser(pg.types.builtins.UUID, () => "an application's own parser");

function connect(t: TestContext, options: ClientOptions = {}): Client {
  const client = new Client({ namespace: "shop", ...options });
  t.after(() => client.close({ grace: 0 }));
  return client;
}

async function transaction<T>(body: (db: pg.PoolClient) => Promise<T>, end = "COMMIT"): Promise<T> {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    return await body(db);
  } finally {
    await db.query(end);
    db.release();
  }
}

test("a submission needs no broker", () => transaction(async (db) => {
  await db.query("INSERT INTO orders (task) VALUES ($1)", [(await submitIn(db, next, { n: BIG })).id]);
}));

test("another process gets the result from the UUID, but only in the relay's namespace", async (t) => {
  const client = connect(t);
  await client.work(next, ({ n }) => n + 1n);
  const row = outboxTask((await pool.query("SELECT task FROM orders ORDER BY number")).rows[0].task, next);
  const result: bigint = await row.result(client, pool, wait);
  assert.equal(result, BIG + 1n);
  await assert.rejects(row.result(connect(t, { namespace: "other" }), pool, wait), { code: "NOT_FOUND" });
});

test("a pool is refused by the compiler and at run time", async () => {
  // @ts-expect-error
  await assert.rejects(submitIn(pool, next, { n: 1n }), /a Pool would run outside your transaction/);
});

const submitWrapped = (db: pg.PoolClient, type: string, input: string): Promise<unknown> =>
  submitIn({ query: (statement, values) => db.query(statement, values) }, type, input, { schema: 'Idle "é"' });

const written = async (db: pg.Pool | pg.PoolClient, type: string): Promise<string[]> => (await db.query(
  `SELECT encode(payload, 'escape') AS input FROM "Idle ""é""".outbox WHERE type = $1 ORDER BY seq`, [type],
)).rows.map(({ input }) => /first|second|third/.exec(input)![0]);

// The next two tests must precede the warning, after which no call makes a second query.
test("a failure of the second query fails the call only if it has aborted the transaction", async () => {
  const submit = (db: pg.Pool | pg.PoolClient, input: string): Promise<unknown> => {
    let calls = 0;
    const query = (statement: string, values: unknown[]) => db.query(++calls === 2 ? "SELECT 1 / 0" : statement, values);
    return submitIn({ query }, "probed", input, { schema: 'Idle "é"' });
  };

  await submit(pool, "first");
  await transaction((db) => assert.rejects(submit(db, "second"), /division by zero/));
  assert.deepEqual(await written(pool, "probed"), ["first"]);
});

test("a known transaction gets no second query", async (t) => {
  for (const sign of [{ isPool: false }, { "@instanceof": Symbol.for("EntityManager"), queryRunner: { isTransactionActive: true } }]) {
    await transaction(async (db) => {
      const query = t.mock.fn((statement: string, values: unknown[]) => db.query(statement, values));
      await submitIn({ ...sign, query }, next, { n: 1n });
      assert.equal(query.mock.callCount(), 1);
    }, "ROLLBACK");
  }
});

test("a wrapper in autocommit writes its rows, with one warning", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  await transaction(async (db) => {
    for (const input of ["first", "second"]) await submitWrapped(db, "autocommit", input);
  }, "ROLLBACK");
  assert.equal(warn.mock.callCount(), 0);

  const db = await pool.connect();
  t.after(() => db.release());
  for (const input of ["second", "third"]) await submitWrapped(db, "autocommit", input);
  assert.deepEqual(await written(pool, "autocommit"), ["second", "third"]);
  assert.equal(warn.mock.callCount(), 1);
  assert.match(warn.mock.calls[0].arguments.join(), /a rollback would not discard the task/);
});

test("calls on a wrapper that are not awaited keep their order, and follow their transaction", async () => {
  const submit = (db: pg.PoolClient, input: string): Promise<unknown> => submitWrapped(db, "unawaited", input);
  await transaction(async (db) => {
    await Promise.all([submit(db, "first"), db.query("SELECT pg_current_xact_id()"), submit(db, "second")]);
    const [, rows] = await Promise.all([submit(db, "third"), written(db, "unawaited")]);
    assert.deepEqual(rows, ["first", "second", "third"]);
  }, "ROLLBACK");

  for (const [input, end] of Object.entries({ first: "COMMIT AND CHAIN", second: "ROLLBACK AND CHAIN", third: "ROLLBACK TO start" })) {
    await transaction(async (db) => {
      await db.query("SAVEPOINT start");
      await Promise.all([submit(db, input), db.query(end)]);
    });
  }
  assert.deepEqual(await written(pool, "unawaited"), ["first"]);
});

test("a fake query method is called once, with the type, the payload and the options", async () => {
  const calls: unknown[][] = [];
  const fake = { query: async (_: string, values: unknown[]) => ({ rows: [{ id: `row ${calls.push(values)}`, transaction: "1" }] }) };
  assert.equal((await submitIn(fake, next, { n: 1n })).id, "row 1");
  assert.deepEqual(calls.map((values) => [values[0], values.length]), [["math.next", 3]]);
});

test("an open transaction and a rollback are told apart", async (t) => {
  const client = connect(t);
  const row = await transaction(async (db) => {
    const written = await submitIn(db, next, { n: 1n });
    await pool.query("SELECT pg_current_xact_id()"); // a later transaction ends first
    for (const one of [pool, db]) await assert.rejects(written.result(client, one, wait), { code: "WRONG_STATE" });
    await assert.rejects(outboxTask(written.id, next).result(client, db, wait), { code: "WRONG_STATE" });
    await assert.rejects(outboxTask(written.id, next).result(client, pool, wait), { code: "NOT_FOUND", message: /not committed yet/ });
    return written;
  }, "ROLLBACK");
  await assert.rejects(row.result(client, pool, wait), { code: "NOT_FOUND", message: /it was rolled back/ });
});

test("a mistake that only the SQL function finds is the driver's error, and aborts the transaction", () => transaction(async (db) => {
  await assert.rejects(submitIn(db, next, { n: 1n }, { queue: "a b" }), (error) => error instanceof pg.DatabaseError);
  await assert.rejects(db.query("SELECT 1"), { code: "25P02" });
}));

test("a row that the broker refuses gives its reason", async (t) => {
  const row = await transaction((db) => submitIn(db, "shop.verified", 1));
  await assert.rejects(row.result(connect(t), pool, wait), { code: "PERMANENT", message: /has refused the outbox row .*customer/ });
});

test("a wait on a client discards nothing that the client writes meanwhile", async (t) => {
  const [client, db] = [connect(t), await pool.connect()];
  t.after(() => db.release());
  const waiting = (await submitIn(db, "nobody.serves", 1)).task(client, db, wait).catch((error) => assert.equal(error.code, "WRONG_STATE"));
  await Promise.all(["BEGIN", "INSERT INTO orders (task) VALUES ('meanwhile')"].map((statement) => db.query(statement)));
  await waiting;
  await db.query("COMMIT");
  assert.equal((await pool.query("SELECT FROM orders WHERE task = 'meanwhile'")).rowCount, 1);
});

test("a wait times out without a relay, and fails in a snapshot or for a held row", async (t) => {
  const client = connect(t);
  const { id } = await transaction((db) => submitIn(db, next, { n: 1n }, { schema: 'Idle "é"' }));
  const row = outboxTask(id, next, { schema: 'Idle "é"' });
  await assert.rejects(row.result(client, pool, { timeout: 50 }), { code: "TIMEOUT", message: /waiting for the relay/ });
  await transaction(async (db) => {
    await db.query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ");
    await assert.rejects(row.result(client, db, wait), { code: "WRONG_STATE", message: /keeps its snapshot/ });
  });
  await pool.query(`WITH moved AS (DELETE FROM "Idle ""é""".outbox RETURNING *)
    INSERT INTO "Idle ""é""".outbox_failed (seq, lane, created_at, id, state, error, type, options, payload)
    SELECT seq, lane, created_at, id, 'held', 'the reason', type, options, payload FROM moved`);
  await assert.rejects(row.result(client, pool, wait), { code: "WRONG_STATE", message: /held for an operator: the reason/ });
});

test("the timeout of result also covers the wait at the broker", async (t) => {
  const client = connect(t);
  const row = await transaction((db) => submitIn(db, "nobody.serves", 1));
  assert.equal(await (await row.task(client, pool, wait)).state(), "ready");
  await assert.rejects(row.result(client, pool, { timeout: 200 }), { code: "TIMEOUT" });
});

test("a task from a handler inherits the trace and the flow key, and can be large", async (t) => {
  const [client, large] = [connect(t), "0123456789".repeat(300_000)];
  const [outer, inner] = [defineTask<void, unknown>("shop.outer"), defineTask<string, unknown>("shop.inner")];
  await client.work(inner, (input, { trace, flowKey }) => [input === large, trace, flowKey]);
  await client.work(outer, async () => (await transaction((db) => submitIn(db, inner, large))).result(client, pool, wait));
  const task = await client.submit(outer, undefined, { trace: TRACE, flowKey: "ada" });
  assert.deepEqual(await task.result(wait), [true, TRACE, "ada"]);
});

test("tasks are submitted both ways, for the comparison", async (t) => {
  const hooks = { traceContext: () => ({ traceparent: TRACE, tracestate: "a=b" }) };
  const [direct, shop] = [connect(t, { namespace: "default", hooks }), connect(t)];
  const both = async <Input>(task: Target<Input>, input: Input, options: SubmitInOptions<Input> = {}): Promise<void> => {
    await direct.submit(task, input, options);
    await (await transaction((db) => submitIn(db, task, input, { ...options, hooks }))).task(shop, pool, wait);
  };
  const queue = "same";
  await both("same", { big: BIG, text: 'h\u00e9 "\u{1f600}" \0', data: Buffer.from([0, 255]) });
  await both("same.options", [1], {
    queue, priority: 0, key: BIG, orderKey: "o", flowKey: "\u{1f600}", cost: 2 ** 32 - 1, delay: 1, expires: 2 ** 33, heartbeat: 2 ** 34,
    attemptTimeout: 2 ** 35, totalTimeout: 2 ** 36, retention: 2 ** 37, maxAttempts: 7, atMostOnce: true, require: { gpu: "A100" },
    hot: "h", sticky: "s", headers: { zebra: '"\\\n', a: "" }, fingerprint: BIG + 1n, keyWindow: 2 ** 34,
  });
  await both(defineTask("same.unique", { queue, atMostOnce: true }), 1, { unique: true, atMostOnce: false, retention: 0 });
  await both("same.debounce", 1, { queue, debounce: "d", delay: 1, debounceMax: 2 ** 33 });
  await both("same.latest", 1, { queue, latest: "l", cancelRunning: true, inherit: false });
  await both(defineTask("same.large", { queue, codec: bytes }), new Uint8Array(3 << 20).fill(7));
  await both(defineTask("same.text", { queue, codec: text }), "plain");
  await both("same.empty", undefined, { queue });
});
