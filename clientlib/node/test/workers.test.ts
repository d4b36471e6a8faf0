// Workers against a real broker: failures and retries, limits, batches, and stopping.
import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { test } from "node:test";
import { defineTask, InvalidInputError, PermanentError, RateLimited, RetryLater, TransientError } from "../src/index.js";
import type { Context, HillockError, Task, Worker } from "../src/index.js";
import { StepTester } from "../src/testing.js";
import * as wire from "../src/wire/index.js";
import { Lending, WaitGraph } from "../src/worker/lending.js";
import { clientFor, collect, latch, range, shared } from "./clients.js";
import { until } from "./support.js";

const the = shared({ settings: { queue_backoff_min: "1ms", queue_backoff_max: "1ms", cancel_grace: "1h" } });

async function run(type: string, input: unknown, options = {}): Promise<unknown> {
  return (await the.client.submit(type, input, options)).result();
}

async function untilAborted({ signal }: Context): Promise<never> {
  if (!signal.aborted) await once(signal, "abort");
  throw signal.reason;
}

const reaches = (task: Task, state: string): Promise<boolean> => until(`the task is ${state}`, async () => (await task.state()) === state);

test("the class of an error decides what happens to the task", async () => {
  class Declined extends Error {}
  const hostile = new Proxy({}, { get: () => assert.fail("get"), getPrototypeOf: () => assert.fail("prototype") });
  const cases: [unknown, Partial<HillockError>, number][] = [
    [new Declined("no", { cause: new Error("root") }), { code: "INTERNAL", state: "dead", exceptionClass: "Declined" }, 2],
    [new TransientError("later", { retryAfter: 1 }), { code: "TRANSIENT", state: "dead" }, 2],
    [new TransientError("soon", { retryAfter: -1 }), { code: "TRANSIENT", state: "dead" }, 2],
    [new PermanentError("never", { appCode: 51 }), { code: "PERMANENT", state: "dead", appCode: 51 }, 1],
    [new InvalidInputError("bad"), { code: "INVALID_INPUT", state: "failed" }, 1],
    [new Error("é\0".repeat(9000)), { code: "INTERNAL", exceptionClass: "Error" }, 2],
    [undefined, { code: "INTERNAL" }, 2],
    [hostile, { code: "INTERNAL" }, 2],
  ];
  const runs = cases.map(() => 0);
  await the.client.work("classes", (at: number) => {
    runs[at]!++;
    throw cases[at]![0];
  });
  for (const [at, [, expected]] of cases.entries()) await assert.rejects(run("classes", at, { maxAttempts: 2 }), expected);
  assert.deepEqual(runs, cases.map(([, , count]) => count));
  await assert.rejects(run("classes", 0, { maxAttempts: 1 }), { text: /: Declined: no$/, remoteStack: /at .*Caused by: Error: root/s });
  await the.client.work("classes.outer", () => run("classes", 3));
  await assert.rejects(run("classes.outer", 1), { code: "DEPENDENCY", appCode: 51, message: /never/ });
});

test("the worker enforces its retry options and its definition for any producer", async () => {
  const delays: number[] = [];
  const options = { retryIf: (error: unknown) => !(error instanceof TypeError), backoff: (failures: number) => delays.push(failures) };
  await the.client.work(defineTask("policy", { maxAttempts: 3 }), (input, { attempt }) => {
    throw input === "fatal" ? new TypeError("fatal") : attempt === 2 ? new RetryLater(0) : new Error(`attempt ${attempt}`);
  }, options);
  await assert.rejects(run("policy", "again"), { state: "dead", message: /attempt 4/ });
  await assert.rejects(run("policy", "fatal"), { state: "dead", message: /fatal/ });
  assert.deepEqual(delays, [1, 2]);
  for (const [name, limit] of [["policy.once", { atMostOnce: true }], ["policy.twice", { maxAttempts: 2 }]] as const) {
    await the.client.work(defineTask(name, { ...limit, attemptTimeout: 20 }), (_, context) => untilAborted(context));
    await assert.rejects(run(name, 1), { state: "dead", code: "TIMEOUT" });
  }
});

test("RateLimited pauses the flow key, and gives back its prefetched tasks", async () => {
  const tasks = await the.client.submitMany("limited", ["a", "a", "b"], { flowKey: String });
  const seen: unknown[] = [];
  await the.client.work("limited", async (key) => {
    await until("all are fetched", async () => seen.length > 0 || (await tasks[1]!.state()) === "leased");
    if (seen.push(key) && key === "a" && seen.indexOf("a") === seen.length - 1) throw new RateLimited(3_600_000);
  }, { prefetch: 5 });
  await tasks[2]!.result();
  await Promise.all([reaches(tasks[0]!, "ready"), reaches(tasks[1]!, "ready")]);
  assert.deepEqual([...seen].sort(), ["a", "b"]);
  await the.client.admin("QueueResume", { name: "limited" });
  await tasks[0]!.result();
  assert.equal((await the.client.show(tasks[0]!)).failed, 0);
});

test("concurrency and prefetch bound what a worker runs and holds", async () => {
  const tasks = await the.client.submitMany("bounded", range(10));
  const release = latch();
  await the.client.work("bounded", () => release, { concurrency: 3, prefetch: 2 });
  const expected = "leased leased ready ready ready ready ready started started started";
  await until(expected, async () => (await Promise.all(tasks.map((task) => task.state()))).sort().join(" ") === expected);
  release.open();
  await Promise.all(tasks.map((task) => task.result()));
});

test("cancel and the time limit abort the signal, and extend moves the limit", async () => {
  const reasons: string[] = [];
  await the.client.work("stopped", async (extension: number, context) => {
    if (extension) context.extend(extension);
    await untilAborted(context).catch((reason: HillockError) => reasons.push(reason.code));
    context.throwIfAborted();
  });
  const task = await the.client.submit("stopped", 0);
  await reaches(task, "started");
  await task.cancel();
  await assert.rejects(task.result(), { state: "cancelled" });
  await assert.rejects(run("stopped", 1, { attemptTimeout: 3_600_000, maxAttempts: 1 }), { code: "TIMEOUT", state: "dead" });
  await until("both have stopped", () => reasons.length === 2);
  assert.deepEqual(reasons, ["CANCELLED", "TIMEOUT"]);
});

test("a retried generator skips what it has stored, and can be paused", async () => {
  const paused = latch();
  await the.client.work("resumed", async function* (_, { attempt }) {
    yield `first in ${attempt}`;
    if (attempt === 1) throw new TransientError();
    await paused;
    yield `second in ${attempt}`;
  });
  const task = await the.client.submit("resumed", 1);
  await until("the second attempt runs", async () => (await the.client.show(task)).failed === 1 && (await task.state()) === "started");
  await the.client.admin("TaskPause", { tasks: [BigInt(task.id)] });
  await task.state();
  paused.open();
  await until("it has paused", async () => (await the.client.show(task)).phase === wire.Phase.Paused);
  await the.client.admin("TaskResume", { tasks: [BigInt(task.id)] });
  assert.deepEqual(await collect(task.yields()), ["first in 1", "second in 2"]);
});

test("a task that waits for a task of its own type lends it its slot", async () => {
  await the.client.work("factorial", async (n: number) => (n < 2 ? 1 : n * ((await run("factorial", n - 1)) as number)));
  assert.equal(await run("factorial", 5), 120);
});

test("workers with a shared queue each get their own type, and parameters select a worker", async () => {
  const [upper, lower] = ["shared.upper", "shared.lower"].map((name) => defineTask<string, string>(name, { queue: "shared" }));
  await the.client.work(upper!, (text) => text.toUpperCase());
  await the.client.work(lower!, (text) => text.toLowerCase(), { params: { gpu: true } });
  const tasks = await Promise.all(range(20).map((at) => the.client.submit(at % 2 ? lower! : upper!, "aB")));
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result())), range(20).map((at) => (at % 2 ? "ab" : "AB")));
  assert.equal(await run("shared.lower", "aB", { require: { gpu: true } }), "ab");
  await the.client.work("any", (_, { type }) => type, { byQueue: true });
  assert.equal(await run("some.type", 1, { queue: "any" }), "some.type");
});

test("a refused worker is an error, and leaves the others alone", async () => {
  await the.client.work("survivor", () => "alive");
  await assert.rejects(the.client.work("refused", () => 1, { params: { "hillock.reserved": 1 } }), { code: "INVALID_INPUT" });
  await assert.rejects(the.client.work("refused", () => 1, { concurrency: 0 }), /concurrency must be/);
  await assert.rejects(the.client.work("refused", () => 1, { params: { "no name": 1 } }), { code: "INVALID_INPUT" });
  assert.equal(await run("survivor", 1), "alive");
});

test("a batch has one flow key, and each of its tasks has its own outcome", async () => {
  const tasks = await the.client.submitMany("batch", ["a1", "b1", "a2", "b2", "a3", "b!"], { flowKey: (text) => (text as string)[0] });
  const batches: string[] = [];
  await the.client.workBatch("batch", (texts: string[]) => {
    batches.push(texts.join());
    return texts.map((text) => (text.endsWith("!") ? new PermanentError("bang") : text.length));
  }, { size: 3, wait: 3_600_000, prefetch: 10 });
  const outcomes = await Promise.all(tasks.map((task) => task.result().catch((error: HillockError) => error.code)));
  assert.deepEqual(outcomes, [2, 2, 2, 2, 2, "PERMANENT"]);
  assert.deepEqual(batches.sort(), ["a1,a2,a3", "b1,b2,b!"]);
  await the.client.workBatch("batch.short", (inputs) => inputs, { size: 100, wait: 1 });
  assert.equal(await run("batch.short", 7), 7);
  await the.client.workBatch("batch.bytes", (inputs) => inputs, { size: 100, wait: 3_600_000, maxBytes: 10 });
  assert.equal(await run("batch.bytes", "more than ten bytes"), "more than ten bytes");
});

test("when a batch throws, only the task that also fails alone uses an attempt", async () => {
  const tasks = await the.client.submitMany("poison", [1, 0, 2], { maxAttempts: 1 });
  await the.client.workBatch("poison", (inputs) => (inputs.includes(0) ? assert.fail("zero") : inputs), { size: 3, wait: 3_600_000 });
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result().catch((error: HillockError) => error.state))), [1, "dead", 2]);
});

test("close waits for running tasks and gives back the others, until the grace period ends", async () => {
  const tasks = await the.client.submitMany("closing", ["finishes", "hangs", "waits"]);
  const release = latch();
  const worker = await the.client.work("closing", (input, context) => (input === "hangs" ? untilAborted(context) : release), {
    concurrency: 2, prefetch: 1,
  });
  await Promise.all(["started", "started", "leased"].map((state, at) => reaches(tasks[at]!, state)));
  const closing = worker.close();
  await reaches(tasks[2]!, "ready");
  release.open();
  await tasks[0]!.result();
  assert.equal(await tasks[1]!.state(), "started");
  await Promise.all([worker.close({ grace: 0 }), closing, worker.closed]);
  await reaches(tasks[1]!, "ready");
  assert.equal((await the.client.show(tasks[1]!)).failed, 0);
});

test("tasks that a worker gives back keep their order", async (t) => {
  for (const reason of ["close", "drain", "grace"]) {
    const type = `returned.${reason}`;
    const tasks = await the.client.submitMany(type, range(8));
    const release = latch();
    const worker = await clientFor(t, { url: the.broker.url, name: type }).work(type, () => release, { concurrency: 2, prefetch: 4 });
    await Promise.all([reaches(tasks[1]!, "started"), reaches(tasks[5]!, "leased")]);
    if (reason === "drain") await the.client.admin("WorkerDrain", { name: type });
    else void worker.close(reason === "grace" ? { grace: 0 } : {});
    await reaches(tasks[2]!, "ready");
    release.open();
    await worker.closed;

    const seen: unknown[] = [];
    await the.client.work(type, (input) => void seen.push(input));
    await Promise.all(tasks.map((task) => task.result()));
    assert.deepEqual(seen, range(8).slice(reason === "grace" ? 0 : 2), reason);
  }
});

test("prefetched tasks run by priority, and then in the order of their arrival", async () => {
  const [release, seen] = [latch(), [] as unknown[]];
  await the.client.work("ranked", (input) => (seen.push(input) === 1 ? release : undefined), { prefetch: 4 });
  const tasks: Task[] = [];
  for (const [input, priority] of [["first", 1], ["low", 1], ["high", 9], ["later", 1], ["higher", 20]] as const) {
    tasks.push(await the.client.submit("ranked", input, { priority }));
    await reaches(tasks.at(-1)!, input === "first" ? "started" : "leased");
  }
  release.open();
  await Promise.all(tasks.map((task) => task.result()));
  assert.deepEqual(seen, ["first", "higher", "high", "low", "later"]);
});

test("a busy handler does not use up the credit of another one whose queue it shares", async (t) => {
  const client = clientFor(t, { url: the.broker.url });
  const [host, release] = [defineTask("host", { queue: "hosted" }), latch()];
  await client.work(host, () => "free");
  await client.work("guest", () => release);
  const guests = await the.client.submitMany("guest", range(4), { queue: "hosted" });
  await reaches(guests[0]!, "started");
  assert.equal(await (await the.client.submit(host, 1)).result({ timeout: 10_000 }), "free");
  assert.equal(await guests[3]!.state(), "ready");
  release.open();
  await Promise.all(guests.map((task) => task.result()));
});

test("lastAttempt counts failures and not deliveries, wherever the limit is set", async (t) => {
  const cases = [
    ["task", { maxAttempts: 2 }, {}, [false, false, true]],
    ["definition", {}, { maxAttempts: 2 }, [false, false, true]],
    ["default", {}, {}, [false, false, false, false, false, true]],
    ["once", { atMostOnce: true }, {}, [true, true]],
    ["own.once", {}, { atMostOnce: true }, [true, true]],
  ] as const;
  for (const kind of ["single", "batch"]) {
    for (const [name, ofTask, ofWorker, expected] of cases) {
      const [inHandler, inHook] = [[] as boolean[], [] as boolean[]];
      const aroundHandler = ([context]: readonly Context[], call: () => Promise<void>): Promise<void> => {
        inHook.push(context!.lastAttempt);
        return call();
      };
      const client = clientFor(t, { url: the.broker.url, hooks: { aroundHandler } });
      const handle = ({ lastAttempt }: Context): Error => (inHandler.push(lastAttempt) === 1 ? new RetryLater(0) : new Error("no"));
      const definition = defineTask(`final.${kind}.${name}`, ofWorker);
      if (kind === "single") await client.work(definition, (_, context) => handle(context));
      else await client.workBatch(definition, (_, contexts) => contexts.map(handle), { size: 1 });
      await assert.rejects(run(definition.name, 1, ofTask), { state: "dead" });
      assert.deepEqual([inHandler, inHook], [expected, expected], definition.name);
    }
  }
});

test("StepTester shows lastAttempt as a broker does", async () => {
  for (const [options, expected] of [[{}, false], [{ maxAttempts: 1 }, true], [{ atMostOnce: true }, true]] as const) {
    const definition = defineTask("kit", options);
    assert.equal(await new StepTester().work(definition, (_, { lastAttempt }) => lastAttempt).submit(definition, 1).result(), expected);
  }
});

test("an operator can stop a worker, and a displaced worker ends with an error", async (t) => {
  const first = clientFor(t, { url: the.broker.url, name: "operated", identity: "only" });
  const stopped = await first.work("operated", () => 1);
  await the.client.admin("WorkerStop", { name: "operated" });
  await stopped.closed;
  const displaced = await clientFor(t, { url: the.broker.url, identity: "only", force: true }).work("operated", () => 1);
  clientFor(t, { url: the.broker.url, identity: "only", force: true });
  await assert.rejects(displaced.closed, { code: "DISPLACED" });
  await assert.rejects(first.submit("operated", 1), { code: "DISPLACED", outcomeUnknown: false });
});

test("a handler can close its own worker and client, and still complete its task", async (t) => {
  const client = clientFor(t, { url: the.broker.url });
  const worker: Worker = await client.work("last", async () => {
    await worker.close();
    await client.close({ grace: Infinity });
    return "finished";
  });
  assert.equal(await run("last", 1), "finished");
  await until("the client has closed", () => client.session.ended);
});

test("a call, and a batch whose first task was stopped, can also close their worker", async (t) => {
  const client = clientFor(t, { url: the.broker.url });
  await client.work("last.call", () => client.close({ grace: Infinity }).then(() => "answered"));
  assert.equal(await the.client.call("last.call", 1), "answered");
  await the.client.submit("last.batch", 1, { attemptTimeout: 3_600_000, maxAttempts: 1 });
  const second = await the.client.submit("last.batch", 2);
  const worker: Worker = await the.client.workBatch("last.batch", async (inputs, [context]) => {
    context!.extend(1);
    await untilAborted(context!).catch(() => undefined);
    await worker.close();
    return inputs;
  }, { size: 2, wait: 3_600_000 });
  assert.equal(await second.result({ timeout: 60_000 }), 2);
});

test("a failure keeps its message, whether it is returned, a plain object, or from an inner operation", async () => {
  const throwing = (value: unknown) => (): never => {
    throw value;
  };
  const handlers: [() => unknown, RegExp][] = [
    [() => new RangeError("boom"), /: RangeError: boom \(INTERNAL\)$/],
    [throwing({ message: "card declined", code: 402 }), /: Error: card declined \(INTERNAL\)$/],
    [throwing({ code: 402 }), /: Error: \{ code: 402 \} \(INTERNAL\)$/],
    [() => the.client.call("nobody", 1), /: HillockError: NOT_DELIVERED: [^(]+ \(INTERNAL\)$/],
    [() => the.client.call("nobody", () => 1), /: an inner call or task failed: [^(]+ has no JSON form \(DEPENDENCY\)$/],
  ];
  await the.client.work("messages", (at: number) => handlers[at]![0]());
  for (const [at, [, message]] of handlers.entries()) await assert.rejects(run("messages", at, { maxAttempts: 1 }), { message });
});

test("a submission inherits from a task only if it begins before that task has ended", async (t) => {
  const [ended, trace] = [latch(), `00-${"1".repeat(32)}-${"2".repeat(16)}-01`];
  const submitted: Promise<Task | Task[]>[] = [];
  await the.client.work("inherits", () => {
    const connecting = clientFor(t, { url: the.broker.url });
    submitted.push(connecting.submit("heir", 1), connecting.submitMany("heir", [1]), ended.then(() => the.client.submit("heir", 1)));
  });
  await run("inherits", 1, { flowKey: "acme", trace });
  ended.open();
  const heads = await Promise.all((await Promise.all(submitted)).flat().map((task) => the.client.headOf(task)));
  assert.deepEqual(heads.map((head) => [head.flowKey, head.trace]), [["acme", trace], ["acme", trace], ["", ""]]);
});

test("a missing input lets the handler's default apply", async () => {
  await the.client.work("defaulted", (n: number = 10) => n);
  assert.deepEqual([await run("defaulted", undefined), await the.client.call("defaulted", undefined)], [10, 10]);
});

test("handlers that wait for each other lend their slots, as tasks and as calls", async () => {
  for (const [name, next] of [["cycle.task", run], ["cycle.call", (type: string, n: number) => the.client.call(type, n)]] as const) {
    for (const [from, to] of ["ab", "ba", "cc"]) await the.client.work(name + from, (n: number) => (n ? next(name + to, n - 1) : from));
    assert.deepEqual([await next(`${name}a`, 5), await next(`${name}c`, 3)], ["b", "c"]);
  }
  assert.deepEqual(the.client.lines.filter((line) => /^cycle.*all its slots/.test(line)), []);
});

test("without a known cycle, a slot is lent only when all slots have long waited for tasks", async () => {
  const events: unknown[] = [];
  const [caller, parent] = [{ delivery: { type: "caller" } }, { delivery: { type: "parent" } }];
  const change = (job: typeof parent, step: number): unknown => events.push(`${job.delivery.type} ${step}`);
  const lending = new Lending(new WaitGraph(), { concurrency: 2, change, warn: () => events.push("warning") }, 1);
  lending.begin(caller, { type: "other", isCall: true });
  const end = lending.begin(parent, { type: "other", isCall: false });
  assert.equal(events.length, 0);
  await until("a slot is lent", () => events.length > 0);
  end();
  assert.deepEqual(events, ["warning", "parent 1", "parent -1"]);
});

test("an operation that has ended leaves no listener on its signal", async () => {
  const { client } = the;
  await client.work("listeners", function* () {
    yield* [1, 2];
  });
  await client.work("listeners.echo", (input) => input);
  const controller = new AbortController();
  const options = { signal: controller.signal };
  const [task] = await client.submitMany("listeners", [1, 2], options);
  await Promise.all([task!.result(options), collect(task!.yields(options)), client.submit("listeners", 1, options)]);
  await Promise.all([client.call("listeners.echo", 1, options), client.publish("listeners", 1, options)]);
  await assert.rejects(client.call("nobody", 1, options));
  for await (const item of client.stream("listeners", 1, options)) if (item) break;
  (await client.subscribe("listeners", options)).close();
  await collect(client.getBlob(await client.putBlob(Buffer.alloc(9), options), options));
  await until("no listener is left", () => getEventListeners(options.signal, "abort").length === 0);
  const waiting = (await client.submit("nobody", 1)).result(options);
  controller.abort(new Error("still heard"));
  await assert.rejects(waiting, /still heard/);
});
