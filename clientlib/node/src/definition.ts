// Task definitions, which give a task's name its types, schemas and default options, and the payloads that follow from them.
//
// With the JSON codec, an input is an object of named arguments, as in Python. Positional arguments are under the key "$args".
// A missing input is the empty payload, which Python and Go take as no arguments.

import { BlobRef, type Blobs } from "./blobs.js";
import { isBlob, isJson, json, type Codec } from "./codec.js";
import { errorOf, invalid, messageOf } from "./errors.js";
import { stringify } from "./json.js";
import type { WaitOptions } from "./link.js";
import { checkOptions, TASK_OPTIONS, type TaskOptions } from "./options.js";
import { checkAndEncode, checkReceived, isRecord, type Coder, type StandardSchema } from "./schema.js";
import { ErrorCode, PayloadKind } from "./wire/index.js";

/** The schemas of a task, and the default options of its submissions. */
export interface DefinitionOptions<Input, Output, Yield, Parsed, Returned, Yielded> extends TaskOptions<NoInfer<Input>> {
  /** Checks the input before it is sent, and again in the worker. The handler gets the schema's output. */
  input?: StandardSchema<Input, Parsed>;
  /** Checks the result in the caller, which gets the schema's output. */
  output?: StandardSchema<Returned, Output>;
  /** Checks each yielded item in the caller, which gets the schema's output. */
  yields?: StandardSchema<Yielded, Yield>;
  /** The names under which the handler gets the positional arguments of a Python caller. A single one needs no name. */
  args?: readonly string[];
  /** The codec of inputs, results and yields. Default: `json`. */
  codec?: Codec;
}

/**
 * What producers and workers share about a task. Create it with {@link defineTask}.
 * Callers pass `Input`, and get `Output` and `Yield`. The handler gets `Parsed`, and produces `Returned` and `Yielded`.
 * The two sides differ only if a schema transforms its value.
 */
export interface TaskDefinition<Input = unknown, Output = unknown, Yield = unknown, Parsed = Input, Returned = Output, Yielded = Yield> {
  /** The task's type, such as `math.add`. */
  readonly name: string;
  readonly options: TaskOptions<Input>;
  readonly codec: Codec;
  readonly args: readonly string[];
  readonly input: StandardSchema<unknown, Parsed> | undefined;
  readonly output: StandardSchema<Returned, Output> | undefined;
  readonly yields: StandardSchema<Yielded, Yield> | undefined;
}

export type AnyDefinition = TaskDefinition<never, unknown, unknown, unknown, unknown, unknown>;

/** A definition, or just the name of a task. */
export type Target<Input = unknown, Output = unknown, Yield = unknown> =
  | TaskDefinition<Input, Output, Yield, unknown, unknown, unknown>
  | string;

const NAMES = [...TASK_OPTIONS, "input", "output", "yields", "args", "codec"];

/**
 * Defines a task. Give its types as type arguments, or let them follow from the schemas.
 *
 * ```ts
 * const add = defineTask<{ a: number; b: number }, number>("math.add");
 * const greet = defineTask("people.greet", { input: z.object({ name: z.string() }), output: z.string(), priority: 9 });
 * ```
 */
export function defineTask<Input = unknown, Output = unknown, Yield = unknown, Parsed = Input, Returned = Output, Yielded = Yield>(
  name: string,
  settings: DefinitionOptions<Input, Output, Yield, Parsed, Returned, Yielded> = {},
): TaskDefinition<Input, Output, Yield, Parsed, Returned, Yielded> {
  if (typeof name !== "string" || !name) throw invalid("the name of a task must be a string that is not empty");
  checkOptions(name, settings, NAMES);
  const { input, output, yields, args = [], codec = json, ...options } = settings;
  for (const schema of [input, output, yields]) {
    if (schema && typeof schema["~standard"]?.validate !== "function") throw invalid(`${name}: a schema must implement Standard Schema`);
  }
  if (!isJson(codec)) options.headers = { ...options.headers, codec: codec.name };
  return { name, options, codec, args, input, output, yields };
}

export function definitionOf(target: AnyDefinition | string): AnyDefinition {
  if (typeof target !== "object" || !target?.codec) return defineTask(target as string);
  // A definition from version 0.3.0 has no mark on its default codec. Any other codec has a header.
  const { codec, options } = target;
  return !isJson(codec) && codec.name === "json" && !options.headers?.codec ? { ...target, codec: json } : target;
}

export function codecHeaders({ codec }: AnyDefinition): Record<string, string> {
  return isJson(codec) ? {} : { codec: codec.name };
}

export function converted<T>(what: string, convert: () => T): T {
  try {
    return convert();
  } catch (error) {
    throw invalid(`${what}: ${messageOf(error)}`);
  }
}

function withNames({ args: names }: AnyDefinition, { $args: args, ...named }: Record<string, unknown>): unknown {
  if (!Array.isArray(args)) throw new Error('"$args" must be an array');
  if (names.length === 0 && args.length === 1 && Object.keys(named).length === 0) return args[0];
  if (args.length > names.length) {
    throw new Error(`got ${args.length} positional arguments, but the option "args" names ${names.length}; pass them by name`);
  }
  const twice = names.slice(0, args.length).find((name) => Object.hasOwn(named, name));
  if (twice) throw new Error(`got the argument "${twice}" both by position and by name`);
  return { ...Object.fromEntries(args.map((value, at) => [names[at]!, value as unknown])), ...named };
}

function inputCoder(definition: AnyDefinition, what: string): Coder {
  const { codec } = definition;
  return {
    encode: (input) => converted(what, () => {
      if (!isJson(codec)) return codec.encode(input);
      const text = stringify(input);
      return Buffer.from(text === "" || (text[0] === "{" && !text.startsWith('{"$bytes"')) ? text : `{"$args":[${text}]}`);
    }),
    decode: (data) => converted(what, () => {
      const value = codec.decode(data);
      return isJson(codec) && isRecord(value) && "$args" in value ? withNames(definition, value) : value;
    }),
  };
}

/** No arguments at all arrive as undefined or, from Python and Go, as an empty object. A schema may know only one of them. */
function otherEmptyInputs(input: unknown): unknown[] {
  return input === undefined ? [{}] : isRecord(input) && Object.keys(input).length === 0 ? [undefined] : [];
}

/** With `fixDefaults`, the payload includes the schema's defaults. A schedule leaves them out, so that each of its tasks gets its own. */
export function encodeInput(definition: AnyDefinition, input: unknown, fixDefaults = false): Uint8Array | Promise<Uint8Array> {
  const what = `the input of ${definition.name}`;
  return checkAndEncode(definition.input, inputCoder(definition, what), input, what, fixDefaults, otherEmptyInputs);
}

/** Returns what the handler gets, or a promise of it. */
export function decodeInput(definition: AnyDefinition, data: Uint8Array): unknown {
  const what = `the input of ${definition.name}`;
  return checkReceived(definition.input, inputCoder(definition, what).decode(data), what, otherEmptyInputs);
}

/** A result or a yielded item. */
export function encodeOutput({ name, codec }: AnyDefinition, value: unknown): Uint8Array | BlobRef {
  if (value instanceof BlobRef) return value;
  return value === undefined ? new Uint8Array() : converted(`the result of ${name}`, () => codec.encode(value));
}

/** Returns what the caller gets, or a promise of it. */
export function decodeOutput(definition: AnyDefinition, data: Uint8Array, which: "output" | "yields"): unknown {
  const what = `${which === "output" ? "the result" : "an item"} of ${definition.name}`;
  const schema = definition[which];
  const value = converted(what, () => definition.codec.decode(data));
  return checkReceived(schema, value, what, () => (value === null ? [undefined] : [])); // Python's None stands for undefined, too
}

/** The bytes of a message, with their `PayloadKind`. */
export interface Payload {
  kind: number;
  bytes: Uint8Array;
}

/**
 * Passes a payload's content to `decode`. A blob is downloaded first, unless the codec wants a BlobRef.
 * @internal
 */
export function unpack(
  blobs: Blobs, codec: Codec, { kind, bytes }: Payload, options: WaitOptions, decode: (data: Uint8Array) => unknown,
): unknown {
  if (kind === PayloadKind.Inline) return decode(bytes);
  if (kind !== PayloadKind.Blob) throw errorOf(ErrorCode.Unsupported, "the payload is a reference to data outside the broker");
  return isBlob(codec) ? BlobRef.fromBytes(bytes) : blobs.load(bytes, options).then(decode);
}
