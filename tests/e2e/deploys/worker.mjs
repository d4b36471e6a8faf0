// The worker of long_deploys.py, for Node.js and Bun. It stops as docs/guides/typescript.md shows.
import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, defineTask } from "hillock";

const { QUEUE: queue, APP: app, STARTS: starts, TIMEOUT: timeout } = process.env;
const client = new Client({ timeout: Number(timeout) * 1000 });

async function handle({ seconds }) {
  appendFileSync(starts, "started\n");
  if (seconds < 0) throw new Error("it fails");
  await sleep(seconds * 1000);
}

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => client.close({ grace: 25_000 }).then(() => process.exit()));
for (const name of ["first", "second"]) await client.work(defineTask(`${app}.${name}`, { queue }), handle, { params: { size: 1 } });

if (process.argv.includes("--until-empty")) {
  await client.runUntilEmpty().catch((error) => {
    console.error(error);
    process.exitCode = error.code === "WRONG_STATE" ? 3 : 1;
  });
  await client.close();
}
