"""A real broker with I/O threads. ThreadSanitizer runs this file too. Usage: run.py scenarios_io_threads BUILD_DIR [TEST...]"""

import copy
import os
import pathlib
import random
import signal
import socket
import ssl
import struct
import time

import broker as harness
from broker import BUILD, WAIT_S, Broker, Skip, at_the_same_time, contains, equal, main, refused_start, wait_until
from wire import Connection, frame

CERTS = BUILD / "tests" / "certs"
os.environ.pop("HILLOCKD_IO_THREADS", None)  # these tests choose for themselves
if os.environ.get("HILLOCK_SANITIZE") == "thread":
    harness.HILLOCK = BUILD.parent / "release" / "hillock"
SANDBOX = "false" if os.environ.get("HILLOCK_SANITIZE") == "thread" else "true"  # inside it, a report has no function names


def stop(broker):
    """A sanitizer's finding changes the exit code."""
    status = broker.end(signal.SIGTERM)
    equal(status, 0, broker.text)


def threads_of(broker):
    return [task for task in pathlib.Path(f"/proc/{broker.process.pid}/task").iterdir() if (task / "comm").read_text() == "hillock-io\n"]


def with_tls(scratch):
    if not (CERTS / "server.pem").exists():
        raise Skip("built without TLS")
    broker = Broker(scratch / "data", flags=("--listen", "tls://127.0.0.1:0"), io_threads=3, heartbeat="1m", stop_timeout="30s",
                    tls_cert=f'"{CERTS}/server.pem"', tls_key=f'"{CERTS}/server.key"', tls_ca=f'"{CERTS}/cas.pem"', tls_verify="optional",
                    log_level="error", sandbox=SANDBOX)
    return broker, int(broker.wait_for(r"tls://127\.0\.0\.1:(\d+)\n").group(1))


def the_setting_works_or_is_refused(scratch):
    broker = Broker(scratch / "data", io_threads=3)
    equal((broker.ask("stats")["io_threads"], len(threads_of(broker))), (3, 3), "threads")
    if "no_sandbox" not in broker.text:
        for task in threads_of(broker):
            contains((task / "status").read_text(), "NoNewPrivs:\t1")
    stop(broker)
    broker = Broker(scratch / "data", before=("taskset", "-c", ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))))
    equal((broker.ask("stats")["io_threads"], threads_of(broker)), (0, []), "the default on two cores")
    for settings, text in (({"io_threads": "many"}, "not a whole number or auto"), ({"io_threads": 65}, "64"),
                           ({"io_threads": 64, "memory_cap": "128MiB"}, "a quarter of memory_cap"),
                           ({"io_threads": 5, "tls_memory_max": "16MiB", "tls_cert": "a", "tls_key": "b"}, "4MiB of tls_memory_max")):
        status, said = refused_start(scratch / "other", **settings)
        equal(status != 0, True, settings)
        contains(said, text)


def fleets_and_blobs_pass_in_plain_and_over_tls(scratch):
    broker, port = with_tls(scratch)
    content = random.Random(1).randbytes(3 << 20)
    (scratch / "in").write_bytes(content)

    def use(name, url, *options):
        client = copy.copy(broker)
        client.url = url
        done = client.ask("bench", "fleet", "-P", 4, "-W", 12, "-n", 500, *options)
        equal([done[field] for field in ("tasks", "missing", "reconnects")], [500, 0, 0], name)
        equal(done["broker_main_thread_cpu_s_per_million"] > 0, True, "the main thread's time")
        digest = client.ask("blob", "put", scratch / "in", *options)["digest"]
        client.run("blob", "get", digest, "--file", scratch / name, *options)
        equal((scratch / name).read_bytes() == content, True, name)
    at_the_same_time(lambda: use("plain", broker.url), lambda: use("tls", f"tls://localhost:{port}", "--tls-ca", CERTS / "ca.pem"))
    stop(broker)


def handshakes_resets_and_reloads_run_at_the_same_time(scratch):
    broker, port = with_tls(scratch)
    trust = ssl.create_default_context(cafile=CERTS / "ca.pem")
    trust.load_cert_chain(CERTS / "client.pem", CERTS / "client.key")

    def connect(ticket=None):
        peer = trust.wrap_socket(socket.create_connection(("127.0.0.1", port), WAIT_S), server_hostname="localhost", session=ticket)
        peer.sendall(frame("HELLO", {"versions": [1], "session": os.urandom(16)}))
        equal(peer.recv(4096)[4:6], frame("WELCOME", {})[4:6], "the kind of the reply")
        return peer

    def come_and_go():
        ticket = None
        for number in range(10):
            with connect(ticket) as peer:
                ticket = peer.session
                peer.sendall(frame("PING", {}) * 20)
                peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", number % 2, 0))
    at_the_same_time(come_and_go, come_and_go, come_and_go, lambda: [broker.run("node", "reload") for _ in range(3)])
    wait_until(lambda: broker.ask("stats")["conns"] == 1, "all connections have closed")
    first = connect()
    others = [connect(first.session) for _ in range(3)]
    equal([peer.session_reused for peer in others], [True] * 3, "a ticket works on every thread")
    stop(broker)


def a_frozen_broker_reads_heartbeats_before_it_times_clients_out(scratch):
    broker = Broker(scratch / "data", io_threads=2, heartbeat="1s")
    clients = [Connection(broker.port) for _ in range(20)]
    for client in clients:
        client.round_trip()
    broker.process.send_signal(signal.SIGSTOP)
    time.sleep(3.2)  # three heartbeats
    for client in clients:
        client.send("PONG")
    broker.process.send_signal(signal.SIGCONT)
    for client in clients:
        client.round_trip()
        client.close()
    stop(broker)


main([the_setting_works_or_is_refused, fleets_and_blobs_pass_in_plain_and_over_tls, handshakes_resets_and_reloads_run_at_the_same_time,
      a_frozen_broker_reads_heartbeats_before_it_times_clients_out])
