// The TypeScript library's peer of flip_stages.py.
import { appendFileSync, readFileSync } from "node:fs";
import { Client, defineTask } from "hillock";

const [mode, type, file, upload] = process.argv.slice(2);
const task = defineTask(type);
const client = await Client.connect({ alwaysUpload: upload === "always" });

await client.work(task, (text) => {
  appendFileSync(`${file}.seen`, `${JSON.stringify(text)}\n`);
  return `RESULT${JSON.stringify(text).toUpperCase()}`;
});
if (mode === "echo") {
  const submitted = await client.submit(task, JSON.parse(readFileSync(file, "utf8")));
  const result = await submitted.result();
  await new Promise((resolve) => process.stdout.write(result, resolve));
  await client.close();
}
