"""Daily work with the command: choosing queues, removing things twice, and being told when something has no effect.

Usage: run.py scenarios_daily BUILD_DIR [TEST...]"""

import itertools
import json
import os
import pathlib
import signal
import subprocess
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, contains, equal, main, wait_until
from cluster import Cluster
from gateway import Gateway
from proxy import Proxy
from terminal import run_on_terminal

DIGEST = "0" * 64
# For each kind of object: the command that makes one, and the one that removes it.
REMOVALS: list[tuple[list[str], list[str]]] = [
    (["queue", "create", "q"], ["queue", "rm", "q", "--yes"]),
    (["queue", "bind", "kept", "a.*"], ["queue", "unbind", "kept", "a.*"]),
    (["queue", "limit", "kept", "k", "--concurrency", "1"], ["queue", "unlimit", "kept", "k"]),
    (["schedule", "add", "s", "--type", "t", "--every", "1d"], ["schedule", "rm", "s"]),
    (["subscription", "add", "kept", "e.*"], ["subscription", "rm", "kept", "e.*"]),
    (["type", "register", "a.v1.T"], ["type", "rm", "a.v1.T"]),
    (["worker", "block", "gpu-*"], ["worker", "unblock", "gpu-*"]),
    (["acl", "add", "deny", "bob", "call", "x"], ["acl", "rm", "bob", "call", "x"]),
]


def shell(url: str, script: str, **env: str) -> "subprocess.CompletedProcess[str]":
    environment = os.environ | {"HILLOCK_URL": url, "PATH": f"{HILLOCK.parent}:{os.environ['PATH']}"} | env
    return subprocess.run(["bash", "-c", script], env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=WAIT_S, check=False)


def make_queues(site: Any) -> None:
    site.run("submit", "old", "-p", "x")
    site.run("submit", "mail.large", "-p", "x" * 50_000)
    for _ in range(3):
        site.run("submit", "mail.many", "-p", "x")
    site.run("submit", "later", "-p", "x", "--delay", "1h")
    site.run("queue", "create", "idle")
    site.run("queue", "pause", "idle")


def names(site: Any, *options: object) -> list[str]:
    return [row["name"] for row in site.ask("queue", "ls", *options)]


def check_selection(site: Any) -> None:
    for options, wanted in ((["--sort", "name"], "idle later mail.large mail.many old"), (["--sort", "bytes", "-n", 1], "mail.large"),
                            (["--sort", "ready"], "mail.many mail.large old idle later"), (["--sort", "scheduled", "-n", 1], "later"),
                            (["--sort", "name", "--reverse", "-n", 2], "old mail.many"), (["--min-ready", 2], "mail.many"),
                            (["--min-age", "1ms", "--sort", "age"], "old mail.large mail.many"), (["--min-age", "1d"], ""),
                            (["--name", "*.*", "--sort", "name"], "mail.large mail.many"), (["--name", "mail"], ""),
                            (["--min-bytes", "40k"], "mail.large"), (["--empty"], "idle"), (["--paused"], "idle"),
                            (["--paused", "--min-ready", 1], ""), (["--min-dead", 1], "")):
        equal(names(site, *options), wanted.split(), f"queue ls {options}")


def queues_are_sorted_and_filtered(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    make_queues(broker)
    check_selection(broker)
    contains(broker.run("queue", "ls", "--reverse", status=1).stderr, "needs --sort")

    gateway = Gateway(broker.url)
    equal([row["name"] for row in gateway.ask("GET", "/v1/queues?name=mail.*&min-ready=1&sort=-ready&limit=1").json], ["mail.many"], "HTTP")

    broker.worker("old", "exit 69")
    wait_until(lambda: names(broker, "--min-dead", 1) == ["old"], "the queue with a dead letter")
    equal(names(broker, "--no-workers", "--sort", "name"), ["idle", "later", "mail.large", "mail.many"], "the queues without a worker")
    equal(names(broker, "--empty"), ["idle"], "a dead letter is not nothing")


def check_removals(site: Any) -> None:
    site.run("queue", "create", "kept")
    for making, removing in REMOVALS:
        site.run(*making)
        equal([site.ask(*removing, "--if-exists") for _ in range(2)], [{"removed": 1}, {"removed": 0}], f"{removing}, twice")
        equal(site.run(*removing, "--if-exists"), "", f"the table of {removing}")
        site.run(*removing, status=2)


def a_removal_can_be_repeated(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    check_removals(broker)

    (scratch / "photo").write_text("photo")
    digest = broker.ask("blob", "put", scratch / "photo")["digest"]
    equal(broker.ask("blob", "unpin", digest, "pin", "--if-exists"), {"unpinned": 0}, "a pin")
    equal(broker.ask("blob", "rm", digest, DIGEST, "--yes", "--if-exists"), {"removed": 1}, "blobs")
    equal(broker.ask("identity", "free", "gpu-1", "--if-exists"), {"removed": 0}, "an identity")

    task = broker.ask("submit", "dies", "-p", "x")["id"]
    broker.worker("dies", "exit 69")
    wait_until(lambda: broker.ask("dlq", "ls"), "the dead letter")
    contains(broker.run("queue", "rm", "dies", "--yes", "--if-exists", status=5).stderr, "WRONG_STATE")
    equal([broker.ask("dlq", "rm", task, 999, "--yes", "--if-exists")["removed"] for _ in range(2)], [1, 0], "a dead letter")

    gateway = Gateway(broker.url)
    equal([gateway.ask("DELETE", "/v1/queues/kept?if-exists").json for _ in range(2)], [{"removed": 1}, {"removed": 0}], "over HTTP")

    done = shell(broker.url, "hillock context add c --server $HILLOCK_URL > /dev/null; for i in 1 2; do hillock context rm c --if-exists "
                 "-o jsonl; done; hillock context rm c", HOME=str(scratch), XDG_CONFIG_HOME=str(scratch))
    equal((done.stdout.split(), done.returncode), (['{"removed":1}', '{"removed":0}'], 2), f"a context: {done.stderr}")


def several_queues_are_removed_at_once(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for queue in "abcde":
        broker.run("queue", "create", queue)
    broker.run("submit", "full", "-p", "x")

    contains(broker.run("queue", "rm", "a", "b", status=1).stderr, "Removing 2 queues with their settings cannot be undone")
    contains(broker.run("queue", "rm", "a", "b", "--dry-run", status=None).stderr, "would remove queue b")
    equal(shell(broker.url, "hillock completion words -- queue rm a f").stdout.split(), ["full"], "the completion of a second queue")
    equal(broker.run("queue", "rm", "a", "b", "--yes", "-o", "jsonl"), "", "the output, as for one queue")
    equal(broker.ask("queue", "rm", "a", "c", "d", "--yes", "--if-exists"), {"removed": 2}, "one of three is gone")
    broker.run("queue", "rm", "a", "b", "--yes", status=2)
    broker.run("queue", "rm", "a", "full", "--yes", "--if-exists", status=5)

    contains(broker.run("queue", "rm", "full", "e", "--yes", status=3).stderr, 'queue "full" is not empty')
    equal(names(broker), ["full"], "the queues that are left")


def the_help_leads_to_the_connections(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    contains(shell(broker.url, "hillock connections").stderr, "do you mean hillock worker?")
    for command in "worker ls", "stats":
        contains(broker.run(*command.split(), "--help"), "hillock stats conns")
    assert broker.ask("stats", "conns")["conns"] >= 1


def the_options_are_completed(_scratch: pathlib.Path) -> None:
    for words, wanted in (("queue ls --sort b", "bytes"), ("queue ls --min-a", "--min-age"), ("schedule rm s --if", "--if-exists"),
                          ("bench task --dur", "--duration"), ("bench call --comp", "--compare")):
        equal(shell("mock://", f"hillock completion words -- {words}").stdout.split(), [wanted], words)


def the_words_of_other_brokers_lead_to_ours(_scratch: pathlib.Path) -> None:
    for theirs, ours in ("stream ls", "queue"), ("users list", "principal"), ("request a", "call"), ("health_check", "doctor"):
        contains(shell("mock://", f"hillock {theirs}").stderr, f"do you mean hillock {ours}?")
    for theirs, ours in ("declare", "create"), ("edit", "set"):
        contains(shell("mock://", f"hillock queue {theirs} --help").stdout, f"usage: hillock queue {ours} ")


def it_all_works_through_a_follower(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, history="0").start()
    cluster.whole()
    follower = cluster.followers()[0]

    class Follower:
        def run(self, *args: object, status: int = 0) -> str:
            return cluster.run(*args, at=follower, status=status)

        def ask(self, *args: object) -> Any:
            return cluster.ask(*args, at=follower)

    make_queues(Follower())
    check_selection(Follower())
    check_removals(Follower())
    equal(cluster.ask("cluster", "rm", "z", "--if-exists"), {"removed": 0}, "a node")
    contains(cluster.call(["task", "ls", "--key", "k"], at=follower).stderr, "has no successful tasks")
    contains(cluster.call(["acl", "add", "deny", "bob", "call", "x"], at=follower).stderr, "rules have no effect")


def permissions_still_apply(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="0")
    make_queues(broker)
    (scratch / "ops").write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    ops, ann = ["--token-file", scratch / "ops"], ["--token-file", scratch / "ann"]
    (scratch / "ann").write_text(broker.ask(*ops, "principal", "add", "ann", "--with-token")["secret"])

    broker.run(*ops, "schedule", "add", "s", "--type", "mail.many", "--every", "1d")
    done = shell(broker.url, "hillock acl add deny ann '*' 'mail.*' && hillock acl ls", HILLOCK_TOKEN_FILE=str(scratch / "ops"))
    equal((done.returncode, "no effect" in done.stderr), (0, False), f"rules with authentication: {done.stderr}")
    equal(names(broker, *ann, "--sort", "ready", "-n", 1), ["old"], "the largest queue that she may see")
    contains(shell(broker.url, "hillock task ls --key k", HILLOCK_TOKEN_FILE=str(scratch / "ann")).stderr, "has no successful tasks")

    # A refusal must not pass for a removal.
    for words in ["queue", "rm", "mail.many", "--yes"], ["schedule", "rm", "s"], ["principal", "rm", "ops", "--yes"]:
        contains(broker.run(*ann, *words, "--if-exists", status=5).stderr, "PERMISSION")

    token = broker.ask(*ops, "token", "ls", "ann")[0]["token"]
    for words in ["token", "rm", token], ["principal", "rm", "ann", "--yes"]:
        equal([broker.ask(*ops, *words, "--if-exists")["removed"] for _ in range(2)], [1, 0], f"{words}, twice")


def input_that_is_not_read_is_pointed_out(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "letter").write_text("x")
    os.mkfifo(scratch / "written")
    task = broker.ask("submit", "t", "-p", "x")["id"]

    # The command does not wait for a writer, so the test does.
    for words in "submit t", "publish e", "call s", f"task send {task} m":
        script = f"{{ echo x; echo > {scratch}/written; }} | {{ read -r < {scratch}/written; exec hillock {words}; }}"
        contains(shell(broker.url, script).stderr, "standard input is not read")
    contains(shell(broker.url, f"sh -c 'hillock submit t < {scratch}/letter; true'").stderr, "standard input is not read")

    for script in "hillock submit t", "echo x | hillock submit t -", "echo x | hillock submit t -p ''", "hillock submit t <&-":
        done = shell(broker.url, script)
        equal((done.returncode, done.stderr), (0, ""), script)


def an_open_and_empty_pipe_gets_no_warning(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with subprocess.Popen([str(HILLOCK), "--server", broker.url, "submit", "t"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                          stderr=subprocess.PIPE, text=True) as run:
        assert run.stderr is not None
        equal((run.wait(WAIT_S), run.stderr.read()), (0, ""), "the command")


def a_loop_keeps_its_input_and_gets_no_warning(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    (scratch / "lines").write_text("1\n2\n3\n")
    loops = [f"{before}while read -r n; do {body}; done{after}" for before, after in (("seq 3 | ", ""), ("", f" < {scratch}/lines"))
             for body in ("hillock submit $TYPE --key $TYPE$n -o jsonl", 'echo "$(hillock submit $TYPE --key $TYPE$n -o jsonl)"')]

    for number, (program, loop) in enumerate(itertools.product(["bash", "sh"], loops)):
        done = shell(broker.url, f'{program} -c "$LOOP"', LOOP=loop, TYPE=f"loop{number}")
        equal(done.stderr, "", f"the warnings of {program}: {loop}")
        equal([json.loads(line)["duplicate"] for line in done.stdout.splitlines()], [False] * 3, "a task for each line")
        equal([row["size"] for row in broker.ask("task", "ls", "--queue", f"loop{number}")], [0] * 3, "their payloads")


def a_redriven_task_does_not_pass_for_a_deleted_one(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    deleted, redriven = (broker.ask("submit", "dies", "-p", "x")["id"] for _ in range(2))
    worker = broker.worker("dies", "exit 69")
    wait_until(lambda: len(broker.ask("dlq", "ls")) == 2, "the dead letters")
    worker.end(signal.SIGTERM)
    broker.run("dlq", "rm", deleted, "--yes")
    broker.run("dlq", "redrive", "dies")

    done = broker.run("dlq", "rm", deleted, redriven, 999, "--yes", "--if-exists", "-o", "json", status=5)
    equal(json.loads(done.stdout), {"removed": 0, "refused": 1}, "the counts")
    contains(done.stderr, f"task {redriven}: it is not a dead letter, and may still run")

    broker.run("task", "cancel", redriven)
    equal(broker.ask("dlq", "rm", redriven, "--yes", "--if-exists"), {"removed": 0, "refused": 0}, "a task that has ended")


def a_search_says_if_it_cannot_tell_what_the_history_lacks(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history="0")
    proxy = Proxy(broker.port, mute=(2**63 - 1).to_bytes(8, "little"))  # the cursor of the extra request
    done = shell(proxy.url, "hillock task ls --key k --timeout 5s")
    proxy.close()
    equal(done.returncode, 0, done.stderr)
    contains(done.stderr, "both successes and failures is unknown")


def a_search_says_which_tasks_the_history_lacks(scratch: pathlib.Path) -> None:
    def said(broker: Broker, *options: str) -> str:
        return shell(broker.url, " ".join(["hillock task ls --key k", *options])).stderr

    plain = Broker(scratch / "plain", history="0", queue_retention="0")
    plain.run("queue", "create", "kept", "--history", "1d")
    plain.run("queue", "create", "other")
    contains(said(plain), "but has no successful tasks, unless")
    contains(said(plain, "--queue", "other"), "no successful tasks of this queue")
    contains(run_on_terminal(plain, "task", "ls", "--newest", columns=200)[1][-1], "has no successful tasks")
    contains(said(Broker(scratch / "odd", history="1d", failure_history="0")), "has only successful tasks")

    for text in said(plain, "--queue", "kept"), said(plain, "--state", "failed"), said(Broker(scratch / "full", history="1d")):
        equal(("reaches back to" in text, "but" in text), (True, False), text)

    gateway = Gateway(plain.url)
    equal([gateway.ask("GET", f"/v1/tasks?key=k{more}").headers["X-History-Omits"] for more in ("", "&queue=kept")], ["successes", None],
          "the header")


def a_rule_says_that_it_has_no_effect(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    equal(shell(broker.url, "hillock acl ls").stderr, "", "a list without rules")
    for script in "hillock acl add deny bob call x", "hillock acl ls", f"hillock export > {scratch}/d; hillock apply -f {scratch}/d":
        done = shell(broker.url, script)
        equal(done.returncode, 0, done.stderr)
        contains(done.stdout + done.stderr, "rules have no effect")

    contains(Gateway(broker.url).ask("POST", "/v1/acl?effect=deny&principal=bob&verbs=call&target=y").json["note"], "no effect")


main([queues_are_sorted_and_filtered, a_removal_can_be_repeated, the_options_are_completed, it_all_works_through_a_follower,
      permissions_still_apply, input_that_is_not_read_is_pointed_out, a_search_says_which_tasks_the_history_lacks,
      a_rule_says_that_it_has_no_effect, the_words_of_other_brokers_lead_to_ours, an_open_and_empty_pipe_gets_no_warning,
      a_loop_keeps_its_input_and_gets_no_warning, a_redriven_task_does_not_pass_for_a_deleted_one,
      a_search_says_if_it_cannot_tell_what_the_history_lacks, several_queues_are_removed_at_once, the_help_leads_to_the_connections])
