"""The machines of the operator's ledger, the cells that they form, and the names by which clients find a cell.

A machine is a letter. Its ports belong to it, so it has the same addresses in whichever cell it is used. All cells have the same key."""

import itertools
import pathlib

from broker import HILLOCKD
from cluster import HOST, Cluster
from proxy import Proxy

FIRST_PORT = 30000  # above the ports of other clusters, and below the ephemeral ones. HOST differs for each test program.
SETTINGS = {"segment_size": "1MiB", "batch_size": "256KiB", "blob_threshold": "16KiB", "blob_grace": "5s", "cache_size": "2MiB",
            "cluster_advertise": '"none"', "cluster_election": "1s", "session_grace": "5s", "spin": "0ms",
            "queue_max_attempts": "0", "queue_retention": "0", "recent_max": "100"}


def ports_of(machine: str) -> range:
    """For clients, for other nodes, and for HTTP."""
    first = FIRST_PORT + 3 * (ord(machine) - ord("a"))
    return range(first, first + 3)


class Cell(Cluster):
    """`programs` has the broker of each machine that does not run this build."""

    def __init__(self, scratch: pathlib.Path, name: str, machines: str, scheme: str = "tcp", **settings: str) -> None:
        super().__init__(scratch, machines, scheme, **SETTINGS | settings)
        (scratch / "key").chmod(0o600)
        self.name = name
        self.programs: dict[str, pathlib.Path] = {}

    def url(self, name: str) -> str:
        return f"{self.scheme}://{HOST}:{ports_of(name)[0]}"

    def address(self, name: str) -> str:
        return f"{self.scheme}://{HOST}:{ports_of(name)[1]}"

    def command(self, name: str, **settings: str) -> list[object]:
        words = [self.programs.get(name, word) if word == HILLOCKD else word for word in super().command(name, **settings)]
        return [*words, "--listen", f"http://{HOST}:{ports_of(name)[2]}"]

    def check_alive(self) -> None:
        for name, node in self.nodes.items():
            if node.process.poll() is not None:
                raise AssertionError(f"node {name} has exited with {node.process.returncode}:\n{self.said(name)[-3000:]}")


class Name(Proxy):
    """Stands for the DNS name of a namespace. New connections go to the nodes of `cell` in turn."""

    def __init__(self, cell: Cell) -> None:
        self.cell, self.turns = cell, itertools.count()
        super().__init__(0, HOST)
        self.url = self.url.replace("tcp", cell.scheme)

    @property
    def to(self) -> tuple[str, int]:
        machines = list(self.cell.nodes) or self.cell.names
        return HOST, ports_of(machines[next(self.turns) % len(machines)])[0]

    @to.setter
    def to(self, _: object) -> None:
        """Proxy sets a fixed address, which does not apply here."""
