// Lets the workers give back their tasks when the process exits, after `process.exit` or an uncaught exception.

const actions = new Set<() => void>();

function runAll(): void {
  for (const action of actions) action();
}

/** `action` must not wait for the event loop. All clients share one listener, because Node.js warns about more than ten. */
export function addExitAction(action: () => void): void {
  if (actions.size === 0) process.on("exit", runAll);
  actions.add(action);
}

export function removeExitAction(action: () => void): void {
  if (actions.delete(action) && actions.size === 0) process.off("exit", runAll);
}
