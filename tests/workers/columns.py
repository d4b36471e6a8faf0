"""The columns of the worker table: one line for each way of being a worker. README.md has the contract for their programs."""

import dataclasses
import enum
import functools
import pathlib
import shlex
import sys
from collections.abc import Callable

import toolchains
from celery_support import celery_message

HERE = pathlib.Path(__file__).resolve().parent


class Ability(enum.Enum):
    """What a situation can need from a worker."""

    CONTEXT = "code that outlives a handler can submit in the handler's context"
    SHARED_SLOTS = "several handlers share its slots"
    PREFETCH = "it holds tasks that it has not started"
    PROMPT_SIGTERM = "it notices SIGTERM during a job"
    GRACE = "by default, it gives up its jobs some time after SIGTERM"
    CANCELLATION = "a job learns that its task was cancelled or its lease has ended"
    PROGRESS = "a job can report progress to the broker"
    TYPES = "it takes only the types that it has handlers for"
    RETRIES = "the broker retries a job that fails"
    RENEWAL = "it renews its access token"
    PROBES = "it answers health probes"
    QUICK_START = "a job starts without an answer from the broker"


Lacks = dict[Ability, str]  # with the reason, which the table prints

ONE_HANDLER: Lacks = {Ability.SHARED_SLOTS: "the worker has one handler"}
OWN_SLOTS: Lacks = {Ability.SHARED_SLOTS: "each handler has its own slots, so handlers do not compete"}
NO_CONTEXT: Lacks = {Ability.CONTEXT: "only Python, TypeScript and Go pass a handler's context on by themselves"}
C_LIBRARY: Lacks = NO_CONTEXT | {Ability.GRACE: "the C library has no grace period: the program decides how long its jobs may go on"}
C_WORKER = C_LIBRARY | ONE_HANDLER
C_LOOP = C_LIBRARY | {Ability.PREFETCH: "the event loop starts each task when it arrives"}
NODE_SYNC = OWN_SLOTS | dict.fromkeys((Ability.PROMPT_SIGTERM, Ability.GRACE), "Node handles no signal while a job blocks its event loop")
CELERY: Lacks = {
    Ability.CONTEXT: "a Celery task passes no flow key on",
    Ability.GRACE: "Celery's warm shutdown has no time limit",
    Ability.CANCELLATION: "the broker cannot stop a running Celery task; Celery has revoke and time_limit for that",
    Ability.PROGRESS: "Celery stores progress in its result backend, not in the task",
    Ability.TYPES: "a Celery worker takes every task of its queues",
    Ability.RETRIES: "Celery retries by sending a new task",
}
HTTP: Lacks = NO_CONTEXT | {
    Ability.PREFETCH: "a poll takes one task, which has started by then",
    Ability.GRACE: "an HTTP worker has no library, so the program decides how long its jobs may go on",
    Ability.RENEWAL: "an HTTP worker sends its token with each request, and nothing renews it",
    Ability.PROBES: "an HTTP worker has no library that could answer probes",
    Ability.QUICK_START: "a poll is answered only when the broker has logged its lease",
}


@dataclasses.dataclass
class Column:
    name: str
    command: list[object]  # the queue is appended
    lacks: Lacks
    jobs: tuple[str, ...] = ("",)  # one suffix of the queue for each job that it holds at the same time
    clients: int = 1  # its connections that take tasks
    submits: int = 0  # tasks that it submits to QUEUE.submitted during the jobs
    blocks: bool = True  # its handler occupies a thread or process
    batches: bool = False  # one call of its handler runs all its jobs
    answers_pid: bool = False  # it answers a call of QUEUE.pid with its process id, in one of the slots of its jobs
    has_session: bool = True  # its leases need a connection, and its loss is the failure INTERNAL. Otherwise they run out, with TIMEOUT
    stores_result: bool = True  # in the task
    tls_refusal: str = "a tls:// URL"  # a part of its error if it has TLS options and a tcp:// URL
    message: Callable[[str, str, str], str] | None = None  # wraps the payload, given the type and the queue
    flags: Callable[[dict[str, str]], list[object]] | None = None  # for a program that does not read the TABLE_ variables
    build: Callable[[pathlib.Path], list[object]] | None = None  # compiles the worker in a scratch folder, and returns its command

    @property
    def queue(self) -> str:
        return f"table.{self.name}"

    @property
    def handlers(self) -> tuple[str, ...]:
        """The suffix of each type that uses the slots of its first job."""
        return ("",) if Ability.SHARED_SLOTS in self.lacks else ("", ".other")


def build_go(style: str, scratch: pathlib.Path) -> list[object]:
    toolchains.go("build", "-o", scratch / "go_worker", "./internal/tableworker")
    return [scratch / "go_worker", style]


def build_node(style: str, _: pathlib.Path) -> list[object]:
    toolchains.node_package()
    return ["node", HERE / "worker.mjs", style]


def work_flags(variables: dict[str, str]) -> list[object]:
    names = {"TABLE_TLS_CA": "--tls-ca", "TABLE_SHARED_QUEUE": "--queue", "TABLE_PREFETCH": "--prefetch"}
    given = [word for name, value in variables.items() if name in names for word in (names[name], value)]
    grace = [] if "TABLE_DEFAULT_GRACE" in variables else ["--grace", "1h"]
    return ["--concurrency", 1 if "TABLE_PREFETCH" in variables else 2, *grace, *given]


def python_module(arguments: str) -> list[object]:
    """Runs `python -m` in this folder, and passes the queue in TABLE_QUEUE."""
    return ["sh", "-c", f'cd "$1" && TABLE_QUEUE=$2 exec "$0" -B -m {arguments}', sys.executable, HERE]


def columns(hillock: pathlib.Path, c_worker: pathlib.Path) -> list[Column]:
    job = shlex.join(["exec", "sh", str(HERE / "job.sh")])
    work, python = [hillock, "work", "--heartbeat"], [sys.executable, "-B", HERE / "worker.py"]
    return [
        Column("c_blocking", [c_worker, "blocking"], C_WORKER),
        Column("c_pool", [c_worker, "pool"], C_WORKER, jobs=("", "")),
        Column("c_loop", [c_worker, "loop"], C_LOOP, blocks=False),
        Column("c_beside", [c_worker, "beside"], C_LIBRARY | OWN_SLOTS, jobs=("", ".beside"), clients=2, submits=10),
        Column("c_batch", [c_worker, "batch"], C_WORKER, jobs=("", ""), batches=True),
        Column("exec", [*work, "--name", "table.exec", "--exec", job], NO_CONTEXT | ONE_HANDLER, flags=work_flags),
        Column("keep", [*work, "--name", "table.keep", "--keep", "--exec", f"{job} keep"], NO_CONTEXT | ONE_HANDLER, flags=work_flags),
        Column("python", [*python, "threads"], OWN_SLOTS),
        Column("processes", [*python, "processes"], ONE_HANDLER),
        Column("py_batch", [*python, "batch"], OWN_SLOTS, jobs=("", ""), batches=True),
        Column("py_command", python_module("hillock worker worker_command:app --processes 2"), {}, jobs=("", ".other"), answers_pid=True),
        Column("celery", python_module("celery -A worker_celery worker --hostname $$@$2"), CELERY, stores_result=False,
               tls_refusal="does not select TLS", message=celery_message),
        Column("go", [], OWN_SLOTS, jobs=("", ""), build=functools.partial(build_go, "single")),
        Column("go_batch", [], OWN_SLOTS, jobs=("", ""), batches=True, build=functools.partial(build_go, "batch")),
        Column("node", [], OWN_SLOTS, jobs=("", ""), blocks=False, build=functools.partial(build_node, "async")),
        Column("node_sync", [], NODE_SYNC, build=functools.partial(build_node, "blocking")),
        Column("node_batch", [], OWN_SLOTS, jobs=("", ""), blocks=False, batches=True, build=functools.partial(build_node, "batch")),
        Column("http", [sys.executable, "-B", HERE / "worker_http.py", hillock], HTTP, blocks=False, has_session=False),
    ]
