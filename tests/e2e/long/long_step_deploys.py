"""Real workers that are killed, stopped and replaced in the middle of their steps. No step may run under two names.

Usage: run.py long_step_deploys BUILD_DIR [TEST...]"""

import os
import pathlib
import signal
import sys
import textwrap
import unittest.mock
import urllib.parse

import toolchains
from broker import Broker, Process, contains, equal, main, wait_until
from long_upgrade import release
from rules import Client
from step_requests import STEPS4, journal

PYTHON = """
import asyncio, os, pathlib, time, hillock
app, effects = hillock.App("shop"), pathlib.Path(os.environ["EFFECTS"])

def note(effect):
    with effects.open("a") as file:
        file.write(effect + "\\n")

def hangs(effect):
    note(effect)
    time.sleep(600)

{}
app.run()
"""

NODE = """
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import * as hillock from "hillock";
const note = (effect) => appendFileSync(process.env.EFFECTS, `${effect}\\n`);
const client = await hillock.Client.connect();
process.once("SIGTERM", () => client.close());
"""

GO = """package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

var order = hillock.Define[struct{}, int]("shop.order")

func effect(ctx context.Context, job *hillock.Job, name string, takes time.Duration) error {
	_, err := hillock.Step(ctx, job, name, func(context.Context) (int, error) {
		file, err := os.OpenFile(os.Getenv("EFFECTS"), os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			return 0, err
		}
		defer file.Close()
		defer time.Sleep(takes)
		return fmt.Fprintln(file, name)
	})
	return err
}

func handle(ctx context.Context, job *hillock.Job, _ struct{}) (int, error) {
	BODY
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := hillock.NewClient(hillock.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	version, _ := strconv.Atoi(os.Getenv("VERSION"))
	worker := hillock.NewWorker(client, hillock.WorkerOptions{})
	order.Handle(worker, handle, hillock.HandlerOptions{Version: uint32(version)})
	hillock.Define[struct{}, int]("shop.mail-in-bulk", hillock.WithQueue("bulk")).Handle(worker, handle, hillock.HandlerOptions{})
	if err := worker.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
"""


class Shop:
    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch, self.file = scratch, scratch / "effects"
        self.broker = Broker(scratch / "data", heartbeat="10s", session_grace="100ms")
        self.file.touch()

    def start(self, *command: object, **variables: str) -> Process:
        return Process(command, env={**os.environ, "HILLOCK_URL": self.broker.url, "EFFECTS": str(self.file), **variables})

    def python(self, body: str, options: str = "") -> Process:
        function = f"@app.register({options})\ndef order(ctx: hillock.Context):\n    step = ctx.step\n"
        return self.python_module(function + textwrap.indent(textwrap.dedent(body), "    "))

    def python_module(self, functions: str) -> Process:
        source = PYTHON.format(textwrap.dedent(functions))
        return self.start(sys.executable, "-c", source, PYTHONPATH=str(toolchains.ROOT / "clientlib/python"))

    def node(self, source: str, **variables: str) -> Process:
        project = self.scratch / "node"
        if not project.exists():
            toolchains.make_node_project(project)
        (project / "worker.mjs").write_text(NODE + source)
        return self.start("node", project / "worker.mjs", **variables)

    def go(self, body: str) -> pathlib.Path:
        (project := self.scratch / "go").mkdir()
        (project / "main.go").write_text(GO.replace("BODY", body))
        toolchains.make_go_project(project)
        toolchains.go("build", "-o", project / "worker", ".", folder=project)
        return project / "worker"

    def order(self, *options: object) -> int:
        return self.broker.ask("submit", "shop.order", "-p", "{}", "--retention", "1h", *options)["id"]

    def effects(self) -> list[str]:
        return self.file.read_text().split()

    def has(self, count: int) -> None:
        wait_until(lambda: len(self.effects()) >= count, f"{count} effects")

    def reaches(self, task: int, *states: str) -> dict:
        wait_until(lambda: self.broker.ask("task", "show", task)["state"] in states, f"task {task} is {' or '.join(states)}", pause_s=0.1)
        return self.broker.ask("task", "show", task)

    def ends(self, task: int, state: str, effects: list[str]) -> None:
        equal((self.reaches(task, "done", "dead", "cancelled")["state"], self.effects()), (state, effects), "the end and the effects")

    def says(self, task: int, words: str) -> None:
        wait_until(lambda: words in self.broker.run("task", "why", task), f"task why says {words!r}", pause_s=0.1)

    def kill_inside(self, worker: Process) -> None:
        self.has(1)
        worker.kill_group()


# ---- version markers ----

GUARDED = """
    name = "charge-card" if step.patched("card") else "charge"
    step.run(name, lambda: {}(name))"""


def old_code_waits_for_a_renamed_step_that_was_cut_off(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    task = shop.order()
    shop.kill_inside(shop.python(GUARDED.format("hangs")))

    old = shop.python('step.run("charge", lambda: note("charge"))')
    shop.says(task, 'did not ask for the version marker "patched:card"')
    old.end(signal.SIGTERM)
    shop.python(GUARDED.format("note"))
    shop.ends(task, "done", ["charge-card"] * 2)


def a_marker_of_the_old_code_does_not_hide_the_renamed_step(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    task = shop.order()
    shop.kill_inside(shop.python(GUARDED.format("hangs")))

    shop.python('step.patched("retired")\nnote("asked")\nstep.run("charge", lambda: note("charge"))')
    shop.has(3)
    shop.says(task, 'did not ask for the version marker "patched:card"')
    equal(set(shop.effects()), {"charge-card", "asked"}, "the effects after two deliveries to old code")


def typescript_and_go_write_and_read_the_start_note(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    go = shop.go("""name, pause := "charge", time.Duration(0)
        if os.Getenv("NEW") != "" {
            hillock.Patched(ctx, job, "card")
            name, pause = "charge-card", time.Hour
        }
        effect(ctx, job, name, pause)
        return 0, nil""")
    node = """await client.work("shop.order", async (_, { step }) => {
        if (process.env.NEW && await step.patched("card")) await step.run("charge-card", () => (note("charge-card"), sleep(600_000)));
        else await step.run("charge", () => note("charge"));
    });"""

    for start in lambda **variables: shop.node(node, **variables), lambda **variables: shop.start(go, **variables):
        shop.file.write_text("")
        task = shop.order()
        shop.kill_inside(start(NEW="1"))

        old = start()
        shop.says(task, 'did not ask for the version marker "patched:card"')
        old.end(signal.SIGTERM)
        new = shop.python(GUARDED.format("note"))
        shop.ends(task, "done", ["charge-card"] * 2)
        new.end(signal.SIGTERM)


def an_orderly_end_keeps_an_earlier_cut_off(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    task = shop.order()
    shop.kill_inside(shop.python('step.run("charge", lambda: hangs("charge"))'))

    postpones = shop.python('step.version()\nnote("later")\nraise hillock.Retry(3600)')
    shop.has(2)
    shop.reaches(task, "scheduled")
    postpones.end(signal.SIGTERM)
    shop.broker.run("task", "run-now", task)
    shop.python(GUARDED.format("note"))
    shop.ends(task, "done", ["charge", "later", "charge"])


def an_orderly_end_does_not_make_a_run_old(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    shop.python("""
    step.run("check", lambda: note("check"))
    if ctx.attempt == 1:
        raise hillock.Retry(0)""" + GUARDED.format("note"))
    shop.ends(shop.order(), "done", ["check", "charge-card"])


def a_marker_sees_the_cut_off_on_the_last_attempt(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    task = shop.order("--max-attempts", 2)
    shop.kill_inside(shop.python('step.run("charge", lambda: hangs("charge"))'))
    shop.python(GUARDED.format("note"))
    shop.ends(task, "done", ["charge"] * 2)


def a_stopping_worker_keeps_the_cut_off_of_the_last_attempt(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    go = shop.go("""syscall.Kill(os.Getpid(), syscall.SIGTERM)
        time.Sleep(500 * time.Millisecond)
        return 0, effect(ctx, job, "charge", 0)""")
    node = """await client.work("shop.order", async (_, { step }) => {
        process.kill(process.pid, "SIGTERM");
        await sleep(500);
        await step.run("charge", () => note("charge"));
    });"""
    python = 'os.kill(os.getpid(), 15)\ntime.sleep(0.5)\nstep.run("charge", lambda: note("charge"))'

    for start in lambda: shop.python(python), lambda: shop.node(node), lambda: shop.start(go):
        shop.file.write_text("")
        task = shop.order("--max-attempts", 2)
        shop.kill_inside(shop.python('step.run("charge", lambda: hangs("charge"))'))
        stopping = start()
        shop.ends(task, "done", ["charge"] * 2)
        stopping.kill_group()


def a_marker_behind_a_lock_does_not_hand_the_task_back(scratch: pathlib.Path) -> None:
    """The first delivery gives the lock to the branch with the marker, and all later ones to the other. No step precedes the marker."""
    shop = Shop(scratch)
    go = shop.go("""both := func() {
            other := make(chan error)
            go func() { other <- effect(ctx, job, "c", 0) }()
            effect(ctx, job, "d", 0)
            <-other
        }
        if job.Attempt() > 1 {
            both()
            if err := effect(ctx, job, "a", 0); err != nil { return 0, err }
        }
        hillock.Patched(ctx, job, "p")
        effect(ctx, job, "b1", 0)
        if job.Attempt() == 1 { both() }
        effect(ctx, job, "b2", 0)
        return 0, hillock.Sleep(ctx, job, "rest", 1500*time.Millisecond)""")
    node = """await client.work("shop.order", async (_, { step, attempt }) => {
        const run = (...names) => Promise.all(names.map((name) => step.run(name, () => note(name))));
        if (attempt > 1) await run("c", "d").then(() => run("a"));
        await step.patched("p");
        await run("b1");
        if (attempt === 1) await run("c", "d");
        await run("b2");
        await step.sleep("rest", 1500);
    });"""
    python = """
    @app.register
    async def order(ctx: hillock.Context):
        def run(*names):
            return asyncio.gather(*(ctx.step.run(name, lambda name=name: note(name)) for name in names))
        if ctx.attempt > 1:
            await run("c", "d")
            await run("a")
        await ctx.step.patched("p")
        await run("b1")
        if ctx.attempt == 1:
            await run("c", "d")
        await run("b2")
        await ctx.step.sleep("rest", 1.5)"""

    for start in lambda: shop.python_module(python), lambda: shop.node(node), lambda: shop.start(go):
        shop.file.write_text("")
        task, worker = shop.order(), start()
        shop.reaches(task, "done")
        equal(sorted(set(shop.effects()) - {"a"}), ["b1", "b2", "c", "d"], "the effects")  # a slow machine may need no replay
        worker.kill_group()


def a_step_that_ended_while_the_marker_had_the_lock_does_not_hand_the_task_back(scratch: pathlib.Path) -> None:
    """The journal has `download` between the marker and `card`. Its replay takes no time, so `ship` then gets the lock first."""
    shop = Shop(scratch)
    go = shop.go("""marked, downloaded := make(chan int), make(chan int)
        go func() {
            hillock.Step(ctx, job, "download", func(context.Context) (int, error) { return <-marked, nil })
            close(downloaded)
        }()
        effect(ctx, job, "quote", 0)
        if job.Attempt() > 1 {
            <-downloaded
            if err := effect(ctx, job, "ship", 0); err != nil { return 0, err }
        }
        hillock.Patched(ctx, job, "p")
        close(marked)
        <-downloaded
        effect(ctx, job, "card", 0)
        if job.Attempt() == 1 { return 0, fmt.Errorf("interrupted") }
        return 0, nil""")
    node = """await client.work("shop.order", async (_, { step, attempt }) => {
        const run = (name) => step.run(name, () => note(name));
        let mark;
        const marked = new Promise((resolve) => (mark = resolve));
        const download = step.run("download", () => marked);
        await run("quote");
        if (attempt > 1) await download.then(() => run("ship"));
        mark(await step.patched("p"));
        await download.then(() => run("card"));
        if (attempt === 1) throw new Error("interrupted");
    });"""
    python = """
    @app.register
    async def order(ctx: hillock.Context):
        def run(name):
            return ctx.step.run(name, lambda: note(name))
        marked = asyncio.Event()
        download = asyncio.ensure_future(ctx.step.run("download", marked.wait))
        await run("quote")
        if ctx.attempt > 1:
            await download
            await run("ship")
        await ctx.step.patched("p")
        marked.set()
        await download
        await run("card")
        if ctx.attempt == 1:
            raise hillock.Retry(0)"""

    for start in lambda: shop.python_module(python), lambda: shop.node(node), lambda: shop.start(go):
        shop.file.write_text("")
        task, worker = shop.order(), start()
        shop.ends(task, "done", ["quote", "card", "ship"])
        worker.kill_group()


def at_an_older_broker_the_patience_for_a_marker_grows_too(scratch: pathlib.Path) -> None:
    with unittest.mock.patch("broker.HILLOCKD", release("0.6.0") / "sbin/hillockd"):
        shop = Shop(scratch)
    shop.python_module("""
    @app.register
    async def order(ctx: hillock.Context):
        async def guarded(seconds):
            await asyncio.sleep(seconds)
            await ctx.step.patched("p")
            await ctx.step.run("b2", lambda: note("b2"))
        if ctx.attempt < 8:
            await guarded(0)
            raise hillock.Retry(0)
        await asyncio.gather(guarded(9), ctx.step.run("c", lambda: note("c")))""")
    shop.ends(shop.order("--max-attempts", 100), "done", ["b2", "c"])


def runs_that_wait_for_newer_code_leave_the_slot_to_others(scratch: pathlib.Path) -> None:
    """At this broker, the first deliveries count as hand-backs. So each of these runs could keep the slot for 8 s."""
    with unittest.mock.patch("broker.HILLOCKD", release("0.6.0") / "sbin/hillockd"):
        shop = Shop(scratch)
    for _ in range(8):
        shop.order("--max-attempts", 100)
    shop.python("""
    if ctx.attempt < 7:
        step.patched("p")
        step.run("new", lambda: None)
        raise hillock.Retry(0)
    note("waits")
    step.run("old", lambda: note("old"))""", "concurrency=1")
    shop.has(8)
    equal(set(shop.effects()), {"waits"}, "the effects")


def a_marker_takes_one_entry_and_its_step_another(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    go = shop.go("""for n := 0; n < 30; n++ {
            hillock.Patched(ctx, job, fmt.Sprint("p", n))
            effect(ctx, job, fmt.Sprint("item-", n), 0)
        }
        return 0, hillock.Sleep(ctx, job, "rest", time.Hour)""")
    node = """await client.work("shop.order", async (_, { step }) => {
        for (let n = 0; n < 30; n++) await step.patched(`p${n}`).then(() => step.run(`item-${n}`, () => note("item")));
        await step.sleep("rest", 3_600_000);
    });"""
    python = 'for n in range(30):\n    step.patched(f"p{n}")\n    step.run(f"item-{n}", lambda: note("item"))\nstep.sleep("rest", 3600)'

    client = Client(urllib.parse.urlsplit(shop.broker.url).port, features=STEPS4)
    for start in lambda: shop.python(python), lambda: shop.node(node), lambda: shop.start(go):
        task, worker = shop.order(), start()
        shop.reaches(task, "scheduled")
        equal(len(journal(client, task)), 2 * 30 + 1, "the entries")
        worker.kill_group()


# ---- stated versions ----

VERSIONED = """
    name = "charge-card" if step.version() >= 2 else "charge"
    step.run(name, lambda: {}(name))"""


def a_run_that_was_killed_in_its_first_step_keeps_its_version(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    task = shop.order()
    shop.kill_inside(shop.python('step.run("charge", lambda: hangs("charge"))'))
    new = shop.python(VERSIONED.format("note"), "version=2")
    shop.ends(task, "done", ["charge"] * 2)
    new.end(signal.SIGTERM)

    shop.file.write_text("")
    task = shop.order()
    shop.kill_inside(shop.python(VERSIONED.format("hangs"), "version=2"))
    shop.python('step.run("charge", lambda: note("charge"))')
    shop.says(task, "has version 0")
    shop.python(VERSIONED.format("note"), "version=3")
    shop.ends(task, "done", ["charge-card"] * 2)


def typescript_and_go_state_their_versions(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    go = shop.go("""version, err := hillock.RunVersion(job)
        if err != nil { return 0, err }
        return 0, effect(ctx, job, fmt.Sprint("go-", version), 0)""")
    task = shop.order()
    shop.kill_inside(shop.node("""await client.work("shop.order", async (_, { step }) => {
        const version = await hillock.runVersion(step);
        await step.run("charge", () => (note(`node-${version}`), sleep(600_000)));
    }, { version: 2 });"""))

    shop.start(go, VERSION="1")
    shop.says(task, "has version 1")
    shop.start(go, VERSION="3")
    shop.ends(task, "done", ["node-2", "go-2"])


def a_shared_queue_serves_the_functions_of_all_versions(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    go = shop.go('return 0, effect(ctx, job, "charge", 0)')
    node = """await client.work(hillock.defineTask("shop.mail", { queue: "bulk" }), () => undefined);
        await client.work("shop.order", (_, { step }) => step.run("charge", () => note("charge")), { version: 2 });"""
    python = """
    app.register(lambda: None, name="mail", queue="bulk")
    @app.register(version=2)
    def order(ctx: hillock.Context):
        ctx.step.run("charge", lambda: note("charge"))"""

    for start in lambda: shop.python_module(python), lambda: shop.node(node), lambda: shop.start(go, VERSION="2"):
        shop.file.write_text("")
        task, worker = shop.order("--queue", "bulk"), start()
        shop.ends(task, "done", ["charge"])
        worker.kill_group()


def typescript_and_go_refuse_both_facts_at_an_older_broker(scratch: pathlib.Path) -> None:
    with unittest.mock.patch("broker.HILLOCKD", release("0.6.0") / "sbin/hillockd"):
        shop = Shop(scratch)
    go = shop.go('return 0, effect(job.Uncancellable(ctx), job, "unlock", 0)')
    node = """await client.work("shop.order", (_, { step }) => hillock.uncancellable(step).run("unlock", () => note("unlock")),
        { version: Number(process.env.VERSION) });"""

    for start in lambda version: shop.start(go, VERSION=version), lambda version: shop.node(node, VERSION=version):
        start("1").wait_for(r"0\.7\.0")
        task, worker = shop.order(), start("0")
        shop.ends(task, "dead", [])
        contains(shop.broker.run("task", "show", task), "0.7.0")
        worker.kill_group()


# ---- steps that must finish, and steps that a replay reaches late ----

def a_loop_over_a_map_with_uncancellable_steps_survives_a_restart(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    go = shop.go("""accounts := map[int]bool{}
        for n := 0; n < 12; n++ { accounts[n] = true }
        for n := range accounts {
            if err := effect(ctx, job, fmt.Sprint("pay-", n), 150*time.Millisecond); err != nil { return 0, err }
            if err := effect(job.Uncancellable(ctx), job, fmt.Sprint("unlock-", n), 0); err != nil { return 0, err }
        }
        return 0, nil""")
    task = shop.order()
    for count in 3, 9:
        worker = shop.start(go)
        shop.has(count)
        worker.end(signal.SIGTERM)

    shop.start(go)
    equal(shop.reaches(task, "done", "dead")["state"], "done", "the end")
    equal(sorted(shop.effects()), sorted(f"{verb}-{n}" for verb in ("pay", "unlock") for n in range(12)), "the effects")


def a_late_goroutine_of_an_unmarked_function_does_not_pay(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    shop.start(shop.go("""if err := effect(ctx, job, "check", 0); err != nil { return 0, err }
        if job.Attempt() == 1 { return 0, hillock.Sleep(ctx, job, "rest", time.Hour) }

        late := make(chan error)
        time.AfterFunc(100*time.Millisecond, func() { late <- effect(ctx, job, "pay", 0) })
        err := hillock.Sleep(ctx, job, "rest", time.Hour)
        <-late
        return 0, err"""))
    task = shop.order()
    shop.has(1)
    shop.reaches(task, "scheduled")
    shop.broker.run("task", "cancel", task)
    shop.ends(task, "cancelled", ["check"])


def limited_branches_in_strict_mode_finish_with_a_pass(scratch: pathlib.Path) -> None:
    """The downloads end in reverse order, but their replays at once. So the replay gives the only slot to a branch that has not had it."""
    source = """await client.work("shop.order", async (_, ctx) => {
        const step = hillock.strict(ctx.step);
        let slot = Promise.resolve();
        await Promise.all([0, 1, 2, 3].map(async (n) => {
            await step.run(`download-${n}`, () => sleep(300 - n * 100));
            await (slot = slot.then(() => step.run(`upload-${n}`, () => (note(`upload-${n}`), sleep(700)))));
        }));
    });"""
    shop = Shop(scratch)
    task, worker = shop.order(), shop.node(source)
    shop.has(1)
    worker.end(signal.SIGTERM)

    shop.node(source)
    stopped = shop.reaches(task, "done", "dead")
    equal((stopped["state"], stopped["error_reason"]), ("dead", "step_unreached"), "the first end")
    shop.broker.run("task", "retry", task, "--pass", stopped["error_subject"])
    shop.reaches(task, "done")
    equal(sorted(shop.effects()), [f"upload-{n}" for n in range(4)], "the effects")


def a_redrive_sends_the_receipt_of_an_order_that_has_only_unlocked(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    shop.node("""await client.work("shop.mail", () => {
        if (!existsSync(process.env.REPAIRED)) throw new hillock.PermanentError("no mail server");
        note("receipt");
    });
    await client.work("shop.order", async (_, { step }) => {
        await step.submit("receipt", "shop.mail", {});
        await hillock.uncancellable(step).run("unlock", () => note("unlock"));
    });""", REPAIRED=str(scratch / "repaired"))
    shop.ends(shop.order(), "done", ["unlock"])
    wait_until(lambda: shop.broker.ask("dlq", "ls"), "the receipt is a dead letter", pause_s=0.1)

    (scratch / "repaired").touch()
    equal(shop.broker.ask("dlq", "redrive", "shop.mail")["redriven"], 1, "the redrive")
    shop.has(2)


main([old_code_waits_for_a_renamed_step_that_was_cut_off, an_orderly_end_keeps_an_earlier_cut_off, an_orderly_end_does_not_make_a_run_old,
      typescript_and_go_write_and_read_the_start_note, a_marker_of_the_old_code_does_not_hide_the_renamed_step,
      a_marker_sees_the_cut_off_on_the_last_attempt, a_run_that_was_killed_in_its_first_step_keeps_its_version,
      a_stopping_worker_keeps_the_cut_off_of_the_last_attempt, a_marker_behind_a_lock_does_not_hand_the_task_back,
      a_step_that_ended_while_the_marker_had_the_lock_does_not_hand_the_task_back,
      at_an_older_broker_the_patience_for_a_marker_grows_too, runs_that_wait_for_newer_code_leave_the_slot_to_others,
      a_marker_takes_one_entry_and_its_step_another, a_shared_queue_serves_the_functions_of_all_versions,
      typescript_and_go_state_their_versions, typescript_and_go_refuse_both_facts_at_an_older_broker,
      a_loop_over_a_map_with_uncancellable_steps_survives_a_restart,
      a_late_goroutine_of_an_unmarked_function_does_not_pay, limited_branches_in_strict_mode_finish_with_a_pass,
      a_redrive_sends_the_receipt_of_an_order_that_has_only_unlocked])
