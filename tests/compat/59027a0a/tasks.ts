// A program written for the TypeScript library of release 0.3.0: tasks.js PREFIX, with HILLOCK_URL. Prints the number of its checks.
import assert from "node:assert/strict";
import { Client, defineEvent, defineTask, HillockError, PermanentError, RetryLater, type Context } from "hillock";
import { z } from "zod";

const p = process.argv[2];
let checks = 0;

function same<T>(got: T, want: T): void {
  assert.deepEqual(got, want);
  checks++;
}

function codeOf(work: Promise<unknown>): Promise<string> {
  return work.then(() => "none", (error) => (error instanceof HillockError ? error.code : String(error)));
}

const add = defineTask<{ a: number; b: number }, number>(`${p}.add`);
const split = defineTask<string, void, string>(`${p}.split`);
const sizes = defineTask<number, number>(`${p}.sizes`);
const length = defineTask<string, number>(`${p}.length`);
const idle = defineTask<string>(`${p}.idle`);
const greet = defineTask(`${p}.greet`, { input: z.object({ name: z.string() }), output: z.string(), flowKey: ({ name }) => name });

const client = await Client.connect({ name: "released", logger: { debug() {}, info() {}, warn() {}, error() {} } });
await client.work(add, ({ a, b }) => a + b, { concurrency: 4, params: { size: 3 } });
await client.work(length, (text) => text.length);
await client.work(split, async function* (text) {
  yield* text.split(" ");
});
await client.work(greet, async ({ name }, ctx: Context) => {
  if (name === "nobody") throw new PermanentError("no such person");
  if (ctx.attempt === 1) throw new RetryLater(1);
  ctx.progress(0.5, "half way");
  return `${ctx.flowKey} ${ctx.headers.mood}`;
});
await client.workBatch(sizes, (inputs) => inputs.map(() => inputs.length), { size: 3, wait: 60_000 });

// Tasks.
const first = await client.submit(add, { a: 2, b: 3 }, { key: p, priority: 9, retention: 3_600_000 });
same(await first.result(), 5);
same((await client.submit(add, { a: 2, b: 3 }, { key: p })).id, first.id);
same(await client.task(first.id, add).state(), "done");
same(await (await client.submit(greet, { name: "ada" }, { headers: { mood: "glad" } })).result(), "ada glad");
same(await codeOf((await client.submit(greet, { name: "nobody" })).result()), "PERMANENT");
same(await Promise.all((await client.submitMany(sizes, [1, 2, 3])).map((one) => one.result())), [3, 3, 3]);
same(await (await client.submit(length, "x".repeat(2_000_000))).result(), 2_000_000); // it travels as a blob
const words: string[] = [];
for await (const word of (await client.submit(split, "one two")).yields()) words.push(word);
same(words, ["one", "two"]);

// Calls and events.
same(await client.call(add, { a: 1, b: 1 }, { require: "size > 2" }), 2);
same(await codeOf(client.call(idle, "hello")), "NOT_DELIVERED");
const measured = defineEvent(`${p}.Measured`, { schema: z.object({ celsius: z.number() }) });
await client.publish(measured, { celsius: 21 }, { key: "kitchen", retain: true });
for await (const { key, data, retained } of await client.subscribe(measured, { retained: true })) {
  same([key, data.celsius, retained], ["kitchen", 21, true]);
  break;
}

// Queues, schedules and administration.
const queue = client.queue(idle);
await queue.configure({ keyRate: { max: 10, duration: 60_000 }, fair: "key" });
await queue.setKeyLimit("big-*", { concurrency: 5 });
const waiting = await client.submit(idle, "a", { unique: "u", flowKey: "big-1" });
same((await client.submit(idle, "b", { unique: "u" })).id, waiting.id);
same((await queue.flowKeys()).map(({ concurrency }) => concurrency), [5]);
same((await queue.info()).counts.ready, 1);
same((await client.tasks.why(waiting)).map(({ kind }) => kind), ["no_entry"]);
await waiting.cancel({ reason: "not needed" });
same(await codeOf(waiting.result()), "CANCELLED");
same(await client.task(await client.tasks.rerun(first), add).result(), 5);
await client.schedules.upsert(`${p}.nightly`, { cron: "0 3 29 2 *", zone: "Europe/Berlin" }, idle, "report");
same((await client.schedules.get(`${p}.nightly`)).zone, "Europe/Berlin");
same(await client.schedules.remove(`${p}.nightly`), true);

await client.close();
console.log(checks);
