"""Builds the payment service in three languages, with the libraries of this checkout or of a release, and deploys it."""

import compileall
import os
import pathlib
import shutil
import signal
import subprocess
import sys

import broker
import toolchains
from broker import Process

HERE = pathlib.Path(__file__).resolve().parent
LANGUAGES = ("python", "typescript", "go")
COMMITS = {"0.5.0": "0181af9d", "0.6.0": "6f82530a"}
GO_FILES = {None: ("current.go", "facts.go"), "0.6.0": ("current.go", "markers.go"), "0.5.0": ("released.go", "markers.go")}
Commands = dict[str, list[object]]


def use_release(commit: str) -> pathlib.Path:
    """Switches the broker, the command and the libraries to a release. Returns the folder with its Python package."""
    found = subprocess.run([HERE.parent / "compat/release.sh", commit], stdout=subprocess.PIPE, text=True, check=False)
    if found.returncode != 0:
        sys.exit(found.returncode)
    prefix = pathlib.Path(found.stdout.strip())
    broker.HILLOCKD = prefix / "sbin/hillockd"
    broker.HILLOCK = prefix / "bin/hillock"

    # The sources stay in the cache, so that they are compiled only once.
    sources = toolchains.CACHE / f"libraries-{commit}"
    with toolchains.locked(sources.name):
        if not (sources / "done").exists():
            sources.mkdir(exist_ok=True)
            toolchains.run(["git", "archive", "-o", sources / "all.tar", commit, "clientlib/node", "clientlib/go"], toolchains.ROOT)
            toolchains.run(["tar", "-xf", "all.tar"], sources)
            (sources / "done").touch()
    toolchains.NODE = sources / "clientlib/node"
    toolchains.GO = sources / "clientlib/go"
    return prefix / "python"


def build(scratch: pathlib.Path, languages: list[str], released: str | None) -> Commands:
    python = use_release(COMMITS[released]) if released else toolchains.ROOT / "clientlib/python"
    commands: Commands = {}

    if "python" in languages:
        # A compiled copy, because each deploy and kill starts the worker again.
        package = shutil.copytree(python / "hillock", scratch / "hillock")
        if not released:
            shutil.copy(toolchains.ROOT / "wire/schema/hillock.fbs", package)
        compileall.compile_dir(package, quiet=1)
        commands["python"] = [sys.executable, shutil.copy(HERE / "worker.py", scratch)]

    if "typescript" in languages:
        toolchains.make_node_project(scratch)
        commands["typescript"] = ["node", shutil.copy(HERE / "worker.mjs", scratch)]

    if "go" in languages:
        project = shutil.copytree(HERE / "go", scratch / "go")
        toolchains.make_go_project(project)
        toolchains.go("build", "-o", "worker", "main.go", "split.go", *GO_FILES[released], folder=project)
        commands["go"] = [project / "worker"]
    return commands


class Fleet:
    """One worker for each language, all of the same release."""

    def __init__(self, commands: Commands, url: str, bank_port: int, release: str) -> None:
        self.commands = commands
        self.url = url
        self.bank_port = bank_port
        self.release = release
        self.workers = {language: self.start(language) for language in commands}

    def start(self, language: str) -> Process:
        """Its log goes to its standard output, which is a file. A pipe would fill up."""
        command = ["sh", "-c", 'exec "$@" 2>&1', "sh", *self.commands[language], self.release, self.bank_port]
        return Process(command, env=os.environ | {"HILLOCK_URL": self.url})

    def check_alive(self) -> None:
        for language, worker in self.workers.items():
            assert worker.process.poll() is None, f"the {language} worker has exited by itself:\n{worker.output()[-3000:]}"

    def kill(self, language: str) -> None:
        self.workers[language].kill_group()
        self.workers[language] = self.start(language)

    def send(self, how: signal.Signals) -> None:
        self.check_alive()
        for worker in self.workers.values():
            worker.process.send_signal(how)

    def wait_for_exit(self) -> None:
        for worker in self.workers.values():
            worker.end()

    def start_release(self, release: str) -> None:
        self.release = release
        self.workers = {language: self.start(language) for language in self.commands}
