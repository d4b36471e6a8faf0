// The benchmark's program for the TypeScript library. README.md has the contract.

import { openSync, writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, PermanentError, TransientError, defineTask, text } from "hillock";

const HEAD_BYTES = 40;
const BRANCH_SLEEP_MS = 1500;
const journal = openSync("journal", "a");
const client = new Client();

function note(...words) {
  writeSync(journal, `${(performance.timeOrigin + performance.now()) / 1000} ${process.env.PROGRAM_NAME} ${words.join(" ")}\n`);
}

async function runSteps(step, number, kind, ms) {
  const run = (name, wait = 0) => step.run(name, async () => {
    note("began", number, name);
    if (wait) await sleep(wait);
    return 1;
  });

  step.compensation();
  await run("open");
  if (kind === "nap") {
    await step.sleep("nap", ms);
  } else {
    await Promise.all([run("left", ms), run("right"), step.sleep("rest", BRANCH_SLEEP_MS)]);
    await run("close");
  }
}

async function handle(payload, context) {
  const head = payload.slice(0, HEAD_BYTES);
  const [number, kind, ...numbers] = head.split(" ");
  const [ms, size, resultSize] = numbers.map(Number);
  if (payload.length !== size) throw new PermanentError("the payload has another size");
  if (kind === "retry" && context.attempt === 1) {
    note("began", number, "failure");
    throw new TransientError("the first attempt fails");
  }

  if (kind === "steps" || kind === "nap") {
    await runSteps(context.step, number, kind, ms);
  } else {
    note("began", number, kind);
    if (ms) await sleep(ms, undefined, { signal: context.signal });
  }
  note("done", number, kind);
  return resultSize ? head.padEnd(resultSize, "x") : "";
}

async function submit(type, first, count, kind, ms, size, resultSize) {
  const payloads = Array.from({ length: count }, (_, i) => `${Number(first) + i} ${kind} ${ms} ${size} ${resultSize} `.padEnd(size, "x"));
  const tasks = await client.submitMany(defineTask(type, { codec: text }), payloads).catch((error) => {
    console.error(String(error));
    return (error.results ?? []).flatMap((one) => one.value ?? []);
  });

  const isWhole = (task) => task.result().then((result) => result.length === Number(resultSize), () => false);
  const good = Number(resultSize) ? (await Promise.all(tasks.map(isWhole))).filter(Boolean).length : tasks.length;
  return [good, count - good];
}

async function list(queue) {
  try {
    await client.request("QueueList");
    return [(await client.request("TaskList", { name: queue })).tasks.length, 0];
  } catch (error) {
    console.error(String(error));
    return [0, 1];
  }
}

const [role, type, concurrency, prefetch] = process.argv.slice(2);
if (role === "work") {
  process.once("SIGTERM", () => client.close());
  await client.work(defineTask(type, { codec: text }), handle, { concurrency: Number(concurrency), prefetch: Number(prefetch) });
} else {
  note("ready");
  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, ...words] = line.split(" ");
    note("answer", ...(await (verb === "list" ? list : submit)(...words)));
  }
}
