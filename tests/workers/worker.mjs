// The Node columns of the worker table. README.md has the contract.
//
// Usage: worker.mjs async|blocking|batch QUEUE. A blocking job never returns to the event loop.

import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, defineTask, text } from "../../clientlib/node/build/src/index.mjs";

const [style, queue] = process.argv.slice(2);
const never = new Int32Array(new SharedArrayBuffer(4));

async function job(payload, context) {
  const [, mode, folder] = /^(\S+) (.*)$/s.exec(payload);
  const note = (line) => appendFileSync(`${folder}/journal`, `${line}\n`);
  note(`start ${context.attempt} ${process.pid}`);
  try {
    while (!existsSync(`${folder}/finish.${context.attempt}`)) {
      if (style === "blocking") Atomics.wait(never, 0, 0, 100);
      else await sleep(100);
      if (mode === "check") (style === "blocking" ? context : context.signal).throwIfAborted();
      else if (mode === "progress") context.progress(0.5);
    }
  } catch (error) {
    note(`stop ${context.attempt}`);
    throw error;
  }
  note(`finish ${context.attempt}`);
  return String(context.attempt);
}

const client = new Client({ name: queue });
// A drained worker waits for its SIGTERM, because Node dies of a signal that arrives while it exits.
const alive = setInterval(() => undefined, 1e6);
process.on("SIGTERM", () => void client.close({ grace: Infinity }).then(() => clearInterval(alive)));
const task = defineTask(queue, { codec: text });
const batch = (payloads, contexts) => Promise.all(payloads.map((payload, i) => job(payload, contexts[i]).catch((error) => error)));
const worker = style === "batch"
  ? await client.workBatch(task, batch, { size: 2, wait: 1000, timeout: Infinity })
  : await client.work(task, job, { concurrency: style === "blocking" ? 1 : 2, timeout: Infinity });
await worker.closed;
