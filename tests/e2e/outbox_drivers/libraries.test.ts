// submitIn with knex, Drizzle, TypeORM and Prisma. long_outbox_libraries.py provides PostgreSQL, and copies wrappers.ts from the guide.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { after, beforeEach, test } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import { defineTask, submitIn, type Database } from "hillock";
import knexOf from "knex";
import pg from "pg";
import { DataSource } from "typeorm";
import { PrismaClient } from "./generated/client.js";
import { fromDrizzle, fromKnex, fromPrisma } from "./wrappers.js";

type Body = (db: Database) => Promise<void>;

const url = process.env.DATABASE!;
const confirm = defineTask<string>("shop.confirm");
const pool = new pg.Pool({ connectionString: url });
const knex = knexOf({ client: "pg", connection: url });
const db = drizzle(pool);
const postgresJs = drizzleOnPostgresJs(url);
const dataSource = await new DataSource({ type: "postgres", url }).initialize();
const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) });
const patient = { maxWait: 120_000, timeout: 120_000 };

after(() => Promise.all([pool.end(), postgresJs.$client.end(), knex.destroy(), dataSource.destroy(), prisma.$disconnect()]));
beforeEach(() => pool.query("TRUNCATE hillock.outbox, orders"));

async function inputs(): Promise<string[]> {
  const { rows } = await pool.query("SELECT convert_from(payload, 'UTF8') AS payload FROM hillock.outbox ORDER BY seq");
  return rows.map(({ payload }) => JSON.parse(payload)).map((value) => value.$args?.[0] ?? value);
}

const transactions: Record<string, (body: Body) => Promise<void>> = {
  knex: (body) => knex.transaction((trx) => body(fromKnex(trx))),
  "the connection of knex": (body) => knex.transaction(async (trx) => body(await trx.client.acquireConnection())),
  Drizzle: (body) => db.transaction((tx) => body(fromDrizzle(tx))),
  "a savepoint of Drizzle": (body) => db.transaction((outer) => outer.transaction((tx) => body(fromDrizzle(tx)))),
  "Drizzle on postgres.js": (body) => postgresJs.transaction((tx) => body(fromDrizzle(tx))),
  TypeORM: (body) => dataSource.transaction((manager) => body(manager)),
  Prisma: (body) => prisma.$transaction((tx) => body(fromPrisma(tx)), patient),
};

for (const [name, transaction] of Object.entries(transactions)) {
  for (const writesFirst of [false, true]) {
    test(`${name}: a row follows its transaction, ${writesFirst ? "after" : "without"} an earlier write`, async () => {
      const submit = async (tx: Database, input: string): Promise<void> => {
        if (writesFirst) await tx.query("INSERT INTO orders VALUES ($1) RETURNING id", [17]);
        assert.match((await submitIn(tx, confirm, input, { headers: { odd: "? $1 :a" } })).id, /^[\da-f-]{36}$/);
      };

      await assert.rejects(transaction(async (tx) => {
        await submit(tx, "lost");
        throw new Error("out of stock");
      }), /out of stock/);
      await transaction((tx) => submit(tx, "kept ? $1 \u00e9"));

      assert.deepEqual(await inputs(), ["kept ? $1 \u00e9"]);
    });
  }

  test(`${name}: calls that run together keep their order`, async () => {
    const names = ["a", "b", "c", "d"];
    await transaction(async (tx) => void await Promise.all(names.map((input) => submitIn(tx, confirm, input))));
    assert.deepEqual(await inputs(), names);
  });
}

test("a pool, or knex, Drizzle or Prisma outside a transaction, is refused and writes no row", async () => {
  const outside: Record<string, unknown> = {
    "a pool": pool, knex, Drizzle: db, Prisma: prisma,
    "wrapped knex": fromKnex(knex), "wrapped Drizzle": fromDrizzle(db), "wrapped Prisma": fromPrisma(prisma),
    "wrapped Drizzle on postgres.js": fromDrizzle(postgresJs),
  };

  for (const [name, object] of Object.entries(outside)) {
    await assert.rejects(submitIn(object as Database, confirm, name), { code: "INVALID_INPUT", message: /transaction|wrapper/ }, name);
  }
  assert.deepEqual(await inputs(), []);
});

test("a wrapper that hides its pool gets a warning", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  await submitIn({ query: (text, values) => dataSource.transaction((tx) => tx.query(text, values)) }, confirm, "own transaction");
  assert.equal(warn.mock.callCount(), 1); // it is given once, so no earlier test has caused it

  await submitIn({ query: (text, values) => pool.query(text, values) }, confirm, "autocommit");
  assert.deepEqual(await inputs(), ["own transaction", "autocommit"]);
});

test("TypeORM outside a transaction commits the row, also through a wrapper that has its fields", async (t) => {
  const runner = dataSource.createQueryRunner();
  t.after(() => runner.release());
  const query: Database["query"] = async (text, values) => ({ rows: await dataSource.query(text, values) });
  const outside: Record<string, Database> = {
    "a copy of a DataSource": { ...dataSource, query }, "a copy of its manager": { ...dataSource.manager, query },
    "a proxy": new Proxy(dataSource, { get: (source, key) => (key === "query" ? query : Reflect.get(source, key)) }),
    "a DataSource": dataSource, "its manager": dataSource.manager, "a QueryRunner": runner,
  };

  for (const [name, object] of Object.entries(outside)) await submitIn(object, confirm, name);
  assert.deepEqual(await inputs(), Object.keys(outside));
});

test("a DataSource gets one warning", () => {
  // A process warns only once, so this needs its own.
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "--eval", `
    import { submitIn } from "hillock";
    import { DataSource } from "typeorm";
    const source = await new DataSource({ type: "postgres", url: process.env.DATABASE }).initialize();
    for (const input of ["first", "second"]) await submitIn(source, "shop.confirm", input);
    await source.destroy();
  `], { encoding: "utf8" });

  assert.equal(status, 0, stderr);
  assert.equal(stderr.match(/a rollback would not discard the task/g)?.length, 1);
});

test("a result's rows are used even if the result is an array", async () => {
  await dataSource.transaction((manager) => {
    const query: Database["query"] = async (text, values) => Object.assign([], { rows: await manager.query(text, values) });
    return submitIn({ query }, confirm, "kept");
  });
  assert.deepEqual(await inputs(), ["kept"]);
});

test("a client of node-postgres can still submit without a transaction", async (t) => {
  const client = await pool.connect();
  t.after(() => client.release());
  await submitIn(client, confirm, "at once");
  assert.deepEqual(await inputs(), ["at once"]);
});

test("a wait can poll through each library", async () => {
  const row = await dataSource.transaction((manager) => submitIn(manager, confirm, "sent"));
  await pool.query(`WITH moved AS (DELETE FROM hillock.outbox RETURNING *)
    INSERT INTO hillock.outbox_failed (seq, lane, created_at, id, state, error, type, options, payload)
    SELECT seq, lane, created_at, id, 'failed', 'the reason', type, options, payload FROM moved`);

  const noBroker = { task: () => assert.fail("the row has no task") };
  for (const source of [dataSource, fromKnex(knex), fromDrizzle(db), fromDrizzle(postgresJs), fromPrisma(prisma)]) {
    await assert.rejects(row.task(noBroker, source), { code: "PERMANENT", message: /the reason/ });
  }
});
