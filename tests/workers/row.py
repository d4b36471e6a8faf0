"""One row of the worker table: a broker or cluster that the row's cells share, each from a thread of its own."""

import functools
import itertools
import pathlib
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any

from broker import FAST, Process, wait_until
from cluster import Cluster
from package import hillock

ACCESS_TOKEN_S = 10  # the shortest lifetime that the broker can be set to
wait_for = functools.partial(wait_until, pause_s=0.25)  # slowly enough for a hundred cells to wait at once


class Row:
    def __init__(self, folder: pathlib.Path, number: int, nodes: str, grace_s: int, cells: int) -> None:
        self.folder, self.grace_s, self.cells = folder, grace_s, cells
        self.turn = threading.Condition()
        self.waiting = self.rounds = 0
        self.error: Exception | None = None
        alone = {"cluster": "{}", "cluster_key": '""'} if len(nodes) == 1 else {"cluster_election": "1s"}
        # With this cancel_grace, only the worker's answer ends a cancelled task.
        times = {"session_grace": f"{grace_s}s", "access_token": f"{ACCESS_TOKEN_S}s", "cancel_grace": "1h"}
        self.brokers = Cluster(folder, nodes, **{**FAST, **alone, **times})
        self.brokers.port = 20000 + 20 * number  # rows are forks of one process, and share its address
        self.probe_ports = itertools.count(10000 + 100 * number)

    def start(self) -> None:
        self.brokers.start()
        if len(self.brokers.names) > 1:
            self.brokers.whole()
        else:
            self.brokers.says("a", "ready")
        with hillock.blocking.Client(self.brokers.urls()) as first:
            token = first.request("principal add", "ops", spec={"admin": True, "with_token": True})["specs"][0]["secret"]
        (self.folder / "token").write_text(token)
        self.brokers.options = ["--token-file", self.folder / "token"]
        self.client = hillock.blocking.Client(self.brokers.urls(), token=token, name="test")

    def stop(self) -> None:
        """Fails unless every broker exits with 0, which it does not after a sanitizer's report."""
        self.client.close()
        self.brokers.end("".join(self.brokers.nodes), signal.SIGTERM)

    def ask(self, verb: str, name: str = "", **fields: Any) -> Any:
        """A request that is repeated if a restart or an election interrupts it."""
        def answer() -> Any:
            try:
                return self.client.request(verb, name, **fields)
            except hillock.Error as error:
                if error.name not in ("NETWORK", "UNAVAILABLE"):
                    raise
        return wait_for(answer, f"the broker answers {verb}")

    def once(self, action: Callable[[], object]) -> None:
        """Waits until every cell that has not ended is here, and runs the action once for all of them."""
        with self.turn:
            mine, self.waiting = self.rounds, self.waiting + 1
            self.turn.wait_for(lambda: self.rounds != mine or self.waiting == self.cells)
            if self.rounds == mine:
                try:
                    action()
                except Exception as error:  # it fails every cell
                    self.error = error
                self.rounds, self.waiting = mine + 1, 0
                self.turn.notify_all()
        if self.error:
            raise self.error

    def leave(self) -> None:
        with self.turn:
            self.cells -= 1
            self.turn.notify_all()

    def wait_for_durable_leases(self) -> None:
        """A crash keeps only the leases that the broker has logged, which it does when they are a second old."""
        def logged() -> bool:
            stats = {stat["name"]: stat["value"] for stat in self.ask("stats")["stats"]}
            return bool(stats["tasks_kept"] >= stats["tasks_leased"])
        wait_for(logged, "the leases are in the log")


class ProxyProcess(Process):
    """Runs proxy.py in front of a broker."""

    def __init__(self, url: str, round_trip_s: float = 0) -> None:
        address = url.removeprefix("tcp://").split(":")
        super().__init__([sys.executable, "-IS", pathlib.Path(__file__).with_name("proxy.py"), *address, round_trip_s / 2])
        self.url, self.requests = self.wait_for(r"listening on (\S+)\n")[1], 0

    def request(self, number: int) -> None:
        self.requests += 1
        self.process.send_signal(number)
        self.wait_for(rf"done {self.requests}\.")

    def cut(self) -> None:
        self.request(signal.SIGUSR1)

    def silence(self) -> None:
        self.request(signal.SIGUSR2)

    def hold(self) -> None:
        self.request(signal.SIGHUP)

    def restore(self) -> None:
        self.request(signal.SIGALRM)

    def freeze(self) -> None:
        """Silences new connections too, so a worker that notices the silence cannot reconnect."""
        self.silence()
        self.process.send_signal(signal.SIGSTOP)
