// A program with two copies of the package, such as a monorepo.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { test } from "node:test";
import * as first from "../src/index.js";
import { shared } from "./clients.js";

const the = shared({ settings: { queue_backoff_min: "1ms", queue_backoff_max: "1ms" } });
const load = createRequire(__filename);
const entry = load.resolve("../src/index.js");
for (const path of Object.keys(load.cache)) if (path.startsWith(dirname(entry))) delete load.cache[path];
const second = load(entry) as typeof first;

test("the errors of another copy decide what happens to a task", async (t) => {
  const other = new second.Client({ url: the.broker.url });
  t.after(() => other.close());
  const unmarked = { code: "PERMANENT", text: "", appCode: 0, retryAfter: 0, outcomeUnknown: false };
  const cases: [() => unknown, string, number][] = [
    [() => new second.PermanentError(), "PERMANENT", 1],
    [() => new second.InvalidInputError(), "INVALID_INPUT", 1],
    [() => (second.currentContext()!.attempt < 4 ? new second.RetryLater(0) : new second.PermanentError()), "PERMANENT", 4],
    [() => other.submit("any", () => 1), "DEPENDENCY", 1],
    [() => Object.assign(new Error(), unmarked), "PERMANENT", 1],
    [() => Object.assign(new Error(), { name: "PermanentError", code: "PERMANENT" }), "INTERNAL", 2],
  ];
  const runs = cases.map(() => 0);
  await the.client.work("errors", (at: number) => {
    runs[at]!++;
    return cases[at]![0]();
  });
  for (const [at, [, code]] of cases.entries()) {
    await assert.rejects((await the.client.submit("errors", at, { maxAttempts: 2 })).result(), { code });
  }
  assert.deepEqual(runs, cases.map(([, , count]) => count));
});

test("instanceof accepts another copy, and still tells classes apart", () => {
  class Declined extends first.PermanentError {}
  const error = new second.PermanentError();
  const classes = [first.HillockError, first.PermanentError, first.TransientError, Declined];
  assert.deepEqual(classes.map((Class) => error instanceof Class), [true, true, false, false]);
  assert.deepEqual(classes.map((Class) => new Declined() instanceof Class), [true, true, false, true]);
  assert.ok(new second.RateLimited() instanceof first.RateLimited);
});

test("the definitions, codecs and blob references of another copy keep their meaning", async () => {
  await the.client.work(second.defineTask("echo"), (input) => input);
  const unmarked = { ...first.defineTask("echo"), codec: { ...first.json } };
  for (const target of ["echo", second.defineTask("echo"), unmarked]) {
    for (const input of [5, [1]]) assert.deepEqual(await (await the.client.submit(target, input)).result(), input);
  }
  const { digest, size } = await the.client.putBlob(Buffer.from("content"));
  const sized = first.defineTask("sized", { codec: second.blob });
  await the.client.work(sized, (input) => Buffer.from(String(input instanceof second.BlobRef && input.size)));
  assert.equal(String(await (await the.client.submit(sized, new second.BlobRef(digest, size))).result()), "7");
});
