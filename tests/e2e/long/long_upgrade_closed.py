"""Upgrading a closed installation from release 0.2.0: rules on types, mixed queues, redrives, kept results, and going back.

Usage: run.py long_upgrade_closed BUILD_DIR [TEST...]. The first run builds the release (tests/compat/release.sh)."""

import json
import pathlib
import signal
import subprocess

from broker import WAIT_S, equal, keep_store_format, main, wait_until
from long_upgrade import Mixed, release

NOT_FOUND, REFUSED = 2, 5


class Closed:
    """Three nodes of the release, with an administrator and the principal ann, who uses the command of the release."""

    def __init__(self, scratch: pathlib.Path):
        self.cluster = Mixed(scratch, release("0.2.0"))
        self.cluster.settings.update(queue_retention="1h", queue_max_attempts="1")
        self.cluster.start().whole()
        self.cluster.options = ["--token-file", self.principal("root", "--admin")]
        self.token = self.principal("ann")
        self.deny = ("deny", "ann", "see,serve,control", "hr.*")
        self.cluster.run("acl", "add", *self.deny)

    def principal(self, name: str, *options: str) -> pathlib.Path:
        path = self.cluster.scratch / f"{name}.token"
        path.write_text(self.cluster.ask("principal", "add", name, "--with-token", *options)["secret"])
        return path

    def ann(self, *args: object, status: int = 0) -> str:
        command = (self.cluster.prefix / "bin/hillock", "--server", self.cluster.urls(), "--token-file", self.token, *args)
        done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=2 * WAIT_S, check=False)
        equal(done.returncode, status, f"ann runs {args}: {done.stderr}")
        return done.stdout + (done.stderr if status else "")

    def submit(self, kind: str, queue: str, exit_status: int | None = None) -> int:
        """The payload is the type. With `exit_status`, a worker takes the task and ends it that way."""
        task = json.loads(self.cluster.run("submit", kind, "--queue", queue, "--payload", kind, "-o", "jsonl"))["id"]
        if exit_status is not None:
            self.cluster.call(["work", "--queue", queue, "--count", 1, "--exec", f"cat; exit {exit_status}"])
        return int(task)

    def restart(self, name: str, old: bool, wiped: bool = False) -> None:
        self.cluster.run("checkpoint")
        self.cluster.end(name, signal.SIGKILL if wiped else signal.SIGTERM)
        if wiped:
            self.cluster.wipe(name)
        (self.cluster.old.add if old else self.cluster.old.discard)(name)
        self.cluster.start(name).whole()

    def lead(self, name: str) -> None:
        wait_until(lambda: self.cluster.whole() == name or not self.cluster.lead(name), f"{name} leads")

    def formats(self) -> set[str]:
        lines = [line for name in "abc" for line in (self.cluster.scratch / name / "identity").read_text().splitlines()]
        return {line for line in lines if line.startswith("format ")}


def a_new_leader_judges_by_type_what_either_version_stored(scratch: pathlib.Path) -> None:
    x = Closed(scratch)
    denied = []

    def store(leader: str) -> None:
        x.lead(leader)
        denied.append(x.submit("hr.Dismiss", "misc"))
        x.submit("mail.Send", "misc")

    def check(leader: str, allowed: int) -> None:
        x.lead(leader)
        for task in denied:
            x.ann("task", "show", task, status=NOT_FOUND)
        x.ann("work", "--queue", "misc", "--count", allowed, "--exec", f"cat >>{scratch}/served; echo >>{scratch}/served")
        equal(set((scratch / "served").read_text().split()), {"mail.Send"}, "what the restricted worker got")
        equal(x.cluster.ready("misc"), len(denied), "tasks that wait for another worker")

    store("a")
    x.restart("b", old=False)
    store("b")
    check("b", 2)
    x.cluster.run("acl", "rm", *x.deny[1:])
    x.ann("task", "show", denied[0])
    x.restart("c", old=True, wiped=True)  # an old node copies a new leader's snapshot
    store("c")
    x.cluster.run("acl", "add", *x.deny)
    x.restart("b", old=False, wiped=True)  # and the reverse
    check("b", 1)
    x.restart("b", old=True)
    store("b")
    for name in "ab":
        x.restart(name, old=False)
    check("a", 1)
    equal(x.formats(), {"format 2"}, "while one node runs the release")
    x.restart("c", old=False)
    wait_until(lambda: x.formats() == {"format 3"}, "the release's deny rule raises the format once all nodes are upgraded")
    store("c")
    check("b", 1)
    x.cluster.end("c", signal.SIGTERM)
    x.cluster.old.add("c")
    x.cluster.start("c").says("c", "the store now has format 3")
    equal(x.cluster.nodes.pop("c").end(), 2, "the exit status of the release")


def a_restricted_principal_redrives_at_a_rate_while_a_node_runs_the_release(scratch: pathlib.Path) -> None:
    x = Closed(scratch)
    for kind, queue in (("plain", "plain"), ("mail.Send", "harmless"), ("mail.Send", "misc"), ("hr.Dismiss", "misc")):
        x.submit(kind, queue, exit_status=100)
    x.restart("b", old=False)
    x.lead("b")
    for queue in ("plain", "harmless"):
        x.ann("dlq", "redrive", queue, "--rate", 100)
        equal(x.cluster.ready(queue), 1, f"tasks back in {queue}")
    equal("all nodes are upgraded" in x.ann("dlq", "redrive", "misc", "--rate", 100, status=REFUSED), True, "the refusal has the cause")
    x.ann("dlq", "redrive", "misc", "--rate", 100, "--type", "mail.Send")
    equal([row["type"] for row in x.cluster.ask("dlq", "ls", "misc")], ["hr.Dismiss"], "dead letters that are left")


def a_result_that_the_release_kept_without_its_type_stays_readable(scratch: pathlib.Path) -> None:
    x = Closed(scratch)
    x.lead("a")
    task = x.submit("plain", "plain", exit_status=0)
    first = max((scratch / "a").glob("seg-*.log"))

    def payload_is_deleted() -> bool:
        x.cluster.run("submit", "t.Fill", "--lines", "--retention", "1ms", lines=("x" * 100_000 + "\n") * 12)
        x.cluster.run("queue", "purge", "t.Fill", "--yes")
        x.cluster.run("checkpoint")
        return not first.exists()
    wait_until(payload_is_deleted, f"the leader deletes {first.name}")
    x.ann("task", "wait", task)
    x.restart("a", old=False)
    x.lead("a")
    x.ann("task", "wait", task)
    x.restart("a", old=False)
    x.ann("task", "wait", task)


if __name__ == "__main__":
    keep_store_format()
    main([a_new_leader_judges_by_type_what_either_version_stored, a_restricted_principal_redrives_at_a_rate_while_a_node_runs_the_release,
          a_result_that_the_release_kept_without_its_type_stays_readable])
