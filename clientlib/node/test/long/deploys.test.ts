// The cases of ../deploys.test.ts that are too slow for the commit suite. long_deploys.py runs them.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { currentContext, defineTask, type Hooks } from "../../src/index.js";
import { clientFor, range, shared, type TestClient } from "../clients.js";

const the = shared();

/** A schema that replaces each input. */
function schemaOf(replace: () => unknown): { "~standard": { version: 1; vendor: string; validate: () => { value: unknown } } } {
  return { "~standard": { version: 1, vendor: "test", validate: () => ({ value: replace() }) } };
}

test("each kind of handler starts with the stores that were active when its worker was started", async (t) => {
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
