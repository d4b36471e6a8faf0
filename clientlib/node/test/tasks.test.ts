// Submitting tasks and reading their results, against a real broker.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { BlobRef, blob, bytes, currentContext, defineTask, SubmitManyError, type SubmitOptions, type Task } from "../src/index.js";
import * as wire from "../src/wire/index.js";
import { clientFor, collect, latch, range, shared } from "./clients.js";
import { brokerFor, until } from "./support.js";

const the = shared({ settings: { producer_window: 512 } });

test("a definition carries its types to both sides", async () => {
  const add = defineTask<{ a: number; b: bigint }, bigint>("typed.add");
  await the.client.work(add, ({ a, b }) => BigInt(a) + b);
  const task = await the.client.submit(add, { a: 1, b: 2n ** 63n });
  const sum: bigint = await task.result();
  assert.equal(sum, 2n ** 63n + 1n);
  assert.equal(await task.state(), "done");
  assert.deepEqual(JSON.parse(JSON.stringify(task)), { id: task.id, type: "typed.add" });
  assert.equal(await the.client.task(BigInt(task.id), add).result(), sum);
  await assert.rejects(the.client.task(String(2n ** 64n - 1n)).result(), { code: "NOT_FOUND", message: /18446744073709551615/ });
  void (() => [
    // @ts-expect-error b is missing
    the.client.submit(add, { a: 1 }),
    // @ts-expect-error the result is not a bigint
    the.client.work(add, ({ a }) => a),
    // @ts-expect-error the input has no c
    the.client.submit(add, { a: 1, b: 1n }, { flowKey: (input) => String(input.c) }),
  ]);
});

test("schemas check the input on both sides, and the result in the caller", async () => {
  const input = z.object({ at: z.string().transform((text) => new Date(text)) });
  const year = defineTask("schema.year", { input, output: z.number().max(2000), flowKey: ({ at }) => at.slice(0, 4) });
  await the.client.work(year, ({ at }) => at.getUTCFullYear());
  const result = async (at: string): Promise<number> => (await the.client.submit(year, { at })).result();
  assert.equal(await result("1999-05-05"), 1999);
  await assert.rejects(result("2001-05-05"), /the result of schema.year: Too big/);
  await assert.rejects(result(5 as never), TypeError); // from the key function
  await assert.rejects(the.client.submit(year, {} as never, { flowKey: "a" }), /the input of schema.year: at: .*; not submitted/);
  await assert.rejects((await the.client.submit("schema.year", { at: 5 })).result(), { code: "INVALID_INPUT", state: "dead" });
});

test("tasks of one frame have their own keys, and a key has its own window", async () => {
  const keyed = defineTask<number>("keys.many", { key: (n) => `é${n % 3}`, keyWindow: 3e6 });
  const tasks = await the.client.submitMany(keyed, range(6));
  assert.deepEqual(tasks.slice(3).map(({ id }) => id), tasks.slice(0, 3).map(({ id }) => id));
  const heads = await Promise.all(tasks.slice(0, 3).map((task) => the.client.headOf(task)));
  assert.deepEqual(heads.map(({ key, keyWindowMs }) => [key, keyWindowMs]), [["é0", 3e6], ["é1", 3e6], ["é2", 3e6]]);
  await assert.rejects(the.client.submit("keys.none", 1, { keyWindow: 1 }), /keyWindow needs key/);
});

test("keyed tasks fit a broker with small log batches", async (t) => {
  const client = clientFor(t, { url: (await brokerFor(t, { settings: { segment_size: "1MiB", batch_size: "256KiB" } })).url });
  await client.submitMany(defineTask<number>("keys.long", { key: (n) => String(n).padStart(200) }), range(1000));
  assert.equal((await client.admin("Stats")).stats.find(({ name }) => name === "submits_total")?.value, 1000);
});

test("large tasks travel inline, a small one overtakes them, and a full queue holds up no others", async (t) => {
  const client = clientFor(t, { url: (await brokerFor(t)).url });
  const text = (bytes: number): string => "x".repeat(bytes - '{"$args":[""]}'.length);
  await client.admin("QueueCreate", { name: "full", settings: { lengthMax: 1n } });
  await client.submit("full", "");
  const stop = new AbortController();
  const refused = range(3).map(() => assert.rejects(client.submit("full", text(1 << 20), { signal: stop.signal })));

  const large = range(6).map(() => client.submit("large", text(1 << 20)));
  const small = await client.submit("large", "");
  assert.ok((await Promise.all(large)).filter(({ id }) => id < small.id).length <= 2);
  stop.abort();
  await Promise.all(refused);

  await client.submit("large", text((1 << 20) + 1));
  assert.equal((await client.admin("Stats")).stats.find(({ name }) => name === "blob_uploads_total")?.value, 1);
});

test("a task for a paused default namespace is not in doubt", async (t) => {
  const { url } = await brokerFor(t), control = clientFor(t, { url, namespace: "other" });
  await control.admin("VnetMove", { name: "default", text: "pause", target: "b" });
  await until("the pause", async () => Buffer.from((await control.admin("VnetMoves")).specs[0]!.bytes).includes("paused"));
  const client = clientFor(t, { url });
  const refused = assert.rejects(client.submit("any", 1), { outcomeUnknown: false, message: /not submitted/ });
  await until("the broker's GOODBYE", () => client.lines.some((line) => line.includes("is paused")));
  await client.close({ grace: 0 });
  await refused;
});

test("tasks of one frame have their own flow keys", async () => {
  const keyed = defineTask<number, string>("flows.many", { flowKey: (n) => `é${n >> 1}` });
  const tasks = await the.client.submitMany(keyed, range(6), { retention: 6e4 });
  await the.client.work(keyed, (_, { flowKey }) => flowKey, { concurrency: 6 });
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result())), ["é0", "é0", "é1", "é1", "é2", "é2"]);
});

test("every option reaches the broker", async () => {
  const first = await the.client.submit("options.first", 1);
  const trace = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
  const same = { queue: "options.queue", priority: 9, key: "k", flowKey: "f", cost: 3, maxAttempts: 2, group: "g", hot: "h", sticky: "s" };
  const task = await the.client.submit(defineTask("options.all", { priority: 1, headers: { a: "1" } }), 1, {
    ...same, trace, delay: 0.5, expires: 2e6, attemptTimeout: 3e6, heartbeat: 4e6, totalTimeout: 5e6, retention: 6e6, atMostOnce: true,
    require: { gpu: "A100", vram: 80 }, after: first, afterFailure: true, headers: { b: "2" }, fingerprint: 7n, orderKey: 12,
  });
  const head = await the.client.headOf(task);
  assert.deepEqual(head, {
    ...head, ...same, trace, delayMs: 1, expiresMs: 2e6, executionMs: 3e6, heartbeatMs: 4e6, closeMs: 5e6, retentionMs: 6e6, redelivery: 1,
    requirements: 'gpu == "A100" && vram == 80', after: [BigInt(first.id)], onFailure: 1, fingerprint: 7n, orderKey: "12",
    headers: [{ name: "a", value: "1" }, { name: "b", value: "2" }],
  });
  await assert.rejects(the.client.submit("options.nobody", 1, { failFast: true }), { code: "NOT_DELIVERED", outcomeUnknown: false });
});

test("a bad option is an error that names it", async () => {
  const bad: [object, RegExp][] = [
    [{ attempts: 3 }, /unknown option "attempts"; do you mean "maxAttempts"/], [{ priority: 32 }, /priority must be .* 0 to 31/],
    [{ delay: "5s" }, /delay must be a number of milliseconds/], [{ unique: "a", latest: "b" }, /exclude each other/],
    [{ debounce: "a" }, /debounce needs delay/], [{ after: "x" }, /"x" is not a task id/], [{ headers: { a: 1 } }, /header "a"/],
    [{ inherit: ["priority"] }, /inherit must be/], [{ queue: 5 }, /queue/], [{ require: "a ==" }, /not submitted/],
    [{ timeout: -1 }, /timeout/], [{ signal: {} }, /signal/],
  ];
  for (const [options, message] of bad) await assert.rejects(the.client.submit("bad", 1, options), { code: "INVALID_INPUT", message });
});

test("unique, debounce, latest and keys merge tasks", async () => {
  const submit = (input: unknown, options: SubmitOptions): Promise<Task> => the.client.submit("merge", input, options);
  assert.equal((await submit({ a: 1, b: 2 }, { unique: true })).id, (await submit({ b: 2, a: 1 }, { unique: true })).id);
  assert.notEqual((await submit(1, { unique: true })).id, (await submit(2, { unique: true })).id);
  const replaced = [await submit("draft", { latest: "l" }), await submit("draft", { debounce: "d", delay: 1e6 })];
  await Promise.all([submit("final", { latest: "l", cancelRunning: true }), submit("final", { debounce: "d", delay: 1 })]);
  await the.client.work("merge", (input) => input);
  assert.deepEqual(await Promise.all(replaced.map((task) => task.result())), ["final", "final"]);
  const many = async (): Promise<string[]> => (await the.client.submitMany("merge", [1, 1, 2], { key: "many" })).map(({ id }) => id);
  assert.equal(new Set([...(await many()), ...(await many())]).size, 3);
  await assert.rejects(the.client.submitMany("merge", [1, 2], { unique: "one" }), /would make all inputs one task/);
});

test("submitMany shares frames, and a group's callback runs after its members", async (t) => {
  const send = t.mock.method(the.client.session, "send");
  const tasks = await the.client.submitMany("many", range(1100), { group: "many" });
  assert.ok(send.mock.calls.filter((call) => call.arguments[0] === wire.FrameKind.Submit).length <= 20);
  send.mock.restore();
  const callback = await the.client.submit("many", "last", { afterGroup: "many", groupSize: 1100 });
  let runs = 0;
  await the.client.work("many", (input) => (input === "last" ? runs : (runs++, input)), { concurrency: 16, prefetch: 100 });
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result())), range(1100));
  assert.equal(await callback.result(), 1100);
});

test("errors have a reason and its subject", async () => {
  await the.client.admin("QueueCreate", { name: "reasons", settings: { lengthMax: 1n } });
  const first = await the.client.submit("reasons", 1);
  const full = { code: "QUEUE_FULL", reason: "limit", subject: "queue_length_max" };
  await assert.rejects(the.client.submit("reasons", 2, { timeout: 400 }), full);
  await assert.rejects(the.client.admin("QueueShow", { name: "reasons.none" }), (error: object) => !("reason" in error));

  const later = await the.client.submit("reasons.later", 1, { after: first, retention: 60_000 });
  await first.cancel();
  await assert.rejects(later.result(), { code: "DEPENDENCY", reason: "dependency_failed", subject: first.id });
  const { errorReason, errorSubject } = await the.client.tasks.show(later);
  assert.deepEqual([errorReason, errorSubject], ["dependency_failed", first.id]);
});

test("a record tells whether its task has steps and unread messages", async () => {
  const facts = async (task: { id: string }) => {
    const { hasSteps, unreadCount } = await the.client.tasks.show(task.id);
    return [hasSteps, unreadCount];
  };
  const task = await the.client.submit("facts", 1);
  assert.deepEqual(await facts(task), [false, 0]);
  await the.client.send(task, "approval", true);
  assert.deepEqual(await facts(task), [true, 1]);
});

test("tasks and queues report the sizes of their payloads, also of blobs", async () => {
  const envelope = 40; // the most that the JSON around the argument takes
  let total = 0;
  for (const letters of [100, 2_000_000]) {
    const task = await the.client.submit("sized", "x".repeat(letters));
    const { payloadBytes = 0 } = await the.client.tasks.show(task.id);
    assert.ok(payloadBytes >= letters && payloadBytes <= letters + envelope, `${letters} letters take ${payloadBytes} bytes`);
    total += payloadBytes;
  }
  assert.equal((await the.client.queue("sized").info()).payloadBytes, total);
});

test("a full queue holds a submission back, and its error states the outcome", async () => {
  await the.client.admin("QueueCreate", { name: "full", settings: { lengthMax: 2n } });
  const strict = defineTask("full", { input: z.number() });
  await assert.rejects(the.client.submitMany(strict, [1, 2, "3" as never]), (error: SubmitManyError) => {
    assert.deepEqual(error.results.map(({ status }) => status), ["fulfilled", "fulfilled", "rejected"]);
    return error instanceof SubmitManyError && error.code === "INVALID_INPUT" && !error.outcomeUnknown;
  });
  const controller = new AbortController();
  const aborted = the.client.submit(strict, 3, { signal: controller.signal });
  const held = the.client.submit(strict, 4);
  await the.client.admin("QueueShow", { name: "full" });
  controller.abort(new Error("enough"));
  await assert.rejects(aborted, /enough/);
  const seen: number[] = [];
  await the.client.work(strict, (input) => void seen.push(input));
  await (await held).result();
  assert.deepEqual(seen, [1, 2, 4]);
});

test("concurrent submissions with an ordering key keep their order, also around blobs", async () => {
  const inputs = range(60).map((at) => ({ at, padding: at % 20 === 5 ? "x".repeat(1_100_000) : "" }));
  const ordered = defineTask<(typeof inputs)[0]>("ordered", { orderKey: "one" });
  const ids = (await Promise.all(inputs.map((input) => the.client.submit(ordered, input)))).map(({ id }) => Number(id));
  assert.deepEqual(ids, [...ids].sort((a, b) => a - b));
});

test("large inputs and results travel as blobs, also if only the queue asks for that", async () => {
  const echo = defineTask<Uint8Array, Uint8Array>("large", { codec: bytes });
  await the.client.admin("QueueCreate", { name: "large", settings: { inlineMax: 100n } });
  await the.client.work(echo, (input) => input);
  const sizes = [50, 200, 1_500_000, 60];
  for (const [at, task] of (await the.client.submitMany(echo, sizes.map((size) => Buffer.alloc(size, size)))).entries()) {
    const size = sizes[at]!;
    assert.ok(Buffer.alloc(size, size).equals(await task.result()));
    assert.equal((await the.client.task(task, defineTask("large", { codec: blob })).result()) instanceof BlobRef, size > 200);
  }
});

test("updates bring progress, log lines, yields and the result", async () => {
  const count = defineTask<number, string, number>("updates");
  const task = await the.client.submit(count, 3);
  const updates = collect(task.updates());
  await task.state(); // the broker has read the AWAIT now
  await the.client.work(count, function* (most, { progress, log }) {
    progress(0.5, "half");
    log("careful", "warn");
    yield* range(most);
    return "end";
  });
  const all = await updates;
  assert.deepEqual(all.filter(({ kind }) => kind === "progress" || kind === "log").sort((a, b) => a.kind.localeCompare(b.kind)),
    [{ kind: "log", level: "warn", text: "careful" }, { kind: "progress", done: 0.5, text: "half" }]);
  assert.deepEqual(all.at(-1), { kind: "result", value: "end" });
  assert.deepEqual(await collect(task.yields()), [0, 1, 2]);
});

test("a slow reader gets every yield once, although the client buffers only some", async () => {
  const parts = defineTask<Uint8Array, void, Uint8Array>("slow.reader", { codec: bytes });
  await the.client.work(parts, function* () {
    for (const at of range(100)) yield Buffer.alloc(120_000, at);
  });
  const task = await the.client.submit(parts, Buffer.of());
  const seen = [];
  for await (const part of task.yields()) if (seen.push(part[0]) === 1) await task.result();
  assert.deepEqual(seen, range(100));
});

test("a timeout or an abort ends only the wait, and cancel ends the task", async () => {
  const task = await the.client.submit("unserved", 1);
  await assert.rejects(task.result({ timeout: 1 }), (error: object) => !("taskId" in error) && /TIMEOUT/.test((error as Error).message));
  await assert.rejects(collect(task.updates({ signal: AbortSignal.timeout(1) })), { name: "TimeoutError" });
  assert.equal(await task.state(), "ready");
  await task.cancel({ reason: "not needed" });
  await assert.rejects(task.result(), { code: "CANCELLED", state: "cancelled", taskId: task.id, message: /not needed/ });
});

test("a child inherits its trace, parent and flow key, even through another client", async (t) => {
  const other = clientFor(t, { url: the.broker.url });
  const trace = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
  const children = latch<Task[]>();
  const release = latch();
  await the.client.work("family.parent", async (_, context) => {
    await Promise.resolve();
    assert.equal(currentContext(), context);
    const options: SubmitOptions[] = [{ inheritPriority: true }, { inherit: false }, { parent: context, flowKey: "own" }];
    children.open(await Promise.all(options.map((one) => other.submit("family.child", 1, one))));
    await release;
  });
  const parent = await the.client.submit("family.parent", 1, { trace, flowKey: "acme", priority: 20, headers: { tracestate: "a=1" } });
  const facts = await Promise.all((await children).map(async (child) => {
    const { trace, flowKey, priority, headers } = await the.client.headOf(child);
    return [String((await the.client.show(child)).parent), trace, flowKey, priority, headers.length];
  }));
  assert.deepEqual(facts, [[parent.id, trace, "acme", 20, 1], ["0", "", "", 4, 0], [parent.id, trace, "own", 4, 1]]);
  await parent.cancel({ tree: true });
  await until("the named child is cancelled", async () => (await (await children)[2]!.state()) === "cancelled");
  assert.equal(await (await children)[0]!.state(), "ready");
  release.open();
  assert.equal(currentContext(), undefined);
});

test("hooks supply the trace and wrap the handler", async (t) => {
  const traceparent = `00-${"c".repeat(32)}-${"d".repeat(16)}-01`;
  const spans: string[] = [];
  const client = clientFor(t, { url: the.broker.url, hooks: {
    traceContext: () => ({ traceparent }),
    aroundHandler: ([context], run) => run().then(() => spans.push(`ok ${context?.trace}`), (error: Error) => spans.push(error.message)),
  } });
  await client.work("hooked", (input) => input || Promise.reject(new Error("swallowed")));
  assert.equal(await (await client.submit("hooked", 1)).result(), 1);
  await assert.rejects((await client.submit("hooked", 0, { maxAttempts: 1 })).result(), /swallowed/);
  assert.deepEqual(spans, [`ok ${traceparent}`, "swallowed"]);
});
