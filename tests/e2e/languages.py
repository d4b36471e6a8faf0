#!/usr/bin/env python3
"""Python, TypeScript, Go and the hillock command each use the functions of the three libraries, as tasks and as calls.

Usage: languages.py BUILD_DIR

languages_peer.{py,ts,go} are the same program. Without arguments it serves four functions, in an app that is named after its language.
With the names of apps, it uses their functions and prints what it got, as one line of JSON for each app and mode."""

import base64
import json
import os
import pathlib
import shutil
import socket
import sys

import toolchains
from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until

HERE = pathlib.Path(__file__).resolve().parent
WAIT_S = 120
LANGUAGES, MODES = ("python", "typescript", "go"), ("task", "call")
LARGE = "0123456789" * 120_000  # over the limit of an inline payload, so it and its result must travel as blobs
# A double cannot hold `next`. The callers print it as text, and `reversed` as hexadecimal.
EXPECTED = {"upper": 'H\u00c9 "\U0001f600"', "sum": -1.25, "reversed": "ff0100", "next": "9223372036854775807", "opposite": False,
            "nothing": None, "items": [{"number": 0}, {"number": 1}, {"number": 2}], "doubled": True, "code": "PERMANENT"}


def build_peers(scratch: pathlib.Path) -> dict[str, list[object]]:
    for suffix in ".ts", ".go":
        shutil.copy(HERE / f"languages_peer{suffix}", scratch)
    toolchains.make_node_project(scratch)
    toolchains.run([*toolchains.TSC, "languages_peer.ts"], scratch)
    toolchains.make_go_project(scratch)
    toolchains.go("build", "-o", "peer", "languages_peer.go", folder=scratch)
    return {"python": [sys.executable, HERE / "languages_peer.py"], "typescript": ["node", scratch / "languages_peer.js"],
            "go": [scratch / "peer"]}


def use_from_the_command(broker: Broker, scratch: pathlib.Path, app: str, mode: str) -> dict[str, object]:
    def run(function: str, arguments: dict[str, object], *options: str) -> Process:
        (scratch / "payload").write_text(json.dumps(arguments))
        verb = ["submit", "--wait"] if mode == "task" else ["call", "--deadline", f"{WAIT_S}s"]
        process = Process([HILLOCK, "--server", broker.url, "--timeout", f"{WAIT_S}s", *verb, f"{app}.{function}",
                           "--file", scratch / "payload", *options])
        equal(process.end() != 0, function == "fail", f"whether {function} failed: {process.text}")
        return process

    arguments = {"text": 'h\u00e9 "\U0001f600"', "numbers": [1.5, -2.75], "data": {"$bytes": "AAH/"}, "big": 2 ** 63 - 2, "flag": True}
    got = json.loads(run("transform", arguments, "-o", "raw").output())
    got |= {"next": str(got["next"]), "reversed": base64.b64decode(got["reversed"]["$bytes"]).hex()}
    got["doubled"] = json.loads(run("double", {"text": LARGE}, "-o", "raw").output()) == 2 * LARGE
    lines = map(json.loads, run("count", {"limit": 3}, "--updates" if mode == "task" else "--stream", "-o", "jsonl").output().splitlines())
    key = "item" if mode == "task" else "answer"
    got["items"] = [json.loads(line[key]) for line in lines if line.get(key)]
    failure = json.loads(run("fail", {"reason": "out of paper"}, "-o", "jsonl").output())
    return got | {"app": app, "mode": mode, "code": failure["code"], "message": failure["error"]}


def every_language_uses_the_functions_of_every_language(scratch: pathlib.Path) -> None:
    peers = build_peers(scratch)
    broker = Broker(scratch / "data", heartbeat="30s", session_grace="60s")
    env = os.environ | {"HILLOCK_URL": broker.url, "PYTHONPATH": str(toolchains.ROOT / "clientlib/python")}
    workers = [Process(peer, env=env) for peer in peers.values()]
    for worker in workers:
        worker.wait_for("serving\n", WAIT_S)
    processes = {(socket.gethostname(), worker.process.pid) for worker in workers}
    wait_until(lambda: {(row["host"], row.get("pid")) for row in broker.ask("worker", "ls")} == processes, "the workers' hosts and pids")
    reports = {"command": [use_from_the_command(broker, scratch, app, mode) for app in LANGUAGES for mode in MODES]}
    for language, peer in peers.items():
        caller = Process([*peer, *LANGUAGES], env=env)
        equal(caller.end(), 0, f"the exit status of {language}: {caller.text}")
        reports[language] = list(map(json.loads, caller.output().splitlines()))
    for language, lines in reports.items():
        equal([(line["app"], line["mode"]) for line in lines], [(app, mode) for app in LANGUAGES for mode in MODES], language)
        for line in lines:
            what = f"a {line.pop('mode')} from {language} to {line.pop('app')}"
            contains(f"{what}: {line.pop('message')}", "out of paper")
            equal(line, EXPECTED, what)


if __name__ == "__main__":
    main([every_language_uses_the_functions_of_every_language])
