// A program for the durable steps of the TypeScript library of release 0.4.0, and their test kit: durable.js PREFIX, with HILLOCK_URL.
// Prints the number of its checks.
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Client, defineTask, HillockError, PermanentError, StepFailed, type Child, type Context, type Task } from "hillock";
import { StepTester } from "hillock/testing";

const DAY = 86_400_000;
const prefix = process.argv[2];
const fulfil = defineTask<{ order: string; rest: number }, (string | number)[]>(`${prefix}.fulfil`);
const ship = defineTask<number, number>(`${prefix}.ship`);
const retries = defineTask<null, unknown[]>(`${prefix}.retries`);
const parallel = defineTask<null, unknown[]>(`${prefix}.parallel`);
const runs = new Map<string, string[]>();
let checks = 0;

function expect(got: unknown, want: unknown): void {
  assert.deepEqual(got, want);
  checks++;
}

function count(order: string, name: string): string {
  runs.set(order, [...(runs.get(order) ?? []), name]);
  return `${name} ${order}`;
}

function errorCode(work: Promise<unknown>): Promise<string> {
  return work.then(() => "no error", (error: HillockError) => error.code);
}

/** The handler of the guide. The message is the list of parcels. */
async function fulfilOrder({ order, rest }: { order: string; rest: number }, { step }: Context): Promise<(string | number)[]> {
  const receipt = await step.run("charge", () => count(order, "charge"), { maxAttempts: 3 });
  try {
    await step.sleep("rest", rest);
    const parcels = await step.receive<number[]>("approval", { timeout: 3 * DAY });
    if (!parcels) throw new PermanentError("not approved");

    const children: Child<number>[] = [];
    for (const parcel of parcels) children.push(await step.submit(`ship-${parcel}`, ship, parcel));
    return [receipt, ...(await step.wait("shipped", children))];
  } catch (error) {
    await step.run("refund", () => count(order, "refund"));
    throw error;
  }
}

function shipParcel(parcel: number): number {
  if (parcel < 0) throw new PermanentError("no such parcel");
  return parcel * 10;
}

async function retrySteps(_: null, { step }: Context): Promise<unknown[]> {
  const value = await step.run("flaky", () => {
    count("retries", "flaky");
    if (runs.get("retries")!.length < 3) throw new Error("try again");
    return 3;
  }, { backoff: () => 1 });

  const broken = step.run("broken", () => Promise.reject(new Error(count("retries", "broken"))), { maxAttempts: 2, backoff: () => 1 });
  const failure = await broken.catch((error) => error instanceof StepFailed && [error.step, error.attempts]);
  return [value, failure, step.key("flaky") !== step.key("broken"), (await step.receive("never", { timeout: 10 })) === undefined];
}

async function parallelSteps(_: null, { step }: Context): Promise<unknown[]> {
  const slow = await step.submit("slow", ship, 1, { delay: DAY });
  const quick = await step.submit("quick", ship, 2);
  return Promise.all([
    step.waitAny("first", [slow, quick]).then((child) => child.result()),
    step.receive<number>("one", { topic: "answer" }),
    step.hold(setTimeout(1)).then(() => step.run("held", () => count("parallel", "held"))),
  ]);
}

async function suspended(task: Task, order: string): Promise<void> {
  while (!runs.has(order) || (await task.state()) !== "scheduled") await setTimeout(20);
}

async function withABroker(): Promise<void> {
  const client = new Client({ timeout: 280_000, logger: { debug() {}, info() {}, warn() {}, error() {} } });
  await client.work(fulfil, fulfilOrder);
  await client.work(ship, shipParcel);
  await client.work(retries, retrySteps);
  await client.work(parallel, parallelSteps);

  const approved = await client.submit(fulfil, { order: "approved", rest: 1100 }, { key: "approved", keyWindow: DAY });
  await suspended(approved, "approved");
  await client.send({ type: fulfil, key: "approved" }, "approval", [1, 2], { key: "once" });
  expect([await approved.result(), runs.get("approved")], [["charge approved", 10, 20], ["charge"]]);
  expect(await errorCode(approved.send("approval", [3])), "WRONG_STATE");

  const failing = await client.submit(fulfil, { order: "failing", rest: 0 });
  await failing.send("approval", [1, -1]);
  await assert.rejects(failing.result(), HillockError);
  expect([await failing.state(), runs.get("failing")], ["dead", ["charge", "refund"]]);

  const cancelled = await client.submit(fulfil, { order: "cancelled", rest: 0 });
  await suspended(cancelled, "cancelled");
  await cancelled.cancel();
  expect([await errorCode(cancelled.result()), runs.get("cancelled")], ["CANCELLED", ["charge", "refund"]]);

  expect(await (await client.submit(retries, null)).result(), [3, ["broken", 2], true, true]);
  expect(runs.get("retries"), ["flaky", "flaky", "flaky", "broken", "broken"]);

  const gathering = await client.submit(parallel, null);
  await client.send(gathering.id, "answer", 42);
  expect([await gathering.result(), runs.get("parallel")], [[20, 42, "held parallel"], ["held"]]);
  await client.close();
}

async function withTheTestKit(): Promise<void> {
  const tester = new StepTester().work(fulfil, fulfilOrder).work(ship, () => 7);
  const approved = tester.submit(fulfil, { order: "mocked", rest: DAY });
  approved.send("approval", [1]);
  expect([await approved.result(), runs.get("mocked"), tester.elapsed], [["charge mocked", 7], ["charge"], DAY]);

  const ignored = tester.submit(fulfil, { order: "ignored", rest: 0 });
  expect([await errorCode(ignored.result()), ignored.steps], ["PERMANENT", ["charge", "rest", "approval", "refund"]]);

  const cancelled = tester.submit(fulfil, { order: "stopped", rest: DAY });
  await tester.advance(1000);
  cancelled.cancel();
  expect([await errorCode(cancelled.result()), runs.get("stopped")], ["CANCELLED", ["charge", "refund"]]);
}

await withABroker();
await withTheTestKit();
console.log(checks);
