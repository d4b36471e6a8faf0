// A program for what release 0.6.0 added to the TypeScript library: strict mode, version markers, replays of a saved journal, the reasons
// of errors, repairs that need force, queue settings, and a worker that ends with its queue. changes.js PREFIX, with HILLOCK_URL and
// FOLDER. Prints the number of its checks.
//
// It also leaves the row that outbox_upgrade.py expects of this library, in the PostgreSQL server DATABASE.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Client, defineTask, patched, PermanentError, StepFailed, strict, submitIn } from "hillock";
import type { Context, HillockError, Stored, StrictSteps, Task } from "hillock";
import { StepTester } from "hillock/testing";
import pg from "pg";

const prefix = process.argv[2];
const fulfil = defineTask<object, string>(`${prefix}.fulfil`);
const refund = defineTask<null, void>(`${prefix}.refund`);
const stamp = defineTask<null, string>(`${prefix}.stamp`);
const unserved = defineTask<number>("frozen.typescript");
const options = { timeout: 280_000, logger: { debug() {}, info() {}, warn() {}, error() {} } };
const runs: string[] = [];
let code: "old" | "guarded" | "unguarded" = "old"; // the code that is deployed; the last two have a renamed step
let checks = 0;

class OutOfStock extends PermanentError {}

function expect(got: unknown, want: unknown): void {
  assert.deepEqual(got, want);
  checks++;
}

function errorOf(work: Promise<unknown>): Promise<HillockError | undefined> {
  return work.then(() => undefined, (error: HillockError) => error);
}

async function fulfilOrder(_: object, context: Context): Promise<string> {
  const step: StrictSteps = strict(context.step);
  const isRenamed = code === "unguarded" || (code === "guarded" && (await step.patched("card")));
  const name = isRenamed ? "charge-card" : "charge";
  await step.run(name, () => runs.push(name));
  await step.receive("approval");
  return name;
}

async function refundOrder(_: null, { step }: Context): Promise<void> {
  const undo = step.compensation();
  await step.run("charge", () => 1);
  try {
    await step.run("ship", () => Promise.reject(new OutOfStock("out of stock")));
  } catch (error) {
    if (error instanceof StepFailed) await undo.run("refund", () => runs.push(`refund after ${error.exceptionClass}`));
    throw error;
  }
}

/** In strict mode a result has the type with which it is stored. */
async function stampOrder(_: null, { step }: Context): Promise<string> {
  const time: Stored<Date> = await strict(step).run("time", () => new Date(0));
  return `${time.slice(0, 4)} ${await patched(step, "stamp")}`;
}

async function suspended(client: Client): Promise<Task<string>> {
  const task = await client.submit(fulfil, {});
  while ((await task.state()) !== "scheduled") await setTimeout(20);
  return task;
}

async function approved(client: Client, task: Task<string>): Promise<string> {
  await client.send(task.id, "approval");
  return task.result();
}

async function changedCode(client: Client): Promise<void> {
  await client.work(fulfil, fulfilOrder);
  const [guarded, unguarded] = [await suspended(client), await suspended(client)];
  await client.send(guarded.id, "other");
  const { hasSteps, unreadCount } = await client.tasks.show(guarded.id);
  expect([hasSteps, unreadCount], [true, 1]);

  code = "guarded";
  expect([await approved(client, guarded), await approved(client, await suspended(client))], ["charge", "charge-card"]);

  code = "unguarded";
  const error = await errorOf(approved(client, unguarded));
  expect([error?.reason, error?.subject, await unguarded.state()], ["step_unreached", "charge", "dead"]);
  expect(runs.splice(0), ["charge", "charge", "charge-card"]);
}

async function savedJournal(): Promise<void> {
  const saved = defineTask<object, string>("changes.fulfil");
  const journal = readFileSync(`${process.env.FOLDER}/order.journal`);
  const tester = new StepTester().work(saved, fulfilOrder);
  const fits: boolean[] = [];
  for (code of ["old", "guarded", "unguarded"] as const) fits.push(!(await errorOf(tester.replay(saved, journal))));
  expect([fits, runs], [[true, true, false], []]);
}

async function refundedOrder(client: Client): Promise<void> {
  await client.work(refund, refundOrder);
  const task = await client.submit(refund, null);
  const error = await errorOf(task.result());
  expect([error?.reason, error?.subject, runs.splice(0)], ["step_failed", "ship", ["refund after OutOfStock"]]);

  const { errorReason, errorSubject, compensation } = await client.tasks.show(task.id);
  expect([errorReason, errorSubject, compensation], ["step_failed", "ship", "done"]);
  expect((await errorOf(client.tasks.rerun(task.id)))?.code, "WRONG_STATE");
}

async function untilEmpty(client: Client): Promise<void> {
  await client.queue(stamp).configure({ scratch: true, selection: "recent" });
  const task = await client.submit(stamp, null);

  const worker = new Client(options);
  await worker.work(stamp, stampOrder);
  await worker.runUntilEmpty();
  await worker.close();
  expect(await task.result(), "1970 true");

  const { scratch, selection } = (await client.queue(stamp).info()).settings;
  expect([scratch, selection], [true, "recent"]);
}

async function leaveARow(): Promise<void> {
  const db = new pg.Client({ connectionString: process.env.DATABASE });
  await db.connect();
  await db.query("BEGIN");
  const row = await submitIn(db, unserved, 17, { priority: 9, flowKey: "acme", headers: { customer: "17" } });
  await db.query("COMMIT");
  expect((await db.query("SELECT state FROM hillock.status($1)", [row.id])).rows, [{ state: "waiting" }]);
  await db.end();
}

const client = new Client(options);
await changedCode(client);
await savedJournal();
await refundedOrder(client);
await untilEmpty(client);
await client.close();
await leaveARow();
console.log(checks);
