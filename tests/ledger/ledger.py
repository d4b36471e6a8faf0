#!/usr/bin/env python3
"""Checks the delivery guarantees against the workers' journals and the results that the producer gets.

Each seed is one round: a new cluster, up to sixteen queues under load, and a few operations in a drawn order. Three consecutive seeds
cover all operations. For each queue the round draws a setting and where it is set, a library, a route and a latency. A seed fixes the
draws, but not the timing."""

import argparse
import asyncio
import collections
import contextlib
import dataclasses
import functools
import itertools
import pathlib
import random
import shlex
import signal
import sys
import tempfile
import time
from collections.abc import Iterator

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory; it must be the first argument")
# Among the default draws is a rare one: an ordering key and an expiry, for a slow task that blocks a Python worker.
parser.add_argument("--seeds", default="37..39", metavar="A..B", help="default: %(default)s")
special = parser.add_mutually_exclusive_group()
special.add_argument("--balancer", action="store_true", help="all clients go through HAProxy, while nodes freeze and workers die")
special.add_argument("--stalls", action="store_true", help="every round pauses and kills the leader, stalls its disk and loses packets")
special.add_argument("--way-back", action="store_true", help="nodes and workers go from the newest release to this build, and back")
parser.add_argument("--released", metavar="VERSION",
                    help="run the workers of that release, with the faults that the upgrade page lists for it")
arguments = parser.parse_args()
if arguments.way_back and arguments.released:
    parser.error("--way-back always takes the newest release, so it cannot be combined with --released")

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e", "e2e/long", "workers")]
import balancer  # noqa: E402
import peers  # noqa: E402
import stalls  # noqa: E402
import way_back  # noqa: E402
from broker import BUILD, WAIT_S, at_the_same_time, main, wait_until  # noqa: E402
from celery_support import celery_message  # noqa: E402
from deployment import Deployment  # noqa: E402
from package import hillock  # noqa: E402

# Each kind of round: its name, its operations, and the settings of which every library gets one besides a freely drawn one.
ROUNDS = [("node_crashes", ["follower_crash", "leader_crash"], ["at_most_once"]),
          ("planned_operations", ["worker_stop", "transfer", "follower_stop", "leader_stop", "key_rotation"], ["at_most_once"]),
          ("worker_crash", ["worker_crash"], ["one_attempt", "two_attempts"])]
if arguments.stalls:
    ROUNDS = [("stalls", ["leader_crash", *stalls.OPERATIONS], ["at_most_once", "one_attempt", "expiry"])]
if arguments.balancer:
    ROUNDS = [("balancer", ["dead_workers", *balancer.OPERATIONS], ["at_most_once", "order", "two_attempts"])]
if arguments.way_back:
    ROUNDS = [("way_back", [], ["at_most_once", "one_attempt", "order"])]  # the order of its operations is not drawn
HAS_STALLS = arguments.stalls or arguments.balancer
HAS_YOUNG_TASKS = HAS_STALLS or arguments.way_back
RELEASE = tuple(map(int, (arguments.released or "999").split(".")))
GUESSES_STARTS = RELEASE < (0, 5)  # such workers may lose at-most-once tasks, use all attempts, and leave dead letters that never ran
SETTINGS = ("one_attempt", "two_attempts", "expiry", "order", "order_and_expiry", "at_most_once")
DEFAULT_ATTEMPTS, ORDER_KEYS, OPEN_MAX = 5, 64, 300
EXPIRY_MS, SLOW_MS = 1000, 1300  # a slow task, and the session of a crashed worker, both outlast the expiry
YOUNG_MS = 150  # such a task is often running when the leader stalls, and the log never has its lease


@dataclasses.dataclass
class Task:
    number: int
    payload: str
    submitted: int
    settled: int = 0
    id: int = 0
    state: str = "open"


class Queue:
    """One draw, with its workers and its tasks."""

    def __init__(self, draw: random.Random, number: int, library: str, setting: str, broker_attempts: int) -> None:
        self.library, self.once = library, setting == "at_most_once"
        self.attempts = {"one_attempt": 1, "two_attempts": 2}.get(setting, DEFAULT_ATTEMPTS)
        self.expires, self.ordered = "expiry" in setting, "order" in setting
        has_default = self.expires or self.attempts == broker_attempts
        self.place = "task" if setting == "order" else draw.choice(["task", "queue", "broker"][:2 + has_default])
        self.relayed, self.latency_ms, self.burst_size = draw.random() < 0.7, draw.choice([0, 10, 25]), draw.randrange(100, 200)
        self.open_max = OPEN_MAX
        if self.latency_ms and (self.expires or self.attempts < DEFAULT_ATTEMPTS) and not GUESSES_STARTS:
            self.open_max = self.burst_size = 20  # each start takes a round trip
        self.name = f"q{number}.{library}.{setting}.on_{self.place}.{'relayed' if self.relayed else 'direct'}.ms{self.latency_ms}"
        self.workers: list[peers.Peer] = []
        self.former: list[peers.Peer] = []
        self.tasks: list[Task] = []
        self.open = 0

    def settings(self) -> dict[str, int]:
        """Of the queue. The broker has a limit on attempts and an expiry as its defaults, and only the drawn one is left to it."""
        plain = {"max_attempts": DEFAULT_ATTEMPTS, "expires_ms": 0, "redelivery": 0}
        drawn = {"max_attempts": self.attempts, "expires_ms": EXPIRY_MS * self.expires, "redelivery": int(self.once)}
        return {"task": plain, "queue": drawn, "broker": {name: plain[name] for name in plain if plain[name] == drawn[name]}}[self.place]

    def message(self, task: Task) -> tuple[str, str]:
        """The type and the payload. An app's two functions take turns, in a rhythm that also mixes them within each ordering key."""
        type = self.name + ".other" * (self.library in peers.APP_WORKERS and task.number % 3 == 0)
        return type, celery_message(type, self.name, task.payload) if self.library == "celery" else task.payload

    def result(self, task: Task) -> bytes:
        return b"" if self.library == "celery" else task.payload.encode()

    def options(self, task: Task) -> dict[str, object]:
        drawn = {"max_attempts": self.attempts % DEFAULT_ATTEMPTS, "expires": EXPIRY_MS / 1000 * self.expires, "never_again": self.once}
        return {"order_key": str(task.number % ORDER_KEYS) if self.ordered else "", **(drawn if self.place == "task" else {})}


def draw_queues(draw: random.Random, libraries: tuple[str, ...], favoured: list[str], attempts: int, first: int = 0) -> list[Queue]:
    settings = draw.choices(favoured, k=len(libraries)) + draw.sample(SETTINGS, len(libraries))
    return [Queue(draw, number, *pair, attempts) for number, pair in enumerate(zip(2 * libraries, settings), first)]


class Round:
    def __init__(self, seed: int, versions: list[peers.Commands], scratch: pathlib.Path) -> None:
        """The workers begin with the first of the versions, and an upgrade gives them the last."""
        self.draw, self.versions, self.commands, self.scratch = random.Random(seed), versions, versions[0], scratch
        self.kind, operations, favoured = ROUNDS[seed % len(ROUNDS)]
        self.operations, attempts = self.draw.sample(operations, len(operations)), self.draw.choice([1, 2])
        if arguments.way_back:
            self.operations = way_back.operations(seed)
        self.spans: dict[str, tuple[int, int]] = {}  # when each operation began and ended
        self.queues = draw_queues(self.draw, balancer.LIBRARIES if arguments.balancer else peers.WORKERS, favoured, attempts)
        if not arguments.balancer:  # there are more kinds of workers than settings, so the apps have a draw of their own
            self.queues += draw_queues(random.Random(f"apps {seed}"), peers.APP_WORKERS, favoured, attempts, first=len(self.queues))
        if RELEASE < (0, 5):  # its Celery reports tasks as failed that have expired or succeeded
            self.queues = [queue for queue in self.queues if queue.library != "celery"]
        times = {"worker_crash": {"session_grace": f"{SLOW_MS}ms"}, "node_crashes": {"cluster_election": "1s"},
                 "stalls": {"cluster_election": "500ms"}, "balancer": balancer.SETTINGS}.get(self.kind, {})
        deployment = {"stalls": stalls.Stalling, "balancer": balancer.Balanced, "way_back": way_back.TwoVersions}.get(self.kind, Deployment)
        self.nodes = deployment(scratch, self.draw.choice([0, 5, 10]), queue_max_attempts=str(attempts), queue_expires=f"{EXPIRY_MS}ms",
                                **times)
        self.operating = False
        self.pending: list[asyncio.Task[None]] = []

    # The producer, on the event loop.

    async def outcome(self, queue: Queue, task: Task) -> str:
        try:
            result = await self.client.result(task.id, 2 * WAIT_S)
            return "done" if result == queue.result(task) else f"done with the result {result!r}"
        except hillock.Error as error:
            return error.state or repr(error)

    async def follow(self, queue: Queue, task: Task) -> None:
        task.id = await self.client.submit(*queue.message(task), queue=queue.name, **queue.options(task))
        task.state, task.settled = await self.outcome(queue, task), time.monotonic_ns()
        queue.open -= 1

    def submit(self, queue: Queue, durations_ms: list[int]) -> None:
        for ms in durations_ms:
            queue.tasks.append(task := Task(len(queue.tasks), f"{len(queue.tasks)} {ms}", time.monotonic_ns()))
            queue.open += 1
            self.pending.append(self.loop.create_task(self.follow(queue, task)))

    async def play(self) -> None:
        self.loop = asyncio.get_running_loop()
        async with hillock.Client(self.nodes.route("cab", 0)) as self.client:
            await asyncio.gather(*(self.client.request("queue create", queue.name, settings=queue.settings()) for queue in self.queues))
            operator = asyncio.ensure_future(asyncio.to_thread(self.operate))
            for turn in itertools.takewhile(lambda _: not operator.done(), itertools.count()):
                for queue in self.queues:  # a steady flow, so that at-most-once tasks are on their way at any moment
                    if queue.open < queue.open_max and (queue.once and self.operating or turn % 8 == 0):
                        self.submit(queue, [0] if queue.once else [0] * 4)
                    if queue.open < queue.open_max and HAS_YOUNG_TASKS and turn % 24 == 0:
                        self.submit(queue, [YOUNG_MS])
                await asyncio.sleep(0.01)
            await asyncio.gather(operator, *self.pending)
            tasks = [(queue, task) for queue in self.queues for task in queue.tasks]
            for (_, task), state in zip(tasks, await asyncio.gather(*itertools.starmap(self.outcome, tasks))):
                if state != task.state:
                    task.state += f", and later {state}"

    # The operator, in a thread.

    def start_worker(self, queue: Queue) -> peers.Peer:
        urls = self.nodes.route("bca" if queue.relayed else "abc", queue.latency_ms)
        variables = ["env", "LEDGER_WORKERS_CRASH=1"] if self.kind == "worker_crash" else []
        return peers.Peer([*variables, *self.commands[queue.library]], queue.name, urls, self.scratch)

    def replace(self, queue: Queue, worker: peers.Peer) -> None:
        queue.former.append(worker)
        queue.workers[queue.workers.index(worker)] = self.start_worker(queue)

    def burst(self, queue: Queue, ms: int) -> None:
        """One special task among many quick ones, where a worker may put off the report of its start."""
        self.loop.call_soon_threadsafe(self.submit, queue, [0] * queue.burst_size + [ms] + [0] * (queue.burst_size // 5))

    def wait_for_work(self) -> None:
        for worker, size in [(worker, worker.path.stat().st_size) for queue in self.queues for worker in queue.workers]:
            worker.wait_for_work(size)

    def stop_worker(self, queue: Queue) -> None:
        for _ in range(3 if queue.once else 1):
            queue.workers[0].wait_for_work(after=300)  # a few runs
            queue.workers[0].stop()
            self.replace(queue, queue.workers[0])

    def restart_workers(self, queue: Queue) -> None:
        for worker in list(queue.workers):
            worker.stop()
            self.replace(queue, worker)

    def crash_worker(self, queue: Queue) -> None:
        """On a busy machine the fatal task can expire before it runs. It is then submitted again, with fewer tasks ahead of it."""
        ms = -2 if queue.attempts == 2 else -1

        def is_over(first: int) -> bool:
            for worker in queue.workers:
                if worker.process.poll() == -signal.SIGKILL:
                    self.replace(queue, worker)
            return any(task.settled for task in queue.tasks[first:] if task.payload.endswith(f" {ms}"))

        def has_crashed() -> bool:
            first = len(queue.tasks)
            self.burst(queue, ms)
            wait_until(lambda: is_over(first), f"the end of the fatal task of {queue.name}", pause_s=0.05)
            if not queue.former:
                queue.burst_size = max(queue.burst_size // 2, 5)
                queue.open_max = max(queue.open_max // 2, 1)
            return bool(queue.former)
        wait_until(has_crashed, f"a crash in {queue.name}")

    def kill_workers(self) -> None:
        """A third of the queues lose a worker just as the leader freezes, so the next leader waits for those in vain."""
        victims = [(queue, queue.workers[0]) for queue in self.draw.sample(self.queues, len(self.queues) // 3)]

        def kill() -> None:
            for queue, worker in victims:
                worker.kill_group()
                self.replace(queue, worker)

        stalls.pause(self.nodes, self.nodes.whole(), balancer.CLAIM_WAIT_S + 4, meanwhile=kill)

    def perform(self, operation: str) -> None:
        nodes, (whom, _, what) = self.nodes, operation.partition("_")
        if whom == "worker":
            action = self.stop_worker if what == "stop" else self.crash_worker
            at_the_same_time(*(functools.partial(action, queue) for queue in self.queues))
        elif whom == "fleet":
            self.commands = self.versions[-1 if what == "upgrade" else 0]
            at_the_same_time(*(functools.partial(self.restart_workers, queue) for queue in self.queues))
        elif whom == "nodes":
            nodes.roll(self.draw, released=what == "downgrade", wait_for_work=self.wait_for_work)
        elif operation == "checkpoint":
            nodes.write_checkpoint()
        elif operation == "dead_workers":
            self.kill_workers()
        elif fault := (stalls.OPERATIONS | balancer.OPERATIONS).get(operation):
            fault(nodes, self.draw)
        elif whom == "key":
            nodes.rotate_key()
        elif whom == "transfer":
            nodes.lead(self.draw.choice(nodes.followers()))
        else:  # relayed workers try b and then c
            name = nodes.leader() if whom == "leader" else "bc"[nodes.leader() == "b"]
            nodes.restart(name, signal.SIGTERM if what == "stop" else signal.SIGKILL)

    def operate(self) -> None:
        for queue in self.queues:
            queue.workers = [self.start_worker(queue) for _ in range(1 + queue.ordered)]
        self.wait_for_work()
        for queue in self.queues:
            if queue.expires and self.kind != "worker_crash":
                self.burst(queue, SLOW_MS)
        self.operating = True
        for operation in self.operations:
            began = time.monotonic_ns()
            self.perform(operation)
            self.wait_for_work()
            self.spans[operation] = began, time.monotonic_ns()

    # The verdict.

    def operations_during(self, task: Task) -> list[str]:
        return [operation for operation, (began, ended) in self.spans.items() if task.settled > began and task.submitted < ended]

    def may_seem_started(self, queue: Queue, task: Task) -> bool:
        """May the broker take this task for a possible run, although it has not run and its worker has not crashed?

        Up to 0.5.0, a C worker misleads a new leader in two ways. It lists no leases while it is idle, so an at-most-once task is lost.
        And it answers the earlier leader's recall with Cancelled, so a task with an expiry becomes a dead letter."""
        has_failover = HAS_STALLS or "leader_crash" in self.operations_during(task)
        return GUESSES_STARTS or (RELEASE < (0, 6) and queue.library in peers.C_WORKERS and has_failover)

    def faults(self, queue: Queue) -> Iterator[tuple[str, Task]]:
        runs, by_key = peers.runs_of(queue.workers + queue.former), collections.defaultdict(list)
        runs_of_living = peers.runs_of(queue.workers)
        for task in queue.tasks:
            own = runs[task.payload]
            met_dead_worker = bool(queue.former) and "dead_workers" in self.operations_during(task)
            may_use_attempts = GUESSES_STARTS or met_dead_worker or "worker_crash" in self.operations_during(task)
            may_count_as_run = may_use_attempts or (not own and self.may_seem_started(queue, task))
            is_overdue = queue.expires and task.settled - task.submitted >= EXPIRY_MS * 1_000_000
            may_expire_after_a_run = is_overdue and may_count_as_run
            may_run_out = may_use_attempts and (queue.expires or queue.attempts < DEFAULT_ATTEMPTS)
            may_be_dead = may_expire_after_a_run or may_run_out

            allowed = {"done": True, "expired": queue.expires, "lost": queue.once and may_count_as_run, "dead": may_be_dead}
            if not allowed.get(task.state):
                yield f"{task.state} after {len(own)} runs", task
            if task.state == "done" and not any(run.ended for run in own):
                yield "done, but no run has ended", task

            # If a worker dies together with the leader, the broker never learns of its young runs, so they use no attempt.
            counted = runs_of_living[task.payload] if met_dead_worker and not queue.once else own
            if len(counted) > (queue.attempts if may_use_attempts and not queue.once and not met_dead_worker else 1):
                yield f"ran {len(own)} times", task
            if task.state == "expired" and counted:
                yield "ran, but is reported as expired", task
            if queue.ordered:
                by_key[task.number % ORDER_KEYS] += [(run, task) for run in sorted(own)]
        for line in by_key.values():
            for (earlier, _), (later, task) in itertools.pairwise(line):
                if later.begun < earlier.until:
                    yield "began before the previous run of its ordering key was over", task

    def cluster_events(self) -> list[str]:
        """They show the elections, and how long each new leader has waited for the workers."""
        return sorted(f"{line} (node {name})" for name in self.nodes.names for line in self.nodes.said(name).splitlines()
                      if line.split()[2:3] == ["cluster"] or " claimed " in line)

    def check(self) -> list[str]:
        found = collections.defaultdict(list)
        for queue in self.queues:
            for fault, task in self.faults(queue):
                found[f"{queue.name}: {fault}"].append(task)
        return [f"{fault}: {len(tasks)} tasks, such as {tasks[0].payload!r} during {self.operations_during(tasks[0])}"
                for fault, tasks in found.items()]


def round_as_test(seed: int, versions: list[peers.Commands], program: list[str]) -> object:
    def test(scratch: pathlib.Path) -> None:
        try:
            played = Round(seed, versions, scratch)
            with contextlib.closing(played.nodes):
                try:
                    asyncio.run(played.play())
                except AssertionError as error:
                    raise AssertionError("\n  ".join([f"{error}, after {list(played.spans)}", *played.cluster_events()])) from error
            if faults := played.check():
                raise AssertionError("\n  ".join([f"after {', '.join(played.operations)}:", *faults, *played.cluster_events()]))
            print(f"seed {seed}:", dict(collections.Counter(task.state for queue in played.queues for task in queue.tasks)), flush=True)
        except Exception:
            print(f"repeat with: {shlex.join(program)} --seeds {seed}..{seed}", flush=True)
            raise
    test.__name__ = f"seed_{seed}_{ROUNDS[seed % len(ROUNDS)][0]}"
    return test


if arguments.balancer:
    balancer.require_haproxy()

with tempfile.TemporaryDirectory(prefix="hillock_ledger_") as folder:
    work = pathlib.Path(folder)
    built = [peers.build_released(work, arguments.released) if arguments.released else peers.build(work, BUILD.resolve())]
    if arguments.way_back:
        built.insert(0, peers.build_released(work / "earlier", way_back.VERSION))

    # The first build of the peers installs packages from the npm registry, so the program keeps its network until here.
    if arguments.stalls:
        stalls.isolate()

    first, last = map(int, arguments.seeds.split(".."))
    del sys.argv[2:]  # main takes them for names of tests
    again = [*sys.argv, *["--stalls"] * arguments.stalls, *["--balancer"] * arguments.balancer, *["--way-back"] * arguments.way_back,
             *(["--released", arguments.released] if arguments.released else [])]
    main([round_as_test(seed, built, again) for seed in range(first, last + 1)])
