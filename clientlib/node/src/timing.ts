// Timers and abort listeners that behave well with a blocked event loop, long delays, and thousands of waiting operations.
//
// The main thread takes its timers and its clock from here, so that the fake timers of a test do not stop the client.

import { performance as realPerformance } from "node:perf_hooks";
import timers from "node:timers";
import { invalid } from "./errors.js";

/** The fake timers of Vitest and Jest keep the function that they have replaced in their clock. */
function real<Name extends keyof typeof timers>(name: Name): (typeof timers)[Name] {
  const { clock } = timers[name] as { clock?: Record<string, (typeof timers)[Name]> };
  return clock?.[`_${name}`] ?? timers[name];
}

function realTimers(): Pick<typeof timers, "setTimeout" | "clearTimeout" | "setImmediate" | "clearImmediate"> {
  return {
    setTimeout: real("setTimeout"), clearTimeout: real("clearTimeout"),
    setImmediate: real("setImmediate"), clearImmediate: real("clearImmediate"),
  };
}

export const performance = realPerformance;
export let { setTimeout, clearTimeout, setImmediate, clearImmediate } = realTimers();

/** The mock timers of node:test hide the real ones. If they were enabled when this module was loaded, they must be off by now. */
export function requireRealTimers(): void {
  const mocked = (): boolean => [setTimeout, setImmediate].some(({ name }) => /^bound #?(create|set)/.test(name));
  if (mocked()) ({ setTimeout, clearTimeout, setImmediate, clearImmediate } = realTimers());
  if (mocked()) throw invalid("hillock was loaded while the mock timers of node:test were enabled; import it before you enable them");
}

const DELAY_MAX = 2 ** 31 - 1;
const STALL_MS = 1000;

/**
 * Calls `expire` after `delay` milliseconds, and returns a function that cancels this. By default, it lets the process exit.
 * If it fires late because the event loop was blocked, it waits a little longer, once, because the work could not proceed either.
 */
export function startTimer(delay: number, expire: () => void, { keepAlive = false } = {}): () => void {
  if (delay === Infinity) return () => undefined;
  let end = performance.now() + delay;
  let extended = false;
  const arm = (time: number): NodeJS.Timeout => setTimeout(fire, Math.min(time, DELAY_MAX))[keepAlive ? "ref" : "unref"]();
  const fire = (): void => {
    const now = performance.now();
    if (!extended && now - end > STALL_MS) [end, extended] = [now + Math.min(delay, 5000), true];
    if (end - now >= 1) timer = arm(end - now);
    else expire();
  };
  let timer = arm(Math.ceil(delay));
  return () => clearTimeout(timer);
}

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

function notify({ target }: Event): void {
  listeners.get(target as AbortSignal)?.forEach((listener) => listener());
}

/**
 * Returns a function that removes the listener. All listeners of a signal share one event listener, which keeps both steps cheap.
 * That one is removed with the last of them, because Node.js never collects a signal of `AbortSignal.any` while it has a listener.
 */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? new Set();
  if (all.size === 0) {
    listeners.set(signal, all);
    signal.addEventListener("abort", notify);
  }
  all.add(listener);
  return () => {
    if (all.delete(listener) && all.size === 0) signal.removeEventListener("abort", notify);
  };
}

/** Rejects with the signal's reason if that aborts first. */
export async function sleep(delay: number, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  await new Promise<void>((resolve) => {
    const wake = (): void => {
      clearTimeout(timer);
      removeListener();
      resolve();
    };
    const [timer, removeListener] = [setTimeout(wake, delay), onAbort(signal, wake)];
  });
  signal.throwIfAborted();
}
