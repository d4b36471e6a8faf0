// The health thread. It answers /healthz and /readyz for all workers of the process, whatever the other threads are doing.

import { createServer } from "node:http";
import { parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { Check, type Change } from "../health/vitals.js";

const IDLE_CLIENT_MS = 5000;
const port = parentPort!;
const checks = new Map<number, Check>();

function apply({ id, watched }: Change): void {
  if (watched) checks.set(id, new Check(watched));
  else checks.delete(id);
}

function answer(path: string | undefined): [status: number, text: string] {
  if (path !== "/healthz" && path !== "/readyz") return [404, "not found"];

  // A probe can overtake the message about a worker that has just started or stopped.
  for (let next; (next = receiveMessageOnPort(port)); ) apply(next.message as Change);
  const all = [...checks.values()];
  const broken = all.map((check) => check.whyBroken).find(Boolean);
  if (broken) return [503, broken];
  if (path === "/healthz") return [200, "ok"];

  const unready = all.length === 0 ? "stopping" : all.map((check) => check.whyUnready).find(Boolean);
  return unready ? [503, unready] : [200, "ready"];
}

const server = createServer({ requireHostHeader: false }, (request, response) => {
  const [status, text] = answer(request.url?.split("?")[0]);
  const body = `${text}\n`;
  response.writeHead(status, { "Content-Type": "text/plain", "Content-Length": body.length, Connection: "close" }).end(body);
});

port.on("message", apply);
setInterval(() => checks.forEach((check) => check.tick()), 1000);

// An error before this callback ends the thread, and the main thread reports it. A later one is a failed accept, which must not.
server.setTimeout(IDLE_CLIENT_MS).listen(workerData as { host?: string; port: number }, () => {
  server.on("error", () => undefined);
  port.postMessage("listening");
});
