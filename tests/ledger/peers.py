"""Builds and runs the peer programs of the ledger tests, and reads their journals.

peer.{c,py,go,mjs} are the same program, and use only the API of version 0.3.0. The arguments are a role and a service. A peer connects to
HILLOCK_URL, and appends lines `NANOSECONDS EVENT DETAIL` to the file LEDGER_JOURNAL. The time is that of the monotonic clock.
If LEDGER_IDENTITY is set, the peer takes that identity with `force`.

A worker serves tasks and calls with a prefetch of 200, and stops in the orderly way on SIGTERM. The payload is `NAME MS`, and is also the
result. The handler notes `begun PAYLOAD`, blocks for MS milliseconds, and notes `ended PAYLOAD`. If MS is negative, it kills the worker
in the first -MS attempts.

peer_command.py and peer_celery.py are apps for `python -m hillock worker` and `celery worker`, with two processes and their default
prefetch. Both serve the types SERVICE and SERVICE.other from the queue SERVICE. Celery answers no calls, and stores no result in the task.

The role `traffic` repeats four kinds of requests at the same time, and numbers each kind from 0. It notes `KIND NUMBER TASK_ID` for a
success, and `failed TEXT` for an error. Only a submission has a task id; the others have 0.

    submit     a task `NUMBER 5` for the service; odd numbers are at-most-once tasks
    call       a call of the service
    publish    an event `SERVICE NUMBER` of the type ledger.Event; each peer subscribes to that type, and notes `event PAYLOAD`
    question   the list of queues"""

import collections
import compileall
import dataclasses
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile

import toolchains
from broker import Process, equal, wait_until

HERE = pathlib.Path(__file__).resolve().parent
WORKERS = ("c", "c_pool", "python", "go", "typescript", "keep")
C_WORKERS = ("c", "c_pool", "keep")
APP_WORKERS = ("py_command", "celery")
Commands = dict[str, list[object]]


def python_module(folder: pathlib.Path, arguments: str) -> list[object]:
    """Runs `python -m` in the folder. The app and its child processes learn the service and the main process from variables."""
    return ["sh", "-c", f'cd "$1" && LEDGER_SERVICE=$2 LEDGER_WORKER_PID=$$ exec "$0" -m {arguments}', sys.executable, folder]


def build(scratch: pathlib.Path, programs: pathlib.Path, sources: pathlib.Path = toolchains.ROOT) -> Commands:
    """The command of each worker, and of `traffic_LANGUAGE`, without the service. `programs` is a build directory, `sources` a checkout."""
    for pattern in "peer.go", "peer.mjs", "peer.py", "peer_*.py", "../workers/worker_job.py", "../workers/celery_support.py":
        for program in HERE.glob(pattern):
            shutil.copy(program, scratch)
    shutil.copy(sources / "wire/schema/hillock.fbs", shutil.copytree(sources / "clientlib/python/hillock", scratch / "hillock"))
    compileall.compile_dir(scratch / "hillock", quiet=1)
    toolchains.NODE, toolchains.GO = sources / "clientlib/node", sources / "clientlib/go"
    toolchains.make_node_project(scratch)
    toolchains.make_go_project(scratch)
    toolchains.go("build", "peer.go", folder=scratch)
    c = programs / "tests/ledger_peer"
    peers = {"c": [c], "python": [sys.executable, scratch / "peer.py"], "go": [scratch / "peer"],
             "typescript": ["node", scratch / "peer.mjs"]}
    keep = ["sh", "-c", 'exec "$0" work "$2" --quiet --concurrency 2 --prefetch 200 --grace 30s --keep --exec "exec $1 keep $$"',
            programs / "hillock", shlex.quote(str(c))]
    apps = {"py_command": python_module(scratch, "hillock worker peer_command:app --processes 2"),
            "celery": python_module(scratch, "celery -A peer_celery worker --concurrency 2 --hostname ledger$$")}
    return {**apps, "c_pool": [c, "pool"], "keep": keep, **{name: [*peer, "work"] for name, peer in peers.items()},
            **{f"traffic_{name}": [*peer, "traffic"] for name, peer in peers.items()}}


def build_released(scratch: pathlib.Path, version: str) -> Commands:
    """The same commands with the libraries and the command of a release."""
    from long_upgrade import COMMITS, release

    prefix, sources, programs = release(version), scratch / "release", scratch / "programs"
    for folder in sources, programs / "tests", programs / "include", scratch / "peers":
        folder.mkdir(parents=True)
    archive = subprocess.check_output(["git", "archive", COMMITS[version], "clientlib", "wire/schema"], cwd=toolchains.ROOT)
    subprocess.run(["tar", "-x", "-C", sources], input=archive, check=True)

    library = next(prefix.rglob("libhillock.so"))
    (programs / "hillock").symlink_to(prefix / "bin/hillock")
    (programs / "include/clientlib").symlink_to(prefix / "include")
    subprocess.run(["cc", "-D_GNU_SOURCE", f"-I{programs}/include", HERE / "peer.c", library, f"-Wl,-rpath,{library.parent}", "-pthread",
                    "-o", programs / "tests/ledger_peer"], check=True)
    return build(scratch / "peers", programs, sources)


class Peer(Process):
    def __init__(self, command: list[object], service: str, urls: str, folder: pathlib.Path) -> None:
        descriptor, path = tempfile.mkstemp(prefix=f"{service}.", dir=folder)
        os.close(descriptor)
        self.service, self.path = service, pathlib.Path(path)
        super().__init__([*command, service], env=os.environ | {"HILLOCK_URL": urls, "LEDGER_JOURNAL": path})

    def journal(self) -> list[tuple[int, str, str]]:
        lines = (line.split(" ", 2) for line in self.path.read_text().split("\n")[:-1])
        return [(int(time), event, detail) for time, event, detail in lines]

    def notes(self, event: str) -> list[str]:
        return [detail for _, noted, detail in self.journal() if noted == event]

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            raise AssertionError(f"a peer of {self.service} has exited with {self.end()}: {self.text[-2000:]}")

    def wait_for_work(self, after: int = 0) -> None:
        """Waits until the journal has more than `after` bytes."""
        wait_until(lambda: self.check_alive() or self.path.stat().st_size > after, f"a worker of {self.service} gets work")

    def stop(self) -> None:
        equal(self.end(signal.SIGTERM), 0, f"the exit status of a worker of {self.service} that said {self.text!r}")


@dataclasses.dataclass(order=True)
class Run:
    begun: int
    until: int  # of a run that was cut short: the last sign of life of its worker
    ended: bool = False


def runs_of(workers: list[Peer]) -> dict[str, list[Run]]:
    """The runs of each payload."""
    runs = collections.defaultdict(list)
    for journal in map(Peer.journal, workers):
        running = collections.defaultdict(list)
        for time, event, payload in journal:
            if event == "begun":
                running[payload].append(Run(time, journal[-1][0]))
                runs[payload].append(running[payload][-1])
            else:
                run = running[payload].pop(0)
                run.until, run.ended = time, True
    return runs
