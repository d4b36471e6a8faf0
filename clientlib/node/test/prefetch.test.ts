// The automatic prefetch: it grows for quick tasks only, and no task waits behind a slow or blocking handler.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { SubmitOptions, Task } from "../src/index.js";
import { encode, encodeFrame, FrameKind, PayloadKind, ReportVerb, TaskHead, TaskState } from "../src/wire/index.js";
import { AutoPrefetch } from "../src/worker/prefetch.js";
import { clientFor, latch, range, shared } from "./clients.js";
import { peer, welcome } from "./peer.js";
import { script, until } from "./support.js";

const the = shared();
const ignore = (): void => undefined;
const idleHost = { addCredit: ignore, declare: ignore, brokerKnowsIt: () => true, waiting: () => [], watch: ignore };
const jobOf = (size: number): never => ({ delivery: { payloadKind: PayloadKind.Inline }, bytes: new Uint8Array(size) }) as never;
const plainJob = jobOf(0);

async function runAll(type: string, count: number, options?: SubmitOptions): Promise<void> {
  await Promise.all((await the.client.submitMany(type, range(count), options)).map((task) => task.result()));
}

/**
 * Submits quick tasks, a slow one and 20 more, and returns those that the worker has prefetched behind the slow one.
 * On a busy machine there may be none. It then ends the slow task with `finishSlow`, and tries again.
 */
async function holdUp(type: string, slowRuns: () => number, finishSlow: () => void): Promise<{ slow: Task; behind: Task[] }> {
  return until("tasks were prefetched behind the slow one", async () => {
    const runs = slowRuns();
    const [slow, ...later] = (await the.client.submitMany(type, [...range(150), "slow", ...range(20)])).slice(150);
    await until("the slow task runs", () => slowRuns() > runs);

    // The reports of earlier tasks precede this Start, and the submission's confirm shows that they are applied.
    await until("the broker has its Start", async () => (await slow!.state()) === "started");
    await the.client.submit("barrier", 0);
    const infos = await Promise.all(later.map((task) => the.client.show(task)));
    const behind = later.filter((_, at) => infos[at]!.acquired > 0 && infos[at]!.state !== TaskState.Done);
    if (behind.length > 0) return { slow: slow!, behind };
    finishSlow();
    return undefined;
  });
}

async function assertOthersCanRun(t: Parameters<typeof clientFor>[0], type: string, behind: Task[]): Promise<void> {
  await clientFor(t, { url: the.broker.url }).work(type, () => "other");
  for (const task of behind) assert.deepEqual([await task.result(), (await the.client.show(task)).failed], ["other", 0]);
}

test("one pause that delays many tasks counts as one slow task", () => {
  const growsAfter = (slowStarts: number[]): boolean => {
    const prefetch = new AutoPrefetch(idleHost);
    for (const at of range(64)) prefetch.count(at, at);
    for (const at of slowStarts) prefetch.count(at, at + 5);
    for (const at of range(32)) prefetch.count(200 + at, 200 + at);

    prefetch.delivered(plainJob, 0, 0);
    const size = prefetch.resize();
    prefetch.stop();
    return size > 0;
  };
  assert.deepEqual([growsAfter([100, 100, 100]), growsAfter([100, 110, 120])], [true, false]);
});

test("it does not grow for payloads above 256 KiB", () => {
  const sizeAfter = (bytes: number): number => {
    const prefetch = new AutoPrefetch(idleHost);
    for (const at of range(64)) prefetch.count(at, at);

    prefetch.delivered(jobOf(bytes), 0, 0);
    const size = prefetch.resize();
    prefetch.stop();
    return size;
  };
  assert.deepEqual([sizeAfter(256 << 10), sizeAfter((256 << 10) + 1)], [1, 0]);
});

test("prefetched tasks behind a slow handler go to another worker without a failure", async (t) => {
  let gate = latch();
  let slowRuns = 0;
  await clientFor(t, { url: the.broker.url }).work("slow", (input) => {
    if (input !== "slow") return undefined;
    slowRuns++;
    return (gate = latch());
  }, { prefetch: "auto" });

  const { behind } = await holdUp("slow", () => slowRuns, () => gate.open());
  await assertOthersCanRun(t, "slow", behind);
  gate.open();
});

test("so do those behind a handler that blocks, which keeps its lease, and its worker goes on afterwards", async (t) => {
  const worker = script(t, `
    const client = new Client({ url: "${the.broker.url}", stuckTimeout: 600_000 });
    await client.work("blocking", (input) => {
      if (input !== "slow") return "first";
      print("slow");
      block();
      return "unblocked";
    }, { prefetch: "auto" });`);
  const unblock = (): void => void worker.child.stdin.write("x");
  const { slow, behind } = await holdUp("blocking", () => worker.output.split("slow").length, unblock);
  await assertOthersCanRun(t, "blocking", behind);

  unblock();
  assert.deepEqual([await slow.result(), (await the.client.show(slow)).failed], ["unblocked", 0]);
  await until("the worker takes tasks again", async () => (await (await the.client.submit("blocking", 1)).result()) === "first");
  assert.doesNotMatch(worker.log, /blocked/);
});

for (const [kind, handler] of Object.entries({ slow: "new Promise(() => undefined)", blocking: "block()" })) {
  test(`a task that is on its way when a ${kind} handler ends the prefetch goes back with the others, in order`, async (t) => {
    const head = encode(TaskHead, { type: "a" });
    const deliver = (entry: number, tasks: bigint[]): Buffer => {
      const items = tasks.map((task) => ({ task, attempt: 1, size: 1 }));
      return encodeFrame(FrameKind.Deliver, { head, entry, items }, tasks.map(() => Buffer.from("0")));
    };
    const released: bigint[] = [];
    let serves = 0;
    const url = await peer(t, (frame, socket) => {
      if (frame.kind === FrameKind.Hello) socket.write(welcome());
      if (frame.kind === FrameKind.Report) {
        for (const { ref, verb } of frame.message.items) if (verb === ReportVerb.Release) released.push(ref.task);
      }
      if (frame.kind !== FrameKind.Serve) return;

      const entry = frame.message.entries[0]!.id;
      if (++serves === 2) socket.write(deliver(entry, [4n]));
      socket.write(encodeFrame(FrameKind.Reply, {}, [], frame.correlation));
      if (serves === 1) socket.write(deliver(entry, [1n, 2n, 3n]));
    });

    script(t, `await new Client({ url: "${url}", stuckTimeout: 600_000 }).work("a", () => ${handler}, { prefetch: "auto" });`);
    await until("tasks go back", () => released.length > 0);
    assert.deepEqual(released, [4n, 3n, 2n]); // each goes to the front of the queue
  });
}

test("it does not grow for tasks with one attempt", async (t) => {
  // Counting deliveries would not show this, because a process that pauses before a call gives its task back, and gets another.
  const resize = t.mock.method(AutoPrefetch.prototype, "resize");
  await clientFor(t, { url: the.broker.url }).work("once", ignore, { prefetch: "auto" });

  await runAll("once", 300, { maxAttempts: 1 });
  assert.deepEqual(new Set(resize.mock.calls.map(({ result }) => result)), new Set([0]));
});

test("a batch handler and other words are refused", async () => {
  const batch = the.client.workBatch("batch", () => undefined, { size: 2, prefetch: "auto" as never });
  await assert.rejects(batch, { code: "INVALID_INPUT", message: /a batch handler cannot use prefetch "auto"/ });
  await assert.rejects(the.client.work("word", () => undefined, { prefetch: "on" as never }), { code: "INVALID_INPUT" });
});

test("it holds no at-most-once task", async (t) => {
  const resize = t.mock.method(AutoPrefetch.prototype, "resize");
  let behind: Task[] = [];
  const handle = (input: unknown): unknown => input === "first" && Promise.all(behind.map((task) => task.state()));
  await clientFor(t, { url: the.broker.url }).work("once", handle, { prefetch: "auto" });

  // On a busy machine, the quick tasks may be too slow at first.
  await until("at-most-once tasks have followed a prefetch", async () => {
    await the.client.admin("QueuePause", { name: "once" });
    await the.client.submitMany("once", range(300));
    const [first, ...others] = await the.client.submitMany("once", ["first", 1, 2, 3], { atMostOnce: true });
    behind = others;
    await the.client.admin("QueueResume", { name: "once" });

    assert.deepEqual(await first!.result(), ["ready", "ready", "ready"]);
    for (const task of behind) assert.deepEqual([await task.result(), (await the.client.show(task)).acquired], [false, 1]);
    return resize.mock.calls.some(({ result }) => result! > 1);
  });
});

test("it ends on a broker that could put at-most-once tasks into it", () => {
  let credit = 0;
  let isCurrent = true;
  const prefetch = new AutoPrefetch({ ...idleHost, addCredit: (more) => (credit += more), brokerKnowsIt: () => isCurrent });
  const sizeAfterDelivery = (): number[] => {
    prefetch.delivered(plainJob, 0, 0);
    return [prefetch.resize(), credit];
  };
  for (const at of range(64)) prefetch.count(at, at);

  assert.deepEqual([sizeAfterDelivery(), sizeAfterDelivery()], [[1, 1], [8, 8]]);
  isCurrent = false;
  assert.deepEqual([sizeAfterDelivery(), sizeAfterDelivery()], [[0, 0], [0, 0]]);
  prefetch.stop();
});
