// The payment service of the ledger of transfers, with the TypeScript library: worker.mjs RELEASE BANK_PORT. See worker.py.

import { connect } from "node:net";
import * as hillock from "hillock"; // the releases lack some of its names

const { Client, defineTask, PermanentError, StepFailed } = hillock;
const [release, bankPort] = process.argv.slice(2);
const form = release.split("-")[0];
const [version, serial] = release.split("-").slice(1).map(Number);
const DEADLINE_MS = 500;
const RETRIES = { maxAttempts: 2, backoff: () => 1100 };
const PATIENT = { ...RETRIES, maxAttempts: 10 };
const payout = defineTask("typescript.payout");

async function bank(operation, order, keys = [], signal = undefined) {
  const socket = connect({ host: "127.0.0.1", port: Number(bankPort), signal });
  socket.write(`${operation} ${order} ${keys.join(" ")}\n`);
  let answer = "";
  for await (const chunk of socket) answer += chunk;

  if (answer === "declined\n") throw new PermanentError(`the bank has declined the ${operation}`);
  if (answer !== "ok\n") throw new Error(`the bank has not confirmed the ${operation}`);
}

function request(step, name, operation, order) {
  return step.run(name, (signal) => bank(operation, order, [step.key(name)], signal), { timeout: 1000, ...RETRIES });
}

function isDeclined(error, name) {
  return error instanceof StepFailed && error.step === name && error.code === "PERMANENT";
}

async function nameOfDebit(step) {
  const isRenamed = release === "renamed" || (release === "patched" && (await step.patched?.("withdraw")));
  return isRenamed ? "withdraw" : "debit";
}

/** As with any Promise.race, the loser goes on. */
function withDeadline(promise) {
  let timer;
  const deadline = new Promise((_, reject) => (timer = setTimeout(reject, DEADLINE_MS, new Error("the deadline has passed"))));
  return Promise.race([promise, deadline]).finally(() => clearTimeout(timer));
}

async function payOut({ order }, { step }) {
  const undo = step.compensation();
  try {
    await request(step, "credit", "credit", order);
  } catch (error) {
    if (!isDeclined(error, "credit")) await undo.run("recall", () => bank("recall", order, [step.key("credit")]));
    throw error;
  }
}

async function transfer({ order, strict, marked, by_child: byChild, hurry }, ctx) {
  const step = strict && ctx.step.strict ? ctx.step.strict() : ctx.step;
  const undo = marked ? step.compensation() : step;
  const debit = strict ? await nameOfDebit(step) : "debit";
  const started = [debit];

  function inTime(name) {
    const outcome = request(step, name, name, order);
    return hurry === name ? withDeadline(outcome) : outcome;
  }

  try {
    await request(step, debit, "debit", order);
    const approval = await step.receive("approval");
    if (approval === "no") throw new PermanentError("not approved");
    if (approval === "express" && release === "faulty") throw new TypeError("a bug in this release");

    if (strict || hurry === "screen") await inTime("screen");
    if (byChild) {
      const child = await step.submit("payout", payout, { order });
      await undo.wait("paid", [child]);
    } else {
      started.push("credit");
      await inTime("credit");
    }
  } catch (error) { // this includes a cancellation
    if (!isDeclined(error, debit)) {
      await undo.run("refund", () => bank("refund", order, started.map((name) => step.key(name))), RETRIES);
      await undo.run("apology", () => bank("apology", order), RETRIES);
    }
    throw error;
  }

  await request(step, "book", "book", order);
}

async function payroll({ order, accounts }, { step }) {
  let refused = 0;
  for (const account of accounts) {
    const name = `pay-${account}`;
    try {
      await step.run(name, () => bank(name, order, [step.key(name)]), RETRIES);
    } catch (error) {
      if (!(error instanceof StepFailed)) throw error;
      refused++;
    }
  }
  return refused;
}

async function versionOfRun(step) {
  if (form === "facts") return Math.min(await hillock.runVersion(step), version);

  for (let known = version; known > 1; known--) {
    if (await step.patched(`v${known}`)) return known;
  }
  return 1;
}

async function split({ order, strict, parallel, accounts }, ctx) {
  const step = strict ? ctx.step.strict() : ctx.step;
  const undo = step.compensation();
  const finish = form === "facts" ? hillock.uncancellable(step) : undo;
  const suffix = `-v${await versionOfRun(step)}`;
  const errors = [];

  const ask = (operation, keysOf = []) => bank(operation, `${order}@${release}`, keysOf.map((name) => step.key(name + suffix)));
  const move = (operation) => step.run(operation + suffix, () => ask(operation, [operation]), PATIENT);

  async function pay(account) {
    await move(`pay-${account}`).catch((error) => errors.push(error));
    await finish.run(`unlock-${account}`, () => ask(`unlock-${account}`), PATIENT);
  }

  try {
    await move("debit");
    await step.receive("approval");
  } catch (error) {
    errors.push(error);
  }

  if (errors.length === 0) {
    const first = serial % accounts.length;
    const payees = [...accounts.slice(first), ...accounts.slice(0, first)];
    if (parallel) await Promise.all(payees.map(pay));
    else for (const account of payees) await pay(account);
  }

  if (errors.length > 0) await undo.run("refund", () => ask("refund", ["debit", ...accounts.map((account) => `pay-${account}`)]), PATIENT);
  for (const error of errors) {
    if (!(error instanceof StepFailed)) throw error;
  }
  return errors.length === 0;
}

const client = await Client.connect();
process.once("SIGTERM", () => client.close());
await client.work(payout, payOut, { concurrency: 64 });
await client.work(defineTask("typescript.transfer"), transfer, { concurrency: 64 });
await client.work(defineTask("typescript.payroll"), payroll, { concurrency: 64 });
if (version) await client.work(defineTask("typescript.split"), split, { concurrency: 64, ...(form === "facts" && { version }) });
