// What a schema accepts in the sender, it accepts in the receiver, and its defaults are chosen once.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { z } from "zod";
import { defineEvent, defineTask } from "../src/index.js";
import { decodeInput, encodeInput } from "../src/definition.js";
import { shared } from "./clients.js";

const the = shared({ settings: { queue_backoff_min: "1ms", queue_backoff_max: "1ms" } });
const random = z.string().default(() => randomUUID());

test("a date, a bigint, a set and a map arrive with their types, in inputs, results and events", async () => {
  const schema = z.object({ at: z.date().array(), count: z.bigint(), tags: z.set(z.string()), prices: z.map(z.string(), z.number()) });
  const value = { at: [new Date()], count: 5n, tags: new Set(["a"]), prices: new Map([["a", 1]]) };
  const echo = defineTask("typed", { input: schema, output: schema });
  await the.client.work(echo, (input) => input);
  assert.deepEqual(await (await the.client.submit(echo, value)).result(), value);
  await assert.rejects(the.client.call("typed", { ...value, at: ["1"] }), /at\.0: .*expected date/);
  const event = defineEvent("typed", { schema });
  const events = await the.client.subscribe(event);
  await the.client.publish(event, value);
  for await (const { data } of events) return assert.deepEqual(data, value);
});

test("the sender refuses what the receiver would refuse", async () => {
  const schema = z.object({ link: z.instanceof(URL) });
  const [link, value] = [defineTask("link", { input: schema }), { link: new URL("https://example.com") }];
  const refusal = { code: "INVALID_INPUT", message: /once it is encoded and decoded: link: / };
  await assert.rejects(the.client.submit(link, value), refusal);
  await assert.rejects(the.client.submitMany(link, [value]), refusal);
  await assert.rejects(the.client.call(link, value), refusal);
  await assert.rejects(the.client.schedules.upsert("link", { every: 60_000 }, link, value), refusal);
  await assert.rejects(the.client.publish(defineEvent("link", { schema }), value), refusal);
});

test("each attempt of a task gets the same defaults, and each task its own", async () => {
  const object = z.object({
    reference: random, at: z.date().default(() => new Date()), items: z.object({ id: random }).array(), size: z.string().transform(Number),
  });
  for (const [at, input] of [object, object.refine(() => Promise.resolve(true))].entries()) {
    const [charge, seen] = [defineTask(`charge${at}`, { input }), new Map<string, unknown>()];
    await the.client.work(charge, (parsed, { id }) => {
      if (!seen.has(id)) throw new Error(`attempt ${seen.set(id, parsed).size}`);
      assert.deepEqual(parsed, seen.get(id));
      return parsed.reference;
    });
    const [given, options] = [{ items: [{}], size: "5" }, { maxAttempts: 2 }];
    const tasks = [await the.client.submit(charge, given, options), ...await the.client.submitMany(charge, [given, given], options)];
    assert.equal(new Set(await Promise.all(tasks.map((task) => task.result()))).size, 3);
    assert.deepEqual(given, { items: [{}], size: "5" });
  }
});

test("the payload gets the defaults, but nothing that a transform has made", async () => {
  const five = z.number().default(5);
  const cases: [z.ZodType, unknown, string][] = [
    [five, undefined, '{"$args":[5]}'],
    [z.object({ a: five, b: five.transform((n) => n + 1), c: five.transform(String) }), {}, '{"a":5}'],
    [z.object({ a: five }).transform(({ a }) => ({ a, derived: 1 })), {}, '{"a":5}'],
    [z.strictObject({ a: five }).transform(({ a }) => ({ a, derived: 1 })), {}, '{"a":5}'],
    [z.object({ a: five }).transform(({ a }) => ({ a: Math.min(a, 3), large: a > 3 })), {}, "{}"],
    [z.object({ a: z.any().default(/no JSON/) }), {}, "{}"],
  ];
  for (const [input, value, payload] of cases) {
    const definition = defineTask("payload", { input });
    const data = await encodeInput(definition, value, true);
    assert.deepEqual([String(data), decodeInput(definition, data)], [payload, input.parse(value)]);
  }
});
