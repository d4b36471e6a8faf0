// Each of these tests runs in StepTester and on a real broker, which must give the same answers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { PermanentError, StepFailed, type Context, type HillockError, type Steps, type SubmitOptions } from "../../src/index.js";
import { decodeEntries } from "../../src/steps/entries.js";
import { StepTester } from "../../src/testing.js";
import { StepKind } from "../../src/wire/index.js";
import { latch, range, shared } from "../clients.js";
import { until } from "../support.js";

const DAY = 86_400_000;
const decline = (): never => {
  throw new PermanentError("declined");
};
const codeOf = (error: HillockError): string => error.code;

interface Run {
  readonly id: string;
  result(): Promise<unknown>;
  send(topic: string, value?: unknown): unknown;
  cancel(): unknown;
  retry(fromStep?: string): unknown;
  /** Retries its first child, and waits for the result. */
  repairChild(needsForce: boolean): Promise<unknown>;
  /** Resolves when the task is suspended. */
  waits(): Promise<unknown>;
}

type StepHandler = (step: Steps, ctx: Context) => unknown;

interface Place {
  /** Returns a type that has this handler. */
  serve(handler: StepHandler): Promise<string>;
  submit(type: string, options?: Pick<SubmitOptions, "unique" | "message">): Promise<Run>;
}

let types = 0;

function inKit(): Place {
  const tester = new StepTester();
  return {
    serve: (handler) => (tester.work(`type.${++types}`, (_, ctx) => handler(ctx.step, ctx)), Promise.resolve(`type.${types}`)),
    submit: (type, options) => new Promise((resolve) => {
      const task = tester.submit(type, undefined, options);
      resolve({
        id: task.id, result: () => task.result(), send: (topic, value) => task.send(topic, value), cancel: () => task.cancel(),
        retry: (fromStep) => task.retry({ fromStep }), waits: () => tester.advance(),
        repairChild: () => (task.children[0]!.retry(), task.children[0]!.result()),
      });
    }),
  };
}

describe("StepTester and a worker agree", { concurrency: true }, () => {
  const the = shared({ settings: { queue_backoff_min: "1ms", queue_backoff_max: "1ms" } });

  const onBroker: Place = {
    async serve(handler) {
      const type = `type.${++types}`;
      await the.client.work(type, (_, ctx) => handler(ctx.step, ctx), { concurrency: 4 });
      return type;
    },
    async submit(type, options) {
      const task = await the.client.submit(type, undefined, options);
      return {
        id: task.id, result: () => task.result(), send: (topic, value) => task.send(topic, value), cancel: () => task.cancel(),
        retry: (fromStep) => the.client.request("TaskRetry", { tasks: [task], fromStep, force: fromStep !== undefined }),
        waits: () => until("the task is suspended", async () => (await task.state()) === "scheduled"),
        async repairChild(force) {
          const { specs } = await the.client.admin("TaskJournal", { tasks: [BigInt(task.id)] });
          const child = the.client.task(decodeEntries(specs[0]!.bytes).find(({ kind }) => kind === StepKind.Child)!.ref);
          if (force) await assert.rejects(the.client.request("TaskRetry", { tasks: [child] }), { reason: "parent_compensated" });
          await the.client.request("TaskRetry", { tasks: [child], force });
          await until("the child is done", async () => (await child.state()) === "done");
        },
      };
    },
  };

  function both(name: string, check: (start: (handler: StepHandler) => Promise<Run>, place: Place) => Promise<void>): void {
    for (const [where, place] of [["in the kit", inKit()], ["on a broker", onBroker]] as const) {
      test(`${name}, ${where}`, () => check(async (handler) => place.submit(await place.serve(handler)), place));
    }
  }

  both("the arguments of a finished step do not matter", async (start, place) => {
    const child = await place.serve(() => "child");
    const task = await start(async (step, { attempt }) => {
      const time = attempt === 1 ? 0 : NaN;
      const values = await Promise.all([
        step.sleep("sleep", time), step.receive("receive", { timeout: time }),
        step.race("race", { topics: attempt === 1 ? ["none"] : [], timeout: time }),
        step.run("run", () => "value", { maxAttempts: time + 1, timeout: time + DAY }),
        step.submit("submit", child, 1, attempt === 1 ? {} : { delay: time, key: "a" } as object).then(() => "child"),
      ]);
      await step.receive("go");
      return values.filter(Boolean);
    });

    await task.waits();
    await task.send("go");
    assert.deepEqual(await task.result(), ["value", "child"]);
  });

  both("a wait that has begun keeps its deadline, whatever its argument has become", async (start) => {
    const task = await start((step, { attempt }) => {
      const time = attempt === 1 ? DAY : NaN;
      return Promise.race([step.sleep("rest", time), step.receive("go", { timeout: time })]);
    });

    await task.waits();
    await task.send("go", 7);
    assert.equal(await task.result(), 7);
  });

  both("a time that has become negative counts as 0", async (start, place) => {
    const child = await place.serve(() => "child");
    let runs = 0;
    const task = await start(async (step) => {
      await step.sleep("sleep", -1);
      return [
        await step.receive("receive", { timeout: -1 }) ?? "none",
        await step.race("race", { topics: ["a"], timeout: -Infinity }) ?? "none",
        await step.run("run", () => runs++, { timeout: -1, maxAttempts: 2, backoff: () => -1 }).catch(codeOf),
        ...await step.wait("wait", [await step.submit("submit", child, 1, { delay: -1 })]),
      ];
    });

    assert.deepEqual([await task.result(), runs], [["none", "none", "TIMEOUT", "child"], 0]);
  });

  both("each attempt has its timeout, and only then does the function get a signal", async (start) => {
    const reasons: unknown[] = [];
    const task = await start(async (step) => [
      await step.run("heeds", async (signal) => {
        if (reasons.length === 0) await once(signal, "abort").then(() => reasons.push(codeOf(signal.reason as HillockError)));
        return "second";
      }, { timeout: 50, backoff: () => 1 }),
      await step.run("ignores", () => latch(), { timeout: 1, maxAttempts: 2, backoff: () => 1 })
        .catch((error: StepFailed) => [error instanceof StepFailed, error.code, error.attempts]),
      await step.run("plain", (...given: unknown[]) => given.length),
    ]);

    assert.deepEqual([await task.result(), reasons], [["second", [true, "TIMEOUT", 2], 0], ["TIMEOUT"]]);
  });

  both("a message goes to the open task with the key, and starts the next one after the inbox is closed", async (_, place) => {
    const child = await place.serve((step) => step.receive("never"));
    const order: string[] = [];
    const type = await place.serve(async (step, { id }) => {
      await step.run("begin", () => order.push(id));
      const items = [await step.receive("first", { topic: "item" }), await step.receive("second", { topic: "item" })];
      assert.equal(await step.closeInbox("close"), true);
      await step.wait("linger", [await step.submit("child", child, 1)]).catch(() => step.run("end", () => order.push("end")));
      return items;
    });
    const add = (value: unknown): Promise<Run> => place.submit(type, { unique: "cart", message: { topic: "item", value } });

    const first = await add(1);
    await first.waits();
    assert.equal((await add(2)).id, first.id);
    await first.waits();
    await assert.rejects(Promise.resolve().then(() => first.send("item", 0)), { code: "WRONG_STATE" });

    const second = await add(3);
    assert.equal((await add(4)).id, second.id);
    await first.waits();
    await first.cancel();
    assert.deepEqual(await first.result(), [1, 2]);

    await until("the next task has begun", async () => (await second.waits(), order.length === 3));
    await second.waits();
    await second.cancel();
    assert.deepEqual([await second.result(), order], [[3, 4], [first.id, "end", second.id, "end"]]);

    await assert.rejects(place.submit(type, { message: { topic: "item" } }), /message needs a key in unique/);
    await assert.rejects(place.submit(type, { unique: "a", message: { topic: "" } }), /the topic must be/);
    await assert.rejects(add("x".repeat(17_000)), { code: "INVALID_INPUT", message: /then call task.send/ });
  });

  both("a message for a cancelled run starts the next one, which gives the key back if it ends first", async (_, place) => {
    const ended: string[] = [];
    const type = await place.serve(async (step, { id }) => {
      const undo = step.compensation();
      const value = await step.receive("paid").catch(() => undo.receive("refunded"));
      ended.push(id);
      return value;
    });
    const send = (topic: string, value: number): Promise<Run> => place.submit(type, { unique: "order", message: { topic, value } });

    const first = await send("placed", 1);
    await first.waits();
    await first.cancel();
    const second = await send("paid", 2);
    assert.notEqual(second.id, first.id);

    await second.cancel();
    assert.equal((await place.submit(type, { unique: "order" })).id, first.id);
    const third = await send("paid", 3);
    await third.waits();
    await first.send("refunded", 0);
    assert.deepEqual([await third.result(), await first.result(), ended], [3, 0, [first.id, third.id]]);
  });

  both("a new round waits for running attempts, and starts no further step", async (start) => {
    const ran: string[] = [];
    const task = await start(async (step) => {
      const round = await step.carried({ count: 0 });
      if (round.count === 1) return ran;

      const running = latch();
      const slow = step.run("slow", () => (running.open(), setTimeout(20).then(() => ran.push("slow"))));
      void slow.then(() => step.run("next", () => ran.push("next")));
      await running;
      return Promise.all([step.receive("never"), step.continueAsNew({ count: 1 }), step.continueAsNew({ count: 2 })]);
    });

    assert.deepEqual(await task.result(), ["slow"]);
  });

  both("a cancellation that arrives while a round waits to end is not lost", async (start) => {
    const [ran, submitted] = [[] as string[], latch<Run>()];
    const task = await start(async (step) => {
      const undo = step.compensation();
      const running = latch();
      void step.run("slow", async () => (running.open(), void await (await submitted).cancel()));
      await running;
      await step.continueAsNew().finally(() => undo.run("refund", () => ran.push(step.key("refund"))));
    });

    submitted.open(task);
    await assert.rejects(task.result(), { code: "CANCELLED" });
    assert.match(ran.join(), /^[\da-f]{16}-\d+-refund$/);
  });

  both("a refused round is refused again, under a name that is otherwise free", async (start) => {
    const submitted = latch<Run>();
    const task = await start(async (step) => {
      await step.run("cancel", async () => void await (await submitted).cancel());
      return [await step.continueAsNew().catch(codeOf), await step.continueAsNew().catch(codeOf)];
    });
    submitted.open(task);
    assert.deepEqual(await task.result(), ["CANCELLED", "CANCELLED"]);

    assert.equal(await (await start((step) => step.run("continue_as_new", () => "done"))).result(), "done");
    const clash = await start((step) => step.sleep("continue_as_new", 0).then(() => step.continueAsNew()));
    await assert.rejects(clash.result(), /needs the name of step "continue_as_new"/);
  });

  both("a key that was taken before the journal was read is never silently wrong", async (start) => {
    const misuse = { message: /step.key\("charge"\) was called before the first step.*carried/ };
    const early = await start((step) => step.continueAsNew(step.key("charge")));
    await assert.rejects(early.result(), misuse);

    const later = await start((step, { attempt }) => (attempt === 1 ? step.continueAsNew() : step.carried(step.key("charge"))));
    await assert.rejects(later.result(), misuse);

    const reset = await start(async (step) => {
      const key = step.key("charge");
      await step.run("charge", () => key);
      await step.run("ship", decline);
    });
    await assert.rejects(reset.result(), /declined/);
    await reset.retry();
    await assert.rejects(reset.result(), /declined/);
    await reset.retry("charge");
    await assert.rejects(reset.result(), misuse);
  });

  both("misuse of races and rounds ends the task", async (start) => {
    const cases: [RegExp, (step: Steps) => Promise<unknown>][] = [
      [/needs at least one topic or child/, (step) => step.race("a", { timeout: 1 })],
      [/topics must be an array/, (step) => step.race("a", { topics: "yes" as never })],
      [/a topic must be/, (step) => step.race("a", { topics: ["a\nb"] })],
      [/unknown option "topic"/, (step) => step.race("a", { topic: "yes" } as never)],
      [/timeout must be a number/, (step) => step.run("a", () => 1, { timeout: "1s" as never })],
      [/unknown option "message"/, (step) => step.submit("a", "child", 1, { message: { topic: "a" } } as never)],
      [/cannot follow step.closeInbox/, (step) => step.closeInbox("a").then(() => step.continueAsNew())],
      [/continueAsNew is inside the function/, (step) => step.run("a", () => step.continueAsNew())],
      [/continueAsNew: a function has no JSON form/, (step) => step.continueAsNew(decline)],
    ];
    for (const [message, handler] of cases) await assert.rejects((await start((step) => handler(step).catch(codeOf))).result(), message);

    const generator = await start(async function* (step) {
      yield 1;
      await step.continueAsNew();
    });
    await assert.rejects(generator.result(), /cannot follow a yield/);
  });

  both("a retry takes the repaired child that has won a race, unless a step has acted on its failure", async (start, place) => {
    for (const compensates of [false, true]) {
      let runs = 0;
      const child = await place.serve(() => (++runs === 1 ? decline() : "fine"));
      const task = await start(async (step) => {
        const winner = await step.race("first", { topics: ["stop"], children: [await step.submit("child", child, 1)] });
        return winner.child!.result().catch(async (error: unknown) => {
          if (compensates) await step.run("refund", () => 1);
          throw error;
        });
      });

      await assert.rejects(task.result(), /declined/);
      await task.repairChild(compensates);
      await task.retry();
      await (compensates ? assert.rejects(task.result(), /declined/) : task.result());
    }
  });

  both("a cancellation waits for a branch that is late for its steps, or in hold", async (start) => {
    const ran: string[] = [];
    const task = await start(async (step, { attempt }) => {
      const late = async (): Promise<void> => {
        await (attempt === 1 ? step.hold(setTimeout(0)) : setTimeout(20));
        await step.run("book", () => 1);
        await step.hold(setTimeout(attempt === 1 ? 0 : 20));
        if (attempt > 1) await step.run("forward", () => ran.push("forward"));
      };
      const ends = await Promise.allSettled([step.receive("never"), late()]);
      return ends.map(({ status }) => status);
    });

    await task.waits();
    await task.cancel();
    assert.deepEqual([await task.result(), ran], [["rejected", "rejected"], []]);
  });

  both("parallel branches submit equal children as compensation", async (start, place) => {
    const refund = await place.serve(() => "refunded");
    const task = await start(async (step) => {
      const undo = step.compensation();
      return undo.wait("all", await Promise.all(range(2).map((at) => undo.submit(`refund-${at}`, refund, at))));
    });

    assert.deepEqual(await task.result(), ["refunded", "refunded"]);
  });

  both("a round cannot end after a yield of an earlier delivery", async (start) => {
    const task = await start(async function* (step, { attempt }) {
      if (attempt === 1) yield 1;
      if (await step.carried(false)) return;

      await step.receive("go");
      await step.continueAsNew(true);
    });

    await task.waits();
    await task.send("go");
    await assert.rejects(task.result(), /cannot follow a yield/);
  });

  both("a step can read the failure of a child during a cancellation", async (start, place) => {
    const child = await place.serve(decline);
    const [submitted, seen] = [latch<Run>(), [] as unknown[]];
    const task = await start(async (step) => {
      const undo = step.compensation();
      const failed = await step.waitAny("first", [await step.submit("child", child, 1)]);
      await step.run("cancel", async () => void await (await submitted).cancel());
      seen.push(await undo.run("report", () => failed.result().catch(codeOf)));
    });

    submitted.open(task);
    await task.result();
    assert.deepEqual(seen, ["PERMANENT"]);
  });

  both("a message that arrives while the inbox closes is received or refused", async (start) => {
    const task = await start(async (step) => {
      const got = [await step.receive("first", { topic: "item" })];
      while (!(await step.closeInbox(`close-${got.length}`))) got.push(await step.receive(`item-${got.length}`, { topic: "item" }));
      return got;
    });

    await task.waits();
    const result = task.result();
    const confirmed: number[] = [];
    await (async () => {
      for (const at of range(20)) confirmed.push((await task.send("item", at), at));
    })().catch((error: HillockError) => assert.equal(error.code, "WRONG_STATE"));
    assert.deepEqual(await result, confirmed);
  });
});

test("a marked refund that is being retried outlasts the cancellation of an abandoned wait", async () => {
  let refunds = 0;
  const tester = new StepTester().work("order", async (_, { step, attempt }) => {
    const undo = step.compensation();
    const approval = step.receive("approval").catch(codeOf);
    await step.run("ship", decline).catch(() => (attempt > 1 ? approval : undefined));
    await undo.run("refund", () => assert.ok(++refunds > 1), { backoff: () => DAY });
  });
  const task = tester.submit("order", undefined);

  await tester.advance();
  task.cancel();
  await task.result();
  assert.equal(refunds, 2);
});

test("the tester runs many rounds, and keeps only the steps of the last", async () => {
  const task = new StepTester().work("loop", async (_, { step }) => {
    const round = await step.carried(1);
    await step.run("work", () => round);
    return round < 1000 ? step.continueAsNew(round + 1) : step.key("work");
  }).submit("loop", undefined);

  assert.deepEqual([await task.result(), task.steps], ["0000000000000000-1.999-work", ["work"]]);
});
