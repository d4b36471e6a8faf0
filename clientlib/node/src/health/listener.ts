// Starts and stops the thread that answers health probes on the address in HILLOCK_HEALTH_LISTEN.
//
// It is not a connection thread, because the workers of several clients share it, and because it must notice if one of those hangs.

import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { sharedByCopies } from "../copies.js";
import { invalid, messageOf } from "../errors.js";
import { healthSource } from "../thread/source.js";
import type { Change, Watched } from "./vitals.js";

const VARIABLE = "HILLOCK_HEALTH_LISTEN";

interface Listener {
  readonly address: string;
  readonly thread: Worker;
  readonly listening: Promise<unknown>;
  workers: number;
}

interface State {
  listener?: Listener | undefined;
  lastId: number;
  /** The end of the previous listener, which may still have the port. */
  stopping?: Promise<unknown> | undefined;
}

const state = sharedByCopies<State>("health", { lastId: 0 });

function parseListen(address: string): { host: string | undefined; port: number } {
  const [, bracketed, name, digits] = /^(?:\[([^\]\s]+)\]|([^\s:/[\]]*)):(\d+)$/.exec(address) ?? [];
  const port = Number(digits);
  if (!(port >= 1 && port <= 65535)) throw invalid(`${VARIABLE} must be HOST:PORT, [IPV6]:PORT or :PORT, got "${address}"`);
  return { host: bracketed ?? (name || undefined), port };
}

function listen(address: string): Listener {
  const thread = new Worker(healthSource, { eval: true, workerData: parseListen(address), execArgv: [], env: {} });
  const listening = once(thread, "message").finally(() => thread.unref());
  thread.on("error", () => undefined); // after the start, the probes fail, which is the report
  delete process.env[VARIABLE]; // a child process must not try to listen too
  return { address, thread, listening, workers: 0 };
}

export function wantsProbes(): boolean {
  return state.listener !== undefined || Boolean(process.env[VARIABLE]);
}

/** Includes a worker in the answers, and returns a function that ends this. After the last such call has resolved, the port is free. */
export async function watch(watched: Watched): Promise<() => Promise<void>> {
  while (state.stopping) await state.stopping;
  const listener = (state.listener ??= listen(process.env[VARIABLE] ?? ""));
  const id = ++state.lastId;
  listener.workers++;
  listener.thread.postMessage({ id, watched } satisfies Change);

  const unwatch = async (): Promise<void> => {
    listener.thread.postMessage({ id } satisfies Change);
    if (--listener.workers > 0) return;
    state.listener = undefined;
    process.env[VARIABLE] ??= listener.address;
    await (state.stopping = listener.thread.terminate().finally(() => (state.stopping = undefined)));
  };

  try {
    await listener.listening;
  } catch (error) {
    await unwatch();
    throw invalid(`${VARIABLE}: cannot listen on ${listener.address}: ${messageOf(error)}`);
  }
  return unwatch;
}
