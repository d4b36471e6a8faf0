"""What scenarios_plain_programs.py and test_client_live_plain.c ask of a plain C worker, for Python, TypeScript and Go.

Each program serves three types with default options. `parent` submits `double` to its own worker and waits for it. `slow` takes 0.3 s,
and prints whether the signal to stop had come before it began."""

import json
import os
import pathlib
import signal
import sys

import toolchains
from broker import Broker, Process, equal, main, wait_until

PYTHON = """
import os
import time
import hillock

app = hillock.App("plain")

@app.register
def double(text: str) -> str:
    return text + text

@app.register
def parent(text: str) -> int:
    return len(double.submit(text).result())

@app.register
def slow() -> None:
    print("late" if os.path.exists("stopped") else "begun", flush=True)
    time.sleep(0.3)

app.run()
"""
NODE = """
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, defineTask } from "hillock";

const client = await Client.connect();
const double = defineTask("plain.double");
process.once("SIGTERM", () => client.close());
await client.work(double, ({ text }) => text + text);
await client.work(defineTask("plain.parent"), async (input) => (await (await client.submit(double, input)).result()).length);
await client.work(defineTask("plain.slow"), async () => {
  console.log(existsSync("stopped") ? "late" : "begun");
  await sleep(300);
});
"""
GO = """
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"hillock.invalid/hillock"
)

type texts = map[string]string

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, err := hillock.Connect(ctx, hillock.Config{})
	if err != nil {
		panic(err)
	}
	defer c.Close()

	w, options := hillock.NewWorker(c, hillock.WorkerOptions{}), hillock.HandlerOptions{}
	double := hillock.Define[texts, string]("plain.double")
	double.Handle(w, func(_ context.Context, _ *hillock.Job, in texts) (string, error) { return in["text"] + in["text"], nil }, options)
	hillock.Define[texts, int]("plain.parent").Handle(w, func(ctx context.Context, _ *hillock.Job, in texts) (int, error) {
		child, err := double.Submit(ctx, c, in)
		if err != nil {
			return 0, err
		}
		text, err := child.Result(ctx)
		return len(text), err
	}, options)
	hillock.Define[texts, int]("plain.slow").Handle(w, func(context.Context, *hillock.Job, texts) (int, error) {
		_, missing := os.Stat("stopped")
		fmt.Println(map[bool]string{true: "late", false: "begun"}[missing == nil])
		time.Sleep(300 * time.Millisecond)
		return 0, nil
	}, options)
	if err := w.Run(ctx); err != nil {
		panic(err)
	}
}
"""


def check_worker(scratch: pathlib.Path, command: list[object]) -> None:
    broker = Broker(scratch / "data", heartbeat="30s")
    env = os.environ | {"HILLOCK_URL": broker.url, "PYTHONPATH": str(toolchains.ROOT / "clientlib/python")}
    worker = Process(command, cwd=scratch, env=env)
    for size in 0, 300 << 10, 1100 << 10:
        (scratch / "payload").write_text(json.dumps({"text": "x" * size}))
        task = broker.ask("--timeout", "25s", "submit", "plain.parent", "--file", scratch / "payload", "--wait")
        equal(task["result"], str(2 * size), f"the result for {size} bytes")

    (scratch / "backlog").write_text("{}\n" * 100)
    broker.run("submit", "plain.slow", "--file", scratch / "backlog", "--lines")
    wait_until(lambda: worker.output().count("begun") >= 3, "the first tasks")
    worker.process.send_signal(signal.SIGTERM)

    # Until the worker has handled the signal, each of its slots may still start a task.
    wait_until(lambda: broker.ask("queue", "show", "plain.slow")["workers"] == 0, "the end of its registration")
    (scratch / "stopped").touch()
    equal(worker.end(), 0, f"the exit status: {worker.text}")
    assert broker.ask("queue", "show", "plain.slow")["ready"] > 50, "the worker has gone on with the backlog"
    assert worker.output().count("late") == 0, f"tasks have started after the signal:\n{worker.output()}"


def a_python_worker_waits_for_its_own_type_and_stops_all_types(scratch: pathlib.Path) -> None:
    (scratch / "worker.py").write_text(PYTHON)
    check_worker(scratch, [sys.executable, "worker.py"])


def a_typescript_worker_waits_for_its_own_type_and_stops_all_types(scratch: pathlib.Path) -> None:
    toolchains.make_node_project(scratch)
    (scratch / "worker.js").write_text(NODE)
    check_worker(scratch, ["node", "worker.js"])


def a_go_worker_waits_for_its_own_type_and_stops_all_types(scratch: pathlib.Path) -> None:
    toolchains.make_go_project(scratch)
    (scratch / "worker.go").write_text(GO)
    toolchains.go("build", "-o", "worker", "worker.go", folder=scratch)
    check_worker(scratch, [scratch / "worker"])


if __name__ == "__main__":
    main([a_python_worker_waits_for_its_own_type_and_stops_all_types, a_typescript_worker_waits_for_its_own_type_and_stops_all_types,
          a_go_worker_waits_for_its_own_type_and_stops_all_types])
