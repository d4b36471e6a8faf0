// What the main thread and the connection thread send to each other.

import type { MessagePort } from "node:worker_threads";
import type * as wire from "../wire/index.js";
import type { CredentialSettings } from "./credentials.js";

/** The positions of the counters that both threads share. */
export const Counter = {
  /** Bytes from the broker that the main thread has not read yet. */
  Unread: 0,
  /** Workers and subscriptions, which a refused login would end. */
  Standing: 1,
  /** The main thread increases it regularly once it has a worker, to show that its event loop runs. */
  Pulse: 2,
  /** The `acknowledge` number of the last message that has left the process. */
  Written: 3,
  /** The messages so far that could not wait. The main thread notifies it after each. */
  Urgent: 4,
  /** The main thread sets it to 1 when it starts a quick handler. See `Mailbox`. */
  Quick: 5,
} as const;

/** The correlations from this one on belong to the connection thread. */
export const THREAD_CORRELATIONS = 0xffff_fff0;
export const ThreadCorrelation = {
  Claim: THREAD_CORRELATIONS,
  AccessToken: THREAD_CORRELATIONS + 1,
  Withdrawal: THREAD_CORRELATIONS + 2,
  SessionRenew: THREAD_CORRELATIONS + 3,
} as const;

export interface Settings {
  urls: string[];
  hello: Pick<wire.HelloInit, "session" | "client" | "vnet" | "principal" | "identity" | "force" | "release" | "host" | "pid">;
  credentials: CredentialSettings;
  /** Whether the main thread has it. Both threads verify frames. */
  hasCrc32: boolean;
  /** Whether the client's timeout is so long that one receipt a second is enough. */
  isPatient: boolean;
  counters: Int32Array;
  /** For the health probes. See `Vital`. */
  vitals: Int32Array;
  /** The ring of `Claims`. */
  claims: Int32Array<SharedArrayBuffer>;
  /** Milliseconds: the interval of the pulse, and the client's options of these names. */
  watch: { pulse: number; stuckTimeout: number; killTimeout: number };
  port: MessagePort;
}

export interface Failure {
  code: number;
  text: string;
  retryAfterMs?: number;
  reason?: string | undefined;
  subject?: string | undefined;
}

/** `connection` counts the connections. A message for a connection that has ended is dropped. */
export type ToThread =
  /** `upcoming` has the numbers of the tasks whose handlers may be called before the next message. */
  | { type: "send"; connection: number; data: Uint8Array; acknowledge: number | undefined; canWait: boolean; upcoming?: number[] }
  | { type: "drop"; connection: number; why: Failure }
  /** The thread never gives back a task of the registrations in `pinned`, unless the broker knows that it is at-most-once. */
  | { type: "registrations"; entries: wire.EntryInit[]; pinned: number[] }
  /** The registrations that have an automatic prefetch now. */
  | { type: "prefetching"; entries: number[] }
  /** From now on, a health probe watches the thread. */
  | { type: "beat" }
  | { type: "retry" }
  | { type: "close"; held: wire.TaskRef[] | undefined };

/** The longest that the thread holds a message that can wait. */
export const HOLD_MS = 2;

export function isUrgent(message: ToThread): boolean {
  return message.type !== "send" || !message.canWait;
}

export type FromThread =
  | { type: "up"; connection: number; welcome: wire.Welcome; url: string; lastTask: number }
  /** `at` is the time of arrival by `process.uptime()`, which both threads share. */
  | { type: "data"; data: Uint8Array; at: number }
  | { type: "written"; connection: number }
  /** The event loop is blocked. The thread has withdrawn the credit and given back these tasks. `brief`: see `PrefetchWatch`. */
  | { type: "stuck"; released: wire.TaskRef[]; brief: boolean }
  | { type: "warning"; text: string }
  | { type: "down"; why: Failure; warn: boolean }
  /** The thread has stopped connecting. With `retry`, a later operation may ask it to try again. */
  | { type: "ended"; why: Failure; retry: boolean }
  | { type: "closed" };

/** A few bytes from the broker, as Latin-1. A string crosses between threads much more cheaply than an object with a buffer. */
export type ShortData = string;
export const SHORT_DATA_MAX = 4096;
