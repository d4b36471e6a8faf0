// The wire protocol: frames, messages and constants. The folder `generated` is written by tools/generate.py.
export { hasCrc32 } from "./crc32.js";
export { crc32c } from "./crc32c.js";
export { WireError } from "./error.js";
export { decode, encode, type Table } from "./flatbuffers.js";
export { encodeFrame, type Frame, type FrameOf, FrameReader } from "./frame.js";
export * from "./generated/index.js";
export type { MessageInits, Messages } from "./generated/kinds.js";
export { enumName } from "./names.js";
