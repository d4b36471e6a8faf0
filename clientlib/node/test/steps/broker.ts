// Steps against a real broker. A receive stands in for a long sleep where a test needs a suspension, so that no test waits for a time.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { bytes, defineTask, PermanentError, RetryLater, StepFailed, TransientError } from "../../src/index.js";
import type { Context, HillockError, Steps, Task, WorkOptions } from "../../src/index.js";
import { decodeEntries } from "../../src/steps/entries.js";
import { StepKind, TaskState } from "../../src/wire/index.js";
import { clientFor, latch, range, shared } from "../clients.js";
import { brokerFor, program, until } from "../support.js";

const DAY = 86_400_000;
const hillock = async (url: string, ...words: string[]): Promise<string> =>
  (await promisify(execFile)(program("hillock"), ["--server", url, ...words])).stdout;
const suspended = (task: Task): Promise<boolean> => until("the task is suspended", async () => (await task.state()) === "scheduled");
const decline = (): never => {
  throw new PermanentError("declined");
};

describe("steps on a broker", { concurrency: true }, () => {
  const the = shared({ settings: { queue_backoff_min: "1ms", queue_backoff_max: "1ms", session_grace: "100ms" } });

  async function start(type: string, handler: (step: Steps, ctx: Context) => unknown, options?: WorkOptions): Promise<Task> {
    await the.client.work(type, (_, ctx) => handler(ctx.step, ctx), options);
    return the.client.submit(type, undefined);
  }

  const redrive = (task: Task): Promise<unknown> => the.client.admin("TaskRetry", { tasks: [BigInt(task.id)] });

  test("a run goes on after kill -9 of its worker, with changed code", async (t) => {
    const source = `const { Client } = require(process.argv[1]);
      new Client({ url: process.argv[2] }).work("crash", async (_, { step }) => {
        await step.run("kept", () => step.key("kept"));
        await step.run("dropped", () => 1);
        await step.run("fatal", () => process.kill(process.pid, "SIGKILL"));
      });`;
    const task = await the.client.submit("crash", undefined);
    const child = spawn(process.execPath, ["-e", source, require.resolve("../../src/index.js"), the.broker.url]);
    t.after(() => child.kill("SIGKILL"));
    assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
    await the.client.work("crash", async (_, { step }) =>
      [await step.run("new", () => new Date(0)), await step.run("kept", decline), await step.run("fatal", () => undefined)]);
    const key = `${the.client.session.welcome!.store.toString(16).padStart(16, "0")}-${task.id}-kept`;
    assert.deepEqual(await task.result(), ["1970-01-01T00:00:00.000Z", key, null]);
  });

  test("a step has its own retries, and its final failure is the same in a replay", async () => {
    const [seen, runs]: [unknown[], string[]] = [[], []];
    const task = await start("retries", async (step) => {
      const errors = [new RetryLater(1), new RetryLater(1), new TransientError("busy", { retryAfter: 1 })];
      await step.run("flaky", () => (errors.length > 0 ? Promise.reject(errors.shift()!) : 1), { maxAttempts: 2 });
      const failing = [
        step.run("tired", () => Promise.reject(new Error(`run ${runs.push("tired")}`)), { maxAttempts: 3, backoff: () => 1 }),
        step.run("declined", decline),
        step.run("picky", () => Promise.reject(new TypeError("no")), { retryIf: () => false }),
        step.run("unencodable", () => () => 1),
      ].map((one) => one.catch((error: StepFailed) => [error instanceof StepFailed, error.step, error.code, error.attempts, error.text]));
      seen.push(await Promise.all(failing));
      await step.receive("go");
    });
    await until("the steps have failed", () => seen.length > 0);
    await suspended(task);
    await task.send("go");
    await task.result();
    assert.deepEqual(seen, Array(2).fill([
      [true, "tired", "INTERNAL", 3, "Error: run 3"], [true, "declined", "PERMANENT", 1, "declined"],
      [true, "picky", "INTERNAL", 1, "TypeError: no"],
      [true, "unencodable", "INVALID_INPUT", 1, "its value cannot be encoded: a function has no JSON form"],
    ]));
  });

  test("the count of a step's attempts and the end of a sleep survive a suspension", async () => {
    const began = performance.now();
    let runs = 0;
    const task = await start("later", (step) => Promise.all([
      step.sleep("nap", 1500).then(() => step.run("waited", () => performance.now() - began >= 1490)),
      step.run("twice", () => Promise.reject(new Error(`run ${++runs}`)), { maxAttempts: 2, backoff: () => 1500 }).catch(String),
    ]));
    assert.deepEqual(await task.result(), [true, 'StepFailed: step "twice" failed after 2 attempts: Error: run 2']);
  });

  test("a waiting branch does not hold up another, and ends while another runs", async () => {
    const [ran, running, received] = [[] as number[], latch(), latch()];
    const task = await start("parallel", (step) => Promise.race([
      step.sleep("long", DAY),
      step.sleep("short", 20).then(() => step.receive("early")).then(() => received.open()).then(() => step.receive("late")),
      (async () => {
        for (const at of range(3)) await step.run(`run-${at}`, () => ran.push(at));
        await step.run("slow", () => (running.open(), received));
        await step.receive("never");
      })(),
    ]));
    await running;
    await task.send("early");
    await suspended(task);
    await task.send("late", 7);
    assert.deepEqual([await task.result(), ran], [7, [0, 1, 2]]);
  });

  const hasEntry = (task: Task, name: string, state: number): Promise<boolean> => until(`the journal has ${name}`, async () => {
    const { specs } = await the.client.admin("TaskJournal", { tasks: [BigInt(task.id)] });
    return specs.some((page) => decodeEntries(page.bytes).some((entry) => entry.name === name && entry.state === state));
  });

  test("a branch that is late for its step wakes the task, and gets more time", async () => {
    const task = await start("late", (step) => Promise.race([
      step.sleep("rest", DAY), new Promise((resolve) => setTimeout(resolve, 300)).then(() => step.receive("go")),
    ]));
    await hasEntry(task, "go", TaskState.Scheduled);
    await suspended(task);
    await task.send("go", 7);
    assert.equal(await task.result(), 7);
    const { specs } = await the.client.admin("TaskJournal", { tasks: [BigInt(task.id)] });
    assert.ok(decodeEntries(specs[0]!.bytes).every(({ kind }) => kind !== StepKind.Redrive));
  });

  test("a branch in hold needs no replay", async () => {
    const task = await start("held", (step, { attempt }) => Promise.race([
      step.sleep("rest", DAY), step.hold(new Promise((resolve) => setTimeout(resolve, 100))).then(() => step.run("slow", () => attempt)),
    ]));
    assert.equal(await task.result(), 1);
  });

  test("a wait that a replay has not reached still wakes the task", async () => {
    let [names, deliveries] = [["a", "b"], 0];
    const task = await start("unreached", (step, { attempt }) => {
      deliveries = attempt;
      return Promise.all([step.sleep("rest", DAY), ...names.map((name) => step.receive(name))]);
    });
    await suspended(task);
    names = ["a"];
    await task.send("a");
    await hasEntry(task, "a", TaskState.Done);
    await suspended(task);
    await task.send("b");
    await until("a replay misses the message", () => deliveries > 2);
    names = ["a", "b"];
    await hasEntry(task, "b", TaskState.Done);
  });

  test("a redrive goes past a message that cannot be decoded", async () => {
    const task = await start("garbled", async (step) => [await step.receive("note"), await step.receive("go")]);
    for (const bad of ["{", "}"]) {
      await task.send("note", Buffer.from(bad), { codec: bytes });
      await until("the task is dead", async () => (await task.state()) === "dead");
      await redrive(task);
      await suspended(task);
    }
    await task.send("note", 7);
    await hasEntry(task, "go", TaskState.Scheduled);
    await suspended(task);
    await task.send("go", 8);
    assert.deepEqual(await task.result(), [7, 8]);
  });

  test("messages are kept, taken in order and once, and a wait can be repeated", async () => {
    const task = await the.client.submit("remind", undefined, { key: "order-17" });
    for (const value of ["first", "repeat"]) await task.send("note", value, { key: "once" });
    await task.send("note", Buffer.from("{"), { codec: bytes });
    await task.send("note", "x".repeat(600_000));
    let reminders = 0;
    await the.client.work("remind", async (_, { step }) => {
      const note = (name: string): Promise<string> => step.receive<string>(name, { topic: "note" });
      const notes = [await note("a"), await note("b").catch((error: HillockError) => error.code), (await note("c")).length];
      for (let round = 0; ; round++) {
        const answer = await step.receive(`wait-${round}`, { topic: "approval", timeout: round < 2 ? round * 10 : DAY });
        if (answer !== undefined) return [...notes, answer];
        await step.run(`remind-${round}`, () => ++reminders);
      }
    });
    await suspended(task);
    assert.equal(await the.client.send({ type: "remind", key: "order-17" }, "approval"), task.id);
    assert.deepEqual([await task.result(), reminders], [["first", "INVALID_INPUT", 600_000, null], 2]);
    await assert.rejects(task.send("note"), { code: "WRONG_STATE" });
    await assert.rejects(task.send("a\n"), { code: "INVALID_INPUT", message: /topic/ });
    await assert.rejects(the.client.send({ type: "remind", key: "" }, "note"), { code: "INVALID_INPUT" });
  });

  test("a task wakes for a topic that does not fit into its suspension", async () => {
    const topics = range(8).map((at) => String(at).repeat(200));
    const task = await start("topics", (step) => Promise.race(topics.map((topic) => step.receive(topic))));
    await suspended(task);
    await task.send(topics[7]!, "last");
    assert.equal(await task.result(), "last");
  });

  test("a parent waits for all children or the first, and gets their results and errors", async () => {
    const child = defineTask<number, string>("child");
    const [inputs, slow] = [[] as number[], latch()];
    await the.client.work(child, async (size) => {
      inputs.push(size);
      if (size === 1) await slow;
      return size < 0 ? decline() : "x".repeat(size);
    }, { concurrency: 4 });
    const task = await start("parent", async (step) => {
      const children = await Promise.all([1, 2_000_000].map((size) => step.submit(`size-${size}`, child, size)));
      const first = await step.waitAny("first", children);
      await step.run("release", () => slow.open());
      const sizes = [await first.result(), ...(await step.wait("all", children))].map(({ length }) => length);
      assert.equal(await step.run("large", () => "y".repeat(900_000)), "y".repeat(900_000));
      assert.deepEqual([sizes, await step.wait("none", [])], [[2_000_000, 1, 2_000_000], []]);
      await step.wait("failed", [children[0]!, await step.submit("bad", child, -1)]);
    });
    await assert.rejects(task.result(), { code: "DEPENDENCY", state: "dead", message: /is a dead letter: declined/ });
    assert.deepEqual(inputs.sort(), [-1, 1, 2_000_000]);
  });

  test("a cancellation ends the waiting steps, and compensation may wait and have children", async () => {
    await the.client.work("refund", () => "refunded");
    const seen: unknown[] = [];
    const task = await start("cancel.sleep", async (step) => {
      const waits = await Promise.allSettled([step.sleep("rest", DAY), step.receive("never")]);
      await step.sleep("pause", 5);
      seen.push(await step.wait("refunded", [await step.submit("refund", "refund", undefined)]));
      throw (waits as PromiseRejectedResult[])[1]!.reason;
    });
    await suspended(task);
    await task.cancel();
    await assert.rejects(task.result(), { code: "CANCELLED", state: "cancelled" });
    assert.deepEqual(seen, [["refunded"]]);
    await redrive(task); // it has compensated, so it cannot go on
    await assert.rejects(task.result(), { state: "cancelled" });
  });

  test("a cancellation lets a running step finish, and an interruption does not", async () => {
    const [running, cancelled, ran] = [latch(), latch(), [] as string[]];
    const task = await start("cancel.run", async (step, { signal }) => {
      await step.run("charge", () => (running.open(), cancelled));
      await step.run("ship", () => ran.push("ship")).catch(async (error) => {
        await step.run("refund", () => ran.push(`refund ${signal.aborted}`));
        throw error;
      });
    });
    await running;
    await task.cancel();
    cancelled.open();
    await assert.rejects(task.result(), { state: "cancelled" });

    const stuck = latch();
    const other = await start("interrupt", (step, { signal }) =>
      step.run("stuck", () => (stuck.open(), once(signal, "abort"))).finally(() => ran.push("settled")));
    await stuck;
    await the.client.admin("TaskInterrupt", { tasks: [BigInt(other.id)] });
    await assert.rejects(other.result(), { state: "cancelled" });
    assert.deepEqual(ran, ["refund false"]);
  });

  test("a handler that returns leaves no step behind", async () => {
    const [running, aborted] = [latch(), latch()];
    let later = 0;
    const task = await start("leaves", async (step, { signal }) => {
      void step.sleep("rest", DAY).then(() => later++);
      void step.run("slow", () => (running.open(), once(signal, "abort").then(() => aborted.open()))).then(() => later++);
      await running;
      return "early";
    });
    assert.equal(await task.result(), "early");
    await aborted;
    const { specs } = await the.client.admin("TaskJournal", { tasks: [BigInt(task.id)] });
    assert.deepEqual([decodeEntries(specs[0]!.bytes).map(({ kind, state }) => [kind, state]), later],
      [[[StepKind.Sleep, TaskState.Scheduled]], 0]);
  });

  test("a refused child ends the delivery, so the handler cannot compensate for what is not stored", async () => {
    const task = await start("refused", (step) => step.submit("kid", "no such name", 1).catch(() => "caught"));
    await assert.rejects(task.result(), { message: /step "kid": cannot submit no such name/ });
  });

  test("a redrive takes the result of a child that was repaired", async () => {
    let runs = 0;
    await the.client.work("repaired", () => (++runs === 1 ? decline() : "fine"));
    let id = "";
    const task = await start("repairs", async (step) => {
      const child = await step.submit("kid", "repaired", undefined);
      id = child.id;
      return step.wait("all", [child]);
    });
    await assert.rejects(task.result(), { state: "dead" });
    await redrive({ id } as Task);
    await the.client.task(id).result();
    await redrive(task);
    assert.deepEqual(await task.result(), ["fine"]);
  });

  test("a compensation starts after the parallel step that was running at the cancellation", async () => {
    const [ran, running] = [[] as string[], latch()];
    const task = await start("cancel.parallel", async (step) => {
      const charge = step.run("charge", async () => {
        running.open();
        await new Promise((resolve) => setTimeout(resolve, 800));
        ran.push("charge");
      });
      await Promise.all([charge, step.receive("never")]).finally(() => step.run("refund", () => ran.push("refund")));
    });
    await running;
    await task.cancel();
    await assert.rejects(task.result(), { state: "cancelled" });
    assert.deepEqual(ran, ["charge", "refund"]);
  });

  test("a redrive repeats a failed step despite a parallel one", async () => {
    const ran: string[] = [];
    const task = await start("redrive.parallel", async (step) => {
      const ship = step.run("ship", () => (ran.push("ship") === 1 ? Promise.reject(new Error("no van")) : 1), { maxAttempts: 1 });
      await step.run("mail", () => ship.catch(() => ran.push("mail")));
      await ship;
    });
    await assert.rejects(task.result(), { state: "dead" });
    await redrive(task);
    await task.result();
    assert.deepEqual(ran, ["ship", "mail", "ship"]);
  });

  test("a redrive repeats the failed step, unless a later step has begun", async () => {
    for (const compensates of [false, true]) {
      const ran: string[] = [];
      const task = await start(`redrive.${compensates}`, async (step) => {
        await step.run("charge", () => ran.push("charge"));
        const ship = step.run("ship", () => (ran.push("ship") === 2 ? Promise.reject(new Error("no van")) : 1), { maxAttempts: 1 });
        await ship.catch(async (error) => {
          if (compensates) await step.run("refund", () => ran.push("refund"));
          throw error;
        });
      });
      const failure = { state: "dead", message: /step "ship" failed: Error: no van/ };
      await assert.rejects(task.result(), failure);
      await redrive(task);
      await (compensates ? assert.rejects(task.result(), failure) : task.result());
      assert.deepEqual(ran, ["charge", "ship", compensates ? "refund" : "ship"]);
    }
  });

  test("misuse makes a dead letter at once, even if the handler catches errors", async () => {
    const cases: [RegExp, (step: Steps, ctx: Context) => Promise<unknown>][] = [
      [/"a" is used twice/, (step) => step.run("a", () => 1).then(() => step.sleep("a", 1))],
      [/"b" is inside the function of another step/, (step) => step.run("a", () => step.run("b", () => 1))],
      [/1 to 200 bytes/, (step) => step.run("é".repeat(101), () => 1)],
      [/"a": run: unknown option "retries"/, (step) => step.run("a", () => 1, { retries: 1 } as never)],
      [/"a": the time must be/, (step) => step.sleep("a", NaN)],
      [/"a": a child cannot have the option unique/, (step) => step.submit("a", defineTask("child", { unique: true }), 1)],
      [/"a": pass an array of the children/, (step) => step.wait("a", [{ id: "1", result: decline }])],
      [/no step has waited for child/, async (step) => (await step.submit("a", "unserved", 1)).result()],
    ];
    for (const [at, [message, handler]] of cases.entries()) {
      let deliveries = 0;
      const task = await start(`misuse.${at}`, (step, ctx) => (deliveries++, handler(step, ctx).catch(() => "caught")));
      await assert.rejects(task.result(), { state: "dead", message });
      assert.equal(deliveries, 1);
    }
    const changed = await start("kind", (step, { attempt }) => (attempt > 1 ? step.sleep("a", 1) : step.receive("a")));
    await suspended(changed);
    await changed.send("a");
    await assert.rejects(changed.result(), { state: "dead", message: /"a" was a receive and is now a sleep/ });
    await assert.rejects(the.client.call("kind", undefined), { code: "INVALID_INPUT", message: /a call cannot use steps/ });
    await the.client.workBatch("batch", async (_, [ctx]) => [await ctx!.step.run("a", () => 1)], { size: 1 });
    await assert.rejects((await the.client.submit("batch", 1)).result(), { state: "dead", message: /batch handler cannot use steps/ });
  });

  test("a journal of several pages is replayed, warns once in a delivery, and has a limit", async (t) => {
    const client = clientFor(t, { url: the.broker.url });
    let runs = 0;
    await client.work("pages", async (_, { step }) => {
      const store = (at: number): Promise<unknown> => step.run(`n${at}`, () => (runs++, Buffer.alloc(60_000)), { codec: bytes });
      await Promise.all(range(250).map(store));
      await store(250);
      await step.receive("go");
      for (let at = 251; ; at++) await store(at).catch(() => undefined);
    });
    const task = await client.submit("pages", undefined);
    await suspended(task);
    assert.equal(client.lines.filter((line) => line.includes("at most")).length, 1);
    await task.send("go");
    await assert.rejects(task.result(), { state: "dead", message: /step "n279" cannot be stored/ });
    assert.equal(runs, 280);
  });

  test("a step and a message outlast a restart of the broker", async (t) => {
    const broker = await brokerFor(t);
    const client = clientFor(t, { url: broker.url });
    const [running, killed, ran] = [latch(), latch(), [] as string[]];
    await client.work("restart", async (_, { step }) => {
      await step.run("before", () => ran.push("before"));
      await step.run("during", () => (running.open(), killed));
      return step.receive("go");
    });
    const task = await client.submit("restart", undefined);
    await running;
    await broker.kill();
    killed.open();
    const sent = task.send("go", "yes");
    await broker.restart();
    await sent;
    assert.deepEqual([await task.result(), ran], ["yes", ["before"]]);
  });

  test("a worker with only the permission serve does not count wake-ups as attempts", async (t) => {
    const { url } = await brokerFor(t, { settings: { queue_backoff_min: "1ms", queue_backoff_max: "1ms" } });
    const created = await hillock(url, "principal", "add", "worker", "--namespaces", "lab", "--with-token", "-o", "json");
    const token = created.trim();
    await hillock(url, "acl", "add", "deny", "worker", "*", "*", "--namespace", "lab");
    await hillock(url, "acl", "add", "allow", "worker", "serve", "*", "--namespace", "lab");
    const admin = clientFor(t, { url, namespace: "lab" });
    const task = await admin.submit("limited", undefined);
    let failures = 0;
    for (const round of range(4)) { // each worker is new, so it does not remember the last suspension
      const client = clientFor(t, { url, token });
      const waits = latch();
      const worker = await client.work(defineTask("limited", { maxAttempts: 2 }), async (_, { step }) => {
        for (const at of range(3)) await step.receive(`go-${at}`, { topic: (at === round && waits.open(), "go") });
        if (failures++ === 0) throw new Error("once");
        return (await step.run("large", () => "x".repeat(600_000))).length;
      });
      if (round === 3) break;
      await waits;
      await worker.close();
      await assert.rejects(client.task(task).state(), { code: /PERMISSION|NOT_FOUND/ });
      await task.send("go");
    }
    assert.equal(await task.result(), 600_000);
  });
});

// This one runs alone, because a garbage collection stalls the others.
test("a suspended handler sees nothing, frees its slot, ends its hook and is collected", async (t) => {
  const { url } = await brokerFor(t);
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc") as () => void;
  const [held, events] = [[] as WeakRef<object>[], [] as string[]];
  const aroundHandler = (_: unknown, run: () => Promise<void>): Promise<unknown> => run().then(() => events.push("hook"));
  for (const [type, hooks] of [["parked", {}], ["parked.hook", { aroundHandler }]] as const) {
    const client = clientFor(t, { url, hooks });
    await client.work(type, async (_, { step }) => {
      const local = {};
      held.push(new WeakRef(local));
      await step.sleep("rest", DAY).finally(() => events.push("finally"));
      return local;
    });
    await Promise.all((await client.submitMany(type, range(3))).map(suspended));
    assert.deepEqual(client.lines.filter((line) => !line.startsWith("connected")), []);
  }
  await until("the handlers are collected", () => (gc(), held.every((one) => !one.deref())));
  await until("the hooks have ended", () => events.length >= 3);
  assert.deepEqual([held.length, events], [6, ["hook", "hook", "hook"]]);
});
