"""The console's charts, search, graphs and flow control, and the figures behind the charts. Usage: BUILD_DIR [TEST...]"""

import math
import pathlib
import random
import signal
import struct
import time
from urllib.parse import quote

from broker import Broker, equal, main, wait_until
from browser import ENTER
from cluster import Cluster
from console_page import MARKUP, Console
from gateway import Gateway
from wire import crc32c


def write_activity(data: pathlib.Path, queues: dict[str, float]) -> None:
    """The file `activity` of a broker that stopped just now, had an incident, and was down from 10 to 4 hours ago. queues: tasks/s."""
    now, numbers, chance = time.time(), {}, random.Random(1)
    out = b"HLKA" + struct.pack("<I", 1)
    for ring, (seconds, periods) in enumerate(((60, 60), (900, 96))):
        for start in range((int(now) // seconds - periods + 1) * seconds, int(now), seconds):
            hours = (now - start) / 3600
            if 4 < hours < 10:
                continue
            out += struct.pack("<QIIII", start * 1000, ring, seconds * 1000, len(queues), 0)
            for name, rate in queues.items():
                first = name not in numbers
                out += struct.pack("<I", numbers.setdefault(name, len(numbers))) + (struct.pack("<I", len(name)) + name.encode()) * first
                trouble = max(0, 1 - abs(hours - 15) / 1.5, 0.5 - abs(hours - 0.5) * 4)
                submitted = int(rate * seconds * (1 + 0.5 * math.cos(hours / 3.8)) * chance.uniform(0.9, 1.1))
                done, failed = int(submitted * (1 - 0.5 * trouble)), int(submitted * (0.002 + 0.1 * trouble))
                out += struct.pack("<6I2f", submitted, done, failed // 4, failed, done, int(900 + 80000 * trouble),
                                   done * (200 + 30000 * trouble), seconds * 1000 * rate * (0.3 + 60 * trouble))
    (data / "activity").write_bytes(out + struct.pack("<I", crc32c(out)))


def titles(c: Console) -> list[str]:
    return c.texts(".graph .name")


def charts(c: Console) -> None:
    c.submit("mail")
    c.restart(lambda data: write_activity(data, {"mail": 40}))
    c.go("")
    c.sees("per second", "figcaption")
    c.sees("Shaded: no data")
    equal(c.value("[...document.querySelectorAll('.chart svg svg path')].every(line => line.getAttribute('d').split('M').length > 2)"),
          True, "every line is interrupted by the gap")
    c.check()
    c.go("queues/mail")
    c.focus("[role=slider]")
    for key in ["Home"] + ["ArrowRight"] * 68:  # 7 hours ago
        c.devtools("Input.dispatchKeyEvent", type="rawKeyDown", key=key)
    equal(c.texts(".chart p strong"), ["no data"] * 7, "the readings in the gap")
    c.press("Last hour")
    c.sees("One point for each minute")
    assert "last=hour" in c.value("location.hash")
    c.broker.run("queue", "purge", "mail", "--yes")


def search(c: Console) -> None:
    c.broker.run("queue", "create", "orders", "--history", "1h")
    first = c.submit("orders", "--header", f"order={MARKUP}", "--flow-key", MARKUP)
    c.broker.worker("orders", "cat", "--count", 1, "--quiet", "--name", "packer").end()
    last = c.gateway.ask("POST", "/v1/submit/orders", "x\n" * 200, 202, headers={"Content-Type": "application/x-ndjson"}).json["last"]
    c.go("tasks?queue=orders")
    c.sees(f"#{last}", "tbody tr:first-child")
    c.press("Oldest first")
    c.sees(f"#{first}", "tbody tr:first-child")
    for name, value in (("header", f"order={MARKUP}"), ("flow_key", MARKUP), ("worker", "packer")):
        c.go("tasks")
        if not c.value("document.querySelector('.more').open"):
            c.click("", ".more summary")
        c.fill(**{name: value})
        c.until("String([...document.querySelectorAll('td a')].map(one => one.textContent)) === a", f"#{first}")
        equal(c.value("location.hash"), f"#/tasks?{name}={quote(value, safe='')}", "the search as a URL")
    c.sees("History reaches back to")
    c.press(f"#{first}")
    c.sees("packer", ".timeline")
    c.check(".headers", ".facts")


def actions_on_a_task(c: Console) -> None:
    delayed = c.submit("edit", "-p", "wrong", "--delay", "1h", "--header", "order=17")
    c.go(f"tasks/{delayed}")
    c.press("Run now")
    c.sees("ready", "h1")
    c.answer("Move", target="edit.later")
    c.sees("edit.later", ".facts")
    c.broker.worker("--queue=edit.later", "exit 100", "--count", 1, "--quiet").end()
    c.sees("Attempt 1 failed", ".timeline")
    c.answer("Run again", payload="right")
    c.sees("right", ".content")
    again = c.task(c.value("location.hash").split("/")[-1])
    equal((again["payload"], again["headers"], again["queue"]), ("right", {"order": "17"}, "edit.later"), "the new task")
    c.answer("Cancel task")
    c.sees("cancelled", "h1")
    c.answer("Erase")
    c.until("!document.querySelector('main').textContent.includes('order=17')")
    assert "right" not in c.gateway.ask("GET", f"/v1/tasks/{again['id']}", status=None).body.decode()


def dropping_dead_letters(c: Console) -> None:
    ids = [c.submit("junk", "-p", text) for text in ("one", "two", "two", "three")]
    c.broker.worker("junk", "cat >&2; exit 100", "--count", 4, "--quiet").end()
    c.go("dead?queue=junk&text=two")
    c.press("Drop what is shown…")
    c.sees("Drop 2 dead letters?", "dialog")
    c.press("Drop")
    c.sees("2 dead letters dropped.")
    c.go("dead?queue=junk&text=one")
    c.answer("Drop")
    equal([task["id"] for task in c.broker.ask("dlq", "ls", "junk")], ids[3:], "the dead letters that are left")


def graphs(c: Console) -> None:
    chain = [c.submit("step")]
    for _ in range(7):
        c.submit("unrelated")
        chain.append(c.submit(MARKUP, "-q", "step", "--after", chain[-1]))
    c.go(f"tasks/{chain[3]}")
    c.sees("1 earlier step and 2 later steps")
    equal(titles(c), [f"#{task} scheduled" for task in chain[1:6]], "the steps around the fourth")
    c.check(".graph")
    c.focus(".graph a")
    c.keys(ENTER)
    c.sees(f"#{chain[0]} ready", ".graph")
    c.gateway.ask("POST", f"/v1/submit/part?group={quote(MARKUP)}.all", "x\n" * 10000,
                  202, headers={"Content-Type": "application/x-ndjson"})
    callback = c.submit("sum", "--after-group", f"{MARKUP}.all")
    c.go("groups")
    c.check("td")
    c.press(f"{MARKUP}.all")
    c.sees(f"#{callback} scheduled", ".graph")
    equal(titles(c), ["10,000 unfinished", f"Group {MARKUP}.all", f"#{callback} scheduled"], "a large group")
    c.check("h1")
    c.answer("Cancel group")
    c.sees("10,000 cancelled", ".graph")


def a_graph_crosses_a_group(c: Console) -> None:
    split = c.submit("split")
    part = c.submit("part", "--group", "film", "--after", split)
    join = c.submit("join", "--after-group", "film")
    upload = c.submit("upload", "--after", join)
    steps = [f"#{split} ready", f"#{part} scheduled", "Group film", f"#{join} scheduled", f"#{upload} scheduled"]
    for task in (split, upload):
        c.go(f"tasks/{task}")
        c.sees(f"#{task} ", ".graph [aria-current]")
        wait_until(lambda: titles(c) == steps, f"all steps on the page of task {task}")
    c.resize(360, 800)
    c.until("document.querySelector('.graph [aria-current]').getBoundingClientRect().right < innerWidth")
    c.resize(1280, 800)


def limits(c: Console) -> None:
    c.go("try?type=api")
    c.click("Options", "summary")
    c.fill(**{"flow-key": MARKUP, "cost": "1" + ENTER})
    c.sees("is safe on disk")
    c.go("queues/api")
    c.answer("Change limits", "Save", rate="100/s", key_rate="1/h", key_concurrency="5")
    settings = c.broker.ask("queue", "show", "api")["settings"]
    equal([settings[key] for key in ("rate", "rate_period_ms", "key_rate", "key_rate_period_ms")], [100, 1000, 1, 3600000], "the rates")
    c.sees("1/h", "[aria-label=Limits]")
    c.answer("Add an exception", "Save", pattern="trial-*", rate="10/min")
    c.sees("10/min", "td")
    c.answer("Edit", "Save", concurrency="2")
    equal([(one["concurrency"], one["rate"]) for one in c.broker.ask("queue", "show", "api")["key_limits"]], [(2, 10)], "the exception")
    held = c.submit("api", "--flow-key", MARKUP)
    worker = c.broker.worker("api", "cat", "--quiet")
    wait_until(lambda: c.broker.ask("queue", "show", "api")["done_total"] == 1, "the first task")
    c.check("td")
    c.answer("Delete")
    c.sees("No exceptions")
    c.go(f"tasks/{held}")
    c.sees("1/h", ".list")
    worker.end(signal.SIGTERM)


def in_a_browser(scratch: pathlib.Path) -> None:
    with Console(scratch) as c:
        for step in (charts, search, actions_on_a_task, dropping_dead_letters, graphs, a_graph_crosses_a_group, limits):
            step(c)
            equal(c.log(), [], f"the browser's log after {step.__name__}")
    c.gateway.stop()


def submitted(periods: list[dict[str, int]]) -> int:
    return sum(period.get("submitted", 0) for period in periods)


def the_figures_outlast_a_restart(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("submit", "mail")
    wait_until(lambda: submitted(broker.ask("queue", "activity")) == 1, "the next sample")
    broker.end(signal.SIGTERM)
    broker = Broker(scratch / "data")
    periods = broker.ask("queue", "activity", "mail", "--last", "day")
    equal((len(periods), submitted(periods)), (96, 1), "the day after a restart")
    equal(sorted(periods[0]), ["covered_ms", "period_ms", "time_ms"], "a period before the first start")
    broker.run("queue", "activity", "other", status=2)


def the_figures_outlast_a_crash(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("submit", "mail")
    wait_until((scratch / "data/activity").exists, "the file, which is written every minute", 180)
    broker.end(signal.SIGKILL)
    equal(submitted(Broker(scratch / "data").ask("queue", "activity", "mail")), 1, "the hour after a crash")


def the_figures_outlast_a_failover(scratch: pathlib.Path) -> None:
    nodes = Cluster(scratch).start()
    leader = nodes.whole()
    nodes.run("submit", "mail")
    wait_until(lambda: submitted(nodes.ask("queue", "activity")) == 1, "the next sample")
    covered_ms = sum(period["covered_ms"] for period in nodes.ask("queue", "activity"))
    wait_until(lambda: sum(period["covered_ms"] for period in nodes.ask("queue", "activity")) > covered_ms, "one more, to share the first")
    nodes.end(leader)
    nodes.leader()
    periods = nodes.ask("queue", "activity", "mail")
    equal(submitted(periods), 1, "the hour on the new leader")
    assert any(period.get("oldest_ready_ms") for period in periods), periods


def the_sums_leave_out_hidden_queues(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    for queue, vnet in (("open", "default"), ("secret", "default"), ("secret", "default"), ("open", "other")):
        broker.run("submit", queue, "--vnet", vnet)
    wait_until(lambda: submitted(broker.ask("queue", "activity", "--vnet", "other")) == 1, "the next sample")
    admin = broker.ask("principal", "add", "ada", "--admin", "--with-token")["secret"]
    bob = gateway.ask("POST", "/v1/principals/bob?with-token", token=admin).json["secret"]
    gateway.ask("POST", "/v1/acl?effect=deny&principal=bob&verbs=see&target=secret", token=admin)
    equal([submitted(gateway.ask("GET", "/v1/activity", token=token).json) for token in (admin, bob)], [3, 1], "the sums")
    gateway.ask("GET", "/v1/activity?queue=secret", token=bob, status=403)
    gateway.stop()


def a_graph_follows_links_both_ways(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")

    def submit(*after: int) -> int:
        return broker.ask("submit", "step", "--retention", "1h", *["--after", ",".join(map(str, after))] * bool(after))["id"]

    def graph(task: int) -> dict[int, list[int]]:
        return {row["id"]: row["after"] for row in broker.ask("task", "graph", task)}

    top, alone = submit(), submit()
    left, right = submit(top), submit(top)
    bottom = submit(left, right)
    broker.worker("step", "cat", "--count", 5, "--quiet").end()
    for task in (top, left, bottom):
        equal(graph(task), {top: [], left: [top], right: [top], bottom: [left, right]}, f"the graph of task {task}")
    equal(graph(alone), {alone: []}, "a task without links")
    (scratch / "lines").write_text("x\n" * 5000)
    first = broker.ask("submit", "long", "--lines", "--chain", "-f", scratch / "lines")["first"]
    rows = broker.ask("task", "graph", first + 2500)
    assert 500 < len(rows) < 3100 and any(row.get("more") for row in rows), len(rows)
    equal([row for row in rows if row["after"] != [row["id"] - 1]], [], "steps that do not follow the one before")
    broker.run("task", "graph", 99999, status=2)


if __name__ == "__main__":
    main([the_figures_outlast_a_restart, the_figures_outlast_a_crash, the_figures_outlast_a_failover,
          the_sums_leave_out_hidden_queues, a_graph_follows_links_both_ways, in_a_browser])
