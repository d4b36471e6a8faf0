"""The round-trip rule of the Python package on many generated hints and values.

Usage: run.py long_py_values BUILD_DIR"""

import pathlib
import subprocess

from broker import equal, main
from package import python_with


def round_trips(examples: int, python: object = None) -> None:
    """Debian 12 has pydantic 1, so long_py_versions.py also runs this under a Python that has pydantic 2."""
    program = pathlib.Path(__file__).parents[1] / "round_trip.py"
    equal(subprocess.call([python or python_with("pydantic", "hypothesis"), program, str(examples)]), 0, "the exit code")


def many_generated_values_arrive_as_they_were_sent(_: pathlib.Path) -> None:
    round_trips(400)


if __name__ == "__main__":
    main([many_generated_values_arrive_as_they_were_sent])
