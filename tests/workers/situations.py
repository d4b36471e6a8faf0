"""The rows of the worker table: what happens to a worker during a long job, and the outcome that the documents promise.

Each function plays one cell. A situation knows only the traits of its column."""

import dataclasses
import select
import signal
import socket
import ssl
import time
from collections.abc import Callable

from broker import equal
from cell import START_S, Cell, Outcome
from columns import Ability, Column
from package import hillock
from row import ACCESS_TOKEN_S

# Longer than the libraries' longest pause between two connection attempts, which is 5 s.
GRACE_S = 6
UNDISTURBED = Outcome("done", ("finished",), acquired=1)


@dataclasses.dataclass
class Situation:
    play: Callable[[Cell], None]
    expected: Outcome | None  # None: the situation checks the outcome itself
    nodes: str
    grace_s: int
    needs: tuple[Ability, ...]

    def obstacle(self, column: Column) -> str:
        """Why it cannot apply to the column, or "" if it can."""
        return next((column.lacks[ability] for ability in self.needs if ability in column.lacks), "")


SITUATIONS: dict[str, Situation] = {}


def situation(expected: Outcome | None, nodes: str = "a", grace_s: int = GRACE_S,
              needs: tuple[Ability, ...] = ()) -> Callable[[Callable[[Cell], None]], None]:
    def add(play: Callable[[Cell], None]) -> None:
        SITUATIONS[play.__name__] = Situation(play, expected, nodes, grace_s, needs)
    return add


def second_run_after(failure: str) -> Outcome:
    return Outcome("done", ("stopped", "finished"), acquired=2, failed=(failure,))


def go_on_and_finish(cell: Cell) -> None:
    cell.outlast_grace()
    cell.wait_for_connections()
    cell.finish_jobs()


def restart(cell: Cell, number: int, **settings: str) -> None:
    cell.row.brokers.end("a", number)
    cell.row.brokers.start(**settings)
    cell.row.ask("worker list")  # the grace period runs from the broker's start


@situation(UNDISTURBED)
def broker_restart(cell: Cell) -> None:
    """Guarantee 2: a planned stop keeps every lease."""
    cell.start_jobs()
    cell.row.once(lambda: restart(cell, signal.SIGTERM))
    go_on_and_finish(cell)


@situation(UNDISTURBED)
def broker_crash(cell: Cell) -> None:
    """Guarantee 2: work goes on after kill -9 of the broker."""
    cell.start_jobs()
    cell.row.once(cell.row.wait_for_durable_leases)
    cell.row.once(lambda: restart(cell, signal.SIGKILL))
    go_on_and_finish(cell)


@situation(UNDISTURBED, nodes="abc")
def leader_change(cell: Cell) -> None:
    """Guarantee 13: to a client, a change of leader is a restart of the broker."""
    def kill_leader() -> None:
        cell.row.wait_for_durable_leases()
        cell.row.brokers.end(cell.row.brokers.whole())
        cell.row.ask("worker list")
    cell.start_jobs()
    cell.row.once(kill_leader)
    go_on_and_finish(cell)


@situation(UNDISTURBED)
def cut_connection(cell: Cell) -> None:
    """Protocol 3.5: a session that is resumed within the grace period keeps its leases."""
    proxy = cell.use_proxy()
    cell.start_jobs()
    proxy.cut()
    go_on_and_finish(cell)


@situation(UNDISTURBED)
def silent_connection(cell: Cell) -> None:
    """The same, but the worker has to notice the loss by the missing heartbeats."""
    proxy = cell.use_proxy()
    cell.start_jobs()
    before = cell.connections()
    proxy.silence()
    cell.outlast_grace()
    cell.wait_for_connections(other_than=before)
    cell.finish_jobs()


@situation(UNDISTURBED, grace_s=ACCESS_TOKEN_S, needs=(Ability.RENEWAL,))
def token_expiry(cell: Cell) -> None:
    """Protocol 15.1: a client renews its access token in time, and uses the newest one when it reconnects."""
    def new_token() -> None:
        cell.write_token(0, "access token")

    def started_with_new_token() -> bool:  # however slowly the worker starts, its token must be valid when it connects
        new_token()
        return cell.jobs_have_started()
    proxy = cell.use_proxy()
    cell.submit_jobs()
    new_token()
    cell.start_worker()
    cell.wait(started_with_new_token, "the jobs have started", START_S)
    first = cell.connections()
    new_token()
    proxy.cut()
    cell.wait_for_connections(other_than=first)  # the worker has now read the last token that its file will hold
    cell.outlast_grace()  # and the token that the worker got when it reconnected
    second = cell.connections()
    proxy.cut()
    cell.wait_for_connections(other_than=second)
    cell.finish_jobs()


@situation(UNDISTURBED)
def token_rotation(cell: Cell) -> None:
    """Protocol 15.3: a worker whose file holds a new token keeps its leases when the old token ends."""
    old = cell.write_token(0)
    cell.start_jobs("check")
    before = cell.connections()
    cell.write_token(0)  # first, so that the overlap cannot end too early on a busy machine
    cell.row.ask("token rotate", spec={"token": old, "overlap_ms": 500})
    cell.outlast_grace()
    cell.wait_for_connections(other_than=before)
    cell.finish_jobs()


@situation(second_run_after("INTERNAL"), grace_s=2, needs=(Ability.CANCELLATION,))
def revoked_token(cell: Cell) -> None:
    """Protocol 15.3 and 7.12: the session ends, and a started task has failed once. The job is stopped, and the worker gives up."""
    token = cell.write_token(0)
    cell.start_jobs("check")
    cell.outlast_grace()
    cell.row.ask("token remove", spec={"token": token})
    cell.start_worker()
    status = cell.wait_for_exit(cell.workers[0])
    equal(status > 0, True, f"its exit status {status} is an error")


@situation(Outcome("cancelled", ("stopped",), acquired=1), needs=(Ability.CANCELLATION,))
def cancel(cell: Cell) -> None:
    """Protocol 7.11: the job stops, and the worker reports that."""
    cell.start_jobs("check")
    cell.outlast_grace()
    cell.row.ask("task cancel", tasks=[job.task for job in cell.jobs])


@situation(UNDISTURBED)
def drain(cell: Cell) -> None:
    """Protocol 7.11: the worker finishes what it has, and gets nothing more."""
    cell.start_jobs()
    cell.tell_worker("worker drain")
    cell.submit_spare()
    go_on_and_finish(cell)


@situation(UNDISTURBED, needs=(Ability.PROGRESS,))
def progress(cell: Cell) -> None:
    """Guarantee 5: progress reports keep a task alive under its heartbeat timeout."""
    cell.start_jobs("progress", heartbeat=GRACE_S / 2)
    cell.outlast_grace()
    equal({job.show()["progress"] for job in cell.jobs}, {500_000}, "the progress, in millionths")
    cell.finish_jobs()


@situation(second_run_after("TIMEOUT"), grace_s=2, needs=(Ability.CANCELLATION,))
def time_limit(cell: Cell) -> None:
    """Guarantee 5: at its execution limit the attempt has failed, and the job is told to stop."""
    cell.start_jobs("check", execution=GRACE_S)


@situation(second_run_after("TIMEOUT"), grace_s=20, needs=(Ability.CANCELLATION,))
def time_limit_offline(cell: Cell) -> None:
    """Guarantee 5: the job stops at its execution limit while the broker is down, and that counts as a failed attempt."""
    cell.start_worker()
    cell.wait(cell.connections, "the worker is connected", START_S)
    cell.row.once(lambda: None)  # so that no job reaches its limit while the broker still waits for a slow worker
    cell.submit_jobs("check", execution=6)
    cell.wait(cell.jobs_have_started, "the jobs have started")
    cell.row.once(lambda: cell.row.brokers.end("a", signal.SIGTERM))
    cell.wait(lambda: all(job.runs()[0] == "stopped" for job in cell.jobs), "the jobs have stopped without a broker")
    cell.row.once(cell.row.brokers.start)


@situation(UNDISTURBED)
def sigterm(cell: Cell) -> None:
    """The worker finishes its jobs, takes no more, and exits by itself."""
    cell.start_jobs()
    cell.workers[0].process.send_signal(signal.SIGTERM)
    cell.outlast_grace()
    cell.submit_spare()
    cell.finish_jobs()
    cell.wait_for_exit(cell.workers[0])


@situation(second_run_after("INTERNAL"), grace_s=3)
def kill_9(cell: Cell) -> None:
    """Guarantee 9: when the grace period is over, a started task has failed once and goes to another worker."""
    cell.variables = {"TABLE_REDELIVERY": "1"}
    cell.start_jobs()
    cell.outlast_grace()
    cell.workers[0].process.kill()
    cell.start_worker()


@situation(UNDISTURBED)
def clear_token(cell: Cell) -> None:
    """A worker that asks for TLS sends no token to a tcp:// URL."""
    url, cell.variables = cell.url, {"TABLE_TLS_CA": ssl.get_default_verify_paths().openssl_cafile}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        cell.url = "tcp://%s:%d" % listener.getsockname()
        cell.wait_for_exit(refused := cell.start_worker(), START_S)
        equal(select.select([listener], [], [], 0)[0], [], "connections")
    names_reason = cell.column.tls_refusal in (cell.folder / "log.0").read_text()
    equal((refused.process.returncode != 0, names_reason), (True, True), "status and reason")
    cell.url, cell.variables = url, {}
    cell.start_jobs()
    cell.finish_jobs()


@situation(UNDISTURBED, needs=(Ability.TYPES,))
def shared_queue(cell: Cell) -> None:
    """A backlog of a type that the worker does not serve neither holds up its own tasks nor is delivered to it."""
    cell.variables = {"TABLE_SHARED_QUEUE": (queue := f"{cell.column.queue}.shared")}
    foreign = [cell.row.client.submit("table.foreign", queue=queue) for _ in range(20)]
    cell.start_jobs()
    cell.finish_jobs()
    equal({task["acquired"] for task in cell.row.ask("task show", tasks=foreign)["tasks"]}, {0}, "deliveries of the other type")


@situation(None, needs=(Ability.CANCELLATION,))
def hung_handler(cell: Cell) -> None:
    """A handler that ignores its time limit is ended, or its worker shows as stuck until it returns. The retry does not wait for it."""
    def hang() -> bool:
        return cell.column.blocks and any(job.runs()[0] == "running" for job in cell.jobs)
    cell.variables = {"TABLE_PREFETCH": "2"}
    cell.start_jobs(execution=3)
    cell.wait(lambda: all(job.show()["failed"] for job in cell.jobs) and (not hang() or cell.is_stuck()), "the worker is stuck")
    cell.start_worker()
    cell.wait(lambda: {job.state() for job in cell.jobs} == {"done"}, "the retries are done")
    equal({job.outcome().failed for job in cell.jobs}, {("TIMEOUT",)}, "the failed attempts")
    cell.wait(lambda: len(cell.connections()) == 2 * cell.column.clients, "both workers are connected")
    cell.finish_jobs()
    cell.wait(lambda: not cell.is_stuck(), "the worker has recovered")


@situation(UNDISTURBED, grace_s=20)
def expired_prefetch(cell: Cell) -> None:
    """A prefetched task that expires during an outage does not start when a slot comes free."""
    cell.variables = {"TABLE_PREFETCH": "2", "TABLE_NEVER_STUCK": "1"}  # the jobs run until the slowest worker of the row has started
    cell.start_jobs()
    cell.row.once(lambda: None)  # so that all cells submit at the same time
    late = cell.submit_quick("late", expires=4)
    cell.wait_for_prefetch(late)
    cell.row.once(lambda: (cell.row.brokers.end("a", signal.SIGTERM), time.sleep(4)))
    cell.finish_jobs()
    cell.wait(lambda: all(job.runs() == ("finished",) for job in cell.jobs), "the jobs have finished without a broker")
    cell.row.once(cell.row.brokers.start)
    cell.wait(lambda: late.state() == "expired", "the task has expired")
    equal(late.runs(), (), "its runs")


@situation(Outcome("done", ("finished", "finished"), acquired=2, failed=("INTERNAL",)), grace_s=2)
def unheard_start(cell: Cell) -> None:
    """Guarantee 9: a prefetched task with one attempt neither runs unknown to the broker nor loses that attempt."""
    url, proxy, cell.variables = cell.url, cell.use_proxy(), {"TABLE_PREFETCH": "2", "TABLE_REDELIVERY": "1"}
    cell.start_jobs()
    late = cell.submit_quick("late", max_attempts=1)
    cell.wait_for_prefetch(late)
    proxy.freeze()
    cell.finish_jobs()
    cell.wait(lambda: all(job.runs() == ("finished",) for job in cell.jobs), "the jobs have finished")
    time.sleep(1.5)  # longer than a batch waits
    cell.workers[0].kill_group()
    proxy.kill_group()
    cell.url = url
    cell.start_worker()
    cell.wait(lambda: late.state() in ("done", "dead"), "the task has ended")
    equal((late.state(), late.runs()), ("done", ("finished",)), "its state and its runs")


@situation(UNDISTURBED)
def unanswered_start(cell: Cell) -> None:
    """Guarantee 9: a task whose start got no answer has used neither its attempt nor its time, also in a batch with an ordinary task."""
    proxy, cell.variables = cell.use_proxy(), {"TABLE_PREFETCH": "2"}
    cell.start_jobs()
    late = [cell.submit_quick("late0", max_attempts=1, execution=2), cell.submit_quick("late1")]
    cell.wait_for_prefetch(late[0])
    proxy.silence()
    cell.finish_jobs()
    time.sleep(3.5)  # past its attempt timeout, and the second that the libraries add
    proxy.cut()
    cell.wait(lambda: all(job.state() in ("done", "dead") for job in late), "the tasks have ended")
    equal((late[0].state(), late[0].runs()), ("done", ("finished",)), "its state and its runs")


@situation(UNDISTURBED, needs=(Ability.CONTEXT,))
def late_submission(cell: Cell) -> None:
    """A flow key ends with its task, also for a timer that the handler has left behind."""
    def keys() -> list[str]:
        rows = [row["task"] for row in cell.row.ask("task list")["tasks"] if row["queue"] == f"{cell.column.queue}.later"]
        shown = cell.row.ask("task show", tasks=rows)["tasks"] if rows else []
        return [hillock._net._wire.decode("TaskHead", row["head"])["flow_key"] for row in shown]
    cell.start_jobs("later", flow_key="acme")
    cell.finish_jobs()
    cell.wait(lambda: len(keys()) == len(cell.jobs), "the timers have submitted")
    equal(set(keys()), {""}, "their flow keys")
