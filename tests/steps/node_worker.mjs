// Serves spec.Run for run.py with the TypeScript library, until SIGTERM.

import { appendFileSync, readFileSync } from "node:fs";
import * as hillock from "hillock";
import { interpreter } from "./node_interpreter.mjs";

const file = process.env.SPEC_EFFECTS;
const client = await hillock.Client.connect();

/** @type {(task: string) => string[]} */
function effects(task) {
  const lines = readFileSync(file, { encoding: "utf8", flag: "a+" }).split("\n");
  return lines.filter((line) => line.startsWith(`${task} `)).map((line) => line.slice(task.length + 1));
}

const handler = interpreter(hillock, {
  effects,
  record: (task, effect) => appendFileSync(file, `${task} ${effect}\n`),
  cancel: (task) => client.task(task).cancel(),
});

process.once("SIGTERM", () => client.close());
await client.work("spec.Run", handler, { concurrency: 100 });
