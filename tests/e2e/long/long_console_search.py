"""Finding a task by its payload, over HTTP, with the command and in the console, and what the console then shows of it."""

import json
import pathlib
import signal
from typing import Any
from urllib.parse import quote

from broker import Broker, contains, equal, main, wait_until
from browser import ENTER
from console_page import MARKUP, Console
from gateway import Gateway, WebSocket
from long_console_history import write_activity
from step_support import hillock, new_app

LINES = {"Content-Type": "application/x-ndjson"}


def submit(gateway: Gateway, target: str, payload: Any, token: str = "") -> int:
    return gateway.ask("POST", f"/v1/submit/{target}", payload, 202, token=token).json["id"]


def submit_orders(gateway: Gateway, target: str, count: int) -> int:
    """Returns the id of order 0."""
    lines = "".join(f'{{"order": "A-{i}.", "customer": "user{i}@example.com"}}\n' for i in range(count))
    return gateway.ask("POST", f"/v1/submit/{target}", lines, 202, headers=LINES).json["first"]


def search(gateway: Gateway, text: str, query: str = "", token: str = "") -> tuple[list[int], dict[str, int], int]:
    """Follows the cursors. Returns the ids, the counts that are not 0, and the number of requests."""
    found, tally, cursor, requests = [], {}, "0", 0
    while cursor:
        answer = gateway.ask("GET", f"/v1/tasks?contains={quote(text)}&cursor={cursor}&{query}", token=token)
        counts = {name: int(n) for name, n in (pair.split("=") for pair in answer.headers["X-Payload-Search"].split(", "))}
        assert sum(counts.values()) <= 10_000, counts
        tally |= {name: tally.get(name, 0) + n for name, n in counts.items() if n}
        found += [row["id"] for row in answer.json]
        cursor, requests = answer.headers["X-Next-Cursor"], requests + 1
    return found, tally, requests


def counts(gateway: Gateway, query: str, token: str = "") -> dict[str, str]:
    rows = gateway.ask("GET", f"/v1/tasks?counts&{query}", token=token).json
    return {row["state"]: f"{row['count']}{'+' * (not row['complete'])}" for row in rows if row["count"] or not row["complete"]}


def a_text_is_found_however_it_is_stored(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    stored = {
        "ann@example.com": b'{"to": "Ann@Example.COM"}',
        "Zürich 😀": json.dumps("in Zürich 😀").encode(),
        "Genève": "Genève".encode(),
        'a/b "c"\td': rb'"a\/b \"c\"\td"',
        r"C:\new": rb"C:\new",
        r"\ud83dé\u12": rb"\ud83d\u00E9\u12",
        "binary": b"\0\xff\x80binary\0",
        "across": b"." * 65533 + b"across" + b"." * 1000,
        "at the end": b"." * 200_000 + b"at the end",
        "--all": b"x --all",
    }
    ids = {text: submit(gateway, "q", payload) for text, payload in stored.items()}
    submit(gateway, "q", b"")
    for text, task in ids.items():
        equal(search(gateway, text)[:2], ([task], {"searched": len(stored) + 1}), text)

    [row] = gateway.ask("GET", "/v1/tasks?contains=END").json
    equal((row["payload"], row["payload_truncated"], row["payload_match"]), ("." * 200, True, "." * 17 + "at the end"), "a long payload")
    submit(gateway, "wide", ("x" + "é" * 200).encode())
    equal(broker.ask("task", "ls", "-q", "wide", "--preview")[0]["payload"], "x" + "é" * 99, "a preview ends with a whole character")
    assert "payload" not in broker.ask("task", "ls")[0]
    contains(broker.run("task", "ls", "--contains", "zürich", "-o", "table"), "in Zürich")

    for query in ("tasks?contains=", "tasks?counts&contains=x", "dlq?causes&preview", "groups/g?preview"):
        gateway.ask("GET", f"/v1/{query}", status=400)
    gateway.stop()


def a_search_says_what_it_has_left_out(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", recent_max="64", queue_retention="0")
    gateway = Gateway(broker.url)
    broker.run("queue", "create", "kept", "--history", "1h", "--history-payload", "all")
    broker.run("queue", "create", "brief", "--history", "1h")
    kept, _ = (broker.ask("submit", queue, "-p", "." * 70_000 + "secret")["id"] for queue in ("kept", "brief"))
    for queue in ("kept", "brief"):
        broker.worker(queue, "wc -c", "--count", 1, "--quiet").end()

    # After these, only the history knows the first two tasks.
    submit_orders(gateway, "filler?vnet=other", 64)
    broker.worker("filler", "cat", "--vnet", "other", "--count", 64, "--quiet").end()
    waiting, erased, blob = (submit(gateway, "q", payload) for payload in (b"secret", b"secret", b"secret" * 400_000))
    broker.run("task", "erase", erased, "--yes")

    for order in ("", "newest"):
        found, tally, _ = search(gateway, "secret", order)
        equal((sorted(found), tally["searched"], tally["blobs"]), ([kept, waiting], 2, 1), f"in memory and in the history {order}")
    equal(search(gateway, "secret", "queue=brief")[:2], ([], {"not_kept": 1}), "a success whose payload is gone")
    previews = {row["id"]: row.get("payload") for row in broker.ask("task", "ls", "--newest", "--preview")}
    equal((previews.get(erased), previews[blob]["size"]), (None, 2_400_000), "previews of an erased task and of a blob")
    contains(broker.run("task", "ls", "--contains", "secret", status=None).stderr, "blobs or references: 1")

    socket = WebSocket(gateway, "/v1/live")
    socket.send({"id": 1, "get": "tasks?queue=q&state=ready&contains=nothing", "every": 100})
    equal(socket.receive()["search"], {"searched": 1, "blobs": 1, "not_kept": 0, "unreadable": 0}, "a live view")
    submit(gateway, "q", b"other")
    equal(socket.receive()["search"]["searched"], 2, "a view of which only the counts have changed")
    socket.close()

    broker.run("task", "erase", kept, "--yes")
    equal(search(gateway, "secret", "newest")[0], [waiting], "after an erasure in the history")
    gateway.stop()


def a_search_has_the_permissions_of_its_caller(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    targets = ("open", "hidden?queue=open", "closed", "open?vnet=other")
    visible, _, _, far = (submit(gateway, target, b"secret") for target in targets)
    admin = broker.ask("principal", "add", "ada", "--admin", "--vnets", "default,other", "--with-token")["secret"]
    bob = gateway.ask("POST", "/v1/principals/bob?with-token", token=admin).json["secret"]
    for name in ("hidden", "closed"):
        gateway.ask("POST", f"/v1/acl?effect=deny&principal=bob&verbs=see&target={name}", token=admin)

    equal(search(gateway, "secret", token=bob)[:2], ([visible], {"searched": 1}), "neither the rows nor the counts tell of the others")
    equal([row["payload"] for row in gateway.ask("GET", "/v1/tasks?preview", token=bob).json], ["secret"], "previews")
    equal([counts(gateway, "queue=open", token) for token in (admin, bob)], [{"ready": "2"}, {"ready": "1"}], "counts")
    for query, status in (("contains=secret&queue=closed", 403), ("counts&queue=closed", 403), ("contains=secret&vnet=other", 401)):
        gateway.ask("GET", f"/v1/tasks?{query}", token=bob, status=status)
    equal(search(gateway, "secret", "vnet=other", admin)[0], [far], "one namespace")
    gateway.stop()


def a_long_search_goes_on_where_it_has_stopped(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    first = submit_orders(gateway, "orders", 25_000)
    large = [submit(gateway, "large", b"." * 200_000 + b"end") for _ in range(200)]
    gateway.stop()
    broker.end(signal.SIGTERM)
    broker = Broker(scratch / "data")  # the payloads now come from the disk
    gateway = Gateway(broker.url)

    wanted = [first + i for i in range(25_000) if str(i).endswith("000")]
    for query, ids in (("", wanted), ("newest", wanted[::-1]), ("limit=3", wanted)):
        found, tally, requests = search(gateway, "000@", f"queue=orders&{query}")
        equal((found, tally, requests >= 3), (ids, {"searched": 25_000}, True), f"each task once {query}")
    found, tally, requests = search(gateway, "end", "queue=large")
    equal((found, tally, requests >= 2), (large, {"searched": 200}, True), "the bound on bytes")
    equal([row["id"] for row in broker.ask("task", "ls", "--contains", "000@")], wanted, "the command has no bound")

    equal(counts(gateway, "queue=orders"), {"ready": "1000+"}, "the bound on counts")
    gateway.stop()


def a_reply_that_is_full_loses_no_task(scratch: pathlib.Path) -> None:
    """A batch is planned by the sizes of its payloads, and these tasks have much longer errors."""
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    first = submit_orders(gateway, "orders", 220)
    broker.worker("orders", "printf 'no%4000s' way >&2; exit 100", "--count", 220, "--concurrency", 4, "--quiet").end()
    equal(search(gateway, "order", "state=dead")[:2], (list(range(first, first + 220)), {"searched": 220}), "the dead letters")
    gateway.stop()


def states(c: Console) -> list[str]:
    return [text for text in c.texts(".states button") if not text.endswith(" 0")]


def searching(c: Console) -> None:
    odd = submit(c.gateway, "orders?group=g", f'{{"note": "{"." * 300}{MARKUP}"}}')
    c.broker.worker("orders", "exit 100", "--count", 1, "--quiet").end()
    submit_orders(c.gateway, "orders", 10_050)
    submit(c.gateway, "orders?delay=1h", b"x" * 2_000_000)
    submit(c.gateway, "orders", MARKUP)

    c.go("tasks?queue=orders")
    c.sees("user10049@example.com", ".payload")
    c.sees("blob, 2", ".payload")
    wait_until(lambda: states(c) == ["any state", "scheduled 1", "ready 10,051", "dead 1"], "the counts of a queue")
    c.check(".payload")
    c.fill(type="orders")
    c.sees("ready 1,000+", ".states")
    c.press("dead 1")
    c.sees(f"#{odd}", "tbody")
    for place in ("dead", "groups/g"):
        c.go(place)
        c.sees('{"note": "...', ".payload")
    c.go("queues")
    equal(states(c), ["any state", "failing 1"], "the counts of queues")

    c.go("queues/orders")
    c.answer("Find a task", "Search", contains=MARKUP.upper())
    c.sees("Not searched: 1 stored as a blob")
    c.sees("are not searched yet")
    c.check("mark")
    while "Search further" in c.texts("a"):
        c.open(c.value("[...document.links].find(link => link.text === 'Search further').href"))
    c.sees("That was the end of the list")
    equal((c.texts("td a"), c.texts("mark")), ([f"#{odd}"], [MARKUP]), "a match beyond the bound and beyond the preview")

    c.fill(contains="user1004" + ENTER)
    c.sees("user10049@", ".payload")
    c.press("Cancel all…")
    c.sees("Cancel 11 tasks?", "dialog")
    c.press("Close")


def charts(c: Console) -> None:
    c.go("queues/orders")
    c.sees("Last hour", "[aria-pressed=true]")
    c.sees("There is no data before")
    c.restart(lambda data: write_activity(data, {"orders": 40}))
    c.go("queues/orders")
    c.sees("Last day", "[aria-pressed=true]")


def a_task_that_has_failed(c: Console) -> None:
    with new_app(c.broker.url) as app:
        @app.register(max_attempts=1)
        def pay(ctx: hillock.Context) -> None:
            ctx.step.run("reserve", lambda: 1)
            ctx.step.run("charge", lambda: {}["card"], max_attempts=1)

        with app:
            task = pay.submit().id
            wait_until(lambda: c.task(task)["state"] == "dead", "the failure")

    c.devtools("Emulation.setTimezoneOverride", timezoneId="Asia/Tokyo")
    c.go(f"tasks/{task}")
    c.sees(c.task(task)["type"], "h1")
    c.sees("Times are in Asia/Tokyo (UTC+09:00).")
    equal([title.split()[0] for title in c.texts("h2")[:3]], ["Why", "Steps", "Traceback"], "the order of the cards")
    shown = c.value("document.querySelector('.traceback').innerText")
    assert "of Hillock" in shown and "long_console_search.py" in shown and "clientlib" not in shown, shown
    c.check()
    c.press("All frames")
    equal(c.texts(".traceback"), ["\n".join(c.task(task)["traceback"])], "the whole traceback")


def frames_of_each_language(c: Console) -> None:
    own = ["    at async run (file:///app/node_modules/hillock/dist/worker.js:1:2)",
           '  File "/venv/lib/python3.12/site-packages/hillock/steps.py", line 9, in run', f"    raise {MARKUP}",
           "hillock.invalid/hillock.(*Worker).run(0x1)", "\t/go/worker.go:7 +0x1"]
    others = ['  File "/home/ann/hillock/app.py", line 3, in f', "    g()", '  File "/v/site-packages/hillock_extra/a.py", line 3, in f',
              "    at f (/srv/hillock/app.js:1:2)", "main.f()", "\t/src/hillock/main.go:3", "Error: hillock"]
    (c.scratch / "failure").write_text("\n".join(["no\n\nException class: E", *own, *others]))
    task = c.submit("crash")
    c.broker.worker("crash", f"cat {c.scratch / 'failure'} >&2; exit 100", "--count", 1, "--quiet").end()
    c.go(f"tasks/{task}")
    equal(c.texts(".traceback details"), ["3 frames of Hillock" + "\n".join(own)], "what is folded")
    equal(c.texts(".traceback > div"), ["\n".join([*others, ""])], "what stays in view")
    c.check(".traceback")


def in_a_browser(scratch: pathlib.Path) -> None:
    with Console(scratch) as c:
        for step in (searching, charts, a_task_that_has_failed, frames_of_each_language):
            step(c)
            equal(c.log(), [], f"the browser's log after {step.__name__}")
    c.gateway.stop()


if __name__ == "__main__":
    main([a_text_is_found_however_it_is_stored, a_search_says_what_it_has_left_out, a_search_has_the_permissions_of_its_caller,
          a_long_search_goes_on_where_it_has_stopped, a_reply_that_is_full_loses_no_task, in_a_browser])
