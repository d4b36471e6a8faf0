"""The workloads, conditions and clients of the benchmark, the cells that they form, and the fixed choice of cells.

The tables have sizes and settings. What happens in a condition is in conditions.py, under the same name."""

import fnmatch
import itertools
from typing import NamedTuple

KB, MB = 1000, 1000_000
SMALL = 100  # bytes
WAITING_WEIGHT_MAX = 6  # where tasks mostly wait, even dear ones can be many
# A cache of the default size would need eight times the data before anything is read from the disk.
SMALL_CACHE = {"cache_size": "8MiB"}


class Workload(NamedTuple):
    kind: str = "plain"     # see programs/README.md
    size: int = SMALL       # of a payload
    result: int = 0         # the size of a result, which the producer then fetches
    weight: int = 1         # one of its tasks costs as much as this many plain ones
    lists: bool = False     # an operator lists a queue of waiting tasks meanwhile
    settings: dict[str, str] = {}


class Condition(NamedTuple):
    tasks: int              # the most tasks of the workload
    volume: int             # the most bytes in their payloads or results
    seconds: float = 0      # how long they keep the workers busy. 0: handlers do not wait
    nodes: int = 1
    workers: int = 1
    producers: int = 1
    uplink: int = 0         # bytes per second, for the workload's programs together. 0: no limit
    downlink: int = 0
    between_nodes: int = 0  # the same for each link
    balancer: bool = False
    computes: bool = False  # it keeps a processor busy, so few such cells run at a time
    settings: dict[str, str] = {}
    chance: dict[str, float] = {}  # added to the absolute margins of figures that vary by so much from run to run

    def is_flat_out(self) -> bool:
        """The workload runs as fast as the machine allows."""
        return self.computes and not self.seconds


# The thresholds are 256 KiB (262 kB) for results and for older clients, and 1 MiB (1,049 kB) for tasks.
WORKLOADS = {
    "small": Workload(),
    "payload-250k": Workload(size=250 * KB),
    "payload-270k": Workload(size=270 * KB),
    "payload-1040k": Workload(size=1040 * KB),
    "payload-1060k": Workload(size=1060 * KB),
    "payload-5m": Workload(size=5 * MB),
    "result-250k": Workload(result=250 * KB),
    "result-270k": Workload(result=270 * KB),
    "retries": Workload("retry", weight=2),
    "steps": Workload("steps", weight=32),
    "lists": Workload(weight=8, lists=True, settings=SMALL_CACHE),
}

SLOW_LINE = 25 * KB  # a megabyte then takes longer than every default timeout
# At a limit of memory, the order of arrival decides whose request is refused, and whose connection is closed.
AT_A_LIMIT = {"unfinished tasks": 60, "failed requests": 60, "reconnects": 5, "closed by broker": 5, "broker refusals": 2,
              "bystander refusals": 1}
AT_THE_CAP = AT_A_LIMIT | {"failed requests": 150, "broker refusals": 160, "closed by broker": 15, "bystander refusals": 3}
# The winner and the moment of an election decide who is relayed, which part of the log a node reads again, and whether a prefetched task
# is adopted. Version 0.6.0 adds a date to two metrics for such a task.
ELECTIONS = {"reconnects": 3, "closed by broker": 2, "bytes read from disk": 20 * MB, "bystander missed tasks": 2,
             "implausible metrics": 2}

CONDITIONS = {
    "calm": Condition(4000, 24 * MB, computes=True),
    "calm-cluster": Condition(2000, 16 * MB, nodes=3, computes=True),
    "slow-uplink": Condition(1000, 1100 * KB, uplink=SLOW_LINE),
    "slow-downlink": Condition(1000, 1100 * KB, downlink=SLOW_LINE),
    "slow-nodes": Condition(1000, 26 * MB, nodes=3, producers=3, between_nodes=4 * MB),
    "burst": Condition(200, 8 * MB, seconds=4, computes=True, settings={"memory_cap": "32MiB"}, chance=AT_THE_CAP),
    # With a lower cap, the broker would lower the threshold of blobs.
    "large-burst": Condition(200, 8 * MB, seconds=4, computes=True, settings={"memory_cap": "512MiB"}, chance=AT_A_LIMIT),
    "backlog": Condition(4000, 16 * MB, computes=True, settings=SMALL_CACHE),
    "stalled-leader": Condition(400, 16 * MB, seconds=12, nodes=3, workers=3, chance=ELECTIONS),
    "stalled-behind-balancer": Condition(400, 16 * MB, seconds=12, nodes=3, workers=3, balancer=True, chance=ELECTIONS,
                                         settings={"cluster_advertise": '"none"'}),
    "repeated-stalls": Condition(600, 16 * MB, seconds=18, nodes=3, workers=3, chance=ELECTIONS),
    "dead-worker": Condition(400, 16 * MB, seconds=8, workers=2),
    "dead-machine": Condition(400, 16 * MB, seconds=12, nodes=3, workers=3, chance=ELECTIONS),
    "sigterm-workers": Condition(400, 16 * MB, seconds=10, workers=2),
    # Its tasks take longer than the restart, so that running and prefetched ones both outlast it.
    "sigterm-broker": Condition(12, 16 * MB, seconds=18, workers=2),
    "sigterm-nodes": Condition(400, 16 * MB, seconds=12, nodes=3, workers=2, chance=ELECTIONS),
    "cancellations": Condition(400, 16 * MB),
}

# Where handlers do not wait, a fast client gets more small tasks, so that its CPU time is long enough to compare.
CLIENTS = {"c": 5, "python": 1, "typescript": 1.5, "go": 4, "command": 1.5, "http": 0.25}


class Cell(NamedTuple):
    workload: str
    condition: str
    client: str

    def __str__(self) -> str:
        return "/".join(self)

    def obstacle(self) -> str:
        """Why the cell cannot apply, if so."""
        workload, condition = WORKLOADS[self.workload], CONDITIONS[self.condition]
        if workload.kind == "steps" and self.client in ("command", "http"):
            return "only the libraries have steps"
        if workload.result and self.condition == "backlog":
            return "a producer that waits for its results builds no backlog"
        if workload.size > condition.volume:
            return "one payload would take minutes on this link"
        return ""

    def task_count(self) -> int:
        workload, condition = WORKLOADS[self.workload], CONDITIONS[self.condition]
        if condition.is_flat_out():
            count = int(condition.tasks * (1 if workload.kind == "steps" else CLIENTS[self.client])) // workload.weight
        else:
            count = condition.tasks // min(workload.weight, WAITING_WEIGHT_MAX)

        count = min(count, condition.volume // max(workload.size, workload.result))
        return max(count, 6 * condition.workers if condition.seconds else 1)


ALL = list(itertools.starmap(Cell, itertools.product(WORKLOADS, CONDITIONS, CLIENTS)))

# Each client has its own code for speed, for slow links, for failover and for stopping, so each of them meets all four.
FIXED_CHOICE = [Cell(*name.split("/")) for name in """
    small/calm/c                        small/calm/python                   small/calm/typescript
    small/calm/go                       small/calm/command                  small/calm/http
    payload-5m/calm/c                   payload-1040k/calm/python           payload-1060k/calm/typescript
    payload-270k/calm/go                result-270k/calm/command            payload-250k/calm/http
    steps/calm/python                   steps/calm/typescript               lists/calm/command
    retries/calm-cluster/go             payload-1060k/calm-cluster/c

    payload-250k/slow-uplink/c          payload-1040k/slow-uplink/c         payload-1040k/slow-uplink/python
    payload-270k/slow-uplink/go         payload-1040k/slow-uplink/command   payload-270k/slow-uplink/typescript
    payload-1040k/slow-uplink/http      result-250k/slow-uplink/python      payload-1060k/slow-uplink/go
    payload-1040k/slow-downlink/go      result-270k/slow-downlink/c         lists/slow-downlink/http
    payload-1040k/slow-nodes/c

    small/burst/go                      small/large-burst/c
    payload-1040k/backlog/command       small/backlog/c

    small/stalled-leader/c              retries/stalled-leader/typescript   steps/stalled-leader/go
    small/stalled-leader/http           small/stalled-behind-balancer/python
    small/stalled-behind-balancer/command
    small/repeated-stalls/go            small/dead-machine/c                retries/dead-worker/python

    steps/sigterm-workers/c             small/sigterm-workers/python        small/sigterm-workers/typescript
    payload-270k/sigterm-workers/go     retries/sigterm-workers/command
    small/sigterm-broker/command        small/sigterm-nodes/http

    steps/cancellations/go              steps/cancellations/python          small/cancellations/typescript
""".split()]


def matches(cell: Cell, pattern: str) -> bool:
    """Each part of the pattern must match the workload, the condition or the client, in any order."""
    return all(fnmatch.filter(cell, part) for part in pattern.split("/"))


def choose(patterns: list[str]) -> list[Cell]:
    for pattern in patterns:
        if not any(matches(cell, pattern) for cell in ALL):
            raise ValueError(f"no cell matches {pattern}\nWorkloads: {', '.join(WORKLOADS)}\nConditions: {', '.join(CONDITIONS)}\n"
                             f"Clients: {', '.join(CLIENTS)}")
    return [cell for cell in ALL if any(matches(cell, pattern) for pattern in patterns)] if patterns else FIXED_CHOICE
