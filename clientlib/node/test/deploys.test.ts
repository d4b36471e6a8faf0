// A worker in its process: async contexts, and the end at an empty queue. long/deploys.test.ts and long_deploys.py have the slow cases.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import type { Context } from "../src/index.js";
import { clientFor, latch, range, shared } from "./clients.js";

const the = shared();

test("tasks share the store of their worker's start, but not one that a task has entered", async () => {
  const storage = new AsyncLocalStorage<{ runs: number }>();
  const handler = (): number => {
    const runs = ++storage.getStore()!.runs;
    storage.enterWith({ runs: 100 });
    return runs;
  };
  const worker = await storage.run({ runs: 0 }, () => the.client.work("context", handler, { prefetch: 4 }));

  const tasks = await the.client.submitMany("context", range(4));
  assert.deepEqual(await Promise.all(tasks.map((task) => task.result())), [1, 2, 3, 4]);
  await worker.close();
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
