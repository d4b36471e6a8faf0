#!/usr/bin/env python3
"""Runs every situation against every way of being a worker, several situations at a time, and prints the table."""

import argparse
import collections
import compileall
import concurrent.futures
import fnmatch
import multiprocessing
import os
import pathlib
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Iterable

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory with hillockd and hillock; it must be the first argument")
parser.add_argument("cells", nargs="*", metavar="SITUATION[/COLUMN]", help="shell patterns, such as cancel/python or '*/c_*'; default: all")
parser.add_argument("--c-worker", type=pathlib.Path, help="the program of the C columns; default: BUILD/tests/table_worker")
parser.add_argument("--part", choices=["usual", "rest", "sample"],
                    help="only the usual cells, only the others, or the quarter of the usual ones that the plain suite runs")
arguments = parser.parse_intermixed_args()

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
import deployments  # noqa: E402, F401 (it adds its situations)
import round_trips  # noqa: E402, F401 (so does this one)
from broker import HILLOCK, HILLOCKD, started  # noqa: E402
from cell import Cell  # noqa: E402
from columns import Column, columns  # noqa: E402
from package import ROOT  # noqa: E402
from row import Row  # noqa: E402
from situations import SITUATIONS, Situation  # noqa: E402

# These cells cost much processor time, so they are a test of their own, and the sample has none of them.
REST = ["order_at_stop*", "last_attempt/*", "fatal_job/*", "health/*", "distant_*", "early_crash/c_*", "early_crash/[!c]*",
        "token_*/py_command", "token_*/celery", "cut_connection/py_command", "cut_connection/celery"]
SAMPLE_STEP = 4


def describe(error: Exception) -> str:
    return f"{error}\n" if isinstance(error, AssertionError) else "".join(traceback.format_exception(error))


def run_cell(row: Row, situation: Situation, column: Column) -> str:
    """Why the cell failed, or "" if it passed."""
    cell = Cell(row, column)
    try:
        situation.play(cell)
        cell.check(situation.expected)
        return ""
    except Exception as error:  # a defect of the test is a failure, too
        return describe(error) + cell.evidence()
    finally:
        for worker in cell.workers:
            worker.kill_group()
        row.leave()


def run_row(folder: pathlib.Path, chosen: list[Column]) -> dict[str, str]:
    """The verdict of each cell, by its column. Prints the failures."""
    folder.mkdir()
    situation, verdicts = SITUATIONS[folder.name], {}
    row = Row(folder, list(SITUATIONS).index(folder.name), situation.nodes, situation.grace_s, len(chosen))
    try:
        row.start()
        with concurrent.futures.ThreadPoolExecutor(len(chosen)) as threads:
            verdicts = dict(zip((column.name for column in chosen), threads.map(lambda column: run_cell(row, situation, column), chosen)))
        row.stop()
    except Exception as error:  # a broker that fails takes its whole row along
        verdicts = {column.name: verdicts.get(column.name) or describe(error) for column in chosen}
    finally:
        while started:  # this process goes on to another row
            started.pop().kill_group()
    if any(verdicts.values()):
        print("".join([f"FAILED  {folder.name}/{name}: {why}" for name, why in verdicts.items() if why] +
                      [f"--- {folder.name}: broker {node}\n{row.brokers.said(node)[-3000:]}" for node in situation.nodes]), flush=True)
    return verdicts


def usual_cells(cells: Iterable[str]) -> set[str]:
    return {cell for cell in cells if not any(fnmatch.fnmatch(cell, pattern) for pattern in REST)}


def sample_cells(known: list[Column]) -> set[str]:
    """Every fourth usual cell of each row. Each row starts one column further on, so that the sample has every column too."""
    sample: set[str] = set()
    for number, (name, situation) in enumerate(SITUATIONS.items()):
        applying = [f"{name}/{column.name}" for column in known if not situation.obstacle(column)]
        if row := sorted(usual_cells(applying), key=applying.index):
            sample.update(row[number % min(SAMPLE_STEP, len(row))::SAMPLE_STEP])

    if missing := {column.name for column in known} - {cell.partition("/")[2] for cell in sample}:
        sys.exit(f"the sample has no cell of {', '.join(sorted(missing))}; change the order of the columns")
    return sample


def choose(known: list[Column]) -> dict[str, list[Column]]:
    cells = {f"{name}/{column.name}": (name, column) for name in SITUATIONS for column in known}
    wanted: set[str] = set()
    for pattern in arguments.cells or ["*"]:
        if not (found := fnmatch.filter(cells, pattern if "/" in pattern else f"{pattern}/*")):
            parser.error(f"no cell matches {pattern!r}. Situations: {', '.join(SITUATIONS)}. Columns: {', '.join(c.name for c in known)}")
        wanted.update(found)

    if arguments.part:
        parts = {"usual": usual_cells(cells), "rest": cells.keys() - usual_cells(cells), "sample": sample_cells(known)}
        wanted &= parts[arguments.part]
        if not wanted:
            parser.error(f"none of these cells is in the part {arguments.part}; worker_table and worker_table_rest together have all")

    rows: dict[str, list[Column]] = {}
    for name, column in (cells[cell] for cell in cells if cell in wanted):
        rows.setdefault(name, []).append(column)
    return rows


def precompile_package(scratch: str) -> None:
    """Without cached bytecode, every Python worker would compile the package itself."""
    package = shutil.copytree(ROOT / "clientlib/python/hillock", pathlib.Path(scratch, "hillock"))
    shutil.copy(ROOT / "wire/schema/hillock.fbs", package)
    compileall.compile_dir(package, quiet=1)
    os.environ["PYTHONPATH"] = scratch


def print_obstacles(wanted: dict[str, list[Column]]) -> None:
    cells: dict[str, list[tuple[str, str]]] = collections.defaultdict(list)
    for name, chosen in wanted.items():
        for column in chosen:
            if obstacle := SITUATIONS[name].obstacle(column):
                cells[obstacle].append((name, column.name))

    for obstacle, pairs in cells.items():
        rows, names = (", ".join(dict.fromkeys(words)) for words in zip(*pairs))
        print(f"n/a: {rows} for {names}: {obstacle}")


def print_table(known: list[Column], wanted: dict[str, list[Column]], table: dict[str, dict[str, str]]) -> None:
    def mark(name: str, column: Column) -> str:
        if column not in wanted[name]:
            return "-"
        return "n/a" if SITUATIONS[name].obstacle(column) else "FAILED" if table[name][column.name] else "ok"

    shown = [column for column in known if any(column in chosen for chosen in wanted.values())]
    lines = {"": [column.name for column in shown], **{name: [mark(name, column) for column in shown] for name in wanted}}
    for name, words in lines.items():
        print(f"{name:19}" + "".join(f"{word:11}" for word in words).rstrip())


def main() -> int:
    known = columns(HILLOCK, arguments.c_worker or arguments.build / "tests/table_worker")
    wanted, begun = choose(known), time.monotonic()
    rows = {name: applying for name, chosen in wanted.items()
            if (applying := [column for column in chosen if not SITUATIONS[name].obstacle(column)])}
    for program in {HILLOCKD, HILLOCK, *(column.command[0] for chosen in rows.values() for column in chosen if column.command)}:
        if isinstance(program, pathlib.Path) and not program.exists():
            parser.error(f"{program} does not exist; build it first")
    with tempfile.TemporaryDirectory(prefix="hillock_table_") as scratch:
        precompile_package(scratch)
        for column in known:
            if column.build and any(column in chosen for chosen in rows.values()):
                column.command = column.build(pathlib.Path(scratch))
        # A process for each row: on a busy machine, one interpreter would be too slow for all cells.
        # All rows at once would start so many workers that the slowest of them miss their deadlines.
        at_once = min(len(rows) or 1, 2 * len(os.sched_getaffinity(0)) + 1)
        with concurrent.futures.ProcessPoolExecutor(at_once, multiprocessing.get_context("fork")) as processes:
            table = dict(zip(rows, processes.map(run_row, [pathlib.Path(scratch, name) for name in rows], rows.values())))

    print_table(known, wanted, table)
    print_obstacles(wanted)
    verdicts = [verdict for row in table.values() for verdict in row.values()]
    passed, failed = verdicts.count(""), len(verdicts) - verdicts.count("")
    print(f"{passed} passed, {failed} failed in {time.monotonic() - begun:.0f} s")
    return 1 if failed else 0


sys.exit(main())
