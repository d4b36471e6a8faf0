"""A PostgreSQL server for one test, in a temporary folder of its own. It is the newest one on PATH or in Debian's folders.

    with Postgres() as database:
        database.install_outbox()
        database.sql("SELECT hillock.submit('a.B', 'x')")

It listens on loopback and on a Unix socket in its folder, and trusts every user. Under root it runs as the user nobody.
To test an older version, set HILLOCK_TEST_POSTGRES to the folder with its programs. Run as a program, this file prints its choice."""

import contextlib
import functools
import os
import pathlib
import pwd
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable
from typing import Any

from ports import free_port

SCHEMA = pathlib.Path(__file__).resolve().parents[2] / "tools/outbox/schema.sql"
WAIT_S = 120


def version_in(folder: pathlib.Path) -> tuple[int, ...]:
    """The version of the server in this folder, such as (18, 1). It is empty if the folder has no server that a test could start."""
    if not all(os.access(folder / name, os.X_OK) for name in ("initdb", "postgres", "pg_isready", "psql")):
        return ()

    try:
        # As the user who will run it: under root, that user may be unable to enter a folder on PATH.
        printed = subprocess.check_output([folder / "postgres", "--version"], text=True, cwd="/", timeout=WAIT_S, **unprivileged())
    except (OSError, subprocess.CalledProcessError):
        return ()

    found = re.search(r"\(PostgreSQL\) (\d+(?:\.\d+)*)", printed)
    return tuple(map(int, found[1].split("."))) if found else ()


def newest(folders: Iterable[pathlib.Path]) -> pathlib.Path | None:
    """The folder with the newest server, and of equal ones the first. A link to initdb stands for the folder that it points into."""
    versions = {folder: version_in(folder) for folder in dict.fromkeys((folder / "initdb").resolve().parent for folder in folders)}
    return max((folder for folder in versions if versions[folder]), key=versions.__getitem__, default=None)


@functools.cache
def programs() -> pathlib.Path | None:
    """The folder with the programs of the server that the tests use, or None if none is installed."""
    if chosen := os.environ.get("HILLOCK_TEST_POSTGRES"):
        if not (folder := newest([pathlib.Path(chosen)])):
            raise FileNotFoundError(f"HILLOCK_TEST_POSTGRES: {chosen} has no PostgreSQL server that the tests can start")
        return folder

    return newest([*map(pathlib.Path, os.get_exec_path()), *pathlib.Path("/usr/lib/postgresql").glob("*/bin")])


def description() -> str:
    folder = programs()
    return f"PostgreSQL {'.'.join(map(str, version_in(folder)))} in {folder}" if folder else "no PostgreSQL"


def unprivileged() -> dict[str, Any]:
    """Arguments of subprocess.Popen for a server that refuses to run as root."""
    if os.geteuid() != 0:
        return {}
    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


class Postgres:
    """A running server. `settings` are those of postgresql.conf. Without `fsync`, commits survive kill() but not a power cut."""

    def __init__(self, fsync: bool = False, env: dict[str, str] | None = None, **settings: object) -> None:
        if not (found := programs()):
            raise FileNotFoundError("PostgreSQL is not installed")
        self.bin, self.env = found, {**os.environ, **(env or {})}
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="hillock_pg_"))
        self.data, self.log = self.folder / "data", self.folder / "log"
        self.host, self.port, self.user, self.name = "127.0.0.1", free_port(), "postgres", "postgres"
        self.url = f"postgresql://{self.user}@{self.host}:{self.port}/{self.name}"
        self.settings = {"listen_addresses": self.host, "port": self.port, "unix_socket_directories": self.folder,
                         "fsync": "on" if fsync else "off", "dynamic_shared_memory_type": "mmap", **settings}
        self.process: subprocess.Popen[bytes] | None = None
        try:
            if owner := unprivileged():
                os.chown(self.folder, owner["user"], owner["group"])
            subprocess.run([self.bin / "initdb", "--no-sync", "--auth=trust", "--username", self.user, "--encoding=UTF8", "--locale=C",
                            self.data], check=True, stdout=subprocess.DEVNULL, cwd=self.folder, timeout=WAIT_S, **owner)
            self.start()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> "Postgres":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Starts the server on the same port and data, and waits until it takes connections."""
        end = time.monotonic() + WAIT_S
        while time.monotonic() < end:
            if not self.process or self.process.poll() is not None:  # it refuses to start while killed processes are still there
                with self.log.open("ab") as log:
                    self.process = subprocess.Popen(
                        [self.bin / "postgres", "-D", self.data, *(f"--{name}={value}" for name, value in self.settings.items())],
                        stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.folder, env=self.env, **unprivileged())
            if subprocess.run([self.bin / "pg_isready", "--quiet", "--dbname", self.url], check=False).returncode == 0:
                return
            time.sleep(0.02)
        raise AssertionError(f"PostgreSQL did not start:\n{self.log.read_text()[-2000:]}")

    def send_signal(self, number: int) -> None:
        """Signals all processes of the server, for example with SIGSTOP and SIGCONT."""
        if not self.process or self.process.poll() is not None:
            return
        pid = self.process.pid
        os.kill(pid, signal.SIGSTOP)  # so that it starts no further process
        for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                if int(stat.read_text().rpartition(")")[2].split()[1]) == pid:
                    os.kill(int(stat.parent.name), number)
        os.kill(pid, number)
        if number not in (signal.SIGSTOP, signal.SIGKILL):
            os.kill(pid, signal.SIGCONT)

    def kill(self) -> None:
        """Ends the server with SIGKILL. The next start() recovers from the log."""
        self.send_signal(signal.SIGKILL)
        if self.process:
            self.process.wait(WAIT_S)

    def restart(self) -> None:
        self.kill()
        self.start()

    def close(self) -> None:
        """Stops the server and removes its folder."""
        self.send_signal(signal.SIGCONT)
        if self.process:
            self.process.send_signal(signal.SIGQUIT)  # unlike SIGKILL, this frees its shared memory
            self.process.wait(WAIT_S)
        shutil.rmtree(self.folder, ignore_errors=True)

    def sql(self, text: str, url: str | None = None) -> str:
        """Runs statements in psql and returns their rows, with "|" between columns. An error raises AssertionError with its message."""
        done = subprocess.run([self.bin / "psql", "-XqAt", "--set=ON_ERROR_STOP=1", url or self.url], input=text, capture_output=True,
                              encoding="utf-8", timeout=10 * WAIT_S, check=False)
        if done.returncode != 0:
            raise AssertionError(done.stderr)
        return done.stdout.strip()

    def install_outbox(self, schema: str = "hillock") -> None:
        """Applies what `hillock outbox schema --schema SCHEMA` prints, without needing the command."""
        self.sql(SCHEMA.read_text().replace(":= 'hillock';", ":= '" + schema.replace("'", "''") + "';", 1))


if __name__ == "__main__":
    print(description())
