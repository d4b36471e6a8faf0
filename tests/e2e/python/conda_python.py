"""Interpreters from conda-forge. They are not in package.py, because a test that uses `toolchains` depends on all libraries."""

import os
import pathlib
import shutil
import subprocess

from broker import Skip
from toolchains import CACHE, locked


def conda_python(version: str, *packages: str) -> pathlib.Path:
    """An interpreter with the current versions of these packages. It comes from conda-forge, and is kept in HILLOCK_CACHE."""
    folder = CACHE / "-".join(("python", version, *packages))
    with locked(folder.name):
        if not (folder / "complete").exists():
            if not shutil.which("micromamba"):
                raise Skip(f"micromamba is needed to install Python {version}")
            shutil.rmtree(folder, ignore_errors=True)
            done = subprocess.run(["micromamba", "create", "--yes", "--prefix", folder, "--override-channels", "--channel", "conda-forge",
                                   f"python={version}", *packages], capture_output=True, text=True, check=False)
            if done.returncode:
                raise Skip(f"micromamba could not install Python {version}: {' '.join(done.stderr.split())[-300:]}")
            (folder / "complete").touch()
    return folder / "bin/python"


def django_6() -> str:
    """Debian has an older Django, without connection pools and django.tasks."""
    packages = ("django", "psycopg", "psycopg-pool", "psycopg2", "asyncpg", "sqlalchemy", "greenlet")
    return os.environ.get("HILLOCK_DJANGO6_PYTHON") or str(conda_python("3.13", *packages))
