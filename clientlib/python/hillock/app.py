"""The function level, for who serves: a function of an app is the type APP.FUNCTION, for tasks and calls alike."""

from __future__ import annotations

import asyncio
import contextvars
import datetime
import functools
import inspect
import os
import sys
import weakref
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, cast, overload

from . import _django, _methods, _pickling  # noqa: F401 (_pickling hooks into pickle)
from ._batch_function import BatchFunction
from ._batching import Batching
from ._functions import _declared, _descriptions, _register
from ._functions._periodic import Declaration, Declared, Periodic, timing
from ._hooks import AnyHook, Hooks, add_task_to_log_records
from ._job import Handler
from ._loop import Loop, background, block, hop, runs_on, start_task
from ._loops._own_loop import COROUTINES
from ._net._link import log
from ._policy import Classes, RetryPolicy
from ._producer._step_requests import check_version
from ._shared import Shared
from ._units import Seconds, seconds
from ._worker import _running
from ._worker._entry import AUTOMATIC
from ._worker._probes import Probe, why_stopping
from ._worker._until_empty import wait_until_empty
from ._worker._work import Entry, Worker
from .client import Client
from .errors import Closed, Error
from .function import Function as Function
from .values import JSON, Codec
from .workflow import Signature

NO_LIMIT = 1e9
_started: weakref.WeakSet[App] = weakref.WeakSet()


class App:
    """Functions that are served together: by `run`, by `await serve`, or inside `with` and `async with`.

    name: the prefix of its functions' names, as in "shop.mail".
    url: the broker. Default: as for Client.
    client_name: this worker's name in `hillock worker ls`, `drain` and `stop`. Default: the name of the program.
    client: other options of Client, such as `token`, `namespace` and `timeout`.
    params: describe this worker to the `require` option of callers. Default: none.
    grace: seconds that running work gets to end at a stop. After that, its tasks go back to the queue without using an attempt.
        Default: 8, which fits in the 10 seconds that `docker stop` allows."""

    def __init__(self, name: str, url: str = "", *, params: Mapping[str, object] = {}, grace: Seconds = 8, client_name: str = "",
                 **client: Any) -> None:
        self.name, self.params, self.grace = name, params, seconds(grace)
        self._shared = Shared(url, {**client, "name": client_name} if client_name else client)
        self._functions: dict[str, tuple[Function[..., Any, Any], dict[str, Any]]] = {}
        self._entries: list[tuple[Client, Entry]] = []
        self._leaving: set[asyncio.Task[None]] = set()  # withdrawals in progress
        self._changing: asyncio.Task[None] | None = None  # a function is being registered while the app is served
        self._watching: asyncio.Task[None] | None = None  # inside `with`: for the operator's drain or stop
        self._stopping: asyncio.Task[None] | None = None
        self._pid = os.getpid()
        self._hooks, self._periodic, self._probe = Hooks(), Periodic(name), Probe()
        self._limited: dict[str, bool] = {}  # by service: whether its concurrency was given, so that a pool of processes keeps it
        add_task_to_log_records()

    @_register.typed
    def register(self, function: Callable[..., Any] | None = None, /, *, name: str = "", concurrency: int = 0, prefetch: int = AUTOMATIC,
                 params: Mapping[str, object] = {}, codec: Codec = JSON, retry_on: Classes = BaseException, no_retry_on: Classes = (),
                 backoff: Seconds | None = None, backoff_max: Seconds | None = None, jitter: bool = True, version: int = 0,
                 **options: Any) -> Any:
        """Registers a function, and returns an object with `submit`, `call`, `map` and the other methods. Use it as a decorator.

        function: a function, coroutine function or generator function. Default: none, which returns a decorator.
        name: the function is served as APP.NAME. Default: its own name.
        params: describe this function to the `require` option of callers, in addition to those of the app. Default: none.
        codec: how arguments and results are encoded. Default JSON.
        options: those of Client.submit and Client.call, as defaults for the users of the returned object. The worker also serves
            `queue`. `max_attempts`, `attempt_timeout` and `at_most_once` also apply to tasks from `find`, the command, HTTP and schedules.
            For those tasks, `expires`, `heartbeat` and `retention` need a setting of the queue, and the worker warns if it has none.
        concurrency: how many of its tasks and calls compute at a time. Default: 1 for a plain function, 64 for a coroutine.
        prefetch: how many more tasks wait in this worker. Default: none, but up to 512 while its tasks take less than 1 ms.
        version: of a function with steps. Raise it when you change the steps; see Steps.version. Default 0: none.

        The worker enforces the retry policy, for tasks from any producer (see RetryPolicy):
        max_attempts: attempts in all, unless the task has its own. Default 0: the queue's setting.
        retry_on: the exception class or classes that are retried. Default: all.
        no_retry_on: those that are never retried. Default: none.
        backoff: seconds before the first retry; the pause doubles each time. Default: the queue's backoff.
        backoff_max: the longest pause in seconds. Default 600.
        jitter: shorten each pause by a random 0 to 50 %. Default True."""
        batch = options.pop("_batch", None)
        retry = RetryPolicy(max_attempts=options.get("max_attempts") or 0, retry_on=retry_on, no_retry_on=no_retry_on, backoff=backoff,
                            backoff_max=backoff_max, jitter=jitter)

        def add(function: Callable[..., Any]) -> Function[..., Any, Any]:
            if not callable(plain := _methods.unwrapped(function)) or not (own := name or getattr(plain, "__name__", "")):
                raise TypeError(f"{self.name}: register needs a function, and name=... if the function has no name; got {function!r}")
            old = self._functions.get(own, (None,))[0]
            if (old or self._entries) and not (_running.is_interactive() or (old and _running.redefines(plain, old))):
                raise ValueError(f"{self.name}.{own} " + ("is already registered; give the new function another name=..." if old else
                                                          "cannot be registered, because the app is already running"))
            check_version(f"{self.name}.{own}", version, bool(batch))
            if old:
                self._periodic.forget(old.service)
            parts = self._shared, f"{self.name}.{own}", function, codec, options
            made: Function[..., Any, Any] = BatchFunction(*parts) if batch else _methods.make(*parts)
            slots = concurrency or (1 if batch or made._handler() == made._plain else 64)
            self._functions[own] = made, {"concurrency": slots, "prefetch": prefetch, "batch": batch,
                                          "params": {**self.params, **params, "app": self.name, "function": own, **made._description()},
                                          "retry": retry, "version": version}
            self._limited[made.service], self._hooks.policies[made.service] = bool(concurrency), retry
            if self._entries and self._pid == os.getpid():
                block(background(), self._change(old, *self._functions[own]))
            return made
        return add(function) if function else add

    def batch(self, size: int, *, wait: Seconds = 0.05, max_bytes: int = 0, **options: Any) -> _register.RegisterBatch:
        """Returns a decorator that registers a batch handler: a function that runs several tasks in one call.

        Each parameter of the function is a list with one value for each task. It returns a list of the same length, in which an
        exception fails that task alone. Callers submit single values and get single results. A batch has one flow key.

        size: the most tasks in one batch, from 1 to 65536.
        wait: seconds that the first task of a batch waits for others (default 0.05).
        max_bytes: the most payload bytes in one batch (default 0: no limit).
        options: those of `register`. `concurrency` counts batches, and its default is 1 also for a coroutine function."""
        return cast("_register.RegisterBatch", self.register(_batch=Batching(size, wait, max_bytes), **options))

    @overload
    def periodic(self, task: Declared, /, *, cron: str = ..., every: Seconds | None = ..., zone: str | datetime.tzinfo = ...,
                 name: str = ..., overlap: str = ..., missed: str = ...) -> Declared:
        ...

    @overload
    def periodic(self, /, *, cron: str = ..., every: Seconds | None = ..., zone: str | datetime.tzinfo = ...,
                 name: str = ..., overlap: str = ..., missed: str = ...) -> Declaration:
        ...

    def periodic(self, task: Any = None, /, *, cron: str = "", every: Seconds | None = None, zone: str | datetime.tzinfo = "",
                 name: str = "", overlap: str = "allow", missed: str = "skip") -> Any:
        """Declares a periodic task. When the app starts, it adds, updates and removes its schedules at the broker to match.

        task: a registered function, or a signature such as `f.s(1)`. Default: none, to decorate a function above `register`.
        cron: five fields as in crontab(5), or a name such as "@daily". Default: none; give either this or `every`.
        every: the interval, in seconds or as a timedelta; at least 1 second. Default: none.
        zone: the time zone of `cron`, such as "Europe/Berlin" (default UTC).
        name: the schedule is called APP.NAME (default: the function's name).
        overlap: if the previous task has not ended, "allow" another (default), "skip" this time, or "replace" that task.
        missed: for times when the broker was down, "skip" them (default), run "once", or run "all"."""
        times = timing(cron, every, zone, overlap, missed)

        def declare(task: Any) -> Any:
            if callable(task) and not hasattr(task, "si"):
                task = self.register(task)
            if not isinstance(task, Signature) and not hasattr(task, "si"):
                raise TypeError(f"{self.name}: a periodic task is one function or signature, got {task!r:.80}")
            self._periodic.declare(task if isinstance(task, Signature) else task.si(), name, times)
            if self._entries and self._pid == os.getpid():
                self._shared.wait(self._periodic.reconcile)
            return task
        return declare if task is None else declare(task)

    def on_worker_start(self, hook: AnyHook) -> AnyHook:
        """Runs `hook()` once when the worker starts, before the `on_start` hooks. If it raises, the worker does not start.
        Under `python -m hillock worker` it runs in the supervisor, before the first child process starts.

        hook: a function or a coroutine function, for example to serve metrics on a port."""
        return self._hooks.add(self._hooks.on_worker_start, hook)

    def on_start(self, hook: AnyHook) -> AnyHook:
        """Runs `hook()` before the first task, in each process that runs functions. If it raises, the worker does not start.

        hook: a function or a coroutine function, as for all hooks."""
        return self._hooks.add(self._hooks.on_start, hook)

    def on_stop(self, hook: AnyHook) -> AnyHook:
        """Runs `hook()` after the last task, in each process that has run the start hooks. An exception is logged.

        hook: a function or a coroutine function. The last one added runs first."""
        return self._hooks.add(self._hooks.on_stop, hook)

    def before_task(self, hook: AnyHook) -> AnyHook:
        """Runs `hook(ctx)` before each attempt and each call, in the function's thread or coroutine. If it raises, the attempt fails.

        hook: a function or a coroutine function."""
        return self._hooks.add(self._hooks.before, hook, "ctx")

    def after_task(self, hook: AnyHook) -> AnyHook:
        """Runs `hook(ctx)` after each attempt and each call, however it has ended. An exception is logged.

        hook: a function or a coroutine function. The last one added runs first."""
        return self._hooks.add(self._hooks.after, hook, "ctx")

    def on_failure(self, hook: AnyHook) -> AnyHook:
        """Runs `hook(ctx, error)` when an attempt or a call raises, before the after_task hooks. An exception is logged.

        hook: a function or a coroutine function. It does not run for a cancelled task."""
        return self._hooks.add(self._hooks.on_failure, hook, "ctx", "error")

    def discover(self, module: str = "tasks") -> None:
        """Imports a module of each installed Django application, so that its functions are registered.

        module: its name (default "tasks"). `python -m hillock worker` imports "tasks" by itself, as does an app with no function."""
        if not _django.discover(module):
            raise RuntimeError("discover needs Django; set DJANGO_SETTINGS_MODULE, or call django.setup() first")

    def _handler(self, function: Function[..., Any, Any]) -> Handler:
        return self._hooks.wrap(function._handler())

    async def _start(self, client: Client, loop: Loop | None, timeout: float | None = None) -> None:
        self._forget_parent()
        if not self._functions:
            await asyncio.to_thread(_django.discover)
        if not self._functions:
            raise ValueError(f"{self.name} has no functions; add one with @app.register")
        if _django.configures_logging():  # by default, LOGGING disables the loggers of all modules that were imported before it
            log.disabled = False
        self._warn_of_reload()
        self._probe.start()
        try:
            await hop(loop or asyncio.get_running_loop(), self._hooks.start_worker())
            await hop(loop or asyncio.get_running_loop(), self._hooks.start())
            for function, how in list(self._functions.values()):
                await self._offer(client, loop, function, how, timeout)
            for function, how in list(self._functions.values()):
                if not function._served:  # registered while the start was waiting for the broker
                    await self._change(function, function, how)
            await self._share_queues(client, timeout)
            await _descriptions.store(client, {function.service: {**how["params"], **function._details()}
                                               for function, how in self._functions.values()})
            await self._periodic.reconcile(client)
            self._probe.unready = ""  # from here on, the client's probe decides
        except BaseException:
            await self._stop()
            raise

    def _warn_of_reload(self) -> None:
        """A module that runs again makes a new app. The old one is not stopped, because the code that serves it may still wait for it."""
        for old in _started:
            if not (old._entries and old._pid == self._pid and old.name == self.name and old._shared.key() == self._shared.key()):
                continue
            stale = [name for name, (function, _) in self._functions.items()
                     if name in old._functions and _running.redefines(inspect.unwrap(function), old._functions[name][0])]
            if stale:
                log.warning("%s: this process still serves an earlier definition of %s, which gets some of the tasks; "
                            "after a reload, stop the old app", self.name, ", ".join(stale))
        _started.add(self)

    async def _offer(self, client: Client, loop: Loop | None, function: Function[..., Any, Any], how: dict[str, Any],
                     timeout: float | None) -> None:
        function._served = True
        if function._provision:
            function._provision.start(loop)
        how = {**how, "params": _descriptions.with_details(how["params"], function._details())}
        entry = await _declared.serve(client, function, self._handler(function), self._entries, loop=loop, timeout=timeout, **how)
        if function._provision:
            client._live.follow_reservations(entry.declared["id"], function._provision.reserve)

    async def _share_queues(self, client: Client, timeout: float | None) -> None:
        hows = {function.service: how for function, how in self._functions.values()}
        await _declared.serve_queues_for_all_versions(client, self._entries, hows, timeout)

    async def _change(self, old: Function[..., Any, Any] | None, new: Function[..., Any, Any], how: dict[str, Any]) -> None:
        """Serves a function that was registered after the start. Running work of the one that it replaces gets the grace."""
        async def change() -> None:
            if self._entries:
                client, loop = self._entries[0][0], self._entries[0][1].loop
                self._withdraw(old)
                await self._offer(client, loop, new, how, None)
                await self._share_queues(client, None)
                await _descriptions.store(client, {new.service: {**how["params"], **new._details()}})
        while self._changing and not self._changing.done():
            await asyncio.wait([self._changing])

        # Its tasks start with the context variables of the worker, not with those of the code that has registered it.
        variables = self._entries[0][1].variables if self._entries else contextvars.copy_context()
        self._changing = start_task(asyncio.get_running_loop(), change(), variables)
        await self._changing

    def _withdraw(self, old: Function[..., Any, Any] | None) -> None:
        async def leave(client: Client, entry: Entry) -> None:
            await client.withdraw(entry, self.grace)
            client._live.followers.pop(entry.declared["id"], None)
            if old and old._provision and all(old is not function for function, _ in self._functions.values()):
                await old._provision.stop(self.grace)
        for pair in [pair for pair in self._entries if old and (pair[1].serves_for or pair[1].declared["service"]) == old.service]:
            self._entries.remove(pair)
            self._leaving.add(leaving := asyncio.create_task(leave(*pair)))
            leaving.add_done_callback(self._leaving.discard)

    def _withdraw_all(self) -> None:
        if self._entries:
            self._probe.unready = why_stopping(self._entries[0][0]._worker)
        for function, _ in self._functions.values():
            self._withdraw(function)

    async def _served(self) -> None:
        """Waits until the operator drains or stops this worker, or the functions are withdrawn. Raises why else it has ended."""
        while entries := list(self._entries):
            await asyncio.gather(*(client.served(entry) for client, entry in entries))
            if self._changing:
                await asyncio.wait([self._changing])
            if entries == self._entries:
                return

    def _forget_parent(self) -> None:
        """In a child of fork, what the parent serves is neither served nor stopped."""
        if self._pid != os.getpid():
            self._pid, self._entries, self._leaving, self._probe = os.getpid(), [], set(), Probe()
            self._changing = self._watching = self._stopping = self._hooks.loop = None

    async def _stop(self) -> None:
        self._forget_parent()
        if self._watching and self._watching is not asyncio.current_task():
            self._watching.cancel()
        if not self._stopping or self._stopping.done():
            self._stopping = asyncio.create_task(self._wind_down())
        await asyncio.shield(self._stopping)

    async def _wind_down(self) -> None:
        if self._changing and self._changing.cancel():
            await asyncio.wait([self._changing])
        self._withdraw_all()
        await asyncio.gather(*self._leaving)
        for function, _ in self._functions.values():
            function._served = False
        await asyncio.gather(*(function._provision.stop(self.grace) for function, _ in self._functions.values() if function._provision))
        try:
            if self._hooks.loop:
                await hop(self._hooks.loop, self._hooks.stop())
        finally:
            self._probe.stop()

    async def _enter(self, client: Client, loop: Loop) -> None:
        async def watch() -> None:
            try:
                await self._served()
            except Error as error:
                if not isinstance(error, Closed):
                    log.error("%s is no longer served: %s", self.name, error)
            await self._stop()
        await self._start(client, loop)
        self._watching = asyncio.create_task(watch())

    def __enter__(self) -> App:
        if runs_on(loop := background(COROUTINES)):
            raise RuntimeError(f"{self.name}: use `async with` in a coroutine function")
        self._shared.take_identity()
        self._shared.wait(functools.partial(self._enter, loop=loop))
        return self

    def __exit__(self, *_: object) -> None:
        block(background(), self._stop())

    async def __aenter__(self) -> App:
        self._shared.take_identity()
        await self._shared.do(functools.partial(self._enter, loop=asyncio.get_running_loop()))
        return self

    async def __aexit__(self, *_: object) -> None:
        await hop(background(), self._stop())

    async def _served_until_empty(self) -> None:
        waits = [asyncio.create_task(self._served()), asyncio.create_task(wait_until_empty(self._workers()))]
        try:
            await next(asyncio.as_completed(waits))
            self._withdraw_all()  # at once, so that no further task arrives
        finally:
            for wait in waits:
                wait.cancel()

    def _workers(self) -> set[Worker]:
        return {client._worker for client, _ in self._entries}

    async def _serve(self, ready: Callable[[], object], served: Callable[[], Coroutine[Any, Any, None]], *, patient: bool) -> None:
        """`patient`: the start waits for a broker without limit, and not only for the client's timeout."""
        self._shared.take_identity()
        try:
            await self._shared.do(functools.partial(self._start, loop=asyncio.get_running_loop(), timeout=NO_LIMIT if patient else None))
            ready()
            await hop(background(), served())
        finally:
            await self.__aexit__()

    async def serve(self, ready: Callable[[], object] = lambda: None, *, until_empty: bool = False) -> None:
        """Serves until it is cancelled, or the operator drains or stops this worker. It waits for a broker without limit.

        ready: called once the broker has accepted all functions. Default: nothing is called.
        until_empty: also return when no task is left that could start now. Delayed tasks, retries and tasks that other workers run do
            not count. It then raises Timeout if the broker is unreachable for the client's timeout, Permission without the permission
            `monitor` on a queue, and an Error named WRONG_STATE if tasks remain and none arrives for 30 s. Default False."""
        await self._serve(ready, self._served_until_empty if until_empty else self._served, patient=not until_empty)

    def run(self, *, until_empty: bool = False) -> None:
        """Serves until Ctrl-C, SIGTERM, or the operator's drain or stop. Running work then gets the app's `grace`.

        A second signal ends the process at once; in a notebook it interrupts the cell. When a spawned child of multiprocessing imports
        the main script, this returns at once.

        until_empty: also return when no task is left that could start now, as `serve` does. Default False."""
        def ready() -> None:
            print(f"{self.name} serves {', '.join(self._functions)}", file=sys.stderr)
        if not _running.is_being_imported_by_a_child():
            options = {"until_empty": True} if until_empty else {}  # a subclass may override `serve` without this parameter
            _running.until_signal(functools.partial(self.serve, ready, **options), self._withdraw_all)
