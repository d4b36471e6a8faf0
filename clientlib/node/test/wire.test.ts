// Tests of the codec: the golden frames, what the broker makes of our encoding, and invalid input.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { keyedTasksMax } from "../src/producer.js";
import * as wire from "../src/wire/index.js";
import { brokerFor } from "./support.js";

const { ErrorCode, FrameKind } = wire;

interface Sample {
  name: string;
  hex: string;
  kind: number;
  correlation: number;
  payload: string;
  fields: Record<string, string>;
}

const script = join(__dirname, "../../../../tests/golden/expected.py");
const samples = JSON.parse(execFileSync("python3", ["-B", script], { encoding: "utf8" })) as Sample[];

function flatten(value: unknown, path = ""): [string, string][] {
  if (value instanceof Uint8Array) return flatten(Buffer.from(value).toString("hex"), path);
  if (typeof value === "object") return Object.entries(value ?? {}).flatMap(([key, part]) => flatten(part, `${path}.${key}`));
  return value ? [[path.slice(1).toLowerCase(), (value as number).toString()]] : [];
}

function decodeFrame(bytes: Buffer): wire.Frame | undefined {
  const reader = new wire.FrameReader();
  reader.push(bytes);
  return reader.next();
}

const encodeFrame = (frame: wire.Frame): Buffer => wire.encodeFrame(frame.kind, frame.message, [frame.payload], frame.correlation);

/** Returns a function that gives the same integers below `limit` in every run. */
function seeded(): (limit: number) => number {
  let state = 1;
  return (limit) => (state = (state * 48271) % 0x7fffffff) % limit;
}

test("frames decode to the expected values, before and after encoding", () => {
  assert.ok(samples.length > 90);
  for (const sample of samples) {
    const first = decodeFrame(Buffer.from(sample.hex, "hex"))!;
    for (const { kind, correlation, message, payload } of [first, decodeFrame(encodeFrame(first))!]) {
      const fields = Object.fromEntries(flatten(message));
      assert.deepEqual({ name: sample.name, hex: sample.hex, kind, correlation, payload: payload.toString("hex"), fields }, sample);
    }
  }
});

test("frames are the same however the stream is split, and stay valid", () => {
  const large = wire.encodeFrame(FrameKind.BlobData, { size: 300_001 }, [Buffer.alloc(300_001, "abc")]);
  const frames = [large, ...samples.map((sample) => Buffer.from(sample.hex, "hex"))];
  const stream = Buffer.concat(frames);
  const random = seeded();
  for (const longest of [7, 300, 100_000]) {
    const reader = new wire.FrameReader();
    const got = [];
    for (let at = 0; at < stream.length; ) {
      reader.push(stream.subarray(at, (at += 1 + random(longest))));
      for (let frame; (frame = reader.next()); ) got.push(frame);
    }
    assert.deepEqual(got, frames.map(decodeFrame));
  }
});

test("the broker verifies what we encode", { timeout: 120_000 }, async (t) => {
  const { port, hostname } = new URL((await brokerFor(t, { listen: "tcp://127.0.0.1:0" })).url);
  const socket = connect(Number(port), hostname);
  socket.write(wire.encodeFrame(FrameKind.Hello, { versions: [1], session: Buffer.alloc(16, 7), features: wire.Feature.Flow }));
  const golden = samples.filter((sample) => !sample.name.endsWith(".full") && sample.kind !== FrameKind.Goodbye);
  // The last frame has a root offset that points outside. It must be the first one that the broker calls malformed.
  const last = wire.encodeFrame(FrameKind.Ping, {}, [], 0xbad).fill(0xf0, 16, 17);
  const invalid: number[] = [ErrorCode.Malformed, ErrorCode.IntegrityMismatch];
  const reader = new wire.FrameReader();
  for await (const chunk of socket) {
    reader.push(chunk as Buffer);
    for (let frame; (frame = reader.next()); ) {
      if (frame.kind === FrameKind.Welcome) {
        socket.write(Buffer.concat([...golden.map((sample) => encodeFrame(decodeFrame(Buffer.from(sample.hex, "hex"))!)), last]));
      } else if (frame.kind === FrameKind.Error && invalid.includes(frame.message.code)) {
        assert.equal(frame.correlation, 0xbad, frame.message.text);
        return;
      }
    }
  }
  assert.fail("the broker closed the connection");
});

test("defaults are filled in, and an empty vector is sent", () => {
  const priority = (given?: number) => wire.decode(wire.TaskHead, wire.encode(wire.TaskHead, { type: "a", priority: given })).priority;
  assert.deepEqual([priority(), priority(0), priority(4)], [4, 0, 4]);
  assert.notDeepEqual(wire.encode(wire.Serve, { entries: [], held: [] }), wire.encode(wire.Serve, { entries: [] }));
});

test("names and checksums", () => {
  assert.deepEqual([wire.enumName(ErrorCode, 30), wire.enumName(ErrorCode, 999)], ["NOT_FOUND", "999"]);
  assert.equal(wire.crc32c(Buffer.from("123456789")), 0xe3069283);
  assert.equal(wire.crc32c(Buffer.from("3456789"), wire.crc32c(Buffer.from("12"))), 0xe3069283);
});

test("a value that does not fit its field is refused by name", () => {
  const values = { priority: 256, maxAttempts: -1, delayMs: 1.5, cost: NaN, parent: 1n << 64n, fingerprint: 1, key: 5, after: "1" };
  for (const [field, value] of Object.entries({ ...values, type: undefined })) {
    const message = new RegExp(`^TaskHead\\.${field}: expected`);
    assert.throws(() => wire.encode(wire.TaskHead, { type: "a", [field]: value }), { code: ErrorCode.InvalidInput, message });
  }
  assert.throws(() => wire.encodeFrame(FrameKind.BlobData, { size: 2 }, [Buffer.alloc(3)]), { code: ErrorCode.InvalidInput });
  assert.throws(() => wire.encodeFrame(FrameKind.BlobData, { size: 6e6 }, [Buffer.alloc(6e6)]), { code: ErrorCode.TooBig });
});

test("invalid frames are refused, and unknown kinds are skipped", () => {
  const valid = wire.encodeFrame(FrameKind.Events, { sizes: [3] }, [Buffer.from("abc")]);
  const changed = (at: number, value: number, frame = valid) => Buffer.from(frame).fill(value, at, at + 1);
  const cases: [Buffer, number, RegExp][] = [
    [changed(3, 0xff).subarray(0, 16), ErrorCode.TooBig, /over the limit/],
    [changed(0, valid[0]! + 1), ErrorCode.Malformed, /header/],
    [changed(9, 1), ErrorCode.Malformed, /header/],
    [changed(valid.length - 8, 0), ErrorCode.IntegrityMismatch, /checksum/],
    [changed(valid.length - 1, 1), ErrorCode.Malformed, /padding/],
    [changed(0, valid[0]! - 8), ErrorCode.Malformed, /lists 3 bytes/],
    [changed(4, FrameKind.Ping), ErrorCode.Malformed, /lists 0 bytes/],
    [changed(4, FrameKind.Results, wire.encodeFrame(FrameKind.Ping, {})), ErrorCode.Malformed, /required field items/],
  ];
  for (const [frame, code, message] of cases) assert.throws(() => decodeFrame(frame), { name: "WireError", code, message });
  assert.deepEqual(decodeFrame(Buffer.concat([changed(5, 0x70), valid])), decodeFrame(valid));
});

test("shared offsets cannot expand a message", () => {
  /** Returns a Reply whose tasks are all the same table. */
  function sharing(count: number, task: wire.TaskInfoInit): Buffer {
    const bytes = wire.encode(wire.Reply, { tasks: [...Array<wire.TaskInfoInit>(count - 1).fill({}), task] });
    const first = bytes.indexOf(Buffer.of(count, count >> 8, 0, 0)) + 4;
    const last = first + 4 * (count - 1);
    for (let at = first; at < last; at += 4) bytes.writeUInt32LE(bytes.readUInt32LE(last) + last - at, at);
    return bytes;
  }
  assert.equal(wire.decode(wire.Reply, sharing(3, { reason: "shared" })).tasks[0]?.reason, "shared");
  for (const bytes of [
    sharing(1000, { reason: "x".repeat(100_000) }),
    sharing(1000, { attempts: Array<wire.AttemptInfoInit>(1000).fill({}) }),
    wire.encode(wire.Reply, { stats: Array<wire.StatInit>(65_537).fill({ name: "" }) }),
  ]) {
    assert.throws(() => wire.decode(wire.Reply, bytes), { code: ErrorCode.Malformed, message: /too much data/ });
  }
});

test("a mutated frame is refused with a WireError, or survives encoding", () => {
  const random = seeded();
  let [accepted, refused] = [0, 0];
  for (const sample of samples) {
    for (let round = 0; round < 60; round++) {
      const bytes = Buffer.from(sample.hex, "hex");
      for (let n = random(3); n >= 0; n--) bytes[16 + random(bytes.length - 16)] = [0, 0x7f, 0x80, 0xff][random(5)] ?? random(256);
      let frame;
      try {
        frame = decodeFrame(bytes)!;
      } catch (error) {
        assert.ok(error instanceof wire.WireError, `${bytes.toString("hex")}: ${String(error)}`);
        refused++;
        continue;
      }
      assert.deepEqual(decodeFrame(encodeFrame(frame)), frame);
      accepted++;
    }
  }
  assert.ok(accepted > 500 && refused > 500, `the mutations are one-sided: ${accepted} accepted, ${refused} refused`);
});

test("a frame with keys has as many tasks as the shared table says", () => {
  const table = readFileSync(join(__dirname, "../../../../tests/golden/keyed_frames.txt"), "utf8");
  for (const line of table.trim().split("\n")) {
    const [limit, head = 0, tasks] = line.split(" ").map(Number);
    assert.equal(keyedTasksMax(limit, head), tasks, line);
  }
});
