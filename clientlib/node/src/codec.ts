// Codecs turn the inputs, results and yields of a task into bytes and back.

import { mark } from "./copies.js";
import { parse, stringify } from "./json.js";

/** Converts values to bytes and back. The sender and the receiver must use codecs of the same name. */
export interface Codec<T = unknown> {
  readonly name: string;
  encode(value: T): Uint8Array;
  decode(data: Uint8Array): T;
}

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The default codec. It is JSON that also carries bigints, NaN, Infinity and bytes, in the form that the Python package uses. */
export const json: Codec = {
  name: "json",
  encode: (value) => Buffer.from(stringify(value)),
  decode: (data) => parse(utf8.decode(data)),
};

/** The payload is a string in UTF-8. */
export const text: Codec<string> = {
  name: "text",
  encode(value) {
    if (typeof value !== "string") throw new TypeError(`want a string, got ${typeof value}`);
    return Buffer.from(value);
  },
  decode: (data) => utf8.decode(data),
};

/** The payload is a Uint8Array, unchanged. */
export const bytes: Codec<Uint8Array> = {
  name: "bytes",
  encode(value) {
    if (!(value instanceof Uint8Array)) throw new TypeError(`want a Uint8Array, got ${typeof value}`);
    return Buffer.from(value);
  },
  decode: (data) => Buffer.from(data),
};

/** Like `bytes`, but a payload that is stored as a blob arrives as a `BlobRef`, which you can read as a stream. */
export const blob: Codec<Uint8Array> = { ...bytes };

/** These tests also accept the codec of another copy of the package. */
export const isJson = mark(json, "json");
export const isBlob = mark(blob, "blob");
