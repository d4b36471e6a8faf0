// The Node columns of the worker table. README.md has the contract.
//
// Usage: worker.mjs async|blocking|batch QUEUE. A blocking job never returns to the event loop.

import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, defineTask, text } from "../../clientlib/node/build/src/index.mjs";

const [style, queue] = process.argv.slice(2);
const { TABLE_TLS_CA, TABLE_SHARED_QUEUE, TABLE_PREFETCH = 0, TABLE_DEFAULT_GRACE, TABLE_NO_SIGTERM, TABLE_NEVER_STUCK } = process.env;
const never = new Int32Array(new SharedArrayBuffer(4));

async function job(payload, context) {
  const [, mode, folder] = /^(\S+) (.*)$/s.exec(payload);
  const note = (line) => appendFileSync(`${folder}/journal`, `${line}\n`);
  note(`start ${context.attempt} ${process.pid}`);
  if (mode === "crash" && context.attempt === 1) process.kill(process.pid, "SIGKILL");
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
  if (mode === "fail" && !context.lastAttempt) throw new Error("this is not the last attempt");
  if (mode === "later") setTimeout(() => void client.submit(defineTask(`${queue}.later`), null), 1000);
  return String(context.attempt);
}

const client = new Client({
  name: queue,
  tls: TABLE_TLS_CA && { ca: readFileSync(TABLE_TLS_CA, "utf8") },
  stuckTimeout: TABLE_NEVER_STUCK && Infinity,
});
// A drained worker waits for its SIGTERM, because Node dies of a signal that arrives while it exits.
const alive = TABLE_NO_SIGTERM ? undefined : setInterval(() => undefined, 1e6);
process.on("SIGTERM", () => void client.close(TABLE_DEFAULT_GRACE ? {} : { grace: Infinity }).then(() => clearInterval(alive)));
const task = defineTask(queue, { codec: text, queue: TABLE_SHARED_QUEUE });
const options = { timeout: Infinity, prefetch: Number(TABLE_PREFETCH) };
const batch = (payloads, contexts) => Promise.all(payloads.map((payload, i) => job(payload, contexts[i]).catch((error) => error)));
const worker = style === "batch"
  ? await client.workBatch(task, batch, { size: 2, wait: 1000, ...options })
  : await client.work(task, job, { concurrency: style === "blocking" ? 1 : 2, ...options });
await worker.closed;
