// Tests of publishing and subscribing.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { bytes, defineEvent } from "../../src/index.js";
import * as wire from "../../src/wire/index.js";
import { brokerFor, until } from "../support.js";
import { relayFor } from "./relay.js";
import { broker, client, clientFor, collect, range } from "./setup.js";

describe("events", () => {
  test("a subscriber gets the matching events in order, far beyond its prefetch", async () => {
    const all = await client.subscribe<number>("order.*", { prefetch: 3 });
    assert.equal(await client.publish("other.Created", 1), 0);
    const published = Promise.all(range(500).map((n) => client.publish("order.Created", n, { key: "k", headers: { a: "b" } })));
    const events = await collect(all, 500);
    assert.deepEqual(events.map(({ data }) => data), range(500));
    assert.deepEqual(events[0], { type: "order.Created", data: 0, key: "k", headers: { a: "b" }, trace: "", retained: false });
    assert.deepEqual(new Set(await published), new Set([1]));
    assert.equal(await client.publish("order.Created", 1), 0, "leaving the loop unsubscribes");
  });

  test("an invalid event is refused when published, and skipped when received", async () => {
    const paid = defineEvent("checked.Paid", { schema: z.object({ id: z.number() }) }), errors: string[] = [];
    const events = await client.subscribe(paid, { onError: (_, { type }) => errors.push(type) });
    // @ts-expect-error: id must be a number
    await assert.rejects(client.publish(paid, { id: "7" }), { code: "INVALID_INPUT" });
    await client.publish("checked.Paid", { id: "7" });
    await client.publish(defineEvent("checked.Paid", { codec: bytes }), Buffer.from("{"));
    await client.publish(paid, { id: 7 });
    await client.publish("checked.Paid", { id: 8, added: true }); // from a newer publisher
    assert.deepEqual((await collect(events, 2)).map(({ data }) => data), [{ id: 7 }, { id: 8 }]);
    assert.deepEqual(errors, ["checked.Paid", "checked.Paid"]);
  });

  test("refusals name their cause", async () => {
    await assert.rejects(client.publish("hillock.Mine", 1), { code: "PERMISSION", outcomeUnknown: false });
    await assert.rejects(client.publish("huge", 1, { key: "k".repeat(2 << 20) }), /the limit is 16384/);
    await assert.rejects(client.subscribe("a.*.b"), { code: "INVALID_INPUT" });
    await assert.rejects(client.subscribe("a", { prefetch: 0 }), /prefetch must be/);
  });

  test("retained values come first, also large ones, until they are cleared", async () => {
    const large = "x".repeat(1_500_000);
    await Promise.all(range(200).map((n) => client.publish("kept.Level", n ? n : large, { key: `${n}`, retain: true })));
    await client.clearRetained("kept.Level", { key: "1" });
    const events = await client.subscribe("kept.Level", { retained: true, prefetch: 2 });
    await client.clearRetained("kept.Level", { key: "2" });
    const received = await collect(events, 200), last = received.pop();
    assert.ok(received.every(({ retained, key, data }) => retained && key !== "1" && data === (key === "0" ? large : Number(key))));
    assert.deepEqual([last?.key, last?.data, last?.retained], ["2", undefined, false]);
  });

  test("a full subscription drops events as it was told, and counts them", async () => {
    const events = await client.subscribe("full.Tick", { prefetch: 1, queueMax: 2, overflow: "drop-oldest" });
    for (const n of range(10)) await client.publish("full.Tick", n);
    for (const expected of [0, 8, 9]) assert.equal((await events.next()).value?.data, expected);
    await until("the drops are reported", () => events.dropped === 7);
    events.close();
  });

  test("a burst for a full subscription waits instead of being refused", async () => {
    const events = await client.subscribe("burst.Tick", { prefetch: 64, queueMax: 1 });
    const published = Promise.all(range(1500).map((n) => client.publish("burst.Tick", n)));
    await client.request("Stats");
    await client.request("Stats");
    const [received] = await Promise.all([collect(events, 1500), published]);
    assert.deepEqual(received.map(({ data }) => data), range(1500));
  });

  test("a broker that ignores the credit ends the subscription instead of filling the memory", async (t) => {
    const relay = await relayFor(t, broker), flooded = clientFor(t, relay.url), events = await flooded.subscribe("flood", { prefetch: 1 });
    const message = { head: wire.encode(wire.EventHead, { type: "flood" }), sizes: range(1000).fill(0) };
    for (const subscription of [1, 2, 3]) relay.inject(wire.encodeFrame(wire.FrameKind.Events, message, [], subscription));
    await flooded.request("Stats");
    await assert.rejects(collect(events, 1000), { code: "MALFORMED" });
  });

  test("close and the client's close end the loop, and a signal makes it throw", async (t) => {
    const abort = new AbortController(), other = clientFor(t, broker.url);
    const closed = await client.subscribe("ends"), loops = [collect(closed), collect(await other.subscribe("ends"))];
    const aborted = assert.rejects(collect(await client.subscribe("ends", { signal: abort.signal })), { name: "AbortError" });
    closed.close();
    abort.abort();
    await other.close();
    assert.deepEqual(await Promise.all([...loops, aborted]), [[], [], undefined]);
    await assert.rejects(other.subscribe("ends"), { code: "CLOSED" });
    await assert.rejects(other.publish("ends", 1), { code: "CLOSED" });
  });

  test("an event whose confirmation is lost is delivered once, and a subscription can end while disconnected", async (t) => {
    const relay = await relayFor(t, broker), publisher = clientFor(t, relay.url);
    const events = await client.subscribe("once.Tick"), leaving = await publisher.subscribe("once.Left");
    relay.onReceive = () => false;
    const published = publisher.publish("once.Tick", 1);
    assert.equal((await events.next()).value?.data, 1);
    await assert.rejects(publisher.publish("once.Other", 1, { timeout: 20 }), { code: "TIMEOUT" });
    relay.cut();
    leaving.close();
    relay.onReceive = () => true;
    await published;
    await publisher.publish("once.Tick", 2);
    assert.equal((await collect(events, 1))[0]?.data, 2);
    assert.equal(await client.publish("once.Left", 1), 0);
  });

  test("a subscription continues after the broker restarts", async (t) => {
    const own = await brokerFor(t), subscriber = clientFor(t, own.url);
    let resubscribed = 0;
    const events = await subscriber.subscribe("again.Tick", { prefetch: 2, onResubscribe: () => resubscribed++ });
    for (const n of [0, 1]) await subscriber.publish("again.Tick", n);
    await subscriber.request("Stats");
    await own.restart();
    await until("it has subscribed again", () => resubscribed);
    for (const n of [2, 3, 4]) await subscriber.publish("again.Tick", n);
    assert.deepEqual((await collect(events, 5)).map(({ data }) => data), range(5));
  });

  test("a durable subscription turns events into tasks", async () => {
    const queue = client.queue("durable");
    await queue.subscribe("durable.*");
    assert.equal(await client.publish("durable.Made", { id: 1 }), 1);
    await queue.unsubscribe("durable.*");
    assert.equal(await client.publish("durable.Made", { id: 2 }), 0);
    assert.equal((await queue.info()).counts.ready, 1);
  });
});
