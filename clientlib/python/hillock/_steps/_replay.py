"""The steps of one delivery: each gets its stored outcome or makes one.

The coroutines run on the link's loop. They run no code of the application, and return entries."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

from .._loop import tell
from .._net._wire import Table
from ._attempts import Attempts
from ._cancellation import RESULT, Call
from ._entries import ALL_SUCCEEDED, NO_DEADLINE, Entry
from ._lease import Lease, Refused
from ._waiting import QUIET, Wait, Waiting

if TYPE_CHECKING:
    from .._job import Job
    from ..client import Client

REPLY_AGE_MAX = 1.0  # seconds; no signal announces a Cancel, so after that time the broker is asked before an attempt
REFUSED_ROUND = "continue_as_new"  # the name of the Sleep whose Cancelled outcome stands for a refused Continue
NOTED_MARKERS_MAX = 16  # each start note costs a sync, which would slow down a loop with a marker for each item
CHANGED = "restore the old code, or guard the change with step.patched"


class Replay:
    def __init__(self, job: Job, client: Client) -> None:
        self.job, self.loop, self.lease = job, client._link.loop, Lease(job, client, self.on_arrivals)
        self.journal, self.cancellation = self.lease.journal, self.lease.cancellation
        self.attempts = Attempts(self.lease)
        self.waiting = Waiting(self.lease, self.attempts.began)
        self.lease.on_stored = self.attempts.show_again
        self.unreached = self.lease.unreached
        self.markers: dict[str, asyncio.Lock] = {}  # parallel calls of one marker must store one answer
        self.unlisted: list[str] = []  # the Runs that have started without an entry since the last marked step was listed
        self.continuing = False  # a Continue waits for the other steps, or is being stored
        self.has_called_continue = False
        self.true_markers = 0  # that the handler has asked for
        self.is_after_true = False  # a marker was true, and no Run or Child has been called since
        self.marker_followers: set[str] = set()  # the first Run or Child after each such marker, until it has stored a start note

    def close(self) -> None:
        """For any thread."""
        self.waiting.close()
        if self.attempts.timer:
            tell(self.loop, self.attempts.close)

    def on_arrivals(self) -> None:
        self.waiting.wake_all()

    def may_start_work(self, name: str, keeps_cut_off: bool) -> bool:
        """`keeps_cut_off`: the step may have been cut off. After a hand-over, the next delivery would no longer know that.
        That delivery may also have older code, which must find the step behind a marker."""
        return not self.continuing and (keeps_cut_off or self.completes_marker(name) or not self.waiting.is_handing_over())

    def completes_marker(self, name: str) -> bool:
        return name in self.marker_followers and name not in self.journal.steps and self.lease.has_steps4()

    async def note_start(self, name: str) -> None:
        self.marker_followers.remove(name)
        with contextlib.suppress(Refused):  # an older node has become the leader
            await self.lease.request(name, "TaskRecord", "INVALID_INPUT", spec=Entry("None", name).pack())

    async def end_attempt(self, call: Call) -> None:
        """Other branches may have been cut off too, so after a Cancel they get the time to reach their steps."""
        if self.cancellation.cut_off and not self.cancellation.has_ended_attempt:
            await self.waiting.hold(call, RESULT)
        self.cancellation.has_ended_attempt = True

    async def begin(self, call: Call) -> Entry | None:
        """Returns the step's outcome if it has one."""
        kind, name = call.kind, call.name
        if call.compensates:
            self.lease.compensations.add(name)
        elif call.is_uncancellable:
            self.lease.uncancellable.add(name)
        if self.is_after_true and kind in ("Run", "Child"):
            self.is_after_true = False
            self.marker_followers.add(name)

        await self.lease.read(name)
        if name in self.waiting.used:
            raise self.lease.fail(name, "the name is used twice in this task; in a loop, put a counter into the name")
        self.reach(name)
        if (step := self.journal.steps.get(name)) and step.kind != kind:
            raise self.lease.fail(name, f"the journal has it as a {step.kind.lower()} step, but the code now has a {kind.lower()} step; "
                                        f"{CHANGED}")
        if outcome := self.journal.outcome(name):
            return outcome

        await self.waiting.end_dry_run(name)
        if call.is_uncancellable and not self.lease.has_steps4():
            raise self.lease.fail(name, "step.uncancellable needs a broker of version 0.7.0 or later")
        await self.await_markers(call)
        return None

    async def await_markers(self, call: Call) -> None:
        """A new step neither starts nor is cancelled while the journal looks like that of newer code."""
        while self.unreached.waits_for_marker(call):
            self.cancellation.ends(call)  # decided now, because other branches get their cancellations meanwhile
            await self.hold_up(call)

    def reach(self, name: str) -> None:
        self.waiting.used.add(name)
        if self.unreached.reach(name) and self.waiting.starting:
            self.loop.call_later(QUIET, self.waiting.wake_all)  # the handler may be about to end, and to leave the held steps behind

    def is_held_up(self, call: Call) -> bool:
        """True if this step must not start before other branches have reached their stored steps."""
        if not call.has_started and not self.unreached.holds_up(call):
            call.has_started = True
            self.unreached.note_start(call)
        return not call.has_started

    async def hold_up(self, call: Call) -> None:
        """A failure of another step must not list this one meanwhile, or a later delivery would not take it for new."""
        kind = self.lease.called.pop(call.name, None)
        await self.waiting.hold_start(call)
        if kind:
            self.lease.called[call.name] = kind

    def must_list(self, name: str) -> bool:
        """A compensation is listed, because it may have its effect without ever getting an outcome. A cluster must refuse an
        uncancellable step before it has its effect."""
        needs_entry = self.lease.is_marked(name) or name in self.lease.uncancellable
        return self.journal.follows_failure(name) or (needs_entry and name not in self.journal.steps)

    async def list_step(self, call: Call) -> None:
        """The Runs in progress go before a compensation. With a later entry, they would seem to have started after it."""
        running = []
        if self.lease.is_marked(call.name):
            running = [Entry("Run", name, "Scheduled") for name in self.unlisted if name not in self.journal.steps]
            self.unlisted.clear()
        await self.lease.store(Entry(call.kind, call.name, "Scheduled"), before=running)

    async def cancel(self, entry: Entry) -> Entry:
        return await self.lease.store(entry._replace(state="Cancelled", ref=0))

    # ---- work

    async def run(self, call: Call, attempt: Entry | None) -> Entry:
        """Stores the attempt that has just ended, if any. Returns the step's outcome, or a Scheduled entry when an attempt is due."""
        name = call.name
        self.lease.called[name] = "Run"
        self.attempts.end(name)
        outcome = await (self.lease.store(attempt) if attempt else self.begin(call))
        if attempt:
            self.lease.unstored_attempts -= 1
            await self.end_attempt(call)
        if outcome and outcome.state != "Scheduled":
            return await self.lease.value(name, outcome)

        while True:
            await self.lease.read(name, max_age=REPLY_AGE_MAX)
            step = self.journal.steps.get(name)
            is_due = not step or step.deadline <= self.loop.time()
            resumes = is_due and self.cancellation.may_be_cut_off(call)
            if not self.may_start_work(name, is_due and self.cancellation.keeps_cut_off(call)):
                await self.waiting.park(name)
            elif not resumes and self.cancellation.ends(call):
                return await self.cancel(Entry("Run", name))
            elif is_due and self.is_held_up(call):
                await self.hold_up(call)
            elif self.must_list(name):
                await self.list_step(call)
            elif self.completes_marker(name):
                await self.note_start(name)
            elif step and not is_due:
                call.is_early = False  # no attempt of it was running
                await self.waiting.pause(Wait("Run", name, deadline=step.deadline))
            else:
                call.is_early = False
                if not step:
                    self.unlisted.append(name)
                self.attempts.begin(name)
                self.lease.unstored_attempts += 1
                return Entry("Run", name, "Scheduled", attempt=step.failures if step else 0)

    async def submit(self, call: Call, type: str, payload: bytes, options: Table) -> Entry:
        name = call.name
        self.lease.called[name] = "Child"
        if outcome := await self.begin(call):
            return outcome

        while True:
            await self.lease.read(name, max_age=REPLY_AGE_MAX)
            resumes = self.cancellation.may_be_cut_off(call)
            if not self.may_start_work(name, self.cancellation.keeps_cut_off(call)):
                await self.waiting.park(name)
            elif not resumes and self.cancellation.ends(call):
                return await self.cancel(Entry("Child", name))
            elif self.is_held_up(call):
                await self.hold_up(call)
            elif self.must_list(name):
                await self.list_step(call)
            elif self.completes_marker(name):
                await self.note_start(name)
            else:
                is_spared = self.journal.cancelling and not self.cancellation.ends(call)  # otherwise it is forward work
                self.lease.unstored_attempts += 1
                child = await self.lease.submit(name, type, payload, options, call.compensates or (is_spared and not call.is_uncancellable))
                outcome = await self.lease.store(Entry("Child", name, ref=child))
                self.lease.unstored_attempts -= 1
                await self.end_attempt(call)
                return outcome

    async def patched(self, call: Call) -> bool:
        name = call.name
        await self.lease.read(name)
        self.reach(name)
        if is_first_call := name not in self.markers:
            self.markers[name] = asyncio.Lock()
        if self.unreached.may_replace_dropped(name):
            self.waiting.passed_markers.add(name)

        # This wait is outside of the lock. A second call that waited for the lock would seem busy, so the branches would never rest.
        while not self.journal.outcome(name) and not self.is_old_run(name) and self.unreached.steps:
            await self.waiting.hold_start(call)
        while self.continuing:
            await self.waiting.park(name)

        async with self.markers[name]:
            if not (outcome := self.journal.outcome(name)):
                outcome = Entry("Run", name, value=b"false" if self.is_old_run(name) else b"true", attempt=1)
                if self.waiting.is_dry_run:
                    self.journal.add(outcome, 0)
                else:
                    await self.lease.store(outcome)
        self.lease.check()
        if is_first_call and outcome.value == b"true":
            self.true_markers += 1
            self.is_after_true |= self.true_markers <= NOTED_MARKERS_MAX
        return outcome.value == b"true"

    async def version(self, name: str) -> int:
        await self.lease.read(name)
        return self.lease.code_version

    def is_old_run(self, marker: str) -> bool:
        """Old code may also have been in the middle of the step that the marker replaces, which has left no entry."""
        return marker in self.waiting.passed_markers or (self.cancellation.cut_off_for_markers and not self.lease.has_stored_step)

    # ---- waits

    async def sleep(self, call: Call, delay_ms: int) -> Entry:
        return await self.wait(call, Entry("Sleep", call.name, "Scheduled", delay_ms), lambda: None)

    async def receive(self, call: Call, topic: str, timeout_ms: int) -> Entry:
        """Returns the message, unless the step has expired or was cancelled."""
        def decided() -> Entry | None:
            number = self.journal.next_message(topic)
            return None if number is None else Entry("Receive", call.name, ref=number, value=topic.encode())
        outcome = await self.wait(call, Entry("Receive", call.name, "Scheduled", timeout_ms, topic.encode()), decided)
        return await self.lease.value(call.name, self.journal.messages[outcome.ref]) if outcome.state == "Done" else outcome

    async def race(self, call: Call, topics: Collection[str], children: Collection[int], timeout_ms: int) -> Entry:
        """Returns the message if one has won, and else the outcome."""
        def decided() -> Entry | None:
            if (number := self.journal.first_arrival(topics, children)) is None:
                return None
            message = self.journal.messages.get(number)
            return Entry("Race", call.name, ref=number, value=message.name.encode() if message else b"")
        scheduled = Entry("Race", call.name, "Scheduled", timeout_ms, "".join(f"{topic}\n" for topic in topics).encode())
        outcome = await self.wait(call, scheduled, decided, lambda: int(bool(children)))
        if outcome.state == "Done" and outcome.value:
            return await self.lease.value(call.name, self.journal.messages[outcome.ref])
        return outcome

    async def children(self, call: Call, children: Collection[int], first: bool) -> Entry:
        known = self.journal.children

        def missing() -> int:
            ends = known.latest if self.lease.counts_latest_ends() else known.first
            count = sum(child not in ends for child in children)
            return int(count == len(children)) if first else count

        def decided() -> Entry | None:
            if missing():
                return None
            ends = known.latest if self.lease.counts_latest_ends() else known.first
            deciding = [min(ends.keys() & children, key=lambda child: ends[child].number)] if first else children
            by_later_end = any(ends[child] is not known.first[child] for child in deciding)
            value = struct.pack("<I", self.journal.arrivals) if by_later_end else b""
            has_succeeded = all(child in ends and (ends[child].entry.state, ends[child].entry.code) == ("Done", 0) for child in children)
            return Entry("Wait", call.name, ref=next(iter(deciding)) if first else 0, value=value, attempt=ALL_SUCCEEDED * has_succeeded)
        return await self.wait(call, Entry("Wait", call.name, "Scheduled", NO_DEADLINE), decided, missing)

    async def child_ends(self, outcome: Entry, children: list[int]) -> list[Entry]:
        """The ChildEnd of each child that counts for a Wait or a Race that is Done."""
        ends = [end for child in children if (end := self.journal.children.counted(outcome, child))]
        if len(ends) < len(children):
            raise self.other_children(outcome.name)
        return [await self.lease.value(outcome.name, end.entry) for end in ends]

    def other_children(self, name: str) -> Exception:
        return self.lease.fail(name, f"the journal has it as a wait for other children; {CHANGED}")

    async def wait(self, call: Call, scheduled: Entry, decided: Callable[[], Entry | None], missing: Callable[[], int] = int) -> Entry:
        """`decided` returns the Done entry once the arrivals allow one, and `missing` counts the children until then."""
        kind, name, asked = call.kind, call.name, False
        if outcome := await self.begin(call):
            return outcome

        ended = scheduled._replace(ref=0, value=scheduled.value if kind == "Receive" else b"")
        while True:
            step = self.journal.steps.get(name)
            is_due = step.deadline <= self.loop.time() if step else scheduled.ref == 0
            if self.continuing:
                await self.waiting.park(name)
            elif self.cancellation.ends(call):
                return await self.cancel(ended)
            elif not step and self.is_held_up(call):
                await self.hold_up(call)
                is_due = False  # nothing has been asked yet
            elif self.unreached.holds_up_wait(call):
                await self.waiting.hold_start(call)
                is_due = False
            elif (done := decided()) and kind == "Wait" and done.value:
                if await self.lease.try_store(done, "UNSUPPORTED"):
                    return done
                self.lease.refuses_wait_values = True  # as a cluster does during its upgrade
            elif done:
                return await self.lease.store(done)
            elif is_due and (asked or kind == "Sleep"):
                return await self.lease.store(ended._replace(state="Done" if kind == "Sleep" else "Expired"))
            elif not is_due and step:
                await self.waiting.pause(Wait(kind, name, scheduled.topics, step.deadline, missing()))
            elif not is_due:
                await self.lease.store(scheduled)
            await self.lease.read(name, ask=(asked := is_due))  # an arrival wins over the timeout

    # ---- the end of a run

    async def close_inbox(self, call: Call) -> Entry:
        if outcome := await self.begin(call):
            return outcome

        while True:
            arrivals = self.journal.arrivals
            if self.continuing:
                await self.waiting.park(call.name)
            elif self.is_held_up(call):
                await self.hold_up(call)
            elif self.journal.unread:
                return await self.lease.store(Entry("Close", call.name, "Expired"))
            elif await self.lease.try_store(closed := Entry("Close", call.name, ref=arrivals), "WRONG_STATE"):
                return closed
            else:
                await self.lease.read(call.name, ask=True)
                if self.journal.arrivals == arrivals:
                    raise self.lease.fail(call.name, "the broker has refused to close the inbox, although nothing has arrived")

    async def carried(self, name: str) -> Entry | None:
        await self.lease.read(name)
        return self.journal.carried and await self.lease.value(name, self.journal.carried)

    async def continue_as_new(self, call: Call, value: bytes) -> Entry:
        """Raises Over when the next round is stored. It returns only a cancellation."""
        await self.lease.read(call.name)
        if refusal := self.begin_continue():
            return refusal

        await self.waiting.end_dry_run(call.name)
        self.lease.require_late_keys(call.name)
        self.waiting.require_redelivery(call.name)
        entry = await self.lease.packed(Entry("Continue", call.name, ref=self.journal.generation, value=value))
        await self.await_markers(call)
        while not self.journal.cancelling and self.is_held_up(call):
            await self.hold_up(call)
        while self.continuing:
            await self.waiting.park(call.name)

        self.continuing = True
        try:
            while not self.journal.cancelling and len(self.waiting.waits) + 1 < len(self.waiting.active):
                await asyncio.sleep(QUIET)  # for running attempts, and for entries that are on their way
                self.lease.check()
            await self.lease.read(call.name, ask=True)  # the cursor must be behind this worker's own entries
            if not self.journal.cancelling:
                await self.start_next_round(entry)
        finally:
            self.continuing = False
            self.waiting.wake_all()

        self.lease.check()
        return self.journal.outcome(REFUSED_ROUND) or await self.cancel(Entry("Sleep", REFUSED_ROUND))

    def begin_continue(self) -> Entry | None:
        """As `begin`, but a delivery may call it more than once. Returns the outcome if a Cancel has refused this round's Continue."""
        outcome = self.journal.outcome(REFUSED_ROUND)
        is_refused = outcome is not None and (outcome.kind, outcome.state) == ("Sleep", "Cancelled")
        is_taken = REFUSED_ROUND in self.journal.steps or (REFUSED_ROUND in self.waiting.used and not self.has_called_continue)
        if is_taken and not is_refused:
            raise self.lease.fail(REFUSED_ROUND, "step.continue_as_new needs this name; give the step another name")

        self.has_called_continue = True
        self.reach(REFUSED_ROUND)
        return outcome

    async def start_next_round(self, entry: Entry) -> None:
        """The numbers of the entries change, so no read may overlap with this, and the delivery must end even if the caller gives up."""
        async with self.lease.reading:
            if self.journal.cancelling:
                return
            if self.job.yielded:
                raise self.lease.fail(entry.name, "step.continue_as_new cannot follow a yield, because the items of the next round would "
                                                  "be skipped as repeats")
            try:
                await self.lease.replace_journal(entry)
            finally:
                self.waiting.suspend([Wait("", entry.name)], 0)
