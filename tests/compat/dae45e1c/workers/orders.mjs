// The worker of the TypeScript library for the suspended tasks in this release's stores: orders.mjs GENERATION. See orders.py.
import { writeSync } from "node:fs";
import { Client, defineTask, PermanentError, TransientError } from "hillock";

const generation = process.argv[2];
const fulfil = defineTask("typescript.fulfil");
const ship = defineTask("typescript.ship");

function record(step, order, name) {
  const line = `${generation} ${order} ${name} ${step.key(name)}`;
  writeSync(1, `${line}\n`);
  return line;
}

async function shipOrder({ order, verdict }, { step }) {
  const label = await step.run("label", () => record(step, order, "label"));
  if (verdict === "slow" && (await step.receive("pickup")) === "lost") throw new PermanentError("the parcel is lost");
  return label;
}

function pack(step, order, verdict) {
  if (verdict === "busy" && generation === "released") throw new TransientError("the warehouse is busy");
  const line = record(step, order, "pack");
  if (verdict === "damaged") throw new PermanentError("the goods are damaged");
  return line;
}

async function fulfilOrder({ order, rest_ms: restMs, retry_ms: retryMs }, { step }) {
  const run = (name) => step.run(name, () => record(step, order, name));

  const receipt = await run("charge");
  let box, label;
  try {
    await step.sleep("rest", restMs);
    const verdict = (await step.receive("approval")).trim();
    if (verdict === "no") throw new PermanentError("not approved");
    box = await step.run("pack", () => pack(step, order, verdict), { backoff: () => retryMs });
    [label] = await step.wait("shipped", [await step.submit("ship", ship, { order, verdict })]);
  } catch (error) { // this includes a cancellation
    await run("refund");
    await step.receive("refunded");
    await run("apologize");
    throw error;
  }
  return [receipt, box, label, await run("notify"), step.key("charge")].join(";");
}

const client = new Client();
await client.work(ship, shipOrder);
await client.work(fulfil, fulfilOrder, { concurrency: 4 });
