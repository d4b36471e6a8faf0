// Tests of schedules, queue settings, task records and generic requests.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { plainCron, zoneChanges } from "../../src/cron.js";
import { BlobRef, defineTask, PermanentError, type QueueSettings } from "../../src/index.js";
import type { Link } from "../../src/link.js";
import { request } from "../../src/requests.js";
import { clientFor } from "../clients.js";
import { brokerFor, program, until } from "../support.js";
import { client, range } from "./setup.js";

const HOUR = 3_600_000;

describe("schedules", () => {
  test("upsert creates and replaces a schedule, which submits its task with its options", async () => {
    const report = defineTask<{ day: number }>("schedules.report"), { schedules } = client, runs: unknown[] = [];
    await client.work(report, (input, ctx) => void runs.push([input, ctx.priority]));
    await schedules.upsert("report", { every: HOUR }, report, { day: 1 });
    await schedules.pause("report");
    await schedules.upsert("report", { every: 2 * HOUR, overlap: "skip", missed: "once" }, report, { day: 2 }, { priority: 9 });
    const [listed, ...more] = await schedules.list();
    assert.deepEqual(listed, { ...listed, type: report.name, every: 2 * HOUR, overlap: "skip", missed: "once", paused: true });
    assert.deepEqual(more, []);
    await schedules.resume("report");
    await schedules.run("report");
    await until("the task has run", () => runs.length);
    assert.deepEqual(runs, [[{ day: 2 }, 9]]);
    assert.deepEqual([await schedules.remove("report"), await schedules.remove("report")], [true, false]);
    await assert.rejects(schedules.get("report"), { code: "NOT_FOUND" });
  });

  test("cron follows its time zone, and a date fires once", async () => {
    const month = ((new Date().getUTCMonth() + 6) % 12) + 1, at = new Date(Date.now() + 24 * HOUR);
    await client.schedules.upsert("zoned", { cron: `30 3 10 ${month} *`, zone: "Europe/Berlin" }, "schedules.none", {});
    const { nextAt, zone } = await client.schedules.get("zoned");
    assert.equal(nextAt?.toLocaleTimeString("en-GB", { timeZone: zone }), "03:30:00");
    await client.schedules.upsert("zoned", { at }, "schedules.none", { a: 1 });
    const once = await client.schedules.get("zoned");
    assert.deepEqual([once.nextAt, JSON.parse(Buffer.from(once.payload as Uint8Array).toString())], [at, { a: 1 }]);
    await client.schedules.remove("zoned");
  });

  test("zone changes are exact, and cron ranges get their portable form", () => {
    const changes = zoneChanges("America/St_Johns", Date.UTC(2026, 0, 1)), spring = BigInt(Date.UTC(2026, 2, 8, 5, 30) / 1000);
    assert.deepEqual(changes.slice(0, 2), [{ fromS: 0n, offsetS: -12_600n }, { fromS: spring, offsetS: -9000n }]);
    assert.deepEqual(["0 9-9/2,1-5/2 * jan-1/2 fri-sun", "@daily"].map(plainCron), ["0 9-9,1-5/2 * jan-1 fri-7", "0 0 * * *"]);
  });

  test("the input of a schedule may be large", async () => {
    for (const size of [200_000, 1_500_000]) await client.schedules.upsert("large", { every: HOUR }, "schedules.none", "x".repeat(size));
    assert.ok((await client.schedules.get("large")).payload instanceof BlobRef);
    await client.schedules.remove("large");
  });

  test("a bad schedule names its cause", async () => {
    for (const [timing, cause] of [
      [{}, /exactly one/], [{ cron: "@daily", every: HOUR }, /exactly one/], [{ every: 60 }, /every must be/],
      [{ cron: "61 * * * *" }, /minute/], [{ at: new Date(0) }, /past/],
      [{ cron: "@daily", zone: "Mars/Base" }, /unknown time zone/], [{ every: HOUR, zone: "UTC" }, /only to cron/],
    ] as const) await assert.rejects(client.schedules.upsert("bad", timing, "schedules.none", {}), cause);
    await assert.rejects(client.schedules.upsert("bad", { every: HOUR }, defineTask("schedules.none", { key: "k" }), {}), /"key"/);
  });
});

describe("queues", () => {
  test("every setting is stored, and those left out stay", async () => {
    const queue = client.queue("queues.all"), settings: QueueSettings = {
      concurrency: 3, keyConcurrency: 2, rate: { max: 10, duration: 60_000, burst: 4 }, keyRate: { max: 5, duration: 1000, burst: 5 },
      fair: "key", lengthMax: 100, maxAttempts: 7, backoffMin: 11, backoffMax: 12_000, lease: 13_000, renew: "task", heartbeat: 14_000,
      expires: 15_000, retention: 16_000, selection: "sticky", redelivery: "never", inlineMax: 2048, dedupWindow: 17_000,
      history: HOUR, failureHistory: 2 * HOUR, historyPayload: "none", scratch: true,
    };
    await queue.configure(settings);
    await queue.configure({ rate: false });
    assert.deepEqual((await queue.info()).settings, { ...settings, rate: false });
    await assert.rejects(queue.configure({ concurrency: -1 }), /concurrency must be a whole number/);
    await assert.rejects(queue.configure({ rate: "5/s" as never }), /rate must be like/);
    await assert.rejects(queue.configure({ concurency: 1 } as never), /concurency/);
    await assert.rejects(queue.configure({ scratch: "on" as never }), /scratch must be true or false/);
    await queue.remove();
    await assert.rejects(queue.info(), { code: "NOT_FOUND" });
    assert.throws(() => client.queue(""), /needs a name/);
  });

  test("key limits, demand, pause and purge", async () => {
    const task = defineTask("queues.limited", { queue: "queues.shared" }), queue = client.queue(task);
    await queue.configure({ keyConcurrency: 1 });
    await queue.setKeyLimit("big*", { concurrency: 2, rate: false });
    assert.deepEqual(await queue.keyLimits(), new Map([["big*", { concurrency: 2, rate: false }]]));
    const [first] = await client.submitMany(task, range(5), { flowKey: "big1" });
    assert.deepEqual(await queue.demand(), { total: 2, startable: 2, running: 0 });
    const keys = await queue.flowKeys({ key: "big1" });
    assert.deepEqual(keys.map(({ key, waiting, concurrency }) => [key, waiting, concurrency]), [["big1", 5, 2]]);
    await queue.setKeyLimit("big*", {});
    assert.equal((await queue.keyLimits()).size, 0);
    await queue.pause();
    assert.ok((await client.tasks.why(first!)).some(({ kind }) => kind === "paused"));
    await queue.resume();
    assert.equal(await queue.purge(), 5);
    const { paused, totals } = await queue.info();
    assert.deepEqual([paused, totals.submitted, totals.cancelled], [false, 5, 5]);
  });
});

describe("task records", () => {
  test("dead letters are listed, retried by id, and redriven by type", async () => {
    const mail = defineTask<number>("repairs.mail"), sms = defineTask<number>("repairs.sms"), { tasks } = client;
    const queue = client.queue("repairs.out"), ids: string[] = [];
    for (const type of [mail, sms, mail, sms, mail]) ids.push((await client.submit(type, 1, { queue: queue.name })).id);
    await client.work(queue.name, () => Promise.reject(new PermanentError("broken")), { byQueue: true });
    await until("all are dead", async () => (await queue.info()).counts.dead === 5);
    await queue.pause();
    const dead = async (limit?: number): Promise<string[]> => {
      const found: string[] = [];
      for await (const task of tasks.list({ queue: queue.name, state: "dead", ...(limit && { limit }) })) found.push(task.id);
      return found;
    };
    assert.deepEqual([await dead(), await dead(2)], [[...ids].reverse(), [ids[4], ids[3]]]);

    assert.equal(await queue.redrive({ type: sms.name }), 2);
    assert.deepEqual(await dead(), [ids[4], ids[2], ids[0]]);
    await tasks.retry(ids[0]!);
    await assert.rejects(tasks.retry(ids[0]!), { code: "WRONG_STATE" });
    await client.request("TaskCancel", { tasks: [ids[0]!] });
    assert.deepEqual([await queue.redrive({ type: mail.name }), (await tasks.show(ids[0]!)).state], [2, "cancelled"]);
  });

  test("a redrive by type needs only the permission control", async (t) => {
    const { url } = await brokerFor(t);
    const hillock = async (...words: string[]): Promise<string> =>
      (await promisify(execFile)(program("hillock"), ["--server", url, ...words])).stdout;
    const token = (await hillock("principal", "add", "mender", "--namespaces", "lab", "--with-token", "-o", "json")).trim();
    await hillock("acl", "add", "deny", "mender", "*", "*", "--namespace", "lab");
    await hillock("acl", "add", "allow", "mender", "control", "*", "--namespace", "lab");
    const admin = clientFor(t, { url, namespace: "lab" }), queue = admin.queue("out");
    for (const type of ["mail", "sms", "mail"]) await admin.submit(type, 1, { queue: queue.name });
    await admin.work(queue.name, () => Promise.reject(new PermanentError("broken")), { byQueue: true });
    await until("all are dead", async () => (await queue.info()).counts.dead === 3);
    await queue.pause();

    const mender = clientFor(t, { url, token });
    await assert.rejects(mender.tasks.search({ queue: queue.name }), { code: "PERMISSION" });
    assert.equal(await mender.queue(queue.name).redrive({ type: "sms" }), 1);
    assert.deepEqual((await admin.tasks.search({ state: "dead" })).tasks.map((task) => task.type), ["mail", "mail"]);
  });

  test("a retry resumes dependents, also in a closed queue", async () => {
    const link = defineTask<number>("repairs.link"), queue = client.queue(link);
    const first = await client.submit(link, 1), other = await client.submit(link, 2);
    const second = await client.submit(link, 3, { after: [first] }), join = await client.submit(link, 4, { after: [first, other] });
    await Promise.all([first.cancel(), other.cancel()]);
    await until("all are cancelled", async () => (await queue.info()).totals.cancelled === 4);
    await queue.close();
    assert.equal((await queue.info()).closed, true);

    const { count, left } = await client.tasks.retryWithDependents(first);
    assert.deepEqual([count, [...left.keys()], left.get(join.id)?.code], [2, [join.id], "DEPENDENCY"]);
    assert.equal((await client.tasks.show(second)).state, "scheduled");
    await queue.open();
    await client.submit(link, 5);
  });

  test("a dead letter can be shown, redriven, rerun with another input, and dropped", async () => {
    const check = defineTask<{ ok: boolean }, string>("records.check"), { tasks } = client;
    await client.work(check, ({ ok }) => (ok ? "fine" : Promise.reject(new PermanentError("not ok"))));
    const task = await client.submit(check, { ok: false }, { headers: { a: "b" } });
    await assert.rejects(task.result());
    const record = await tasks.show(task, { data: true });
    assert.deepEqual(record, { ...record, id: task.id, state: "dead", headers: { a: "b" }, deliveries: 1, result: undefined });
    assert.match(`${record.error?.code} ${record.error?.message} ${record.failures[0]?.message}`, /^PERMANENT .*not ok .*not ok$/);
    assert.deepEqual(JSON.parse(Buffer.from(record.payload as Uint8Array).toString()), { ok: false });
    assert.equal(await client.queue(check).redrive({ code: "TIMEOUT" }), 0);
    assert.equal(await client.queue(check).redrive({ code: "PERMANENT" }), 1);
    await until("it is dead again", async () => (await tasks.show(task)).state === "dead");
    assert.deepEqual([...(await tasks.dropDead([task])).done.keys()], [task.id]);

    const good = await client.submit(check, { ok: true });
    await good.result();
    for (const padding of [0, 200_000, 1_500_000]) {
      const id = await tasks.rerun(good, { payload: Buffer.from(`{"ok":false}${" ".repeat(padding)}`) });
      await assert.rejects(client.task(id).result(), { code: "PERMANENT" });
    }
  });

  test("waiting tasks can be explained, found, moved and erased, more than a page at a time", async () => {
    const { tasks } = client, all = await client.submitMany("records.many", range(1100), { delay: HOUR });
    assert.ok((await tasks.why(all[0]!)).some(({ kind, at }) => kind === "delayed" && at! > new Date()));
    await tasks.runNow(all[0]!);
    assert.equal((await tasks.show(all[0]!.id)).state, "ready");
    const first = await tasks.search({ queue: "records.many", state: "scheduled", limit: 1050 });
    const second = await tasks.search({ queue: "records.many", state: "scheduled", cursor: first.cursor });
    assert.deepEqual([...first.tasks, ...second.tasks].map(({ id }) => id), all.slice(1).map(({ id }) => id).reverse());
    assert.equal((await client.request("TaskList", { name: "records.many" })).tasks.length, 1100);
    await client.queue("records.moved").configure({});
    const { done, refused } = await tasks.move([...all, "99999999"], "records.moved");
    assert.deepEqual([done.size, refused.get("99999999")?.code], [1100, "NOT_FOUND"]);
    const moved = done.get(all[1]!.id)!;
    assert.equal((await tasks.show(moved)).queue, "records.moved");
    await tasks.erase([moved]);
    assert.equal((await tasks.show(moved, { data: true })).payload, undefined);
  });
});

describe("requests", () => {
  test("unknown verbs and fields are refused", async () => {
    await assert.rejects(client.request("QueueShw" as never), /unknown verb/);
    await assert.rejects(client.request("QueueList", { nme: "a" } as never), /nme/);
    await assert.rejects(client.request("QueueShow", { name: "q".repeat(2 << 20) }), /the limit is 1048576/);
    await assert.rejects(client.request("BlobShow", { spec: { digst: 1 } as never }), /digst/);
  });

  test("what an old broker would ignore is not sent to it", async () => {
    const old = { hasFlow: false, ready: () => Promise.resolve(), request: () => Promise.resolve({ specs: [] }) } as unknown as Link;
    await request(old, "QueueSet", { settings: { maxAttempts: 3, fair: 1 } }, {});
    for (const fields of [{ settings: { concurrency: 1 } }, { settings: { fair: 2 } }, { newestFirst: true }]) {
      await assert.rejects(request(old, "QueueSet", fields, {}), { code: "UNSUPPORTED" });
    }

    const withoutScratch = { ...old, hasFlow: true } as Link;
    await request(withoutScratch, "QueueSet", { settings: { scratch: 0 } }, {});
    await assert.rejects(request(withoutScratch, "QueueSet", { settings: { scratch: 1 } }, {}), { code: "UNSUPPORTED" });
  });
});
