"""Owners of subscriptions, bindings, schedules and redrives with real processes, and format 3 beside release 0.2.0.

Usage: run.py long_owners BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh)."""

import json
import pathlib
import re
import signal
import subprocess
from typing import Any

from broker import HILLOCK, HILLOCKD, WAIT_S, equal, keep_store_format, main, wait_until
from cluster import Cluster
from gateway import Gateway
from long_upgrade import Mixed, release
from package import hillock


def store_format(directory: pathlib.Path) -> int:
    return int(re.findall(r"format (\d+)", (directory / "identity").read_text())[0])


class Closed:
    """A cluster with the administrator ops and the principal ann. The nodes in `old` run the release."""

    def __init__(self, scratch: pathlib.Path, names: str, old: str):
        self.cluster = Mixed(scratch, release("0.2.0"))
        self.cluster.names, self.cluster.old = names, set(old)
        self.cluster.start().whole()
        self.tokens = {"ops": self.cluster.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]}
        self.be("ops")
        self.tokens["ann"] = self.cluster.ask("principal", "add", "ann", "--with-token")["secret"]

    def be(self, name: str) -> Cluster:
        (self.cluster.scratch / "token").write_text(self.tokens[name])
        self.cluster.options = ["--token-file", self.cluster.scratch / "token"]
        return self.cluster

    def as_ann(self, *args: object) -> str:
        """Returns what the command wrote to standard error."""
        done = self.be("ann").call(args)
        self.be("ops")
        equal(done.returncode, 0, f"{args}: {done.stderr}")
        return done.stderr

    def lead(self, name: str) -> None:
        wait_until(lambda: self.cluster.whole() == name or not self.cluster.lead(name), f"{name} leads")

    def restart(self, name: str, old: bool, wiped: bool = False) -> None:
        self.cluster.end(name, signal.SIGTERM)
        if wiped:
            self.cluster.run("checkpoint")
            self.cluster.wipe(name)
        (self.cluster.old.add if old else self.cluster.old.discard)(name)
        self.cluster.start(name)

    def formats(self) -> set[int]:
        return {store_format(self.cluster.scratch / name) for name in self.cluster.names}

    def feeds(self, queue: str) -> bool:
        before = self.cluster.ready(queue)
        self.cluster.run("publish", "crm.v1.Note", "-p", "x")
        return self.cluster.ready(queue) > before

    def subscription(self, queue: str) -> tuple[Any, Any]:
        row = self.cluster.ask("subscription", "ls", queue)[0]
        return row["owner"], row["suspended"]

    def is_refused_by_the_release(self, name: str, words: str) -> None:
        equal(self.cluster.nodes.pop(name).end() != 0, True, f"the release ends at {name}")
        equal(words in self.cluster.said(name), True, self.cluster.said(name)[-1000:])


def owners_wait_until_every_member_reads_format_3(scratch: pathlib.Path) -> None:
    x = Closed(scratch, "abc", old="c")
    x.lead("a")
    equal("has no owner" in x.as_ann("subscription", "add", "mine", "crm.*"), True, "the command says so")
    x.cluster.says("a", "stored without an owner")
    x.as_ann("schedule", "add", "tick", "--type", "crm.v1.Tick", "--every", "1h")
    x.cluster.run("principal", "set", "ann", "--disable")
    equal((x.subscription("mine"), x.feeds("mine")), ((None, None), True), "without an owner it keeps running")
    x.cluster.run("checkpoint")
    x.restart("c", old=True, wiped=True)
    x.lead("c")
    equal(x.cluster.ask("schedule", "show", "tick")["owner"], "ann", "the release reads the schedule")
    x.cluster.run("principal", "set", "ann", "--enable")
    equal(x.formats(), {2}, "formats beside the release")

    x.lead("a")
    x.cluster.end("c")
    equal("has no owner" in x.as_ann("subscription", "add", "mine", "crm.*"), True, "a member that is down still counts")
    x.cluster.old.clear()
    x.cluster.start("c").whole()
    equal(x.formats(), {2}, "an upgrade alone changes no format")
    equal(x.as_ann("subscription", "add", "mine", "crm.*"), "", "no warning")
    wait_until(lambda: x.formats() == {3}, "every member has format 3")
    x.cluster.run("acl", "add", "deny", "ann", "subscribe", "crm.*")
    for name in "bc":
        x.lead(name)
        equal((x.subscription("mine"), x.feeds("mine")), (("ann", "principal ann may not subscribe crm.*"), False), f"while {name} leads")
    x.cluster.end("abc", signal.SIGTERM)


def a_snapshot_brings_the_format_and_the_release_cannot_join(scratch: pathlib.Path) -> None:
    x = Closed(scratch, "abc", old="")
    x.lead("a")
    x.cluster.end("c")
    x.as_ann("subscription", "add", "mine", "crm.*")
    equal(x.subscription("mine"), ("ann", None), "a member that is down counts with what it announced")
    x.cluster.start("c").whole()
    x.cluster.run("principal", "set", "ann", "--disable")
    x.restart("c", old=False, wiped=True)
    x.lead("c")
    equal((x.formats(), x.feeds("mine")), ({3}, False), "after a snapshot")

    x.lead("a")
    x.restart("b", old=True)
    x.is_refused_by_the_release("b", "the store has format 3")
    x.cluster.run("subscription", "rm", "mine")  # the cluster keeps the format when the last owner is gone
    x.cluster.run("checkpoint")
    x.cluster.wipe("b")
    x.cluster.start("b")
    x.is_refused_by_the_release("b", "a later version")
    wait_until(lambda: "upgrade that node" in x.cluster.said("a") + x.cluster.said("c"), "the others name the cause")
    x.cluster.old.clear()
    x.cluster.start("b").whole()
    equal(x.formats(), {3}, "after the upgrade of that node")
    x.cluster.end("abc", signal.SIGTERM)


def a_backup_keeps_the_owners(scratch: pathlib.Path) -> None:
    x = Closed(scratch, "a", old="")
    x.as_ann("subscription", "add", "mine", "crm.*")
    x.cluster.run("principal", "set", "ann", "--disable")
    subprocess.run([HILLOCK, "backup", scratch / "a", scratch / "copy"], check=True, capture_output=True, timeout=WAIT_S)
    x.cluster.end("a", signal.SIGTERM)
    x.cluster.wipe("a")
    for args in ([HILLOCK, "restore", scratch / "copy", scratch / "a"], [HILLOCKD, "recover", scratch / "a"],
                 [HILLOCKD, "fsck", scratch / "a"]):
        subprocess.run(args, check=True, capture_output=True, timeout=WAIT_S)
    x.cluster.start().whole()
    equal((x.formats(), x.subscription("mine"), x.feeds("mine")), ({3}, ("ann", "principal ann is disabled"), False), "after a recovery")
    x.cluster.end("a", signal.SIGTERM)


def every_client_shows_the_owner_and_the_reason(scratch: pathlib.Path) -> None:
    x = Closed(scratch, "a", old="")
    ops, why = x.cluster, "principal ann is disabled"
    ops.run("queue", "create", "mine", "--max-attempts", 1)
    x.as_ann("queue", "bind", "mine", "job.*")
    x.as_ann("subscription", "add", "mine", "crm.*")
    x.as_ann("schedule", "add", "tick", "--type", "crm.v1.Tick", "--every", "1h")
    ops.fill("job.v1.Run", 100)
    ops.call(["work", "--queue", "mine", "--count", 100, "-c", 8, "--exec", "false"])
    x.as_ann("dlq", "redrive", "mine", "--rate", 1, "--detach")
    exported = ops.run("export")
    ops.run("principal", "set", "ann", "--disable")

    of_queue = ops.ask("queue", "show", "mine")["owners"]
    for rows in (ops.ask("subscription", "ls"), ops.ask("schedule", "ls"), ops.ask("dlq", "jobs"), of_queue):
        equal({(row["owner"], row["suspended"]) for row in rows}, {("ann", why)}, "JSON")
    for args in (["subscription", "ls"], ["schedule", "ls"], ["schedule", "show", "tick"], ["dlq", "jobs"], ["queue", "show", "mine"]):
        equal(why in ops.run(*args), True, f"the table of {args}")
    x.tokens["bob"] = ops.ask("principal", "add", "bob", "--with-token")["secret"]
    names = ("binding mine job.*", "subscription mine crm.*", "schedule tick", "redrive 1 of queue mine")
    for caller, where in ("bob", ""), ("ops", " (namespace default)"):
        checks = json.loads(x.be(caller).call(["doctor", "-o", "json"]).stdout)
        equal([row["detail"] for row in checks if row["check"] == "suspended"], [f"{name}: {why}{where}" for name in names], caller)
    ops.run("principal", "rm", "bob", "--yes")
    gateway = Gateway(ops.url("a"))
    for path in "topics", "schedules", "redrives", "queues/mine":
        body = gateway.ask("GET", f"/v1/{path}", token=x.tokens["ops"]).body.decode()
        equal(bool(re.search(f'"owner": ?"ann", ?"suspended": ?"{why}"', body)), True, f"GET {path}: {body}")
    gateway.stop()
    with hillock.blocking.Client(ops.url("a"), token=x.tokens["ops"]) as client:
        rows = client.request("topic list")["topics"] + client.request("schedule list")["specs"] + client.request("redrive list")["specs"]
    equal([row["suspended"] for row in rows], [why] * 4, "Python")

    ops.run("principal", "set", "ann", "--enable")
    equal(ops.run("export"), exported, "an export has neither owners nor reasons")
    (scratch / "definitions").write_text(exported)
    ops.run("apply", "-f", scratch / "definitions")
    equal(x.subscription("mine"), ("ann", None), "apply leaves the owner")
    ops.end("a", signal.SIGTERM)


if __name__ == "__main__":
    keep_store_format()
    main([owners_wait_until_every_member_reads_format_3, a_snapshot_brings_the_format_and_the_release_cannot_join,
          a_backup_keeps_the_owners, every_client_shows_the_owner_and_the_reason])
