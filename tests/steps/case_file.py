"""Reads cases.txt. README.md explains its lines."""

import dataclasses
import pathlib

CASES = pathlib.Path(__file__).resolve().with_name("cases.txt")
REPEATED = ("before", "journal", "then")
EXPECTATIONS = ("ran", "end", "result", "unread", "children")


@dataclasses.dataclass
class Case:
    text: str
    program: str = ""
    before: list[list[str]] = dataclasses.field(default_factory=list)
    journal: list[list[str]] = dataclasses.field(default_factory=list)
    then: list[list[str]] = dataclasses.field(default_factory=list)
    expected: dict[str, str] = dataclasses.field(default_factory=lambda: {"ran": "", "end": "done"})


def read_cases() -> list[Case]:
    cases: list[Case] = []
    for number, line in enumerate(CASES.read_text().splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue

        keyword, *words = line.split()
        if keyword == "case":
            cases.append(Case(" ".join(words)))
        elif cases and keyword == "program":
            cases[-1].program = " ".join(words)
        elif cases and keyword in REPEATED:
            getattr(cases[-1], keyword).append(words)
        elif cases and keyword in EXPECTATIONS:
            cases[-1].expected[keyword] = " ".join(sorted(words) if keyword == "ran" else words)
        else:
            raise ValueError(f"{CASES}:{number}: unexpected line: {line}")
    return cases
