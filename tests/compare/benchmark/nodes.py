"""The broker or cluster of a trial, the links that lead to it, and its metrics."""

import contextlib
import http.client
import os
import re
import signal

from broker import wait_until
from cells import Condition
from cluster import HOST, Cluster
from links import Address, Link
from processes import Process, Processes

# All timers keep their defaults. The history is that of `hillock up` and the container image. The scrubber would add to the bytes that
# are read, and without core_dumps only root could see those.
SETTINGS = {"history": "1d", "scrub_rate": "0", "core_dumps": "true"}
CLIENT_PORT, METRICS_PORT, GATEWAY_PORT, NODE_PORT = 0, 5, 8, 10  # after the cluster's first port
SLOW_CLIENT_DELAY_S, SLOW_NODE_DELAY_S, POLL_S = 0.025, 0.002, 0.2
YEAR_S = 365 * 86400
Metrics = dict[str, float]


def is_plausible(series: str, value: float) -> bool:
    """Finds sums of time that have got a date added, and counters that have wrapped around."""
    name = series.partition("{")[0]
    if name.endswith(("_seconds_total", "_seconds_sum", "_age_seconds")):
        return 0 <= value < YEAR_S
    return 0 <= value < 2 ** 53 if name.endswith(("_total", "_count", "_bucket", "_tasks")) else True


class Nodes(Cluster):
    """The workload's programs reach the nodes through `links`. Everything else connects directly."""

    def __init__(self, processes: Processes, condition: Condition, settings: dict[str, str], slow_clients: bool) -> None:
        super().__init__(processes.folder, "abc"[:condition.nodes])
        (self.scratch / "key").chmod(0o600)
        self.processes, self.condition = processes, condition
        self.settings = SETTINGS | settings | ({"cluster_key": self.settings["cluster_key"]} if condition.nodes > 1 else {"cluster": "{}"})
        self.running: dict[str, Process] = {}
        self.frozen = ""
        self.last_metrics: dict[Process, Metrics] = {}

        self.links: list[Link] = []
        self.entrances = {name: self.link_to([self.endpoint(name, CLIENT_PORT)], slow_clients).url for name in self.names}
        self.node_links = {(source, target): Link([self.endpoint(target, NODE_PORT)], *[condition.between_nodes] * 2, SLOW_NODE_DELAY_S)
                           for source in self.names for target in self.names if source != target and condition.between_nodes}
        self.balancers: list[Link] = []

    def endpoint(self, name: str, first_port: int) -> Address:
        return HOST, self.port + first_port + "abc".index(name)

    def link_to(self, targets: list[Address], is_slow: bool = False, scheme: str = "tcp") -> Link:
        rates = (self.condition.uplink, self.condition.downlink) if is_slow else (0, 0)
        self.links.append(Link(targets, *rates, SLOW_CLIENT_DELAY_S if any(rates) else 0, scheme))
        return self.links[-1]

    def client_url(self) -> str:
        """Each program gets a balancer of its own, so that its next node does not depend on which program connects first."""
        leader = self.leader()
        names = sorted(self.names, key=lambda name: name != leader)
        if not self.condition.balancer:
            return ",".join(self.entrances[name] for name in names)

        self.balancers.append(self.link_to([self.endpoint(name, CLIENT_PORT) for name in names]))
        return self.balancers[-1].url

    def start(self, names: str = "", **settings: str) -> "Nodes":
        for name in names or self.names:
            own = dict(settings)
            if len(self.names) > 1 and not self.condition.balancer:
                own["cluster_advertise"] = f'"{self.entrances[name]}"'
            if self.node_links:
                members = (f'"{other}={self.node_links[name, other].url if other != name else self.address(name)}"' for other in self.names)
                own["cluster"] = "{" + ", ".join(members) + "}"

            command = [*self.command(name, **own), "--listen", "http://{}:{}".format(*self.endpoint(name, METRICS_PORT))]
            self.running[name] = self.processes.start(f"node-{name}", "broker", command)
        return self

    def metrics(self, name: str) -> Metrics:
        """Empty if the node does not answer."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            with contextlib.closing(http.client.HTTPConnection(*self.endpoint(name, METRICS_PORT), timeout=10)) as connection:
                connection.request("GET", "/metrics")
                rows = re.findall(r"(?m)^(hillock_.*) (\S+)$", connection.getresponse().read().decode())
            self.last_metrics[self.running[name]] = {series: float(value) for series, value in rows}
            return self.last_metrics[self.running[name]]
        return {}

    def wait_for_leader(self, voters: int) -> str:
        def leads(name: str) -> bool:
            metrics = self.metrics(name)
            if len(self.names) == 1:
                return bool(metrics.get("hillock_ready"))
            return bool(metrics.get("hillock_cluster_leads")) and metrics["hillock_cluster_voters_up"] >= voters

        answering = [name for name in self.running if name != self.frozen]
        return str(wait_until(lambda: next(filter(leads, answering), ""), f"a leader with {voters} nodes", pause_s=POLL_S))

    def leader(self) -> str:
        return self.wait_for_leader(1)

    def whole(self) -> str:
        return self.wait_for_leader(len(self.names))

    def take_down(self, name: str, crash: bool = False) -> None:
        if name != self.frozen:
            self.metrics(name)
        process = self.running.pop(name)
        (process.crash if crash else process.stop)()

    def freeze(self, name: str) -> None:
        self.frozen = name
        self.running[name].send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self.running[self.frozen].send_signal(signal.SIGCONT)
        self.frozen = ""

    def evict_page_cache(self) -> None:
        """Blobs are read through the kernel's cache and the log is not, so only a cold start compares the two fairly."""
        for path in (path for name in self.names for path in (self.scratch / name).rglob("*") if path.is_file()):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def blob_bytes(self) -> int:
        total = 0
        for path in (path for name in self.names for path in (self.scratch / name / "blobs").rglob("*") if path.is_file()):
            with contextlib.suppress(FileNotFoundError):  # an upload has just ended
                total += path.stat().st_size
        return total

    def total(self, *names: str) -> float:
        """The sum of these metrics over all labels and all processes, when they were last read."""
        return sum(value for metrics in self.last_metrics.values() for series, value in metrics.items()
                   if series.partition("{")[0] in names)

    def implausible(self) -> Metrics:
        return {series: value for metrics in self.last_metrics.values() for series, value in metrics.items()
                if not is_plausible(series, value)}

    def totals(self) -> dict[str, float]:
        """The figures that add up over time."""
        for name in self.running:
            self.metrics(name)

        totals = {"reconnects": sum(len(link.answered) for link in self.links if link.url.startswith("tcp")),
                  "broker refusals": self.total("hillock_refusals_total"),
                  "closed by broker": self.total("hillock_connections_closed_total"),
                  "bytes sent": sum(link.up.bytes for link in self.links),
                  "bytes received": sum(link.down.bytes for link in self.links),
                  "bytes stored": self.total("hillock_log_appended_bytes_total") + self.blob_bytes()}
        if self.node_links:
            totals["bytes between nodes"] = sum(link.up.bytes + link.down.bytes for link in self.node_links.values())
        return totals
