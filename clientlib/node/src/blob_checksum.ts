// The checksum that guards the transfer of a blob: its SHA-256 digest, or a CRC if the broker stands in for the digest.
import { createHash, type Hash, webcrypto } from "node:crypto";
import { crc32 } from "./wire/crc32.js";

// Web Crypto works on a copy, so it would double the memory of a very large payload.
const COPIED_MAX = 64 << 20;

export class BlobChecksum {
  crc = 0;
  readonly #hash: Hash | undefined;
  #digest: Buffer | undefined;

  constructor(readonly isCrc: boolean) {
    this.#hash = isCrc ? undefined : createHash("sha256");
  }

  add(bytes: Uint8Array): void {
    if (this.#hash) this.#hash.update(bytes);
    else this.crc = crc32(bytes, this.crc);
  }

  /** Undefined for a CRC. Nothing can be added afterwards. */
  digest(): Buffer | undefined {
    return (this.#digest ??= this.#hash?.digest());
  }
}

/** Hashes on Node's thread pool where it can, so that the event loop goes on with other transfers. */
export async function digestOf(bytes: Uint8Array): Promise<Buffer> {
  const suitsWebCrypto = bytes.length <= COPIED_MAX && bytes.buffer instanceof ArrayBuffer;
  if (!suitsWebCrypto) return createHash("sha256").update(bytes).digest();

  return Buffer.from(await webcrypto.subtle.digest("SHA-256", bytes));
}
