"""What docs/protocol.md asks of a client, of the Python package. A script plays the broker, with the frames of wire.py."""

import concurrent.futures
import functools
import hashlib
import io
import pathlib
import queue
import select
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from broker import WAIT_S, wait_until
from package import hillock, raises
from rules import TESTED, TESTS, Client, Table, pick, same, spec
from wire import CODES, KINDS, SCHEMA, SIGNALS, crc32c, frame

VERBS = {number: name for name, number in SCHEMA.enums["ReportVerb"][1].items()}
begin = concurrent.futures.ThreadPoolExecutor(8).submit


class Script(Client):
    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.listener.settimeout(WAIT_S)
        self.url = f"tcp://127.0.0.1:{self.listener.getsockname()[1]}"

    def accept_open(self) -> socket.socket:
        """On a busy machine the client starts further attempts, and closes them at the first WELCOME."""
        while True:
            accepted, hang_up = self.listener.accept()[0], select.poll()
            hang_up.register(accepted, select.POLLRDHUP)
            if not hang_up.poll(0):
                return accepted
            accepted.close()

    def accept(self) -> Table:
        self.socket, self.buffer, self.waiting = self.accept_open(), bytearray(), []
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.hello = self.expect("HELLO")
        return self.hello

    def greet(self, **more: Any) -> None:
        self.accept()
        self.send("WELCOME", **{"version": 1, "features": 15, "heartbeat_ms": 60000, "payload_max": 1 << 20, "window_max": 2, "store": 1,
                                "blob_chunk": 4, **more})
        self.sync()

    def cut(self, **more: Any) -> None:
        self.close()
        self.greet(**more)

    def sync(self) -> None:
        for echo in (1, 2):
            self.send("PING", echo=echo, correlation=7)
            pong = self.expect("PONG")
            same((pong["echo"], pong.correlation), (echo, 7))

    def item(self, kind: str, data: bytes, item: Table, **more: Any) -> None:
        self.send(kind, data, items=[{"size": len(data), **item}], crc=crc32c(data), **more)

    def refuse(self, m: Any, **values: int) -> None:
        self.socket.sendall(frame("ERROR", {"kind": KINDS[m.kind], **values}, b"", m.correlation))

    def confirm(self, sequence: int, code: str = "OK", **more: Any) -> None:
        self.send("CONFIRMS", runs=[{"first_seq": sequence, "first_task": 100 + sequence, "count": 1, "code": CODES[code]}], **more)

    def served(self) -> Table:
        self.send("REPLY", correlation=(serve := self.expect("SERVE")).correlation)
        return serve

    def entry(self, c: Any, handler: Any) -> int:
        taken, serve = begin(c.serve, "t", handler), self.served()
        taken.result()
        return serve["entries"][0]["id"]

    def deliver(self, entry: int, task: int, kind: int = 0, **more: Any) -> Table:
        self.item("DELIVER", b"x", {"task": task, "attempt": 2}, entry=entry, epoch=3, head=spec("TaskHead", type="t", payload=kind),
                  **more)
        return {"task": task, "attempt": 2, "epoch": 3}

    def reported(self, verb: str, code: str = "") -> Table:
        """The next report of this verb; with a code it is answered."""
        item = wait_until(lambda: [one for one in self.expect("REPORT")["items"] if VERBS[one["verb"]] == verb], verb)[0]
        if code:
            self.send("REPORTED", items=[{**item, "code": CODES[code], "number": item["app_code"]}])
        return item


def duty(numbers: str) -> Callable[[Callable[[Script, Any], None]], None]:
    def register(test: Callable[[Script, Any], None]) -> None:
        @functools.wraps(test)
        def run(_: pathlib.Path) -> None:
            c = hillock.blocking.Client((b := Script()).url)
            try:
                b.greet()
                test(b, c)
            finally:
                b.listener.close()
                b.close()
                c.close(0)
                hillock.close()
        TESTS.append(run)
        TESTED.update(numbers.split())
    return register


@duty("1.1 1.2 1.3 1.4 1.5 3.1 3.5 6.1")
def what_is_unknown_is_passed_over_and_what_is_broken_ends_the_connection(b: Script, _: Any) -> None:
    def header(size: int, meta: int, kind: int = KINDS["PING"]) -> bytes:
        return struct.pack("<IHHII", size, kind, 255, meta, 0)
    session = b.hello["session"]
    same((b.hello["resume"], len(session)), (False, 16))
    b.socket.sendall(header(8, 8, 999) + bytes(8))
    b.sync()
    for raw in (header(12, 8), header(8, 16), header(1 << 30, 8), header(8, 8) + b"\xff" * 8,
                frame("RESULTS", {"items": [{"size": 1}], "crc": 1}, b"x"), frame("RESULTS", {"items": [{"size": 9}]})):
        b.socket.sendall(raw)
        b.ends()
        b.greet()
        same(pick(b.hello, "session resume"), (session, True))
    b.close()
    b.accept()
    same(b.read(time.monotonic() + 0.02), None)
    b.send("ERROR", code=CODES["DUPLICATE_SESSION"], fatal=True)
    b.ends()
    b.greet()


@duty("3.6 4.2 17.1 17.2")
def it_leaves_a_silent_broker_and_goes_where_it_is_sent(b: Script, c: Any) -> None:
    b.close()
    b.accept()
    b.send("WELCOME", heartbeat_ms=40, store=1)
    same(b.read(time.monotonic() + WAIT_S).kind, "PING")
    silent, heir = b.socket, Script()
    b.accept()
    silent.close()
    b.send("ERROR", code=CODES["UNAVAILABLE"], fatal=True, nodes=f"{heir.url},{b.url}")
    heir.greet()
    heir.send("GOODBYE", code=CODES["UNAVAILABLE"], nodes=f"{b.url},{heir.url}")
    b.greet()
    b.send("GOODBYE", code=CODES["DISPLACED"])
    with raises("DISPLACED"):
        c.submit("t")


@duty("4.3 4.4 5.8 5.9 5.10 5.11 15.5")
def a_submission_is_kept_under_its_sequence_until_it_is_resolved(b: Script, c: Any) -> None:
    (first, sent), (second, _) = [(begin(c.submit, "t", text), b.expect("SUBMIT")) for text in "ab"]
    third = begin(c.submit, "t", "c")
    b.none("SUBMIT")
    b.cut()
    same(pick(b.expect("SUBMIT"), "producer first_seq sizes crc confirm"), (sent["producer"], 1, [1, 1], crc32c(b"ab"), 0))
    b.confirm(2)
    b.confirm(1, "RESOURCE_EXHAUSTED", retry_after_ms=1)
    same((second.result(), pick(b.expect("SUBMIT"), "first_seq resolved_below sizes"), first.done()), (102, (1, 1, [1]), False))
    b.confirm(1)
    same(pick(b.expect("SUBMIT"), "first_seq resolved_below"), (3, 3))
    b.confirm(3)
    same((first.result(), third.result()), (101, 103))


@duty("4.1 6.2 9.2")
def a_refusal_has_its_code_and_nothing_is_tried_before_its_time(b: Script, c: Any) -> None:
    for name, code in {**CODES, "999": 999}.items():
        if code:
            asked = begin(c.submit, "t")
            b.refuse(b.expect("SUBMIT"), code=code, retry_after_ms=600000)
            if name == "SPILL":
                b.send("BLOB_STATE", upload=b.expect("BLOB_PUT")["upload"], code=code, retry_after_ms=600000)
            error = asked.exception()
            same((error.name, error.code, error.retry_after), (name, code, 600))
    asked = begin(c.request, "stats")
    b.send("REPLY", correlation=b.expect("REQUEST").correlation, code=CODES["UNSUPPORTED"])
    same(asked.exception().name, "UNSUPPORTED")


@duty("3.3 7.1 7.2 7.3 7.4 7.5 7.7 7.10")
def a_worker_names_what_it_holds_and_keeps_what_is_not_answered(b: Script, c: Any) -> None:
    entry = b.entry(c, lambda job: (item for item in "ab"))
    ref = b.deliver(entry, 5, yields=[1])
    same(pick(b.reported("Yield"), "ref app_code"), (ref, 1))
    b.cut(epoch=4)
    same([m.kind for m in b.waiting], ["SERVE", "REPORT"])
    serve = b.served()
    same((serve["held"], pick(serve["entries"][0], "id credit next")), ([ref], (entry, 0, 1)))
    for verb, code in (("Yield", "AGAIN"), ("Yield", "OK"), ("Complete", "DISK_FULL"), ("Complete", "STALE_LEASE")):
        same(b.reported(verb, code)["ref"], ref)
    same(b.expect("CREDIT")["items"], [{"entry": entry, "credit": 1}])
    b.sync()
    b.cut()
    same(b.served()["held"], [])
    b.none("REPORT")


@duty("7.6 7.11 13.1")
def signals_stop_the_work_of_their_token_and_later_values_do_no_harm(b: Script, c: Any) -> None:
    jobs: queue.Queue[Any] = queue.Queue()

    def work(job: Any) -> None:
        jobs.put(job)
        job.extend(2)
        wait_until(job.check, "its end")
    entry = b.entry(c, work)
    for task, name in enumerate(("Cancel", "Interrupt", "LeaseLost"), 1):
        ref, job = b.deliver(entry, task, kind=9), jobs.get(timeout=WAIT_S)
        same((b.reported("Start")["ref"], b.reported("Extend")["delay_ms"], job.kind, job.payload), (ref, 2000, 9, b"x"))
        b.send("SIGNALS", items=[{"ref": ref, "signal": 99}, {"ref": {**ref, "attempt": 1}, "signal": SIGNALS[name]}])
        b.sync()
        same(job.cancelled, False)
        b.send("SIGNALS", items=[{"ref": ref, "signal": SIGNALS[name]}])
        b.expect("CREDIT")
        b.none("REPORT") if name == "LeaseLost" else b.reported("Cancelled", "OK")
    updates = c.updates(9, timeout=WAIT_S)
    b.item("UPDATES", b"", {"task": 9, "kind": 99})
    b.item("RESULTS", b"fine", {"task": 9, "state": 99})
    same([update.data for update in updates], [b"fine"])


@duty("3.4 8.1 8.2")
def results_are_asked_for_again_after_a_gap_a_refusal_and_a_cut(b: Script, c: Any) -> None:
    updates = c.updates(9, timeout=WAIT_S)
    same(b.expect("AWAIT")["from_yield"], [0])
    for number in (0, 0, 2, 3):
        b.item("UPDATES", b"", {"task": 9, "kind": 3, "number": number})
    same((next(updates).number, (asked := b.expect("AWAIT"))["from_yield"]), (0, [1]))
    b.refuse(asked, code=CODES["RESOURCE_EXHAUSTED"])
    same(b.expect("AWAIT")["from_yield"], [1])
    b.cut()
    same(b.expect("AWAIT")["from_yield"], [1])
    with raises("TIMEOUT"):
        c.result(8, 0.01)
    same(b.expect("FORGET")["tasks"], [8])
    b.cut(store=2)
    with raises("NOT_FOUND", "data was replaced"):
        next(updates)


@duty("11.4")
def an_event_without_an_answer_is_sent_again_under_its_id(b: Script, c: Any) -> None:
    published, first = begin(c.publish, "t"), b.expect("PUBLISH")
    b.cut()
    same(b.expect("PUBLISH"), first)
    b.send("PUBLISHED", items=[{"number": first["number"], "status": 2}])
    same(published.result(), 0)


@duty("11.7")
def events_are_held_back_only_while_the_broker_says_so(_: Script, __: Any) -> None:
    def publish() -> None:
        hillock.publish(1, url=b.url)

    def recall() -> None:
        b.send("INTEREST", type="int", wanted=True, number=77)
        same(pick(b.expect("INTEREST"), "wanted number query"), (True, 77, False))
    b = Script()
    published = begin(publish)
    b.accept()
    b.send("WELCOME", heartbeat_ms=60000, store=1)
    for end in (recall, b.cut):
        query = b.expect("INTEREST")
        b.send("INTEREST", correlation=query.correlation, type="int", number=query["number"], ttl_ms=600000)
        published.result()
        publish()
        b.none("PUBLISH", "INTEREST")
        end()
        published = begin(publish)
    b.send("PUBLISHED", items=[{"number": b.expect("PUBLISH")["number"]}])  # its query had no answer
    published.result()
    b.close()


@duty("12.3")
def a_watch_begins_anew_where_something_was_missed(b: Script, c: Any) -> None:
    with c.watch("t") as changes:
        watch = b.expect("WATCH")
        b.send("CHANGES", watch=watch["watch"], begin=True, end=True, revision=4)
        same(next(changes), [])
        b.send("CHANGES", watch=watch["watch"], before=4, revision=5, items=[{"kind": 99, "entry": {"service": "t"}}])
        same(len(next(changes)), 1)
        for before in (6, 7):
            b.send("CHANGES", watch=watch["watch"], before=before, revision=before + 1)
        same(b.expect("WATCH"), watch)
        b.none("WATCH")
        b.cut()
        same(b.expect("WATCH"), watch)
    b.expect("UNWATCH")


@duty("12.6 12.7")
def a_holder_keeps_to_its_credit_and_a_caller_asks_nothing_twice(b: Script, c: Any) -> None:
    ended = threading.Event()

    def parts(_: Any) -> Iterator[bytes]:
        try:
            while True:
                yield bytes(256 << 10)
        finally:
            ended.set()
    entry = b.entry(c, parts)
    for call, name in enumerate(("hillock.Ping", "t"), 1):
        b.item("INVOKE", b"x", {"call": call}, entry=entry, stream=True, head=spec("EventHead", type=name))
    same([pick(item, "call size") for item, _ in b.answers(3)], [(1, 1), (2, 256 << 10), (2, 256 << 10)])
    b.none("ANSWER")
    b.send("CALL_CREDIT", call=2, bytes=100)
    b.answers()
    b.send("CALL_CANCEL", calls=[2])
    assert ended.wait(WAIT_S)
    b.none("ANSWER")
    called, _ = begin(c.call, "t"), b.expect("CALL")
    b.cut()
    same(called.exception().name, "NETWORK")
    b.none("CALL")


@duty("12.9")
def a_reservation_notice_holds_for_one_connection(b: Script, c: Any) -> None:
    entry, seen = b.entry(c, lambda _: b""), []
    c._client._live.follow_reservations(entry, seen.append)
    for state in (2, 4, 2):
        b.send("BINDING", binding=0, state=state, legs=[{"session": 1, "entry": entry}])
    b.sync()
    b.cut()
    same((b.hello["features"] & 128, seen), (128, [True, False, True, False]))


@duty("16.2 16.3 16.5")
def an_upload_keeps_to_its_credit_and_a_download_to_its_digest(b: Script, c: Any) -> None:
    put, digest = begin(c.put_blob, b"abcdefgh"), hashlib.sha256(b"abcdefgh").digest()
    for number, (offset, credit, want) in enumerate(((0, 6, [(0, 4), (4, 2)]), (4, 7, [(4, 3)]), (0, 99, [(0, 4), (4, 4)]))):
        if number:
            b.cut()
        same((upload := b.expect("BLOB_PUT"))["number"], number)
        b.send("BLOB_STATE", upload=upload["upload"], number=number + 1, offset=offset, credit=credit)
        same([pick(b.expect("BLOB_CHUNK"), "offset size") for _ in want], want)
        b.none("BLOB_CHUNK")
    same(pick(b.expect("BLOB_END"), "digest size"), (digest, 8))
    b.send("BLOB_STATE", upload=upload["upload"], stored=True, digest=digest, size=8)
    got = begin(c.get_blob, put.result(), io.BytesIO())
    b.send("BLOB_DATA", b"abcdefgX", read=b.expect("BLOB_GET")["read"], size=8, end=True)
    same(got.exception().name, "INTEGRITY_MISMATCH")
    wait_until(lambda: b.expect("BLOB_MORE")["damaged"], "it says so")


@duty("7.13")
def a_waiting_task_goes_back_when_it_is_recalled_or_expires(b: Script, c: Any) -> None:
    gate, ran = threading.Event(), []
    taken, serve = begin(c.serve, "t", lambda job: ran.append(job.task) or gate.wait(WAIT_S) and b"", prefetch=2), b.served()
    taken.result()
    entry = serve["entries"][0]["id"]
    running = b.deliver(entry, 1, start_first=True)
    same(b.reported("Start")["ref"], running)
    recalled, _ = b.deliver(entry, 2, start_first=True), b.deliver(entry, 3, start_first=True, expires_ms=1)
    b.send("SIGNALS", items=[{"ref": ref, "signal": SIGNALS["Cancel"], "code": CODES["EXPIRED"]} for ref in (running, recalled)])
    b.sync()
    time.sleep(0.002)  # the expiry began before the sync
    gate.set()
    ends: dict[int, str] = {}
    while len(ends) < 3:
        ends.update({one["ref"]["task"]: VERBS[one["verb"]] for one in b.expect("REPORT")["items"] if VERBS[one["verb"]] != "Start"})
    same((ends, ran), ({1: "Complete", 2: "Release", 3: "Release"}, [1]))


@duty("17.4")
def calls_wait_for_the_end_of_a_move(b: Script, c: Any) -> None:
    waiting, first = begin(c.call, "t", "x", wait=True), b.expect("CALL")["first"]
    for stage in (1, 2):
        b.send("MOVE", stage=stage)
        same(b.expect("MOVE")["stage"], stage)
    held = begin(c.call, "t", "y")
    b.item("ANSWER", b"", {"call": first, "code": CODES["UNAVAILABLE"]})
    b.none("CALL")
    b.send("GOODBYE", code=CODES["UNAVAILABLE"], stay=True)
    b.expect("HELLO")
    b.send("WELCOME", version=1, features=15, heartbeat_ms=60000, payload_max=1 << 20, store=1)
    for answer in (b"again", b"held"):
        b.item("ANSWER", answer, {"call": b.expect("CALL")["first"], "session": 1})
    same((waiting.result(), held.result()), (b"again", b"held"))
