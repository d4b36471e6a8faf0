// A program for the outbox adapter of the TypeScript library of release 0.4.0: outbox.js PREFIX, with HILLOCK_URL. Prints the number of its
// checks. DATABASE is a PostgreSQL server. The outbox in its schema `relayed` has a relay, and the one in the default schema has none.
import assert from "node:assert/strict";
import { Client, defineTask, outboxTask, submitIn, type OutboxTask } from "hillock";
import pg from "pg";

const double = defineTask<number, number>(`${process.argv[2]}.double`);
const unserved = defineTask<number>("frozen.typescript");
const relayed = { schema: "relayed" };
const patient = { timeout: 280_000 };
const pool = new pg.Pool({ connectionString: process.env.DATABASE });
const db = await pool.connect();

async function transaction<T>(end: "COMMIT" | "ROLLBACK", submit: () => Promise<OutboxTask<T>>): Promise<OutboxTask<T>> {
  await db.query("BEGIN");
  const row = await submit();
  await db.query(end);
  return row;
}

const client = new Client(patient);
await client.work(double, (number) => 2 * number);

const committed = await transaction("COMMIT", () => submitIn(db, double, 21, { ...relayed, priority: 9 }));
assert.equal(await committed.result(client, pool, patient), 42);
const rebuilt = outboxTask(committed.id, double, relayed);
assert.equal((await rebuilt.task(client, pool, patient)).id, (await committed.task(client, pool, patient)).id);

const discarded = await transaction("ROLLBACK", () => submitIn(db, double, 1, relayed));
await assert.rejects(discarded.result(client, pool, patient), { code: "NOT_FOUND" });

const options = { priority: 9, flowKey: "acme", headers: { customer: "17" } };
const waiting = await transaction("COMMIT", () => submitIn(db, unserved, 17, options));
assert.deepEqual((await db.query("SELECT state FROM hillock.status($1)", [waiting.id])).rows, [{ state: "waiting" }]);

db.release();
await Promise.all([pool.end(), client.close()]);
console.log(4);
