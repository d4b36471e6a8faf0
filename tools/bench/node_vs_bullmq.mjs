// The measurement of node_vs_bullmq.py: tasks with empty handlers, from the first submission until the server has them all completed.
//
// Each system has one producer process and one worker process with a concurrency of 300, and connects over loopback TCP. Both servers
// sync each write, and both keep results for 10 minutes. The systems take turns, and each figure is the median of ROUNDS (5) rounds that
// follow one warm-up round.
import { fork, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import { Client, defineTask } from "hillock";
import { header, inTurns, ratio, row, spread } from "./medians.mjs";
import { freePort, supervise } from "./processes.mjs";

const CONCURRENCY = 300, BULK = 1000, ROUNDS = Number(process.env.ROUNDS ?? 5);
const REDIS = ["--bind", "127.0.0.1", "--save", "", "--appendonly", "yes", "--appendfsync", "always"];
const nothing = defineTask("nothing");
const handler = async () => 1; // an empty result would cost the servers less
const connection = (port) => ({ host: "127.0.0.1", port: Number(port) });

const SYSTEMS = {
  Hillock: {
    server: (port) => [process.argv[2], ["--data", "hillock", "--listen", `tcp://127.0.0.1:${port}`]],
    work: (port) => new Client({ url: `tcp://127.0.0.1:${port}` }).work(nothing, handler, { concurrency: CONCURRENCY, prefetch: 2000 }),
    producer(port) {
      const client = new Client({ url: `tcp://127.0.0.1:${port}` });
      return {
        one: (input) => client.submit(nothing, input),
        many: (inputs) => client.submitMany(nothing, inputs),
        async unfinished() {
          const { totals } = await client.queue(nothing).info();
          return totals.submitted - totals.done;
        },
      };
    },
  },
  BullMQ: {
    server: (port) => ["redis-server", [...REDIS, "--port", port]],
    work: (port) => new Worker("nothing", handler, { connection: connection(port), concurrency: CONCURRENCY }).waitUntilReady(),
    producer(port) {
      const queue = new Queue("nothing", { connection: connection(port), defaultJobOptions: { removeOnComplete: { age: 600 } } });
      return {
        one: (data) => queue.add("nothing", data),
        many: (inputs) => queue.addBulk(inputs.map((data) => ({ name: "nothing", data }))),
        unfinished: () => queue.getJobCountByTypes("waiting", "active", "failed"),
      };
    },
  },
};

// For each way to submit: how many requests are in flight, and the tasks in each.
const WAYS = {
  "batches of 1,000 (`submitMany`, `addBulk`), 4 in flight": [4, BULK],
  "single tasks (`submit`, `add`), 256 in flight": [256, 1],
};

async function start(name) {
  const port = await freePort(), server = supervise(`the server of ${name}`, spawn(...SYSTEMS[name].server(port)));
  await new Promise((resolve) => [server.stdout, server.stderr].forEach((input) => {
    createInterface({ input }).on("line", (line) => /^ready: |Ready to accept/.test(line) && resolve());
  }));
  await once(supervise(`the worker of ${name}`, fork(import.meta.filename, ["work", name, port])), "message");
  return SYSTEMS[name].producer(port);
}

async function round(producer, [inFlight, size], seconds) {
  const started = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: inFlight }, async () => {
    while (performance.now() - started < seconds * 1000) {
      await (size === 1 ? producer.one({ n: count++ }) : producer.many(Array.from({ length: size }, () => ({ n: count++ }))));
    }
  }));
  while (await producer.unfinished()) {
    if (performance.now() - started > seconds * 1000 + 300_000) throw new Error("tasks are unfinished after five minutes");
    await sleep(10);
  }
  return count / ((performance.now() - started) / 1000);
}

if (process.argv[2] === "work") {
  process.on("disconnect", () => process.exit());
  await SYSTEMS[process.argv[3]].work(process.argv[4]);
  process.send("ready");
} else {
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
  const seconds = Number(process.argv[3] ?? 3), producers = [await start("Hillock"), await start("BullMQ")];

  header("Tasks per second", "Hillock", "BullMQ", "Ratio");
  for (const [name, way] of Object.entries(WAYS)) {
    const cases = producers.map((producer) => () => round(producer, way, seconds));
    await inTurns(cases, 1);
    const [ours, theirs] = await inTurns(cases, ROUNDS);
    row(name, spread(ours), spread(theirs), ratio(ours, theirs));
  }
  process.exit();
}
