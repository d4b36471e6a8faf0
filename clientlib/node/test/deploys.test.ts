// A worker in its process: async contexts, crashes, hot reloads, and the end at an empty queue. long_deploys.py has the slow cases.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { currentContext, defineTask, type Context, type Hooks, type Task } from "../src/index.js";
import type * as wire from "../src/wire/index.js";
import { clientFor, latch, range, shared, type TestClient } from "./clients.js";
import { script, until, type Script } from "./support.js";

const the = shared({ settings: { queue_backoff_min: "1h", queue_backoff_max: "1h", session_grace: "100ms" } });

/** A schema that replaces each input. */
function schemaOf(replace: () => unknown): { "~standard": { version: 1; vendor: string; validate: () => { value: unknown } } } {
  return { "~standard": { version: 1, vendor: "test", validate: () => ({ value: replace() }) } };
}

test("each task starts with a copy of the context in which its worker was started", async (t) => {
  const tenant = new AsyncLocalStorage<string>();
  const enter = (name: string): string | undefined => {
    const before = tenant.getStore();
    tenant.enterWith(name);
    return before;
  };
  const schema = schemaOf(() => enter("schema"));
  const aroundHandler: Hooks["aroundHandler"] = (_, run) => (enter(`${tenant.getStore()}, hook`), run());
  const [plain, hooked] = [clientFor(t, { url: the.broker.url }), clientFor(t, { url: the.broker.url, hooks: { aroundHandler } })];
  const options = { concurrency: 8, prefetch: 32 };

  const cases: [string, string, (type: string) => Promise<unknown>][] = [
    ["sync", "start", (type) => plain.work(type, () => enter("task"), options)],
    ["async", "start", (type) => plain.work(type, () => nextTurn(enter("task")), options)],
    ["steps", "start", (type) => plain.work(type, (_, { step }) => step.run("enter", () => enter("task")), options)],
    ["batch", "start", (type) => plain.workBatch(type, (inputs) => Array<unknown>(inputs.length).fill(enter("task")), { size: 2 })],
    ["hook", "start, hook", (type) => hooked.work(type, () => enter("task"), options)],
    ["schema", "start,schema", (type) => plain.work(defineTask(type, { input: schema }), (seen) => [seen, enter("task")].join(), options)],
  ];
  for (const [name, expected, start] of cases) {
    await tenant.run("start", () => start(`context.${name}`));
    // The broker asks for an awaited Start if a task has few attempts, and the handler is then called from another place.
    for (const maxAttempts of [5, 2]) {
      const tasks = await the.client.submitMany(`context.${name}`, range(20), { maxAttempts });
      assert.deepEqual([...new Set(await Promise.all(tasks.map((task) => task.result())))], [expected], name);
    }
  }
});

test("a worker that a handler has started does not run its schema as that task", async () => {
  const schema = schemaOf(() => currentContext()?.type ?? "none");
  await the.client.work("outer", async () => void (await the.client.work(defineTask("inner", { input: schema }), (seen) => seen)));
  await (await the.client.submit("outer", 0)).result();
  assert.equal(await (await the.client.submit("inner", 0)).result(), "none");
});

let crashes = 0;

/** Starts a worker with a neighbour that runs forever, and then gives it a task that runs `fault`. */
async function besideFault(t: Parameters<typeof script>[0], fault: string, setup = ""): Promise<Script & { neighbour: Task }> {
  const type = `crash.${++crashes}`;
  const neighbour = await the.client.submit(type, "neighbour");
  const worker = script(t, `
    ${setup};
    const handle = (input) => input === "neighbour" ? new Promise(() => print(input)) : void (${fault});
    await new Client({ url: "${the.broker.url}" }).work("${type}", handle, { concurrency: 2 });`);
  await until("the neighbour runs", () => worker.output);
  await the.client.submit(type, "fault");
  return Object.assign(worker, { neighbour });
}

function failureOf(task: Task): Promise<wire.TaskInfo> {
  const peek = async (): Promise<wire.TaskInfo[]> => (await the.client.admin("TaskPeek", { tasks: [BigInt(task.id)] })).tasks;
  return until("it has failed", async () => (await peek()).find(({ failed }) => failed));
}

const REJECTION = 'Promise.reject(new RangeError("forgotten"))';
const EXCEPTION = 'setImmediate(() => { throw new RangeError("forgotten"); })';

for (const [kind, fault] of [["unhandled rejection", REJECTION], ["uncaught exception", EXCEPTION]] as const) {
  test(`the running tasks show the ${kind} that has ended their process`, async (t) => {
    const worker = await besideFault(t, fault);
    assert.deepEqual(await worker.ended, [1, null]);
    assert.match(worker.log, /RangeError: forgotten/);

    const { failed, attempts, log } = await failureOf(worker.neighbour);
    assert.equal(failed, 1);
    assert.match(attempts[0]!.text, new RegExp(`crashed: ${kind}: RangeError: forgotten .it may come from another task`));
    assert.match(String(Buffer.from(log)), / at /, "the stack");
  });
}

test("a program that handles such errors goes on", async (t) => {
  for (const [event, fault] of [["unhandledRejection", REJECTION], ["uncaughtException", REJECTION]]) {
    const worker = await besideFault(t, fault!, `process.on("${event}", () => setImmediate(print, "handled"))`);
    await until("the error is handled", () => worker.output.includes("handled"));
    await until("the neighbour still runs", async () => (await worker.neighbour.state()) === "started");
    assert.equal(worker.child.exitCode, null);
  }
});

test("a program that exits by itself loses its tasks as before, and their log shows why", async (t) => {
  const worker = await besideFault(t, EXCEPTION, 'process.on("uncaughtException", () => process.exit(7))');
  assert.deepEqual(await worker.ended, [7, null]);

  const { attempts, log } = await failureOf(worker.neighbour);
  assert.doesNotMatch(attempts[0]!.text, /crashed/);
  assert.match(String(Buffer.from(log)), /exited with code 7 while this task ran; its last uncaught exception: RangeError: forgotten/);
});

test("a second handler for the same tasks causes a warning, until the first is closing", async (t) => {
  const [first, second, elsewhere] = [{}, {}, { namespace: "other" }].map((more) => clientFor(t, { url: the.broker.url, ...more }));
  const warnings = (client: TestClient): number => client.lines.filter((line) => line.includes("hot reload")).length;
  const handler = (): number => 1;

  await first!.work("reloaded", handler);
  const twin = await second!.work("reloaded", handler);
  await second!.work("reloaded", () => 2, { params: { gpu: true } });
  await elsewhere!.work("reloaded", () => 2);
  assert.equal(warnings(second!) + warnings(elsewhere!), 0);

  const rival = await second!.work("reloaded", () => 2);
  assert.equal(warnings(second!), 1);

  await Promise.all([first!.close(), twin.close(), rival.close()]);
  await second!.work("reloaded", () => 3);
  assert.equal(warnings(second!), 1);
});

test("runUntilEmpty ends with the workers, and refuses to wait for no worker or for itself", async (t) => {
  const client = clientFor(t, { url: the.broker.url });
  await assert.rejects(client.runUntilEmpty(), /needs a worker/);

  const refusal = latch<unknown>();
  const aborted = ({ signal }: Context): Promise<unknown> => new Promise((resolve) => signal.addEventListener("abort", resolve));
  await client.work("endless", (_, context) => client.runUntilEmpty().catch((error) => (refusal.open(error), aborted(context))));
  await client.submit("endless", 0);
  assert.match(String(await refusal), /cannot be called in a handler/);

  const running = client.runUntilEmpty();
  await client.close({ grace: 0 });
  await running;
});
