// A task whose handler was never called counts no failure, whatever another task does to the process.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { SubmitOptions, Task } from "../src/index.js";
import { encode, encodeFrame, Feature, FrameKind, ReportVerb, TaskHead } from "../src/wire/index.js";
import { range, shared } from "./clients.js";
import { peer, welcome } from "./peer.js";
import { script, until, type Script } from "./support.js";

const the = shared({ settings: { session_grace: "200ms", queue_backoff_min: "1ms", queue_backoff_max: "1ms" } });
const KILL = 'process.kill(process.pid, "SIGKILL")';
let types = 0;

interface Setup {
  /** The code that the handler runs for the input "poison". */
  poison: string;
  options?: SubmitOptions;
  client?: string;
  serve?: string;
  /** Makes the other inputs this many bytes longer. */
  padding?: number;
}

/** Submits a poison task and five others to a worker whose handlers have been quick, and have waited for I/O. */
async function poisoned(t: TestContext, setup: Setup): Promise<{ worker: Script; poison: Task; others: Task[] }> {
  const { options, client = "{}", serve = "work(type, handle, { concurrency: 8 })", padding = 0 } = setup;
  const type = `poisoned.${++types}`;
  const worker = script(t, `
    const type = "${type}";
    function handle(input) {
      if (input === "warm") return new Promise((resolve) => setTimeout(resolve, 3));
      print(input.trim());
      if (input === "poison") { ${setup.poison} }
    }
    globalThis.client = new Client({ url: "${the.broker.url}", ...${client} });
    await client.${serve};`);
  for (const task of await the.client.submitMany(type, range(24).map(() => "warm"), { maxAttempts: 3 })) await task.result();

  const inputs = ["poison", ...range(5).map((at) => `other${at}${" ".repeat(padding)}`)];
  await the.client.admin("QueuePause", { name: type });
  const [poison, ...others] = await the.client.submitMany(type, inputs, options);
  await the.client.admin("QueueResume", { name: type });
  await until("the poison runs", () => worker.output.includes("poison"));
  return { worker, poison: poison!, others };
}

async function assertUncalledAreUnharmed(worker: Script, others: Task[]): Promise<void> {
  const uncalled = others.filter((_, at) => !worker.output.includes(`other${at}`));
  assert.ok(uncalled.length > 0);
  for (const task of uncalled) {
    await until("it has left the worker", async () => !["leased", "started"].includes(await task.state()));
    assert.deepEqual([await task.state(), (await the.client.show(task)).failed], ["ready", 0]);
  }
}

const slowHook = "{ hooks: { aroundHandler: (_, run) => new Promise((resolve) => setTimeout(resolve, 5)).then(run) } }";
const slowSchema = '{ "~standard": { version: 1, validate: (value) => new Promise((resolve) => setTimeout(resolve, 5, { value })) } }';
const three = { maxAttempts: 3 };
const crashes: Record<string, Setup> = {
  "default settings, exit": { poison: "process.exit(1)" },
  "default settings, blocked and killed": { poison: `Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50); ${KILL}` },
  "one attempt": { poison: KILL, options: { maxAttempts: 1 } },
  "three attempts": { poison: KILL, options: three },
  "an expiry": { poison: KILL, options: { expires: 3_600_000 } },
  "an uncaught exception": { poison: "setImmediate(() => { throw new Error(); })", options: three },
  "batches": { poison: KILL, options: three, serve: "workBatch(type, ([one]) => handle(one), { size: 1, concurrency: 8 })" },
  "a slow hook": { poison: KILL, options: three, client: slowHook },
  "a slow schema": { poison: KILL, options: three, serve: `work(defineTask(type, { input: ${slowSchema} }), handle, { concurrency: 8 })` },
  "downloads": { poison: KILL, options: three, padding: 1_200_000 },
};
for (const [name, setup] of Object.entries(crashes)) {
  test(`a crash costs uncalled tasks no attempt: ${name}`, async (t) => {
    // A busy machine can make the worker give the poison back, so that it runs last. No task is then uncalled, and the setup is repeated.
    for (let triesLeft = 5; ; triesLeft--) {
      const { worker, others } = await poisoned(t, setup);
      await worker.ended;

      const ranLast = others.every((_, at) => worker.output.includes(`other${at}`));
      if (!ranLast || triesLeft === 1) return await assertUncalledAreUnharmed(worker, others);
    }
  });
}

test("a quick handler that blocks is reported as started, and the tasks behind it are not", async (t) => {
  const worker = script(t, `
    const handle = (input) => input === "block" && (print(input), block());
    await new Client({ url: "${the.broker.url}" }).work("quick", handle, { concurrency: 8 });`);
  for (const task of await the.client.submitMany("quick", range(200))) await task.result();
  const [, blocker, ...behind] = await the.client.submitMany("quick", [0, "block", 1, 2]);
  await until("it has started", async () => worker.output && (await blocker!.state()) === "started");
  for (const task of behind) assert.notEqual(await task.state(), "started");
});

test("so is a single task that blocks while the connection thread waits for a quick result", async (t) => {
  const worker = script(t, `
    await new Client({ url: "${the.broker.url}" }).work("single", (input) => input === "block" && (print(input), block()));`);
  for (const input of range(50)) await (await the.client.submit("single", input)).result();
  const blocker = await the.client.submit("single", "block");
  await until("it has started", async () => worker.output && (await blocker.state()) === "started");
});

test("a task whose Start was answered goes back if the event loop blocks or the process exits before its handler", async (t) => {
  for (const interruption of ["block()", "process.exit(1)"]) {
    const type = `interrupted.${++types}`;
    const task = await the.client.submit(type, 1, { maxAttempts: 1 });
    const worker = script(t, `
      const client = new Client({ url: "${the.broker.url}", stuckTimeout: Infinity });
      const send = client.link.send.bind(client.link);
      client.link.send = (kind, message, ...rest) => {
        send(kind, message, ...rest);
        if (message.items?.[0].verb === 1) process.nextTick(() => { print("asked"); ${interruption}; });
      };
      await client.work("${type}", () => print("called"));`);
    await until("it asks for the Start", () => worker.output);
    await the.client.work(type, (_, { lastAttempt }) => lastAttempt);
    assert.equal(await task.result({ timeout: 10_000 }), true);
    assert.equal(worker.output, "asked ");
  }
});

test("a task that crashes every worker, in its handler or before it, is the only dead letter", async (t) => {
  for (const place of ["handler", "hook"]) {
    const type = `fatal.${place}`;
    const [poison, ...others] = await the.client.submitMany(type, range(6), { maxAttempts: 2 });
    const code = `
      const crashIn = (place, { id }) => place === "${place}" && id === "${poison!.id}" && ${KILL};
      const hooks = { aroundHandler: ([context], run) => (crashIn("hook", context), run()) };
      const client = new Client({ url: "${the.broker.url}", hooks });
      await client.work("${type}", (_, context) => crashIn("handler", context), { concurrency: 8 });`;
    let worker = script(t, code);
    await until("all have ended", async () => {
      if (worker.child.signalCode) worker = script(t, code);
      const states = await Promise.all([poison!, ...others].map((task) => task.state()));
      return states.every((state) => state === "done" || state === "dead");
    });
    assert.equal(await poison!.state(), "dead");
    for (const task of others) assert.deepEqual([await task.state(), (await the.client.show(task)).failed], ["done", 0]);
  }
});

test("the time limit also ends a task whose hook hangs", async (t) => {
  const hooks = "{ aroundHandler: ([{ signal }]) => new Promise((_, reject) => signal.addEventListener('abort', reject)) }";
  script(t, `await new Client({ url: "${the.broker.url}", hooks: ${hooks} }).work("hooked", () => 1);`);
  const task = await the.client.submit("hooked", 1, { attemptTimeout: 100, maxAttempts: 1 });
  await assert.rejects(task.result({ timeout: 20_000 }), { code: "TIMEOUT", state: "dead" });
});

const retries: [string, bigint, boolean, number][] = [
  ["retries ask for their Starts together", Feature.Isolation, false, 3],
  ["unless they have lost a worker", Feature.Isolation, true, 1],
  ["or the broker is too old to tell", 0n, false, 1],
];
for (const [name, feature, startAlone, expected] of retries) {
  test(`on a slow line, ${name}`, async (t) => {
    const asked: number[] = [];
    const url = await peer(t, (frame, socket) => {
      if (frame.kind === FrameKind.Hello) socket.write(welcome({ features: 15n | feature }));
      if (frame.kind === FrameKind.Serve) {
        const items = [1n, 2n, 3n, 4n].map((task) => ({ task, attempt: 2, size: 1 }));
        const head = encode(TaskHead, { type: "a" });
        const message = { head, entry: frame.message.entries[0]!.id, items, startFirst: true, awaitStart: true, startAlone };
        socket.write(encodeFrame(FrameKind.Reply, {}, [], frame.correlation));
        socket.write(encodeFrame(FrameKind.Deliver, message, items.map(() => Buffer.from("0"))));
      }

      const starts = frame.kind === FrameKind.Report ? frame.message.items.filter(({ verb }) => verb === ReportVerb.Start) : [];
      if (starts.length === 0) return;
      asked.push(starts.length);
      const items = starts.map(({ ref, verb }) => ({ ref, verb, code: 0, state: 0, number: 0 }));
      setTimeout(() => socket.write(encodeFrame(FrameKind.Reported, { items })), 300);
    });

    script(t, `await new Client({ url: "${url}" }).work("a", () => undefined, { concurrency: 4 });`);
    await until("it has asked twice", () => asked.length >= 2);
    assert.deepEqual(asked.slice(0, 2), [1, expected]);
  });
}
