"""The forms in which one branch of a Python handler waits for others: which of them rest, and which are at work.

Usage: run.py scenarios_py_steps_joins BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import dataclasses
import functools
import gc
import importlib.util
import inspect
import io
import pickle
import sys
import threading
import time
import traceback
import weakref
from asyncio import gather as imported_gather
from asyncio import shield as imported_shield
from asyncio import wait as imported_wait
from unittest import mock

from broker import WAIT_S, Skip, equal, main, wait_until
from package import hillock, raises, refused
from step_support import DAY, on_broker, suspended_in

Context = hillock.Context
SLOW = 0.6  # seconds; longer than the first patience for a branch that cannot be judged
PACKAGE = hillock.__path__[0]
kept_gather = functools.partial(asyncio.gather)  # no wrapper reaches it


class Awaitable:
    def __init__(self, work):
        self.work = work

    def __await__(self):
        return self.work.__await__()


async def receive(ctx, name="go"):
    return await ctx.step.receive(name)


async def in_group(*members):
    if sys.version_info < (3, 11):
        return await asyncio.gather(*members)
    async with asyncio.TaskGroup() as group:
        for member in members:
            group.create_task(member)


async def in_pool(ctx):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        await asyncio.wrap_future(pool.submit(contextvars.copy_context().run, ctx.step.receive, "go"))


async def joining(join, work):
    await join(work)


async def limited_in_generator(ctx):
    yield await asyncio.wait_for(receive(ctx), DAY)


RESTING = {
    "task": lambda ctx: asyncio.create_task(receive(ctx)),
    "nested": lambda ctx: asyncio.gather(asyncio.gather(receive(ctx), asyncio.sleep(0)), receive(ctx, "b")),
    "awaitable": lambda ctx: asyncio.gather(Awaitable(receive(ctx))),
    "imported": lambda ctx: imported_gather(imported_shield(receive(ctx)), imported_wait([asyncio.create_task(receive(ctx, "b"))])),
    "first": lambda ctx: asyncio.wait([asyncio.create_task(receive(ctx, name)) for name in ("go", "b")], return_when="FIRST_COMPLETED"),
    "limited": lambda ctx: asyncio.wait_for(receive(ctx), DAY),
    "unlimited": lambda ctx: asyncio.wait_for(asyncio.gather(receive(ctx)), None),
    "group": lambda ctx: in_group(receive(ctx), in_group(receive(ctx, "b"))),
    "thread": lambda ctx: asyncio.to_thread(ctx.step.receive, "go"),
    "executor": lambda ctx: asyncio.get_running_loop().run_in_executor(None, ctx.step.receive, "go"),
    "pool": in_pool,
    "stranger": lambda ctx: contextvars.Context().run(asyncio.create_task, joining(asyncio.create_task, receive(ctx))),
    "generator": lambda ctx: limited_in_generator(ctx).__anext__(),
}


def outside_future():
    """It belongs to no task, as one of a connection that all handlers share."""
    loop = asyncio.get_running_loop()
    future = contextvars.Context().run(loop.create_future)
    loop.call_later(SLOW, future.set_result, None, context=contextvars.Context())
    return future


@functools.cache
def other_loop():
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


async def beside_a_group(ctx):
    if sys.version_info >= (3, 11):
        async with asyncio.TaskGroup() as group:
            group.create_task(receive(ctx, "b"))
            await asyncio.gather(outside_future())
            await receive(ctx)


async def through_queues(_):
    """Whenever one looks, both tasks are in `Queue.get`."""
    there, back = asyncio.Queue(), asyncio.Queue()

    async def echo():
        while True:
            back.put_nowait(await there.get())

    other, until = asyncio.create_task(echo()), time.monotonic() + SLOW
    while time.monotonic() < until:
        there.put_nowait(None)
        await back.get()
    other.cancel()


WORKING = {
    "gathered": lambda ctx: asyncio.gather(outside_future(), asyncio.sleep(0)),
    "raced": lambda ctx: asyncio.wait([outside_future(), asyncio.create_task(receive(ctx, "b"))], return_when="FIRST_COMPLETED"),
    "limited": lambda ctx: asyncio.wait_for(outside_future(), DAY),
    "shielded": lambda ctx: asyncio.shield(outside_future()),
    "foreign": lambda ctx: contextvars.Context().run(asyncio.ensure_future, asyncio.sleep(SLOW)),
    "executor": lambda ctx: asyncio.get_running_loop().run_in_executor(None, time.sleep, SLOW),
    "body": beside_a_group,
    "queues": through_queues,
    "by hand": lambda ctx: asyncio.Task(asyncio.sleep(SLOW)),
    "other loop": lambda ctx: asyncio.wrap_future(asyncio.run_coroutine_threadsafe(asyncio.sleep(SLOW), other_loop())),
}


def check_forms(app, run=None):
    """`run`: runs a coroutine on a loop of the handler's own."""
    async def resting(form: str, ctx: Context):
        await RESTING[form](ctx)

    async def working(form: str, ctx: Context):
        rest = asyncio.ensure_future(ctx.step.sleep("rest", DAY))
        await WORKING[form](ctx)
        await asyncio.gather(receive(ctx), rest)

    def register(handler):
        def plain(form: str, ctx: Context):
            run(handler(form, ctx))
        return app.register(plain if run else handler, name=handler.__name__, concurrency=len(RESTING) + len(WORKING))
    functions = [(register(resting), RESTING), (register(working), WORKING)]

    with app:
        tasks = {(function.service, form): function.submit(form) for function, forms in functions for form in forms}
        for name, task in tasks.items():
            suspended_in(task, "go")
            equal(task.show().deliveries, 1, f"the deliveries of {name}")


@on_broker
def each_form_suspends_once_and_only_at_rest(app, _):
    check_forms(app)


@on_broker
def the_forms_hold_on_a_loop_of_the_handler(app, _):
    check_forms(app, asyncio.run)


@on_broker
def the_forms_hold_with_the_task_factory_of_the_application(app, _):
    def wrapping(loop, coroutine, **named):
        async def traced():
            return await coroutine
        return asyncio.Task(traced(), loop=loop, **named)

    async def with_factory(work):
        asyncio.get_running_loop().set_task_factory(getattr(asyncio, "eager_task_factory", wrapping))
        await work
    check_forms(app, lambda work: asyncio.run(with_factory(work)))


async def cancel_other_tasks():
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)


@on_broker
def the_forms_hold_on_uvloop(app, _):
    if not importlib.util.find_spec("uvloop"):
        raise Skip("uvloop is not installed")
    uvloop = importlib.import_module("uvloop")

    def run(work):
        """`uvloop.run` is new in version 0.18."""
        with contextlib.closing(uvloop.new_event_loop()) as loop:
            try:
                loop.run_until_complete(work)
            finally:
                loop.run_until_complete(cancel_other_tasks())
    check_forms(app, run)


@on_broker
def a_task_of_uvloop_shows_its_own_coroutine(app, _):
    if not importlib.util.find_spec("uvloop"):
        raise Skip("uvloop is not installed")
    uvloop = importlib.import_module("uvloop")

    @app.register
    def shows():
        with contextlib.closing(uvloop.new_event_loop()) as loop:
            loop.run_until_complete(task := loop.create_task(work := asyncio.sleep(0)))
        return task.get_coro() is work
    with app:
        equal(shows.submit().result(WAIT_S), True, "the result")


@on_broker
def a_handler_is_at_work_after_a_failed_gather(app, _):
    """The other member goes on waiting in its step, but the handler no longer waits for it."""
    async def failing():
        raise KeyError

    @app.register
    async def recovers(ctx: Context):
        try:
            await asyncio.gather(ctx.step.receive("go"), failing())
        except KeyError:
            await outside_future()
        return "recovered"
    with app:
        equal((task := recovers.submit()).result(WAIT_S), "recovered", "the result")
        equal(task.show().deliveries, 1, "the deliveries")


@on_broker
def each_kind_of_handler_is_a_branch(app, _):
    async def work(ctx):
        rest = asyncio.ensure_future(ctx.step.sleep("rest", DAY))
        await asyncio.sleep(SLOW)
        await asyncio.gather(receive(ctx), rest)

    @app.register
    async def generator(ctx: Context):
        yield await work(ctx)

    @app.register
    def decorated(ctx: Context):
        return work(ctx)
    with app:
        for task in [generator.submit(), decorated.submit()]:
            suspended_in(task, "go")
            equal(task.show().deliveries, 1, f"the deliveries of {task.function.service}")


@on_broker
def forms_without_notes_suspend_and_end(app, _):
    forms = {
        "kept": lambda ctx: kept_gather(receive(ctx)),
        "gather": lambda ctx: asyncio.gather(receive(ctx), receive(ctx, "b")),
        "by hand": lambda ctx: asyncio.Task(receive(ctx)),
        "gathered by hand": lambda ctx: asyncio.Task(joining(asyncio.gather, asyncio.Task(receive(ctx)))),
        "joined by hand": lambda ctx: asyncio.wait_for(asyncio.gather(asyncio.Task(receive(ctx))), DAY),
        **{name: RESTING[name] for name in ("task", "group", "thread")},
    }

    @app.register(concurrency=2 * len(forms))
    async def waits(form: str, by_hand: bool, ctx: Context):
        async def branch():
            await forms[form](ctx)
        await (asyncio.Task(branch()) if by_hand else branch())
    with app:
        tasks = [waits.submit(form, by_hand) for form in forms for by_hand in (True, False)]
        for task in tasks:
            suspended_in(task, "go")
            task.send("b")
            task.send("go")
        for task in tasks:
            task.result(WAIT_S)


@on_broker
def a_member_of_an_eager_group_of_anyio_is_not_cut_off(app, _):
    """anyio makes those with `asyncio.Task(...)`."""
    if sys.version_info < (3, 12) or not importlib.util.find_spec("anyio"):
        raise Skip("it needs Python 3.12 and anyio")
    anyio = importlib.import_module("anyio")

    @app.register
    def eager(in_body: bool, ctx: Context):
        async def slow():
            await asyncio.sleep(SLOW)
            await outside_future()
            await receive(ctx)

        async def group():
            asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
            async with anyio.create_task_group() as members:
                members.start_soon(slow)
                await receive(ctx, "b") if in_body else members.start_soon(receive, ctx, "b")
        asyncio.run(group())
    with app:
        for task in [eager.submit(False), eager.submit(True)]:
            suspended_in(task, "go")
            equal(task.show().deliveries, 1, "the deliveries")


@on_broker
def a_step_before_the_start_of_a_member_of_anyio_suspends(app, _):
    if not importlib.util.find_spec("anyio"):
        raise Skip("anyio is not installed")
    anyio = importlib.import_module("anyio")

    @app.register
    async def starts(ctx: Context):
        async def member(task_status):
            await asyncio.sleep(SLOW)
            task_status.started(await receive(ctx))
        async with anyio.create_task_group() as members:
            return await members.start(member)
    with app:
        suspended_in(task := starts.submit(), "go")
        equal(task.show().deliveries, 1, "the deliveries")
        task.send("go", 7)
        equal(task.result(WAIT_S), 7, "the result")


LIBRARY = """
import asyncio

async def later(seconds, function):
    await asyncio.sleep(seconds)
    await function()
"""


@on_broker
def a_task_that_was_taken_for_no_branch_is_replayed_for(app, _):
    library = {}
    exec(compile(LIBRARY, "/venv/site-packages/timers.py", "exec"), library)
    kept = []

    @app.register
    async def asks(by_hand: bool, depth: int, ctx: Context):
        async def ask(depth=depth):
            if depth:
                return await asyncio.gather(ask(depth - 1))
            await ctx.step.run("ask", lambda: asks.task(ctx.task).asend("answer", 42))
        kept.append((asyncio.Task if by_hand else asyncio.create_task)(library["later"](SLOW, ask)))
        return await ctx.step.receive("answer")
    with app:
        tasks = [asks.submit(by_hand, depth) for by_hand in (True, False) for depth in range(3)]
        equal([task.result(WAIT_S) for task in tasks], [42] * 6, "the results")


@on_broker
def tasks_that_are_made_by_hand_get_the_cancellation(app, _):
    ran = []

    @app.register
    async def book(detached: bool, ctx: Context):
        places = asyncio.Semaphore(1)

        async def branch(number):
            async with places:
                await ctx.step.run(f"pay-{number}", lambda: ran.append(number))

        async def slow():
            await asyncio.sleep(SLOW)
            await branch(1)
        await ctx.step.run("cancel", book.task(ctx.task).acancel)
        tasks = [asyncio.Task(work) for work in ([slow()] if detached else map(branch, range(1, 5)))]
        with contextlib.suppress(hillock.Cancelled):
            await ctx.step.run("first", int)
        raise (await asyncio.gather(*tasks, return_exceptions=True))[-1] or hillock.Permanent("it has paid")
    with app, mock.patch("hillock._steps._waiting.PATIENCE_MAX", DAY):
        for detached in (False, True):
            with raises("CANCELLED"):
                book.submit(detached).result(WAIT_S)
    equal(ran, [], "the steps after the cancellation")


@on_broker
def tasks_of_the_application_do_not_delay_a_cancellation(app, _):
    """It runs first, so that one task is older than the wrappers."""
    kept = []

    @app.register
    async def book(ctx: Context):
        await asyncio.sleep(0)
        kept.append(contextvars.Context().run(asyncio.Task, background()))
        await ctx.step.run("cancel", book.task(ctx.task).acancel)
        await ctx.step.run("pay", int)

    async def background():
        await asyncio.sleep(DAY)

    async def serve():
        kept.extend([asyncio.Task(background()), asyncio.create_task(background())])
        async with app:
            kept.append(asyncio.create_task(background()))
            with raises("CANCELLED"):
                await (await book.asubmit()).aresult(WAIT_S)
    with mock.patch("hillock._steps._waiting.PATIENCE_MAX", DAY):
        asyncio.run(serve())


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    pass


@on_broker
def the_wrappers_change_nothing_for_a_handler(app, _):
    async def fail():
        raise Frozen

    @app.register
    async def ordinary():
        loop = asyncio.get_running_loop()
        equal(loop.get_task_factory(), None, "the task factory")
        assert inspect.iscoroutinefunction(asyncio.wait_for) and inspect.iscoroutinefunction(asyncio.wait)

        sleeper = asyncio.create_task(asyncio.sleep(DAY), name="sleeper")
        equal(inspect.getcoroutinestate(sleeper.get_coro()), inspect.CORO_CREATED, "the state")
        await asyncio.sleep(0)
        assert "coro=<sleep()" in repr(sleeper) and sleeper.get_stack()[0].f_code.co_name == "sleep", sleeper
        assert inspect.iscoroutine(sleeper.get_coro()) and repr(sleeper.get_coro()).startswith("<coroutine object sleep"), sleeper
        assert weakref.ref(sleeper.get_coro())() is sleeper.get_coro()
        sleeper.print_stack(file=(printed := io.StringIO()))
        assert "in sleep" in printed.getvalue() and "_tracking" not in printed.getvalue(), printed.getvalue()
        sleeper.cancel()
        await asyncio.wait(iter([sleeper]))
        assert sleeper.cancelled()

        twice = asyncio.sleep(0, 7)
        equal((await asyncio.gather(twice, twice), await asyncio.gather()), ([7, 7], []), "the results")
        with refused(TypeError):
            loop.create_task(7)
        with refused(TypeError):
            await asyncio.wait(sleeper)
        try:
            await asyncio.wait_for(fail(), DAY)
        except Frozen:
            return await asyncio.to_thread(lambda: threading.current_thread().is_alive())
    with app:
        equal(ordinary.submit().result(WAIT_S), True, "the result")


async def receives(ctx: Context):
    await receive(ctx)


def in_a_handler(test):
    @functools.wraps(test)
    def run(app, _):
        function = app.register(test)
        app.register(receives)  # the worker wraps asyncio for it
        with app:
            function.submit().result(WAIT_S)
    return on_broker(run)


def from_python_3_11(test):
    @functools.wraps(test)
    def run(directory):
        if sys.version_info < (3, 11):
            raise Skip("it needs Python 3.11")
        test(directory)
    return run


@in_a_handler
async def the_proxy_stands_for_its_coroutine():
    work = asyncio.sleep(0)
    task = asyncio.create_task(work)
    proxy = asyncio.Task.get_coro(task)  # as a task factory gets it
    assert proxy == work and work == proxy and proxy in {work}
    assert inspect.iscoroutine(proxy) and repr(proxy) == repr(work) and weakref.ref(proxy)() is proxy
    proxy.__qualname__ = "renamed"
    equal(work.__qualname__, "renamed", "the name")
    await task


@in_a_handler
async def a_task_that_nothing_refers_to_is_collected():
    loop = asyncio.get_running_loop()

    async def wait(join):
        loop.call_later(DAY, int)  # it keeps a copy of the task's context variables
        await join(loop.create_future())

    joins = [lambda future: future, asyncio.gather, asyncio.shield, lambda future: asyncio.wait([future]),
             lambda future: asyncio.wait_for(future, None), lambda future: in_group(joining(asyncio.shield, future))]
    tasks = weakref.WeakSet([make(wait(join)) for join in joins for make in (asyncio.create_task, asyncio.Task)])
    for _ in range(2):
        await asyncio.sleep(0)
    with mock.patch.object(loop, "call_exception_handler"):  # it would log each of them
        gc.collect()
    equal(list(tasks), [], "the tasks")


@in_a_handler
async def a_task_shows_only_its_own_coroutine():
    loop = asyncio.get_running_loop()
    never = loop.create_future()
    works = [asyncio.sleep(DAY), asyncio.wait([never]), asyncio.wait_for(asyncio.shield(never), DAY), in_group(asyncio.sleep(DAY))]
    tasks = [loop.create_task(work) for work in works]

    await asyncio.sleep(0)
    for task, work in zip(tasks, works):
        assert task.get_coro() is work, task
        task.print_stack(file=(printed := io.StringIO()))
        assert PACKAGE not in printed.getvalue() and f"in {work.__name__}" in printed.getvalue(), printed.getvalue()
        task.cancel()


@in_a_handler
async def a_finished_task_is_freed_without_a_collection():
    gc.disable()
    try:
        task = asyncio.create_task(asyncio.sleep(0))
        kept = weakref.WeakSet([task, task.get_coro()])
        await task
        del task
        await asyncio.sleep(0)
        equal(list(kept), [], "what is kept")
    finally:
        gc.enable()


@from_python_3_11
@in_a_handler
async def a_traceback_shows_no_wrapper():
    async def fail():
        raise LookupError

    async def fail_when_cancelled():
        try:
            asyncio.current_task().cancel()
            await asyncio.sleep(DAY)
        finally:
            await fail()

    loop = asyncio.get_running_loop()
    forms = [lambda: asyncio.create_task(fail()), lambda: asyncio.gather(fail()), lambda: asyncio.wait([]), lambda: in_group(fail()),
             lambda: asyncio.wait_for(fail(), DAY), lambda: asyncio.wait_for(asyncio.sleep(DAY), 0), lambda: asyncio.wait_for(fail(), None),
             lambda: asyncio.to_thread(int, "x"), lambda: asyncio.gather(7), lambda: asyncio.wait_for(7), lambda: asyncio.wait(7),
             lambda: asyncio.create_task(fail_when_cancelled()), lambda: loop.create_task(7), lambda: asyncio.TaskGroup().create_task(7),
             threading.main_thread().start]

    printed = []
    for form in forms:
        try:
            await form()
        except Exception:
            printed.append(traceback.format_exc())
    equal((len(printed), [text for text in printed if PACKAGE in text]), (len(forms), []), "the tracebacks, and those with a wrapper")

    await asyncio.wait([failed := asyncio.create_task(fail())])
    equal([frame.f_code.co_name for frame in failed.get_stack()], ["fail"], f"the stack of {failed.exception()!r}")


@in_a_handler
async def wrapped_functions_can_be_pickled():
    for function in kept_gather.func, asyncio.gather, imported_shield, asyncio.wait:
        assert pickle.loads(pickle.dumps(function)) is function


@in_a_handler
async def a_context_of_the_application_stays_empty():
    if sys.version_info >= (3, 11):
        await asyncio.create_task(asyncio.sleep(0), context=(variables := contextvars.Context()))
        equal(list(variables), [], "its variables")


@in_a_handler
async def the_default_executor_gets_the_name_and_the_arguments():
    class Executor(concurrent.futures.ThreadPoolExecutor):
        def submit(self, function, *args):
            return super().submit(lambda: (function.__name__, args, function(*args)))

    loop = asyncio.get_running_loop()
    loop.set_default_executor(Executor())
    try:
        equal(await loop.run_in_executor(None, abs, -1), ("abs", (-1,), 1), "what it has got")
        loop.set_debug(True)
        with refused(TypeError):
            loop.run_in_executor(None, asyncio.sleep, 0)
    finally:
        loop.set_debug(False)
        loop.set_default_executor(concurrent.futures.ThreadPoolExecutor())


@on_broker
def the_notes_of_a_long_handler_do_not_grow(app, _):
    @app.register
    async def busy(ctx: Context):
        for _ in range(20):
            await asyncio.gather(asyncio.wait_for(asyncio.to_thread(int), DAY), in_group(asyncio.sleep(0)))
            asyncio.create_task(asyncio.sleep(DAY)).cancel()
        await asyncio.sleep(0)
        notes = ctx._job.notes
        return [len(notes.tasks), len(notes.joins), len(notes.sources)]
    with app:
        equal(busy.submit().result(WAIT_S), [1, 0, 0], "the tasks, joins and sources")


@on_broker
def calls_and_batches_get_no_notes(app, _):
    async def is_untouched():
        work = asyncio.sleep(0)
        task = asyncio.create_task(work)
        is_same = asyncio.Task.get_coro(task) is work
        await asyncio.gather(task)
        return is_same and hillock.current_task()._job.notes is None

    @app.register
    async def single():
        return await is_untouched()

    @app.batch(1)
    async def several(number: list[int]):
        return [await is_untouched()]
    with app:
        equal((single.call(), several.submit(1).result(WAIT_S)), (True, True), "the results")


@from_python_3_11
@on_broker
def the_traceback_of_a_handler_shows_no_proxy(app, _):
    files = []

    class Traced(hillock.Permanent):
        def __str__(self):
            files.extend(frame.f_code.co_filename for frame, _ in traceback.walk_tb(self.__traceback__))
            return "no"

    @app.register
    async def fails(waits: bool):
        if waits:
            await asyncio.sleep(0)
        raise Traced("no")
    with app:
        for waits in (False, True):
            with raises("PERMANENT"):
                fails.submit(waits).result(WAIT_S)
    assert __file__ in files and not [file for file in files if file.startswith(f"{PACKAGE}/_tracking")], files


class Value:
    pass


@on_broker
def the_first_future_of_a_handler_is_not_kept(app, _):
    values = weakref.WeakSet()

    async def make(fails=False):
        values.add(value := Value())
        if fails:
            raise hillock.Permanent("no")
        return value

    @app.register
    async def drops():
        await asyncio.create_task(make())
        await asyncio.sleep(0)
        return len(values)

    @app.register
    async def fails():
        await asyncio.create_task(make(fails=True))
    gc.disable()
    try:
        with app:
            equal(drops.submit().result(WAIT_S), 0, "the values that are kept")
            with raises("PERMANENT"):
                fails.submit().result(WAIT_S)
            wait_until(lambda: not values, "the locals are freed without a collection")
    finally:
        gc.enable()


main([tasks_of_the_application_do_not_delay_a_cancellation,
      each_form_suspends_once_and_only_at_rest, the_forms_hold_on_a_loop_of_the_handler,
      the_forms_hold_with_the_task_factory_of_the_application, the_forms_hold_on_uvloop, forms_without_notes_suspend_and_end,
      a_task_that_was_taken_for_no_branch_is_replayed_for, tasks_that_are_made_by_hand_get_the_cancellation,
      each_kind_of_handler_is_a_branch, the_wrappers_change_nothing_for_a_handler, the_notes_of_a_long_handler_do_not_grow,
      a_member_of_an_eager_group_of_anyio_is_not_cut_off,
      calls_and_batches_get_no_notes, the_first_future_of_a_handler_is_not_kept, a_step_before_the_start_of_a_member_of_anyio_suspends,
      the_proxy_stands_for_its_coroutine, wrapped_functions_can_be_pickled, a_context_of_the_application_stays_empty,
      a_task_that_nothing_refers_to_is_collected,
      a_task_shows_only_its_own_coroutine, a_finished_task_is_freed_without_a_collection,
      a_task_of_uvloop_shows_its_own_coroutine, the_default_executor_gets_the_name_and_the_arguments,
      a_traceback_shows_no_wrapper,
      a_handler_is_at_work_after_a_failed_gather, the_traceback_of_a_handler_shows_no_proxy])
