"""Whatever refuses clients shows in the log, in `hillock doctor`, in the metrics and in an alert. Usage: BUILD_DIR [TEST...]"""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Callable
from typing import Any

from broker import BUILD, HILLOCK, WAIT_S, Broker, Process, Skip, contains, equal, main, offline, wait_until
from cluster import Cluster
from gateway import Gateway
from prometheus import HTTP, ROOT, firing, get, scrape
from wire import Closed, Connection, frame

CERTS = BUILD / "tests/certs"
TLS = {"tls_cert": f'"{CERTS}/server.pem"', "tls_key": f'"{CERTS}/server.key"'}
OTHER_CELL = {"cell": "big", "cell_owners": '"*=main,shop=big"'}


class Site(Broker):
    """A broker with metrics. The command uses its unix socket, and `clients` holds what must stay connected."""

    def __init__(self, data: pathlib.Path, flags: tuple[str, ...] = (), **settings: Any) -> None:
        super().__init__(data, flags=(*HTTP, "--listen", f"unix://{data}.socket", *flags), **{"heartbeat": "1m", **settings})
        self.tcp, self.url = self.url, f"unix://{data}.socket"
        self.clients: list[Any] = []
        self.token = ""

    def principal(self, name: str, *options: object) -> str:
        return str(self.ask("principal", "add", name, "--with-token", *options)["secret"])

    def connect(self, **options: Any) -> Any:
        self.clients.append(Connection(self.port, **({"token": self.token.encode()} if self.token else {}) | options))
        return self.clients[-1]


def rows(source: Any, *options: object) -> dict[str, tuple[str, str]]:
    """The state and detail of each check of doctor, for a broker or a list of URLs."""
    command = [HILLOCK, "--server", getattr(source, "url", source), "doctor", "-o", "json", *map(str, options)]
    found = json.loads(subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, check=False).stdout)
    equal([row for row in found if row["detail"].endswith(": ")], [], "rows without a reason")
    return {row["check"]: (row["state"], row["detail"]) for row in found}


def warning(source: Any, check: str, *options: object) -> str:
    state, detail = rows(source, *options).get(check, ("missing", ""))
    equal(state, "warn", f"the row {check}, which says {detail!r}")
    return detail


def need_tls() -> None:
    if "without TLS" in offline("--check-config", "--listen", "tls://127.0.0.1:0").stderr or not CERTS.exists():
        raise Skip("built without TLS")


def connect_with_tls(site: Site, count: int) -> None:
    port = int(site.wait_for(r"tls://127\.0\.0\.1:(\d+)\n").group(1))
    trust = ssl.create_default_context(cafile=CERTS / "ca.pem")
    for _ in range(count):
        client = Connection(port, hello=False)
        client.socket = trust.wrap_socket(client.socket, server_hostname="127.0.0.1")
        client.send("HELLO", versions=[1], session=client.session)
        client.expect("WELCOME")
        site.clients.append(client)


# ---- how each limit is reached ----

def connections(count: int, **options: Any) -> Callable[[Site], object]:
    return lambda site: [site.connect(**options) for _ in range(count)]


def tasks(head: Callable[[int], dict[str, Any]] = lambda number: {}, size: int = 1, count: int = 3) -> Callable[[Site], None]:
    def submit(site: Site) -> None:
        client = site.connect()
        for number in range(1, count + 1):
            client.submit(number, 1, [bytes(size)], **{"type": "t", **head(number)})
            client.confirms(1)
    return submit


def uploads(*sizes: int) -> Callable[[Site], None]:
    def put(site: Site) -> None:
        client = site.connect()
        for number, size in enumerate(sizes, 1):
            client.send("BLOB_PUT", upload=number, size=size)
            client.expect("BLOB_STATE")
    return put


def lost_sessions(site: Site) -> None:
    for _ in range(3):
        site.connect().close()
        wait_until(lambda: scrape(site)["hillock_connections"] == 0, "the connection is closed")


def wrong_logins(site: Site) -> None:
    for _ in range(3):
        with contextlib.suppress(AssertionError):
            site.connect(token=b"wrong")


def subscriptions(site: Site) -> None:
    client = site.connect()
    for number in 1, 2:
        client.send("SUBSCRIBE", subscription=number, pattern="e.*")


def unread_answers(site: Site) -> None:
    client, pings = site.connect(), frame("PING", {"echo": 1}, b"", 0) * 10000
    while True:
        client.socket.sendall(pings)


def partial_frames(site: Site) -> None:
    """Larger frames would wait for their turn, and not fill the buffers."""
    medium = frame("SUBMIT", {"producer": 1}, bytes(30_000), 0)
    for _ in range(640):
        site.connect().socket.sendall(medium[:-1])


def large_reports(site: Site) -> None:
    """A report never waits for a turn."""
    large = frame("REPORT", {}, bytes(4 << 20), 0)
    for _ in range(8):
        site.connect().socket.sendall(large[:-1])


def delayed_tasks(site: Site) -> None:
    (lines := site.data.with_suffix(".lines")).write_text("x\n" * 200_000)
    site.clients.append(Process([HILLOCK, "--server", site.tcp, "submit", "t", "--delay", "1h", "--lines", "-f", lines]))


FEW_FILES = ["prlimit", "--nofile=128", *(["setpriv", "--bounding-set=-sys_resource", "--inh-caps=-sys_resource"] * (os.getuid() == 0))]
# For each cause of a refusal: the broker's settings, and what a client does. Clients of a limit for principals log in as one.
CAUSES: dict[str, tuple[dict[str, Any], Callable[[Site], object]]] = {
    "disk": ({"blob_max": "1048576GiB"}, uploads(1 << 49)),
    "open_files": ({"before": FEW_FILES}, connections(128)),
    "cell_owners": (OTHER_CELL, connections(1, vnet="billing")),
    "tls_memory_max": ({"tls_memory_max": "16MiB", "flags": ("--listen", "tls://127.0.0.1:0"), **TLS},
                       lambda site: connect_with_tls(site, 1000)),
    "conns_max": ({"conns_max": 2}, connections(3)),
    "sessions_max": ({"sessions_max": 2, "session_grace": "1h"}, lost_sessions),
    "principal_sessions_max": ({"principal_sessions_max": 2}, connections(3)),
    "principal_entries_max": ({"principal_entries_max": 1}, lambda site: [site.connect().serve("t") for _ in range(2)]),
    "principal_subscriptions_max": ({"principal_subscriptions_max": 1}, subscriptions),
    "principal_queue_tasks_max": ({"principal_queue_tasks_max": 1}, tasks()),
    "principal_queue_permille": ({"principal_queue_permille": 100, "queue_length_max": 10}, tasks()),
    "principal_stored_bytes_max": ({"principal_stored_bytes_max": "4KiB"}, tasks(size=2000)),
    "handshakes_max": ({"handshakes_max": 16}, connections(17, hello=False)),
    "address_conns_max": ({"address_conns_max": 2}, connections(3)),
    "address_rate": ({"address_rate": 1, "address_burst": 1}, connections(100)),
    "login_failures_max": ({"login_failures_max": 1}, wrong_logins),
    "payload_max": ({"payload_max": "1KiB"}, tasks(size=2000)),
    "watches_max": ({"watches_max": 1}, tasks(lambda number: {"want_result": True})),
    "conn_out_max": ({"conn_out_max": "64KiB"}, unread_answers),
    "buffers_max": ({"buffers_max": "16MiB"}, partial_frames),
    "memory_cap": ({"memory_cap": "32MiB"}, delayed_tasks),
    "queues_max": ({"queues_max": 1}, tasks(lambda number: {"type": f"t{number}"})),
    "queue_length_max": ({"queue_length_max": 1}, tasks()),
    "producers_max": ({"producers_max": 1}, tasks()),
    "keys_max": ({"keys_max": 1}, tasks(lambda number: {"key": b"%d" % number})),
    "groups_max": ({"groups_max": 1}, tasks(lambda number: {"group": f"g{number}"})),
    "blob_max": ({"blob_max": "2MiB"}, uploads(3 << 20)),
    "blob_store_max": ({"blob_store_max": "2MiB"}, uploads(2 << 20, 2 << 20)),
    "blob_principal_max": ({"blob_principal_max": "2MiB"}, uploads(2 << 20, 2 << 20)),
    "blob_uploads": ({"blob_uploads": 1}, uploads(9, 9)),
    "blob_session_uploads": ({"blob_session_uploads": 1}, uploads(9, 9)),
}
# Settings that sound like limits, and why they refuse no client.
HARMLESS = {
    "open": "a policy", "tls_verify": "a policy", "auto_create": "a policy", "size": "it chooses other limits",
    "principal_bytes_rate": "it slows down", "principal_frames_rate": "it slows down", "io_threads": "it mentions a memory limit",
    "login_penalty_max": "a part of login_failures_max", "reserve_segments": "a part of the cause disk", "blob_threshold": "a hint",
    "frame_timeout": "the connection is broken", "stop_timeout": "the broker is stopping", "queue_lease": "it mentions a time limit",
    "queue_max_attempts": "it ends tasks", "queue_backoff_max": "a delay", "recent_max": "it forgets tasks",
    "retained_max": "it drops results", "history_max": "it deletes history",
}


def every_setting_that_sounds_like_a_limit_is_accounted_for(_: pathlib.Path) -> None:
    table = re.findall(r'(?m)^(?:NUMBER|SHARD)\((\w+),([^"]*)(".*(?:\n\t".*)*)', (ROOT / "broker/settings/settings.def").read_text())
    refusing = {name for name, columns, _ in table if "NO_REFUSAL" not in columns}
    equal(refusing ^ set(CAUSES), {"disk", "open_files", "cell_owners"}, "settings that refuse clients, against the tested causes")

    suspects = {name for name, _, doc in table if name.endswith("_max") or re.search("limit|refuse|closed|also accept|slowly", doc)}
    equal(suspects - refusing, set(HARMLESS), "settings that sound like limits, but are marked NO_REFUSAL")


def check_cause(scratch: pathlib.Path, cause: str) -> dict[str, float]:
    """Returns the series of refusals."""
    settings, act = CAUSES[cause]
    site = Site(scratch / cause, **settings)
    if "principal" in cause or "login" in cause:
        site.token = site.principal("app")
    equal(scrape(site, site.token)[f'hillock_refusing{{limit="{cause}"}}'], 0, f"{cause} at first")

    with contextlib.suppress(AssertionError, Closed, OSError):
        act(site)
    site.wait_for(rf"warn limit refused limit={cause} count=1 text=\w")
    for client in site.clients if cause in ("open_files", "address_conns_max") else []:  # a scrape needs a descriptor too
        client.close()
    wait_until(lambda: rows(site).get("refusals"), f"doctor is let in at {cause}")
    contains(warning(site, "refusals"), cause)

    series = scrape(site, site.token)
    equal(series[f'hillock_refusals_total{{limit="{cause}"}}'] > 0, True, f"{cause} is counted")
    site.kill_group()
    return {name: value for name, value in series.items() if name.startswith("hillock_refusing") and value}


def every_cause_of_a_refusal_is_logged_counted_and_reported(scratch: pathlib.Path) -> None:
    need_tls()
    series: dict[str, float] = {}
    for cause in CAUSES:
        refusing = check_cause(scratch, cause)
        equal(list(refusing), [f'hillock_refusing{{limit="{cause}"}}'], "the causes that are blamed")
        series |= refusing
    firing(scratch, series, "HillockRefusesClients", len(CAUSES))


def large_partial_frames_are_blamed_on_buffers_max_unless_they_take_turns(scratch: pathlib.Path) -> None:
    site = Site(scratch / "reports", buffers_max="16MiB")
    with contextlib.suppress(Closed, OSError):
        large_reports(site)
    site.wait_for(r"warn limit refused limit=buffers_max count=1 text=\w")
    site.kill_group()

    site = Site(scratch / "submissions", buffers_max="16MiB")
    large = frame("SUBMIT", {"producer": 1}, bytes(4 << 20), 0)
    for _ in range(8):
        client = site.connect().socket
        client.settimeout(0.3)
        with contextlib.suppress(TimeoutError):  # it is not read while it waits
            client.sendall(large[:-1])
    wait_until(lambda: site.ask("stats")["submits_paused_total"] > 0, "a frame waits")
    equal(scrape(site)['hillock_refusals_total{limit="buffers_max"}'], 0, "closed connections")


def a_large_frame_beside_stalled_ones_waits_until_it_fits(scratch: pathlib.Path) -> None:
    """Three frames stall, and leave just enough room for the fourth, or less. So little of it has arrived that it adds no pressure."""
    large = frame("SUBMIT", {"producer": 1}, bytes(4 << 20), 0)
    for stalled_bytes in 7 << 19, 4 << 20:
        site = Site(scratch / str(stalled_bytes), buffers_max="16MiB", heartbeat="1m", frame_timeout="10m")
        stalled = [site.connect().socket for _ in range(3)]
        for count, client in enumerate(stalled, 1):
            client.sendall(frame("SUBMIT", {"producer": 1}, bytes(stalled_bytes), 0)[:-1])
            wait_until(lambda at=site, read=count * stalled_bytes: at.ask("stats")["buffer_bytes"] >= read, f"frame {count} is read")

        fourth = site.connect().socket
        fourth.sendall(large[:1000])
        time.sleep(3)  # the third one turns out to be slow, and gives up its share

        with concurrent.futures.ThreadPoolExecutor() as pool:
            sending = pool.submit(send_in_pieces, fourth, large[1000:-1])
            time.sleep(2)
            refusals = scrape(site)['hillock_refusals_total{limit="buffers_max"}']
            for client in stalled:
                client.close()
        equal(refusals, 0, f"closed connections beside frames of {stalled_bytes} bytes")

        sending.result()
        wait_until(lambda at=site: len(large) - 1 <= at.ask("stats")["buffer_bytes"] < 5 << 20, "the fourth frame alone is in the buffers")
        site.kill_group()


def send_in_pieces(client: socket.socket, data: bytes) -> None:
    """The broker's buffer then grows in many steps, and not only where two large reads happen to end."""
    client.settimeout(60)
    for start in range(0, len(data), 16 << 10):
        client.sendall(data[start:start + (16 << 10)])
        time.sleep(0.002)


def a_flood_of_refusals_is_one_line_and_a_name_cannot_blame_a_setting(scratch: pathlib.Path) -> None:
    site = Site(scratch / "data", queue_length_max=1)
    begun = time.monotonic()
    tasks(lambda number: {"type": "keys_max"}, count=50)(site)
    counts = {name: value for name, value in site.ask("stats").items() if name.startswith("refusals_") and value}
    equal(counts, {"refusals_queue_length_max_total": 49}, "refusals")

    site.end(signal.SIGTERM)
    equal(site.text.count("limit refused") <= 1 + (time.monotonic() - begun) // 10, True, f"a line in 10 s:\n{site.text}")


def only_the_local_administrator_gets_in_beyond_conns_max(scratch: pathlib.Path) -> None:
    site = Site(scratch / "data", conns_max=2, local_admin="false")
    connections(2)(site)
    contains(rows(site, "--timeout", "1s")["refusals"][1], "conns_max")
    contains(rows(site.tcp, "--timeout", "1s")["refusals"][1], "conns_max")
    contains(site.run("stats", "--timeout", "300ms", status=5).stderr, "conns_max")


def tls_clients_reach_an_automatic_conns_max(scratch: pathlib.Path) -> None:
    need_tls()
    site = Site(scratch / "data", flags=("--listen", "tls://127.0.0.1:0"), size="auto", memory_cap="64MiB", **TLS)
    most = int(scrape(site)['hillock_limit_max{limit="conns"}'])
    connect_with_tls(site, most)

    series = scrape(site)
    equal((series["hillock_tls_memory_refused_total"], series["hillock_memory_refused_total"]), (0, 0), "refusals")
    equal(series['hillock_limit_used{limit="tls_memory"}'] > most * 50_000, True, "the memory of TLS is a limit with a gauge")
    contains(warning(site, "capacity"), "conns ")


def doctor_asks_the_followers_and_works_without_a_leader(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, handshakes_max="16").start()
    follower, other = cluster.followers()
    equal(rows(cluster.urls())["nodes"][0], "ok", "healthy followers")

    port = cluster.port + ord(follower) - ord("a")
    with contextlib.ExitStack() as stack:
        for _ in range(17):
            stack.enter_context(socket.create_connection((cluster.hosts[follower], port)))
        cluster.says(follower, "limit=handshakes_max")
    contains(warning(cluster.urls(), "nodes"), f"{follower} has refused clients in the last minute: handshakes_max")

    cluster.end(cluster.names.replace(follower, ""))
    wait_until(lambda: cluster.ask("stats", at=follower)["cluster_has_leader"] == 0, "the leader is missed")
    state, detail = rows(cluster.urls(), "--timeout", "1s")["cluster"]
    equal(state, "fail", detail)
    contains(detail, "there is no leader")
    contains(detail, f"{other} is down")


# ---- cells ----

def a_paused_namespace_is_reported_with_the_remedy(scratch: pathlib.Path) -> None:
    site = Site(scratch / "data")
    equal(rows(site)["moves"][0], "ok", "without a move")
    for namespace in "shop", "default":
        site.run("namespace", "pause", namespace, "--to", "b")
        contains(warning(site, "moves", "--queues"), f'"{namespace}" is paused')
        contains(warning(site, "moves"), "hillock namespace resume")
        equal({state for state, _ in rows(site).values()} & {"fail"}, set(), "failed checks")
        equal(scrape(site)['hillock_moves_unfinished{state="paused"}'], 1, "paused namespaces")
        firing(scratch, {name: value for name, value in scrape(site).items() if "_moves_" in name}, "HillockNamespacePaused", 1)

        site.run("namespace", "resume", namespace)
        equal((rows(site)["moves"][0], scrape(site)['hillock_moves_unfinished{state="paused"}']), ("ok", 0), "after the resume")


def a_cell_without_the_default_namespace_can_be_watched(scratch: pathlib.Path) -> None:
    site = Site(scratch / "data", **OTHER_CELL)
    site.run("--namespace", "shop", "submit", "mail")
    admin, tenant = site.principal("ops", "--admin", "--namespaces", "*"), site.principal("app", "--namespaces", "billing")
    monitors = [site.principal(name, "--namespaces", namespaces) for name, namespaces in (("m1", "*"), ("m2", "monitoring"))]
    for name in "m1", "m2":
        site.run("acl", "add", "deny", name, "*", "*", "--namespace", "*")
        site.run("acl", "add", "allow", name, "monitor", "*", "--namespace", "*")

    found = rows(site)
    equal([check for check, (state, _) in found.items() if state == "fail"], [], f"failures in {found}")
    contains(found["workers"][1], "mail in namespace shop: no worker serves it")

    gateway = Gateway(site.tcp)
    for token in admin, *monitors:
        contains(gateway.ask("GET", "/metrics", token=token).body.decode(), "hillock_gateway_broker_up 1")
        gateway.ask("POST", "/v1/login", {"token": token})
    for path in "/healthz", "/readyz", "/v1/stats", "/v1/doctor", "/v1/principals":
        gateway.ask("GET", path, token=admin)

    # Being let in gives no access to a namespace or to the broker.
    gateway.ask("GET", "/v1/stats", token=monitors[0], status=403)
    gateway.ask("GET", "/v1/queues", token=monitors[0], status=503)
    gateway.ask("GET", "/metrics", token=tenant, status=503)
    equal(get(site, "/readyz")[0], 200, "the broker's own probe")

    events = Process([HILLOCK, "--server", site.url, "events"])
    names = iter(range(10**6))
    wait_until(lambda: site.run("--namespace", "shop", "submit", f"q{next(names)}") and "queue.created" in events.output(), "an event")
    gateway.stop()


def all_namespaces_can_be_listed(scratch: pathlib.Path) -> None:
    site = Site(scratch / "data")
    for namespace in "shop", "old", "shop", "going":
        site.run("--namespace", namespace, "submit", "t")
    site.run("--namespace", "cron", "schedule", "add", "nightly", "--every", "1h", "--type", "t")
    contains(site.run("namespace", "ls", status=None).stderr, "no namespace is moving or has moved")
    done = site.run("namespace", "ls", "-o", "json", status=None)
    equal((done.stdout, done.stderr), ("[]\n", ""), "the released form")
    site.end(signal.SIGTERM)

    site = Site(scratch / "data", cell="a", cell_owners='"*=a,old=b,default=b"')
    site.connect(vnet="chat")
    site.run("namespace", "pause", "going", "--to", "c")
    equal([(row["vnet"], row["state"], row["cell"]) for row in site.ask("namespace", "ls", "--all")],
          [("chat", "served", ""), ("cron", "served", ""), ("going", "paused", "c"), ("old", "foreign", ""), ("shop", "served", "")], "all")


# ---- the history ----

def a_gap_in_the_history_is_reported_while_it_matters(scratch: pathlib.Path) -> None:
    def restarted(site: Site, **settings: str) -> Site:
        site.end(signal.SIGTERM)
        return Site(scratch / "data", **{"queue_retention": "0s", **settings})
    site = Site(scratch / "data", queue_retention="0s")
    site.run("submit", "t")
    site = restarted(site)
    equal((rows(site)["history"][0], scrape(site)["hillock_history_gap_seconds"]), ("ok", 0), "a history that was always empty")

    site.run("task", "cancel", 1)
    site = restarted(site)
    equal(rows(site)["history"][0], "ok", "a complete history")

    site.end(signal.SIGTERM)
    shutil.rmtree(scratch / "data/history")
    site = Site(scratch / "data")
    contains(warning(site, "history"), "it has a gap")
    site = restarted(site)
    contains(warning(site, "history"), "it has a gap")
    firing(scratch, {name: value for name, value in scrape(site).items() if "_gap_" in name}, "HillockHistoryGap", 1)

    site = restarted(site, failure_history="1ms")
    equal(rows(site)["history"][0], "ok", "the missing tasks would have expired")


main([every_setting_that_sounds_like_a_limit_is_accounted_for, every_cause_of_a_refusal_is_logged_counted_and_reported,
      large_partial_frames_are_blamed_on_buffers_max_unless_they_take_turns, a_large_frame_beside_stalled_ones_waits_until_it_fits,
      a_flood_of_refusals_is_one_line_and_a_name_cannot_blame_a_setting, only_the_local_administrator_gets_in_beyond_conns_max,
      tls_clients_reach_an_automatic_conns_max, doctor_asks_the_followers_and_works_without_a_leader,
      a_paused_namespace_is_reported_with_the_remedy, a_cell_without_the_default_namespace_can_be_watched, all_namespaces_can_be_listed,
      a_gap_in_the_history_is_reported_while_it_matters])
