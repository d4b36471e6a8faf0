// Runs the web server and the worker in one process.
import { Client } from "hillock";
import { createApp } from "./app.js";
import { servePayments } from "./payments.js";

const client = await Client.connect();
await servePayments(client, async ({ reference }) => `receipt-${reference}`);
const server = createApp(client).listen(Number(process.env.PORT ?? 3000), "127.0.0.1");

// Kubernetes kills a pod 30 s after SIGTERM. Open requests still need the client, so they get the first 5 s, and tasks get 20 s more.
function stop(): void {
  if (!server.listening) return; // a wrapper such as npm can repeat the signal
  server.close(() => client.close({ grace: 20_000 }).then(() => process.exit()));
  setTimeout(() => server.closeAllConnections(), 5000).unref();
}
process.on("SIGTERM", stop).on("SIGINT", stop); // pm2 and Ctrl-C send SIGINT
