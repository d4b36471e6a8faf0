"""scenarios_client_slow_frames.py BUILD_DIR [TEST...]: what the broker does while a frame arrives slowly."""

import time

from broker import Broker, equal, main
from slow_link import PATIENT, RECEIPT, RECEIPTS
from wire import SCHEMA, Connection, crc32c, encode, frame

NO_RECEIPTS, DEFERRED = 1, 4
STEP = 16 << 10


def submit_frame(size):
    body = bytes(size)
    fields = {"producer": 1, "first_seq": 1, "resolved_below": 1, "sizes": [size], "crc": crc32c(body)}
    return frame("SUBMIT", {**fields, "head": encode(SCHEMA, "TaskHead", {"type": "slow.Frame"})}, body)


def send_slowly(client, raw, piece, pause_s):
    """Returns what the broker has sent meanwhile. It stops at an ERROR."""
    heard = []
    for at in range(0, len(raw), piece):
        client.socket.sendall(raw[at:at + piece])
        until = time.monotonic() + pause_s
        while (message := client.read(until)) is not None:
            heard.append(message)
            if message.kind == "ERROR":
                return heard
    return heard


def a_frame_may_take_longer_than_frame_timeout_while_it_grows(scratch):
    with Connection(Broker(scratch / "data", frame_timeout="4s", heartbeat="1m").port) as client:
        client.waiting += send_slowly(client, submit_frame(25 * STEP), STEP, 0.2)
        client.expect("CONFIRMS")


def a_frame_below_the_lowest_rate_ends_its_connection(scratch):
    with Connection(Broker(scratch / "data", frame_timeout="500ms", heartbeat="1m").port, features=RECEIPTS) as client:
        raw = submit_frame(20 * STEP)
        client.socket.sendall(raw[:10 * STEP])  # a fast start earns no time for later
        last = send_slowly(client, raw[10 * STEP:], 256, 0.1)[-1]
        equal((last.kind, last["text"]), ("ERROR", "timed out in the middle of a frame"), "the broker's last frame")


def receipts_follow_the_bytes_of_those_who_want_them(scratch):
    broker, raw = Broker(scratch / "data", heartbeat="1m"), submit_frame(4 * STEP)
    declining = raw[:6] + bytes([NO_RECEIPTS]) + raw[7:]
    old, unawaited, wanting = (Connection(broker.port, features=features) for features in (0, RECEIPTS, RECEIPTS))

    receipts = 0
    for at in range(0, len(raw) - 1000, 1000):
        for client, bytes_of_client in (old, raw), (unawaited, declining), (wanting, raw):
            client.socket.sendall(bytes_of_client[at:at + 1000])
        while (message := wanting.read(time.monotonic() + 0.4)) is not None:
            equal((message.kind, message.correlation), ("PING", RECEIPT), "the answer to a piece")
            receipts += 1
        if receipts >= 3:
            break

    late = sum(wanting.read(time.monotonic() + 1) is not None for _ in range(2))
    equal(3 <= receipts + late <= at // 1000, True, f"{receipts + late} receipts for {at // 1000} pieces after the first")
    equal([client.read(time.monotonic() + 0.01) for client in (old, unawaited)], [None, None], "receipts for the others")


def a_patient_client_gets_at_most_one_receipt_a_second(scratch):
    def shortest_gap_ms(heartbeat, features):
        with Connection(Broker(scratch / f"{heartbeat}-{features}", heartbeat=heartbeat).port, features=features) as client:
            heard = send_slowly(client, submit_frame(4 * STEP)[:40_000], 1000, 0.1)

        sent_ms = [message["echo"] for message in heard if (message.kind, message.correlation) == ("PING", RECEIPT)]
        return min(later - earlier for earlier, later in zip(sent_ms, sent_ms[1:]))

    equal(shortest_gap_ms("1m", RECEIPTS | PATIENT) >= 1000, True, "a second between the receipts of a patient client")
    equal(shortest_gap_ms("1m", RECEIPTS) < 1000, True, "less for another client")
    equal(shortest_gap_ms("1s", RECEIPTS | PATIENT) < 1000, True, "less than a short heartbeat interval, which the probe waits for")


def deferred_receipts_begin_with_the_next_heartbeat(scratch):
    raw = submit_frame(4 * STEP)
    deferred = raw[:6] + bytes([DEFERRED]) + raw[7:]

    def receipts(heartbeat):
        with Connection(Broker(scratch / heartbeat, heartbeat=heartbeat).port, features=RECEIPTS) as client:
            heard = send_slowly(client, deferred[:50_000], 1000, 0.1)
        return sum((message.kind, message.correlation) == ("PING", RECEIPT) for message in heard)

    equal(receipts("1m"), 0, "receipts within the first interval")
    equal(receipts("3s") >= 3, True, "several receipts in the second interval")


def a_link_that_delivers_in_large_bursts_gets_receipts(scratch):
    """A batch can outlast its timeout at several megabytes a second, too."""
    broker, raw = Broker(scratch / "data", heartbeat="1m"), submit_frame(60 * STEP) * 5
    with Connection(broker.port, features=RECEIPTS) as client:
        heard = send_slowly(client, raw, 8 * STEP, 0.04)

    equal(any(message.kind == "PING" for message in heard), True, "a receipt")


def split_pings_do_not_keep_the_memory_of_an_upload(scratch):
    broker = Broker(scratch / "data", heartbeat="1m", blob_memory="4MiB")
    with Connection(broker.port) as client:
        for upload in range(1, 17):
            client.send("BLOB_PUT", upload=upload, size=8 << 20)

        ping, until = frame("PING", {"echo": 1}), time.monotonic() + 120
        client.socket.sendall(ping[:8])
        while time.monotonic() < until:
            heard = send_slowly(client, ping[8:] + ping[:8], len(ping), 1)
            if any(message.kind == "BLOB_STATE" and "timed out" in (message["text"] or "") for message in heard):
                return
    raise AssertionError("no upload has timed out")


def a_frame_without_receipts_gets_no_early_heartbeat(scratch):
    """Its sender may have exited, and input would reset the connection. Heartbeats keep their own rhythm, which the echo shows."""
    heartbeat_s = 3

    def intervals_between_heartbeats(client):
        first = client.read(time.monotonic() + 30)
        client.send("PONG", echo=first["echo"])
        time.sleep(heartbeat_s / 3)
        client.round_trip()  # so the broker need send nothing at the end of this interval
        heard = send_slowly(client, submit_frame(STEP)[:3000], 100, heartbeat_s / 12)
        return (heard[0]["echo"] - first["echo"]) / 1000 / heartbeat_s if heard else 0

    broker = Broker(scratch / "data", heartbeat=f"{heartbeat_s}s")
    attempts = (intervals_between_heartbeats(Connection(broker.port)) for _ in range(3))  # a stalled test causes a heartbeat, too
    equal(any(intervals > 1.9 for intervals in attempts), True, "the next heartbeat waits for the end of the second interval")


main([a_frame_may_take_longer_than_frame_timeout_while_it_grows, a_frame_below_the_lowest_rate_ends_its_connection,
      receipts_follow_the_bytes_of_those_who_want_them, a_link_that_delivers_in_large_bursts_gets_receipts,
      a_patient_client_gets_at_most_one_receipt_a_second, deferred_receipts_begin_with_the_next_heartbeat,
      split_pings_do_not_keep_the_memory_of_an_upload, a_frame_without_receipts_gets_no_early_heartbeat])
