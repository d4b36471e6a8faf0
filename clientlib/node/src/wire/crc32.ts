// The CRC-32 of zlib, which Node has had since 20.15 and 22.2. It is several times faster than CRC-32C in JavaScript.
import * as zlib from "node:zlib";

const native = (zlib as { crc32?: (bytes: Uint8Array, seed: number) => number }).crc32;

/** Without it, this library uses CRC-32C for frames and SHA-256 for blobs. */
export const hasCrc32 = native !== undefined;

/** Returns the checksum of `bytes`. To continue a checksum, pass that of the preceding bytes as `seed`. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  if (!native) throw new Error("this version of Node has no zlib.crc32");

  // For an empty array, some versions return 0 instead of the seed.
  return bytes.length === 0 ? seed : native(bytes, seed);
}
