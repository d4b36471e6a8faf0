"""The main process of `python -m hillock worker`: it serves the apps, with a pool of child processes in place of their functions."""

from __future__ import annotations

import asyncio
import atexit
import functools
import os
import signal
import sys
import time
from typing import Any

from .._hooks import Hooks
from .._job import Context, Handler, is_async
from .._loop import background, hop, tell
from .._net._link import log
from .._worker._probes import Probe, why_stopping
from .._worker._provision import Provision
from .._worker._running import until_signal
from .._worker._until_empty import TasksRemain, wait_until_empty
from ..app import App
from ..errors import Error
from ..function import Function
from . import _targets
from ._pool import Lane, Pool
from ._reload import Reporter
from ._resources import usable_cores

SLOTS_MAX = 65536  # of one function, with its prefetch


class InChildren(Provision):
    """Stands for a function's provision in the supervisor, which loads nothing."""

    def __init__(self, service: str, pool: Pool) -> None:
        super().__init__(service)
        self.pool = pool

    def reserve(self, reserved: bool) -> None:
        tell(self.pool.loop, self.pool.reserve, self.service, reserved)


def delegate(app: App, pool: Pool) -> None:
    """Replaces everything of the app that would run the application's code in this process."""
    def handler(function: Function[..., Any, Any]) -> Handler:
        def never(_: Context) -> bytes:
            raise AssertionError("the runner runs the jobs")
        setattr(never, "runner", functools.partial(Lane, pool, is_async(function._handler())))
        setattr(never, "excludes", app._limited[function.service])
        setattr(never, "slots", None if is_async(function._handler()) else pool.slots)
        return never
    app._hooks = Hooks()
    setattr(app, "_handler", handler)
    for function, how in app._functions.values():
        if not app._limited[function.service]:
            size = how["batch"].size if how["batch"] else 1
            how["concurrency"] = max(min(how["concurrency"] * pool.size, (SLOTS_MAX - how["prefetch"]) // size), 1)
        elif how["concurrency"] > pool.size and not is_async(function._handler()):
            log.warning("%s has concurrency=%d, but --processes limits it to %d", function.service, how["concurrency"], pool.size)
            how["concurrency"] = pool.size
        if function._provision:
            function._provision = InChildren(function.service, pool)


class Supervisor:
    def __init__(self, apps: list[App], options: dict[str, Any], probe: Probe) -> None:
        for app in apps:
            app.grace = app.grace if options["grace"] is None else options["grace"]
        self.apps, self.grace = apps, max(app.grace for app in apps)
        self.stopped_at: float | None = None
        self.probe = probe
        self.until_empty: bool = options["until_empty"]
        services = [function.service for app in apps for function, _ in app._functions.values()]
        self.pool = Pool(background(), {**options, "processes": options["processes"] or usable_cores()}, services, self.grace)
        self.hooks = [app._hooks for app in apps]  # `delegate` takes them from the apps
        for app in apps:
            delegate(app, self.pool)

    def announce(self, app: App) -> None:
        tell(self.pool.loop, self.pool.slots.open, [function.service for function, _ in app._functions.values()])
        self.probe.unready = ""  # from here on, the probes of the apps decide
        processes = f"{self.pool.size} child process" + "es" * (self.pool.size > 1)
        print(f"{app.name} serves {', '.join(app._functions)} in {processes}\n", end="", file=sys.stderr, flush=True)

    def stopping(self) -> None:
        self.stopped_at, self.probe.unready = time.monotonic(), "stopping"
        for app in self.apps:
            app._withdraw_all()

    async def stop_when_empty(self, started: list[asyncio.Event]) -> None:
        """The apps end together, because one may submit tasks for another."""
        async def watch() -> None:
            await wait_until_empty({worker for app in self.apps for worker in app._workers()})
            self.stopping()

        for event in started:
            await event.wait()
        await hop(background(), watch())

    async def serve_app(self, app: App, started: asyncio.Event) -> None:
        def ready() -> None:
            self.announce(app)
            started.set()

        await (app._serve(ready, app._served, patient=False) if self.until_empty else app.serve(ready))

    async def run_hooks(self) -> None:
        try:
            for hooks in self.hooks:
                await hooks.start_worker()
        except Exception as error:
            raise _targets.StartError(f"the worker could not start:\n{_targets.explain(error)}") from None

    async def serve(self) -> None:
        tasks: list[asyncio.Future[None]] = []
        started = [asyncio.Event() for _ in self.apps]
        try:
            await self.run_hooks()
            await hop(self.pool.loop, self.pool.start())
            serving = [asyncio.ensure_future(self.serve_app(app, event)) for app, event in zip(self.apps, started)]
            tasks = [*serving, asyncio.ensure_future(hop(self.pool.loop, self.pool.watch()))]
            if self.until_empty:
                tasks.append(asyncio.ensure_future(self.stop_when_empty(started)))

            while not all(task.done() for task in serving):
                for task in (await asyncio.wait([task for task in tasks if not task.done()], return_when=asyncio.FIRST_COMPLETED))[0]:
                    task.result()
        finally:
            client = self.apps[0]._shared.client()
            self.probe.unready = why_stopping(client._worker if client else None)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await hop(self.pool.loop, self.pool.close(self.grace - (time.monotonic() - self.stopped_at if self.stopped_at else 0)))


def main(options: dict[str, Any]) -> int:
    reporter = Reporter(options["reload_pipe"]) if "reload_pipe" in options else None
    try:
        (probe := Probe()).start()  # before the imports, which can be slow
    except (ValueError, OSError) as error:
        print(f"hillock: {error}", file=sys.stderr)
        return 1

    try:
        try:
            apps = _targets.load(options["targets"], options["queues"], options["functions"])
        except (Exception, SystemExit) as error:
            if reporter:
                reporter.report(error)
            raise _targets.StartError("the worker could not start:" + "\n "[isinstance(error, _targets.StartError)] +
                                      _targets.explain(error)) from None
        if reporter:
            reporter.report()
        _targets.set_up_output(options["log_level"])
        supervisor = Supervisor(apps, options, probe)
        signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # while nothing is served, as after an operator's drain
        atexit.register(signal.signal, signal.SIGTERM, signal.SIG_IGN)
        until_signal(supervisor.serve, supervisor.stopping)
    except (_targets.StartError, Error) as error:
        print(f"hillock: {error}", file=sys.stderr)
        return 3 if isinstance(error, TasksRemain) else 1
    except KeyboardInterrupt:  # during the import
        return 130
    return 0
