// The measurements of outbox_vs_peers.py. PostgreSQL and the broker both sync before they confirm, which is their default.
//
// 1. Single commits: pgbench calls hillock.submit on one connection, once for each transaction.
// 2. The relay's rate: from its start until a backlog is in the broker. No worker runs meanwhile.
// 3. Latency: from before COMMIT to the start of the handler, for single tasks at random times.
// 4. From transaction to finished job: 32 connections run BEGIN, one statement and COMMIT, through the same driver for both systems.
//    The statement has one job (submitIn, send) or 100 (hillock.submit over a JSON array, insert).
//    A worker process runs an empty handler on batches of up to 1000 jobs. pg-boss polls at its shortest interval, with enough
//    workers that the interval does not limit it. The time ends when the system has recorded the last job as finished.
//    The systems take turns, after one warm-up round.
//
// Each figure is the median of the rounds. A percentile of the latency is taken in each round.
import { execFileSync, fork, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, submitIn } from "hillock";
import pg from "pg";
import PgBoss from "pg-boss";
import { header, inTurns, median, ratio, row, spread } from "./medians.mjs";
import { freePort, supervise } from "./processes.mjs";

const CONNECTIONS = 32, BATCH = 1000, BOSS_WORKERS = 16, INPUT = { order: 17, text: "x".repeat(64) };
const SUBMIT = `hillock.submit('backlog', '${JSON.stringify(INPUT)}'`;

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

  command(...words) {
    return execFileSync(`${this.build}/hillock`, ["--server", this.url, ...words]);
  }

  queue(name) {
    return JSON.parse(this.command("queue", "show", name, "-o", "json"));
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

    // Each round starts without the rows and tasks of the one before.
    await this.pool.query("TRUNCATE hillock.outbox, hillock.outbox_sent");
    this.command("queue", "purge", "backlog", "--yes");
    return rate;
  }

  /** Returns the sorted latencies of each round. */
  async latencies(count, rounds) {
    let started;
    await this.client.work("ping", () => started(performance.now()));
    const connection = await this.pool.connect(), all = [];
    while (all.length < count * rounds) {
      const start = new Promise((resolve) => (started = resolve));
      await connection.query("BEGIN");
      await submitIn(connection, "ping", INPUT);
      const begun = performance.now();
      await connection.query("COMMIT");
      all.push((await start) - begun);
      await sleep(Math.random() * 50);
    }
    connection.release();
    return Array.from({ length: rounds }, () => all.splice(0, count).sort((a, b) => a - b));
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
  process.setMaxListeners(0); // each start of the relay adds one
  const [rows = 1_000_000, seconds = 5, rounds = 3] = numbers.map(Number), bench = await new Bench().start(build, programs, database);

  const tenth = Math.ceil(rows / 10), orderKeys = "jsonb_build_object('order_key', (n % 1000)::text)";
  const backlogs = [[tenth, "", "'{}'"], [rows, "", "'{}'"], [tenth, " of 1,000 ordering keys", orderKeys]];
  const drains = backlogs.map(([count, , options]) => () => bench.drain(count, options));
  const [single, ...drained] = await inTurns([() => bench.singleCommits(seconds), ...drains], rounds);

  header("Rows", "Per second", "Times single commits");
  row("Single commits on one connection", spread(single), "");
  for (const [at, [count, what]] of backlogs.entries()) {
    row(`The relay, with ${count.toLocaleString("en-US")} rows${what} waiting`, spread(drained[at]), ratio(drained[at], single));
  }

  bench.relay();
  const latencies = await bench.latencies(40 * seconds, rounds);
  header("From commit to delivery", "Median", "95th percentile");
  row("Milliseconds", spread(latencies.map(median)), spread(latencies.map((round) => round[Math.floor(round.length * 0.95)])));

  const systems = await bench.systems();
  header("Finished jobs per second", "Hillock", "pg-boss", "Hillock / pg-boss");
  for (const jobs of [1, 100]) {
    const cases = systems.map((run) => () => run(jobs, seconds));
    await inTurns(cases, 1);
    const [ours, theirs] = await inTurns(cases, rounds);
    row(`${jobs} in a transaction`, spread(ours), spread(theirs), ratio(ours, theirs));
  }
  process.exit();
}

await (process.argv[2] === "worker" ? work(...process.argv.slice(3)) : measure(...process.argv.slice(2)));
