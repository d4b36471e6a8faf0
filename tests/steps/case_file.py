"""Reads cases.txt. README.md explains its lines."""

import dataclasses
import pathlib
import re

CASES = pathlib.Path(__file__).resolve().with_name("cases.txt")
REPEATED = ("before", "journal", "then")
EXPECTATIONS = ("ran", "end", "result", "reason", "warned", "unread", "children")
SIGNALS = ("!", "deployed")  # effects that `ran` leaves out


@dataclasses.dataclass
class Case:
    text: str
    program: str = ""
    before: list[list[str]] = dataclasses.field(default_factory=list)
    journal: list[list[str]] = dataclasses.field(default_factory=list)
    then: list[list[str]] = dataclasses.field(default_factory=list)
    expected: dict[str, str] = dataclasses.field(default_factory=lambda: {"ran": "", "end": "done", "warned": ""})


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


def ran(effects: list[str]) -> str:
    return " ".join(sorted(effect for effect in effects if effect not in SIGNALS))


def warned(log: str, task: int) -> str:
    """The steps that a worker's log reports as not reached."""
    return " ".join(sorted(set(re.findall(rf'task {task} \(.*the stored step "(.*?)" was not reached', log))))


def deploy(effects_file: pathlib.Path, task: int) -> None:
    with effects_file.open("a") as file:
        file.write(f"{task} deployed\n")
