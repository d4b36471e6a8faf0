// The TypeScript library's worker and client of the ledger tests. peers.py has the contract.

import { openSync, writeSync } from "node:fs";
import { Client, defineEvent, defineTask, text } from "hillock";

const [role, service] = process.argv.slice(2);
const journal = openSync(process.env.LEDGER_JOURNAL, "a");
const note = (event, detail) => writeSync(journal, `${process.hrtime.bigint()} ${event} ${detail}\n`);
const identity = process.env.LEDGER_IDENTITY;
const client = new Client(identity ? { identity, force: true } : {});
const task = defineTask(service, { codec: text });

function run(payload, context) {
  const ms = Number(payload.split(" ")[1]);
  note("begun", payload);
  if (ms < 0 && context.attempt <= -ms) process.kill(process.pid, "SIGKILL");
  if (ms > 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms); // blocks the event loop
  note("ended", payload);
  return payload;
}

async function repeat(kind, request) {
  for (let number = 0; ; number++) {
    await request(number).then(
      (answer) => note(kind, `${number} ${kind === "submit" ? answer.id : 0}`),
      (error) => note("failed", `${kind} ${number}: ${error}`),
    );
  }
}

if (role === "traffic") {
  const event = defineEvent("ledger.Event", { codec: text });
  const events = await client.subscribe(event);
  void repeat("submit", (number) => client.submit(task, `${number} 5`, number % 2 ? { atMostOnce: true } : {}));
  void repeat("call", () => client.call(task, "call 30"));
  void repeat("publish", (number) => client.publish(event, `${service} ${number}`));
  void repeat("question", () => client.request("QueueList"));
  for await (const { data } of events) note("event", data);
} else {
  process.on("SIGTERM", () => void client.close({ grace: 30_000 }));
  await client.work(task, run, { concurrency: 2, prefetch: 200, timeout: Infinity });
}
