// The TypeScript worker of ../retries.py.

import { Client } from "hillock";

const client = new Client();
const options = { concurrency: Number(process.env.CONCURRENCY) };
await client.work("bench.plain", () => undefined, options);
await client.work("bench.waits", async (_, { step }) => void (await step.receive("go")), options);
