"""Tools from npm that the full suite installs into ~/.cache/hillock once."""

import os
import pathlib
import shutil
import subprocess
import tempfile

from broker import Skip


def installed(name: str, *packages: str) -> pathlib.Path:
    """Returns the folder that has node_modules. Each package is NAME@VERSION."""
    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "hillock"
    home = cache / "-".join([name, *(package.rpartition("@")[2] for package in packages)])
    if not shutil.which("npm"):
        raise Skip("no npm: tools/setup.sh test brings it")
    if not home.exists():
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as folder:
            done = subprocess.run(["npm", "install", "--prefix", f"{folder}/new", "--ignore-scripts", "--no-audit", "--no-fund", *packages],
                                  capture_output=True, text=True, timeout=600, check=False)
            if done.returncode != 0:
                raise Skip(f"npm cannot install {packages}: {done.stderr[-300:]}")
            pathlib.Path(folder, "new").rename(home)
    return home


def database_libraries() -> pathlib.Path:
    """The folder whose node_modules has the libraries with which applications reach PostgreSQL."""
    return installed("database", "pg@8.23.1", "@types/pg@8.23.1", "knex@3.3.0", "drizzle-orm@0.45.4", "typeorm@1.1.4",
                     "postgres@4.4.0")


def prisma() -> pathlib.Path:
    """Prisma is large, so it has its own folder. Its client needs no engine, and none is downloaded, because no install script runs."""
    return installed("prisma", "prisma@7.10.1", "@prisma/client@7.10.1", "@prisma/adapter-pg@7.10.1")
