"""The columns of the worker table: one line for each way of being a worker. README.md has the contract for their programs."""

import dataclasses
import functools
import pathlib
import shlex
import sys
from collections.abc import Callable

import toolchains

HERE = pathlib.Path(__file__).resolve().parent


@dataclasses.dataclass
class Column:
    name: str
    command: list[object]  # the queue is appended
    jobs: tuple[str, ...] = ("",)  # one suffix of the queue for each job that it holds at the same time
    submits: int = 0  # tasks that it submits to QUEUE.submitted during the jobs
    blocks: bool = True  # its handler occupies a thread or process
    inherits: bool = True  # code that outlives a handler can submit in the handler's context
    flags: Callable[[dict[str, str]], list[object]] | None = None  # for a program that does not read the TABLE_ variables
    build: Callable[[pathlib.Path], list[object]] | None = None  # compiles the worker in a scratch folder, and returns its command

    @property
    def queue(self) -> str:
        return f"table.{self.name}"


def build_go(style: str, scratch: pathlib.Path) -> list[object]:
    toolchains.go("build", "-o", scratch / "go_worker", "./internal/tableworker")
    return [scratch / "go_worker", style]


def build_node(style: str, _: pathlib.Path) -> list[object]:
    toolchains.node_package()
    return ["node", HERE / "worker.mjs", style]


def work_flags(variables: dict[str, str]) -> list[object]:
    names = {"TABLE_TLS_CA": "--tls-ca", "TABLE_SHARED_QUEUE": "--queue", "TABLE_PREFETCH": "--prefetch"}
    given = [word for name, value in variables.items() for word in (names[name], value)]
    return ["--concurrency", 1 if "TABLE_PREFETCH" in variables else 2, *given]


def columns(hillock: pathlib.Path, c_worker: pathlib.Path) -> list[Column]:
    job = shlex.join(["exec", "sh", str(HERE / "job.sh")])
    work = [hillock, "work", "--grace", "1h", "--heartbeat"]
    return [
        Column("c_blocking", [c_worker, "blocking"], inherits=False),
        Column("c_pool", [c_worker, "pool"], jobs=("", ""), inherits=False),
        Column("c_loop", [c_worker, "loop"], blocks=False, inherits=False),
        Column("c_beside", [c_worker, "beside"], jobs=("", ".beside"), submits=10, inherits=False),
        Column("c_batch", [c_worker, "batch"], jobs=("", ""), inherits=False),
        Column("exec", [*work, "--name", "table.exec", "--exec", job], inherits=False, flags=work_flags),
        Column("keep", [*work, "--name", "table.keep", "--keep", "--exec", f"{job} keep"], inherits=False, flags=work_flags),
        Column("python", [sys.executable, HERE / "worker.py", "threads"]),
        Column("processes", [sys.executable, HERE / "worker.py", "processes"]),
        Column("py_batch", [sys.executable, HERE / "worker.py", "batch"], jobs=("", "")),
        Column("go", [], jobs=("", ""), build=functools.partial(build_go, "single")),
        Column("go_batch", [], jobs=("", ""), build=functools.partial(build_go, "batch")),
        Column("node", [], jobs=("", ""), blocks=False, build=functools.partial(build_node, "async")),
        Column("node_sync", [], build=functools.partial(build_node, "blocking")),
        Column("node_batch", [], jobs=("", ""), blocks=False, build=functools.partial(build_node, "batch")),
    ]
