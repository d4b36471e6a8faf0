// The measurements of outbox_vs_peers.py. PostgreSQL and the broker both sync before they confirm, which is their default.
//
// 1. Single commits: pgbench calls hillock.submit on one connection, once for each transaction.
// 2. The relay's rate: from its start until a backlog is in the broker. No worker runs meanwhile.
// 3. Latency: from before COMMIT to the start of the handler, for single tasks at random times.
// 4. From transaction to finished job: 32 connections run BEGIN, one statement and COMMIT, through the same driver for both systems.
//    The statement has one job (submitIn, send) or 100 (hillock.submit over a JSON array, insert).
//    A worker process runs an empty handler on batches of up to 1000 jobs. pg-boss polls at its shortest interval, with enough
//    workers that the interval does not limit it. The time ends when the system has recorded the last job as finished.
//    The systems take turns, and each figure is the median of the rounds that follow one warm-up round.
import { execFileSync, fork, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, submitIn } from "hillock";
import pg from "pg";
import PgBoss from "pg-boss";
import { freePort, supervise } from "./processes.mjs";

const CONNECTIONS = 32, BATCH = 1000, BOSS_WORKERS = 16, INPUT = { order: 17, text: "x".repeat(64) };
const SUBMIT = `hillock.submit('backlog', '${JSON.stringify(INPUT)}'`;

const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];
const shown = (value) => value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
const row = (...cells) => console.log(`| ${cells.map((cell) => (typeof cell === "number" ? shown(cell) : cell)).join(" | ")} |`);

function header(...cells) {
  console.log(`\n| ${cells.join(" | ")} |\n|---|${"---:|".repeat(cells.length - 1)}`);
}

async function until(condition, pause = 50) {
  while (!(await condition())) await sleep(pause);
}

async function work(system, database, url) {
  process.on("disconnect", () => process.exit());
  let handled = 0;
  const handle = (jobs) => jobs.map(() => void handled++);
  if (system === "Hillock") {
    await new Client({ url }).workBatch("job", handle, { size: BATCH, wait: 20, concurrency: 4 });
  } else {
    const boss = await new PgBoss(database).start();
    const options = { batchSize: BATCH, pollingIntervalSeconds: 0.5 };
    for (let count = 0; count < BOSS_WORKERS; count++) await boss.work("job", options, async (jobs) => void handle(jobs));
  }
  process.on("message", () => process.send(handled)).send(0);
}

class Bench {
  async start(build, programs, database) {
    Object.assign(this, { build, programs, database, url: `tcp://127.0.0.1:${await freePort()}` });
    supervise("the broker", spawn(`${build}/hillockd`, ["--data", "hillock", "--listen", this.url], { stdio: "ignore" }));
    this.pool = new pg.Pool({ connectionString: database, max: CONNECTIONS + 1 });
    this.client = await Client.connect({ url: this.url });
    return this;
  }

  /** Returns a function that stops the relay. */
  relay() {
    const parameters = ["--server", this.url, "outbox", "run", "--database", this.database];
    const child = supervise("the relay", spawn(`${this.build}/hillock`, parameters, { stdio: "ignore" }));
    return () => (child.kill(), once(child.removeAllListeners("exit"), "exit"));
  }

  queue(name) {
    return JSON.parse(execFileSync(`${this.build}/hillock`, ["--server", this.url, "queue", "show", name, "-o", "json"]));
  }

  async singleCommits(seconds) {
    writeFileSync("single.sql", `SELECT ${SUBMIT})`);
    const output = execFileSync(`${this.programs}/pgbench`, ["-n", "-f", "single.sql", "-T", String(seconds), this.database]);
    await this.pool.query("TRUNCATE hillock.outbox");
    return Number(/tps = ([\d.]+)/.exec(output)[1]);
  }

  async drain(rows, options) {
    await this.pool.query(`SELECT count(${SUBMIT}, ${options})) FROM generate_series(1, ${rows}) n`);
    await this.pool.query("CHECKPOINT");
    const last = (await this.pool.query("SELECT id FROM hillock.outbox ORDER BY seq DESC LIMIT 1")).rows[0].id;
    const begun = performance.now(), stop = this.relay();
    await until(async () => (await this.pool.query("SELECT state FROM hillock.status($1)", [last])).rows[0].state === "sent", 20);
    await until(async () => (await this.pool.query("SELECT FROM hillock.outbox LIMIT 1")).rowCount === 0, 20);
    const rate = rows / ((performance.now() - begun) / 1000);
    await stop();
    await this.pool.query("TRUNCATE hillock.outbox, hillock.outbox_sent");
    return rate;
  }

  async latencies(count) {
    let started;
    await this.client.work("ping", () => started(performance.now()));
    const connection = await this.pool.connect(), all = [];
    while (all.length < count) {
      const start = new Promise((resolve) => (started = resolve));
      await connection.query("BEGIN");
      await submitIn(connection, "ping", INPUT);
      const begun = performance.now();
      await connection.query("COMMIT");
      all.push((await start) - begun);
      await sleep(Math.random() * 50);
    }
    connection.release();
    return all.toSorted((a, b) => a - b);
  }

  /** Returns a function that measures one round of this system. */
  async system(name, submit, finished) {
    const worker = supervise(`the worker of ${name}`, fork(import.meta.filename, ["worker", name, this.database, this.url]));
    await once(worker, "message");
    let total = 0;
    return async (jobs, seconds) => {
      const begun = performance.now(), before = total;
      await Promise.all(Array.from({ length: CONNECTIONS }, async () => {
        const connection = await this.pool.connect();
        for (; performance.now() < begun + seconds * 1000; total += jobs) {
          await connection.query("BEGIN");
          await submit(connection, Array(jobs).fill(INPUT));
          await connection.query("COMMIT");
        }
        connection.release();
      }));
      await until(async () => (worker.send(0), (await once(worker, "message"))[0] >= total), 10);
      await until(() => finished(total), 10);
      return (total - before) / ((performance.now() - begun) / 1000);
    };
  }

  async systems() {
    const boss = await new PgBoss(this.database).start();
    await boss.createQueue("job");
    const unfinished = "SELECT FROM pgboss.job WHERE name = 'job' AND state < 'completed' LIMIT 1";
    const many = "SELECT count(hillock.submit('job', convert_to(input::text, 'UTF8'))) FROM json_array_elements($1) input";
    const ours = (db, inputs) => (inputs.length === 1 ? submitIn(db, "job", inputs[0]) : db.query(many, [JSON.stringify(inputs)]));
    const theirs = (connection, inputs) => {
      const options = { db: { executeSql: (...all) => connection.query(...all) } };
      if (inputs.length === 1) return boss.send("job", inputs[0], options);
      return boss.insert(inputs.map((data) => ({ name: "job", data })), options);
    };
    return [
      await this.system("Hillock", ours, (total) => this.queue("job").done_total >= total),
      await this.system("pg-boss", theirs, async () => (await this.pool.query(unfinished)).rowCount === 0),
    ];
  }
}

async function measure(build, programs, database, ...numbers) {
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
  const [rows = 1_000_000, seconds = 5, rounds = 3] = numbers.map(Number), bench = await new Bench().start(build, programs, database);

  const single = await bench.singleCommits(seconds), tenth = Math.ceil(rows / 10);
  header("Rows", "Per second", "Times single commits");
  row("Single commits on one connection", single, 1);
  for (const [count, what, options] of [[tenth, "", "'{}'"], [rows, "", "'{}'"],
    [tenth, " of 1,000 ordering keys", "jsonb_build_object('order_key', (n % 1000)::text)"]]) {
    const rate = await bench.drain(count, options);
    row(`The relay, with ${shown(count)} rows${what} waiting`, rate, rate / single);
  }

  bench.relay();
  const latencies = await bench.latencies(40 * seconds);
  header("From commit to delivery", "Median", "95th percentile");
  row("Milliseconds", median(latencies), latencies[Math.floor(latencies.length * 0.95)]);

  const systems = await bench.systems();
  header("Finished jobs per second", "Hillock", "pg-boss", "Hillock / pg-boss");
  for (const jobs of [1, 100]) {
    const samples = systems.map(() => []);
    for (let round = 0; round <= rounds; round++) for (const [at, run] of systems.entries()) samples[at].push(await run(jobs, seconds));
    const [ours, theirs] = samples.map((all) => median(all.slice(1)));
    row(`${jobs} in a transaction`, ours, theirs, ours / theirs);
  }
  process.exit();
}

await (process.argv[2] === "worker" ? work(...process.argv.slice(3)) : measure(...process.argv.slice(2)));
