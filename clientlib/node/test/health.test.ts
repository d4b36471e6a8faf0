// The health probes of HILLOCK_HEALTH_LISTEN.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { Check, sharedIntegers, Vital } from "../src/health/vitals.js";
import { clientFor, collect, latch, range, shared } from "./clients.js";
import { brokerFor, script, until } from "./support.js";

const the = shared();

async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

function listenOn(t: TestContext, address: string): void {
  process.env.HILLOCK_HEALTH_LISTEN = address;
  t.after(() => delete process.env.HILLOCK_HEALTH_LISTEN);
}

/** Returns the status and the body, or the code of the connection's error. */
async function probe(port: number, path: string, method = "GET"): Promise<string> {
  const socket = connect(port, "127.0.0.1");
  socket.write(`${method} ${path} HTTP/1.1\r\nHost: worker\r\n\r\n`);
  try {
    const [head = "", body] = (await collect<Buffer>(socket)).join("").split("\r\n\r\n");
    return `${head.split(" ")[1]} ${body}`.trim();
  } catch (error) {
    return String((error as NodeJS.ErrnoException).code);
  }
}

const becomes = (port: number, path: string, expected: string): Promise<boolean> =>
  until(`${path} is ${expected}`, async () => (await probe(port, path)) === expected);

test("readiness follows the broker, and liveness does not", async (t) => {
  const [broker, port] = [await brokerFor(t), await freePort()];
  listenOn(t, `127.0.0.1:${port}`);
  const client = clientFor(t, { url: broker.url });
  await client.submit("unserved", 1);
  assert.equal(await probe(port, "/healthz"), "ECONNREFUSED");

  await broker.kill();
  const starting = client.work("probed", () => 1);
  await becomes(port, "/healthz", "200 ok");
  assert.equal(await probe(port, "/readyz"), "503 not connected to the broker");
  await broker.restart();
  await starting;
  assert.equal(await probe(port, "/readyz?verbose"), "200 ready");
  assert.deepEqual([await probe(port, "/readyz", "HEAD"), await probe(port, "/")], ["200", "404 not found"]);

  for (const text of ["", "\0garbage\r\n\r\n", `GET /${"a".repeat(1 << 20)}`]) {
    const socket = connect(port, "127.0.0.1").on("error", () => undefined);
    t.after(() => socket.destroy());
    socket.write(text);
  }
  await broker.kill();
  await becomes(port, "/readyz", "503 not connected to the broker");
  assert.equal(await probe(port, "/healthz"), "200 ok");
  await broker.restart();
  await becomes(port, "/readyz", "200 ready");
});

test("the workers of a process share the port until the last one has stopped", async (t) => {
  const port = await freePort();
  listenOn(t, `127.0.0.1:${port}`);
  const releases = [latch(), latch()];
  const workers = await Promise.all(range(2).map((at) => {
    return clientFor(t, { url: the.broker.url, name: `sharer${at}` }).work(`sharer${at}`, () => releases[at]);
  }));
  assert.equal(process.env.HILLOCK_HEALTH_LISTEN, undefined);
  for (const at of range(2)) {
    const task = await the.client.submit(`sharer${at}`, 1);
    await until("it runs", async () => (await task.state()) === "started");
  }

  await the.client.admin("WorkerDrain", { name: "sharer0" });
  await becomes(port, "/readyz", "503 draining");
  releases[0]!.open();
  await workers[0]!.closed;
  assert.equal(await probe(port, "/readyz"), "200 ready");

  const closing = workers[1]!.close();
  assert.deepEqual([await probe(port, "/readyz"), await probe(port, "/healthz")], ["503 stopping", "200 ok"]);
  releases[1]!.open();
  await closing;
  assert.equal(await probe(port, "/healthz"), "ECONNREFUSED");
});

test("a handler that blocks the event loop is healthy until its attempt has ended", async (t) => {
  const port = await freePort();
  const worker = script(t, `
    const client = new Client({ url: "${the.broker.url}", stuckTimeout: 200 });
    await client.work("blocking", (input, { extend }) => {
      block();
      extend(1);
      block();
    });
    process.once("SIGTERM", () => client.close());`, { HILLOCK_HEALTH_LISTEN: `127.0.0.1:${port}` });
  await the.client.submit("blocking", 1, { attemptTimeout: 3_600_000, maxAttempts: 1 });
  await until("it is stuck", () => worker.log.includes("take no tasks"));
  assert.deepEqual([await probe(port, "/healthz"), await probe(port, "/readyz")], ["200 ok", "200 ready"]);

  worker.child.stdin.write("\n");
  await becomes(port, "/healthz", "503 a handler hangs");
  assert.equal(await probe(port, "/readyz"), "503 a handler hangs");
  worker.child.stdin.write("\n");
  await becomes(port, "/healthz", "200 ok");
  worker.child.kill("SIGTERM");
  assert.deepEqual(await worker.ended, [0, null]);
});

test("a bad address or a port in use is an error at the worker's start", async (t) => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  for (const address of ["8081", "127.0.0.1:0", ":70000", "::1:80", "127.0.0.1:http"]) {
    listenOn(t, address);
    await assert.rejects(the.client.work("unstarted", () => 1), /HILLOCK_HEALTH_LISTEN must be HOST:PORT/);
  }
  listenOn(t, `127.0.0.1:${(server.address() as AddressInfo).port}`);
  await assert.rejects(the.client.work("unstarted", () => 1), /HILLOCK_HEALTH_LISTEN: cannot listen on .*EADDRINUSE/);
});

test("a connection thread that has not run for a minute is not healthy", () => {
  const vitals = sharedIntegers(Object.keys(Vital).length);
  const check = new Check({ vitals, stage: sharedIntegers(1) });
  range(59).forEach(() => check.tick());
  assert.equal(check.whyBroken, "");
  check.tick();
  assert.match(check.whyBroken, /has not run for 60 s/);
  vitals[Vital.Beat]!++;
  check.tick();
  assert.equal(check.whyBroken, "");
});
