// The type that a value has after the json codec has stored it. It follows `write` and `parse` in json.ts.

import type { BlobRef } from "../blobs.js";

type Unchanged = string | number | boolean | null | undefined | void;
type Method = (...parameters: never[]) => unknown;
type StoredItem<T> = T extends undefined ? null : Stored<T>;

/**
 * What a value of the type T is once it has been through JSON. A `Date` is a string, a `Set` an array, and a `Map` an object.
 * An instance of a class loses its methods, and a `bigint` stays one only if a number cannot hold it.
 */
export type Stored<T> =
  unknown extends T ? T
  : T extends Unchanged ? T
  : T extends bigint ? number | bigint
  : T extends BlobRef ? unknown
  : T extends Uint8Array | ArrayBuffer | DataView ? Buffer
  : T extends { toJSON(): infer Json } ? Stored<Json>
  : T extends readonly unknown[] ? { [At in keyof T]: StoredItem<T[At]> }
  : T extends ReadonlyMap<unknown, infer Value> ? Record<string, Stored<Value>>
  : T extends ReadonlySet<infer Item> | (ArrayBufferView & Iterable<infer Item>) ? StoredItem<Item>[]
  : { [Key in keyof T as T[Key] extends Method ? (unknown extends T[Key] ? Key : never) : Key]: Stored<T[Key]> };
