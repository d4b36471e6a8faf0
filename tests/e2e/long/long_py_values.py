"""The round-trip rule of the Python package on many generated hints and values.

Usage: run.py long_py_values BUILD_DIR"""

import pathlib
import subprocess

from broker import equal, main
from package import python_with


def round_trips(examples: int) -> None:
    """Under each interpreter that has pydantic, since they have different versions of it. Hypothesis is pure Python."""
    where = "import importlib.util; print(importlib.util.find_spec('hypothesis').origin.rsplit('/', 2)[0])"
    packages = subprocess.check_output([python_with("hypothesis"), "-c", where], text=True).strip()
    runs = [subprocess.Popen([python, pathlib.Path(__file__).parents[1] / "round_trip.py", str(examples), packages])
            for python in {python_with("pydantic"), python_with("pydantic", "hypothesis")}]
    equal({one.wait() for one in runs}, {0}, "exit codes")


def many_generated_values_arrive_as_they_were_sent(_: pathlib.Path) -> None:
    round_trips(400)


if __name__ == "__main__":
    main([many_generated_values_arrive_as_they_were_sent])
