"""What happens in each condition. A function gets a trial that is set up, begins its workload, and returns when its faults are over.

Each states its premises: what shows that the condition was reached. The sizes and settings of the conditions are in cells.py."""

import time
from collections.abc import Callable

from cells import MB, SMALL
from processes import Process
from trial import TYPE, Trial

STALL_S, HEALTH_CHECK_S = 8, 10  # a balancer notices a frozen node after HEALTH_CHECK_S
SHORT_STALLS, SHORT_STALL_S, SERVING_S = 5, 1.5, 3
OTHER_QUEUES, BACKLOG_SLICES, BACKLOG_FILLER_BYTES = 3, 40, 500
CANCELLED_TASKS, HOUR_MS = 160, 3600_000


def calm(trial: Trial) -> None:
    trial.begin()


def slow_link(trial: Trial) -> None:
    trial.begin()
    trial.wait(trial.is_over)

    links = [*trial.nodes.links, *trial.nodes.node_links.values()]
    slow_bytes = sum(line.bytes for link in links for line in (link.up, link.down) if line.rate)
    trial.premise(slow_bytes > 10_000, "the work crosses the slow link")


def burst(trial: Trial, producers: int, tasks_each: int, size: int) -> None:
    """Other producers send at the same moment, each on a connection of its own, to a queue without workers."""
    crowd = [trial.start_helper("burst", "produce") for _ in range(producers)]
    trial.require(lambda: all(producer.name in trial.journal.ready for producer in crowd), "the producers of the burst are connected")

    trial.begin()
    time.sleep(0.5)
    for producer in crowd:
        trial.submit_other(producer, "bench.burst", tasks_each, size)
    trial.wait(lambda: trial.has_answered(*crowd))
    trial.burst_bytes = size * sum(good for good, _ in trial.answers(crowd))
    trial.premise(trial.burst_bytes, "the burst reaches the broker")


def burst_at_the_cap(trial: Trial) -> None:
    burst(trial, 100, 3, 200_000)

    trial.nodes.totals()
    pressure = trial.nodes.total("hillock_memory_paused_total", "hillock_submits_paused_total", "hillock_refusals_total")
    trial.premise(pressure, "the broker slows or refuses a producer")


def large_burst(trial: Trial) -> None:
    burst(trial, 200, 1, MB)


def backlog(trial: Trial) -> None:
    """The workload's tasks lie on the disk between those of other queues, which stay there."""
    trial.nodes.run("queue", "pause", TYPE)
    producer, neighbour = trial.producers[0], trial.start_helper("neighbour", "produce")
    size = -(-trial.count // BACKLOG_SLICES)
    other_size = max(trial.workload.size, BACKLOG_FILLER_BYTES, 6 * MB // trial.count)

    for first in range(0, trial.count, size):
        trial.submit_work(producer, range(first, min(first + size, trial.count)))
        for queue in range(OTHER_QUEUES):
            trial.submit_other(neighbour, f"bench.other{queue}", size, other_size)
        trial.require(lambda: trial.has_answered(producer, neighbour), "the backlog is stored", 0.01)

    trial.nodes.evict_page_cache()
    trial.begin(submit=False)
    trial.nodes.run("queue", "resume", TYPE)
    trial.wait(trial.is_over)
    read_bytes = trial.totals()["bytes read from disk"] - trial.baseline["bytes read from disk"]
    trial.premise(read_bytes > 0, "the backlog is read from a disk")


def get_busy(trial: Trial) -> None:
    """Begins the workload, and returns when each worker has tasks."""
    def all_work() -> bool:
        return {worker.name for worker in trial.workers} <= {name for (_, number), name in trial.journal.starts if number < trial.count}

    trial.begin()
    trial.wait(all_work)
    time.sleep(1)
    trial.premise(trial.work_is_left(), "work is left when the first fault comes")


def stall_leader(trial: Trial, seconds: float) -> bool:
    """Whether another node has taken over."""
    leader = trial.nodes.leader()
    trial.nodes.freeze(leader)
    time.sleep(seconds)
    trial.nodes.thaw()
    time.sleep(0.5)  # until it has heard of its successor
    return trial.nodes.leader() != leader


def stalled_leader(trial: Trial) -> None:
    get_busy(trial)
    trial.premise(stall_leader(trial, STALL_S), "the leader changes")


def stalled_behind_balancer(trial: Trial) -> None:
    """Every third program first gets the frozen node again, and every third after one other node."""
    get_busy(trial)
    nodes, leader = trial.nodes, trial.nodes.leader()
    frozen = nodes.endpoint(leader, 0)
    for number, balancer in enumerate(nodes.balancers):
        balancer.turn = balancer.targets.index(frozen) + number

    nodes.freeze(leader)
    time.sleep(HEALTH_CHECK_S)
    for balancer in nodes.balancers:
        balancer.targets = [target for target in balancer.targets if target != frozen]
    time.sleep(STALL_S)
    nodes.leader()
    nodes.thaw()


def repeated_stalls(trial: Trial) -> None:
    """An overloaded host kills a worker, and keeps stalling whichever node leads."""
    get_busy(trial)
    trial.workers[0].crash()

    changes = 0
    for _ in range(SHORT_STALLS):
        changes += stall_leader(trial, SHORT_STALL_S)
        time.sleep(SERVING_S)
    trial.premise(changes >= 3, "the leader changes three times")


def dead_worker(trial: Trial) -> None:
    get_busy(trial)
    trial.workers[0].crash()


def dead_machine(trial: Trial) -> None:
    """It had the leader and a worker."""
    get_busy(trial)
    leader = trial.nodes.leader()
    trial.nodes.freeze(leader)  # so that it does not see the worker's connection end
    trial.workers[0].crash()
    trial.nodes.take_down(leader, crash=True)


def sigterm_workers(trial: Trial) -> None:
    """A rolling deploy, which starts each new worker before it stops an old one."""
    def has_worked(worker: Process) -> bool:
        return any(name == worker.name for _, name in trial.journal.starts)

    get_busy(trial)
    for old in trial.workers:
        new = trial.start_worker()
        trial.wait(lambda: has_worked(new))
        old.stop()


def sigterm_nodes(trial: Trial) -> None:
    """Restarts each node in turn, and begins with the leader."""
    get_busy(trial)
    leader = trial.nodes.leader()
    for name in sorted(trial.nodes.names, key=lambda name: name != leader):
        trial.nodes.take_down(name)
        trial.nodes.start(name).whole()
        time.sleep(1)


def cancellations(trial: Trial) -> None:
    """Tasks that would take an hour are cancelled with one command, right before the workload begins. Those with steps are all asleep."""
    has_steps, producer = trial.workload.kind == "steps", trial.producers[0]
    count = CANCELLED_TASKS if trial.workload.size == SMALL else trial.count
    trial.submit_other(producer, TYPE, count, trial.workload.size, "nap" if has_steps else "hold", HOUR_MS)
    trial.prepare_with(producer)

    if has_steps:
        trial.require(lambda: trial.open_tasks("scheduled") == count, "the tasks to cancel are asleep", 0.5)
    else:
        running = min(count, trial.concurrency)
        trial.require(lambda: sum(kind == "hold" for kind, _ in trial.journal.first["began"]) >= running, "the tasks to cancel run")

    rows = [row for row in trial.nodes.ask("task", "ls", "--queue", TYPE, "--all") if row["state"] != "done"]
    trial.premise(len(rows) == count, "all tasks to cancel are listed")
    trial.nodes.run("task", "cancel", "-", lines="".join(f"{row['id']}\n" for row in rows))
    trial.begin()


COURSES: dict[str, Callable[[Trial], None]] = {
    "calm": calm, "calm-cluster": calm, "slow-uplink": slow_link, "slow-downlink": slow_link, "slow-nodes": slow_link,
    "burst": burst_at_the_cap, "large-burst": large_burst, "backlog": backlog,
    "stalled-leader": stalled_leader, "stalled-behind-balancer": stalled_behind_balancer, "repeated-stalls": repeated_stalls,
    "dead-worker": dead_worker, "dead-machine": dead_machine,
    "sigterm-workers": sigterm_workers, "sigterm-broker": sigterm_nodes, "sigterm-nodes": sigterm_nodes, "cancellations": cancellations}
