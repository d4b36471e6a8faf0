"""Reads a page of the manual into the steps that manual.py runs, and compares printed output with the page's."""

import dataclasses
import difflib
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d+)?)?")


class PageError(Exception):
    """The page breaks a rule of manual.py."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(f"line {line}: {problem}")


@dataclasses.dataclass
class File:
    line: int
    name: str
    text: str


@dataclasses.dataclass
class Command:
    line: int
    text: str
    shown: list[str] = dataclasses.field(default_factory=list)
    hidden: bool = False

    @property
    def must_fail(self) -> bool:
        return self.text.rstrip().endswith("# fails")

    @property
    def in_background(self) -> bool:
        return bool(re.search(r"(?<!&)&\s*(#[^'\"\n]*)?$", self.text))


@dataclasses.dataclass
class Page:
    steps: list[File | Command] = dataclasses.field(default_factory=list)
    gateway: bool = False
    postgres: bool = False


def commands_of(first: int, lines: list[str]) -> list[Command]:
    commands: list[Command] = []
    for number, line in enumerate(lines, first):
        if commands and commands[-1].text.endswith("\\"):
            commands[-1].text += "\n" + line
        elif line.startswith("$ "):
            commands.append(Command(number, line[2:]))
        elif commands:
            commands[-1].shown.append(line)
        else:
            raise PageError(number, "a console block must start with '$ '")
    return commands


def steps_of_fence(number: int, info: str, body: list[str], before: str) -> list[File | Command]:
    """`before` is the last line above the fence that is not blank."""
    if test := re.fullmatch(r"<!-- tested by: (tests/\S+?):?( .*)? -->", before):
        if not (ROOT / test[1]).is_file():
            raise PageError(number, f"{test[1]} does not exist")
        return []
    if re.fullmatch(r"<!-- not run: \S.* -->", before):
        return []
    if info == "console":
        return list(commands_of(number + 1, body))
    if title := re.fullmatch(r'\w+ title="(\w[\w./-]*)"', info):
        return [File(number, title[1], "".join(line + "\n" for line in body))]
    raise PageError(number, "nothing runs this block: make it a console block, give it a title, or mark it 'tested by' or 'not run'")


def check_files_are_used(steps: list[File | Command]) -> None:
    """A file is used if a later command names it, or if a later command runs and another file names it, as an import does."""
    for index, file in enumerate(steps):
        if isinstance(file, File):
            later = [step for step in steps[index:] if isinstance(step, Command)]
            others = [step for step in steps if isinstance(step, File) and step.name != file.name]
            path = pathlib.PurePath(file.name)
            name = re.compile(rf"\b{re.escape(path.parts[0] if len(path.parts) > 1 else path.stem)}\b")
            if not later or not any(name.search(step.text) for step in later + others):
                raise PageError(file.line, f"no later command uses {file.name}")


def parse(text: str) -> Page:
    page, before, after_blank = Page(), "", True
    lines = enumerate(text.splitlines(), 1)
    for number, line in lines:
        if fence := re.fullmatch(r"( *)(```+|~~~+)(.*)", line):
            body = []
            for _, inner in lines:
                if inner.strip() == fence[2]:
                    break
                body.append(inner.removeprefix(fence[1]))
            else:
                raise PageError(number, "the block is not closed")
            page.steps += steps_of_fence(number, fence[3].strip(), body, before)
        elif hidden := re.fullmatch(r"\s*<!-- hidden: (.*) -->", line):
            page.steps.append(Command(number, hidden[1], hidden=True))
        elif "<!-- hidden" in line:
            raise PageError(number, "a hidden command must stand alone on one line")
        elif line.strip() == "<!-- gateway -->":
            page.gateway = True
        elif line.strip() == "<!-- postgres -->":
            page.postgres = True
        elif after_blank and re.match(r"( {4}|\t)\s*(?![-*] |\d+\. |<!--)\S", line):
            raise PageError(number, "indented code blocks are not run: use a fence")
        before, after_blank = line.strip() or before, not line.strip()
    check_files_are_used(page.steps)
    for step in page.steps:
        if ":4336" in step.text and not page.gateway:
            raise PageError(step.line, "the page uses port 4336, so it needs <!-- gateway -->")
    return page


def normalized(lines: list[str]) -> list[str]:
    result = [" ".join(TIMESTAMP.sub("<time>", line).split()) for line in lines]
    while result and not result[-1]:
        result.pop()
    return result


def line_pattern(shown: str) -> str:
    return r"(?:.*\n)*" if shown == "..." else ".*".join(map(re.escape, shown.split("..."))) + r"\n"


def difference(shown: list[str], printed: list[str]) -> str:
    """An empty string if the printed lines are the ones shown, else a diff and the whole output."""
    want, got = normalized(shown), normalized(printed)
    if re.fullmatch("".join(map(line_pattern, want)), "".join(line + "\n" for line in got)):
        return ""
    # A line with '...' that matches some printed line is no difference.
    want = [line if line == "..." else next((g for g in got if re.fullmatch(line_pattern(line), g + "\n")), line) for line in want]
    diff = difflib.unified_diff(want, got, "shown on the page", "printed", lineterm="", n=2)
    return "\n".join([*diff, "the whole output:", *printed])
