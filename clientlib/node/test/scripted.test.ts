// What a scripted peer can do to a client and a real broker cannot: bad frames, silence, old features and odd redirects.
import assert from "node:assert/strict";
import type { Socket } from "node:net";
import { test } from "node:test";
import type { HillockError, SubmitManyError } from "../src/index.js";
import { parseAddress, parseNodes } from "../src/thread/address.js";
import * as wire from "../src/wire/index.js";
import { clientFor, latch, type TestClient } from "./clients.js";
import { peer, welcome } from "./peer.js";
import { until } from "./support.js";

const { encodeFrame, ErrorCode, FrameKind } = wire;

function confirm({ message }: wire.FrameOf<typeof FrameKind.Submit>, code = 0): Buffer {
  const run = { firstSeq: message.firstSeq, firstTask: 2n ** 64n - 1n, count: 1, code, level: 0, duplicate: false };
  return encodeFrame(FrameKind.Confirms, { runs: [run] });
}

test("keys share a frame, except for an older broker, which also gets no key window", async (t) => {
  for (const [features, expected] of [[15n | wire.Feature.Keys, ["2 \x01a\x01b"]], [15n, ["1a ", "1b "]]] as const) {
    const frames: string[] = [];
    const client = clientFor(t, { url: await peer(t, (frame, socket) => {
      if (frame.kind === FrameKind.Hello) socket.write(welcome({ features }));
      if (frame.kind !== FrameKind.Submit) return;
      const { firstSeq, sizes, head, keys } = frame.message;
      frames.push(`${sizes.length}${wire.decode(wire.TaskHead, head).key} ${Buffer.from(keys).toString()}`);
      const run = { firstSeq, firstTask: firstSeq, count: sizes.length, code: 0, level: 0, duplicate: false };
      socket.write(encodeFrame(FrameKind.Confirms, { runs: [run] }));
    }) });
    await client.submitMany("t", ["a", "b"], { key: (input) => String(input) });
    assert.deepEqual(frames, expected);
    if (features === 15n) await assert.rejects(client.submit("t", 1, { key: "k", keyWindow: 1 }), { code: "UNSUPPORTED" });
  }
});

test("a broker without steps refuses a message and a step", async (t) => {
  const client = clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) socket.write(welcome());
    if (frame.kind !== FrameKind.Serve) return;
    socket.write(encodeFrame(FrameKind.Reply, {}, [], frame.correlation));
    const [head, entry] = [wire.encode(wire.TaskHead, { type: "a" }), frame.message.entries[0]?.id];
    if (entry) socket.write(encodeFrame(FrameKind.Deliver, { head, entry, items: [{ task: 1n, attempt: 1, size: 0 }] }));
  }) });
  await assert.rejects(client.send("1", "go"), { code: "UNSUPPORTED", message: /too old for steps/ });
  const refusal = latch<HillockError>();
  await client.work("a", (_, { step }) => step.run("one", () => 1).catch((error: HillockError) => refusal.open(error)));
  assert.equal((await refusal).code, "UNSUPPORTED");
});

test("each bad frame is logged and followed by a reconnect, which repeats the submission under its number", async (t) => {
  const item = { task: 1n, attempt: 1, size: 1 };
  const deliver = (head: Uint8Array): Buffer => encodeFrame(FrameKind.Deliver, { head, items: [item] }, [Buffer.of(1)]);
  const damaged = deliver(wire.encode(wire.TaskHead, { type: "a" }));
  damaged[damaged.length - 8]!++;
  const bad: [Buffer, RegExp][] = [
    [Buffer.from("HTTP/1.1 400 Bad Request\r\n\r\n"), /over the limit/],
    [encodeFrame(FrameKind.Ping, { echo: 1n }).fill(0xff, 16), /bad frame/],
    [damaged, /checksum/],
    [deliver(Buffer.from("no head")), /bad frame/],
  ];
  const submits: string[] = [];
  const client = clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) socket.write(welcome());
    if (frame.kind !== FrameKind.Submit) return;
    socket.write(bad[submits.length]?.[0] ?? confirm(frame));
    submits.push(`${frame.message.producer} ${frame.message.firstSeq}`);
  }) });
  assert.equal((await client.submit("a", 1)).id, "18446744073709551615");
  assert.deepEqual(submits, Array(bad.length + 1).fill(submits[0]));
  const warnings = client.lines.filter((line) => line.endsWith("reconnecting"));
  bad.forEach(([, message], at) => assert.match(warnings[at]!, message));
});

test("a refusal is final only for the first copy, and an old broker gets no flow options", async (t) => {
  let submits = 0;
  const client = clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) socket.write(welcome());
    if (frame.kind === FrameKind.Submit) return ++submits === 2 ? socket.destroy() : socket.write(confirm(frame, ErrorCode.Permission));
    return undefined;
  }) });
  await assert.rejects(client.submit("a", 1), { code: "PERMISSION", outcomeUnknown: false });
  await assert.rejects(client.submit("a", 1), { code: "PERMISSION", outcomeUnknown: true, message: /the task may exist/ });
  await assert.rejects(client.submit("a", 1, { unique: "a" }), { code: "UNSUPPORTED", message: /too old for the option unique/ });
  assert.equal(submits, 3);
});

test("a payload is uploaded if the queue asks for that after a reconnect", async (t) => {
  let submits = 0;
  const outcome = latch<string>();
  const client = clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) socket.write(welcome({ blobAbove: 1000, blobMax: 1000n, blobChunk: 1000 }));
    if (frame.kind === FrameKind.BlobPut) outcome.open("upload");
    if (frame.kind === FrameKind.Submit) return ++submits === 1 ? socket.destroy() : socket.write(confirm(frame, ErrorCode.Spill));
    return undefined;
  }) });
  client.submit("a", 1).catch((error: HillockError) => outcome.open(error.code));
  assert.equal(await outcome, "upload");
  await client.close({ grace: 0 });
});

test("submitMany reports the outcome of each task when the client is closed halfway", async (t) => {
  const client: TestClient = clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) socket.write(welcome({ windowMax: 1 }));
    if (frame.kind === FrameKind.Submit && frame.message.firstSeq === 1n) socket.write(confirm(frame));
    else if (frame.kind === FrameKind.Submit) void client.close({ grace: 0 });
  }) });
  await assert.rejects(client.submitMany("a", [1, 2, 3]), (error: SubmitManyError) => {
    const outcomes = error.results.map((one) => (one.status === "fulfilled" ? "task" : (one.reason as HillockError).outcomeUnknown));
    assert.deepEqual(outcomes, ["task", true, false]);
    return error.code === "CLOSED" && error.outcomeUnknown;
  });
});

test("a quick worker lets Starts and acknowledgements wait, until it closes", async (t) => {
  const reports: wire.ReportItem[] = [];
  let pings = 0;
  let deliver!: (task: bigint, attempt: number, once: boolean) => void;
  let connection!: Socket;
  const client = clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) (connection = socket).write(welcome({ heartbeatMs: 600_000 }));
    if (frame.kind === FrameKind.Report) reports.push(...frame.message.items);
    if (frame.kind === FrameKind.Ping) pings++;
    if (frame.kind !== FrameKind.Serve) return;
    socket.write(encodeFrame(FrameKind.Reply, {}, [], frame.correlation));
    const fields = { entry: frame.message.entries[0]?.id, head: wire.encode(wire.TaskHead, { type: "a" }) };
    deliver = (task, attempt, once) => {
      socket.write(encodeFrame(FrameKind.Deliver, { ...fields, once, items: [{ task, attempt, size: 2 }] }, [Buffer.from("{}")]));
    };
  }) });
  const gate = latch();
  const worker = await client.work("a", (_, { id }) => (id === "5" ? gate : undefined));
  // With a clock that moves every 30 s, a handler is quick on a loaded machine too.
  const [origin, began] = [performance.now(), Date.now()];
  t.mock.method(performance, "now", () => origin + Math.floor((Date.now() - began) / 30_000) * 30_000);
  const flushes = t.mock.method(client.session, "flush").mock;
  const held: boolean[] = [];
  for (const task of [1, 2, 3, 4, 5]) {
    flushes.resetCalls();
    deliver(BigInt(task), task === 3 ? 2 : 1, task === 4);
    await until("the task is reported", () => reports.length === Math.min(2 * task, 9));
    held.push(flushes.calls.some((call) => call.arguments[1]));
  }
  t.mock.restoreAll();
  assert.deepEqual([held, pings], [[false, true, false, false, true], 0]);

  const closed = worker.close();
  await until("it asks for the acknowledgements", () => pings);
  gate.open();
  await until("the last task is reported", () => reports.length === 10);
  const completes = (): wire.ReportItem[] => reports.filter(({ verb }) => verb === wire.ReportVerb.Complete);
  assert.deepEqual(completes().map(({ flags }) => flags === wire.ReportFlag.LateAck), [true, true, true, true, false]);

  reports.length = 0;
  connection.destroy();
  await until("the reports are repeated", () => reports.length === 10);
  assert.deepEqual(completes().map(({ flags }) => flags), [0, 0, 0, 0, 0]);
  const items = completes().map(({ ref, verb }) => ({ ref, verb, code: ErrorCode.LateResult, state: 0, number: 0 }));
  connection.write(encodeFrame(FrameKind.Reported, { items }));
  await closed;
  assert.deepEqual(client.lines.filter((line) => !line.includes("connect")), []);
});

test("a closing worker stops waiting for an acknowledgement, and logs that", async (t) => {
  for (const options of [{}, { grace: 1 }]) {
    let completed = false;
    const client = clientFor(t, { timeout: 1, url: await peer(t, (frame, socket) => {
      if (frame.kind === FrameKind.Hello) socket.write(welcome());
      if (frame.kind === FrameKind.Report) completed ||= frame.message.items.some(({ verb }) => verb === wire.ReportVerb.Complete);
      if (frame.kind !== FrameKind.Serve || completed) return;
      socket.write(encodeFrame(FrameKind.Reply, {}, [], frame.correlation));
      const fields = { entry: frame.message.entries[0]?.id, head: wire.encode(wire.TaskHead, { type: "a" }) };
      socket.write(encodeFrame(FrameKind.Deliver, { ...fields, items: [{ task: 1n, attempt: 1, size: 2 }] }, [Buffer.from("{}")]));
    }) });
    const worker = await client.work("a", () => undefined, { timeout: 60_000 });
    await until("the task is reported", () => completed);
    await worker.close(options);
    assert.match(client.lines.join("\n"), /has not acknowledged 1 of its outcomes/);
  }
});

test("a silent broker is left, and the session is resumed", async (t) => {
  const hellos: wire.Hello[] = [];
  clientFor(t, { url: await peer(t, (frame, socket) => {
    if (frame.kind === FrameKind.Hello) socket.write(welcome(hellos.push(frame.message) === 1 ? { heartbeatMs: 10 } : {}));
  }) });
  await until("it has reconnected", () => hellos.length >= 2);
  assert.deepEqual([hellos[0]!.resume, hellos[1]!.resume, hellos[1]!.session], [false, true, hellos[0]!.session]);
});

test("a redirect is followed, unless it leads to another store", async (t) => {
  const node = (store: bigint, redirect?: wire.ErrorInit): Promise<string> => peer(t, (frame, socket) => {
    if (frame.kind !== FrameKind.Hello) return;
    const { url } = frame.message;
    const error = { ...redirect, code: ErrorCode.Unavailable, fatal: true, nodes: `${redirect?.nodes},${url}` };
    socket.write(redirect && url ? encodeFrame(FrameKind.Error, error) : welcome({ store }));
  });
  const reached = async (url: string): Promise<string | undefined> => {
    const client = clientFor(t, { url });
    await client.session.ready();
    return client.lines.find((line) => line.startsWith("connected to "))?.slice("connected to ".length);
  };
  const leader = await node(1n);
  assert.equal(await reached(await node(1n, { nodes: leader })), leader);
  const relay = await node(2n, { nodes: leader, store: 2n });
  assert.equal(await reached(relay), relay);
  assert.deepEqual(parseNodes("tcp://a:1,tls://b,unix:///c,junk", parseAddress("tls://d")), ["tls://b:4334"]);
});
