// The measurement of steps_vs_peers.py: a workflow whose steps run one after the other, and each add 1 to the value of the last.
//
// Each system has a server and one application process, which runs the workflows, starts them and checks their results. All connect
// over loopback TCP, and all servers sync before they confirm a step, which is their default. The systems take turns, and each figure
// is the median of the rounds that follow one warm-up round. The CPU time is that of all processes of the server, and includes the start
// and the end of each workflow. DBOS has no server of its own, so it is that of PostgreSQL.
import { execFileSync, fork, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { Agent, request } from "node:http";
import { createServer } from "node:http2";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { header, inTurns, ratio, row, spread } from "./medians.mjs";
import { freePort, supervise } from "./processes.mjs";

const STEPS = 20, IN_FLIGHT = 64;
const LENGTHS = [10, 100, 1000, 5000], IN_FLIGHT_BY_LENGTH = 16;
const TICK_US = 10_000;
const agent = new Agent({ keepAlive: true });

async function workflow(steps, run) {
  let value = 0;
  for (let at = 0; at < steps; at++) value = await run(`step-${at}`, async () => value + 1);
  return value;
}

async function post(port, path, value) {
  const sent = request({ host: "127.0.0.1", port, path, agent, method: "POST", headers: { "content-type": "application/json" } });
  const [response] = await once(sent.end(JSON.stringify(value)), "response"), body = await text(response);
  if (response.statusCode >= 300) throw new Error(`${path}: ${response.statusCode} ${body}`);
  return JSON.parse(body);
}

/** Repeats `action` while a server starts. */
async function patiently(action) {
  for (const end = performance.now() + 120_000; ; await sleep(250)) {
    try {
      return await action();
    } catch (error) {
      if (performance.now() > end) throw error;
    }
  }
}

// `server` returns the arguments of `spawn`. `application` returns a function that runs one workflow.
const SYSTEMS = {
  Hillock: {
    server: ([port]) => [process.argv[2], ["--data", "hillock", "--listen", `tcp://127.0.0.1:${port}`]],
    async application([port]) {
      const { Client } = await import("hillock");
      const client = new Client({ url: `tcp://127.0.0.1:${port}`, timeout: 120_000 });
      await client.work("count", (steps, ctx) => workflow(steps, ctx.step.run), { concurrency: IN_FLIGHT });
      return async (steps) => (await client.submit("count", steps)).result();
    },
  },
  Restate: {
    server: ([ingress, admin, node]) => [
      `node_modules/@restatedev/restate-server-linux-${process.arch}/bin/restate-server`,
      ["--base-dir", "restate", "--listen-mode", "tcp", "--bind-ip", "127.0.0.1", "--advertised-host", "127.0.0.1", "--bind-port", node],
      {
        env: {
          RESTATE_DEFAULT_NUM_PARTITIONS: "1", RESTATE_LOG_FILTER: "error", ...process.env, RESTATE_DISABLE_TELEMETRY: "true",
          RESTATE_INGRESS__BIND_ADDRESS: `127.0.0.1:${ingress}`, RESTATE_ADMIN__BIND_ADDRESS: `127.0.0.1:${admin}`,
        },
      },
    ],
    async application([ingress, admin]) {
      process.env.RESTATE_LOGGING = "ERROR";
      Promise.withResolvers ??= () => { // Node.js 20 lacks it
        const all = {};
        all.promise = new Promise((resolve, reject) => Object.assign(all, { resolve, reject }));
        return all;
      };
      const { createEndpointHandler, service } = await import("@restatedev/restate-sdk");
      const count = (ctx, steps) => workflow(steps, (name, fn) => ctx.run(name, fn));
      const server = createServer(createEndpointHandler({ services: [service({ name: "bench", handlers: { count } })] }));
      await once(server.listen(0, "127.0.0.1"), "listening");
      await patiently(() => post(admin, "/deployments", { uri: `http://127.0.0.1:${server.address().port}` }));
      await patiently(() => post(ingress, "/bench/count", 1));
      return (steps) => post(ingress, "/bench/count", steps);
    },
  },
  DBOS: {
    server([port]) {
      const id = (option) => Number(execFileSync("id", [option, "nobody"]));
      const user = process.getuid() === 0 ? { uid: id("-u"), gid: id("-g") } : {};
      mkdirSync("postgres");
      chownSync("postgres", user.uid ?? -1, user.gid ?? -1);
      execFileSync(`${process.argv[3]}/initdb`, ["-D", "postgres", "-U", "bench", "-A", "trust", "--no-sync", "--no-locale"], user);
      return [`${process.argv[3]}/postgres`, ["-D", "postgres", "-h", "127.0.0.1", "-p", port, "-k", ""], user];
    },
    stopSignal: "SIGQUIT", // it also ends the other processes
    async application([port]) {
      const [{ DBOS }, { default: pg }] = [await import("@dbos-inc/dbos-sdk"), await import("pg")];
      const systemDatabaseUrl = `postgresql://bench@127.0.0.1:${port}/postgres`;
      await patiently(async () => (await new pg.Pool({ connectionString: systemDatabaseUrl }).connect()).release(true));
      DBOS.setConfig({ name: "bench", systemDatabaseUrl, runAdminServer: false, enableOTLP: false, logLevel: "error" });
      const count = DBOS.registerWorkflow((steps) => workflow(steps, (name, fn) => DBOS.runStep(fn, { name })), { name: "count" });
      await DBOS.launch();
      return count;
    },
  },
};

/** The CPU time of a process and its children, whether they have ended or not, in microseconds. */
function cpuTime(pid) {
  let ticks = 0;
  for (const name of readdirSync("/proc").filter(Number)) {
    try {
      const fields = readFileSync(`/proc/${name}/stat`, "utf8").split(") ").at(-1).split(" ").map(Number);
      if (Number(name) === pid || fields[1] === pid) ticks += fields[11] + fields[12] + fields[13] + fields[14];
    } catch {
      // The process has just ended.
    }
  }
  return ticks * TICK_US;
}

/** Returns a function that measures one round. */
async function start(name) {
  const ports = [await freePort(), await freePort(), await freePort()];
  const [program, parameters, options] = SYSTEMS[name].server(ports);
  const server = spawn(program, parameters, { ...options, stdio: ["ignore", "ignore", "inherit"] });
  supervise(`the server of ${name}`, server, SYSTEMS[name].stopSignal);
  const application = supervise(`the application of ${name}`, fork(import.meta.filename, ["application", name, ...ports]));
  await once(application, "message");
  return async (steps, inFlight, seconds) => {
    const before = [cpuTime(server.pid), cpuTime(application.pid), performance.now()];
    application.send({ steps, inFlight, seconds });
    const [count] = await once(application, "message");
    const rate = count / ((performance.now() - before[2]) / 1000);
    return { rate, server: (cpuTime(server.pid) - before[0]) / count, application: (cpuTime(application.pid) - before[1]) / count };
  };
}

/** Runs the cases in turns. For each, it returns an object that has the rounds of every figure. */
async function roundsByFigure(cases, rounds) {
  const samples = await inTurns(cases, rounds);
  return samples.map((all) => Object.fromEntries(Object.keys(all[0]).map((key) => [key, all.map((sample) => sample[key])])));
}

if (process.argv[2] === "application") {
  process.on("disconnect", () => process.exit());
  const run = await SYSTEMS[process.argv[3]].application(process.argv.slice(4));
  process.on("message", async ({ steps, inFlight, seconds }) => {
    const end = performance.now() + seconds * 1000;
    let count = 0;
    await Promise.all(Array.from({ length: inFlight }, async () => {
      for (; performance.now() < end; count += steps) if ((await run(steps)) !== steps) throw new Error("a workflow has a wrong result");
    }));
    process.send(count);
  });
  process.send("ready");
} else {
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
  const [seconds = 3, rounds = 3] = process.argv.slice(4).map(Number), names = Object.keys(SYSTEMS), systems = [];
  for (const name of names) systems.push(await start(name));

  const cases = systems.map((measure) => () => measure(STEPS, IN_FLIGHT, seconds));
  await inTurns(cases, 1);
  const [ours, ...peers] = await roundsByFigure(cases, rounds);
  header(`${STEPS} steps, ${IN_FLIGHT} workflows at a time`, ...names, ...names.slice(1).map((name) => `Hillock / ${name}`));
  const figures = { server: "Server CPU per step, µs", application: "Application CPU per step, µs", rate: "Steps per second" };
  for (const [key, title] of Object.entries(figures)) {
    row(title, ...[ours, ...peers].map((system) => spread(system[key])), ...peers.map((peer) => ratio(ours[key], peer[key])));
  }

  const byLength = await roundsByFigure(LENGTHS.map((steps) => () => systems[0](steps, IN_FLIGHT_BY_LENGTH, seconds)), rounds);
  header(`Hillock, ${IN_FLIGHT_BY_LENGTH} workflows at a time`, ...LENGTHS.map((steps) => `${steps.toLocaleString("en-US")} steps`));
  for (const [key, title] of Object.entries(figures)) row(title, ...byLength.map((one) => spread(one[key])));
  process.exit();
}
