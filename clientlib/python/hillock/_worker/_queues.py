"""Serves the queue that `register(queue=...)` names, beside the queue of the function's own type.

Several functions can share a queue. Each entry names its types, but a broker of version 0.3.0 ignores that. So the entry of a queue runs
nothing: it passes each task to the entry of the task's function, where it takes a slot like any other.

1. A function and the entry of its queue have one credit (_sharing.py).
2. A task of another function uses the `room` of the entry that it came through. That function's entry gets the room back when the task
   ends, and the router moves it to the queue's entry before the worker sends any credit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .._net._link import Part, log
from .._net._wire import Table

if TYPE_CHECKING:
    from ..client import Client
    from ._delivery import Delivery
    from ._work import Entry, Worker

FOREIGN_DELAY_MS = 1000  # before a task that this worker has no function for is delivered again
TYPES_MAX = 4096
# These parameters would make a queue look like a function.
DESCRIPTION = ("function", "signature", "doc", "types", "codec", "arg_defaults", "enum_members")


class QueueName(str):
    """Tells the new entry its function, which the first SERVE already needs."""
    function: Entry


class Router(Part):
    def __init__(self, worker: Worker) -> None:
        super().__init__(worker.link)
        self.link.parts.insert(0, self.link.parts.pop())
        self.worker = worker
        self.passed: dict[Delivery, Entry] = {}  # the jobs that have come through the queue's entry of another function
        self.lent: dict[Entry, int] = {}  # extra credit, for those of them that wait for another task
        self.foreign: set[str] = set()

    def __call__(self, m: Table, head: Table) -> None:
        worker = self.worker
        count = len(m["items"])
        source = worker.registrations.entries[m["entry"]]
        refs = [(task, attempt, m["epoch"]) for task, attempt, _ in m["items"]]
        source.received += count
        if source.serves_for == head["type"] and source.function.id in worker.registrations.entries and not source.function.leaving:
            source.function.received -= count
            return worker.on_deliver({**m, "entry": source.function.id})

        source.room -= count
        target = next((entry for entry in worker.registrations.entries.values()
                       if entry.declared["service"] == head["type"] and not entry.declared["by_queue"] and not entry.leaving), None)
        if target:
            target.received -= count
            target.room += count
            worker.on_deliver({**m, "entry": target.declared["id"]})
        elif head["type"] not in self.foreign and len(self.foreign) < 1024:
            self.foreign.add(head["type"])
            log.warning("queue %s has tasks of type %s, which this worker does not serve; it puts them back", m["queue"], head["type"])
        for ref in refs:
            if job := worker.jobs.get(ref):
                self.passed[job] = source
                continue
            source.add_credit(1)
            if target:
                target.add_credit(-1)
            else:
                worker.reports.add(ref, "Release", delay_ms=FOREIGN_DELAY_MS)

    def flush(self) -> None:
        lent = dict.fromkeys(self.lent, 0)
        for job, source in list(self.passed.items()):
            if job.is_vacated or not (job.is_lost or job.ref in self.worker.jobs):
                del self.passed[job]
                job.entry.add_credit(-1)
                source.add_credit(1)
            elif job.has_lent_slot:
                lent[source] = lent.get(source, 0) + 1
        for source, count in lent.items():
            source.add_credit(count - self.lent.get(source, 0))
        self.lent = {source: count for source, count in lent.items() if count}


def name_types(entries: list[Entry], declared: list[Table]) -> None:
    """The first entry of a queue also takes the functions that have another queue, because a submitter can choose any queue.
    An entry has one version, so there is a first entry for each."""
    queues: dict[str, list[tuple[str, Table]]] = {}
    for entry, table in zip(entries, declared):
        if entry.serves_for:
            queues.setdefault(table["service"], []).append((entry.serves_for, table))
    for shared in queues.values():
        own = {name for name, _ in shared}
        others: dict[int, list[str]] = {}  # by version
        for entry, table in zip(entries, declared):
            if not table["by_queue"] and table["service"] not in own:
                others.setdefault(entry.code_version, []).append(table["service"])

        for name, table in shared:
            types = "\n".join([name, *others.pop(table.get("code_version", 0), ())])
            table["types"] = types if len(types.encode()) <= TYPES_MAX else ""


def missing_queue_entries(entries: list[Entry]) -> list[tuple[str, Entry]]:
    """The shared queues that lack an entry for some version, each with a function of that version."""
    served = {(entry.declared["service"], entry.code_version) for entry in entries if entry.serves_for}
    missing = {(queue, entry.code_version): entry for queue in sorted({queue for queue, _ in served}) for entry in entries
               if not entry.declared["by_queue"] and entry.declared["service"] != queue and (queue, entry.code_version) not in served}
    return [(queue, entry) for (queue, _), entry in missing.items()]


async def serve_queue(client: Client, queue: str, entry: Entry, how: dict[str, Any]) -> Entry:
    router = next((part for part in client._link.parts if isinstance(part, Router)), None) or Router(client._worker)
    params = {name: value for name, value in how["params"].items() if name not in DESCRIPTION}
    client._worker.intakes[queue, True] = router
    how = {**how, "params": params}
    name = QueueName(queue)
    name.function = entry
    served = await client.serve(name, entry.handler, by_queue=True, **how)
    served.automatic = False
    return served
