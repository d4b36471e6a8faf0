// Steps that an earlier delivery may have left in the middle of an attempt, when their task is cancelled.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { PermanentError, type Steps } from "../../src/index.js";
import { StepTester, type TestTask } from "../../src/testing.js";

const ignore = (): undefined => undefined;
const decline = (): never => {
  throw new PermanentError("declined");
};

/** Returns a task whose first delivery has ended after `before` without a suspension. The later ones go on with `after`. */
async function cutOff(before: (step: Steps) => unknown, after: (step: Steps) => unknown): Promise<TestTask> {
  const task = new StepTester().work("child", (_, { step }) => step.sleep("rest", 1000)).work("parent", async (_, { step, attempt }) => {
    await before(step);
    await step.run("check", () => 1);
    return attempt === 1 ? decline() : after(step);
  }).submit("parent", undefined);

  await assert.rejects(task.result(), /declined/);
  task.retry();
  return task;
}

describe("a step that was cut off", () => {
  for (const [name, before] of [
    ["marked", (step: Steps) => step.compensation()],
    ["unmarked", ignore],
    ["after a failure", (step: Steps) => step.run("ship", decline).catch(ignore)],
  ] as const) {
    test(`does not submit its child as compensation, ${name}`, async () => {
      const task = await cutOff(before, (step) => step.submit("child", "child", 1).then(ignore));
      task.cancel();
      await task.result();

      task.cancel({ tree: true });
      await assert.rejects(task.children[0]!.result(), { code: "CANCELLED" });
    });
  }

  test("gets its attempt although its branch is slower than the attempt of another", async () => {
    const ran: string[] = [];
    const task = await cutOff((step) => step.compensation(), (step) => Promise.all([
      step.run("book", () => ran.push("book")),
      step.hold(setTimeout(20)).then(() => step.run("charge", () => ran.push("charge"))),
    ]));

    task.cancel();
    await task.result();
    assert.deepEqual(ran, ["book", "charge"]);
  });

  test("gets its attempt although the cancellation is read after a failure", async () => {
    const ran: string[] = [];
    const failBeside = (step: Steps): unknown => Promise.allSettled([step.run("ship", decline), step.run("book", () => 1)]);
    const task: TestTask = await cutOff(failBeside, (step) => {
      task.cancel();
      const charge = (): unknown => step.run("charge", () => ran.push(`charge in delivery ${task.deliveries}`));
      return Promise.allSettled([step.receive("poll", { timeout: 0 }), step.hold(setTimeout(20)).then(charge)]);
    });

    await task.result();
    assert.deepEqual([ran, task.deliveries], [["charge in delivery 2"], 2]);
  });
});
