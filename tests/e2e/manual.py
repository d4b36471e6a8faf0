#!/usr/bin/env python3
"""Runs the code blocks of docs/start and docs/guides, and compares their output with what the pages show.

Usage: manual.py BUILD_DIR [--except] [PAGE...]

Each page gets one bash, an empty working directory, and a new broker with default settings. docs/testing.md has the rules for pages."""

import concurrent.futures
import contextlib
import ctypes
import multiprocessing
import os
import pathlib
import re
import select
import shlex
import signal
import subprocess
import sys
import tempfile
import textwrap
import time

import toolchains
from broker import BUILD, HILLOCK, HILLOCKD, Process
from manual_page import ROOT, Command, File, Page, PageError, difference, parse
from postgres import Postgres

AT_ONCE = 3
COMMAND_WAIT_S = 60
COMPILER_WAIT_S = 400  # with an empty cache, Go also compiles and vets its standard library
PR_SET_CHILD_SUBREAPER = 36
# Bash reports the end of a background job during whichever command runs next.
JOB_NOTICE = re.compile(r"(bash: line \d+: +\d+|\[\d+\][+-]?) +(Done|Exit \d+|Killed|Terminated|Interrupt|Hangup)\b")
# The command prints these if a broker or a worker takes a second or two to start, which depends on the machine.
WAIT_NOTICE = re.compile(r"hillock: (not connected to \S+ yet \(.*\); retrying|waiting: no worker serves \S+ yet)$")
# Pages that check this program: the text, and a part of the failure that it must cause.
SELF_CHECKS = [
    ("```console\n$ x=1\n$ seq $x 3\n1\n...\n$ echo a  b c\na ... c\n$ false # fails\n$ setsid sleep 600 &\n```", ""),
    ("```console\n$ echo right\nwrong\n```", "-wrong"),
    ("```console\n$ seq 2\n1\n```", "+2"),
    ("```console\n$ echo one two\none\n```", "+one two"),
    ("```console\n$ echo warning >&2\n```", "+warning"),
    ("```console\n$ false\n```", "exit status 1"),
    ("```console\n$ true # fails\n```", "exit status 0"),
    ("<!-- hidden: false -->", "exit status 1"),
    ("```python\nprint()\n```", "nothing runs this block"),
    ('```python title="unused.py"\nprint()\n```\n```console\n$ true\n```', "no later command uses"),
    ("<!-- tested by: tests/missing.py -->\n```sh\ntrue\n```", "does not exist"),
    ("Text\n\n    true", "indented"),
]


def environment(scratch: pathlib.Path) -> dict[str, str]:
    """What a reader has after installing. Nothing is inherited that could point at another broker."""
    for folder in "bin", "home", "tmp", "work", "output":
        (scratch / folder).mkdir()
    # Debian's interpreter has the packages that tools/setup.sh installs, such as Django and pydantic.
    (scratch / "bin/python3").symlink_to("/usr/bin/python3" if os.path.exists("/usr/bin/python3") else sys.executable)
    library = BUILD / "clientlib"
    (scratch / "bin/hillock.pc").write_text(f"Name: hillock\nDescription: the build under test\nVersion: 0\nCflags: -I{library}/include\n"
                                            f"Libs: -L{library} -Wl,-rpath,{library} -lhillock\n")
    inherited = {name: value for name, value in os.environ.items() if name == "HILLOCKD_IO_BACKEND"}
    return inherited | {"PATH": f"{scratch}/bin:{BUILD}:{os.environ['PATH']}", "HOME": f"{scratch}/home", "TMPDIR": f"{scratch}/tmp",
                        "PKG_CONFIG_PATH": f"{scratch}/bin", "PYTHONPATH": str(ROOT / "clientlib/python"), "PYTHONUNBUFFERED": "1",
                        "TZ": "UTC", "LC_ALL": "C.UTF-8", "TERM": "dumb"}


def add_languages(page: Page, scratch: pathlib.Path, env: dict[str, str]) -> None:
    """If the page has TypeScript or Go files, makes the parent of its working directory a project that has the library."""
    suffixes = {pathlib.PurePath(step.name).suffix for step in page.steps if isinstance(step, File)}
    if suffixes & {".ts", ".mts", ".cts", ".js", ".mjs", ".cjs"}:
        toolchains.make_node_project(scratch)
        env |= {"PATH": f"{scratch}/node_modules/.bin:{env['PATH']}", "npm_config_offline": "true", "npm_config_update_notifier": "false"}
    if ".go" in suffixes:
        toolchains.make_go_project(scratch)
        go = toolchains.go_environment()
        env |= go | {"PATH": f"{go['PATH'].partition(':')[0]}:{env['PATH']}"}


def start_servers(page: Page, scratch: pathlib.Path, env: dict[str, str]) -> dict[str, str]:
    """Sets HILLOCK_URL in env. Returns the real address for each default address that a page may show."""
    def start(name: str, args: list[object], ready: str) -> str:
        # The log goes to a file: a pipe that nothing reads would block the server when it is full.
        log = scratch / f"{name}.log"
        log.touch()
        server = Process(["sh", "-c", 'exec "$@" 2>"$0"', log, *args], env=env)
        end = time.monotonic() + COMMAND_WAIT_S
        while not (match := re.search(ready + r"://(127\.0\.0\.1:\d+)\n", log.read_text())):
            if server.process.poll() is not None or time.monotonic() > end:
                raise AssertionError(f"the {name} did not start:\n{log.read_text()}")
            time.sleep(0.01)
        return match[1]

    addresses = {"127.0.0.1:4333": start("broker", [HILLOCKD, "--data", scratch / "data", "--listen", "tcp://127.0.0.1:0"], "tcp")}
    env["HILLOCK_URL"] = "tcp://" + addresses["127.0.0.1:4333"]
    if page.gateway:
        addresses["127.0.0.1:4336"] = start("gateway", [HILLOCK, "gateway", "--listen", "http://127.0.0.1:0"], "listens on http")
    return addresses


def replaced(text: str, pairs: dict[str, str]) -> str:
    for old, new in pairs.items():
        text = re.sub(re.escape(old) + r"\b", new, text)
    return text


def wait_limit(command: str) -> int:
    return COMPILER_WAIT_S if re.search(r"\b(tsc|go (build|run|test))\b", command) else COMMAND_WAIT_S


def run_in(shell: subprocess.Popen[str], text: str, output: pathlib.Path) -> int | None:
    """The command's exit status, or None if it did not end or ended the shell."""
    assert shell.stdin and shell.stdout
    output.touch()
    shell.stdin.write(f"eval {shlex.quote(text)} </dev/null >>{shlex.quote(str(output))} 2>&1; echo $?\n")
    shell.stdin.flush()
    answer = shell.stdout.readline() if select.select([shell.stdout], [], [], wait_limit(text))[0] else ""
    return int(answer) if answer else None


def run_steps(page: Page, scratch: pathlib.Path, database: Postgres | None) -> list[str]:
    """The failures. A wrong output does not stop the page, so that one run shows all of them. A wrong exit status does."""
    env = environment(scratch) | ({"DATABASE": database.url} if database else {})
    add_languages(page, scratch, env)
    addresses = start_servers(page, scratch, env) if page.steps else {}
    shell = subprocess.Popen(["bash", "--norc", "-m"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                             cwd=scratch / "work", env=env, text=True, start_new_session=True)
    failures: list[str] = []
    background: list[Command] = []

    def printed_by(command: Command) -> list[str]:
        text = (scratch / f"output/{command.line}").read_text(errors="replace")
        return [line for line in replaced(text, {real: shown for shown, real in addresses.items()}).splitlines()
                if not JOB_NOTICE.match(line) and not WAIT_NOTICE.match(line)]

    for step in page.steps:
        text = replaced(step.text, addresses)
        if isinstance(step, File):
            path = scratch / "work" / step.name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            continue
        status = run_in(shell, text, scratch / f"output/{step.line}")
        place = f"line {step.line}: $ {step.text}"
        if status is None or bool(status) != step.must_fail:
            problem = f"no end after {wait_limit(text)} s, or the shell exited" if status is None else f"unexpected exit status {status}"
            failures.append("\n".join([place, problem, *printed_by(step)]))
            break
        if step.in_background:
            background.append(step)
        elif not step.hidden and (diff := difference(step.shown, printed_by(step))):
            failures.append(f"{place}\n{diff}")
    if failures:
        failures += ["\n".join([f"line {job.line}, in the background, printed:", *printed_by(job)[-15:]]) for job in background]
    return failures


def end_descendants() -> None:
    """This process is a subreaper, so the children of a killed child become its own, even if they started a new session."""
    while True:
        for stat in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError, IndexError):
                if int((stat / "stat").read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                    os.kill(int(stat.name), signal.SIGKILL)
        try:
            os.wait()
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            return


def run_page(text: str) -> tuple[list[str], int, float]:
    """Runs in a process that has no other page at the time. Returns the failures, the number of commands and the seconds taken."""
    start = time.monotonic()
    try:
        page = parse(text)
    except PageError as error:
        return [str(error)], 0, 0
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise OSError("cannot become a subreaper")
    with tempfile.TemporaryDirectory(prefix="hillock_manual_") as scratch:
        try:
            with Postgres() if page.postgres else contextlib.nullcontext() as database:
                failures = run_steps(page, pathlib.Path(scratch), database)
        except (AssertionError, BrokenPipeError, FileNotFoundError) as error:
            failures = [str(error)]
        finally:
            end_descendants()
    return failures, sum(isinstance(step, Command) for step in page.steps), time.monotonic() - start


def main() -> int:
    given = [pathlib.Path(name if os.path.exists(name) else ROOT / name).resolve() for name in sys.argv[2:] if name != "--except"]
    named = [] if "--except" in sys.argv else given
    pages = named or sorted({page for folder in ("start", "guides") for page in (ROOT / "docs" / folder).rglob("*.md")} - set(given))
    failed = 0
    with concurrent.futures.ProcessPoolExecutor(AT_ONCE, multiprocessing.get_context("fork")) as pool:
        checks = [] if named else SELF_CHECKS
        for (text, wanted), (failures, _, _) in zip(checks, pool.map(run_page, [text for text, _ in checks])):
            if bool(failures) != bool(wanted) or wanted not in "".join(failures):
                print(f"FAILED  self-check: expected {wanted or 'no failure'!r}, got {failures} from:\n{text}")
                return 1
        for page, (failures, commands, seconds) in zip(pages, pool.map(run_page, [page.read_text() for page in pages])):
            print(f"{'FAILED' if failures else 'ok':8}{os.path.relpath(page, ROOT)} {commands} commands {seconds:.2f}s", flush=True)
            for failure in failures:
                print(textwrap.indent(failure, "    "), end="\n\n", flush=True)
            failed += bool(failures)
    print(f"{len(pages) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
