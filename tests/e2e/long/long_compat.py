"""The parts of tests/compat that the commit suite takes in turns or leaves out.

Usage: long_compat.py BUILD_DIR [TEST...]. The first run builds the releases (tests/compat/release.sh)."""

import glob
import os
import pathlib
import subprocess

from broker import BUILD, Skip, equal, main

COMPAT = pathlib.Path(__file__).resolve().parents[2] / "compat"


def run(script: str, *args: str, **environment: str) -> None:
    status = subprocess.run([COMPAT / script, BUILD, *args], env=os.environ | environment, check=False).returncode
    if status == 77:
        raise Skip("see above")
    equal(status, 0, script)


def every_store_opens_in_every_way(_: pathlib.Path) -> None:
    run("store.sh", CHECK_ALL="1")


def the_stores_compare_equal_years_later(_: pathlib.Path) -> None:
    if not glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1"):
        raise Skip("libfaketime is not installed")
    run("store.sh", LATER="900d")


def the_binaries_of_every_release_work_with_this_build(_: pathlib.Path) -> None:
    run("programs.sh", "old", CHECK_ALL="1")


main([every_store_opens_in_every_way, the_stores_compare_equal_years_later, the_binaries_of_every_release_work_with_this_build])
