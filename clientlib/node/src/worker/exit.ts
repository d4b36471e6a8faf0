// Lets the workers report their tasks when the process exits, after `process.exit` or an uncaught error.
//
// The listeners only watch. A listener for `uncaughtException` or `unhandledRejection` would change what the program does about an error.

/** An uncaught error that ends the process. Nothing tells which task has caused it. */
export interface Crash {
  error: unknown;
  isRejection: boolean;
}

export interface Exit {
  code: number;
  crash: Crash | undefined;
}

const actions = new Set<(exit: Exit) => void>();
let crash: Crash | undefined;

function noteUncaught(error: unknown, origin: string): void {
  const isHandled = process.listenerCount("uncaughtException") > 0 || process.hasUncaughtExceptionCaptureCallback();
  if (!isHandled) crash = { error, isRejection: origin === "unhandledRejection" };
}

function runAll(code: number): void {
  for (const action of actions) action({ code, crash });
}

/** `action` must not wait for the event loop. All clients share the listeners, because Node.js warns about more than ten. */
export function addExitAction(action: (exit: Exit) => void): void {
  if (actions.size === 0) process.on("exit", runAll).on("uncaughtExceptionMonitor", noteUncaught);
  actions.add(action);
}

export function removeExitAction(action: (exit: Exit) => void): void {
  if (!actions.delete(action) || actions.size > 0) return;

  process.off("exit", runAll).off("uncaughtExceptionMonitor", noteUncaught);
  crash = undefined;
}
