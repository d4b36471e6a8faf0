"""scenarios_flow_bursts.py BUILD_DIR [TEST...]: small tasks beside many large ones, in full buffers and on slow links between nodes."""

import contextlib
import functools
import statistics
import threading

from broker import Broker, at_the_same_time, equal, main
from cluster import HOST, Cluster
from slow_link import SlowLink
from wire import SCHEMA, Connection, crc32c, encode, frame

BODY = bytes(1_000_000)
PRODUCERS, TASKS_EACH = 64, 2
TIGHT = {"memory_cap": "512MiB", "buffers_max": "16MiB", "segment_size": "16MiB"}


@functools.cache
def body_crc():
    return crc32c(BODY)


def large_frame(producer, seq):
    fields = {"producer": producer, "first_seq": seq, "resolved_below": 1, "sizes": [len(BODY)], "crc": body_crc()}
    return frame("SUBMIT", {**fields, "head": encode(SCHEMA, "TaskHead", {"type": "scan.Read"})}, BODY)


def assert_confirmed(client, count):
    equal({run["code"] for run in client.confirms(count)}, {0}, "the codes of the confirms")


def burst(port, host="127.0.0.1"):
    """Eight times buffers_max arrives at once. A closed connection raises an error in its producer."""
    small, *large = (Connection(port, host=host) for _ in range(1 + PRODUCERS))
    finished = []
    body_crc()

    def produce(number):
        try:
            for seq in range(1, TASKS_EACH + 1):
                large[number].socket.sendall(large_frame(10 + number, seq))
            assert_confirmed(large[number], TASKS_EACH)
        finally:
            finished.append(number)

    def submit_small():
        seq = 0
        while len(finished) < PRODUCERS:
            small.submit(1, seq := seq + 1, [b"x"], resolved_below=seq, type="mail.Send")
            assert_confirmed(small, 1)

    at_the_same_time(submit_small, *(functools.partial(produce, number) for number in range(PRODUCERS)))
    stats = small.round_trip()
    equal((stats["conns_slow_total"], stats["submits_refused_total"]), (0, 0), "closed connections and refused tasks")
    for client in small, *large:
        client.close()


def a_burst_closes_no_connection_and_gets_no_small_task_refused(scratch):
    for name, settings in {"plain": {"io_threads": 0}, "threads": {"io_threads": 2}, "epoll": {"io_backend": "epoll"}}.items():
        broker = Broker(scratch / name, **TIGHT, **settings)
        burst(broker.port)
        broker.end(15)


def neither_does_a_burst_through_a_follower(scratch):
    cluster = Cluster(scratch, cluster_election="5s", **TIGHT).start()
    follower = cluster.followers()[0]
    burst(int(cluster.url(follower).rsplit(":", 1)[1]), HOST)


class Sites(Cluster):
    """Each node reaches each other one over a slow link."""

    def command(self, name, **settings):
        def route(other):
            if other == name:
                return self.address(other)
            return f"tcp://127.0.0.1:{SlowLink(int(self.address(other).rsplit(':', 1)[1]), 2_000_000, host=HOST).listener.getsockname()[1]}"

        return super().command(name, cluster="{" + ", ".join(f'"{other}={route(other)}"' for other in self.names) + "}", **settings)


def between_sites_a_small_task_waits_for_one_large_one(scratch):
    """Ids count the tasks of the log. A request in front of a submission tells how many of them were committed at its arrival."""
    cluster = Sites(scratch, cluster_election="1s", segment_size="16MiB").start()
    port = int(cluster.url(cluster.whole()).rsplit(":", 1)[1])
    small, *large = (Connection(port, host=HOST) for _ in range(5))
    confirms, stop, ahead = threading.Semaphore(0), threading.Event(), []

    def produce(number):
        seq = 0
        while not stop.is_set():
            large[number].socket.sendall(large_frame(10 + number, seq := seq + 1))
            assert_confirmed(large[number], 1)
            confirms.release()

    def submit_small():
        with contextlib.ExitStack() as ending:
            ending.callback(stop.set)
            for seq in range(1, 8):
                equal(confirms.acquire(timeout=60), True, "large tasks go on")
                question = frame("REQUEST", {"verb": SCHEMA.enums["Verb"][1]["QueueShow"], "name": "scan.Read"})
                fields = {"producer": 1, "first_seq": seq, "resolved_below": seq, "sizes": [1], "crc": crc32c(b"x")}
                head = encode(SCHEMA, "TaskHead", {"type": "mail.Send"})
                small.socket.sendall(question + frame("SUBMIT", {**fields, "head": head}, b"x"))
                committed = small.expect("REPLY")["queues"][0]["ready"]
                ahead.append(small.confirms(1)[0]["first_task"] - seq - committed)

    at_the_same_time(submit_small, *(functools.partial(produce, number) for number in range(len(large))))
    assert statistics.median(ahead) <= 1, f"large tasks ahead of each small one: {ahead}"


def between_sites_a_call_does_not_wait_for_the_large_tasks_of_its_client(scratch):
    cluster = Sites(scratch, cluster_election="1s", segment_size="16MiB").start()
    client = Connection(int(cluster.url(cluster.whole()).rsplit(":", 1)[1]), host=HOST)
    client.call(1, service="nobody")
    client.answers()

    def is_answered_first(number):
        """A large task takes half a second to commit, which a busy machine can also need to read the next one."""
        client.socket.sendall(large_frame(number, 1) + large_frame(number, 2))
        client.call(number, service="nobody")
        client.answers()
        is_first = all(message.kind != "CONFIRMS" for message in client.waiting)
        assert_confirmed(client, 2)
        return is_first
    equal(any(is_answered_first(number) for number in range(2, 7)), True, "an answer arrives before the confirms")


if __name__ == "__main__":
    main([a_burst_closes_no_connection_and_gets_no_small_task_refused, neither_does_a_burst_through_a_follower,
          between_sites_a_small_task_waits_for_one_large_one, between_sites_a_call_does_not_wait_for_the_large_tasks_of_its_client])
