"""Judges one finished task of a random run from the workers' effects, its journals and what its senders were told.

A kill can cut off a step between its effect and its entry. The step must then run again with the same key, even if a cancellation comes
first. So after a kill, and only then, a step may repeat, and the next step of each branch may start in spite of a cancellation."""

import collections
import dataclasses
import re
from collections.abc import Iterator

from random_programs import Program
from step_entries import Entry
from step_requests import unread

KILL = "kill"  # the runner adds this effect to every task after each kill
IN_DOUBT = "cancelled_after_failure"  # such a dead letter says that a refund may be missing
Key = tuple[str, int]  # the name of a step and its generation


@dataclasses.dataclass
class History:
    program: Program
    state: str = ""
    reason: str = ""  # of a dead letter
    effects: list[str] = dataclasses.field(default_factory=list)
    journals: dict[int, list[Entry]] = dataclasses.field(default_factory=dict)  # the last that was seen of each generation
    confirmed: set[str] = dataclasses.field(default_factory=set)  # the texts of messages
    shown_unread: int = 0  # the unread messages that `hillock task show` lists
    refund_children: dict[str, set[int]] = dataclasses.field(default_factory=dict)  # the completed ones, by name

    def note_journal(self, entries: list[Entry]) -> None:
        self.journals[entries[0].ref if entries and entries[0].kind == "Continue" else 0] = entries


def key_of(effect: str) -> Key:
    name, _, generation = effect.partition("=")[0].partition(".")
    return name, int(generation or 0)


def has_failed_attempt(entry: Entry) -> bool:
    return entry.kind == "Run" and entry.state == "Scheduled" and entry.code != 0


class Verdict:
    def __init__(self, history: History) -> None:
        self.history, self.program = history, history.program
        self.last_generation = max(history.journals)
        self.last_journal = history.journals[self.last_generation]
        self.runs = collections.Counter(key_of(effect) for effect in history.effects if effect not in (KILL, "!"))

        last_kill = max((at for at, effect in enumerate(history.effects) if effect == KILL), default=0)
        self.before_a_kill = {key_of(effect) for effect in history.effects[:last_kill]}
        own = [at for at, effect in enumerate(history.effects) if effect != KILL]
        self.has_met_a_kill = bool(own) and KILL in history.effects[own[0]:]
        self.counts: collections.Counter[str] = collections.Counter()
        self.faults = [*self.check_end(), *self.check_money(), *self.check_cancellation(), *self.check_messages()]

    def check_end(self) -> Iterator[str]:
        self.counts[self.history.state.lower()] += 1
        if self.history.state not in ("Done", "Cancelled") and not (self.history.state == "Dead" and self.program.may_fail):
            yield f"the task has ended as {self.history.state}"
        if self.history.reason.endswith("_unreached") or (self.history.reason == IN_DOUBT and self.program.is_marked):
            yield f"the task has stopped with the reason {self.history.reason}, which its program does not justify"

    # ---- every charge ends in one shipment or one refund

    def is_done(self, key: Key) -> bool:
        """An order of an earlier round has ended, or the round would not have."""
        if key[1] != self.last_generation:
            return key in self.runs
        return any((entry.kind, entry.name, entry.state) == ("Run", key[0], "Done") for entry in self.last_journal)

    def has_failed(self, key: Key) -> bool:
        """A function with the sign `!` fails after its effect if the broker is away. The program has then seen no charge or shipment."""
        return any(entry.name == key[0] and has_failed_attempt(entry) for entry in self.last_journal)

    def check_money(self) -> Iterator[str]:
        orders = set()
        for key, count in self.runs.items():
            if not (match := re.fullmatch(r"(charge|ship|refund)(\d+)", key[0])):
                continue

            orders.add((match[2], key[1]))
            was_cut = key in self.before_a_kill
            if count > 1 + (key[0] in self.program.flaky):
                self.counts["repeated after a kill"] += 1
                if not was_cut:
                    yield f"money: {key} has run {count} times, although nothing was killed"

            # A cancellation ends an unmarked refund that waits for its next attempt. The dead letter says so.
            is_left_to_operator = self.history.reason == IN_DOUBT and self.has_failed(key)
            may_be_unfinished = is_left_to_operator if match[1] == "refund" else was_cut and self.has_failed(key)
            if not self.is_done(key) and not may_be_unfinished:
                yield f"money: {key} has run, and has not ended as Done"

        for number, generation in sorted(orders):
            charges, shipments, refunds = (int(self.is_done((stem + number, generation))) for stem in ("charge", "ship", "refund"))
            refunds += len(self.history.refund_children.get(f"refund{number}", ()))
            self.counts.update(shipments=shipments, refunds=refunds)
            if charges > shipments + refunds and self.history.reason == IN_DOUBT:
                self.counts["refunds left to the operator"] += 1
            elif charges != shipments + refunds:
                yield f"money: order {number} of round {generation} has {charges} charges, {shipments} shipments and {refunds} refunds"

    # ---- no forward step of a marked program starts after it has seen the cancellation

    def check_cancellation(self) -> Iterator[str]:
        """The worker has seen a Cancel once it has stored an entry after it, because the reply counts the arrivals."""
        for entries in self.history.journals.values() if self.program.is_marked else ():
            cancel: int | None = None
            stored_since: set[str] = set()
            excused: set[str] = set()  # they may have been cut off
            ended: set[str] = set()  # a repeated request stores an outcome twice
            for number, entry in enumerate(entries):
                if entry.kind == "Cancel" and cancel is None:
                    cancel, stored_since, excused = number, set(), set()
                elif entry.kind == "Redrive":
                    cancel, ended = None, set()
                if entry.kind not in ("Run", "Sleep", "Receive", "Race", "Child", "Wait") or entry.name in ended:
                    continue

                if cancel is not None and entry.name in self.program.forward:
                    self.counts["cancelled forward steps"] += entry.state == "Cancelled"
                    is_first_of_branch = excused.isdisjoint(self.program.forward[entry.name])
                    may_be_cut = self.has_met_a_kill and entry.kind in ("Run", "Child") and is_first_of_branch
                    if may_be_cut and self.ignores(entry, cancel, stored_since):
                        excused.add(entry.name)
                        self.counts["started after a kill in spite of a cancellation"] += 1
                    elif self.ignores(entry, cancel, stored_since):
                        yield f"cancellation: the forward step {entry.name} has gone on after it, in entry {number}"
                if entry.state != "Scheduled":
                    ended.add(entry.name)
                    stored_since.add(entry.name)

    def ignores(self, entry: Entry, cancel: int, stored_since: set[str]) -> bool:
        if entry.state not in ("Done", "Failed", "Expired") and not has_failed_attempt(entry):
            return False

        takes_later_arrival = entry.kind in ("Receive", "Race") and entry.state == "Done" and entry.ref > cancel
        return takes_later_arrival or not stored_since.isdisjoint(self.program.forward[entry.name])

    # ---- each confirmed message is received once or is unread

    def check_messages(self) -> Iterator[str]:
        places: dict[str, set[object]] = collections.defaultdict(set)  # the steps that have received each text, or its unread entry
        for generation, entries in self.history.journals.items():
            for entry in entries:
                if entry.kind in ("Receive", "Race") and entry.state == "Done" and entries[entry.ref].kind == "Message":
                    places[entries[entry.ref].value.decode().strip('"')].add((f"got-{entry.name.replace('#', '-')}", generation))
        for effect in self.history.effects:
            if match := re.search(r"[=:](m\d+)$", effect):
                places[match[1]].add(key_of(effect))
        self.counts["received"] += len(places)

        left = unread(self.last_journal)
        self.counts["unread"] += len(left)
        if self.history.shown_unread != len(left):
            yield f"messages: {len(left)} are unread, and the command shows {self.history.shown_unread}"
        for number in left:
            places[self.last_journal[number].value.decode().strip('"')].add(f"unread in entry {number}")

        for text in sorted({*places, *self.history.confirmed}):
            if len(places[text]) != 1 or text not in self.history.confirmed:
                answer = "confirmed" if text in self.history.confirmed else "refused"
                yield f"messages: {text} was {answer}, and is in {places[text] or 'no journal'}"
        if any((entry.kind, entry.state) == ("Close", "Done") for entry in self.last_journal):
            self.counts["closed inboxes"] += 1
            if left:
                yield "messages: the inbox is closed, and has unread messages"
