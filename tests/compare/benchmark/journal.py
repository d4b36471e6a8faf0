"""Reads the journal that the programs of a trial write. programs/README.md describes its lines."""

import collections
import itertools
import math
import pathlib
import statistics

Unit = tuple[str, int]  # a kind of task or the name of a step, and the task's number
BYSTANDER_KINDS = ("side", "urgent")
# The last tasks may wait for the leases of a dead worker. That long wait would hide every shorter pause of the whole queue.
PAUSE_SHARE = 0.9


class Journal:
    def __init__(self, folder: pathlib.Path) -> None:
        (folder / "journal").touch()
        self.file, self.unread = (folder / "journal").open(), ""
        self.ready: set[str] = set()
        self.stopped: set[str] = set()
        self.answers: dict[str, list[tuple[int, int]]] = collections.defaultdict(list)  # by program
        self.commands: list[tuple[float, int]] = []  # CPU seconds and peak KiB
        self.starts: list[tuple[Unit, str]] = []     # with the worker
        self.first: dict[str, dict[Unit, float]] = {event: {} for event in ("began", "done", "sent", "confirmed", "refused")}
        self.done_count: collections.Counter[str] = collections.Counter()  # by kind

    def read(self) -> None:
        *lines, self.unread = (self.unread + self.file.read()).split("\n")
        for moment, program, event, *words in map(str.split, lines):
            if event in ("ready", "stopped"):
                (self.ready if event == "ready" else self.stopped).add(program)
            elif event == "answer":
                self.answers[program].append((int(words[0]), int(words[1])))
            elif event == "command":
                self.commands.append((float(words[0]), int(words[1])))
            else:
                self.add(event, (words[1], int(words[0])), float(moment), program)

    def add(self, event: str, unit: Unit, moment: float, program: str) -> None:
        if event == "began":
            self.starts.append((unit, program))
        if event == "done" and unit not in self.first["done"]:
            self.done_count[unit[0]] += 1
        self.first[event].setdefault(unit, moment)

    def repeats(self, killed: set[str]) -> int:
        """What a killed worker had started has to run again, and does not count."""
        units = [unit for unit, worker in self.starts if worker not in killed]
        return len(units) - len(set(units))

    def of_workload(self, event: str, count: int) -> list[tuple[float, int]]:
        """The times and task numbers, oldest first. The workload's tasks have the numbers below `count`."""
        return sorted((moment, number) for (kind, number), moment in self.first[event].items()
                      if number < count and kind not in BYSTANDER_KINDS)

    def longest_pause(self, count: int, began: float, ended: float) -> float:
        starts = [moment for moment, _ in self.of_workload("began", count)] or [ended]
        return max(later - earlier for earlier, later in itertools.pairwise([began, *starts[:math.ceil(PAUSE_SHARE * len(starts))]]))

    def task_time(self, count: int) -> float:
        """From a task's first start to its end, with its retries and sleeps. The quickest tenth has not waited for a free worker."""
        first_starts = {number: moment for moment, number in reversed(self.of_workload("began", count))}
        times = sorted(moment - first_starts[number] for moment, number in self.of_workload("done", count))
        return times[len(times) // 10] if times else 0

    def bystander(self) -> dict[str, float]:
        """The lower quartile of the confirms shows a delay that all of them have, even if a busy machine delays many."""
        sent, confirmed, began = self.first["sent"], self.first["confirmed"], self.first["began"]
        confirms = sorted(moment - sent[unit] for unit, moment in confirmed.items()) or [0]
        waits = [began[unit] - moment for unit, moment in sent.items() if unit[0] == "side" and unit in began] or [0]
        return {"bystander refusals": len(sent) - len(confirmed), "bystander missed tasks": len(confirmed.keys() - began.keys()),
                "bystander confirm": confirms[len(confirms) // 4], "bystander wait": statistics.median(waits),
                "bystander longest wait": max(waits)}
