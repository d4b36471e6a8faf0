// What submitIn sends and refuses, with a fake connection. tests/e2e/outbox_drivers has the tests with PostgreSQL.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { BlobRef, defineTask, outboxTask, submitIn, type Database, type SubmitInOptions } from "../../src/index.js";
import { TASK_OPTIONS } from "../../src/options.js";
import { StepTester } from "../../src/testing.js";

const ID = "019b0000-0000-7000-8000-000000000001";
const mail = defineTask("mail.send");
const noBroker = { task: () => assert.fail("the row has no task") };

class FakeClient implements Database {
  readonly written: { payload: string; options: unknown }[] = [];

  query(_text: string, [, payload, options]: unknown[]): Promise<{ rows: unknown[] }> {
    this.written.push({ payload: String(payload), options: JSON.parse(options as string) });
    return Promise.resolve({ rows: [{ id: ID, transaction: "7" }] });
  }
}

test("submitIn writes the payload of submit, keeps 64-bit values, and asks for a retention", async () => {
  const db = new FakeClient();
  const input = z.object({ id: z.bigint(), copies: z.number().default(2) });
  const typed = defineTask("mail.typed", { input, priority: 0, flowKey: ({ id }) => id });
  const written = submitIn(db, typed, { id: 2n ** 64n - 1n }, { fingerprint: 2n ** 64n - 1n, hot: "\ud800" });
  assert.deepEqual(db.written, [{ // before any await, so a COMMIT cannot overtake it
    payload: '{"id":18446744073709551615,"copies":2}',
    options: { priority: 0, retention_ms: 600_000, flow_key: "18446744073709551615", fingerprint: "18446744073709551615", hot: "\ufffd" },
  }]);
  assert.equal(JSON.stringify(await written), `{"id":"${ID}","type":"mail.typed"}`);
});

test("submitIn stores or refuses each option of a task, and drops none", async () => {
  const db = new FakeClient();
  const needs: Record<string, object> = {
    debounce: { delay: 1 }, debounceMax: { debounce: "k", delay: 1 }, cancelRunning: { latest: "k" }, keyWindow: { key: "k" },
  };
  const refused = [];
  for (const name of TASK_OPTIONS.filter((one) => !one.startsWith("inherit"))) {
    const outcomes: unknown[] = [];
    for (const value of ["9", 9, 9n, { a: "b" }]) {
      await submitIn(db, mail, 1, needs[name]);
      outcomes.push(await submitIn(db, mail, 1, { ...needs[name], [name]: value }).then(
        () => assert.notDeepEqual(db.written.at(-1), db.written.at(-2), name), (error: Error) => error.message));
      if (outcomes.includes(undefined)) break;
    }
    if (!outcomes.includes(undefined)) refused.push(name);
    if (name.startsWith("after")) assert.match(outcomes.join(), new RegExp(`an outbox does not support the option "${name}"`));
  }
  assert.deepEqual(refused, ["failFast", "after", "afterFailure", "group", "afterGroup", "groupSize", "parent"]);
});

test("submitIn refuses a mistake before it runs a statement", async () => {
  const db = new FakeClient();
  const refused = (options: object, message: RegExp, input: unknown = 1): Promise<void> =>
    assert.rejects(submitIn(db, mail, input, options as SubmitInOptions), { code: "INVALID_INPUT", message });
  await refused({ timeout: 1 }, /unknown option "timeout"/);
  for (const schema of ["", "a$b", "a\\b", "a\0", "é".repeat(32)]) await refused({ schema }, /invalid schema/);
  await refused({ headers: { a: "\0" } }, /NUL/);
  await refused({ headers: { a: "x".repeat(20_000) } }, /the limit is 16384/);
  await refused({}, /pass the content itself/, BlobRef.fromBytes(new Uint8Array(48)));
  await refused({}, /has no JSON form/, /a/);
  await assert.rejects(submitIn(db, defineTask("a", { group: "g" }), 1), /does not support the option "group"/);
  await assert.rejects(submitIn({} as never, mail, 1), /must come from node-postgres/);
  assert.deepEqual(db.written, []);
  assert.throws(() => outboxTask("17", mail), /"17" is not a UUID/);
});

test("the wait for an outbox row ends at its timeout or signal, even if the database does not answer", async (t) => {
  const alive = setInterval(() => undefined, 1000); // in place of the driver's socket
  t.after(() => clearInterval(alive));
  const [row, silent] = [outboxTask(ID, mail), { query: () => new Promise<never>(() => undefined) }];
  await assert.rejects(row.result(noBroker, silent, { timeout: 1 }), { code: "TIMEOUT" });
  const stop = new AbortController();
  const waiting = row.result(noBroker, silent, { signal: stop.signal });
  stop.abort(new Error("enough"));
  await assert.rejects(waiting, /enough/);
  const newer = { query: () => Promise.resolve({ rows: [{ state: "parked" }] }) };
  await assert.rejects(row.result(noBroker, newer), /unknown state "parked"/);
});

test("a step writes its outbox row once, and a StepTester does not run that task", async () => {
  const [db, order] = [new FakeClient(), defineTask<void, string>("shop.order")];
  const tester = new StepTester().work(mail, () => assert.fail("only a relay sends the row")).work(order, async (_, { step }) => {
    const id = await step.run("mail", async () => (await submitIn(db, mail, 1, { key: step.key("mail") })).id);
    await step.sleep("pause", 60_000);
    return id;
  });
  assert.equal(await tester.submit(order, undefined).result(), ID);
  assert.equal(db.written.length, 1);
});
