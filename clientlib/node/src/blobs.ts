// Uploads and downloads of blobs, which continue after a lost connection. Section 16 of the protocol.
import { Readable } from "node:stream";
import { BlobChecksum, digestOf } from "./blob_checksum.js";
import { shareClass } from "./copies.js";
import { errorOf, invalid, refusal } from "./errors.js";
import { Inbox } from "./inbox.js";
import type { Link, WaitOptions } from "./link.js";
import { performance } from "./timing.js";
import type { TransitTimer } from "./transit.js";
import * as wire from "./wire/index.js";

const { ErrorCode, FrameKind, PayloadKind } = wire;
const REFERENCE_BYTES = 48;
const UNKNOWN_SIZE = 2n ** 64n - 1n;
const READ_AHEAD = 4 << 20;
const LOAD_MAX = 2 ** 31 - 1;
const FRAME_COST = 64;
const UNREAD_STATES_MAX = 65_536;

function digestBytes(digest: string): Buffer {
  const hex = typeof digest === "string" ? /^(?:sha256:)?([0-9a-f]{64})$/i.exec(digest)?.[1] : undefined;
  if (!hex) throw invalid(`invalid blob digest "${String(digest)}": expected 64 hexadecimal digits`);
  return Buffer.from(hex, "hex");
}

/** Names content that the broker stores. You can pass it as the whole input or result of a task, call or event. */
export class BlobRef {
  /** The SHA-256 of the content, in hexadecimal. */
  readonly digest: string;
  /** The size of the content in bytes. */
  readonly size: number;

  constructor(digest: string, size: number) {
    if (!Number.isSafeInteger(size) || size < 0) throw invalid(`invalid blob size ${size}: expected a number of bytes`);
    this.digest = digestBytes(digest).toString("hex");
    this.size = size;
  }

  /** @internal */
  toBytes(): Uint8Array {
    const bytes = Buffer.alloc(REFERENCE_BYTES);
    bytes.write(this.digest, "hex");
    bytes.writeBigUInt64LE(BigInt(this.size), 32);
    return bytes;
  }

  /** @internal */
  static fromBytes(bytes: Uint8Array): BlobRef {
    if (bytes.length !== REFERENCE_BYTES) throw errorOf(ErrorCode.Malformed, `a blob reference has ${bytes.length} bytes instead of 48`);
    const copy = Buffer.from(bytes);
    return new BlobRef(copy.toString("hex", 0, 32), Number(copy.readBigUInt64LE(32)));
  }
}
shareClass(BlobRef, "BlobRef");

/** A stream of bytes, such as a Node.js `Readable` or a web `ReadableStream`. Strings are encoded as UTF-8. */
export type ByteStream = AsyncIterable<Uint8Array | string>;

/** The content of an upload: bytes, a stream, or a function that opens the stream and is called again if the upload must start over. */
export type BlobSource = Uint8Array | ByteStream | (() => ByteStream);

/** One pass over the source of an upload. It keeps the bytes that the broker has not acknowledged, so they can be sent again. */
class Content {
  /** The offsets of the kept bytes. */
  start = 0;
  end = 0;
  hasEnded = false;
  reading = false;
  /** Of the bytes up to `end`. Undefined if the digest is known in advance. */
  checksum: BlobChecksum | undefined;
  readonly #kept: Uint8Array[] = [];
  readonly #stream: ByteStream | undefined;
  #iterator: AsyncIterator<Uint8Array | string> | undefined;
  #failure: { error: unknown } | undefined;

  constructor(source: BlobSource) {
    if (source instanceof Uint8Array) {
      this.#keep(source);
      this.hasEnded = true;
      return;
    }
    this.#stream = typeof source === "function" ? source() : source;
    if (typeof (this.#stream as Partial<ByteStream> | undefined)?.[Symbol.asyncIterator] !== "function") {
      throw invalid("a blob must be a Uint8Array, a stream, or a function that returns a stream; for a file, use fs.createReadStream");
    }
    // A file that cannot be opened emits its error before the first read, which would otherwise end the process.
    if (this.#stream instanceof Readable) this.#stream.on("error", (error) => (this.#failure ??= { error }));
  }

  /** The kind changes only with the broker. A new broker asks for all bytes, so a pass that has dropped some is replaced. */
  guardWith(isCrc: boolean): void {
    if (this.checksum?.isCrc === isCrc) return;

    this.checksum = new BlobChecksum(isCrc);
    for (const chunk of this.#kept) this.checksum.add(chunk);
  }

  #keep(chunk: Uint8Array): void {
    this.checksum?.add(chunk);
    this.#kept.push(chunk);
    this.end += chunk.length;
  }

  async read(): Promise<void> {
    if (this.#failure) throw this.#failure.error;
    this.reading = true;
    const next = await (this.#iterator ??= this.#stream![Symbol.asyncIterator]()).next();
    this.reading = false;
    if (next.done) this.hasEnded = true;
    else if (typeof next.value === "string" || next.value instanceof Uint8Array) this.#keep(Buffer.from(next.value)); // it may be reused
    else throw invalid(`the stream of a blob must yield bytes or strings, got ${typeof next.value}`);
  }

  /** Returns up to `most` bytes from `offset` on. It searches from the end, which is where the unsent bytes are. */
  slice(offset: number, most: number): Uint8Array {
    let index = this.#kept.length, at = this.end;
    while (at > offset) at -= this.#kept[--index]!.length;
    return this.#kept[index]!.subarray(offset - at, offset - at + most);
  }

  acknowledge(offset: number): void {
    let count = 0;
    while (count < this.#kept.length && this.start + this.#kept[count]!.length <= offset) this.start += this.#kept[count++]!.length;
    this.#kept.splice(0, count);
  }

  close(): void {
    if (this.hasEnded) return;
    if (this.#stream instanceof Readable) this.#stream.destroy();
    else this.#iterator?.return?.().catch(() => {});
  }
}

/** What an upload waits for. "wake" stands for a lost connection, or for more bytes from the source. */
type UploadNews = "wake" | { connection: number; state: wire.BlobState };
type Piece = wire.FrameOf<typeof wire.FrameKind.BlobData>;

/** @internal */
export class Blobs {
  readonly #link: Link;
  readonly #alwaysUploads: boolean;
  readonly #uploads = new Map<number, Inbox<UploadNews>>();
  readonly #reads = new Map<number, Inbox<Piece>>();
  // A session may have 16 uploads and 32 reads. Streams have their own share, so that slow ones cannot hold up payloads and results.
  readonly #slots: Record<"store" | "load" | "put" | "get", Inbox<true>>;
  #connection = 0;
  #frames = 0;

  constructor(link: Link, alwaysUploads: boolean) {
    this.#link = link;
    this.#alwaysUploads = alwaysUploads;
    const slots = (count: number, what: string): Inbox<true> => {
      const free = new Inbox<true>(link, `one of ${count} running ${what} to end`);
      while (free.length < count) free.put(true);
      return free;
    };
    this.#slots = { store: slots(4, "uploads"), load: slots(12, "downloads"), put: slots(8, "uploads"), get: slots(16, "downloads") };
    const deliver = <T>(inbox: Inbox<T> | undefined, item: T, cost: number): void => {
      this.#frames++;
      if (inbox?.put(item, cost) === false) inbox.abort(errorOf(ErrorCode.Malformed, "the broker sent more of a blob than was requested"));
    };
    link.on(FrameKind.BlobState, ({ message: state }) => {
      deliver(this.#uploads.get(state.upload), { connection: this.#connection, state }, 1);
    });
    link.on(FrameKind.BlobData, (piece) => deliver(this.#reads.get(piece.message.read), piece, piece.payload.length + FRAME_COST));
    for (const kind of [FrameKind.BlobPut, FrameKind.BlobChunk, FrameKind.BlobEnd, FrameKind.BlobGet]) {
      link.onRefusal(kind, (error, id) => (this.#uploads.get(id) ?? this.#reads.get(id))?.end(refusal(error)));
    }
    link.add({
      down: (error) => {
        this.#connection++;
        for (const inbox of this.#reads.values()) inbox.end(link.ended);
        for (const inbox of this.#uploads.values()) {
          if (link.ended) inbox.abort(error);
          else inbox.put("wake", 0);
        }
        if (link.ended) for (const inbox of Object.values(this.#slots)) inbox.interrupt(error);
      },
    });
  }

  /** Returns the payload of a call, an event or a request as it goes into a frame. A large one is uploaded. */
  async pack(data: Uint8Array | BlobRef, options: WaitOptions, inlineMax = Infinity): Promise<{ kind: number; bytes: Uint8Array }> {
    const { blobAbove, payloadMax } = await this.#link.ready(options);
    if (data instanceof BlobRef) return { kind: PayloadKind.Blob, bytes: data.toBytes() };
    if (data.length <= Math.min(blobAbove || payloadMax, payloadMax, inlineMax)) return { kind: PayloadKind.Inline, bytes: data };
    return { kind: PayloadKind.Blob, bytes: await this.store(data, options) };
  }

  /** Uploads a payload or a result, and returns the bytes of its reference. */
  async store(data: Uint8Array, options: WaitOptions): Promise<Uint8Array> {
    return (await this.put(data, "", options)).toBytes();
  }

  /** `store` as a part of an operation. Each of its waits gets the client's timeout, or what is left of the operation's deadline. */
  async storeWithin(data: Uint8Array, timer: TransitTimer, signal: WaitOptions["signal"]): Promise<Uint8Array> {
    const reference = await this.store(data, { timeout: timer.isDeadline ? timer.remaining : undefined, signal });
    timer.advance(performance.now());
    return reference;
  }

  /** Downloads a payload or a result into memory. */
  async load(reference: Uint8Array, options: WaitOptions): Promise<Uint8Array> {
    const { digest, size } = BlobRef.fromBytes(reference);
    if (size > LOAD_MAX) throw errorOf(ErrorCode.TooBig, `blob ${digest} has ${size} bytes; use the codec "blob" to stream it`);
    const pieces: Uint8Array[] = [];
    for await (const piece of this.#download(digestBytes(digest), size, "load", options)) pieces.push(piece);
    return Buffer.concat(pieces);
  }

  get(blob: BlobRef | string, { signal, timeout }: WaitOptions): Readable {
    const stop = new AbortController();
    const [digest, size] = blob instanceof BlobRef ? [blob.digest, blob.size] : [blob, Infinity];
    const pieces = this.#download(digestBytes(digest), size, "get", { timeout, signal: stop.signal });
    return new Readable({
      signal,
      read() {
        pieces.next().then((next) => this.push(next.done ? null : next.value), (error: Error) => this.destroy(error));
      },
      destroy(error, done) {
        stop.abort();
        pieces.return().then(() => done(error), done);
      },
    });
  }

  async put(source: BlobSource, mediaType: string, options: WaitOptions): Promise<BlobRef> {
    const link = this.#link, upload = link.nextNumber();
    const slots = source instanceof Uint8Array ? this.#slots.store : this.#slots.put;
    const news = new Inbox<UploadNews>(link, "the broker to accept a blob", UNREAD_STATES_MAX);
    let content = new Content(source);
    let connection = -1, number = 0n, sent = 0, credit = 0, chunkMax = 0, acquired = false, usesCrc = false;
    let phase: "opening" | "sending" | "ending" = "opening";
    try {
      // With a digest, the broker skips the transfer if it has the content already. It is that of the bytes as they are at this call.
      const digest = source instanceof Uint8Array && !this.#alwaysUploads ? await digestOf(source) : undefined;
      acquired = await this.#acquire(slots, options);
      this.#uploads.set(upload, news);
      for (;;) {
        if (connection !== this.#connection) {
          const welcome = await link.ready(options);
          if (!welcome.blobChunk) throw errorOf(ErrorCode.Unsupported, "this broker does not store blobs");
          if (content.end > welcome.blobMax) {
            const text = `the blob is over the limit of ${welcome.blobMax} bytes`;
            throw refusal({ code: ErrorCode.TooBig, text, reason: "limit", subject: "blob_max" });
          }
          if (!link.connected) continue;
          [connection, chunkMax, phase] = [this.#connection, Math.min(welcome.blobChunk, welcome.framePayloadMax), "opening"];
          usesCrc = wire.hasCrc32 && welcome.blobCrc32;
          if (!digest) content.guardWith(usesCrc);
          const size = source instanceof Uint8Array ? BigInt(content.end) : UNKNOWN_SIZE;
          link.send(FrameKind.BlobPut, { upload, number, mediaType, size, digest }, undefined, upload);
        }
        while (phase === "sending" && sent < Math.min(credit, content.end)) {
          const chunk = content.slice(sent, Math.min(chunkMax, credit - sent));
          link.send(FrameKind.BlobChunk, { upload, offset: BigInt(sent), size: chunk.length }, [chunk], upload);
          sent += chunk.length;
        }
        if (phase === "sending" && sent === content.end) {
          if (content.hasEnded) {
            const { checksum } = content;
            const proof = checksum?.isCrc ? { crc32: checksum.crc, hasCrc32: true } : { digest: digest ?? checksum?.digest() };
            link.send(FrameKind.BlobEnd, { upload, size: BigInt(sent), ...proof }, undefined, upload);
            phase = "ending";
          } else if (!content.reading) {
            const mine = content;
            mine.read().then(() => news.put("wake", 0), (error: unknown) => mine === content && news.abort(error));
          }
        }

        const next = await news.take(phase === "sending" && content.reading ? { ...options, timeout: Infinity } : options);
        if (!next) throw invalid("the stream of the blob failed without an error");
        if (next === "wake" || next.connection !== connection) continue;
        const { state } = next, offset = Number(state.offset);
        if (state.code) throw refusal(state);
        if (state.stored) {
          // A CRC has been compared by the broker, which then names the content.
          const own = digest ?? (content.hasEnded ? content.checksum?.digest() : undefined);
          const isSame = own ? own.equals(state.digest) : content.hasEnded && state.size === BigInt(content.end);
          if (!isSame) throw errorOf(ErrorCode.IntegrityMismatch, "the broker stored other content");
          return new BlobRef(Buffer.from(state.digest).toString("hex"), content.end);
        }
        if (phase === "opening") {
          if (offset < content.start) {
            if (typeof source !== "function" && !(source instanceof Uint8Array)) {
              throw errorOf(ErrorCode.Transient, "the broker lost the upload, and a stream cannot be read twice; upload it again, " +
                "or pass a function that opens the stream");
            }
            content.close();
            content = new Content(source);
            if (!digest) content.guardWith(usesCrc);
          }
          [phase, sent, number] = ["sending", offset, state.number];
        }
        if (offset > Math.min(sent, content.end)) throw errorOf(ErrorCode.Malformed, "the broker acknowledged bytes that were not sent");
        content.acknowledge(offset);
        credit = Number(state.credit);
      }
    } catch (error) {
      if (connection >= 0) link.send(FrameKind.BlobEnd, { upload, abandon: true });
      throw error;
    } finally {
      content.close();
      this.#uploads.delete(upload);
      if (acquired) slots.put(true);
    }
  }

  /** Waits for a slot. The timeout counts only while the other transfers make no progress. */
  async #acquire(slots: Inbox<true>, options: WaitOptions): Promise<true> {
    for (;;) {
      const frames = this.#frames;
      try {
        await slots.take(options);
        return true;
      } catch (error) {
        if (options.signal?.aborted || this.#link.ended || frames === this.#frames) throw error;
      }
    }
  }

  /**
   * Yields the content, and checks it before the last piece. The digest of a payload to "load" comes from the broker, so a CRC that the
   * broker sends with the first bytes may stand for it.
   */
  async *#download(digest: Buffer, sizeMax: number, purpose: "load" | "get", options: WaitOptions): AsyncGenerator<Uint8Array, void> {
    const link = this.#link, slots = this.#slots[purpose], name = `blob ${digest.toString("hex")}`;
    const acceptsCrc = purpose === "load" && wire.hasCrc32;
    let checksum: BlobChecksum | undefined;
    let offset = 0, read = 0, expectedCrc = 0, damaged = false;
    await this.#acquire(slots, options);
    try {
      for (;;) { // once for each connection
        await link.ready(options);
        if (!link.connected) continue;
        const pieces = new Inbox<Piece>(link, name, 2 * READ_AHEAD);
        this.#reads.delete(read);
        this.#reads.set((read = link.nextNumber()), pieces);
        link.send(FrameKind.BlobGet, { read, digest, offset: BigInt(offset), credit: BigInt(offset + READ_AHEAD) }, undefined, read);
        for (let piece; (piece = await pieces.take(options)); ) {
          const { message, payload } = piece;
          if (message.code) throw refusal(message);
          if (!checksum || offset === 0) [checksum, expectedCrc] = [new BlobChecksum(acceptsCrc && message.hasCrc32), message.crc32];
          checksum.add(payload);
          offset += payload.length;
          if (offset > sizeMax) throw errorOf(ErrorCode.IntegrityMismatch, `${name} has more than the ${sizeMax} bytes of its reference`);
          damaged = message.end && !(checksum.digest()?.equals(digest) ?? checksum.crc === expectedCrc);
          if (damaged) throw errorOf(ErrorCode.IntegrityMismatch, `the content of ${name} does not match its digest`);
          if (payload.length) yield payload;
          if (message.end) return;
          link.send(FrameKind.BlobMore, { read, credit: BigInt(offset + READ_AHEAD) });
        }
      }
    } finally {
      if (this.#reads.delete(read)) link.send(FrameKind.BlobMore, { read, cancel: true, damaged });
      slots.put(true);
    }
  }
}
