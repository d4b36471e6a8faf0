// The worker of the TypeScript library for the suspended tasks in this release's stores: orders.mjs GENERATION. See orders.py.
import { writeSync } from "node:fs";
import { Client, defineTask, patched, PermanentError, TransientError } from "hillock";

const generation = process.argv[2];
const fulfil = defineTask("typescript.fulfil");
const ship = defineTask("typescript.ship");

function record(step, order, name) {
  const line = `${generation} ${order} ${name} ${step.key(name)}`;
  writeSync(1, `${line}\n`);
  return line;
}

async function shipOrder({ order, verdict }, { step }) {
  const name = verdict === "sorry" ? "apologize" : "label";
  const label = await step.run(name, () => record(step, order, name));
  if (verdict === "slow" && (await step.receive("pickup")) === "lost") throw new PermanentError("the parcel is lost");
  return label;
}

function pack(step, order, verdict) {
  if (verdict === "busy" && generation === "released") throw new TransientError("the warehouse is busy");
  if (verdict === "halt") throw new PermanentError("the warehouse is closed");
  const line = record(step, order, "pack");
  if (verdict === "damaged") throw new PermanentError("the goods are damaged");
  return line;
}

async function fulfilOrder({ order, rest_ms: restMs, retry_ms: retryMs, rounds, races }, { step }) {
  const undo = step.compensation();
  const run = (name, steps = step) => steps.run(name, () => record(step, order, name));

  const opening = await step.carried("");
  if (rounds && !opening) return step.continueAsNew(`${await run("open")};`);

  const isPatched = await patched(step, "card");
  if ((await step.run("marker", () => isPatched)) !== isPatched) throw new PermanentError("the marker has changed");

  const receipt = await run("charge");
  let verdict, box, label;
  try {
    await step.sleep("rest", restMs);
    verdict = (races ? (await step.race("approval", { topics: ["veto", "approval"] })).value : await step.receive("approval")).trim();
    if (verdict === "no") throw new PermanentError("not approved");
    if (races && !(await step.closeInbox("close"))) throw new PermanentError("a message is unread");

    box = await step.run("pack", () => pack(step, order, verdict), { backoff: () => retryMs });
    const children = [await step.submit("ship", ship, { order, verdict })];
    if (races) label = await (await step.race("shipped", { topics: ["veto"], children })).child.result();
    else [label] = await step.wait("shipped", children);
  } catch (error) { // this includes a cancellation
    if (verdict === "halt") throw error;

    await run("refund", undo);
    const letter = await undo.submit("letter", ship, { order, verdict: "sorry" });
    await undo.receive("refunded");
    await undo.wait("apologized", [letter]);
    throw error;
  }
  return opening + [receipt, box, label, await run("notify"), step.key("charge")].join(";");
}

const client = new Client();
await client.work(ship, shipOrder);
await client.work(fulfil, fulfilOrder, { concurrency: 4 });
