#!/usr/bin/env python3
"""The workers of all four libraries connect by the same rule: sections 3.7 and 3.8 of the protocol.

Usage: dialing.py BUILD_DIR [TEST...]"""

import contextlib
import functools
import os
import pathlib
import select
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e", "workers")]
import peers  # noqa: E402
import scenarios_tls  # noqa: E402
from broker import BUILD, WAIT_S, Broker, Skip, at_the_same_time, equal, main, wait_until  # noqa: E402
from proxy import Proxy  # noqa: E402
from wire import CODES, Closed, Connection, Message  # noqa: E402

LIBRARIES = "c", "python", "go", "typescript"
OPEN_MAX = 5
SERIES = 1 << 34
Start = Callable[..., peers.Peer]


def is_open(end: socket.socket) -> bool:
    poller = select.poll()
    poller.register(end, select.POLLRDHUP)
    return not poller.poll(0)


class Attempt(Connection):
    """The broker's end of a connection, after its HELLO."""

    def __init__(self, accepted: socket.socket) -> None:
        self.socket, self.buffer, self.waiting = accepted, bytearray(), []
        self.hello = self.expect("HELLO")

    def is_open(self) -> bool:
        return is_open(self.socket)

    def arrive_at(self, broker: Broker) -> Message:
        """Passes the HELLO on, as a node does when it thaws. Returns the broker's answer."""
        with Connection(broker.port, hello=False) as late:
            late.send("HELLO", **self.hello)
            answer: Message = late.expect("WELCOME", "ERROR")
            return answer

    def welcome(self, features: int = 15 | SERIES, nodes: str = "") -> None:
        """Returns when the worker has registered here."""
        self.send("WELCOME", version=1, features=features, heartbeat_ms=60000, payload_max=1 << 20, window_max=100, store=1, nodes=nodes)
        while self.read(time.monotonic() + WAIT_S).kind != "SERVE":
            pass

    def kinds_until_closed(self) -> set[str]:
        kinds = set()
        with contextlib.suppress(Closed):
            while True:
                kinds.add(self.read(time.monotonic() + WAIT_S).kind)
        return kinds


class Node:
    """Accepts connections, and answers only if the test does, like a balancer in front of a frozen node."""

    def __init__(self, host: str = "127.0.0.1", port: int = 0) -> None:
        self.listener = socket.create_server((host, port))
        self.listener.settimeout(WAIT_S)
        self.url = f"tcp://{host}:{self.listener.getsockname()[1]}"

    def accept(self) -> Attempt:
        return Attempt(self.listener.accept()[0])

    def accept_after(self, earlier: Attempt) -> Attempt:
        """Skips the attempts of that one's series, of which a busy machine can have more."""
        while (attempt := self.accept()).hello["series"] == earlier.hello["series"]:
            attempt.close()
        return attempt

    def attempts_during(self, seconds: float) -> Iterator[Attempt]:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0 and select.select([self.listener], [], [], left)[0]:
            yield self.accept()


class TlsNode(Node):
    """Its connections wait for `secure`, as if the answer to their ClientHello were held up on a narrow link."""

    def __init__(self, host: str = "127.0.0.1", port: int = 0) -> None:
        super().__init__(host, port)
        self.url = self.url.replace("tcp", "tls")
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(scenarios_tls.CERTS / "server.pem", scenarios_tls.CERTS / "server.key")
        self.context.set_alpn_protocols(["hillock/1"])

    def connection(self) -> socket.socket:
        """Returns the next one that sends a ClientHello. A busy machine has more, which their client has closed already."""
        while True:
            accepted = self.listener.accept()[0]
            select.select([accepted], [], [], WAIT_S)
            if is_open(accepted):
                return accepted
            accepted.close()

    def secure(self, connection: socket.socket) -> Attempt:
        connection.settimeout(WAIT_S)
        attempt = Attempt(self.context.wrap_socket(connection, server_side=True))
        attempt.read(time.monotonic() + WAIT_S)  # by its first PING, the client has closed the attempts that it no longer needs
        return attempt


def connecting_to(node: Node) -> set[str]:
    """The local addresses of the sockets that wait for a TCP connection to it."""
    port, syn_sent = f":{node.listener.getsockname()[1]:04X}", "02"
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()]
    return {local for _, local, remote, state, *_ in rows if remote.endswith(port) and state == syn_sent}


def lose_a_tls_session(start: Start) -> TlsNode:
    node = TlsNode()
    start(node.url)
    with node.secure(node.connection()) as attempt:
        attempt.welcome()
    return node


def lose_a_session(start: Start, nodes: str = "") -> Node:
    """Returns the only node that a new worker was given. It has welcomed the worker, named these nodes, and closed the connection."""
    node = Node()
    start(node.url)
    with node.accept() as attempt:
        attempt.welcome(nodes=nodes)
    return node


def a_silent_attempt_stays_open_until_another_is_welcomed(start: Start, _: pathlib.Path) -> None:
    node = lose_a_session(start)
    first, second = node.accept(), node.accept()
    equal((first.is_open(), second.hello["session"]), (True, first.hello["session"]), "the first attempt, and the session of the second")

    second.welcome()
    equal(first.kinds_until_closed() - {"PING"}, set(), "what the first attempt has sent besides PINGs")


def a_refusal_ends_only_its_own_attempt(start: Start, _: pathlib.Path) -> None:
    node = lose_a_session(start)
    first, second = node.accept(), node.accept()
    second.send("ERROR", code=CODES["DUPLICATE_SESSION"], fatal=True)
    second.kinds_until_closed()
    first.welcome()


def a_finished_handshake_closes_the_later_ones(start: Start, _: pathlib.Path) -> None:
    """Otherwise the workers of a site would fill their shared link with handshakes that they do not need."""
    node = lose_a_tls_session(start)
    slow, later = node.connection(), node.connection()
    first = node.secure(slow)
    equal((first.is_open(), is_open(later)), (True, False), "whether the first attempt and the later one are open")

    # A balancer can finish the handshake for a frozen node, so the attempts go on.
    node.secure(node.connection()).welcome()


def a_node_whose_attempt_was_closed_is_tried_again(start: Start, _: pathlib.Path) -> None:
    """A finished handshake also closes the attempts at other nodes, but its own node may be unable to serve."""
    slow, other = TlsNode(), TlsNode()
    start(f"{slow.url},{other.url}")
    first, later = slow.connection(), other.connection()
    refusing = slow.secure(first)
    equal(is_open(later), False, "whether the attempt at the other node is open")

    refusing.send("ERROR", code=CODES["UNAVAILABLE"], fatal=True)
    other.secure(other.connection()).welcome()


def a_refusal_after_a_slow_handshake_keeps_its_wait(start: Start, _: pathlib.Path) -> None:
    node = lose_a_tls_session(start)
    slow, later = node.connection(), node.connection()
    with later, node.secure(slow) as refusing:
        refused = time.monotonic()
        refusing.send("ERROR", code=CODES["UNAVAILABLE"], fatal=True, retry_after_ms=2000)
        with node.connection():
            equal(time.monotonic() - refused > 1.9, True, "the next attempt has waited")


def a_slow_handshake_holds_back_the_next_attempt(start: Start, _: pathlib.Path) -> None:
    """It has taken over a second, so it holds for three. Otherwise the next attempt would follow within one."""
    node = lose_a_tls_session(start)
    slow, later = node.connection(), node.connection()
    time.sleep(1)
    finished = time.monotonic()

    with later, node.secure(slow), node.connection():
        equal(time.monotonic() - finished > 2, True, "the next attempt has waited")


def a_finished_handshake_spares_the_earlier_ones(start: Start, _: pathlib.Path) -> None:
    node = lose_a_tls_session(start)
    slow, later = node.connection(), node.connection()
    with node.secure(later):
        node.secure(slow).welcome()


def attempts_at_a_standalone_broker_do_not_overlap(start: Start, scratch: pathlib.Path) -> None:
    """They could reach no other node, and would only slow down a broker or a link that is busy with a whole fleet."""
    broker, silent = Broker(scratch / "data"), Node()
    proxy = Proxy(broker.port)
    run_a_task(start(proxy.url), broker)

    proxy.to = silent.listener.getsockname()
    proxy.cut()
    attempts = [silent.accept(), *silent.attempts_during(2)]
    equal(len({attempt.hello["series"] for attempt in attempts}), len(attempts), "the series of the attempts")


def a_list_is_tried_without_closing_its_silent_nodes(start: Start, _: pathlib.Path) -> None:
    nodes = [Node() for _ in range(3)]
    start(",".join(node.url for node in nodes))
    first, _, _ = [node.accept() for node in nodes]
    first.welcome()


def a_node_that_may_count_each_attempt_as_a_login_gets_a_second(start: Start, _: pathlib.Path) -> None:
    """A broker before version 0.7.0 would count a wrong token twice. Its own libraries waited for a second."""
    nodes = [Node() for _ in range(5)]
    started = time.monotonic()
    start(",".join(node.url for node in nodes))

    attempts = [node.accept() for node in nodes]
    equal(time.monotonic() - started > 3.95, True, f"each of the {len(attempts) - 1} earlier attempts has had its second")


def a_redirect_to_a_frozen_leader_leads_back_to_the_follower(start: Start, _: pathlib.Path) -> None:
    for store in 0, 1:  # with a store, the follower could relay
        follower, leader = Node(), Node()
        start(follower.url)
        follower.accept().send("ERROR", code=CODES["UNAVAILABLE"], fatal=True, nodes=f"{leader.url},{follower.url}", store=store)
        at_leader, again = leader.accept(), follower.accept()
        equal(at_leader.is_open(), True, "the attempt at the leader is still open")

        again.welcome()
        equal(at_leader.kinds_until_closed() - {"PING"}, set(), "what that attempt has sent besides PINGs")


def a_silent_node_is_not_flooded(start: Start, _: pathlib.Path) -> None:
    node = lose_a_session(start)
    attempts = [node.accept()]
    for attempt in node.attempts_during(15):
        attempts.append(attempt)
        still_open = sum(one.is_open() for one in attempts)
        equal(still_open <= OPEN_MAX + 1, True, f"{still_open} open attempts, one of which may be closing")

    # The shortest waits are five of 0.5 s, then 1, 2, and 2.5 s each. Without a backoff there would be at least 15.
    equal(len(attempts) <= 12, True, f"{len(attempts)} attempts in 15 s")


def overlapping_attempts_share_a_series(start: Start, _: pathlib.Path) -> None:
    node = lose_a_session(start)
    first, second = node.accept(), node.accept()
    series = first.hello["series"]
    equal((series != 0, second.hello["series"]), (True, series), "the first attempt has a series, and that of the second")

    first.welcome()
    first.close()
    equal(node.accept_after(first).hello["series"], series + 1, "the series after a lost connection")


def a_late_hello_opens_no_session_and_displaces_no_successor(start: Start, scratch: pathlib.Path) -> None:
    for identity in "", "only":
        frozen, broker = Node(), Broker(scratch / f"data_{identity}")
        worker = start(f"{frozen.url},{broker.url}", identity)
        abandoned = frozen.accept()
        run_a_task(worker, broker)
        worker.stop()

        with Connection(broker.port, identity=identity, force=True) as successor:
            equal(abandoned.arrive_at(broker).get("code"), CODES["DUPLICATE_SESSION"], "the answer to the late HELLO")
            successor.submit(2, 1, [b"still here"], type="t.Other")
            successor.confirms(1)


def attempts_at_one_address_overlap_only_if_the_broker_knows_series(start: Start, _: pathlib.Path) -> None:
    node = Node()
    start(node.url, "only")
    for situation in "before the first WELCOME", "after the WELCOME of an old broker":
        attempts = [node.accept(), *node.attempts_during(2)]
        equal(len({attempt.hello["series"] for attempt in attempts}), len(attempts), f"the series of the attempts {situation}")

        attempts[-1].welcome(features=15)
        attempts[-1].close()


def refused_attempts_that_overlap_are_one_failed_login(start: Start, scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    token = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    (scratch / "token").touch(0o600)
    (scratch / "token").write_text(token)

    node = lose_a_session(start)
    for attempt in [node.accept() for _ in range(3)]:
        attempt.hello["token"] = "wrong"
        equal(attempt.arrive_at(broker).get("code"), CODES["PERMISSION"], "the answer to a wrong token")
    equal(broker.ask("stats", "--token-file", scratch / "token")["logins_failed_total"], 1, "failed logins")

    for _ in range(8):
        attempt.arrive_at(broker)
    equal(broker.ask("stats", "--token-file", scratch / "token")["logins_failed_total"], 3, "failed logins after more than a client makes")


def a_silent_learned_address_costs_the_balancer_no_turn(start: Start, _: pathlib.Path) -> None:
    learned = Node()
    balancer = lose_a_session(start, learned.url)
    held: list[Attempt] = []

    def next_attempt_follows_without_a_wait() -> bool:
        """The shortest wait is 0.5 s. A busy machine needs more rounds."""
        while learned.listener not in select.select([learned.listener, balancer.listener], [], [], WAIT_S)[0]:
            held.append(balancer.accept())

        held.append(learned.accept())
        return bool(select.select([balancer.listener], [], [], 0.2)[0])
    wait_until(next_attempt_follows_without_a_wait, "the balancer is tried right after the learned address")


def silent_learned_addresses_leave_a_slow_balancer_its_time(start: Start, _: pathlib.Path) -> None:
    """The first attempt has met a frozen node. A later one must get as long, or a slow link would never connect."""
    learned = Node()
    balancer = lose_a_session(start, learned.url)
    first = balancer.accept()
    later: dict[Attempt, float] = {}

    def a_later_attempt_has_lasted() -> bool:
        later.update({attempt: time.monotonic() for attempt in balancer.attempts_during(0.1)})
        return any(attempt.is_open() and time.monotonic() - since > 4 for attempt, since in later.items())
    with first:
        wait_until(a_later_attempt_has_lasted, "a later attempt at the balancer stays open for 4 s")


def a_learned_address_is_not_flooded_while_the_balancer_is_down(start: Start, _: pathlib.Path) -> None:
    learned = Node()
    balancer = lose_a_session(start, learned.url)
    balancer.listener.close()
    attempts = [learned.accept(), *learned.attempts_during(4)]
    equal(len(attempts) <= 11, True, f"{len(attempts)} attempts in 4 s")


def run_a_task(worker: peers.Peer, broker: Broker) -> None:
    with Connection(getattr(broker, "plain", broker.port)) as producer:
        producer.submit(1, 1, [b"task 0"], type=worker.service)
        producer.confirms(1)
    wait_until(lambda: worker.check_alive() or worker.notes("ended"), "the task has run")


def connect_slowly(start: Start, broker: Broker, scheme: str) -> None:
    """A round trip takes over two heartbeats, so later attempts could take the session from the first."""
    urls = [Proxy(broker.port, delay=1.1).url.replace("tcp", scheme) for _ in range(2)]
    run_a_task(start(",".join(urls)), broker)


def a_slow_link_connects(start: Start, scratch: pathlib.Path) -> None:
    connect_slowly(start, Broker(scratch / "data", heartbeat="1s"), "tcp")


def a_slow_link_connects_with_tls(start: Start, scratch: pathlib.Path) -> None:
    connect_slowly(start, scenarios_tls.Broker(scratch, heartbeat="1s"), "tls")


def c_keeps_its_attempt_at_another_address_of_a_host(commands: peers.Commands, scratch: pathlib.Path) -> None:
    """A balancer may finish each handshake for a frozen node. The other libraries leave the addresses of a host to their runtimes."""
    if not shutil.which("unshare"):
        raise Skip("it needs unshare")

    hosts = scratch / "hosts"
    hosts.write_text("127.0.0.1 two.example\n127.0.0.2 two.example\n")
    with_hosts = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
    found = subprocess.run([*with_hosts, "getent", "ahosts", "two.example"], capture_output=True, text=True, check=False)
    addresses = list(dict.fromkeys(line.split()[0] for line in found.stdout.splitlines()))
    if len(addresses) != 2:
        raise Skip(f"it cannot give a host two addresses: {found.stderr}")

    frozen = TlsNode(addresses[0])
    port = frozen.listener.getsockname()[1]
    serving, silent = TlsNode(addresses[1], port), TlsNode()
    peers.Peer([*with_hosts, *commands["c"]], "t.Dial", f"tls://two.example:{port},{silent.url}", scratch)

    first, second = frozen.connection(), serving.connection()
    with silent.connection(), frozen.secure(first):
        equal(is_open(second), True, "whether the attempt at the second address is open")
        serving.secure(second).welcome()


def c_gives_up_a_tls_redirect_that_is_slow_to_connect(commands: peers.Commands, scratch: pathlib.Path) -> None:
    """It can resume its TLS session with the follower. The other libraries need a full handshake either way."""
    def check(silent_count: int) -> bool:
        """Returns False if the machine was too busy to see the attempt at the leader."""
        silent, follower, leader = [TlsNode() for _ in range(silent_count)], TlsNode(), TlsNode()
        leader.listener.listen(0)
        with socket.create_connection(leader.listener.getsockname()):  # it fills the backlog, so further connections wait
            worker = peers.Peer(commands["c"], "t.Dial", ",".join(node.url for node in (*silent, follower)), scratch)
            redirect = follower.secure(follower.connection())
            redirect.send("ERROR", code=CODES["UNAVAILABLE"], fatal=True, nodes=f"{leader.url},{follower.url}", store=1)

            trial: set[str] = set()
            deadline = time.monotonic() + WAIT_S
            while time.monotonic() < deadline:
                seen = connecting_to(leader)
                if select.select([follower.listener], [], [], 0.01)[0]:
                    break
                trial |= seen

            with follower.connection():
                equal(connecting_to(leader) & trial, set(), f"attempts at the leader beside {silent_count} silent nodes")
        worker.end(signal.SIGKILL)
        return bool(trial)

    for count in range(3):
        wait_until(functools.partial(check, count), "the leader is dialled")


def in_c(test: Callable[[peers.Commands, pathlib.Path], None], commands: peers.Commands) -> Callable[[pathlib.Path], None]:
    return functools.update_wrapper(functools.partial(test, commands), test)


def in_each_library(test: Callable[[Start, pathlib.Path], None], commands: peers.Commands) -> Callable[[pathlib.Path], None]:
    def run(library: str, scratch: pathlib.Path) -> None:
        def start(urls: str, identity: str = "") -> peers.Peer:
            before = ["env", f"LEDGER_IDENTITY={identity}"] if identity else []
            return peers.Peer([*before, *commands[library]], "t.Dial", urls, scratch)

        scratch.mkdir()
        try:
            test(start, scratch)
        except Exception as error:
            raise AssertionError(f"{library}: {error!r}") from error

    @functools.wraps(test)
    def run_all(scratch: pathlib.Path) -> None:
        at_the_same_time(*(functools.partial(run, library, scratch / library) for library in LIBRARIES))
    return run_all


if __name__ == "__main__":
    os.environ["HILLOCK_TLS_CA"], os.environ["HILLOCK_TLS_SERVER_NAME"] = str(scenarios_tls.CA), "localhost"
    with tempfile.TemporaryDirectory(prefix="hillock_dialing_") as folder:
        built = peers.build(pathlib.Path(folder), BUILD.resolve())
        only_c = c_keeps_its_attempt_at_another_address_of_a_host, c_gives_up_a_tls_redirect_that_is_slow_to_connect
        main([in_c(test, built) for test in only_c] + [in_each_library(test, built) for test in (
            a_silent_attempt_stays_open_until_another_is_welcomed, a_refusal_ends_only_its_own_attempt,
            a_finished_handshake_closes_the_later_ones, a_finished_handshake_spares_the_earlier_ones,
            a_node_whose_attempt_was_closed_is_tried_again, a_slow_handshake_holds_back_the_next_attempt,
            a_refusal_after_a_slow_handshake_keeps_its_wait, attempts_at_a_standalone_broker_do_not_overlap,
            a_list_is_tried_without_closing_its_silent_nodes, a_redirect_to_a_frozen_leader_leads_back_to_the_follower,
            a_silent_node_is_not_flooded, overlapping_attempts_share_a_series, a_late_hello_opens_no_session_and_displaces_no_successor,
            attempts_at_one_address_overlap_only_if_the_broker_knows_series, refused_attempts_that_overlap_are_one_failed_login,
            a_silent_learned_address_costs_the_balancer_no_turn, a_learned_address_is_not_flooded_while_the_balancer_is_down,
            a_node_that_may_count_each_attempt_as_a_login_gets_a_second,
            silent_learned_addresses_leave_a_slow_balancer_its_time, a_slow_link_connects, a_slow_link_connects_with_tls)])
