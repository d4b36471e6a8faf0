// Frames: the header, the padding, and the checks of the payload part. See docs/protocol.md, section 1.
import { crc32 } from "./crc32.js";
import { crc32c } from "./crc32c.js";
import { WireError } from "./error.js";
import { decode, encodeTemporary, type Table } from "./flatbuffers.js";
import { ErrorCode } from "./generated/enums.js";
import { layouts, type MessageInits, type Messages } from "./generated/kinds.js";

const HEADER_SIZE = 16;
const MAX_FRAME = 5 << 20; // bytes after the header
const NO_BYTES: Buffer = Buffer.alloc(0);
const PADDINGS = Array.from({ length: 8 }, (_, size) => Buffer.alloc(-size & 7)); // by a size modulo 8
const FLAG_CRC32 = 2; // the field `crc` is zlib's CRC-32 of the payload part, with its padding

/** The table of a frame kind. If the kind has a payload part, `sizes` names the field that lists the sizes of the payloads. */
export interface MessageLayout {
  table: Table<unknown, unknown>;
  sizes?: "size" | "sizes" | "items";
}

/** A verified frame. `payload` has no padding. */
export interface FrameOf<Kind extends keyof Messages> {
  kind: Kind;
  correlation: number;
  message: Messages[Kind];
  payload: Buffer;
}

export type Frame = { [Kind in keyof Messages]: FrameOf<Kind> }[keyof Messages];

interface PayloadFields {
  size?: number;
  sizes?: readonly number[];
  items?: readonly { size: number }[];
  crc?: number;
}

const padded = (size: number): number => size + (-size & 7);
const hasChecksum = (layout: MessageLayout): boolean => layout.sizes === "sizes" || layout.sizes === "items";

function listedSize(layout: MessageLayout, message: PayloadFields): number {
  let sum = 0;
  if (layout.sizes === "size") sum = message.size ?? 0;
  else if (layout.sizes === "sizes") for (const size of message.sizes ?? []) sum += size;
  else if (layout.sizes === "items") for (const item of message.items ?? []) sum += item.size;
  return sum;
}

function checkFrameSize(size: number): void {
  if (size > MAX_FRAME) throw new WireError(ErrorCode.TooBig, `a frame of ${size} bytes is over the limit of ${MAX_FRAME}`);
}

/** Encodes one frame, and computes its `crc` field. The message must list the sizes of the payloads. `useCrc32` needs Feature.Crc32. */
export function encodeFrame<Kind extends keyof Messages>(
  kind: Kind, message: MessageInits[Kind], payloads: readonly Uint8Array[] = [], correlation = 0, useCrc32 = false,
): Buffer {
  const layout = layouts.get(kind) as MessageLayout;
  let size = 0;
  let crc = 0;
  for (const payload of payloads) {
    size += payload.length;
    if (hasChecksum(layout)) crc = useCrc32 ? crc32(payload, crc) : crc32c(payload, crc);
  }
  const flags = useCrc32 && size > 0 && hasChecksum(layout) ? FLAG_CRC32 : 0;
  if (flags) crc = crc32(PADDINGS[size % 8]!, crc);
  const listed = listedSize(layout, message as PayloadFields);
  if (listed !== size) {
    throw new WireError(ErrorCode.InvalidInput, `${layout.table.name} lists ${listed} bytes of payload, but has ${size}`);
  }
  const meta = encodeTemporary(layout.table, message, hasChecksum(layout) ? crc : undefined);
  const metaSize = padded(meta.length);
  checkFrameSize(metaSize + padded(size));

  const frame = Buffer.allocUnsafe(HEADER_SIZE + metaSize + padded(size));
  frame.writeUInt32LE(frame.length - HEADER_SIZE, 0);
  frame.writeUInt32LE(kind | (flags << 16), 4);
  frame.writeUInt32LE(metaSize, 8);
  frame.writeUInt32LE(correlation, 12);
  frame.set(meta, HEADER_SIZE);
  let at = HEADER_SIZE + meta.length;
  while (at % 8 !== 0) frame[at++] = 0;
  for (const payload of payloads) {
    frame.set(payload, at);
    at += payload.length;
  }
  while (at % 8 !== 0) frame[at++] = 0;
  return frame;
}

function checkedPayload(layout: MessageLayout, message: PayloadFields, part: Buffer, flags: number): Buffer {
  const { name } = layout.table;
  const size = listedSize(layout, message);
  if (padded(size) !== part.length) {
    throw new WireError(ErrorCode.Malformed, `${name} lists ${size} bytes of payload, but has ${part.length}`);
  }
  for (let at = size; at < part.length; at++) {
    if (part[at] !== 0) throw new WireError(ErrorCode.Malformed, `the padding of ${name} is not zero`);
  }
  const payload = size === part.length ? part : part.subarray(0, size);
  if (hasChecksum(layout) && message.crc !== (flags & FLAG_CRC32 ? crc32(part) : crc32c(payload))) {
    throw new WireError(ErrorCode.IntegrityMismatch, `the payload of ${name} does not match its checksum`);
  }
  return payload;
}

/** Splits a stream into verified frames. Frames are views of the chunks that you push, so do not change a chunk afterwards. */
export class FrameReader {
  /** The unread input is `input[start..end]`. Bytes after `end` are spare room that this reader allocated. */
  private input = NO_BYTES;
  private start = 0;
  private end = 0;
  /** Frames of these kinds are neither verified nor returned. */
  skipped: readonly number[] = [];

  /** After `next` has returned undefined: true if a frame has begun. */
  get isInsideFrame(): boolean {
    return this.end > this.start;
  }

  /** Adds received bytes. Afterwards, call `next` until it returns undefined. */
  push(chunk: Buffer): void {
    if (this.start === this.end) {
      this.input = chunk;
      this.start = 0;
      this.end = chunk.length;
      return;
    }
    if (this.end + chunk.length > this.input.length) {
      // Doubling keeps the cost linear if a large frame arrives in small pieces.
      const larger = Buffer.allocUnsafe(2 * (this.end - this.start) + chunk.length);
      this.end = this.input.copy(larger, 0, this.start, this.end);
      this.start = 0;
      this.input = larger;
    }
    this.end += chunk.copy(this.input, this.end);
  }

  /** Returns the next frame of a known kind, or undefined if it is incomplete. If this throws a WireError, close the connection. */
  next(): Frame | undefined {
    while (this.end - this.start >= HEADER_SIZE) {
      const { input, start } = this;
      const size = input.readUInt32LE(start);
      const metaSize = input.readUInt32LE(start + 8);
      checkFrameSize(size);
      if (size % 8 !== 0 || metaSize % 8 !== 0 || metaSize > size) {
        throw new WireError(ErrorCode.Malformed, `invalid frame header: size ${size}, meta size ${metaSize}`);
      }
      const meta = start + HEADER_SIZE;
      if (meta + size > this.end) break;
      this.start = meta + size;
      if (this.start === this.end) this.push(NO_BYTES); // an idle connection holds no memory
      const kind = input.readUInt16LE(start + 4);
      const layout = layouts.get(kind);
      if (!layout || this.skipped.includes(kind)) continue;
      const message = decode(layout.table, input.subarray(meta, meta + metaSize));
      const part = size === metaSize ? NO_BYTES : input.subarray(meta + metaSize, meta + size);
      const payload = checkedPayload(layout, message as PayloadFields, part, input.readUInt16LE(start + 6));
      return { kind, correlation: input.readUInt32LE(start + 12), message, payload } as Frame;
    }
    return undefined;
  }
}
