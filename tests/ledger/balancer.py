"""Faults of the ledger in which nodes freeze behind HAProxy. Its health check needs several seconds to take a frozen node out."""

import pathlib
import random
import shutil
import socket
import sys
from collections.abc import Callable

from broker import Process, wait_until
from cluster import HOST
from deployment import Deployment
from proxy import Proxy
from stalls import pause

HAPROXY = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")
LIBRARIES = "c", "python", "go", "typescript"
CLAIM_WAIT_S = 11  # what the broker derives from cluster_election, and two seconds for a busy machine
SETTINGS = {"cluster_election": "1s", "claim_wait": f"{CLAIM_WAIT_S}s", "session_grace": "15s"}
CONFIG = """
defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  retries 3
  option redispatch 1
listen broker
  bind {address}
  balance roundrobin
  option httpchk GET /readyz
  default-server check inter 4s fall 3 rise 1
"""


def require_haproxy() -> None:
    if not HAPROXY:
        print("skipped: haproxy is not installed")
        sys.exit(77)


class Balanced(Deployment):
    """All clients know only the address of the balancer."""

    def __init__(self, scratch: pathlib.Path, node_latency_ms: int, **settings: str) -> None:
        super().__init__(scratch, node_latency_ms, **settings)
        address = HOST, self.port + 9
        self.front = "tcp://{}:{}".format(*address)
        self.fronts: dict[int, Proxy] = {}

        servers = [f"  server {name} {self.url(name).removeprefix('tcp://')} port {self.http_port(name)}\n" for name in self.names]
        (scratch / "haproxy.cfg").write_text(CONFIG.format(address=self.front.removeprefix("tcp://")) + "".join(servers))
        self.haproxy = Process([HAPROXY, "-db", "-f", scratch / "haproxy.cfg"])

        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(address) == 0
        wait_until(listens, "HAProxy listens")

    def http_port(self, name: str) -> int:
        return self.port + 15 + self.names.index(name)

    def command(self, name: str, **settings: str) -> list[object]:
        return [*super().command(name, **settings), "--listen", f"http://{HOST}:{self.http_port(name)}"]

    def route(self, names: str, latency_ms: int) -> str:
        if latency_ms and latency_ms not in self.fronts:
            self.fronts[latency_ms] = self.slow_line(self.front, latency_ms)
        return self.fronts[latency_ms].url if latency_ms else self.front


def freeze_leader(nodes: Deployment, _: random.Random) -> None:
    """It thaws after the wait of the next leader, and then reads the HELLOs of all attempts that were closed meanwhile."""
    pause(nodes, nodes.whole(), CLAIM_WAIT_S + 4)


def freeze_follower(nodes: Deployment, draw: random.Random) -> None:
    pause(nodes, draw.choice(nodes.followers()), draw.uniform(8, 10))


def stall_repeatedly(nodes: Deployment, draw: random.Random) -> None:
    """Each leader stalls as soon as it is known, while the workers are still on their way to it."""
    for _ in range(3):
        pause(nodes, nodes.leader(), draw.uniform(2, 8))


OPERATIONS: dict[str, Callable[[Deployment, random.Random], None]] = {
    "frozen_leader": freeze_leader, "frozen_follower": freeze_follower, "repeated_stalls": stall_repeatedly}
