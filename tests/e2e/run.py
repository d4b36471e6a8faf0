#!/usr/bin/env python3
"""Runs an end-to-end program by its name, whichever folder it is in. Usage: run.py NAME BUILD_DIR [TEST...]

Example: tests/e2e/run.py scenarios_cluster build/release a_schedule_fires_once_whoever_leads

The programs import each other by their plain names, so this puts all of their folders and tests/workers on the module path."""

import pathlib
import runpy
import sys

HERE = pathlib.Path(__file__).resolve().parent
FOLDERS = [HERE, *sorted({path.parent for path in HERE.glob("*/*.py")})]

if len(sys.argv) < 3:
    sys.exit(__doc__)
name = pathlib.Path(sys.argv[1]).stem
program = next((path for folder in FOLDERS if (path := folder / f"{name}.py").exists()), None)
if program is None:
    sys.exit(f"run.py: there is no {name}.py in {HERE} or its folders")
sys.path[:1] = map(str, [*FOLDERS, HERE.parent / "workers"])
del sys.argv[0]
runpy.run_path(str(program), run_name="__main__")
