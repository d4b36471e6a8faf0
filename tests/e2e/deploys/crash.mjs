// A worker of long_deploys.py with two tenants. A task of the namespace a has a fault, while tasks of the namespace b run forever.
import { Client } from "hillock";

class Declined extends Error {
  name = "secret name";
}

const faults = {
  rejection: () => void Promise.reject(new Declined("secret message")),
  exception: () => void setImmediate(() => { throw new Declined("secret message"); }),
  value: () => void Promise.reject({ name: "secret name", toString: () => "secret message" }),
};

// The program's own listener, if any: the event, and the exit code if it exits.
const [event, exitCode] = process.argv.slice(2);
if (event) process.on(event, () => (exitCode ? process.exit(Number(exitCode)) : setImmediate(console.error, "handled")));

await new Client({ namespace: "a" }).work("fault", (kind) => faults[kind]());
await new Client({ namespace: "b" }).work("job.neighbour", () => new Promise(() => undefined), { concurrency: 2 });
