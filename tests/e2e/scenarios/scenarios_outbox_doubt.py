"""Outbox rows that may already have been sent: each is sent again under its key or held, and never becomes a second task.

Usage: run.py scenarios_outbox_doubt BUILD_DIR [TEST...]"""

import contextlib
import itertools
import json
import os
import pathlib
import select
import signal
import socket
import struct
import tempfile
import threading
import time

import postgres
from broker import WAIT_S, Broker, Skip, equal, main, wait_until
from outbox import Outbox, Relay, keys, require_outbox
from wire import KINDS


class SlowLine:
    """A relay's first connection to the broker. From the first SUBMIT on, its frames are kept until deliver(), also if the relay has died.
    Later connections are not delayed."""

    def __init__(self, box: Outbox) -> None:
        self.box, self.listener = box, socket.create_server(("127.0.0.1", 0))
        self.kept: list[bytes] = []
        self.broker = socket.create_connection(("127.0.0.1", box.broker.port))
        self.answered = threading.Event()

    def relay(self, *options: object) -> Relay:
        threading.Thread(target=self.forward, daemon=True).start()
        return Relay(f"tcp://127.0.0.1:{self.listener.getsockname()[1]}", self.box.url, *options).active()

    def forward(self) -> None:
        client = self.listener.accept()[0]
        threading.Thread(target=self.answer, args=[client], daemon=True).start()
        with contextlib.suppress(OSError), client.makefile("rb") as frames:
            while len(header := frames.read(16)) == 16:
                size, kind = struct.unpack_from("<IH", header)
                frame = header + frames.read(size)
                if self.kept or kind == KINDS["SUBMIT"]:
                    self.kept.append(frame)
                else:
                    self.broker.sendall(frame)
        while True:
            with contextlib.suppress(OSError), self.listener.accept()[0] as client, \
                    socket.create_connection(("127.0.0.1", self.box.broker.port)) as broker:
                while data := (source := select.select([client, broker], [], [])[0][0]).recv(65536):
                    (broker if source is client else client).sendall(data)

    def answer(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := self.broker.recv(65536):
                if self.kept:
                    self.answered.set()
                else:
                    client.sendall(data)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)
        self.answered.set()

    def wait(self) -> None:
        wait_until(lambda: self.kept, "a submission")

    def deliver(self) -> None:
        """Returns when the broker has answered, or has closed the connection."""
        with contextlib.suppress(OSError):
            self.broker.sendall(b"".join(self.kept))
        assert self.answered.wait(WAIT_S)


def lose_confirm(box: Outbox, *relay_options: object, **options: object) -> str:
    """Returns a row that has its task in the queue t.Work, though the outbox does not know that."""
    relay = (line := SlowLine(box)).relay(*relay_options)
    row = box.submit("t.Work", "1", **options)
    line.wait()
    relay.kill_group()
    line.deliver()
    return row


def a_repeat_that_arrives_after_the_key_window_is_refused(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    row = lose_confirm(box, key="a", key_window_ms=5000)
    relay = (line := SlowLine(box)).relay()
    wait_until(lambda: line.kept or box.status(row)[0] == "held", "the repeat")  # held only on a very slow machine
    relay.kill_group()
    time.sleep(5.1)
    if line.kept:
        line.deliver()
    box.relay()
    box.reaches(held=1)
    box.has_exactly("t.Work", 1)


def a_first_attempt_cannot_arrive_after_a_full_queue_has_refused_the_repeat(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.broker.run("queue", "create", "t.Full", "--length-max", "1")
    box.broker.run("submit", "t.Full", "--payload", "1")
    first = (line := SlowLine(box)).relay("--key-window", "4s")
    box.submit("t.Full", "2")
    line.wait()
    first.kill_group()
    second = box.relay("--key-window", "4s")
    second.wait_for("QUEUE_FULL|row held")
    second.end(signal.SIGTERM)
    box.broker.run("queue", "set", "t.Full", "--length-max", "0")
    line.deliver()
    time.sleep(8.1)
    box.ask("retry", "--state", "held")  # if the machine was slow
    box.relay()
    box.reaches(sent=1)
    box.has_exactly("t.Full", 2)


def the_clock_of_the_database_does_not_decide_the_age_of_a_key(scratch: pathlib.Path) -> None:
    require_outbox()
    if not (library := next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)):
        raise Skip("it needs libfaketime")
    with tempfile.NamedTemporaryFile("w") as clock:
        os.chmod(clock.name, 0o644)
        pathlib.Path(clock.name).write_text("+0\n")
        env = {"LD_PRELOAD": str(library), "FAKETIME_TIMESTAMP_FILE": clock.name, "FAKETIME_NO_CACHE": "1", "DONT_FAKE_MONOTONIC": "1"}
        with postgres.Postgres(env=env) as database:
            box = Outbox(scratch, database=database)
            lose_confirm(box, "--key-window", "1s")
            pathlib.Path(clock.name).write_text("-1d\n")
            assert float(box.sql("SELECT extract(epoch FROM now())")) < time.time() - 80000
            time.sleep(2.1)
            box.relay()
            box.reaches(waiting=0)
            box.has_exactly("t.Work", 1)
            equal(box.ask("status")["held"], 1, "the held rows")


def a_longer_window_does_not_revive_an_expired_key(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.broker.run("queue", "create", "t.Work", "--dedup-window", "1s")
    row = lose_confirm(box, key="a")
    time.sleep(1.1)
    box.broker.run("queue", "set", "t.Work", "--dedup-window", "1h")
    box.relay()
    box.reaches(waiting=0)
    box.has_exactly("t.Work", 1)
    equal(box.status(row)[0], "held", "the state")


def a_window_that_was_shorter_meanwhile_does_not_drop_a_key(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    lose_confirm(box, key="a")
    for window in "1s", "1d":
        box.broker.end(signal.SIGTERM)
        box.broker = Broker(scratch / "data", key_window=window)
        time.sleep(1.1)
        box.broker.run("submit", "t.Other")  # keys expire when a record is applied
    box.relay()
    box.reaches(sent=1)
    box.has_exactly("t.Work", 1)


def a_frozen_relay_sends_nothing_when_it_wakes_after_the_window(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    frozen = (line := SlowLine(box)).relay("--key-window", "8s")
    box.fill("t.Work", 200, "CASE WHEN n % 2 = 0 THEN jsonb_build_object('unique', n::text) ELSE '{}' END")
    line.wait()
    frozen.process.send_signal(signal.SIGSTOP)
    box.broker.end(signal.SIGKILL)
    box.broker = Broker(scratch / "data", port=box.broker.port)
    other = box.relay("--key-window", "8s")
    wait_until(lambda: box.ask("status")["waiting"] == 0, "the takeover")
    box.ask("retry", "--state", "held")  # if the machine was slow
    box.has_exactly("t.Work", 200)
    time.sleep(8.1)  # the broker forgets the keys
    frozen.process.send_signal(signal.SIGCONT)
    frozen.wait_for("no longer active")
    other.end(signal.SIGTERM)
    box.task_of(box.submit("t.Other"))
    equal(box.broker.ask("queue", "show", "t.Work")["submitted_total"], 200, "the tasks")


def a_long_outage_holds_only_the_rows_that_may_have_been_sent(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    relay = (line := SlowLine(box)).relay("--key-window", "1s")
    box.sql("BEGIN; SELECT hillock.submit('t.Ordered', n::text::bytea, '{\"order_key\": \"k\"}') FROM generate_series(1, 3) n;"
            "SELECT count(hillock.submit('t.Work', n::text::bytea)) FROM generate_series(1, 3000) n; COMMIT")
    line.wait()
    claimed = box.claimed()
    relay.kill_group()
    box.broker.end(signal.SIGKILL)
    box.fill("t.Ordered", 5, "'{\"order_key\": \"k\"}'", first=4)
    time.sleep(1.1)
    box.broker = Broker(scratch / "data")
    relay = box.relay()
    box.reaches(held=claimed, waiting=2, sent=3003 - claimed)
    wait_until(lambda: relay.metrics().get('rows{state="held"}') == claimed, "the metric")
    equal(box.ask("retry", "--all"), {"rows": 0}, "--all, which leaves held rows alone")
    equal(len(box.ask("ls")), claimed, "the listed rows")
    equal(box.ask("erase", box.ask("ls", "--order-key", "k")[0]["id"], "--yes")["rows"], 1, "erase")
    box.ask("retry", "--state", "held")
    equal([task["payload"] for task in box.take("t.Ordered", 4)], [b"2", b"3", b"4", b"5"], "the ordering key")
    box.has_exactly("t.Work", 3000)


def rows_behind_one_that_a_full_queue_refuses_are_not_held(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.broker.run("queue", "create", "t.Full", "--length-max", "1")
    box.broker.run("submit", "t.Full", "--payload", "1")
    relay = (line := SlowLine(box)).relay()
    box.fill("t.Full", 6, keys(1), first=2)
    line.wait()
    equal(box.claimed(), 5, "the claim")
    relay.kill_group()
    box.relay().wait_for("QUEUE_FULL")
    box.sql("UPDATE hillock.outbox SET doubt_until = doubt_until - 7200000")  # the queue stays full for this long
    box.broker.run("queue", "set", "t.Full", "--length-max", "0")
    box.reaches(waiting=0, held=0)
    equal(box.has_exactly("t.Full", 6), [1, 2, 3, 4, 5, 6], "the order")


def a_full_queue_clears_no_doubt_that_its_refusal_is_not_about(scratch: pathlib.Path) -> None:
    """Plays two relays in SQL, because a real one cannot be stopped between a refusal and its record."""
    box = Outbox(scratch)
    first, second = box.submit("t.A", order_key="k"), box.submit("t.A", order_key="k")
    steps = itertools.count(1)

    def step(relay: str, action: str, *claim: str, **outcomes: dict[str, str]) -> None:
        others = json.dumps({"failed": {}, "held": {}, "unknown": {}, "absent": {}, **outcomes})
        box.sql(f"SET search_path = hillock; SELECT outbox_step('{relay}', {next(steps)}, 0, 0, 3600000, {2 * bool(claim)},"
                f" '{action}', '{others}', '{{{','.join(claim)}}}', NULL, NULL)")

    def in_doubt() -> list[str]:
        return box.sql("SELECT id FROM hillock.outbox WHERE doubt_until IS NOT NULL ORDER BY seq").split()

    for relay in "frozen", "crashed":
        step(relay, "renew")
        step(relay, "claim", first, second)
    step("frozen", "renew")
    step("frozen", "settle", absent={first: "full"})
    equal(in_doubt(), [first, second], "after a refusal from before the other relay's attempt")
    step("frozen", "settle", unknown={first: "repeated"})
    equal(box.sql("SELECT min(doubt_until) FROM hillock.outbox"), "3600002", "the deadline after a settlement without a claim")
    step("frozen", "claim", first)
    step("frozen", "settle", failed={first: "denied"})
    box.ask("retry", first)
    step("frozen", "claim", first)
    step("frozen", "settle", absent={first: "full"})
    equal(in_doubt(), [second], "after the refusal of a retried row, which the next row did not wait for")


def an_own_key_is_not_trusted_beyond_the_window_of_the_broker_or_of_a_bound_queue(scratch: pathlib.Path) -> None:
    box = Outbox(scratch, key_window="1s")
    for queue, window in ("Long", "1h"), ("Short", "1s"):
        box.broker.run("queue", "create", queue, "--dedup-window", window)
        box.broker.run("queue", "bind", queue, f"{queue}.*")
    relay = (line := SlowLine(box)).relay()
    rows = box.sql("""SELECT hillock.submit(type, '', '{"key": "a"}') FROM unnest('{t.A,Long.A,Short.A}'::text[]) type""").split()
    line.wait()
    equal(box.claimed(), 3, "the claim")
    relay.kill_group()
    line.deliver()
    time.sleep(1.1)
    box.relay()
    box.reaches(waiting=0)
    equal([box.status(row)[0] for row in rows], ["held", "sent", "held"], "the states")


def an_own_key_is_trusted_only_for_its_own_window(scratch: pathlib.Path) -> None:
    box = Outbox(scratch)
    box.broker.run("queue", "create", "t.Short", "--dedup-window", "1s")
    relay = (line := SlowLine(box)).relay()
    rows = box.sql("""BEGIN; SELECT hillock.submit('t.Short', '', '{"key": "a"}'); SELECT hillock.submit('t.Short', '');
        SELECT hillock.submit('t.A', '', '{"key": "b", "key_window_ms": 1000}'); SELECT hillock.submit('t.A', '', '{"key": "c"}');
        COMMIT""").split()
    line.wait()
    equal(box.claimed(), 4, "the claim")
    relay.kill_group()
    line.deliver()
    time.sleep(1.1)
    box.relay()
    box.reaches(waiting=0)
    equal([box.status(row)[0] for row in rows], ["held", "sent", "held", "sent"], "the states")


def the_keys_of_bridges_and_chords_keep_their_day(scratch: pathlib.Path) -> None:
    box = Outbox(scratch, size="auto")
    rows = [box.submit("t.A", key="a"), box.submit("t.A", key="bridge/b"), box.submit("t.A", key="c"),
            box.submit("t.A", key="d", headers={"a": "1", "celery-id": "7"}), box.submit("t.A", key="e", headers={"a": "1"})]
    box.relay()
    hours = [box.broker.ask("task", "show", box.task_of(row))["key_window_ms"] / 3600_000 for row in rows]
    equal(hours, [1, 24, 1, 24, 1], "the windows")


if __name__ == "__main__":
    main([a_repeat_that_arrives_after_the_key_window_is_refused, a_first_attempt_cannot_arrive_after_a_full_queue_has_refused_the_repeat,
          the_clock_of_the_database_does_not_decide_the_age_of_a_key, a_longer_window_does_not_revive_an_expired_key,
          a_window_that_was_shorter_meanwhile_does_not_drop_a_key, a_frozen_relay_sends_nothing_when_it_wakes_after_the_window,
          a_long_outage_holds_only_the_rows_that_may_have_been_sent, rows_behind_one_that_a_full_queue_refuses_are_not_held,
          a_full_queue_clears_no_doubt_that_its_refusal_is_not_about,
          an_own_key_is_not_trusted_beyond_the_window_of_the_broker_or_of_a_bound_queue, an_own_key_is_trusted_only_for_its_own_window,
          the_keys_of_bridges_and_chords_keep_their_day])
