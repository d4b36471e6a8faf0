"""Reads tests/compare/differences.txt, and judges a program's report by it.

1. A case that fails is a break, unless the list has that very case.
2. A listed case must fail. If it passes or does not exist, its entry is stale.
3. No entry excuses a problem of the whole program, such as a crash.
4. Only a private name excuses a case that could not even be loaded."""

import collections
import dataclasses
import re
import textwrap

from readers import FAILED, PASSED, SKIPPED, UNLOADABLE, Report
from release import Refusal

PRIVATE_NAME = "a private name"
REASONS = (PRIVATE_NAME, "a text for people", "an added field", "a corrected wrong result")
DETAIL_LINES = 12


@dataclasses.dataclass(frozen=True)
class Difference:
    program: str
    case: str
    reason: str
    explanation: str


@dataclasses.dataclass
class Verdict:
    lines: list[str] = dataclasses.field(default_factory=list)
    counts: collections.Counter[str] = dataclasses.field(default_factory=collections.Counter)  # passed, listed, failed and skipped
    to_repeat: list[str] = dataclasses.field(default_factory=list)  # PROGRAM or PROGRAM:CASE

    def add(self, kind: str, line: str, detail: str = "") -> None:
        """The detail is indented, so that nothing in it looks like a line of ours."""
        self.counts[kind] += 1
        self.lines += [line, *(textwrap.indent(text[:400], "    ") for text in detail.splitlines()[:DETAIL_LINES])]

    def fail(self, name: str, line: str, detail: str = "") -> None:
        self.add("failed", line, detail)
        if name not in self.to_repeat:
            self.to_repeat.append(name)


def read_differences(text: str) -> dict[str, list[Difference]]:
    """The entries of each version. A mistake anywhere in the list is refused."""
    found: dict[str, list[Difference]] = {}
    entries = None
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        if heading := re.fullmatch(r"\[(\d+\.\d+\.\d+)\]", line):
            entries = found.setdefault(heading[1], [])
            continue

        where = f"differences.txt:{number}"
        if not (match := re.fullmatch(r"([\w.]+):(.+) \| (.+?) \| (\S.*)", line)):
            raise Refusal(f"{where}: expected [VERSION], or PROGRAM:CASE | REASON | EXPLANATION")
        entry = Difference(*map(str.strip, match.groups()))
        if entries is None:
            raise Refusal(f"{where}: an entry must follow a line such as [0.6.0]")
        if entry.reason not in REASONS:
            raise Refusal(f"{where}: {entry.reason!r} is no reason for a difference; the reasons are: {', '.join(REASONS)}")
        if any((other.program, other.case) == (entry.program, entry.case) for other in entries):
            raise Refusal(f"{where}: {entry.program}:{entry.case} is listed twice")
        entries.append(entry)
    return found


def is_within(name: str, chosen: str) -> bool:
    """Choosing a test of Go or Node, or a situation of the worker table, also chooses its parts."""
    return not chosen or name == chosen or name.startswith((f"{chosen}/", f"{chosen} > "))


def judge(program: str, report: Report, differences: list[Difference], chosen: str = "") -> Verdict:
    """`chosen` is the one case that was asked for, if any."""
    listed = {entry.case: entry for entry in differences if entry.program == program}
    cases = [case for case in report.cases if is_within(case.name, chosen) or case.result == SKIPPED]
    verdict = Verdict(counts=collections.Counter(passed=report.unnamed_passes))

    for case in cases:
        name, entry = f"{program}:{case.name}", listed.get(case.name)
        if case.result == PASSED:
            verdict.add("passed", f"ok      {name}")
        elif case.result == SKIPPED:
            verdict.add("skipped", f"skipped {program if report.skipped_whole else name}: {case.detail}")
        elif entry and (case.result == FAILED or entry.reason == PRIVATE_NAME):
            verdict.add("listed", f"differs {name}: {entry.reason}: {entry.explanation}", case.detail.partition("\n")[0])
        else:
            verdict.fail(name, f"FAILED  {name}" + (": it cannot be loaded" if case.result == UNLOADABLE else ""), case.detail)

    asked_for = f"{program}:{chosen}" if chosen else program
    for problem in report.problems:
        verdict.fail(asked_for, f"FAILED  {program}: {problem}")
    if not (cases or report.problems or report.unnamed_passes):
        verdict.fail(asked_for, f"FAILED  {asked_for}: " + ("there is no such case" if chosen else "it has run no case"))

    # Without a complete run, a case that is missing may still exist.
    is_complete = not report.problems and not report.skipped_whole
    for entry in listed.values():
        results = {case.result for case in cases if case.name == entry.case}
        is_inside_a_skip = any(case.result == SKIPPED and is_within(entry.case, case.name) for case in cases)

        if results == {PASSED}:
            why = "it passes"
        elif not results and is_complete and is_within(entry.case, chosen) and not is_inside_a_skip:
            why = "it passes, or does not exist" if report.unnamed_passes else "it does not exist"
        else:
            continue
        verdict.fail(asked_for, f"STALE   {program}:{entry.case}: {why}; remove it from differences.txt")
    return verdict
