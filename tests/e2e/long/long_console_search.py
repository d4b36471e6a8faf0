"""Finding a task by its payload, over HTTP, with the command and in the console, and what the console then shows of it."""

import json
import pathlib
import signal
import socket
import types
from typing import Any, Callable
from urllib.parse import quote

from broker import HILLOCK, WAIT_S, Broker, contains, equal, main, wait_until
from browser import ENTER
from console_page import MARKUP, Console
from gateway import Gateway, WebSocket
from long_console_history import write_activity
from long_upgrade import release
from proxy import Proxy
from step_support import hillock, new_app

LINES = {"Content-Type": "application/x-ndjson"}


class Tap(Proxy):
    """Keeps what it has carried in each direction. `on_reply` sees the broker's data before the client does."""

    def __init__(self, port: int, delay: float = 0) -> None:
        self.requests: list[bytes] = []
        self.replies: list[bytes] = []
        self.on_reply: Callable[[bytes], None] = lambda data: None
        super().__init__(port, delay=delay)

    def carry(self, source: socket.socket, sink: socket.socket, muted: Any, to_broker: bool) -> None:
        def sendall(data: bytes) -> None:
            (self.requests if to_broker else self.replies).append(data)
            if not to_broker:
                self.on_reply(data)
            sink.sendall(data)

        super().carry(source, types.SimpleNamespace(sendall=sendall, shutdown=sink.shutdown), muted, to_broker)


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
    """Asks again if the gateway has run out of time."""
    rows: list[Any] = []

    def are_counted() -> bool:
        rows[:] = gateway.ask("GET", f"/v1/tasks?counts&{query}", token=token).json
        return all(row["complete"] or row["count"] == 1000 for row in rows)

    wait_until(are_counted, "the counts")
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
    for option in (("--contains", "binary"), ("--preview",)):
        contains(broker.run("task", "ls", *option, "-o", "table"), "(binary) ...binary.")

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
    equal((previews[erased], previews[blob]["size"]), (None, 2_400_000), "previews of an erased task and of a blob")
    contains(broker.run("task", "ls", "--contains", "secret", status=None).stderr, "blobs or references: 1")

    live = WebSocket(gateway, "/v1/live")
    live.send({"id": 1, "get": "tasks?queue=q&state=ready&contains=nothing", "every": 100})
    equal(live.receive()["search"], {"searched": 1, "blobs": 1, "not_kept": 0, "unreadable": 0}, "a live view")
    submit(gateway, "q", b"other")
    equal(live.receive()["search"]["searched"], 2, "a view of which only the counts have changed")
    live.close()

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
    equal(gateway.ask("GET", "/v1/queues/open", token=bob).json["ready"], 2, "the queue's page, from which the console takes a large count")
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

    large += [submit(gateway, "large", b"." * 65_536) for _ in range(400)]
    page = gateway.ask("GET", "/v1/tasks?queue=large&preview")
    listed = [row["id"] for row in page.json]
    assert 0 < len(listed) <= 512 + 8, f"{len(listed)} previews are more than 32 MiB and one batch"
    equal([*listed, int(page.headers["X-Next-Cursor"])], large[:len(listed) + 1], "where a list with previews goes on")
    gateway.stop()


def a_reply_that_is_full_loses_no_task(scratch: pathlib.Path) -> None:
    """A batch is planned by the sizes of its payloads, and these tasks have much longer errors."""
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    first = submit_orders(gateway, "orders", 220)
    broker.worker("orders", "printf 'no%4000s' way >&2; exit 100", "--count", 220, "--concurrency", 4, "--quiet").end()
    equal(search(gateway, "order", "state=dead")[:2], (list(range(first, first + 220)), {"searched": 220}), "the dead letters")
    gateway.stop()


def both_orders_count_the_same_tasks(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", queue_retention="0")
    gateway = Gateway(broker.url)
    broker.run("queue", "create", "q", "--history", "0")
    submit_orders(gateway, "q", 4)
    broker.worker("q", "wc -c", "--count", 4, "--quiet").end()
    broker.run("queue", "create", "results", "--history", "0", "--retention", "1h")
    submit_orders(gateway, "results", 3)
    broker.worker("results", "wc -c", "--count", 3, "--quiet").end()
    broker.run("compact")  # the broker no longer knows their types
    for query in ("", "newest", "state=done", "state=done&newest"):
        equal(search(gateway, "order", query)[:2], ([], {"not_kept": 7}), f"finished tasks {query}")
    gateway.stop()


def a_damaged_payload_is_counted_as_unreadable(scratch: pathlib.Path) -> None:
    settings = {"segment_size": "256KiB", "batch_size": "64KiB", "payload_max": "32KiB", "scrub_rate": "0"}
    broker = Broker(scratch / "data", **settings)
    gateway = Gateway(broker.url)
    tasks = [submit(gateway, "q", (b"secret %02d" % i).ljust(10_000, b".")) for i in range(60)]
    gateway.stop()
    broker.end(signal.SIGTERM)
    for segment in broker.data.glob("seg-*.log"):
        segment.write_bytes(segment.read_bytes().replace(b"secret 10", b"secret 1!"))

    broker = Broker(broker.data, **settings)
    gateway = Gateway(broker.url)
    for order in ("", "newest"):
        found, tally, _ = search(gateway, "secret", order)
        equal((sorted(found), tally), (tasks[:10] + tasks[11:], {"searched": 59, "unreadable": 1}), f"one damaged record {order}")
    gateway.stop()


def a_batch_that_the_broker_refuses_as_too_big_is_halved(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("queue", "create", "heavy", "--retention", "1h", "--history", "1h", "--history-payload", "all")
    with new_app(broker.url) as app:
        @app.register(queue="heavy", concurrency=32, headers={name: "." * 3900 for name in "abcd"})
        def heavy(ctx: hillock.Context, text: str) -> None:
            for i in range(32):
                ctx.step.run(f"{i}{'.' * 190}", lambda: 0)

        with app:
            handles = [heavy.submit("secret") for _ in range(200)]  # their rows in the history have more than 4 MiB
            for handle in handles:
                handle.result(WAIT_S)

    tasks = [handle.id for handle in handles]
    broker.end(signal.SIGTERM)  # it writes the rest of the history
    broker = Broker(broker.data)
    tap = Tap(broker.port)
    gateway = Gateway(tap.url)
    equal(search(gateway, "secret")[:2], (tasks, {"searched": len(tasks)}), "tasks whose steps are in the history")
    assert b"too large for one reply" in b"".join(tap.replies), "no batch was refused"
    gateway.stop()


def tasks_that_have_all_gone_cost_one_request(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    tap = Tap(broker.port)
    gateway = Gateway(tap.url)
    submit_orders(gateway, "vanishing", 200)
    admin = broker.ask("principal", "add", "ada", "--admin", "--with-token")["secret"]
    bob = gateway.ask("POST", "/v1/principals/bob?with-token", token=admin).json["secret"]

    def hide_them_once_listed(data: bytes) -> None:
        if b"vanishing" in data:
            tap.on_reply = lambda data: None
            gateway.ask("POST", "/v1/acl?effect=deny&principal=bob&verbs=see&target=vanishing", token=admin)
            tap.requests.clear()

    tap.on_reply = hide_them_once_listed
    equal(search(gateway, "order", token=bob)[:2], ([], {"not_kept": 200}), "tasks that went between the list and the payloads")
    assert len(tap.requests) < 50, f"{len(tap.requests)} requests"
    gateway.stop()


def a_slow_broker_does_not_fill_the_desks(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="30s")
    tap = Tap(broker.port, delay=0.15)  # ten states then take at least 3 s
    gateway = Gateway(tap.url)
    rows = gateway.ask("GET", "/v1/tasks?counts").json
    equal((len(rows), rows[0]["complete"], rows[-1]["complete"]), (10, True, False), "counts that have run out of time")

    # A caller gets three desks, so the fourth view waits. The answer to a bad view shows that those before it have given their orders.
    live = WebSocket(gateway, "/v1/live")
    tap.hold()
    for number, key in enumerate(("a", "b", "c", "replaced")):
        live.send({"id": number, "get": f"tasks?key={key}"})
    live.send({"id": 9, "get": "nothing"})
    equal(live.receive()["id"], 9, "the first answer")
    live.send({"id": 3, "get": "tasks?key=wanted"})
    live.send({"id": 9, "get": "nothing"})
    equal(live.receive()["id"], 9, "the second answer")
    tap.restore()
    equal(sorted(live.receive()["id"] for _ in range(4)), [0, 1, 2, 3], "the views")
    equal([key in b"".join(tap.requests) for key in (b"replaced", b"wanted")], [False, True], "what the broker was asked")
    live.close()
    gateway.stop()


def a_released_broker_can_be_searched(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", before=["sh", "-c", 'shift; exec "$0" "$@"', release("0.5.0") / "sbin/hillockd"])
    gateway = Gateway(broker.url)
    broker.run("queue", "create", "kept", "--history", "1h", "--history-payload", "all")
    tasks = [submit(gateway, "kept", b"secret"), submit(gateway, "q", b"." * 70_000 + b"secret")]
    submit(gateway, "q", b"other")
    broker.worker("kept", "wc -c", "--count", 1, "--quiet").end()
    for order, ids in (("", tasks), ("newest", tasks[::-1])):
        equal(search(gateway, "secret", order)[:2], (ids, {"searched": 3}), f"in memory and in the history {order}")
    equal(counts(gateway, "newest"), {"ready": "2", "done": "1"}, "counts")
    gateway.stop()


def states(c: Console) -> list[str]:
    return [text for text in c.texts(".states button") if not text.endswith(" 0")]


def searching(c: Console) -> None:
    odd = submit(c.gateway, "orders?group=g", f'{{"note": "{"." * 300}{MARKUP}"}}')
    c.broker.worker("orders", "exit 100", "--count", 1, "--quiet").end()
    first = submit_orders(c.gateway, "orders", 10_050)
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
    c.sees("only the matches in the payloads that were searched. Not searched: 1 stored as a blob", "dialog")
    c.press("Cancel")
    c.sees("11 tasks cancelled.")
    cancelled = [row["id"] for row in c.broker.ask("task", "ls", "--state", "cancelled")]
    equal(cancelled, [first + 1004, *range(first + 10_040, first + 10_050)], "what Cancel all has changed")

    c.go(f"tasks?queue=orders&contains=nowhere&cursor={first + 5}")
    c.sees("No more matches", ".empty")
    c.go("tasks?state=dead&contains=nowhere")
    c.sees("No match in the 1 payload that was searched", ".empty")
    c.go("tasks?state=scheduled&contains=x")
    c.sees("No payload was searched", ".empty")


def from_dead_letters_to_their_payloads(c: Console) -> None:
    disk, _ = (submit(c.gateway, "letters", payload) for payload in (b"disk is full", b"mail is refused"))
    c.broker.worker("letters", "cat >&2; exit 100", "--count", 2, "--quiet").end()
    [cause] = c.broker.ask("dlq", "ls", "letters", "--causes", "--text", "disk")
    for narrower in (f"cause={cause['cause']}", "text=disk"):
        c.go(f"dead?queue=letters&{narrower}")
        c.press("Search their payloads")
        c.sees("dead 1", ".states")
        c.fill(contains=" is " + ENTER)
        c.sees("Searched 1 payload.")
        equal(c.texts("td a"), [f"#{disk}"], narrower)
        c.press("Retry all…")
        c.sees("Retry 1 task?", "dialog")
        c.press("Close")
    c.gateway.ask("GET", f"/v1/tasks?state=ready&cause={cause['cause']}", status=400)


def what_a_page_asks_for(c: Console) -> None:
    tasks = [submit(c.gateway, "large", b"." * 65_536) for _ in range(32)]
    c.go("queues")
    c.value("""(window.views = [], WebSocket.prototype.send = new Proxy(WebSocket.prototype.send, {
        apply: (send, socket, [text]) => (views.push(JSON.parse(text)), send.call(socket, text)) }), 0)""")
    c.go(f"tasks/{tasks[0]}")
    trees = c.value("views.map(view => view.get).filter(get => get?.includes('/tree'))")
    equal({"preview" in tree for tree in trees}, {False}, "previews for a task without subtasks")
    parent = c.submit("parent")
    c.broker.worker("parent", f"{HILLOCK} --server {c.broker.url} submit part -p 'a small part'", "--count", 1, "--quiet").end()
    c.go(f"tasks/{parent}")
    c.sees("a small part", ".payload")
    equal(c.texts("[aria-label=Tasks] td a"), [f"#{parent + 1}"], "the subtasks")

    c.go("tasks?queue=large")
    c.until("views.some(view => view.get?.includes('preview') && view.every >= 8192)")
    c.sees("ready 32", ".states")
    c.value("""(views.length = 0, (async () => { const { refine, draw } = await import('/console/dom.js');
        for (const type of ['l', 'la', 'large']) { refine({ type }); draw(); } })())""")
    c.until("views.some(view => view.get?.includes('counts'))")
    counted = c.value("views.map(view => view.get).filter(get => get?.includes('counts'))")
    equal({"type=large" in view for view in counted}, {True}, "counts only for the last text")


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
        for step in (searching, from_dead_letters_to_their_payloads, what_a_page_asks_for, charts, a_task_that_has_failed,
                     frames_of_each_language):
            step(c)
            equal(c.log(), [], f"the browser's log after {step.__name__}")
    c.gateway.stop()


if __name__ == "__main__":
    main([a_text_is_found_however_it_is_stored, a_search_says_what_it_has_left_out, a_search_has_the_permissions_of_its_caller,
          a_long_search_goes_on_where_it_has_stopped, a_reply_that_is_full_loses_no_task, both_orders_count_the_same_tasks,
          a_damaged_payload_is_counted_as_unreadable, a_batch_that_the_broker_refuses_as_too_big_is_halved,
          tasks_that_have_all_gone_cost_one_request, a_slow_broker_does_not_fill_the_desks, a_released_broker_can_be_searched,
          in_a_browser])
