// Checks values against a Standard Schema, on both sides of the wire.
//
// 1. The sender refuses a value that the receiver's check would refuse after decoding.
// 2. The payload is always an input of the schema, never its output, so a transform runs on the original value.
//
// A schema may be asynchronous. The checks are generators that yield its answers, so that a synchronous one needs no promise.

import { isDeepStrictEqual } from "node:util";
import { invalid } from "./errors.js";

interface Issue {
  readonly message: string;
  readonly path?: readonly unknown[] | undefined;
}

type Validation<Output> = { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** A schema of any library that implements Standard Schema, such as zod, valibot or ArkType. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

type Schema = StandardSchema<unknown, unknown>;
type Result = Validation<unknown>;
type Steps<T> = Generator<Result | Promise<Result>, T, Result>;
type Tree = Record<PropertyKey, unknown>;

/** Converts a value to its payload and back. */
export interface Coder {
  encode(value: unknown): Uint8Array;
  decode(data: Uint8Array): unknown;
}

/** A property that the input lacks and the schema's output has. */
interface Default {
  path: PropertyKey[];
  value: unknown;
}

function complete<T>(steps: Steps<T>, step = steps.next()): T | Promise<T> {
  for (; ; step = steps.next(step.value)) {
    if (step.done) return step.value;
    if ("then" in step.value) {
      return step.value.then((result) => complete(steps, steps.next(result)), (error) => complete(steps, steps.throw(error)));
    }
  }
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

function pathOf({ path = [] }: Issue): PropertyKey[] {
  return Array.from(path, (step) => (typeof step === "object" && step ? (step as { key: PropertyKey }).key : (step as PropertyKey)));
}

function valueAt(root: unknown, path: PropertyKey[]): unknown {
  return path.reduce((tree, key) => (tree != null && Object.hasOwn(tree, key) ? (tree as Tree)[key] : undefined), root);
}

/** Defines the property at `path` below `box.value`, whose parent must exist. */
function defineAt(box: { value: unknown }, path: PropertyKey[], property: PropertyDescriptor): void {
  const whole = ["value", ...path];
  Object.defineProperty(valueAt(box, whole.slice(0, -1)), whole.at(-1)!, { ...property, enumerable: true, configurable: true });
}

function accepted(result: Result, what: string): unknown {
  if (!result.issues) return result.value;
  const issues = result.issues.slice(0, 5).map((issue) => [pathOf(issue).map(String).join("."), issue.message].filter(Boolean).join(": "));
  throw invalid(`${what}: ${issues.join("; ")}`);
}

/** Restores a value whose type JSON has lost, if the issue asks for that type. zod names it in `expected`. */
function restored(value: unknown, issue: Issue): unknown {
  const { expected } = issue as { expected?: unknown };
  const type = typeof expected === "string" ? expected.toLowerCase() : "";
  if (type === "date" && typeof value === "string" && new Date(value).toJSON() === value) return new Date(value);
  if (type === "bigint" && Number.isSafeInteger(value)) return BigInt(value as number);
  if (type === "set" && Array.isArray(value)) return new Set(value);
  return type === "map" && isRecord(value) ? new Map(Object.entries(value)) : undefined;
}

/** The receiver's check. It may change `value`. */
function* receive(schema: Schema, value: unknown): Steps<Result> {
  for (const box = { value }; ; ) {
    const result = yield schema["~standard"].validate(box.value);
    let changed = false;
    for (const issue of result.issues ?? []) {
      const typed = restored(valueAt(box.value, pathOf(issue)), issue);
      if (typed !== undefined) defineAt(box, pathOf(issue), { value: typed, writable: true });
      changed ||= typed !== undefined;
    }
    if (!changed) return result;
  }
}

/** Other languages have one form for "nothing" where JavaScript has several. `others` returns the forms to try after a refusal. */
type Others = (value: unknown) => unknown[];

function* receiveAny(schema: Schema, value: unknown, what: string, others?: Others): Steps<unknown> {
  const result = yield* receive(schema, value);
  for (const other of result.issues && others ? others(value) : []) {
    const second = yield schema["~standard"].validate(other);
    if (!second.issues) return second.value;
  }
  return accepted(result, what);
}

/** Checks a decoded value. Returns the schema's output, or a promise of it. */
export function checkReceived(schema: Schema | undefined, value: unknown, what: string, others?: Others): unknown {
  return schema ? complete(receiveAny(schema, value, what, others)) : value;
}

function findDefaults(input: unknown, output: unknown, path: PropertyKey[], found: Default[]): Default[] {
  if (input === undefined && output !== undefined) {
    found.push({ path, value: output });
  } else if (Array.isArray(input) ? Array.isArray(output) : isRecord(input) && isRecord(output)) {
    for (const [key, item] of Object.entries(output as Tree)) {
      const given = valueAt(input, [key]);
      if (given === undefined ? !Array.isArray(input) : typeof given === "object") findDefaults(given, item, [...path, key], found);
    }
  }
  return found;
}

/**
 * Returns the payload with the schema's defaults in it. Standard Schema shows only the output, where a default looks like a property
 * that a transform has made. So a property is kept only if the schema reads it from the input and returns it unchanged.
 */
function* withDefaults(schema: Schema, coder: Coder, data: Uint8Array, output: unknown, defaults: Default[]): Steps<Uint8Array> {
  while (defaults.length > 0) {
    const box = { value: coder.decode(data) };
    const read = new Set<Default>();
    for (const one of defaults) defineAt(box, one.path, { get: () => (read.add(one), one.value) });
    const result = yield* receive(schema, box.value);
    const refused = new Set(result.issues?.flatMap((issue) => pathOf(issue).map((_, at, path) => path.slice(0, at + 1).join("\0"))));
    const kept = defaults.filter((one) => read.has(one) &&
      (result.issues ? !refused.has(one.path.join("\0")) : isDeepStrictEqual(valueAt(result.value, one.path), one.value)));
    if (kept.length < defaults.length) {
      defaults = kept;
      continue;
    }
    const filled = coder.encode(box.value);
    const arrived = yield* receive(schema, coder.decode(filled));
    if (arrived.issues) break;
    if (isDeepStrictEqual(arrived.value, output)) return filled;
    // The output differs. The defaults are not the cause if it differs from one run to the next anyway.
    return isDeepStrictEqual(accepted(yield* receive(schema, coder.decode(data)), ""), output) ? data : filled;
  }
  return data;
}

function* send(schema: Schema, coder: Coder, value: unknown, what: string, fixDefaults: boolean, others?: Others): Steps<Uint8Array> {
  const data = coder.encode(value);
  const decoded = coder.decode(data);
  const unchanged = isDeepStrictEqual(decoded, value);
  let output = accepted(yield schema["~standard"].validate(value), what);
  if (!unchanged) output = yield* receiveAny(schema, decoded, `${what} does not fit its schema once it is encoded and decoded`, others);
  if (!fixDefaults) return data;
  try {
    // From a fresh copy, because a schema may write its defaults into its argument.
    return yield* withDefaults(schema, coder, data, output, findDefaults(coder.decode(data), output, [], []));
  } catch {
    return data; // the input is valid, but the codec or a transform cannot take a part of the output
  }
}

/** Checks and encodes a value. With `fixDefaults`, the payload includes the schema's defaults, so every reader gets the same ones. */
export function checkAndEncode(
  schema: Schema | undefined, coder: Coder, value: unknown, what: string, fixDefaults = false, others?: Others,
): Uint8Array | Promise<Uint8Array> {
  return schema ? complete(send(schema, coder, value, what, fixDefaults, others)) : coder.encode(value);
}
