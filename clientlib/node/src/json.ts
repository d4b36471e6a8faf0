// JSON as the Python package writes it: integers of any size, NaN and Infinity, and bytes as {"$bytes": BASE64}.

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { isError } from "./errors.js";

const DEPTH_MAX = 500;
const DIGITS_MAX = 4300;
/** Such a key of the user's gets one more `$`. */
const RESERVED = /^\$+(bytes|structure)$/;
const NEEDS_CARE = /\d{16}|\$bytes"|\$structure"|\\u0024|NaN|Infinity/;
/** While a text is parsed, an object with this key stands for a number that JSON.parse cannot read. */
const NUMBER = randomUUID();
/** Node.js has it since version 21. */
const { isRawJSON } = JSON as { isRawJSON?: (value: unknown) => value is { rawJSON: string } };

/** True if JSON.stringify writes the value correctly. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  if (typeof value !== "object" || value === null) return value == null || typeof value === "string" || typeof value === "boolean";
  if (depth > DEPTH_MAX) return false;
  if (Array.isArray(value)) return value.every((item) => isPlain(item, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const key in value) {
    if (key[0] === "$" || key === "toJSON" || !isPlain((value as Record<string, unknown>)[key], depth + 1)) return false;
  }
  return true;
}

/** Refuses an object that keeps its content out of reach, such as a RegExp or a Response, because it would become `{}`. */
function entriesOf(value: object): Iterable<[unknown, unknown]> {
  if (types.isMap(value)) return value;
  const entries = Object.entries(value);
  if (isError(value)) return new Map<string, unknown>([["name", value.name], ["message", value.message], ...entries]);
  const kind = entries.length > 0 ? "Object" : Object.prototype.toString.call(value).slice(8, -1);
  if (kind !== "Object") throw new TypeError(`an object of type ${kind} has no JSON form`);
  return entries;
}

function write(value: unknown, sorted: boolean, depth: number): string | undefined {
  if (typeof value === "bigint") return value.toString();
  if (typeof value === "number") return Math.abs(value) > Number.MAX_SAFE_INTEGER ? value.toExponential() : String(value);
  if (typeof value === "function" || typeof value === "symbol") throw new TypeError(`a ${typeof value} has no JSON form`);
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (depth > DEPTH_MAX) throw new TypeError(`the value contains itself, or is nested more than ${DEPTH_MAX} deep`);
  if (isRawJSON?.(value)) return value.rawJSON;
  if (types.isAnyArrayBuffer(value)) return write(new Uint8Array(value), sorted, depth);
  if (types.isDataView(value)) return write(new Uint8Array(value.buffer, value.byteOffset, value.byteLength), sorted, depth);
  if (types.isUint8Array(value)) return `{"$bytes":"${Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64")}"}`;
  if (types.isPromise(value)) throw new TypeError("the value contains a promise; await it first");
  if ("toJSON" in value && typeof value.toJSON === "function") return write((value.toJSON as () => unknown)(), sorted, depth + 1);
  if (Array.isArray(value) || types.isSet(value) || ArrayBuffer.isView(value)) {
    const items = Array.from(value as Iterable<unknown>, (item) => write(item, sorted, depth + 1) ?? "null");
    return `[${(sorted && types.isSet(value) ? items.sort() : items).join(",")}]`;
  }
  const members: string[] = [];
  for (const [key, item] of entriesOf(value)) {
    if (typeof key === "object" && key !== null) throw new TypeError("a Map with objects as keys has no JSON form");
    const name = String(key);
    const text = write(item, sorted, depth + 1);
    if (text !== undefined) members.push(`${JSON.stringify(RESERVED.test(name) ? `$${name}` : name)}:${text}`);
  }
  return `{${(sorted ? members.sort() : members).join(",")}}`;
}

/** With `sorted`, equal values give equal texts, whatever the order of their keys. Undefined has the empty text. */
export function stringify(value: unknown, sorted = false): string {
  const text = !sorted && isPlain(value, 0) ? (JSON.stringify(value) as string | undefined) : write(value, sorted, 0);
  return text ?? "";
}

/** The position after the string whose content starts at `at`. */
function endOfString(text: string, at: number): number {
  for (let quote = text.indexOf('"', at); quote >= 0; quote = text.indexOf('"', quote + 1)) {
    let backslashes = 0;
    while (text[quote - backslashes - 1] === "\\") backslashes++;

    const isEscaped = backslashes % 2 === 1;
    if (!isEscaped) return quote + 1;
  }
  return text.length;
}

function markNumbers(text: string): string {
  const tokens = /"|NaN|-?Infinity|-?\d[\d.eE+-]*/g;
  let marked = "";
  let copied = 0;
  for (let match; (match = tokens.exec(text)); ) {
    const [token] = match;
    if (token === '"') {
      tokens.lastIndex = endOfString(text, tokens.lastIndex);
    } else if (/^-?[NI]/.test(token) || (/^-?\d{16,}$/.test(token) && !Number.isSafeInteger(Number(token)))) {
      if (token.length > DIGITS_MAX) throw new RangeError(`an integer has more than ${DIGITS_MAX} digits`);
      marked += `${text.slice(copied, match.index)}{"${NUMBER}":"${token}"}`;
      copied = tokens.lastIndex;
    }
  }
  return marked + text.slice(copied);
}

function revive(_: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  const { [NUMBER]: number, $bytes: bytes } = value as Record<string, unknown>;
  if (typeof number === "string") return /\d/.test(number) ? BigInt(number) : Number(number);
  if (bytes !== undefined) {
    if (typeof bytes !== "string" || !/^[A-Za-z0-9+/]*={0,2}$/.test(bytes)) throw new TypeError('"$bytes" must hold base64 text');
    return Buffer.from(bytes, "base64");
  }
  const isEscaped = (key: string): boolean => key.startsWith("$$") && RESERVED.test(key);
  if (!Object.keys(value).some(isEscaped)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [isEscaped(key) ? key.slice(1) : key, item]));
}

/** An integer that a number cannot hold exactly becomes a bigint. The empty text is undefined. */
export function parse(text: string): unknown {
  if (text === "") return undefined;
  return NEEDS_CARE.test(text) ? JSON.parse(markNumbers(text), revive) : JSON.parse(text);
}
