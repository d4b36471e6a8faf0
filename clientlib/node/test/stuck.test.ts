// A worker whose event loop is blocked. It runs in a child process, and its handler blocks until it reads a byte from standard input.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Task } from "../src/index.js";
import { CLAIMS, Claims } from "../src/thread/claims.js";
import { range, shared } from "./clients.js";
import { until } from "./support.js";

const the = shared();

/** Starts the worker, and returns its process with the inputs of its handler calls and its log. */
async function blockable(t: TestContext, type: string, options: object, serve = "work(type, handle, { concurrency: 8 })") {
  const program = `
    const { readSync, writeSync } = require("node:fs"), { Client } = require(${JSON.stringify(require.resolve("../src/index.js"))});
    const [type, url] = process.argv.slice(1);
    function handle(input, context) {
      if (input === "slow") return Promise.resolve().then(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5));
      if (input !== "warm") writeSync(1, input + " ");
      for (const byte = Buffer.alloc(1); input === "block" && readSync(0, byte) && String(byte) === "p"; writeSync(1, "progress ")) {
        context.progress(0.5);
      }
    }
    new Client({ url, ...${JSON.stringify(options)} }).${serve};`;
  const child = spawn(process.execPath, ["-e", program, type, the.broker.url]);
  t.after(() => child.kill("SIGKILL"));
  const worker = { child, called: "", log: "" };
  child.stdout.on("data", (text) => (worker.called += String(text)));
  child.stderr.on("data", (text) => (worker.log += String(text)));
  await results(await the.client.submitMany(type, range(200).map(() => "warm"))); // quick handlers start together
  return worker;
}

const results = (tasks: Task[]): Promise<unknown[]> => Promise.all(tasks.map((task) => task.result({ timeout: 20_000 })));
const states = async (tasks: Task[]): Promise<string> => (await Promise.all(tasks.map((task) => task.state()))).join(" ");

test("a stuck worker gives back what it has not started, takes no more, and recovers", async (t) => {
  for (const serve of [undefined, "workBatch(type, ([input], [context]) => handle(input, context), { size: 1, prefetch: 7 })"]) {
    const type = serve ? "stuck.batch" : "stuck";
    const worker = await blockable(t, type, { stuckTimeout: 300 }, serve);
    const [blocker, ...waiting] = await the.client.submitMany(type, ["block", "a", "b"]);
    await until("it blocks", () => worker.called);
    waiting.push(await the.client.submit(type, "c", { atMostOnce: true }));
    await until("it gives them back", async () => worker.log.includes("take no tasks") && (await states(waiting)) === "ready ready ready");
    worker.child.stdin.write("p");
    await until("its progress is sent", async () => worker.called.includes("progress") && (await the.client.show(blocker!)).progress);
    waiting.push(await the.client.submit(type, "d"));
    assert.equal(await states([blocker!, ...waiting]), "started ready ready ready ready");
    worker.child.stdin.write("\n");
    await results([blocker!, ...waiting]);
    await until("it logs its recovery", () => worker.log.includes("take tasks again") && worker.called.includes("d"));
    assert.deepEqual(worker.called.trim().split(" ").sort(), ["a", "b", "block", "c", "d", "progress"]);
    for (const task of waiting) assert.equal((await the.client.show(task)).failed, 0);
  }
});

test("the time limit of a task does not run while another handler keeps it from starting", async (t) => {
  const worker = await blockable(t, "limited", {});
  await (await the.client.submit("limited", "slow", { maxAttempts: 1 })).result(); // it takes long, but does not wait for I/O
  const [blocker, ...waiting] = await the.client.submitMany("limited", ["block", "a", "b"], { attemptTimeout: 500, maxAttempts: 1 });
  await assert.rejects(blocker!.result(), { code: "TIMEOUT" });
  assert.equal(await states(waiting), "leased leased");
  worker.child.stdin.write("\n");
  await results(waiting);
});

test("a task's expiry runs while the event loop is blocked, also if the broker says nothing", async (t) => {
  const worker = await blockable(t, "expiring", {});
  const blocker = await the.client.submit("expiring", "block");
  await until("it blocks", () => worker.called);
  const late = await the.client.submit("expiring", "late", { expires: 500 });
  await until("it is delivered", async () => (await late.state()) !== "ready");
  process.kill(the.broker.pid!, "SIGSTOP");
  await sleep(900);
  worker.child.stdin.write("\n");
  await sleep(200);
  process.kill(the.broker.pid!, "SIGCONT");
  await blocker.result();
  await assert.rejects(late.result(), { code: "EXPIRED" });
  assert.equal(worker.called, "block ");
});

test("killTimeout ends a process that stays blocked", async (t) => {
  const worker = await blockable(t, "killed", { killTimeout: 1000 });
  await the.client.submit("killed", "block");
  await until("it is killed", () => worker.child.signalCode === "SIGKILL" && worker.log.includes("(killTimeout)"));
  assert.throws(() => new Client({ stuckTimeout: 0, url: the.broker.url }), /stuckTimeout must be a whole number from 100/);
});

test("only one thread wins a task, also when the numbers wrap around", () => {
  const main = new Claims();
  const thread = new Claims(main.ring);
  for (let number = 1; number < 2 ** 33; number += 2 ** 28) {
    thread.last = number + 1;
    assert.deepEqual([main.run(number), thread.giveUp(number)], [true, false]);
    assert.deepEqual([thread.giveUp(number + 1), main.run(number + 1)], [true, false]);
  }
  thread.last = CLAIMS + 3;
  assert.deepEqual([thread.giveUp(3), main.run(CLAIMS + 3), main.run(3)], [false, true, true]);
});
