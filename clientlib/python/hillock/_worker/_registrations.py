"""What a worker serves, and the credit that it gives the broker for that. Section 7.

1. After a WELCOME, the SERVE that lists the leases goes before any report.
2. One SERVE is on its way at a time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from .._job import Ref
from .._net._link import PASSING, log, refusal
from .._net._wire import ENUMS, Table
from .._producer._flow import has_steps4, too_old
from ..errors import Error
from ._entry import Entry
from ._probes import WorkerProbe
from ._queues import name_types
from ._sharing import Sharing

if TYPE_CHECKING:
    from ._work import Worker

ISOLATION = ENUMS["Feature"]["Isolation"]
IDLE_STOP = 3.5  # seconds for which an idle worker that stops waits for the broker


class Registrations:
    def __init__(self, worker: Worker) -> None:
        self.worker = worker
        self.link = worker.link
        self.entries: dict[int, Entry] = {}
        self.serving: list[Entry] | None = None  # those of the SERVE that is on its way
        self.dirty = False  # a SERVE is due
        self.claims = False  # the broker has yet to say which leases of earlier connections are lost
        self.accepted = False  # the broker has accepted the last SERVE of this connection
        self.withdrawals = 0  # calls of `withdraw` that are waiting
        self.told_to = ""  # "Drain" or "Stop", once the operator has asked for it
        self.sharing = Sharing(worker)
        self.probe = WorkerProbe(worker)

    def declare(self) -> None:
        self.dirty = True
        self.link.touch()

    def drop(self, entry: Entry, why: Error | None) -> None:
        self.entries.pop(entry.declared["id"], None)
        entry.news.put(why)
        self.declare()
        if not self.entries and not self.withdrawals:
            self.probe.stop()

    async def withdraw(self, entry: Entry, grace: float) -> None:
        """Tasks that have not begun go back; the others and all calls get their time. The entry stays for its calls, which end with it."""
        entry.leaving = True
        self.declare()
        if entry.runner:
            entry.runner.leave()
        for job in entry.unstarted():
            if not job.is_call and self.worker.dequeue(job):
                self.worker.turn_away(job)

        self.withdrawals += 1
        try:
            unsettled = await self.drain(entry, grace)
        finally:
            self.withdrawals -= 1

        unacknowledged = unsettled - self.worker.jobs.keys()
        if unacknowledged and (grace > 0 or not self.link.connection):
            log.warning("the worker of %s has stopped, but the broker has not acknowledged %d of this client's outcomes; "
                        "those tasks may run again", entry.declared["service"], len(unacknowledged))
        for job in [job for job in self.worker.jobs.values() if job.entry is entry]:
            self.worker.give_up(job)

        self.worker.reports.returns.urgent |= bool(unsettled and self.worker.reports.returns.unsent)
        self.drop(entry, None)
        if entry.runner:
            entry.runner.close()

    async def drain(self, entry: Entry, grace: float) -> set[Ref]:
        """Waits for the jobs of a leaving entry, and for the broker to acknowledge their outcomes. Returns those that are left."""
        now = self.link.loop.time
        grace_ends = now() + grace
        limit = min(grace_ends, now() + IDLE_STOP)
        unsettled = self.worker.reports.unacknowledged()

        while now() < limit and not self.link.over:
            running = {ref for ref, job in self.worker.jobs.items() if job.entry is entry}
            unsettled = running | (unsettled & self.worker.reports.unacknowledged())

            # Running tasks get the whole grace period. An idle worker waits only briefly for the broker, or for a stalled outcome.
            if running:
                limit = grace_ends
            elif unsettled:
                limit = min(grace_ends, max(limit, self.link.transit.moved_at + IDLE_STOP))

            runs_calls = any(not attempt for _, attempt, _ in running)
            expects_calls = entry.taken and not entry.left and not entry.declared["by_queue"] and self.link.connection
            if entry.id in self.entries and not runs_calls and not expects_calls:
                self.drop(entry, None)
            if not unsettled and entry.id not in self.entries:
                break
            await asyncio.sleep(0.005)

        return unsettled & (self.worker.jobs.keys() | self.worker.reports.unacknowledged())

    def obey(self, signal: str) -> None:
        """An operator has drained or stopped the worker."""
        self.told_to = signal
        self.link.hello["features"] |= ENUMS["Feature"]["Drained"]
        for entry in self.entries.values():
            entry.news.put(None)

    # ---- the connection

    def up(self) -> None:
        for entry in self.entries.values():
            entry.received = 0
        self.dirty = self.claims = bool(self.entries or self.worker.jobs or self.worker.reports.kept or self.dirty)

    def down(self) -> None:
        self.serving = None
        self.accepted = False

    def broker_isolates(self) -> bool:
        """False if the broker is too old to say which tasks have lost a worker, and to keep at-most-once tasks out of a prefetch."""
        return bool(self.link.welcome.get("features", 0) & ISOLATION)

    def flush(self) -> None:
        if self.sharing.functions and self.accepted and not self.dirty and self.serving is None:
            self.sharing.update()
        if self.dirty and self.serving is None:
            self.serve()
            for entry in self.entries.values():
                entry.freed = min(entry.room, 0)
        else:
            self.send_credit()

    def send_credit(self) -> None:
        items = []
        for entry in self.entries.values():
            # Otherwise the broker has plenty. An at-most-once task may be waiting for a free slot, which only the whole credit shows.
            is_due = entry.freed > 0 and (8 * entry.freed >= entry.room or "batch" in entry.declared or entry.room > entry.extra > 0)
            if is_due and not (entry.leaving or entry.halted or entry.shares):
                items.append((entry.declared["id"], entry.freed))
                entry.freed = 0
        if items:
            self.link.send("Credit", {"items": items})

    def serve(self) -> None:
        for entry in list(self.entries.values()):
            if entry.code_version and not has_steps4(self.link.welcome):  # it would give the runs of this version to older workers
                self.drop(entry, too_old(f"the version of {entry.function.declared['service']}", "0.7.0"))

        self.serving = list(self.entries.values())
        self.dirty = False
        number = next(self.link.numbers)
        for entry in self.serving:
            if entry.extra or entry.extra_grows:
                self.worker.prefetch.resize(entry)

        values: Table = {"entries": [{**e.declared, "credit": 0 if e.leaving or e.halted else max(e.room, 0), "next": e.received + 1,
                                      "capacity": e.declared["capacity"] + e.lent_by_calls, "leaving": e.leaving, "stuck": e.stuck,
                                      "awaits_start": True, "automatic_prefetch": e.function.extra}
                                     for e in self.serving]}
        name_types(self.serving, values["entries"])
        self.sharing.declare(self.serving, values["entries"])
        for entry in self.serving:
            entry.declared_leaving = entry.leaving
            entry.declared_ending = entry.extra_ending
        if self.claims:
            values.update(held=self.worker.held(), complete=not self.link.forgetful)
        self.link.requests[number] = self.served
        self.link.send("Serve", values, correlation=number)

    def served(self, reply: object) -> None:
        if not isinstance(reply, Error):
            for entry in self.serving or ():
                entry.left = entry.declared_leaving
                if entry.declared_ending:
                    self.worker.prefetch.withdrawn(entry)
                if not entry.taken:
                    entry.taken = True
                    entry.news.put(None)
            self.serving = None
            self.accepted = True
            self.sharing.answered()
            self.claimed()

    def claimed(self) -> None:
        """The broker has said which leases are lost."""
        claims = self.claims
        self.claims = False
        self.link.forgetful = self.link.forgetful and not claims
        self.link.touch()
        for entry in list(self.entries.values()) if claims else ():
            self.worker.begin(entry)

    def refused_serve(self, m: Table) -> None:
        error = refusal(m)
        entries = self.serving or []
        if self.link.requests.pop(m["correlation"], None):
            self.serving = None
        self.accepted = False
        self.sharing.answered()
        self.link.touch()
        new = [entry for entry in entries if not entry.taken]
        for entry in entries:
            entry.left = entry.declared_leaving
            if entry.declared_ending:
                self.worker.prefetch.withdrawn(entry)
        if error.name == "BLOCKED":
            self.claimed()
        if error.name == "BLOCKED" or (error.name in PASSING and not new):
            log.warning("%s", error)
            self.link.loop.call_later(3, self.declare)
            return
        for entry in entries[m["item"] - 1:m["item"]] or new or entries:
            self.drop(entry, error)
