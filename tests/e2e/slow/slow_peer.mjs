// The TypeScript library's peer of slow_draws.py. With STYLE=single or STYLE=ordered, it submits each line by itself.
import { readFileSync } from "node:fs";
import { Client, defineTask } from "hillock";

const [mode, type, file, timeoutMs] = process.argv.slice(2);
const lines = readFileSync(file, "utf8").split("\n");
const timeout = Number(timeoutMs);
const task = defineTask(type);
const client = await Client.connect({ timeout });

if (mode === "work") {
  await client.work(task, async (_, { step }) => {
    await step.run("value", () => lines[0]);
    return lines.at(-1);
  });
  await client.runUntilEmpty();
} else if (mode === "echo") {
  await client.work(task, (payload) => payload);
  await client.runUntilEmpty();
} else if (mode === "serve") {
  await client.work(task, () => lines[0]);
  await new Promise(() => undefined);
} else if (mode === "call") {
  console.log(JSON.stringify(await client.call(task, lines[0])));
} else if (mode === "call-deadline") {
  await client.call(task, lines[0], { timeout });
} else if (mode === "deadline") {
  await client.submit(task, lines[0], { timeout });
} else {
  const options = process.env.STYLE === "ordered" ? { orderKey: "all" } : {};
  const singly = () => Promise.all(lines.map((line) => client.submit(task, line, options)));
  const tasks = await (process.env.STYLE ? singly() : client.submitMany(task, lines));
  console.log(tasks.map(({ id }) => id).join(" "));
}
await client.close();
