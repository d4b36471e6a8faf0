// The producer and worker of payload_cpu.py. It runs as many tasks as each line of its input says, and then prints a line.
import assert from "node:assert";
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import { Queue, QueueEvents, Worker } from "bullmq";
import { Client, defineTask } from "hillock";

const [system, port] = process.argv.slice(2);

async function startHillock() {
  const client = new Client({ url: `tcp://127.0.0.1:${port}` });
  const measure = defineTask("measure");
  await client.work(measure, async (text) => text.length);
  return async (text) => (await client.submit(measure, text)).result();
}

async function startBullMq() {
  const connection = { host: "127.0.0.1", port: Number(port) };
  const queue = new Queue("measure", { connection, defaultJobOptions: { removeOnComplete: { count: 10 } } });
  const events = new QueueEvents("measure", { connection });
  await new Worker("measure", async (job) => job.data.length, { connection }).waitUntilReady();
  await events.waitUntilReady();
  return async (text) => (await queue.add("measure", text)).waitUntilFinished(events);
}

const runTask = await (system === "hillock" ? startHillock() : startBullMq());
const text = randomBytes(450 << 10).toString("hex");

for await (const line of createInterface({ input: process.stdin })) {
  for (let left = Number(line); left > 0; left--) assert.equal(await runTask(text), text.length);
  console.log();
}
process.exit();
