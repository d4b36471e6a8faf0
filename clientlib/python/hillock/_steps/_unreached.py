"""The stored steps that this delivery has not called yet, and which steps they keep from starting. That is rule 9 of "How a library
replays"."""

from __future__ import annotations

from typing import NamedTuple

from ._cancellation import Call
from ._journal import Journal

MARKER = "patched:"  # a Run whose name begins so is a version marker


class Verdict(NamedTuple):
    """Why the task must stop."""
    reason: str
    step: str
    why: str


def missed_compensation(step: str, instead: str) -> Verdict:
    return Verdict("compensation_unreached", step, f"this compensation has started, but the function now {instead} without reaching it; "
                                                   "check its effect, and then retry the task from an earlier step or delete it")


def missed_step(step: str, starting: str) -> Verdict:
    return Verdict("step_unreached", step, f'it has run, but the function now goes on to step "{starting}" without reaching it; '
                                           "restore the old code or guard the change with step.patched, and then retry the task")


class Unreached:
    def __init__(self) -> None:
        self.strict = False
        self.has_warned = False
        self.stored: frozenset[str] = frozenset()  # the steps with an entry of an earlier delivery

        # Each has names in the order in which the steps began.
        self.steps: dict[str, None] = {}
        self.marked: dict[str, None] = {}
        self.finished: dict[str, None] = {}  # also those that may have had their effect

    def load(self, journal: Journal) -> None:
        self.stored = frozenset(journal.steps)
        expected = {name: step for name, step in journal.steps.items() if not (name.startswith(MARKER) or step.is_excused)}

        self.marked = dict.fromkeys(sorted(journal.marked, key=journal.marked.__getitem__))
        finished = journal.uncertain | {name: step.place for name, step in expected.items() if step.outcome}
        self.finished = dict.fromkeys(sorted(finished, key=finished.__getitem__))
        self.steps = dict.fromkeys([*expected, *self.marked, *journal.uncertain])

    def reach(self, name: str) -> bool:
        """Returns True if that may let a held step go on."""
        has_emptied = False
        for names in (self.steps, self.marked, self.finished):
            if name in names:
                del names[name]
                has_emptied |= not names
        return has_emptied

    def misses_compensation(self, call: Call) -> bool:
        return bool(self.marked) and not call.compensates

    def misses_finished(self, call: Call) -> bool:
        return bool(self.finished) and call.name not in self.stored and (self.strict or not self.has_warned)

    def holds_up(self, call: Call) -> bool:
        return self.misses_compensation(call) or self.misses_finished(call)

    def verdict(self, call: Call) -> Verdict | None:
        """For a step that is held up while all branches are at rest. None if a warning is enough."""
        if self.misses_compensation(call):
            return missed_compensation(next(iter(self.marked)), f'goes on to step "{call.name}"')
        if self.strict and self.misses_finished(call):
            return missed_step(next(iter(self.finished)), call.name)
        return None

    def verdict_at_return(self) -> Verdict | None:
        return missed_compensation(next(iter(self.marked)), "returns") if self.marked else None
