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
} as const;

/** The correlations from this one on belong to the connection thread. */
export const THREAD_CORRELATIONS = 0xffff_fff0;

export interface Settings {
  urls: string[];
  hello: Pick<wire.HelloInit, "session" | "client" | "vnet" | "identity" | "force" | "release">;
  credentials: CredentialSettings;
  counters: Int32Array;
  port: MessagePort;
}

export interface Failure {
  code: number;
  text: string;
  retryAfterMs?: number;
}

/** `connection` counts the connections. A message for a connection that has ended is dropped. */
export type ToThread =
  | { type: "send"; connection: number; data: Uint8Array; acknowledge: boolean; canWait: boolean }
  | { type: "drop"; connection: number; why: Failure }
  | { type: "registrations"; entries: wire.EntryInit[] }
  | { type: "retry" }
  | { type: "close"; held: wire.TaskRef[] | undefined };

export type FromThread =
  | { type: "up"; connection: number; welcome: wire.Welcome; url: string }
  | { type: "data"; data: Uint8Array }
  | { type: "written"; connection: number }
  | { type: "down"; why: Failure; warn: boolean }
  /** The thread has stopped connecting. With `retry`, a later operation may ask it to try again. */
  | { type: "ended"; why: Failure; retry: boolean }
  | { type: "closed" };
