"""Reads the result of each case from the output of a release's test programs, which are run unchanged.

A reader must also prove that the program reached its end, and that no result was missed. Otherwise it notes a problem."""

import ast
import dataclasses
import re
from collections.abc import Callable, Sequence

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
UNLOADABLE = "unloadable"  # the case cannot start, because its file does not compile or an import fails
SKIP_STATUS = 77
WHOLE = "whole"  # the one case of a program that has no cases of its own
UNFINISHED = "it ended before all of its cases had run"
NODE_SEPARATOR = " > "


@dataclasses.dataclass
class Case:
    name: str
    result: str
    detail: str = ""


@dataclasses.dataclass
class Report:
    cases: list[Case] = dataclasses.field(default_factory=list)
    problems: list[str] = dataclasses.field(default_factory=list)  # no entry of differences.txt excuses these
    unnamed_passes: int = 0  # the step cases name only their failures
    skipped_whole: bool = False

    def count(self, *results: str) -> int:
        return sum(case.result in results for case in self.cases) + self.unnamed_passes * (PASSED in results)

    def check_totals(self, summary: Sequence[str] | None) -> None:
        """`summary` has the numbers of passed and failed cases that the program printed at its end."""
        read = self.count(PASSED), self.count(FAILED)
        if summary is None:
            self.problems.append(UNFINISHED)
        elif (int(summary[0]), int(summary[1])) != read:
            self.problems.append(f"it counts {summary[0]} passed and {summary[1]} failed cases, but its output has {read[0]} and {read[1]}")

    def check_status(self, status: int) -> None:
        if self.count(FAILED, UNLOADABLE):
            expected = [1]
        else:
            expected = [0] if self.count(PASSED) else [0, SKIP_STATUS]

        if status not in expected:
            self.problems.append(f"its exit status is {status}, which its cases do not explain")


@dataclasses.dataclass
class Output:
    status: int
    stdout: str
    stderr: str = ""


Reader = Callable[[Output], Report]


def last_match(pattern: str, text: str) -> Sequence[str] | None:
    matches = re.findall(pattern, text, re.M)
    return matches[-1] if matches else None


def read_lines(text: str, **patterns: str) -> list[Case]:
    """Each pattern finds the name of a case with that result. The text up to the next case or the totals is the detail of a failure."""
    found = sorted(((match, result) for result, pattern in patterns.items() for match in re.finditer(pattern, text, re.M)),
                   key=lambda pair: pair[0].start())
    ends = [match.start() for match, _ in found[1:]] + [len(text)]

    cases = []
    for (match, result), end in zip(found, ends):
        rest = re.sub(r"(?m)^\d+ passed, \d+ failed.*\n\Z", "", text[match.end():end])
        cases.append(Case(match[1], result, {PASSED: "", FAILED: rest.strip(), SKIPPED: rest.partition("\n")[0]}[result]))
    return cases


def read_skipped_program(output: Output) -> Report:
    lines = (output.stdout.strip() or output.stderr.strip() or "it gave no reason").splitlines()
    return Report([Case(WHOLE, SKIPPED, re.sub(r"^skipped[^:]*: ", "", lines[-1]))], skipped_whole=True)


def read_whole(output: Output) -> Report:
    """For a program without cases. Its failure cannot be listed, because that would also excuse whatever it had not yet checked."""
    if output.status == SKIP_STATUS:
        return read_skipped_program(output)
    if output.status:
        return Report(problems=[f"its exit status is {output.status}"])
    return Report([Case(WHOLE, PASSED), *read_lines(output.stdout, skipped=r"^skipped (\S+): ")])


def uses_shared_main(source: str) -> bool:
    """Whether a Python program runs its cases through main() of tests/e2e/broker.py."""
    imported = [alias.name for node in ast.walk(ast.parse(source)) if isinstance(node, ast.ImportFrom) and node.module == "broker"
                for alias in node.names]
    return "main" in imported or "broker.main(" in source


def declared_cases(source: str) -> list[str]:
    """The names in a program's only call main([a, b]). Empty if the program computes its list."""
    calls = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call) and ast.unparse(node.func) == "main"]
    if len(calls) != 1 or not calls[0].args or not isinstance(calls[0].args[0], ast.List):
        return []

    items = calls[0].args[0].elts
    names = [item.id for item in items if isinstance(item, ast.Name)]
    return names if len(names) == len(items) else []


def read_scenarios(output: Output, source: str) -> Report:
    """For the programs that use broker.main(). A skipped check within a case has the same line as a skipped case."""
    summary = last_match(r"^(\d+) passed, (\d+) failed, \d+ skipped$", output.stdout)
    report = Report(read_lines(output.stdout, passed=r"ok {6}(\S+) \d+\.\d\ds$", failed=r"^FAILED  (\S+): ", skipped=r"^skipped (\S+): "))

    if summary is None and not report.count(PASSED, FAILED):
        if output.status == SKIP_STATUS:
            return read_skipped_program(output)

        # main() catches these errors in a case, so here they come from loading the program.
        error = output.stderr.strip().rpartition("\n")[2]
        if error.startswith(("ImportError:", "ModuleNotFoundError:", "AttributeError:")) and (names := declared_cases(source)):
            return Report([Case(name, UNLOADABLE, error) for name in names])

    report.check_totals(summary)
    report.check_status(output.status)
    return report


def read_command_tests(output: Output) -> Report:
    """For cli.py, which prints no totals. It catches the errors of its cases, so a traceback means that it has ended early."""
    report = Report(read_lines(output.stdout, passed=r"^ok {5}(\S+) \(", failed=r"^FAILED (\w+): ", skipped=r"^skipped (\S+): "))
    report.problems += re.findall(r"(?m)^FAILED (the broker .*)", output.stdout)
    if output.status and "Traceback (most recent call last)" in output.stderr:
        report.problems.append(UNFINISHED)
    report.check_status(output.status)
    return report


def read_manual(output: Output) -> Report:
    page = r"(\S+) \d+ commands \d+\.\d\ds$"
    report = Report(read_lines(output.stdout, passed=rf"^ok +{page}", failed=rf"^FAILED +{page}"))
    report.check_totals(last_match(r"^(\d+) passed, (\d+) failed$", output.stdout))
    report.check_status(output.status)
    return report


def read_worker_table(output: Output) -> Report:
    """The table has a line with the names of the columns, and then a line for each situation."""
    details = {case.name: case.detail for case in read_lines(output.stdout, failed=r"^FAILED (\w+/\w+): ")}
    report = Report()

    # A long name leaves no space before the first mark.
    mark = r"(?:ok|FAILED|n/a|-)"
    if table := last_match(rf"^ {{19}}(\w.*)\n((?:\w+? *{mark}(?: +{mark})*\n)+)", output.stdout):
        for situation, marks in re.findall(rf"(?m)^(\w{{19,}}?|\w+ +)({mark}(?: +{mark})*)$", table[1]):
            for column, result in zip(table[0].split(), marks.split()):
                cell = f"{situation.strip()}/{column}"
                if result in ("ok", "FAILED"):
                    report.cases.append(Case(cell, PASSED if result == "ok" else FAILED, details.get(cell, "")))

    report.check_totals(last_match(r"^(\d+) passed, (\d+) failed in \d+ s$", output.stdout))
    report.check_status(output.status)
    return report


def read_step_cases(output: Output, names: Sequence[str]) -> Report:
    """`names` has the text of each case. A line that begins like a failure and has no such text is about the worker."""
    report = Report()
    for failure in read_lines(output.stdout, failed=r"^FAILED  [\w-]+: (.*)$"):
        if matching := [name for name in names if failure.name == name or failure.name.startswith(f"{name}: ")]:
            name = max(matching, key=len)
            report.cases.append(Case(name, FAILED, failure.name[len(name) + 2:] or failure.detail))
        else:
            report.problems.append(failure.name)

    summary = last_match(r"^[\w-]+: (\d+) passed, (\d+) failed, \d+ impossible$", output.stdout)
    report.unnamed_passes = int(summary[0]) if summary else 0
    report.check_totals(summary)
    report.check_status(output.status)
    return report


def read_go(output: Output, expected: Sequence[str]) -> Report:
    """For `go test -v`. `expected` has the tests that must have a result. A test that only fails with its subtests is no case."""
    messages: dict[str, str] = {}
    for name, text in re.findall(r"(?m)^=== \w+ +(\S+)\n((?:    (?! *--- ).*\n)+)", output.stdout):
        messages[name] = messages.get(name, "") + text

    marks = {name: mark for mark, name in re.findall(r"(?m)^ *--- (PASS|FAIL|SKIP): (\S+) \(", output.stdout)}
    failed = [name for name, mark in marks.items() if mark == "FAIL"]
    report = Report()
    for name, mark in marks.items():
        message = messages.get(name, "").strip()
        if mark == "SKIP":
            report.cases.append(Case(name, SKIPPED, message.rpartition("\n")[2].strip() or "no reason given"))
        elif mark == "PASS":
            report.cases.append(Case(name, PASSED))
        elif message or not any(other.startswith(f"{name}/") for other in failed):
            report.cases.append(Case(name, FAILED, message))

    if set(expected) - set(marks) or not re.search(r"(?m)^(PASS|FAIL)$", output.stdout):
        report.problems.append(UNFINISHED)
    report.check_status(output.status)
    return report


def read_node(output: Output) -> Report:
    """For Node's TAP reporter. The name of a case includes those of the tests around it."""
    report = Report()
    open_tests: dict[int, str] = {}  # by indentation
    line = r"(?m)^( *)(?:# Subtest: (.*)|(ok|not ok) \d+ - .*?(?: # (SKIP|TODO) ?(.*))?\n((?:\1  .*\n|\n)*))"
    for indent, opened, mark, directive, reason, details in re.findall(line, output.stdout):
        if not mark:
            open_tests[len(indent)] = re.sub(r"\\([#\\])", r"\1", opened)
            continue

        name = NODE_SEPARATOR.join(open_tests[depth] for depth in sorted(open_tests) if depth <= len(indent))
        if directive:
            report.cases.append(Case(name, SKIPPED, reason or "no reason given"))
        elif mark == "ok":
            report.cases.append(Case(name, PASSED))
        elif "failureType: 'cancelledByParent'" in details:
            report.problems.append(f"its case {name!r} was cancelled")
        elif "failureType: 'subtestsFailed'" not in details:
            report.cases.append(Case(name, FAILED, details[max(0, details.find("error:")):].strip()))

    if not re.search(r"(?m)^1\.\.\d+\n(?:# .*\n)*# fail \d+$", output.stdout):
        report.problems.append(UNFINISHED)
    report.check_status(output.status)
    return report
