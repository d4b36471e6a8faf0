// What the benchmarks in JavaScript share to start their servers and workers.
import { once } from "node:events";
import { createServer } from "node:net";

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return String(port);
}

/** Ends the child with this process, and this process with the child. */
export function supervise(name, child, signal = "SIGKILL") {
  process.on("exit", () => child.kill(signal));
  return child.on("exit", (status) => {
    console.error(`${name} has ended with status ${status}`);
    process.exit(1);
  });
}
