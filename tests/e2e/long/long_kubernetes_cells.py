"""Cells on a real Kubernetes cluster: a namespace moves under load, and a move is killed at each step.

It needs what long_kubernetes.py needs; see docs/testing.md. Usage: run.py long_kubernetes_cells BUILD_DIR [TEST...]"""

import contextlib
import json
import os
import pathlib
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import s3_server
from broker import contains, equal, main
from kube import CHART, PREFIX, WAIT_S, Client, Release, bucket, eventually, release, run

BACKLOG = 105_000  # the worker takes 8 a second until the end, so over 100,000 are moved
# A failover may repeat running tasks, so a busy machine must not cause one.
SMALL = {"minReadySeconds": 0, "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}}, "settings": {"cluster_election": "5s"}}
BEFORE = {"main": {"namespaces": ["mail", "shop", "*"]}}
AFTER = {"main": {"namespaces": ["mail", "*"]}, "b": {"namespaces": ["shop"]}}


class Load:
    """move_load.py, on this machine. It knows only the address and the name of its namespace's Service."""

    def __init__(self, x: Release, namespace: str, backlog: int) -> None:
        service = f"hillock-ns-{namespace}"
        (x.scratch / "ca.crt").write_text(x.secret("hillock-tls", "ca.crt"))
        env = {"HILLOCK_URL": f"tls://{x.get('service', service)['spec']['clusterIP']}:4334", "HILLOCK_TLS_CA": str(x.scratch / "ca.crt"),
               "HILLOCK_TLS_SERVER_NAME": service + x.zone, "HILLOCK_TOKEN": x.secret("hillock-admin", "token"),
               "PYTHONPATH": str(CHART.parents[2] / "clientlib/python")}
        command = [*PREFIX, sys.executable, str(CHART.parents[2] / "tests/e2e/move_load.py"), namespace, str(backlog)]
        self.process = subprocess.Popen(command, env=os.environ | env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
                                        start_new_session=True)

    def ask(self, line: str) -> Any:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(f"{line}\n".encode())
        equal(bool(select.select([self.process.stdout], [], [], WAIT_S)[0]), True, f"an answer to {line}")
        return json.loads(self.process.stdout.readline())

    def end(self, beats: int) -> None:
        counts, none = self.ask(f"end {beats}"), {"t.Backlog": 0, "t.Live": 0, "t.Beat": 0}
        print(f"        {counts}, and {beats} times of the schedule", flush=True)
        equal((counts["missing"], counts["repeated"], counts["key_is_known"]), (none, none, True), "missing and repeated tasks, and a key")


@contextlib.contextmanager
def loaded(x: Release, client: Client, namespace: str, backlog: int) -> Iterator[Load]:
    """A backlog, a schedule and running clients. Afterwards each task and each time of the schedule must have run exactly once."""
    server = ("--server", f"tls://hillock-ns-{namespace}{x.zone}:4334", "--namespace", namespace)
    client.run("sh", "-c", f'seq 0 {backlog - 1} | hillock submit t.Backlog --lines - --timeout 60s "$@" >/dev/null', "sh", *server)
    client.hillock("schedule", "add", "beat", "--every", "1s", "--type", "t.Beat", "--misfire", "run-all", *server)
    first, load = client.hillock("schedule", "show", "beat", *server), Load(x, namespace, backlog)
    try:
        load.ask("pauses")
        yield load
        eventually(lambda: client.hillock("schedule", "show", "beat", *server)["next_ms"] > time.time() * 1000 - 2000, "it has caught up")
        client.hillock("schedule", "pause", "beat", *server)
        last = client.hillock("schedule", "show", "beat", *server)
        load.end(first["fired_total"] + round((last["last_ms"] - first["next_ms"]) / 1000) + 1)
        equal([client.hillock("queue", "show", name, *server)["ready"] for name in ("t.Backlog", "t.Live", "t.Beat")], [0] * 3, "left over")
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(load.process.pid, signal.SIGKILL)


def move_command(x: Release, cells: Any, *flags: str) -> list[str]:
    (x.scratch / "values.json").write_text(json.dumps(x.values | {"cells": cells}))
    return [str(CHART / "move_namespace.sh"), *flags, "shop", x.release, str(CHART), "-n", x.namespace, "-f",
            str(x.scratch / "values.json")]


def move(x: Release, cells: Any, kill_at: str = "", delay_s: float = 0) -> None:
    """Runs the script, and prints when each step began. With `kill_at`, the script and its commands are killed in that step."""
    start = time.monotonic()
    with subprocess.Popen([*PREFIX, *move_command(x, cells)], stdout=subprocess.PIPE, text=True, start_new_session=True) as script:
        assert script.stdout
        for line in script.stdout:
            print(f"        {time.monotonic() - start:5.1f} s  {line}", end="", flush=True)
            if kill_at and line.startswith(f"move: {kill_at}"):
                time.sleep(delay_s)  # only varies the point of the crash
                os.killpg(script.pid, signal.SIGKILL)
    equal(script.returncode, -signal.SIGKILL if kill_at else 0, "the exit code of the script")


def rolled_out(x: Release, *names: str) -> set[str]:
    """Waits for these cells, and returns the uids of all brokers' pods."""
    for name in names:
        x.kubectl("rollout", "status", f"statefulset/{name}", f"--timeout={WAIT_S}s")
    return {pod["metadata"]["uid"] for pod in x.pods().values()}


def refusal(client: Client, cell: str, namespace: str) -> str:
    url = f"tls://{cell}{client.x.zone}:4334"
    return client.run("hillock", "queue", "ls", "--server", url, "--namespace", namespace, "--timeout", "3s", status=4)


def a_namespace_moves_under_load_while_another_goes_on(scratch: pathlib.Path) -> None:
    with release(scratch) as x:
        queues = [{"name": name, "vnet": vnet} for name in ("t.Backlog", "t.Live", "t.Beat") for vnet in ("mail", "shop")]
        definitions = {"queues": queues, "principals": [{"name": "web", "vnets": ["mail", "shop"]}]}
        x.helm("install", "--wait", **SMALL, cells=BEFORE, definitions=definitions, apply={"prune": True})
        pods, client = rolled_out(x, "hillock"), Client(x)
        with loaded(x, client, "mail", 10) as mail, loaded(x, client, "shop", BACKLOG) as shop:
            mail.ask("pauses")
            move(x, AFTER)
            x.values["cells"] = AFTER
            print(f"        longest gaps between confirms and between tasks, in s: shop {shop.ask('pauses')}, mail {mail.ask('pauses')}")
            waiting = x.hillock("hillock-b-0", "queue", "show", "t.Backlog", "--namespace", "shop")["ready"]
            equal(waiting >= 100_000, True, f"{waiting} tasks wait in the new cell")
            both = rolled_out(x, "hillock", "hillock-b")
            equal(pods < both, True, "the old cell has kept its pods")
            x.helm("upgrade", "--wait")
            equal(rolled_out(x, "hillock", "hillock-b"), both, "pods after the next upgrade")
        client = Client(x)
        contains(refusal(client, "hillock", "shop"), 'cell "b"')
        contains(refusal(client, "hillock-b", "mail"), 'cell "main"')
        for namespace in "mail", "shop":
            client.run("curl", "-sSf", "-H", f"Authorization: Bearer {x.secret('hillock-admin', 'token')}", "-d", "x",
                       f"http://hillock-ns-{namespace}:4336/v1/submit/t.Web?vnet={namespace}")


def a_killed_move_is_cancelled_or_finished(scratch: pathlib.Path) -> None:
    with release(scratch) as x, bucket(x) as endpoint:
        x.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3"},
                  "stringData": {"AWS_ACCESS_KEY_ID": "AKTEST", "AWS_SECRET_ACCESS_KEY": "secret+/of_the_test"}})
        s3 = {"blob_backend": "s3", "blob_s3_endpoint": endpoint, "blob_s3_bucket": s3_server.BUCKET, "blob_s3_region": s3_server.REGION}
        x.helm("install", "--wait", **SMALL | {"settings": s3}, replicas=1, gateway={"enabled": False},
               extraEnvFrom=[{"secretRef": {"name": "s3"}}])
        contains(x.helm("upgrade", cells={"a": BEFORE["main"]}, status=1), "in the cell main")
        contains(x.helm("upgrade", cells=AFTER, status=1), "move_namespace.sh")
        contains(run(*move_command(x, AFTER), status=1), "has no Service yet")
        x.helm("upgrade", "--wait", cells=BEFORE)
        rolled_out(x, "hillock")
        client = Client(x)
        contains(x.helm("upgrade", cells={}, status=1), "no cell would serve it")
        contains(x.helm("upgrade", cells={"main": {"namespaces": ["mail", "shop"]}}, status=1), "not listed")
        contains(run(*move_command(x, AFTER | {"b": AFTER["b"] | {"settings": {"blob_s3_prefix": "b/"}}}), status=1), "bucket and prefix")
        server = ("--server", f"tls://hillock-ns-shop{x.zone}:4334", "--namespace", "shop")
        client.run("hillock", "submit", "t.Blob", "-", *server, given=b"x" * 1_000_000)
        with loaded(x, client, "shop", 1000) as shop:
            move(x, AFTER, "pausing")
            x.helm("upgrade", "--set", "move.namespace=shop,move.step=switch", "--no-hooks", cells=AFTER)
            x.hillock("hillock-0", "namespace", "pause", "shop", "--to", "b")
            contains(x.helm("upgrade", status=1), "is not finished")
            run(*move_command(x, BEFORE, "--cancel"))
            shop.ask("pauses")
            eventually(lambda: len(x.get("pvc")["items"]) == 1, "the copy is deleted")

            for step, delay_s in (("creating", 1), ("pausing", 0.5), ("pointing", 0), ("copying", 1), ("starting", 0), ("handing", 0.5)):
                move(x, AFTER, step, delay_s)
                if step == "copying":
                    x.kubectl("delete", "pod", "hillock-0")
            x.kubectl("wait", "pod/hillock-b-0", "--for=condition=Ready", f"--timeout={WAIT_S}s")
            Client(x).hillock("namespace", "move", "shop", "--to", "b", "--to-url", f"tls://hillock-b{x.zone}:4334")
            contains(run(*move_command(x, BEFORE, "--cancel"), status=1), "cannot be undone")
            move(x, AFTER, "recording", 0.5)
            for _ in range(2):
                move(x, AFTER)
            shop.ask("pauses")
        x.kubectl("delete", "pod", "hillock-0", "hillock-b-0")
        rolled_out(x, "hillock", "hillock-b")
        contains(refusal(client, "hillock", "shop"), 'cell "b"')
        client.run("hillock", "work", "t.Blob", "--exec", "wc -c >/tmp/size", "--count", 1, *server)
        equal(client.run("cat", "/tmp/size"), "1000000\n", "the size of the blob")
        contains(run(*move_command(x, BEFORE | {"b": {"namespaces": []}}), status=1), "only to a new cell")

        more = AFTER | {"b": {"namespaces": ["shop", "new"]}}
        contains(x.helm("upgrade", cells=more, status=1), "abandonNamespaces")
        x.helm("upgrade", cells=more, abandonNamespaces=["new"])
        rolled_out(x, "hillock", "hillock-b")
        Client(x).run("hillock", "submit", "t.New", "-p", "x", "--server", f"tls://hillock-ns-new{x.zone}:4334", "--namespace", "new")
        contains(refusal(client, "hillock", "new"), 'cell "b"')


main([a_namespace_moves_under_load_while_another_goes_on, a_killed_move_is_cancelled_or_finished])
