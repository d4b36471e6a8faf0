"""How each kind of test program is started for all of its cases or for one, and which reader understands its output."""

import functools
import json
import pathlib
import re
import sys

import readers
from readers import FAILED, PASSED, Case, Output, Reader, Report
from release import C_PROGRAMS, Program, Refusal
from workspace import COMPILER_ERRORS, Workspace


def read_library_test(output: Output) -> Report:
    if output.status:
        return Report(problems=[readers.UNFINISHED])

    fields = json.loads(output.stdout)
    return Report(**fields | {"cases": [Case(**case) for case in fields["cases"]]})


def read_compiler_errors(output: Output) -> Report:
    return Report([Case(name, FAILED if errors else PASSED, errors) for name, errors in json.loads(output.stdout).items()])


def script_of(command: list[str], tree: pathlib.Path) -> pathlib.Path | None:
    """The Python file that has the cases. tests/e2e/run.py gets its plain name."""
    script = next((word for word in command if word.endswith(".py")), None)
    if script == str(tree / "tests/e2e/run.py"):
        return next((tree / "tests/e2e").rglob(f"{command[command.index(script) + 1]}.py"))
    return pathlib.Path(script) if script else None


def command_and_reader(program: Program, case: str, workspace: Workspace) -> tuple[list[str], Reader]:
    """`case` is empty for all cases. The command may run more cases than that one."""
    tree, build, cases = workspace.tree, workspace.build, [case] if case else []
    if program.name == C_PROGRAMS:
        return ["cat", str(build / COMPILER_ERRORS)], read_compiler_errors
    if program.library_test:
        runner = pathlib.Path(__file__).with_name("library_tests.py")
        return [sys.executable, "-B", str(runner), str(tree), str(build), program.library_test, *cases], read_library_test
    if not program.command:
        raise Refusal(f"{program.name} cannot run with another version: {program.left_out or 'it is a compiled test'}")

    command = list(map(workspace.translate, program.command))
    script = script_of(command, tree)
    if script == tree / "tests/e2e/cli.py":
        return command + cases, readers.read_command_tests
    if script == tree / "tests/e2e/manual.py":
        return (command[:command.index(str(build)) + 1] + cases if case else command), readers.read_manual
    if script == tree / "tests/workers/table.py":
        return command + cases, readers.read_worker_table
    if script == tree / "tests/steps/run.py":
        names = [" ".join(text.split()) for text in re.findall(r"(?m)^\s*case (.*)", script.with_name("cases.txt").read_text())]
        return command + cases, functools.partial(readers.read_step_cases, names=names)

    source = script.read_text() if script else ""
    if not readers.uses_shared_main(source):
        return command, readers.read_whole

    if '"--seeds"' in source and (seed := re.match(r"seed_(\d+)", case)):  # the ledgers name their cases after seeds
        cases = ["--seeds", f"{seed[1]}..{seed[1]}"]
    return command + cases, functools.partial(readers.read_scenarios, source=source)
