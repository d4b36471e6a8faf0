// What only a real worker does with steps: it stops, reports running steps, and meets older brokers.
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { errorOf } from "../../src/errors.js";
import { PermanentError, type Context, type HillockError, type Steps, type Task, type Worker } from "../../src/index.js";
import { decodeEntries, entryOf } from "../../src/steps/entries.js";
import { Journal } from "../../src/steps/journal.js";
import { MemoryJournal } from "../../src/steps/memory_journal.js";
import { ErrorCode, Feature, StepKind, TaskState, Verb } from "../../src/wire/index.js";
import { clientFor, latch, shared, type TestClient } from "../clients.js";
import { until } from "../support.js";

const inState = (task: Task, state: string): Promise<boolean> => until(`the task is ${state}`, async () => (await task.state()) === state);

describe("a worker with steps", { concurrency: true }, () => {
  const the = shared();

  /** The client takes the broker for one of version 0.4.0. */
  async function olderClient(t: TestContext): Promise<TestClient> {
    const client = clientFor(t, { url: the.broker.url });
    (await client.session.ready()).features &= ~Feature.Steps2;
    return client;
  }

  test("hands its task over between steps when it stops, unless the task is at-most-once", async () => {
    for (const atMostOnce of [false, true]) {
      const [running, stopping, ran] = [latch(), latch(), [] as string[]];
      const handler = (name: string) => async (_: unknown, { step }: Context): Promise<void> => {
        await step.run("first", async () => (running.open(), await stopping, ran.push(`first ${name}`)));
        await step.run("second", () => ran.push(`second ${name}`));
      };
      const type = `stops.${atMostOnce}`;
      const worker = await the.client.work(type, handler("old"));
      const task = await the.client.submit(type, undefined, { atMostOnce });

      await running;
      const closed = worker.close();
      stopping.open();
      await closed;
      await the.client.work(type, handler("new"));
      await task.result();
      assert.deepEqual([ran, (await the.client.show(task)).failed], [["first old", atMostOnce ? "second old" : "second new"], 0]);
    }
  });

  test("repeats a step that was cut off before it heeds a cancellation or its own stop", async () => {
    for (const waits of [false, true]) {
      const [type, running, ran] = [`cut.${waits}`, latch(), [] as string[]];
      const first = await the.client.work(type, (_, { step }) => step.run("charge", () => (running.open(), latch())));
      const task = await the.client.submit(type, undefined);
      await running;
      await first.close({ grace: 0 });
      await task.cancel();

      const started = latch<Worker>();
      started.open(await the.client.work(type, async (_, { step }) => {
        step.compensation();
        await (await started).close();
        const run = (name: string): Promise<unknown> => step.run(name, () => ran.push(name));
        await (waits ? step.receive("go").catch(() => run("after")) : run("charge").then(() => run("ship")));
      }));
      await inState(task, "cancelled");
      assert.deepEqual(ran, waits ? [] : ["charge"]);
    }
  });

  test("sees a cancellation that has come while the handler was slow between steps", async () => {
    const seconds: Record<string, (step: Steps) => Promise<unknown>> = {
      run: (step) => step.run("second", () => 2),
      submit: (step) => step.submit("second", "unserved", 2),
    };

    await Promise.all(Object.entries(seconds).map(async ([name, second]) => {
      const submitted = latch<Task>();
      await the.client.work(`pauses.${name}`, async (_, { step }) => {
        await step.run("first", () => 1);
        await (await submitted).cancel();
        await setTimeout(1100);
        return second(step).then(() => "started", (error: HillockError) => error.code);
      });

      const task = await the.client.submit(`pauses.${name}`, undefined);
      submitted.open(task);
      assert.equal(await task.result(), "CANCELLED");
    }));
  });

  test("does not ask for arrivals within a second of a read or a write", async () => {
    let now = 0;
    const journal = new Journal(new MemoryJournal(() => now), () => undefined);
    for (const request of [() => journal.load(), () => journal.write(entryOf(StepKind.Run, "a", TaskState.Done))]) {
      await request();
      now += 1000;
      assert.equal(journal.isStale, false);
      now++;
      assert.equal(journal.isStale, true);
    }
  });

  test("does not keep a task for short waits when it stops", async () => {
    const began = latch();
    const worker = await the.client.work("naps", async (_, { step }) => {
      for (let at = 0; ; at++) await step.sleep(`nap-${at}`, 100).then(() => began.open());
    });
    const task = await the.client.submit("naps", undefined);

    await began;
    await worker.close();
    await inState(task, "ready");
  });

  test("reports the steps that are running, also after the entry of another", async () => {
    const ends = { a: latch(), b: latch() };
    await the.client.work("slow", (_, { step }) => Promise.all(Object.entries(ends).map(([name, end]) => step.run(name, () => end))));
    const task = await the.client.submit("slow", undefined);
    const shows = (names: string): Promise<boolean> => until(names, async () => (await the.client.show(task)).runningSteps === names);

    await shows("a\nb");
    ends.a.open();
    await shows("b");
    ends.b.open();
    await task.result();
  });

  test("carries a large value into the next round", async () => {
    await the.client.work("large", async (_, { step }) => (await step.carried("")).length || step.continueAsNew("x".repeat(600_000)));
    assert.equal(await (await the.client.submit("large", undefined)).result(), 600_000);
  });

  test("refuses what an older broker lacks, and does not mark a compensating child there", async (t) => {
    const client = await olderClient(t);
    const newer: Record<string, (step: Steps) => Promise<unknown>> = {
      race: (step) => step.race("a", { topics: ["a"] }),
      closeInbox: (step) => step.closeInbox("a"),
      continueAsNew: (step) => step.continueAsNew(),
    };
    for (const [name, handler] of Object.entries(newer)) {
      await client.work(`older.${name}`, (_, { step }) => handler(step).catch(() => "caught"));
      const message = new RegExp(`too old for step.${name}; upgrade it to version 0.5.0`);
      await assert.rejects((await client.submit(`older.${name}`, undefined)).result(), { state: "dead", message });
    }

    await assert.rejects(client.submit("older", 1, { unique: "a", message: { topic: "a" } }), { code: "UNSUPPORTED" });
    await assert.rejects(client.request("TaskRetry", { tasks: ["1"], fromStep: "a" }), { code: "UNSUPPORTED" });

    for (const [type, worker] of [["undo.older", client], ["undo.newer", the.client]] as const) {
      await worker.work(type, async (_, { step }) => (await step.compensation().submit("refund", "unserved", 1)).id);
      const id = (await (await client.submit(type, undefined)).result()) as string;
      assert.equal((await client.headOf({ id })).compensation, worker === the.client);
    }
  });

  test("counts the first end of a child if the broker cannot store a later one", async (t) => {
    const upgrading = clientFor(t, { url: the.broker.url });
    const request = upgrading.session.request.bind(upgrading.session);
    upgrading.session.request = (init, options) => {
      const entries = init.verb === Verb.TaskRecord && init.spec ? decodeEntries(init.spec) : [];
      const isRefused = entries.some(({ kind, value }) => kind === StepKind.Wait && value.length > 0);
      return isRefused ? Promise.reject(errorOf(ErrorCode.Unsupported, "a node is too old")) : request(init, options);
    };

    for (const [name, client] of [["upgrading", upgrading], ["older", await olderClient(t)]] as const) {
      const [submitted, errors] = [latch<string>(), [new PermanentError("declined")]];
      await client.work(`${name}.child`, () => errors.pop());
      await client.work(name, async (_, { step }) => {
        const child = await step.submit("child", `${name}.child`, 1);
        submitted.open(child.id);
        await step.receive("go");
        return step.wait("all", [child]);
      });
      const task = await client.submit(name, undefined);
      const child = client.task(await submitted);

      await inState(child, "dead");
      await client.request("TaskRetry", { tasks: [child] });
      await inState(child, "done");
      await task.send("go");
      await assert.rejects(task.result(), /declined/);
    }
  });
});
