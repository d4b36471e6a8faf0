// The producer and the worker of ../failures.py with Hillock's TypeScript package.

import { openSync, readFileSync, writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, TransientError, defineTask } from "hillock";

const concurrency = Number(process.env.CONCURRENCY);
const journal = openSync("journal", "a");
const client = new Client();
const task = defineTask("typescript.work");

const now = () => Number(process.hrtime.bigint()) / 1e9;

function record(event, number) {
  writeSync(journal, `${event} ${number} ${now()} ${process.env.PROCESS}\n`);
}

function outageEnds() {
  try {
    return Number(readFileSync("outage", "utf8"));
  } catch (error) {
    if (error.code === "ENOENT") return undefined;
    throw error;
  }
}

async function work(number) {
  await sleep(process.env.HANDLER_S * 1000);
  const ends = outageEnds();
  record(ends === undefined ? "done" : "failed", number);
  if (ends === undefined) return number;

  throw new TransientError("an outage", { retryAfter: Math.ceil(Math.max(ends - now(), process.env.RETRY_S) * 1000) });
}

async function produce(next, end) {
  async function submitInTurn() {
    while (next < end) {
      const number = next++;
      await client.submit(task, number);
      record("confirmed", number);
    }
  }
  await Promise.all(Array.from({ length: concurrency }, submitInTurn));
}

if (process.argv[2] === "work") {
  await client.work(task, work, { concurrency });
} else {
  for await (const line of createInterface({ input: process.stdin })) await produce(...line.split(" ").map(Number));
}
