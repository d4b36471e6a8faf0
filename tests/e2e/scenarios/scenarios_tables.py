"""Every table fits its terminal, with long names that still differ, and a pipe gets everything. Usage: BUILD_DIR [TEST...]"""

import json
import os
import pathlib
import re
import subprocess
from typing import Any

from broker import HILLOCK, Broker, Process, contains, equal, main, wait_until
from cluster import Cluster
from outbox import Outbox
from rules import Client
from rules_steps import STEPS, begin, record, suspend
from step_entries import step_entry
from step_requests import COMPENSATION, STEPS3
from terminal import run_on_terminal, screen_width
from wire import Connection

TOOLS = pathlib.Path(__file__).resolve().parents[3] / "tools"
# These differ only at the start, in the middle or at the end.
NAMES = [f"{top}.example.billing.invoices.{region}.reminders.second-notice.v1.Send{what}"
         for top, region, what in (("com", "eu-west-1", "Mail"), ("org", "eu-west-1", "Mail"), ("com", "eu-west-2", "Mail"),
                                   ("com", "eu-west-1", "Letter"))]
WIDE = [f"請求書を送る係の作業者、東京の{place}にある二番目の建物の三階の奥の部屋で動く" for place in ("北", "南", "東", "西")]
FIRST, GROUP = NAMES[0], f"group.{NAMES[0]}"
ERROR = "smtp: the mailbox is full, and the server at mail.example.org asks us to come back tomorrow"

# Each command that prints a table, and a column whose values must still differ in 80 columns. Task 1 is a dead letter, and task 5 waits.
LISTS = {
    "task ls": "TYPE", "task tree 1": "ID", "task graph 5": "TYPE", "task why 5": "REASON", "task show STEPPED": "STEP",
    "queue ls": "NAME", f"queue peek waits.{FIRST}": "TYPE", f"queue activity {FIRST}": "FROM", f"queue keys waits.{FIRST}": "KEY",
    f"queue demand waits.{FIRST}": "DEMAND", "dlq ls": "TYPE", "dlq ls --counts": "QUEUE", "dlq jobs": "QUEUE", "schedule ls": "NAME",
    "group ls": "NAME", f"group show {GROUP} --members": "ID", "worker ls": "NAME", "worker ls --blocked": "PATTERN",
    f"worker show {WIDE[0]}": "TASK", "directory ls": "SERVICE", f"directory resolve held.{FIRST}": "CLIENT", "subscription ls": "NAME",
    "type ls": "NAME", f"type show typed.{FIRST}": "OF", "blob ls": "DIGEST", "cluster show": "NAME", "doctor": "CHECK", "stats": "NAME",
    "top --count 1 --every 50ms": "QUEUE", "context ls": "NAME", "principal ls": "NAME", "token ls": "TOKEN", "acl ls": "TARGET",
    "identity ls": "IDENTITY", f"submit lines.{FIRST} --file LINES --lines --wait": "LINE",
    "outbox ls --state waiting --database OUTBOX": "ID", "namespace ls": "NAMESPACE", "dlq ls --causes": "QUEUE",
    f"dlq ls refunded.{FIRST} --held": "TYPE", "task ls --preview": "ID", "task ls --counts": "STATE",
    f"task ls --state ready --contains {WIDE[0]}": "ID",
}
NEVER_A_TABLE = {("ANSWER",)}  # `call` has this column only for JSON


def cells(line: str) -> list[str]:
    return re.split(r"  +", line.strip())


def is_titles(line: str) -> bool:
    return bool(re.fullmatch(r"[A-Z/s -]+", line)) and len(cells(line)) > 1


def column(lines: list[str], title: str) -> list[str]:
    """The values under a title, up to the end of its table. Wrapped lines and notes have fewer cells."""
    at = next((i for i, line in enumerate(lines) if is_titles(line) and title in cells(line)), None)
    assert at is not None, f"there is no column {title} in:\n" + "\n".join(lines)
    titles, values = cells(lines[at]), []
    for line in lines[at + 1:]:
        if not line or is_titles(line):
            break
        if len(cells(line)) == len(titles):
            values.append(cells(line)[titles.index(title)])
    return values


def titles_in_the_sources() -> set[tuple[str, ...]]:
    """Tables have titles in capitals. The fields of a single object do not."""
    arrays = (array for path in TOOLS.rglob("*.c") for array in re.findall(r"struct column \w+\[\] = \{(.*?)\};", path.read_text(), re.S))
    found = {tuple(re.findall(r'"([^"]+)", COLUMN_', array)) for array in arrays}
    return {titles for titles in found if titles and is_titles("  ".join(titles * 2))}


def busy_broker(scratch: pathlib.Path) -> Broker:
    """A cluster of one node, with four objects of each kind."""
    cluster, node = Cluster(scratch, "a"), "broker-eu-west-1-rack-17-node-1"
    (scratch / "schema").write_text(json.dumps({"type": "object", "properties": {FIRST: {"type": "string", "description": ERROR}}}))
    (scratch / "lines").write_text(f"{ERROR}\n{WIDE[0] * 2}\n")
    os.environ["HILLOCK_CONFIG"] = str(scratch / "contexts")
    broker = Broker(scratch / "data", flags=("--node", node), cluster=f'"{node}={cluster.address("a")}"',
                    cluster_key=cluster.settings["cluster_key"])
    (scratch / "token").write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    os.environ["HILLOCK_TOKEN_FILE"] = str(scratch / "token")
    for name in NAMES:
        broker.run("submit", name, "--max-attempts", 1)
        broker.worker(name, f"echo '{ERROR}' >&2; exit 1", "--count", "1").end()
    for number, (name, wide) in enumerate(zip(NAMES, WIDE)):
        broker.run("submit", name, "-q", f"waits.{FIRST}", "-p", wide * 2, "--flow-key", wide, "--group", f"group.{name}",
                   "--require", f'site == "{name}"', *(("--after", 5) if number == 3 else ()))
    for name, wide in zip(NAMES, WIDE):
        broker.run("submit", f"held.{name}")
        broker.worker(f"held.{name}", "sleep 600", "--name", wide, "--identity", name, "--param", f"site={name}")
        broker.run("worker", "block", f"{wide}?*", "--for", "2h", "--reason", ERROR)
        broker.run("schedule", "add", name, "--type", name, "--cron", "0 3 1 1 *", "--timezone", "UTC")
        broker.run("subscription", "add", f"events.{name}", f"{name}.*")
        broker.run("type", "register", f"typed.{name}", "--schema", scratch / "schema", "--alias", f"old.{name}")
        short = name.replace("example.billing.", "")  # these kinds of names have at most 64 bytes
        broker.run("principal", "add", short, "--with-token")
        broker.run("acl", "add", "deny", short, "submit,serve,publish,subscribe,call", name)
        broker.run("context", "add", short, "--token-file", scratch / "token")
        (scratch / "blob").write_text(name)
        broker.run("blob", "put", scratch / "blob", "-m", "application/vnd.example.billing.invoice+json")
        broker.run("dlq", "redrive", name, "--rate", 1, "--code", "TIMEOUT", "--detach")
    broker.worker(f"lines.{FIRST}", "cat")
    wait_until(lambda: len(broker.ask("task", "ls", "--state", "started")) == 4 and len(broker.ask("worker", "ls")) == 5, "the workers")
    return broker


def task_with_steps(broker: Broker) -> int:
    task = broker.ask("submit", "steps")["id"]
    for name, wide in zip(NAMES, WIDE):
        broker.run("task", "send", task, name, "--payload", wide[:10])
    worker = Client(broker.port, features=STEPS, token=pathlib.Path(os.environ["HILLOCK_TOKEN_FILE"]).read_text()).work("steps")
    ref = begin(worker)
    record(worker, ref, *(step_entry("Run", name, ERROR.encode(), "Scheduled", 3_600_000) for name in NAMES))
    suspend(worker, ref, arrivals=4)
    worker.close()
    return task


def refunded_tasks(broker: Broker) -> None:
    worker = Client(broker.port, features=STEPS3, token=pathlib.Path(os.environ["HILLOCK_TOKEN_FILE"]).read_text())
    for name in NAMES:
        broker.run("submit", f"refunded.{name}", "-q", f"refunded.{FIRST}")
        ref = begin(worker.work(f"refunded.{FIRST}", credit=1, by_queue=True))
        record(worker, ref, step_entry("Run", f"refund.{name}", payload=COMPENSATION))
        worker.settle("Reject", ref)
    worker.close()


def every_table_fits_its_terminal(scratch: pathlib.Path) -> None:
    try:
        broker = busy_broker(scratch)
        seen, words = set(NEVER_A_TABLE), {"LINES": scratch / "lines", "STEPPED": task_with_steps(broker)}
        refunded_tasks(broker)
        (scratch / "outbox").mkdir()
        box = Outbox(scratch / "outbox")
        for name in NAMES:
            box.submit(name, key=name, order_key=name)
        words["OUTBOX"] = box.url
        for name in NAMES:
            broker.run("namespace", "pause", name[:31] + name[-6:], "--to", "another-cell")
        for command, title in LISTS.items():
            args = [words.get(word, word) for word in command.split()]
            piped = broker.run(*args, status=None).stdout.splitlines()
            seen |= {tuple(cells(line)) for line in piped if is_titles(line)}
            equal("…" in "".join(piped), False, f"a cut in the piped output of {command}")
            whole = column(piped, title)
            equal(len(whole) > 0, True, f"{command} has rows")
            for width in (40, 60, 80, 132):
                lines = run_on_terminal(broker, *args, columns=width)[1]
                table = lines[next(i for i, line in enumerate(lines) if line.split()[:1] and is_titles(f"{line}  X")):]
                equal([line for line in table if screen_width(line) > width], [], f"lines of {command} beyond {width} columns")
                if width >= 80:
                    equal(len(set(column(table, title))) >= len(set(whole)), True, f"{title} of {command} differs in {table}")
        equal(titles_in_the_sources() - seen, set(), "tables that no command in LISTS has printed")
        listing = set(re.findall(r"(?m)^  (\w+ [\w-]+)(?: \S+)*  +List ", subprocess.check_output([HILLOCK, "help", "all"], text=True)))
        equal(len(listing) > 15, True, f"commands that list, according to the help: {listing}")
        equal({command for command in listing if not any(one.startswith(command) for one in LISTS)}, set(), "commands that LISTS lacks")
    finally:
        for variable in ("HILLOCK_CONFIG", "HILLOCK_TOKEN_FILE"):
            os.environ.pop(variable, None)


def shown(broker: Broker, *args: Any, columns: int = 80) -> list[str]:
    code, lines, errors = run_on_terminal(broker, *args, columns=columns, TZ="UTC")
    equal((code, errors), (0, b""), f"{args} on a terminal")
    return lines


def minor_columns_and_long_times_go_before_names_are_cut(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    kinds = ["shop.v1.SendInvoice", "shop.v1.SendReminder"]
    for kind in kinds:
        broker.run("submit", kind, "--max-attempts", 1)
        broker.worker(kind, f"echo '{ERROR}' >&2; exit 1", "--count", "1").end()
    lines = shown(broker, "dlq", "ls")
    equal((cells(lines[0]), column(lines, "TYPE")), (["ID", "STATE", "TYPE", "SUBMITTED", "REASON"], kinds), "80 columns")
    equal([bool(re.fullmatch(r"\d\w+ ago", age)) for age in column(lines, "SUBMITTED")], [True, True], "ages")
    contains(lines[1], ERROR[:30])
    equal((lines[1][-1], len(lines[1])), ("…", 80), "the reason takes the rest")
    contains(shown(broker, "dlq", "ls", columns=140)[1], " UTC")
    equal(shown(broker, "dlq", "ls", columns=300)[0], broker.run("dlq", "ls").splitlines()[0], "a wide terminal has the titles of a pipe")
    broker.run("submit", kinds[0])
    equal(" ".join(" ".join(shown(broker, "task", "why", 3, columns=40)[1:]).split()[1:]),
          broker.ask("task", "why", 3)[0]["sentence"], "a sentence is wrapped, not cut")


def names_differ_however_alike_they_are(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    names = ["a" * size for size in (100, 101, 102)] + [f"{'b' * at}X{'b' * (120 - at)}" for at in range(0, 120, 7)]
    names += [f"tenant.{'c' * 50}.{number}.{'d' * 50}" for number in range(400)]
    with Connection(broker.port) as c:
        for name in names:
            c.ask("QueueCreate", name=name)
    for width in (30, 80):
        short = column(shown(broker, "queue", "ls", columns=width), "NAME")
        equal((len(short), len(set(short))), (len(names), len(names)), f"names in {width} columns")
    equal(sum(".399." in name for name in short), 1, "the part that differs is shown")
    for width in (1, 2, 5, 12):
        equal(max(map(screen_width, shown(broker, "queue", "ls", columns=width)[1:])) <= width, True, f"rows in {width} columns")


def a_blocked_worker_is_listed_as_blocked(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    for name in ("good", "bad"):
        Process([HILLOCK, "--server", broker.url, "work", "t.A", "--exec", "cat", "--name", name])

    def states() -> dict[str, str]:
        return {row["name"]: row["state"] for row in broker.ask("worker", "ls")}
    wait_until(lambda: states() == {"good": "serving", "bad": "serving"}, "both workers")
    broker.run("worker", "block", "b*")
    equal(states(), {"good": "serving", "bad": "blocked"}, "after the block")
    broker.run("worker", "unblock", "b*")
    equal(states(), {"good": "serving", "bad": "serving"}, "after its end")


if __name__ == "__main__":
    main([every_table_fits_its_terminal, minor_columns_and_long_times_go_before_names_are_cut, names_differ_however_alike_they_are,
          a_blocked_worker_is_listed_as_blocked])
