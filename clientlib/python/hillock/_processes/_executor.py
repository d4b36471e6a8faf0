"""The program of a child process: it imports the apps and runs the jobs that the supervisor sends. _pipes.py has the protocol.

1. The jobs of an exclusive batch run one after another in the main thread. Those of a shared batch run together on the loop.
2. A result is written before the next ticket is claimed, so a crash loses no finished job.
3. An exception is logged and freed, with the locals of its frames, by the thread that has run its job. A plain function's thread runs no
   other job until then."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import faulthandler
import functools
import inspect
import itertools
import os
import queue
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from .._blobs import File
from .._failure import Failed, failure_of
from .._job import Handler, Job, clip, enter, is_async
from .._loop import background, block, resolve, start_task, tell
from .._loops._green import Queue, native_queue, new_queue, open_pipe, spawn
from .._loops._own_loop import COROUTINES
from .._shared import Shared
from .._sink import is_stream, open_stream, replacing
from .._tracing import traced
from .._tracking import start_tracking
from .._tracking._tasks import tracked
from .._tracking._threads import track_threads
from .._waits import RUNNING, interrupt_waits
from .._worker._failure_log import Line, shows_exception, write
from .._worker._health import VARIABLE
from .._worker._leftovers import abandon_everything
from ..app import App
from ..client import Client, without_identity
from ..errors import Cancelled, error_of
from . import _targets
from ._pipes import PackedJob, claim_ticket, frame, read_messages, unpack_fields
from ._reload import Reporter

PROGRESS_PERIOD = 0.05  # seconds between two reports of a job's progress
LOOP_BLOCKED = 0.25  # seconds without a turn, after which the stop hooks get another loop
STOP_SIGNALS = signal.SIGINT, signal.SIGTERM


class ChildJob(Job):
    """A job whose worker is at the other end of a pipe. Messages are written at once, because the caller may keep the GIL next."""

    batch: Sequence[ChildJob] = ()
    service = ""  # of the function that runs it
    next_progress_at = 0.0
    used: frozenset[str] = frozenset()  # the services that the supervisor has been told of
    task_to_keep: asyncio.Task[None] | None = None  # unlike `running`, never cancelled: before its first step it would report nothing
    exceptions: dict[int | None, Failed] = {}  # by place, until the supervisor has decided: _exceptions.py
    decisions: Queue | None = None  # in which its thread waits for that. None: it runs on the loop

    def __init__(self, executor: Executor, ticket: int, packed: PackedJob, place: int | None = None) -> None:
        """`place`: its position, if it is a member of a batch."""
        common, own, members = packed
        self.__dict__ = unpack_fields(common, own)
        self.executor = executor
        self.ticket = ticket
        self.place = place
        if members:
            self.batch = [ChildJob(executor, ticket, member, place) for place, member in enumerate(members)]

    @property
    def session(self) -> bytes:
        return bytes(vars(self)["session"])

    @property
    def is_member(self) -> bool:
        return self.place is not None

    def progress_changed(self) -> None:
        if time.monotonic() >= self.next_progress_at:
            self.send_progress()
        elif not self.is_progress_due:
            self.is_progress_due = True
            tell(self.executor.loop, self.executor.loop.call_later, PROGRESS_PERIOD, self.send_progress)

    def send_progress(self) -> None:
        self.next_progress_at = time.monotonic() + PROGRESS_PERIOD
        super().send_progress()

    def extend(self, limit_ms: int) -> None:
        self.executor.send("extend", self.ticket, limit_ms, self.place)

    def save(self, sink: File) -> None:
        if not isinstance(sink, (str, os.PathLike)):
            sink.write(self.payload)
        elif is_stream(sink):
            with open_stream(sink) as file:
                self.save(file)
        else:
            with replacing(sink) as file:
                self.save(file)

    async def asave(self, sink: File) -> None:
        await asyncio.to_thread(self.save, sink)

    def say(self, verb: str, text: str, **more: int) -> None:
        self.executor.send("say", self.ticket, verb, clip(text).decode(), more, self.place)

    def client(self) -> Client:
        async def itself(client: Client) -> Client:
            return client
        shared = self.executor.shared[self.service]
        return shared.client() or shared.wait(itself)

    def is_leaving(self) -> bool:
        return self.service in self.executor.leaving

    def begin_steps(self) -> None:
        self.executor.send("steps", self.ticket)

    def stop(self, lost: bool) -> None:
        self.executor.send("stop", self.ticket, lost)
        self.executor.on_cancel(self.ticket, False)

    def uses(self, service: str) -> None:
        if service not in self.used:
            self.used |= {service}
            self.executor.send("uses", self.ticket, service)

    def wait_begins(self, callee: str) -> None:
        self.executor.send("wait", self.ticket, callee)

    async def wait_ends(self, callee: str, at_once: bool) -> None:
        if at_once:
            self.executor.send("resume", self.ticket, 0, (callee, True))
        else:
            await self.executor.ask("resume", self.ticket, (callee, False))


class Executor:
    def __init__(self, orders: int, control: int, reports: int, tickets: int) -> None:
        self.orders = orders
        self.control = control
        self.reports = reports
        self.tickets = tickets
        self.lock = threading.Lock()
        self.pid = os.getpid()
        self.apps: list[App] = []
        self.stopping = threading.Lock()
        self.ticket = 0  # claimed, but its batch has not been read yet
        self.jobs: dict[int, ChildJob] = {}
        self.questions: dict[int, asyncio.Future[None]] = {}
        self.numbers = itertools.count(1)
        self.handlers: dict[str, Handler] = {}
        self.shared: dict[str, Shared] = {}  # by service: the client of its app, which steps use
        self.provisions: dict[str, Any] = {}
        self.leaving: set[str] = set()  # the services that the worker is withdrawing
        self.variables = contextvars.Context()  # each job starts with its own copy of these
        self.undecided: dict[tuple[int, int | None], ChildJob] = {}  # the jobs that keep an exception, by its ticket and place

    @property
    def forked(self) -> bool:
        """True in a copy of this process, even if it was forked from C and no hook has run."""
        return self.pid != os.getpid()

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return background(COROUTINES)

    # ---- messages

    def send(self, *message: Any) -> None:
        if not self.forked:
            data = frame(message)
            with self.lock:
                sent = os.write(self.reports, data)
                while sent < len(data):
                    sent += os.write(self.reports, memoryview(data)[sent:])

    async def ask(self, verb: str, ticket: int, argument: object) -> None:
        if not self.forked:
            answer = self.questions[(number := next(self.numbers))] = asyncio.get_running_loop().create_future()
            self.send(verb, ticket, number, argument)
            await answer

    def listen(self) -> None:
        for verb, *arguments in read_messages(open(self.control, "rb", closefd=False)):
            getattr(self, f"on_{verb}")(*arguments)

        for ticket, place in list(self.undecided):  # the supervisor is gone
            self.on_decided(ticket, place, None)

    def on_answer(self, number: int, code: int, text: str) -> None:
        if answer := self.questions.pop(number, None):
            tell(answer.get_loop(), resolve, answer, error_of(code, text) if code else None)

    def on_cancel(self, ticket: int, overdue: bool) -> None:
        if (job := self.jobs.get(ticket)) and not job.cancelled:
            job.is_overdue = overdue
            job.cancelled = True
            if job.cancel_running and not job.running:
                interrupt_waits(job)
            self.loop.call_soon_threadsafe(lambda: job and job.running and job.running.cancel())

    def on_cancel_member(self, ticket: int, place: int) -> None:
        if job := self.jobs.get(ticket):
            job.batch[place].cancelled = True

    def on_decided(self, ticket: int, place: int | None, line: Line | None) -> None:
        job = self.undecided.pop((ticket, place))
        if job.decisions:
            job.decisions.put((place, line))
        else:
            tell(self.loop, self.log_and_free, job, place, line)

    def on_quit(self) -> None:
        def stop() -> None:
            turned = native_queue()
            self.loop.call_soon_threadsafe(turned.put, None)
            try:
                turned.get(timeout=LOOP_BLOCKED)
            except queue.Empty:
                self.stop(background("hillock stop"))
            else:
                self.stop(self.loop)
            self.send("stopped")
        spawn(stop, "hillock stop")

    def on_leave(self, service: str) -> None:
        self.leaving.add(service)

    def on_reserve(self, service: str, reserved: bool) -> None:
        self.provisions[service].reserve(reserved)

    # ---- jobs

    def claimed(self, batch: list[tuple[int, str, PackedJob]]) -> Iterator[tuple[Handler, ChildJob]]:
        """The jobs that the supervisor has not taken back. A job can be cancelled from the moment its ticket is claimed."""
        for ticket, service, packed in batch:
            job = self.jobs[ticket] = ChildJob(self, ticket, packed)
            self.ticket = self.ticket or claim_ticket(self.tickets)
            if self.ticket != ticket:
                del self.jobs[ticket]
                return
            self.ticket = 0
            job.service = service
            yield self.handlers[service], job

    def finish(self, job: ChildJob, began: float, out: Any, error: BaseException | None) -> None:
        job.handler_ended = True
        if self.forked:  # the function has called os.fork, and this copy has returned from it too
            code = error.code if isinstance(error, SystemExit) else error
            os._exit(code if isinstance(code, int) else code is not None)
        if not self.jobs.pop(job.ticket, None):  # a signal handler has raised while the main thread waited for its coroutine
            return
        if job.steps:
            error = job.steps._end(error)
        if job.is_progress_due:
            job.send_progress()

        took = time.perf_counter() - began
        failed = None if error is None else error if type(error) is Failed else Failed(failure_of(error), error)
        if failed or job.batch:
            self.keep_exceptions(job, failed)
        self.send("done", job.ticket, took, out, failed and failed.failure)

    def keep_exceptions(self, job: ChildJob, failed: Failed | None) -> None:
        """A failure of a whole batch is that of each member."""
        job.exceptions = {}
        for one in job.batch or (job,):
            own = failed or one.outcome
            if type(own) is Failed and own.original is not None and shows_exception(own.failure):
                job.exceptions[one.place] = own
                self.undecided[job.ticket, one.place] = job
        if job.exceptions:
            self.send("keeps", job.ticket, list(job.exceptions))

    def log_and_free(self, job: ChildJob, place: int | None, line: Line | None) -> None:
        failed = job.exceptions.pop(place)
        if line:
            write(line, failed.original, failed.variables)
            self.send("logged", job.ticket, place)

    async def emit(self, job: ChildJob, item: Any) -> None:
        job.yielded += 1
        await self.ask("item", job.ticket, item)

    def run(self, handler: Handler, job: ChildJob, decisions: Queue) -> None:
        job.decisions = decisions
        self.variables.copy().run(self.call, handler, job)
        while job.exceptions:
            self.log_and_free(job, *decisions.get())

    def call(self, handler: Handler, job: ChildJob) -> None:
        began = time.perf_counter()
        try:
            job.check()
            if type(out := handler(enter(job))) is bytes:
                pass
            elif inspect.isgenerator(out):
                with contextlib.closing(out):
                    for item in out:
                        block(background(), self.emit(job, item))
                out = b""
            elif inspect.iscoroutine(out) or inspect.isasyncgen(out):
                return block(self.loop, self.arun(lambda: out, job))
        except BaseException as error:
            return self.finish(job, began, None, error)
        self.finish(job, began, out, None)

    def launch(self, handler: Handler, job: ChildJob) -> None:
        job.task_to_keep = start_task(self.loop, self.arun(lambda: handler(enter(job)), job), self.variables)

    async def emit_all(self, items: Any, job: ChildJob) -> None:
        try:
            async for item in items:
                await self.emit(job, item)
        finally:
            await items.aclose()

    async def arun(self, call: Callable[[], Any], job: ChildJob) -> None:
        began = time.perf_counter()
        job.running = asyncio.current_task()
        result = b""
        try:
            job.check()
            if inspect.isasyncgen(out := call()):
                await tracked(self.emit_all(out, job), job)
            else:
                result = await tracked(out, job)
        except BaseException as error:
            stopped = job.cancelled and isinstance(error, asyncio.CancelledError)
            return self.finish(job, began, None, Cancelled("the function was stopped") if stopped else error)
        finally:
            job.running = job.task_to_keep = None
        self.finish(job, began, result, None)

    async def share(self, batch: list[Any]) -> None:
        for handler, job in self.claimed(batch):
            if is_async(handler):
                self.launch(handler, job)
            else:
                try:
                    spawn(functools.partial(self.run, handler, job, native_queue()), job.type)
                except RuntimeError as error:
                    self.finish(job, 0, None, error)
            await asyncio.sleep(0)  # if it blocks the loop, the supervisor can still give the rest to another process
        self.send("accepted")

    def work(self) -> None:
        decisions = new_queue()
        for shared, batch in read_messages(open_pipe(self.orders)):
            if shared:
                block(self.loop, self.share(batch))
            else:
                for handler, job in self.claimed(batch):
                    self.run(handler, job, decisions)

    # ---- the process

    def isolate(self) -> None:
        """Only the supervisor stops this process, even if a service manager signals every process of the worker. Processes that a
        function starts get the usual reaction to signals, and none of the pipes."""
        handlers = {number: signal.signal(number, self.ignore) for number in STOP_SIGNALS}
        forking = threading.local()

        def before_fork() -> None:  # a signal for the new process waits until that has its handlers
            forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)

        def unblock() -> None:
            signal.pthread_sigmask(signal.SIG_SETMASK, forking.mask)

        def in_copy() -> None:
            for number, handler in handlers.items():
                if signal.getsignal(number) == self.ignore:
                    signal.signal(number, handler)
            RUNNING.set(None)
            unblock()
        for pipe in (self.orders, self.control, self.reports, self.tickets):
            os.set_inheritable(pipe, False)
        os.register_at_fork(before=before_fork, after_in_parent=unblock, after_in_child=in_copy)
        faulthandler.enable(2)

    def ignore(self, *_: object) -> None:
        """Unlike SIG_IGN, a handler is not inherited by programs."""

    def start(self, apps: list[App], services: list[str], is_short_lived: bool) -> None:
        self.apps = apps
        self.variables = contextvars.copy_context()
        for app in apps:
            app._shared.options = without_identity(app._shared.options)
            for function, _ in app._functions.values():
                self.handlers[function.service] = app._handler(function)
                self.shared[function.service] = app._shared
                if function._provision:
                    self.provisions[function.service] = function._provision
                    function._provision.start(self.loop)
        if missing := [service for service in services if service not in self.handlers]:
            raise _targets.StartError(f"the function {missing[0]} does not exist any more; restart the worker after you change its code")
        for app in apps:
            block(self.loop, app._hooks.start())
        self.handlers = {service: traced(handler) for service, handler in self.handlers.items()}  # a start hook may set up tracing
        track_threads()
        if is_short_lived or any(function._expects_steps() for app in apps for function, _ in app._functions.values()):
            start_tracking()
        spawn(self.listen, "hillock control")

    def stop(self, loop: asyncio.AbstractEventLoop) -> None:
        """If two threads call it, the second waits for the first and finds nothing left to do."""
        with self.stopping:
            for provision in self.provisions.values():
                block(loop, provision.stop(max(app.grace for app in self.apps)))
            for app in reversed(self.apps):
                block(loop, app._hooks.stop())


def main(options: dict[str, Any], services: list[str], pipes: list[int]) -> int:
    executor = Executor(*pipes)
    executor.isolate()
    os.environ.pop(VARIABLE, None)  # the supervisor answers the probes, and a program that a function starts must not try to
    if "reload_pipe" in options:
        Reporter(options["reload_pipe"]).follow()
    try:
        apps = _targets.load(options["targets"], options["queues"], options["functions"])
        _targets.set_up_output(options["log_level"])
        executor.start(apps, services, is_short_lived=bool(options["max_tasks"]))
    except BaseException as error:
        executor.send("broken", _targets.explain(error))
        executor.stop(executor.loop)
        sys.stdout.flush()
        os._exit(1)  # without waiting for threads of the application
    executor.send("ready")
    executor.work()
    executor.stop(executor.loop)
    abandon_everything()
    return 0
