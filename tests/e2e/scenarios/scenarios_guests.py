"""Whose a task is, and guests, as users meet them: by the command and by Python. rules_principal.py has the frames.

Usage: run.py scenarios_guests BUILD_DIR [TEST...]"""

import json
import pathlib
import signal
from collections.abc import Iterator
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from package import hillock, raises


class Lab:
    """ann is of the vnet lab, and bob is its guest for img.f."""

    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch, self.broker = scratch, Broker(scratch / "data")
        (scratch / "ops").write_text(self.broker.ask("principal", "add", "ops", "--admin", "--vnets", "*", "--with-token")["secret"])
        for name, vnet in ("ann", "lab"), ("bob", "far"):
            (scratch / name).write_text(self.run("ops", "principal", "add", name, "--vnets", vnet, "--with-token", "-o", "json")["secret"])
        self.run("ops", "acl", "add", "allow", "bob", "use", "img.f")

    def run(self, who: str, *args: object, status: int = 0) -> Any:
        return self.broker.run(*args, "--token-file", self.scratch / who, "--vnet", "lab", status=status)

    def beside(self, *args: object) -> Process:
        return Process([HILLOCK, "--server", self.broker.url, "--token-file", self.scratch / "ann", *args])

    def of(self, who: str) -> dict[str, str]:
        return {"url": self.broker.url, "token": (self.scratch / who).read_text(), "vnet": "lab"}


def a_task_that_is_not_allowed_makes_no_queue(scratch: pathlib.Path) -> None:
    lab = Lab(scratch)
    lab.run("ops", "acl", "add", "deny", "ann", "submit", "secret.*")
    for who in "ann", "bob":
        contains(lab.run(who, "submit", "secret.f", "--payload", "x", status=5).stderr, "PERMISSION")
    lab.run("ann", "submit", "open.f", "--payload", "x")
    equal([queue["name"] for queue in lab.run("ops", "queue", "ls", "-o", "json")], ["open.f"], "queues")


def programs_are_told_who_asks(scratch: pathlib.Path) -> None:
    lab = Lab(scratch)
    lab.beside("serve", "img.f", "--exec", 'printf "$HILLOCK_CALL_PRINCIPAL"')
    wait_until(lambda: lab.run("ann", "worker", "ls", "-o", "json"), "a holder")
    equal(lab.run("bob", "call", "img.f", "--payload", "x").strip(), "bob", "of a call")
    lab.beside("work", "img.f", "--exec", 'printf "$HILLOCK_TASK_PRINCIPAL"')
    equal(lab.run("bob", "submit", "img.f", "--payload", "x", "--wait", "-o", "json")["result"], "bob", "of a task")
    equal(lab.run("bob", "task", "show", 1, "-o", "json")["principal"], "bob", "shown")
    lab.beside("work", "kept", "--keep", "--exec", 'while read -r _ about; do printf "0 ${#about}\\n%s" "$about"; done')
    equal(json.loads(lab.run("ann", "submit", "kept", "--payload", "", "--wait", "-o", "json")["result"])["principal"], "ann", "kept")
    equal(lab.run("ops", "acl", "ls", "-o", "json")[-1]["verbs"], "use", "the rule")
    contains(lab.run("ops", "acl", "test", "bob", "call", "img.f"), "guest")
    for verb, target in ("use", "img.g"), ("serve", "img.f"):
        lab.run("ops", "acl", "test", "bob", verb, target, status=5)


def a_guest_finds_one_function(scratch: pathlib.Path) -> None:
    lab, large = Lab(scratch), "x" * (2 << 20)
    app = hillock.App("img", **lab.of("ann"))

    def f(text: str, context: hillock.Context) -> str:
        return str(context.principal) + text

    def items(count: int) -> Iterator[str]:
        yield from (large + str(n) for n in range(count))
    for name, function in ("a", f), ("f", f), ("items", items):
        app.register(function, name=name)
    with app:
        found = hillock.find(signature="(str) -> str", **lab.of("bob"))
        equal(found.service, "img.f", "what it sees")
        assert found.call(large) == "bob" + large
        assert found.submit(large + "y").result(WAIT_S) == "bob" + large + "y"
        with raises("PERMISSION", "img.a"):
            hillock.find("img", "a", **lab.of("bob")).call("")
        lab.run("ops", "acl", "add", "allow", "bob", "use", "img.items")
        assert list(hillock.find("img", "items", **lab.of("bob")).submit(2).yields(WAIT_S)) == list(items(2))
        lab.run("ops", "acl", "rm", "bob", "use", "img.f")
        with raises("PERMISSION", "img.f"):
            found.submit("")


def a_guest_has_its_own_blobs_only(scratch: pathlib.Path) -> None:
    lab, sink = Lab(scratch), scratch / "got"
    with hillock.blocking.Client(**lab.of("ann")) as ann, hillock.blocking.Client(**lab.of("bob")) as bob:
        secret, common, result = (ann.put_blob(data) for data in (b"secret", b"common", b"result"))
        ann.submit("img.f", secret, delay=3600)
        ann.serve("img.f", lambda _: result)
        for deed, args in (bob.get_blob, (secret, sink)), (bob.submit, ("img.f", secret)), (bob.call, ("img.f", secret)):
            with raises("NOT_FOUND", f"blob sha256:{secret.digest} not found"):
                deed(*args)
        equal(ann.result(bob.submit("img.f", bob.put_blob(b"common")), WAIT_S), b"result", "with what a member has, too")
        bob.get_blob(common, sink)
    lab.broker.end(signal.SIGKILL)
    lab.broker = Broker(scratch / "data")
    with hillock.blocking.Client(**lab.of("bob")) as bob:
        bob.get_blob(result, sink)
        equal(sink.read_bytes(), b"result", "what its task holds")
        with raises("NOT_FOUND", f"blob sha256:{secret.digest} not found"):
            bob.get_blob(secret, sink)


def the_next_leader_knows_whose_a_task_is(scratch: pathlib.Path) -> None:
    cluster, token = Cluster(scratch).start(), scratch / "token"
    leader = cluster.whole()
    token.write_text(cluster.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    cluster.options = ["--token-file", str(token)]
    cluster.run("acl", "add", "allow", "bob", "use", "t", "--vnet", "lab")
    token.write_text(cluster.ask("principal", "add", "bob", "--with-token")["secret"])
    task = cluster.ask("submit", "t", "--payload", "x", "--vnet", "lab")["id"]
    cluster.end(leader)
    shown = wait_until(lambda: cluster.call(["task", "show", task, "--vnet", "lab", "-o", "json"]).stdout, "a leader")
    equal(json.loads(shown)["principal"], "bob", "shown to the guest")


main([programs_are_told_who_asks, a_guest_finds_one_function, a_guest_has_its_own_blobs_only, the_next_leader_knows_whose_a_task_is,
      a_task_that_is_not_allowed_makes_no_queue])
