// StepTester, and the rules of replay that need exact times.
import assert from "node:assert/strict";
import { test } from "node:test";
import { currentContext, defineTask, PermanentError, type Context, type StepFailed } from "../../src/index.js";
import { entryOf, type Suspension } from "../../src/steps/entries.js";
import { History } from "../../src/steps/history.js";
import { Scheduler } from "../../src/steps/scheduler.js";
import { StepTester } from "../../src/testing.js";
import { StepKind, TaskState } from "../../src/wire/index.js";

const DAY = 86_400_000;
const order = defineTask<number, string>("order");
const ship = defineTask<number, string>("ship");

function shop(log: string[] = []): StepTester {
  return new StepTester().work(order, async (id, { step }: Context) => {
    await step.run("charge", () => log.push(`charge ${currentContext()!.id}`));
    try {
      if (!(await step.receive("approval", { timeout: 3 * DAY }))) throw new PermanentError("not approved");
      const [parcel] = await step.wait("shipped", [await step.submit("ship", ship, id, { delay: DAY })]);
      await step.sleep("rest", 30 * DAY);
      return parcel;
    } catch (error) {
      await step.run("refund", () => log.push("refund"));
      throw error;
    }
  });
}

test("the tester skips waits, runs children, and replays after each suspension", async () => {
  const log: string[] = [];
  const tester = shop(log).work(ship, (id) => `parcel ${id}`);
  const task = tester.submit(order, 17);
  await tester.advance(3 * DAY - 1);
  task.send("approval", true);
  assert.deepEqual([await task.result(), task.deliveries, tester.elapsed, log], ["parcel 17", 4, 34 * DAY - 1, ["charge 1"]]);
  assert.deepEqual(task.steps, ["charge", "approval", "ship", "shipped", "rest"]);
  assert.throws(() => task.send("approval"), { code: "WRONG_STATE" });
});

test("the tester has timeouts, cancellations and failed children", async () => {
  const tester = shop().work(ship, () => new PermanentError("no van") as never);
  const [cancelled, late, failed] = [tester.submit(order, 1), tester.submit(order, 2), tester.submit(order, 3)];
  failed.send("approval", true);
  await tester.advance();
  cancelled.cancel();
  await Promise.all([
    assert.rejects(cancelled.result(), { code: "CANCELLED" }),
    assert.rejects(late.result(), { text: "not approved" }),
    assert.rejects(failed.result(), { code: "PERMANENT", state: "dead", message: /no van/ }),
  ]);
  for (const task of [cancelled, late, failed]) assert.equal(task.steps.at(-1), "refund");
});

test("a step is retried after 1 s, doubling up to 5 min", async () => {
  const tester = new StepTester().work("a", (max: number, { step }) => step.run("call", () => assert.fail(), { maxAttempts: max }));
  await assert.rejects(tester.submit("a", undefined).result(), { name: "StepFailed", attempts: 5 });
  assert.equal(tester.elapsed, 15_000);
  await assert.rejects(tester.submit("a", 12).result(), { attempts: 12 });
  assert.equal(tester.elapsed, 15_000 + 511_000 + 600_000);
});

test("the class and the stack of a step's error are the same in a replay", async () => {
  class CardDeclined extends PermanentError {}
  const seen: unknown[] = [];
  const tester = new StepTester().work("pay", async (_, { step }) => {
    for (const thrown of [new CardDeclined("no funds"), new RangeError("too much")]) {
      const error = await step.run(thrown.name, () => Promise.reject(thrown), { maxAttempts: 1 }).catch((failed: StepFailed) => failed);
      seen.push([error.exceptionClass, error.text, error.remoteStack?.includes("kit.js")]);
    }
    await step.sleep("rest", DAY);
  });

  await tester.submit("pay", 1).result();
  const once = [["CardDeclined", "no funds", true], ["RangeError", "RangeError: too much", true]];
  assert.deepEqual(seen, [...once, ...once]);
});

test("the tester explains why a task cannot end", async () => {
  const tester = shop().work("waits", (_, { step }) => step.receive("go")).work("changes", (_, { step, attempt }) =>
    (attempt === 1 ? step.sleep("a", 1) : step.run("a", () => undefined)));
  await assert.rejects(tester.submit("waits", 1).result(), /task 1 \(waits\) waits for a message with the topic "go"/);
  await assert.rejects(tester.submit("changes", 1).result(), /"a" was a sleep and is now a run/);
  const task = tester.submit(order, 1);
  task.send("approval", true);
  await assert.rejects(task.result(), /no handler for ship/);
});

test("the patience for a late branch ends before the time limit, once that branch has reached its step", async () => {
  const lateTasks = new Map([["task", { step: "go", took: 3_600_000 }]]);
  const host = { shortWait: 0, keyPrefix: "task", attempt: 2, timeLimit: 1, lateTasks, now: () => 0, wake: () => {}, parked: () => {} };
  const { waits } = await new Promise<Suspension>((suspend) => {
    const journal = {
      arrivals: () => 0, readOn: () => {}, unreached: () => ({ waits: [], overdue: false }),
      missesBranch: () => false, missesStep: () => false,
    };
    const scheduler = new Scheduler({ ...host, stopping: false, suspend }, journal);
    scheduler.noteStep("go", () => true);
    void scheduler.track(() => scheduler.wait({ kind: StepKind.Receive, name: "go", topics: ["go"], deadline: Infinity, children: 0 }));
  });
  assert.deepEqual(waits.map(({ name }) => name), ["go"]);
});

test("a redrive removes the failures after which no step began", () => {
  const left = (...steps: [name: string, state: number][]): string[] => {
    const history = new History();
    for (const [at, [name, state]] of steps.entries()) history.add(entryOf(StepKind.Run, name, state), at, 0);
    history.add(entryOf(StepKind.Redrive, "", TaskState.Done), steps.length, 0);
    return [...history.steps.keys()];
  };
  const { Cancelled, Done, Failed, Scheduled } = TaskState;
  assert.deepEqual(left(["parallel", Scheduled], ["a", Failed], ["parallel", Done]), ["parallel"]);
  assert.deepEqual(left(["a", Failed], ["refund", Done]), ["a", "refund"]);
  assert.deepEqual(left(["a", Failed], ["refund", Failed]), ["a"]);
  assert.deepEqual(left(["a", Scheduled], ["b", Scheduled], ["a", Cancelled], ["b", Cancelled]), []);
});
