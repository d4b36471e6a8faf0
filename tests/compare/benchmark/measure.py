#!/usr/bin/env python3
"""Runs one trial for run.py: measure.py SIDE_FOLDER CELL FOLDER.

FOLDER gets the logs, the journal and result.json. Each trial has a process of its own, which gives it its own address on loopback, and
keeps its links from waiting for the interpreter lock of other trials."""

import json
import os
import pathlib
import shutil
import signal
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "tests/e2e"), str(ROOT)]
from cells import Cell  # noqa: E402
from conditions import COURSES  # noqa: E402
from trial import Trial  # noqa: E402


def main(side: str, cell: Cell, folder: pathlib.Path) -> None:
    for name in [name for name in os.environ if name.startswith(("HILLOCK_", "HILLOCKD_"))]:
        del os.environ[name]
    os.environ |= {"PATH": f"{side}:{os.environ['PATH']}", "HILLOCK_CONFIG": str(folder / "contexts")}
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("the trial was stopped"))

    trial = Trial(cell, folder)
    try:
        trial.set_up()
        COURSES[cell.condition](trial)
        result = {"figures": trial.finish(), "unmet premises": trial.unmet, "implausible metrics": trial.nodes.implausible()}
        (folder / "result.json").write_text(json.dumps(result, indent=1))
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        (folder / "crashed.txt").write_text(" and ".join(process.name for process in trial.processes if process.has_crashed()))
        trial.processes.end()
        for name in trial.nodes.names:
            shutil.rmtree(folder / name, ignore_errors=True)


if __name__ == "__main__":
    main(sys.argv[1], Cell(*sys.argv[2].split("/")), pathlib.Path(sys.argv[3]))
