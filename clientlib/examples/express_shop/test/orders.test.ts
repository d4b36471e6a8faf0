// Tests of the whole application, with a real broker and a mock bank.
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { Client } from "hillock";
import { startBroker } from "hillock/testing";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { createApp } from "../src/app.js";
import { type Bank, servePayments } from "../src/payments.js";

vi.setConfig({ testTimeout: 30_000 });

const broker = await startBroker({ settings: { queue_backoff_min: "10ms" } });
const client = await Client.connect({ url: broker.url, logger: { debug() {}, info() {}, warn() {}, error() {} } });
const server = createApp(client).listen(0, "127.0.0.1");
await once(server, "listening");
const orders = `http://127.0.0.1:${(server.address() as AddressInfo).port}/orders`;

afterAll(async () => {
  server.close();
  await client.close();
  await broker.close();
});

/** Runs the worker until the test ends, and returns its bank. */
async function startWorker() {
  const bank = vi.fn<Bank>().mockResolvedValue("R1");
  const worker = await servePayments(client, bank);
  onTestFinished(() => worker.close());
  return bank;
}

function post(body: object, headers = {}): Promise<Response> {
  return fetch(orders, { method: "POST", headers: { "Content-Type": "application/json", ...headers }, body: JSON.stringify(body) });
}

/** Places an order, and returns its final status. */
async function place(headers = {}): Promise<unknown> {
  const { id } = (await (await post({ customer: "acme", cents: 500 }, headers)).json()) as { id: string };
  for (;;) {
    const status = (await (await fetch(`${orders}/${id}`)).json()) as { state: string };
    if (status.state !== "pending") return status;
  }
}

test("a repeated request charges once", async () => {
  const bank = await startWorker();
  expect(await place({ "Idempotency-Key": "1" })).toEqual({ state: "done", receipt: "R1" });
  expect(await place({ "Idempotency-Key": "1" })).toEqual({ state: "done", receipt: "R1" });
  expect(bank).toHaveBeenCalledOnce();
});

test("a retry uses the same reference", async () => {
  const bank = (await startWorker()).mockRejectedValueOnce(new Error("no answer"));
  expect(await place()).toEqual({ state: "done", receipt: "R1" });
  expect(bank.mock.calls[1][0].reference).toBe(bank.mock.calls[0][0].reference);
});

test("a declined card is not tried again", async () => {
  const bank = (await startWorker()).mockResolvedValue(undefined);
  expect(await place()).toEqual({ state: "dead" });
  expect(bank).toHaveBeenCalledOnce();
});

test("the bank gets the time of the order", async () => {
  const now = new Date("2030-01-01T12:00:00Z");
  vi.useFakeTimers({ now });
  onTestFinished(() => void vi.useRealTimers());
  const bank = await startWorker();
  await place();
  expect(bank.mock.calls[0][0].orderedAt).toEqual(now);
});

test("an invalid order is refused, and an unknown one is not found", async () => {
  expect((await post({ customer: "acme", cents: -1 })).status).toBe(400);
  expect((await fetch(`${orders}/999999`)).status).toBe(404);
});
