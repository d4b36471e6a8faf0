"""Three nodes that advertise no address, as behind a load balancer, with latency on request. Also the operator's planned operations."""

import pathlib
import secrets
import signal
import urllib.parse

from broker import FAST
from cluster import Cluster
from proxy import Proxy

SETTINGS = {"cluster_advertise": '"none"', "cluster_election": "2s", "session_grace": "20s", "claim_wait": "20s", "stop_timeout": "10s",
            "spin": "0ms", **{name: FAST[name] for name in ("queue_backoff_min", "queue_backoff_max")}}


class Deployment(Cluster):
    """At first, a leads. All latencies are one-way."""

    def __init__(self, scratch: pathlib.Path, node_latency_ms: int = 0, **settings: str) -> None:
        super().__init__(scratch, **SETTINGS | settings)
        self.proxies: list[Proxy] = []
        self.listens = {name: Cluster.address(self, name) for name in self.names}
        self.links = {name: self.slow_line(url, node_latency_ms).url if node_latency_ms else url for name, url in self.listens.items()}
        self.lines: dict[int, dict[str, Proxy]] = {}
        if self.start().whole() != "a":
            self.lead("a")

    def slow_line(self, url: str, latency_ms: int) -> Proxy:
        address = urllib.parse.urlsplit(url)
        self.proxies.append(proxy := Proxy(address.port, address.hostname, delay=latency_ms / 1000))
        proxy.passes_resets = True
        return proxy

    def close(self) -> None:
        for proxy in self.proxies:
            proxy.close()

    def address(self, name: str) -> str:
        return self.links[name]

    def command(self, name: str, **settings: str) -> list[object]:
        return super().command(name, cluster_listen=f'"{self.listens[name]}"', **settings)

    def route(self, names: str, latency_ms: int) -> str:
        """The URLs for a client that tries these nodes in turn."""
        if not latency_ms:
            return self.urls(names)
        if latency_ms not in self.lines:
            self.lines[latency_ms] = {name: self.slow_line(self.url(name), latency_ms) for name in self.names}
        return ",".join(self.lines[latency_ms][name].url for name in names)

    def restart(self, name: str, number: int = signal.SIGTERM) -> None:
        self.end(name, number)
        self.start(name).whole()

    def rotate_key(self) -> None:
        """The three steps of docs/operate/cluster.md, each with the leader last."""
        file, names = self.scratch / "key", sorted(self.names, key=self.leader().__eq__)
        old, new = file.read_text(), secrets.token_hex(24) + "\n"
        for keys in [old, new], [new, old], [new]:
            file.write_text("--- also accept ---\n".join(keys))
            for name in names:
                self.run("node", "reload", at=name)
        self.whole()
