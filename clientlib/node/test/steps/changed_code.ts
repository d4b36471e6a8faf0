// Replays that do not reach a stored step: what the shared cases cannot say about timing, saved journals and types.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { json, patched, PermanentError, runVersion, strict, type Context, type Steps, type Task } from "../../src/index.js";
import { decodeEntries } from "../../src/steps/entries.js";
import { StepTester, type TestTask } from "../../src/testing.js";
import { StepFlag, TaskState } from "../../src/wire/index.js";
import { latch, shared } from "../clients.js";
import { program, until } from "../support.js";

type StepHandler = (step: Steps, ctx: Context) => unknown;

const suspended = (task: Task): Promise<boolean> => until("the task is suspended", async () => (await task.state()) === "scheduled");
const decline = (): never => {
  throw new PermanentError("declined");
};

describe("changed code on a broker", { concurrency: true }, () => {
  const the = shared();

  async function start(type: string, handler: StepHandler, attemptTimeout?: number): Promise<Task> {
    await the.client.work(type, (_, ctx) => handler(ctx.step, ctx));
    return the.client.submit(type, undefined, { headers: { shop: "north" }, attemptTimeout });
  }

  async function hillock(...words: string[]): Promise<Buffer> {
    return (await promisify(execFile)(program("hillock"), ["--server", the.broker.url, ...words], { encoding: "buffer" })).stdout;
  }

  test("a refund is in the journal before its first attempt", async () => {
    const [running, gate] = [latch(), latch()];
    const task = await start("listed", (step) => step.compensation().run("refund", () => (running.open(), gate)));

    await running;
    const { specs } = await the.client.admin("TaskJournal", { tasks: [BigInt(task.id)] });
    gate.open();
    assert.deepEqual(decodeEntries(specs[0]!.bytes).map(({ name, state, flags }) => [name, state, flags]),
      [["refund", TaskState.Scheduled, StepFlag.Compensation]]);
  });

  test("a refund after a timeout in the handler stops the replay in which the step is quick", async () => {
    const shipped: number[] = [];
    const task = await start("timeout", async (step, { attempt }) => {
      const undo = step.compensation();
      const isInTime = await Promise.race([setTimeout(attempt === 1 ? 60_000 : 0, true, { ref: false }), setTimeout(20, false)]);
      if (isInTime) return step.run("ship", () => shipped.push(attempt));

      await undo.run("refund", () => 1);
      return undo.receive("receipt");
    }, 4000);

    await suspended(task);
    await task.send("receipt");
    await assert.rejects(task.result(), { state: "dead", reason: "compensation_unreached", subject: "refund", message: /step "ship"/ });
    assert.deepEqual(shipped, []);
  });

  test("a task with one attempt is stopped without a second replay", async () => {
    const deliveries: number[] = [];
    await the.client.work("one-attempt", async (_, { step, attempt }) => {
      deliveries.push(attempt);
      if (attempt > 1) return step.run("ship", () => 1);

      await step.compensation().run("refund", () => 1);
      return step.receive("receipt");
    });
    const task = await the.client.submit("one-attempt", undefined, { maxAttempts: 1, attemptTimeout: 4000 });

    await suspended(task);
    await task.send("receipt");
    await assert.rejects(task.result(), { state: "dead", reason: "compensation_unreached", subject: "refund" });
    assert.deepEqual(deliveries, [1, 2]);
  });

  /** The first delivery refunds. In the second, a deadline around the held step leads to the same refund, and then to `finish`. */
  async function givesUpOnShipping(type: string, deadline: number, finish: (undo: Steps) => Promise<unknown>): Promise<[Task, number[]]> {
    const shipped: number[] = [];
    const task = await start(type, async (step, { attempt }) => {
      const undo = step.compensation();
      if (attempt > 1) await Promise.race([step.run("ship", () => shipped.push(attempt)), setTimeout(deadline)]);

      await undo.run("refund", () => 1);
      await undo.receive("receipt");
      await finish(undo);
      decline();
    }, 4000);

    await suspended(task);
    await task.send("receipt");
    return [task, shipped];
  }

  test("a held step that the handler has given up does not start behind the refund", async () => {
    const mail = (undo: Steps): Promise<unknown> => undo.run("mail", () => setTimeout(50)).then(() => setTimeout(50));
    for (const deadline of [1, 300]) { // the first can pass while the journal is being read
      const [task, shipped] = await givesUpOnShipping(`abandoned-${deadline}`, deadline, mail);
      await assert.rejects(task.result(), { state: "dead", message: /declined/ });
      assert.deepEqual(shipped, []);
    }
  });

  test("nor does it start while the compensation waits", async () => {
    const [task, shipped] = await givesUpOnShipping("abandoned-wait", 300, (undo) => undo.receive("never"));
    await assert.rejects(task.result(), { state: "dead", reason: "compensation_unreached", subject: "never", message: /step "ship"/ });
    assert.deepEqual(shipped, []);
  });

  test("a held step goes on if a slow branch has reached the compensation", async () => {
    const task = await start("slow-release", async (step, { attempt }) => {
      const undo = step.compensation();
      const slow = (attempt === 1 ? Promise.resolve() : setTimeout(300)).then(() => undo.run("release", () => "released"));
      return Promise.all([slow, step.receive("go").then(() => step.run("ship", () => "shipped"))]);
    }, 4000);

    await suspended(task);
    await task.send("go");
    assert.deepEqual(await task.result(), ["released", "shipped"]);
  });

  test("strict mode waits for a branch that is slow to reach its finished step", async () => {
    const task = await start("slow", async (plain, { attempt }) => {
      const step = strict(plain);
      const slow = (attempt === 1 ? Promise.resolve() : setTimeout(600)).then(() => step.run("pack", () => "packed"));
      return Promise.all([slow, step.receive("go").then(() => step.run("ship", () => "shipped"))]);
    });

    await suspended(task);
    await task.send("go");
    assert.deepEqual(await task.result(), ["packed", "shipped"]);
  });

  test("operators see the warning about a renamed step", async () => {
    const task = await start("renamed", async (step, { attempt }) => {
      await step.run(attempt === 1 ? "charge" : "charge-card", () => 1);
      await step.receive("first");
      await step.receive("never");
    });

    await suspended(task);
    await task.send("first");
    const shown = async (): Promise<string> => String(await hillock("task", "show", task.id, "-o", "json"));
    await until("task show has the step", async () => /"unreached_step": ?"charge"/.test(await shown()));
  });

  test("a saved journal shows whether new code fits, and runs no step", async () => {
    const branches = (step: Steps, work: () => unknown): Promise<unknown> =>
      Promise.all([step.run("pack", work).then(() => step.run("label", work)), step.run("charge", work)]);
    const waiting = await start("saved", (step) => branches(step, () => "text").then(() => step.receive("go")));
    await suspended(waiting);
    const journal = await hillock("task", "journal", waiting.id);

    let runs = 0;
    const work = (): number => ++runs;
    const replay = (handler: StepHandler, saved: Uint8Array = journal, type = "saved"): Promise<void> =>
      new StepTester().work(type, (_, ctx) => handler(ctx.step, ctx)).replay(type, saved);

    await replay(async (step, { id, headers }) => {
      assert.deepEqual([id, headers.shop], [waiting.id, "north"]);
      await branches(step, work);
      if (await patched(step, "check")) await step.run("check", work);
      await step.receive("go");
    });

    const number = { ...json, decode: () => assert.fail("no number") };
    const misfits: [RegExp, StepHandler][] = [
      [/step "go": the journal has it/, (step) => branches(step, work).then(() => step.run("check", work))],
      [/step "pack": the journal has it.*it has thrown: declined/, decline],
      [/step "pack" was a run and is now a sleep.*patched/, (step) => step.sleep("pack", 1)],
      [/value of step "pack".*no number/, (step) => step.run("pack", work, { codec: number }).catch(() => undefined)],
    ];
    for (const [message, handler] of misfits) await assert.rejects(replay(handler), message);
    await assert.rejects(replay(decline), { code: "PERMANENT" });

    await assert.rejects(replay(work, journal, "other"), /type saved, and not other/);
    for (const damaged of [journal.subarray(0, -1), new Uint8Array()]) await assert.rejects(replay(work, damaged), /no complete journal/);
    await assert.rejects(replay(work, "text" as never), /as bytes/);
    assert.equal(runs, 0);
  });

  test("a saved journal fits although a stored failure ends the handler before its other branch", async () => {
    const handler: StepHandler = (step, { attempt }) => {
      const labelled = step.run("pack", () => 1).then(() => setTimeout(10)).then(() => step.run("label", () => attempt));
      return Promise.all([labelled, step.run("charge", () => labelled.then(decline))]);
    };
    const task = await start("failed", handler);
    await assert.rejects(task.result(), /declined/);

    await new StepTester().work("failed", (_, ctx) => handler(ctx.step, ctx)).replay("failed", await hillock("task", "journal", task.id));
  });
});

test("a version marker refuses a bad name, and a call inside a step", async () => {
  const misuses: [RegExp, (step: Steps) => Promise<unknown>][] = [
    [/the name of a change must be/, (step) => patched(step, "")],
    [/step.patched is inside the function/, (step) => step.run("a", () => patched(step, "p"))],
    [/is no version marker/, (step) => step.run("patched:p", () => 1).then(() => patched(step, "p"))],
  ];
  for (const [message, handler] of misuses) {
    await assert.rejects(new StepTester().work("a", (_, { step }) => handler(step)).submit("a", 1).result(), message);
  }
});

test("the types of strict steps are those of the stored values", async () => {
  class Order {
    at = new Date(0);
    total(): number {
      return 1;
    }
  }
  const same = <Expected>() => <Actual>(actual: Actual, expected: [Expected, Actual] extends [Actual, Expected] ? Expected : never): void =>
    assert.deepEqual(actual, expected);
  const at = "1970-01-01T00:00:00.000Z";

  await new StepTester().work("types", async (_, ctx) => {
    const step = strict(ctx.step);
    same<string>()(await step.run("date", () => Promise.resolve(new Date(0))), at);
    same<{ at: string }[]>()(await step.compensation().run("class", () => [new Order()]), [{ at }]);
    same<[string, null]>()(await step.run("tuple", (): [Date, undefined] => [new Date(0), undefined]), [at, null]);
    same<Record<string, number[]>>()(await step.run("map", () => new Map([["a", new Set([1])]])), { a: [1] });
    same<Buffer>()(await step.run("bytes", () => Uint8Array.of(1)), Buffer.of(1));
    same<number | bigint>()(await step.run("bigint", () => 1n), 1);
    same<string>()(await step.run("signal", (signal) => String(signal.aborted), { timeout: 60_000 }), "false");

    const dates = { ...json, decode: (data: Uint8Array) => new Date(json.decode(data) as string) };
    same<Date>()(await step.run("codec", () => new Date(0), { codec: dates }), new Date(0));

    const forHelpers: Steps = step;
    await forHelpers.sleep("rest", 1);
  }).submit("types", 1).result();
});

test("a fake that was written against version 0.5.0 still fits Steps, Context and TestTask", async () => {
  const unused = (): never => assert.fail("the handler does not call this");
  const step: Steps = {
    run: (_, fn) => Promise.resolve(fn(new AbortController().signal)), compensation: () => step, key: unused, hold: unused, sleep: unused,
    receive: unused, submit: unused, wait: unused, waitAny: unused, race: unused, closeInbox: unused, carried: unused,
    continueAsNew: unused,
  };
  const ctx: Context = {
    step, id: "1", isCall: false, attempt: 1, lastAttempt: false, type: "t", queue: "t", headers: {}, trace: "", principal: "", flowKey: "",
    priority: 0, signal: new AbortController().signal, throwIfAborted: unused, progress: unused, log: unused, extend: unused,
  };
  const task: TestTask = {} as Omit<TestTask, "warnings" | "retry"> & { retry(options?: { fromStep?: string }): void };
  assert.equal(task.warnings, undefined);
  assert.equal(await ctx.step.run("a", () => 1), 1);

  // A wrapper of real steps must not lose their protection without a word.
  assert.throws(() => strict(step), /have no method "strict"/);
  await assert.rejects(patched(step, "p"), /have no method "patched"/);
  assert.equal(await patched({ ...step, patched: () => Promise.resolve(false) }, "p"), false);
});

test("a StepTester keeps a run from older code, and tells newer code its version", async () => {
  const tester = new StepTester();
  const handler = async (_: unknown, { step }: Context): Promise<number> => {
    await step.receive("approval");
    return runVersion(step);
  };
  const task = tester.work("order", handler, { version: 2 }).submit("order", undefined);
  await tester.advance(0);
  task.send("approval");

  tester.work("order", handler, { version: 1 });
  await assert.rejects(task.result(), /needs version 2/);
  tester.work("order", handler, { version: 3 });
  assert.equal(await task.result(), 2);
});
