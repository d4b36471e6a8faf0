"""One run of one cell on one side: its programs, the orders that they get, and the figures in the end."""

import json
import pathlib
import threading
import time
from collections.abc import Callable

from broker import BUILD, HILLOCK
from cells import CONDITIONS, SMALL, WORKLOADS, Cell
from journal import Journal
from nodes import GATEWAY_PORT, Nodes
from processes import Process, Processes

TYPE, SIDE_TYPE, STOCK_TYPE = "bench.work", "bench.side", "bench.stock"
OTHER_NUMBERS = 1_000_000  # tasks that are not the workload's have numbers from here
SETUP_S, LIMIT_S, TICK_S, BYSTANDER_STOP_S = 90, 65, 0.1, 5
PROGRESS_S = 30  # a trial goes on for this long after each finished task, so that a busy machine does not end it
BATCH, PACED_BATCHES = 200, 10
STOCK, LISTS = {1_000_000: 20, 5_000_000: 1, SMALL: 400}, 5  # the count of each size in the queue that is listed, and how often it is


class Trial:
    def __init__(self, cell: Cell, folder: pathlib.Path) -> None:
        self.cell, self.workload, self.condition = cell, WORKLOADS[cell.workload], CONDITIONS[cell.condition]
        self.side = json.loads((BUILD / "side.json").read_text())
        self.processes, self.journal = Processes(folder), Journal(folder)
        self.nodes = Nodes(self.processes, self.condition, self.workload.settings | self.condition.settings, cell.client != "http")

        self.count = cell.task_count()
        self.concurrency = 1 if self.condition.seconds and self.count < 50 else 4
        self.prefetch = 32 if self.condition.is_flat_out() and self.workload.size == SMALL else 2
        self.handler_ms = int(1000 * self.condition.seconds * self.condition.workers * self.concurrency / self.count)

        self.gateway_url = ""
        self.workers: list[Process] = []
        self.producers: list[Process] = []
        self.operator: Process | None = None
        self.bystander: Process | None = None
        self.feeders: list[threading.Thread] = []
        self.orders: dict[str, int] = {}  # how many each program has got
        self.next_number = OTHER_NUMBERS
        self.baseline: dict[str, float] = {}
        self.burst_bytes = 0  # the payloads of other producers that the broker has confirmed
        self.began = 0.0
        self.deadline = time.monotonic() + SETUP_S
        self.unmet: list[str] = []  # the premises of the condition that did not hold

    # ------------------------------------------------------------ waiting

    def allow(self, seconds: float) -> None:
        self.deadline = max(self.deadline, time.monotonic() + seconds)

    def wait(self, holds: Callable[[], object], pause_s: float = TICK_S) -> bool:
        """False if the trial's time is over, or a process has crashed."""
        while True:
            done_before = self.journal.done_count[self.workload.kind]
            self.journal.read()
            if self.journal.done_count[self.workload.kind] > done_before:
                self.allow(PROGRESS_S)

            if holds():
                return True
            if time.monotonic() > self.deadline or any(process.has_crashed() for process in self.processes):
                return False
            time.sleep(pause_s)

    def require(self, holds: Callable[[], object], what: str, pause_s: float = TICK_S) -> None:
        if not self.wait(holds, pause_s):
            crashed = [f"{process.name} has ended: {process.output()[-300:]}" for process in self.processes if process.has_crashed()]
            raise AssertionError("; ".join([f"waited in vain until {what}", *crashed[:1]]))

    def premise(self, holds: object, what: str) -> None:
        if not holds:
            self.unmet.append(what)

    def has_answered(self, *programs: Process) -> bool:
        return all(len(self.journal.answers[program.name]) >= self.orders.get(program.name, 0) for program in programs)

    def answers(self, programs: list[Process]) -> list[tuple[int, int]]:
        return [answer for program in programs for answer in self.journal.answers[program.name]]

    def open_tasks(self, *states: str) -> int:
        """In the workload's queue. A broker that has crashed cannot be asked, and is counted as a crash."""
        if any(node.has_crashed() for node in self.nodes.running.values()):
            return 0
        queue = self.nodes.ask("queue", "show", TYPE)
        return sum(queue[state] for state in states)

    # ------------------------------------------------------------ programs

    def start_helper(self, name: str, *arguments: object) -> Process:
        """A C program beside the workload. It is not measured, and does not share the workload's link."""
        return self.processes.start(name, "", [*self.side["programs"]["c"], *arguments], HILLOCK_URL=self.nodes.urls())

    def start_program(self, role: str, *arguments: object) -> Process:
        client = self.cell.client
        if client == "http" and role == "worker" and not self.side["http_workers"]:
            client = "command"

        is_product = client != "http" and (client, role) != ("command", "producer")
        address = {"GATEWAY_URL": self.gateway_url} if client == "http" else {"HILLOCK_URL": self.nodes.client_url()}
        return self.processes.start(role, role if is_product else "", [*self.side["programs"][client], *arguments], **address)

    def start_worker(self) -> Process:
        return self.start_program("worker", "work", TYPE, self.concurrency, self.prefetch)

    def start_gateway(self) -> None:
        address = self.nodes.endpoint("a", GATEWAY_PORT)
        command = [HILLOCK, "gateway", "--server", self.nodes.client_url(), "--listen", "http://{}:{}".format(*address)]
        gateway = self.processes.start("gateway", "gateway", command)
        self.require(lambda: "listens on" in gateway.output(), "the gateway listens")
        self.gateway_url = self.nodes.link_to([address], True, "http").url

    # ------------------------------------------------------------ orders

    def order(self, program: Process, *words: object) -> None:
        self.orders[program.name] = self.orders.get(program.name, 0) + 1
        program.order(*words)

    def submit_other(self, producer: Process, task_type: str, count: int, size: int = SMALL, kind: str = "other", ms: int = 0) -> None:
        self.order(producer, "submit", task_type, self.next_number, count, kind, ms, size, 0)
        self.next_number += count

    def prepare_with(self, *programs: Process) -> None:
        """Waits for orders that only prepare the trial. They must succeed, and their answers do not count."""
        self.require(lambda: self.has_answered(*programs), "the preparations are answered")
        for program in programs:
            del self.orders[program.name]
            if any(bad for _, bad in self.journal.answers.pop(program.name)):
                raise AssertionError(f"a request of {program.name} has failed before the trial: {program.output()[-300:]}")

    def submit_work(self, producer: Process, numbers: range) -> None:
        workload = self.workload
        self.order(producer, "submit", TYPE, numbers.start, len(numbers), workload.kind, self.handler_ms, workload.size, workload.result)

    def feed(self) -> None:
        """If the work is to last, half of it is a backlog. The other half comes during the faults, so that producers meet them too."""
        at_once = self.count // 2 if self.condition.seconds else self.count
        size = min(BATCH, -(-at_once // len(self.producers)))
        for turn, first in enumerate(range(0, at_once, size)):
            self.submit_work(self.producers[turn % len(self.producers)], range(first, min(first + size, at_once)))

        size = max(1, (self.count - at_once) // PACED_BATCHES)
        for first in range(at_once, self.count, size):
            time.sleep(self.condition.seconds * size / self.count)
            self.submit_work(self.producers[0], range(first, min(first + size, self.count)))

    def keep_listing(self) -> None:
        assert self.operator
        for _ in range(LISTS):
            self.order(self.operator, "list", STOCK_TYPE)
            time.sleep(self.condition.seconds / LISTS)

    # ------------------------------------------------------------ the course of a trial

    def set_up(self) -> None:
        self.nodes.start().whole()
        if self.cell.client == "http":
            self.start_gateway()

        self.start_helper("side-worker", "work", SIDE_TYPE, 1, 4)
        self.workers = [self.start_worker() for _ in range(self.condition.workers)]
        self.producers = [self.start_program("producer", "produce") for _ in range(self.condition.producers)]

        for producer in self.producers:
            self.submit_other(producer, TYPE, 1, kind="warm-up")
        self.prepare_with(*self.producers)
        self.require(lambda: self.journal.done_count["warm-up"] == len(self.producers), "the first tasks are done")
        self.require(lambda: len(self.nodes.ask("worker", "ls")) > len(self.workers), "all workers are connected", 0.5)

        if self.workload.lists:
            self.stock_up()
        self.baseline = self.totals()

    def stock_up(self) -> None:
        self.operator, supplier = self.start_program("producer", "produce"), self.start_helper("supplier", "produce")
        for size, count in STOCK.items():
            self.submit_other(supplier, STOCK_TYPE, count, size)
        self.order(self.operator, "list", TYPE)  # it is connected after that
        self.prepare_with(supplier, self.operator)
        self.nodes.evict_page_cache()

    def begin(self, submit: bool = True) -> None:
        """Starts the clock, the bystander and the workload."""
        self.began = time.time()
        self.deadline = time.monotonic() + LIMIT_S + self.condition.seconds
        self.bystander = self.start_helper("bystander", "bystand", TYPE)

        jobs = [self.feed] * submit + [self.keep_listing] * self.workload.lists
        self.feeders = [threading.Thread(target=job, daemon=True) for job in jobs]
        for feeder in self.feeders:
            feeder.start()

    def work_is_left(self) -> bool:
        self.journal.read()
        return self.journal.done_count[self.workload.kind] < self.count

    def is_over(self) -> bool:
        all_answered = not any(feeder.is_alive() for feeder in self.feeders) and self.has_answered(*self.processes)
        return all_answered and self.journal.done_count[self.workload.kind] >= sum(good for good, _ in self.answers(self.producers))

    def totals(self) -> dict[str, float]:
        """The first connection of a program or a command is no reconnect."""
        totals = self.processes.totals() | self.nodes.totals()
        totals["reconnects"] -= len(self.journal.commands) + sum(process.role == "worker" for process in self.processes)
        if self.cell.client == "command":
            totals["producer CPU"] = sum(cpu_s for cpu_s, _ in self.journal.commands)
        return totals

    def finish(self) -> dict[str, float]:
        self.wait(self.is_over)
        ended = time.time()

        assert self.bystander
        self.bystander.was_stopped = True
        self.bystander.order("stop")
        self.allow(BYSTANDER_STOP_S)
        self.wait(lambda: self.journal.stopped)
        self.wait(lambda: self.open_tasks("ready", "leased", "scheduled") == 0, 0.5)
        self.journal.read()
        return self.figures(ended)

    def figures(self, ended: float) -> dict[str, float]:
        figures = {name: max(0, total - self.baseline[name]) for name, total in self.totals().items()} | self.processes.peaks()
        figures["bytes stored"] -= self.burst_bytes  # or a broker that refuses a burst would look cheaper than one that takes it
        if self.cell.client == "command":
            figures["producer memory"] = 1024 * max(peak for _, peak in self.journal.commands)
        if self.operator:
            figures["missing rows"] = abs(LISTS * sum(STOCK.values()) - sum(rows for rows, _ in self.answers([self.operator])))

        succeeded = min(self.journal.done_count[self.workload.kind], sum(good for good, _ in self.answers(self.producers)))
        return {"unfinished tasks": self.count - succeeded,
                "failed requests": sum(bad for _, bad in self.answers(self.processes)),
                "unsettled tasks": self.open_tasks("ready", "leased", "scheduled", "dead"),
                "crashes": sum(process.has_crashed() for process in self.processes),
                "implausible metrics": len(self.nodes.implausible()),
                "repeats": self.journal.repeats({process.name for process in self.processes if process.was_killed}),
                "longest pause": self.journal.longest_pause(self.count, self.began, ended),
                "task time": self.journal.task_time(self.count),
                "duration": ended - self.began} | figures | self.journal.bystander()
