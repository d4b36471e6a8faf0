// The JSON convention that the library shares with the Python package, and the checks of inputs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { z } from "zod";
import { decodeInput, encodeInput, type AnyDefinition } from "../src/definition.js";
import { defineTask, RateLimited } from "../src/index.js";
import { parse, stringify } from "../src/json.js";

const plain = defineTask("plain");
const sent = (input: unknown): string => Buffer.from(encodeInput(plain, input) as Uint8Array).toString();
const received = (definition: AnyDefinition, payload: string): unknown => decodeInput(definition, Buffer.from(payload));

test("values that plain JSON would damage survive a round trip", () => {
  const values = [
    2n ** 64n - 1n, -(2n ** 53n), 1e17, NaN, -Infinity, Buffer.from([0, 255]), { $bytes: "text", $$structure: 1 },
    { id: 9007199254740993n, text: 'NaN \\" 12345678901234567890', fraction: 0.1234567890123456, safe: 9007199254740991 },
  ];
  for (const value of values) assert.deepEqual(parse(stringify(value)), value);
  assert.equal(stringify([2n ** 64n, Buffer.from("hi"), { $bytes: 1 }]), '[18446744073709551616,{"$bytes":"aGk="},{"$$bytes":1}]');
  assert.equal(stringify([new Map([[1, new Set("a")]]), new Date(0), undefined]), '[{"1":["a"]},"1970-01-01T00:00:00.000Z",null]');
  assert.deepEqual(parse('{"a":1} \t \t'), { a: 1 });
});

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };
test("a raw value is written as its text", { skip: !rawJSON && "this Node.js has no JSON.rawJSON" }, () => {
  const value = { price: rawJSON?.("1.10"), similar: { rawJSON: "1" } };
  assert.equal(stringify(value), '{"price":1.10,"similar":{"rawJSON":"1"}}');
  assert.equal(stringify(value, true), stringify(value));
});

test("a payload cannot set a prototype, and a value without a JSON form is refused", () => {
  assert.equal(Object.getPrototypeOf(parse('{"__proto__":{"x":1},"$$bytes":1}')), Object.prototype);
  assert.equal(Object.getPrototypeOf(received(defineTask("a", { args: ["a"] }), '{"$args":[1],"__proto__":{"x":1}}')), Object.prototype);
  const loop: unknown[] = [];
  loop.push(loop);
  assert.throws(() => sent(loop), /the input of plain: the value contains itself/);
  assert.throws(() => sent({ late: Promise.resolve() }), /await it first/);
  assert.throws(() => parse("9".repeat(5000)), /more than 4300 digits/);
});

test("an object is sent as named arguments, and any other input as one positional argument", () => {
  const inputs = [{ a: 1 }, undefined, 5, [1, 2], Buffer.from("hi"), { $args: [1, 2] }];
  const payloads = ['{"a":1}', "", '{"$args":[5]}', '{"$args":[[1,2]]}', '{"$args":[{"$bytes":"aGk="}]}', '{"$args":[1,2]}'];
  assert.deepEqual(inputs.map(sent), payloads);
  assert.deepEqual(received(plain, '{"$args":[[1,2]]}'), [1, 2]);
});

test("positional arguments get the names of the definition", () => {
  const named = defineTask("named", { args: ["a", "b"] });
  assert.deepEqual(received(named, '{"$args":[1],"b":2}'), { a: 1, b: 2 });
  assert.throws(() => received(named, '{"$args":[1],"a":2}'), /both by position and by name/);
  assert.throws(() => received(plain, '{"$args":[1,2]}'), /got 2 positional arguments/);
  assert.equal(received(defineTask("none", { input: z.void() }), "{}"), undefined);
});

test("RateLimited reads a Retry-After header", () => {
  const headers = [250, "2", null, "soon", "-5", "999999", "Thu, 01 Jan 1970 00:00:00 GMT"];
  assert.deepEqual(headers.map((header) => new RateLimited(header).delay), [250, 2000, 1000, 1000, 0, 86_400_000, 0]);
});

test("no value silently becomes an empty object", () => {
  const error = Object.assign(new TypeError("boom"), { status: 402 });
  assert.equal(sent({ error }), '{"error":{"name":"TypeError","message":"boom","status":402}}');
  const foreign: unknown = runInNewContext('[new Map([["a", 1]]), new Set([2]), new Error("x"), new DataView(new ArrayBuffer(1))]');
  assert.equal(stringify(foreign), '[{"a":1},[2],{"name":"Error","message":"x"},{"$bytes":"AA=="}]');
  for (const value of [() => 1, Symbol(), /a/, new WeakMap(), new Map().keys(), new URLSearchParams("a=1")]) {
    for (const input of [value, { value }, [value]]) assert.throws(() => sent(input), /has no JSON form/);
  }
});

test("a missing input is undefined, unless the schema wants an object", () => {
  assert.deepEqual([received(plain, sent(undefined)), received(plain, sent({}))], [undefined, {}]);
  assert.equal(received(defineTask("number", { input: z.number().default(10) }), ""), 10);
  assert.deepEqual(received(defineTask("object", { input: z.object({ n: z.number().default(10) }) }), ""), { n: 10 });
});
