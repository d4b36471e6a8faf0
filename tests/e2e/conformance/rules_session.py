"""Frames, connections and errors: sections 1 to 4, 6, 13 and 14 of docs/protocol.md."""

import re
import signal
import struct
import time

from broker import wait_until
from rules import PAGE, Client, World, code, pick, rule, same, spec
from rules_gateway import principal
from wire import CODES, KINDS, SIGNALS, crc32c, frame


def submit(payload: bytes, **more: int) -> bytes:
    return frame("SUBMIT", {"producer": 1, "first_seq": 1, "head": spec("TaskHead", type="t"), "sizes": [1], "crc": crc32c(b"x"), **more},
                 payload, 7)


@rule("1.1 3.6", heartbeat="300ms")
def signs_of_life(_: World, c: Client) -> None:
    example = bytearray.fromhex("".join(re.findall(r"^    ((?:[0-9a-f]{2} ?)+)$", PAGE, re.M)))
    example[6] = 255  # flags
    c.socket.sendall(example)
    pong = c.expect("PONG")
    same((pong["echo"], pong.correlation), (0xFEDCBA9876543210, 0x04030201))
    same(c.read(time.monotonic() + 30).kind, "PING")
    while c.socket.recv(4096):
        pass


@rule("1.2 1.4 1.5", frame_timeout="100ms")
def what_breaks_the_stream_is_fatal(w: World, _: Client) -> None:
    def header(size: int, meta: int) -> bytes:
        return struct.pack("<IHHII", size, KINDS["PING"], 0, meta, 0)
    for raw, want in ((header(12, 8), "MALFORMED"), (header(8, 16), "MALFORMED"), (header(1 << 30, 8), "TOO_BIG"),
                      (header(8, 8) + b"\xff" * 8, "MALFORMED"), (frame("PING", {}, b"x"), "MALFORMED"), (submit(b"xy"), "MALFORMED"),
                      (submit(b"x" + bytes(8)), "MALFORMED"), (header(8, 8), "TIMEOUT")):
        c = w.client()
        c.socket.sendall(raw)
        same(c.error(), (want, True))
        c.ends()


@rule("1.3 3.1 4.1 6.1")
def a_refused_frame_changes_nothing(w: World, c: Client) -> None:
    same(crc32c(b"123456789"), 0xE3069283)
    for raw, want, kind in ((submit(b"y"), "INTEGRITY_MISMATCH", 16), (struct.pack("<IHHII", 0, 999, 0, 0, 7), "UNKNOWN_KIND", 999),
                            (frame("HELLO", {"versions": [1], "session": c.session}, b"", 7), "NOT_READY", 1),
                            (frame("CALL_CREDIT", {}, b"", 7), "UNKNOWN_KIND", 103)):
        c.socket.sendall(raw)
        error = c.expect("ERROR")
        same((*pick(error, "code fatal kind"), error.correlation), (want, False, kind, 7))
    same(c.put(), 1)
    early = w.client(hello=False)
    early.send("PING")
    same(early.error(), ("NOT_READY", True))


@rule("2.1")
def limits_are_where_the_page_says(_: World, c: Client) -> None:
    for field in ("type", "queue", "key", "trace", "correlation"):
        c.put(**{field: "x" * 255})
        refusal = c.offer(**{field: "x" * 256})
        same((code(refusal), field in refusal["text"]), ("TOO_BIG", True))
    same([code(c.offer(priority=n)) for n in (31, 32)], ["OK", "INVALID_INPUT"])
    same([code(c.offer(count=n)) for n in (16384, 16385)], ["OK", "TOO_BIG"])
    same([code(c.offer(headers=[{"name": "a", "value": "b"}] * n)) for n in (64, 65)], ["OK", "TOO_BIG"])
    same([code(c.entries(*[{}] * n)) for n in (256, 257)], ["OK", "TOO_BIG"])


@rule("3.2 13.1")
def hello_agrees_on_what_both_have(w: World, c: Client) -> None:
    same(pick(w.greet(versions=[9, 1], features=1 << 60 | 5)[1], "version features resumed"), (1, 5, False))
    same(pick(w.greet(versions=[9])[1], "code fatal"), ("VERSION", True))
    first = w.client(identity="press")
    same(code(w.greet(identity="press")[1]), "DUPLICATE_SESSION")
    w.client(identity="press", force=True)
    same(code(first.expect("GOODBYE")), "DISPLACED")
    c.put()
    w.client(vnet="lab").work().no_task()
    same(code(c.offer(redelivery=9)), "INVALID_INPUT")
    old = w.client(features=0)
    old.serve("t")
    old.task()
    old.none("REPLY")


@rule("3.8")
def a_hello_is_late_once_its_client_has_used_a_connection(w: World, _: Client) -> None:
    for identity in "", "only":
        first = w.client(series=1, identity=identity, force=True).work()
        first.send("GOODBYE")
        first.ends()

        successor = w.client(identity=identity, force=True).work()
        for series in 1, 2 ** 32 - 1:  # the second is an earlier one
            same(code(w.greet(session=first.session, series=series, identity=identity, force=True)[1]), "DUPLICATE_SESSION")
        successor.none("GOODBYE")

        for series in 2, 2 ** 31, 0:  # the next series, a program that reuses the id, and an old client
            again = w.client(session=first.session, series=series, identity=identity, force=True)
            again.send("GOODBYE")
            again.ends()


@rule("3.8")
def any_attempt_of_a_series_can_get_the_session_until_one_is_used(w: World, c: Client) -> None:
    lost = w.client(series=7, identity="only", force=True)
    lost.send("PING")
    lost.close()
    wait_until(lambda: w.greet(session=lost.session, series=7, identity="only", force=True)[1].kind == "WELCOME", "the second attempt wins")

    winner = w.clients[-1].work()
    c.put()
    held = winner.ref()
    winner.close()
    wait_until(lambda: c.do("WorkerList")["workers"][0]["away"], "the session is in its grace period")
    same(code(w.greet(session=lost.session, series=7, identity="only")[1]), "DUPLICATE_SESSION")

    resumed = w.client(session=lost.session, series=8, identity="only", resume=True)
    resumed.entries({"credit": 1}, held=[held])
    resumed.none("SIGNALS", "DELIVER")
    same(resumed.welcome["resumed"], True)


@rule("3.8", login_failures_max=3)
def a_series_counts_once_for_each_wrong_token(w: World, c: Client) -> None:
    principal(c, "ops", admin=True)

    def answer(series: int, token: str) -> str:
        return code(w.greet(session=bytes(16), series=series, token=token)[1])
    same([answer(1, "wrong") for _ in range(8)], ["PERMISSION"] * 8)
    same([answer(2, "wrong"), answer(2, "other")], ["PERMISSION"] * 2)

    guesses = (answer(2, f"guess {number}") for number in range(8))
    assert "RESOURCE_EXHAUSTED" in guesses


@rule("3.3 3.5", cancel_grace="30s")
def a_session_goes_on_over_a_cut(w: World, c: Client) -> None:
    worker = w.client().work()
    task = c.put(count=2, want_result=True)
    held, _ = worker.ref(), worker.ref()
    same(code(w.greet(session=worker.session, resume=True)[1]), "DUPLICATE_SESSION")
    c.do("TaskCancel", tasks=[task])
    same(worker.signal(), SIGNALS["Cancel"])
    worker = w.resume(worker)
    assert worker.welcome["resumed"]
    c.put()
    worker.no_task()
    worker.entries({"credit": 2}, held=[held])
    same(sorted(pick(worker.ref(), "task attempt") for _ in range(2)), [(task + 1, 2), (task + 2, 1)])
    worker.sync()
    said = {(item["ref"]["task"], item["signal"]) for m in worker.waiting if m.kind == "SIGNALS" for item in m["items"]}
    assert (task, SIGNALS["Cancel"]) in said
    c.close()
    worker.sync()
    worker.settle("Cancelled", held)
    same(list(w.resume(c).results(1)), [task])


@rule("3.4 4.2")
def a_broker_says_goodbye_and_comes_back_in_a_new_epoch(w: World, c: Client) -> None:
    kicked = w.client(client="kicked").work()
    c.do("WorkerKick", "kicked")
    same(code(kicked.expect("GOODBYE")), "CANCELLED")
    w.restart(signal.SIGTERM)
    goodbye, again = c.expect("GOODBYE"), w.resume(c).welcome
    same((code(goodbye), goodbye["retry_after_ms"] > 0), ("UNAVAILABLE", True))
    same(pick(again, "resumed store"), (False, c.welcome["store"]))
    assert again["epoch"] > c.welcome["epoch"] and again["address"] != c.welcome["address"]


@rule("4.3 4.4 14.1")
def frames_are_handled_in_order_however_they_are_answered(w: World, c: Client) -> None:
    for n in range(1, 21):
        c.submit(1, n, [bytes([n])], type="t")
    assert all(run["first_seq"] == run["first_task"] for run in c.confirms(20))
    worker = w.client(features=0)
    worker.serve("t")
    for n in range(1, 21):
        task = worker.task()
        same((task["payload"], worker.settle("Complete", task["ref"])), (bytes([n]), ("OK", "Done")))
        worker.send("CREDIT", items=[{"entry": 1, "credit": 1}])


@rule("6.2")
def page_and_schema_have_the_same_numbers(_: World, c: Client) -> None:
    same({name: int(n) for n, name in re.findall(r"^\| (\d+) \| (\w+) \| (?:yes|no) ", PAGE, re.M)}, CODES)
    kinds = re.findall(r"^\| ([A-Z_]+) \| (\d+) \| ([CB])", PAGE, re.M)
    same({name: int(n) for name, n, _ in kinds}, KINDS)
    for name in (name for name, _, by in kinds if by == "B"):
        c.send(name)
        same(c.error(), ("UNKNOWN_KIND", False))
