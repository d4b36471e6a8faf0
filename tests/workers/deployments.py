"""More rows of the worker table: several workers and handlers, an operator's commands, deploys and probes. See situations.py."""

import contextlib
import http.client
import signal

from broker import WAIT_S, equal, wait_until
from cell import FINAL, START_S, Cell, Job, Outcome
from columns import Ability
from row import wait_for
from situations import UNDISTURBED, restart, situation

# A pod gets SIGKILL after 30 s, of which its preStop hook has used one.
SIGKILL_AFTER_S = 29


def wait_until_done(cell: Cell, jobs: list[Job], what: str) -> None:
    cell.wait(lambda: all(job.state() == "done" for job in jobs), what)


@situation(UNDISTURBED)
def one_busy(cell: Cell) -> None:
    """A worker whose slots are full gets no tasks and no calls, even of another handler that would use those slots."""
    suffixes = [*cell.column.jobs[::-1], cell.column.handlers[-1]]
    cell.variables = {"TABLE_PREFETCH": "0"}
    cell.start_jobs()

    # Tasks arrive both before and after the idle worker.
    quick = [cell.submit_quick(f"early{number}", suffix=suffix) for number, suffix in enumerate(suffixes)]
    idle = cell.start_worker()
    wait_until_done(cell, quick, "the idle worker has run the tasks that waited for it")
    quick += [cell.submit_quick(f"late{number}", suffix=cell.column.handlers[-1]) for number in range(4)]
    wait_until_done(cell, quick, "the idle worker has run the later tasks")
    equal([job.outcome() for job in quick], [UNDISTURBED] * len(quick), "the outcomes of the quick tasks")

    if cell.column.answers_pid:
        answers = {int(cell.row.client.call(f"{cell.column.queue}.pid", "?", wait=True)) for _ in range(6)}
        equal(answers, {idle.process.pid}, "the workers that answered the calls")

    equal({job.runs() for job in cell.jobs}, {("running",)}, "the runs of the long jobs")
    cell.finish_jobs()


def run_by_priority(cell: Cell) -> None:
    """The tasks pass through one slot. Neither the order of submission nor turns between the handlers give the right order."""
    backlog = {1: "", 2: ".other", 7: ".other", 8: ".other", 9: "", 6: ".other", 3: "", 4: ""}
    waiting = {priority: cell.submit(f"priority{priority}", suffix=suffix, priority=priority) for priority, suffix in backlog.items()}
    cell.start_jobs(priority=31)
    cell.jobs[0].finish()

    order = []
    while waiting:
        cell.wait(lambda: any(job.runs() for job in waiting.values()), "the next task starts")
        order.append(min(priority for priority, job in waiting.items() if job.runs()))
        waiting.pop(order[-1]).finish()
    equal(order, sorted(backlog, reverse=True), "the priorities, in the order of their starts")
    cell.finish_jobs()


@situation(UNDISTURBED, needs=(Ability.SHARED_SLOTS,))
def priorities(cell: Cell) -> None:
    """Protocol 7.2: a free slot goes to the highest priority, whichever handler and queue it is for."""
    cell.variables = {"TABLE_PREFETCH": "0"}
    run_by_priority(cell)


@situation(UNDISTURBED, needs=(Ability.SHARED_SLOTS,))
def priorities_shared(cell: Cell) -> None:
    """The same for handlers that share a queue."""
    cell.variables = {"TABLE_PREFETCH": "0", "TABLE_SHARED_QUEUE": f"{cell.column.queue}.shared"}
    run_by_priority(cell)


def command_over_restart(cell: Cell, verb: str) -> None:
    cell.start_jobs()
    cell.tell_worker(verb)
    cell.row.once(lambda: restart(cell, signal.SIGTERM))

    cell.submit_spare()
    cell.outlast_grace()
    cell.wait_for_connections()
    cell.finish_jobs()


@situation(UNDISTURBED)
def drain_restart(cell: Cell) -> None:
    """Guarantee 13: a drained worker stays drained."""
    command_over_restart(cell, "worker drain")


@situation(UNDISTURBED)
def stop_restart(cell: Cell) -> None:
    """Protocol 7.11: so does a stopped worker, and after its jobs it exits without a signal."""
    cell.variables = {"TABLE_NO_SIGTERM": "1"}
    command_over_restart(cell, "worker stop")
    cell.wait_for_exit(cell.workers[0])


@situation(None, needs=(Ability.GRACE,))
def deploy(cell: Cell) -> None:
    """With its default grace period, a worker gives a long job back and exits before the platform kills it."""
    cell.variables = {"TABLE_DEFAULT_GRACE": "1"}
    cell.start_jobs("check", max_attempts=1)

    worker = cell.workers[0].process
    worker.send_signal(signal.SIGTERM)
    wait_until(lambda: worker.poll() is not None, "the worker exits before it would get SIGKILL", SIGKILL_AFTER_S, 0.25)

    for job in cell.jobs:
        cell.wait(lambda: job.state() != "started", "the task has left the worker")
        equal(job.outcome(), Outcome("ready", ("stopped",), acquired=1), "the outcome of the deploy")
    cell.row.ask("task cancel", tasks=[job.task for job in cell.jobs])


@situation(UNDISTURBED, needs=(Ability.PREFETCH, Ability.PROMPT_SIGTERM))
def order_at_stop(cell: Cell) -> None:
    """The tasks that a stopping worker has prefetched go back to the front of their queue, in their order."""
    check_order_at_stop(cell)


@situation(UNDISTURBED, needs=(Ability.PREFETCH, Ability.PROMPT_SIGTERM))
def order_at_stop_once(cell: Cell) -> None:
    """So do at-most-once tasks, although the broker logs their release."""
    check_order_at_stop(cell, never_again=True)


def check_order_at_stop(cell: Cell, **options: bool) -> None:
    cell.variables = {"TABLE_PREFETCH": "4"}
    cell.start_jobs()
    waiting = [cell.submit(f"waiting{number}", **options) for number in range(6)]
    cell.wait_for_prefetch(waiting[3])

    cell.workers[0].process.send_signal(signal.SIGTERM)
    cell.wait(lambda: all(job.state() == "ready" for job in waiting), "the prefetched tasks are back")
    cell.finish_jobs()
    cell.wait_for_exit(cell.workers[0])

    order = cell.folder / "order"
    cell.row.brokers.run("work", cell.column.queue, "--count", len(waiting), "--exec", f"echo $HILLOCK_TASK_ID >>{order}")
    equal(list(map(int, order.read_text().split())), [job.task for job in waiting], "the order in which the next worker gets them")


@situation(None, needs=(Ability.RETRIES,))
def last_attempt(cell: Cell) -> None:
    """The job fails unless it is told that this is its last attempt. A delivery that was given back is not an attempt."""
    returned = cell.submit("returned", "fail", max_attempts=2)
    holder = cell.row.brokers.beside("work", cell.column.queue, "--grace", "1ms", "--exec", "exec sleep 60")
    wait_for(lambda: returned.state() == "started", "another worker has started the task")
    equal(holder.end(signal.SIGTERM), 0, "the exit status of that worker")

    cell.submit_jobs("fail", max_attempts=2)
    cell.finish_jobs()
    cell.start_worker()

    for job, deliveries in [(returned, 3), *((job, 2) for job in cell.jobs)]:
        cell.wait(lambda: job.state() in FINAL, "the task is final", START_S)
        outcome = job.outcome()
        equal((outcome.state, outcome.acquired, len(outcome.failed)), ("done", deliveries, 1), "state, deliveries and failed attempts")


@situation(None, grace_s=2)
def fatal_job(cell: Cell) -> None:
    """Guarantee 9: a job that kills its process costs no failure for the tasks whose handler was not called."""
    def others_are_done() -> bool:
        if cell.workers[-1].process.poll() == -signal.SIGKILL:
            cell.start_worker()
        return all(job.state() in FINAL for job in behind)

    cell.variables = {"TABLE_PREFETCH": "4"}
    cell.jobs = [cell.submit(str(number), "silent" if number else "crash", suffix) for number, suffix in enumerate(cell.column.jobs)]
    behind = [cell.submit_quick(f"behind{number}") for number in range(4)]
    cell.start_worker()
    wait_for(others_are_done, "the tasks behind the fatal one have ended", START_S)
    cell.finish_jobs()

    # Another thread, or the same batch, may have been called just before the end. An event loop calls one handler at a time.
    calls_in_turn = not (cell.column.blocks or cell.column.batches)
    for job in behind + cell.jobs[1:] * calls_in_turn:
        cell.wait(lambda: job.state() in FINAL, "the task is final")
        outcome = job.outcome()
        equal((outcome.state, outcome.runs, outcome.failed), ("done", ("finished",), ()), f"the outcome of {job.folder.name}")

    cell.wait(lambda: cell.jobs[0].state() in FINAL, "the fatal task is final")
    equal((cell.jobs[0].runs()[0], len(cell.jobs[0].outcome().failed)), ("stopped", 1), "the fatal task's first run, and its failures")


@situation(None, grace_s=20)
def early_crash(cell: Cell) -> None:
    """Guarantee 2: a worker that misses claim_wait loses its young leases. If another worker then gets the task, that is no failure."""
    url, proxy = cell.url, cell.use_proxy()
    cell.start_worker()
    cell.wait(cell.connections, "the worker is connected", START_S)
    cell.row.once(lambda: None)  # so that all leases are young
    cell.submit_jobs()
    cell.wait(cell.jobs_have_started, "the jobs have started")

    proxy.process.send_signal(signal.SIGSTOP)  # the first worker returns only after the second
    cell.row.once(lambda: restart(cell, signal.SIGKILL, claim_wait="1ms"))
    cell.url = url
    cell.start_worker()
    cell.wait(lambda: cell.connections() and all(job.state() != "ready" for job in cell.jobs), "the second worker has its turn")
    proxy.process.send_signal(signal.SIGCONT)

    cell.finish_jobs()
    for job in cell.jobs:
        cell.wait(lambda: job.state() in FINAL, "the task is final")
        equal((job.state(), job.outcome().failed), ("done", ()), "its state and its failed attempts")


def probe(address: str, path: str) -> str:
    """The status and the text of the answer, or "" if there is none."""
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(address, timeout=5)) as connection:
        connection.request("GET", path)
        answer = connection.getresponse()
        return f"{answer.status} {answer.read().decode().strip()}"
    return ""


@situation(UNDISTURBED, grace_s=20, needs=(Ability.PROBES,))
def health(cell: Cell) -> None:
    """A worker is ready only while it can get work. It is alive throughout: without a broker, in a long job, and while it drains."""
    def expect(readiness: str, wait_s: float = WAIT_S) -> None:
        try:
            cell.wait(lambda: probe(address, "/readyz") == readiness, f"/readyz answers {readiness!r}", wait_s)
        except AssertionError as error:
            raise AssertionError(f"{error}; it answers {probe(address, '/readyz')!r}") from None
        equal(probe(address, "/healthz"), "200 ok", f"/healthz, while /readyz answers {readiness!r}")

    def stop_broker() -> None:
        cell.row.brokers.end("a", signal.SIGTERM)

    address = f"{cell.row.brokers.hosts['a']}:{next(cell.row.probe_ports)}"
    cell.variables = {"HILLOCK_HEALTH_LISTEN": address}
    cell.write_token(0)
    cell.submit_jobs()

    cell.row.once(stop_broker)
    cell.start_worker()
    expect("503 not connected to the broker", START_S)
    cell.row.once(cell.row.brokers.start)
    cell.wait(cell.jobs_have_started, "the jobs have started")
    expect("200 ready")

    cell.row.once(stop_broker)
    expect("503 not connected to the broker")
    cell.row.once(cell.row.brokers.start)
    expect("200 ready")

    cell.tell_worker("worker drain")
    expect("503 draining")
    cell.finish_jobs()
