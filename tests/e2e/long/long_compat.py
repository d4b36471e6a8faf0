"""The stores of all releases, opened with a wall clock that is 900 days ahead.

Usage: long_compat.py BUILD_DIR"""

import os
import pathlib
import subprocess

from broker import BUILD, equal, main

STORE = pathlib.Path(__file__).resolve().parents[2] / "compat/store.sh"


def the_stores_compare_equal_years_later(_: pathlib.Path) -> None:
    equal(subprocess.run([STORE, BUILD], env=os.environ | {"LATER": "900d"}, check=False).returncode, 0, "store.sh")


main([the_stores_compare_equal_years_later])
