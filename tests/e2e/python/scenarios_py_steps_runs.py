"""Races, rounds, timeouts and messages at the start of a task, where the shared cases do not reach: arguments, keys and older brokers.

Usage: run.py scenarios_py_steps_runs BUILD_DIR [TEST...]"""

import asyncio
import contextlib
import datetime
import importlib
import pathlib
import threading
from collections.abc import Iterator
from unittest import mock

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from package import hillock, raises, refused
from step_support import DAY, journal, new_app, on_both, on_broker, suspended_in

Context = hillock.Context
STEPS2 = 1 << 17


def request(function: "hillock.Remote", verb: str, **fields: object) -> dict:
    return function._shared.wait(lambda client: client.request(verb, **fields))


def fail() -> None:
    raise hillock.Permanent("no")


@on_both
def a_submission_with_a_message_reaches_the_one_open_run(app: "hillock.App") -> None:
    day = datetime.date(2030, 1, 2)

    @app.register
    def order(ctx: Context) -> list[object]:
        paid = [ctx.step.receive(f"paid-{n}", topic="paid") for n in range(2)]
        assert ctx.step.close_inbox("close")
        ctx.step.wait("shipped", [ctx.step.submit("ship", ship)])
        return paid
    may_ship = threading.Event()
    ship = app.register(lambda: may_ship.wait(WAIT_S), name="ship")

    def pay(value: object) -> "hillock.Task":
        return order.options(unique="order-17", message=("paid", value)).submit()
    with app:
        equal((first := pay(day)).id, pay(None).id, "the task with the key")
        suspended_in(first, "shipped")
        equal((second := pay(1)).id, pay(2).id, "the task that has taken the key")
        equal(second.show().deliveries, 0, "its deliveries while the first is open")
        may_ship.set()
        equal([first.result(WAIT_S), second.result(WAIT_S)], [[day, None], [1, 2]], "the messages")
        if order._shared.url != "mock://":  # that refuses no repair
            with raises("WRONG_STATE", "would be submitted again"):
                first.rerun()
        suspended_in(order.task(order._shared.wait(lambda client: client.rerun(first.id, force=True))), "paid-0")


@on_both
def a_message_for_a_cancelled_run_starts_the_next_one(app: "hillock.App") -> None:
    @app.register
    def order(ctx: Context) -> object:
        undo = ctx.step.compensation()
        try:
            return ctx.step.receive("paid")
        except hillock.Cancelled:
            return undo.receive("refunded")

    def send(topic: str, value: int) -> "hillock.Task":
        return order.options(unique="order-17", message=(topic, value)).submit()
    with app:
        suspended_in(first := send("placed", 1), "paid")
        first.cancel()
        suspended_in(first, "refunded")
        equal(order.options(unique="order-17").submit().id, first.id, "the task for a submission without a message")
        equal((second := send("paid", 2)).id == first.id, False, "the cancelled task has got the message")

        second.cancel()
        wait_until(second.ready, "the end of the second run")
        equal(order.options(unique="order-17").submit().id, first.id, "the task that has the key again")
        equal((third := send("paid", 3)).state, "scheduled", "the third run")
        first.send("refunded", 0)
        equal([first.result(WAIT_S), third.result(WAIT_S)], [0, 3], "the results")


def a_message_at_the_start_is_refused_where_it_cannot_work(_: pathlib.Path) -> None:
    with new_app("mock://") as app:
        order = app.register(lambda: None, name="order")
        for kind, words, use in (
            (ValueError, "message needs unique", lambda: order.options(message=("paid", 1)).submit()),
            (TypeError, "a pair of a topic and a value", lambda: order.options(unique="a", message="ab")),
            (ValueError, "a topic must have", lambda: order.options(unique="a", message=("", 1))),
            (hillock.Error, "then use send", lambda: order.options(unique="a", message=("paid", "x" * 16_370)).submit()),
            (hillock.Error, "then use send", lambda: order.options(unique="a", message=("paid", "x" * 100_000)).submit()),
            (TypeError, "a call has no inbox", lambda: order.options(message=("paid", 1)).call()),
            (TypeError, "outbox cannot have the option 'message'",
             lambda: order.options(unique="a", message=("paid", 1)).submit_in(None)),
            (TypeError, "periodic task cannot have", lambda: app.periodic(every=60)(order.options(unique="a", message=("paid", 1)).s())),
        ):
            with importlib.import_module("hillock.testing").outbox(), refused(kind, words):
                use()


@on_both
def an_attempt_is_stopped_at_its_timeout_and_retried(app: "hillock.App") -> None:
    stopped = []

    async def hang() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            stopped.append(True)

    async def own_timeout() -> None:
        raise asyncio.TimeoutError

    @app.register
    def plain(ctx: Context) -> list[object]:
        ends = [ctx.step.run("quick", lambda: asyncio.sleep(0, "quick"), timeout=WAIT_S)]
        for name, function, timeout in (("hang", hang, 0.01), ("over", hang, -1), ("own", own_timeout, WAIT_S)):
            try:
                ctx.step.run(name, function, timeout=timeout, max_attempts=2, backoff=0)
            except hillock.StepFailed as error:
                ends.append((error.reason.name, error.attempts))
        return ends
    with app:
        equal(plain.submit().result(WAIT_S), ["quick", ("TIMEOUT", 2), ("TIMEOUT", 2), ("INTERNAL", 2)], "the outcomes")
    equal(len(stopped), 2, "the attempts that were stopped")


def a_plain_lambda_with_a_timeout_is_refused_but_does_not_run_twice(_: pathlib.Path) -> None:
    charges = []
    with new_app("mock://") as app:
        @app.register
        def order(ctx: Context) -> None:
            ctx.step.run("charge", lambda: charges.append(ctx.attempt), timeout=WAIT_S if ctx.attempt == 1 else None)
        with app:
            with raises("PERMANENT", "a plain function cannot be stopped"):
                (task := order.submit()).result(WAIT_S)
            request(order, "task retry", tasks=[task])
            task.result(WAIT_S)
    equal(charges, [1], "the deliveries that have charged")


def type_notes_leave_room_for_the_message(_: pathlib.Path) -> None:
    values = {str(number): [(1,), {2}, datetime.date(2030, 1, 2)][number % 3] for number in range(1000)}
    with new_app("mock://") as app:
        @app.register
        def order(values: object, ctx: Context) -> object:
            return values, len(ctx.step.receive("paid"))
        with app:
            equal(order.options(unique="a", message=("paid", "x" * 16_100)).submit(values).result(WAIT_S), (values, 16_100), "the result")


def misuse_is_final_but_the_arguments_of_a_finished_step_do_not_matter(_: pathlib.Path) -> None:
    with new_app("mock://") as app:
        code, child = [None], app.register(lambda number: number, name="child")

        @app.register
        def changing(ctx: Context) -> object:
            return code[0](ctx.step)
        with app:
            for words, code[0] in {
                "a plain function cannot be stopped": lambda step: step.run("a", fail, timeout=1),
                "a lambda that returns a coroutine": lambda step: step.run("a", lambda: 1, timeout=1),
                "at least one topic or child": lambda step: step.race("a"),
                "topics must be a list": lambda step: step.race("a", "yes"),
                "a topic must have": lambda step: step.race("a", ["y\nes"]),
                "the carried value": lambda step: step.continue_as_new(object()),
                "closed its inbox": lambda step: step.close_inbox("a") and step.continue_as_new(),
                "option message": lambda step: step.submit("a", child.options(message=("paid", 1)), 1),
            }.items():
                with raises("PERMANENT", words):
                    changing.submit().result(WAIT_S)

            def steps(step: "hillock.Steps", time: float, *arguments: int) -> object:
                step.run("a", int, backoff=time), step.sleep("b", time), step.receive("c", timeout=time), step.race("d", ["d"], (), time)
                return step.wait("f", [step.submit("e", child, *arguments)]), step.receive("go")
            code[0] = lambda step: steps(step, 0, 7)
            suspended_in(task := changing.submit(), "go")
            code[0] = lambda step: steps(step, float("nan"))
            task.send("go", 1)
            equal(task.result(WAIT_S), ([7], 1), "the result")


def the_mock_skips_the_timeout_of_a_race_for_one_round(_: pathlib.Path) -> None:
    with new_app("mock://") as app:
        @app.register
        def races(ctx: Context) -> object:
            winner = ctx.step.race("first", ["yes", "no"], timeout=DAY, returns=float)
            return winner or ctx.step.continue_as_new()
        with app:
            suspended_in(task := races.submit(), "first")
            importlib.import_module("hillock.testing").time_out(task, "first")
            wait_until(lambda: journal(task)[0][0] == "continue", "the second round")
            suspended_in(task, "first")
            task.send("no", 2)
            equal(repr(task.result(WAIT_S)), repr(hillock.Winner("no", 2.0)), "the winner")


@on_both
def a_round_ends_after_its_running_steps_and_loses_no_message(app: "hillock.App") -> None:
    ran = []

    @app.register
    async def rounds(ctx: Context) -> object:
        if day := await ctx.step.carried():
            return day, await ctx.step.receive("late")
        began = asyncio.Event()

        async def slow() -> None:
            began.set()
            await rounds.task(ctx.task).asend("late", "kept")
            ran.append("slow")

        async def branch() -> None:
            await ctx.step.run("slow", slow)
            await asyncio.gather(ctx.step.run("next", lambda: ran.append("next")), ctx.step.receive("late"))

        async def end() -> None:
            await began.wait()
            await ctx.step.continue_as_new(datetime.date(2030, 1, 2))
        await asyncio.gather(branch(), end())
    with app:
        equal((rounds.submit().result(WAIT_S), ran), ((datetime.date(2030, 1, 2), "kept"), ["slow"]), "the result and the steps")


@on_both
def a_refused_round_is_stored_once_under_a_name_that_is_otherwise_free(app: "hillock.App") -> None:
    @app.register
    def refused_twice(ctx: Context) -> list[tuple[str, str]]:
        ctx.step.run("cancel", lambda: bool(refused_twice.task(ctx.task).cancel()))
        for _ in range(2):
            with raises("CANCELLED"):
                ctx.step.continue_as_new()
        return [entry for entry in journal(refused_twice.task(ctx.task)) if entry[0] == "continue_as_new"]

    @app.register
    def takes_the_name(continues: bool, ctx: Context) -> str:
        ctx.step.sleep("continue_as_new", 0)
        return ctx.step.continue_as_new() if continues else "done"
    with app:
        equal(refused_twice.submit().result(WAIT_S), [("continue_as_new", "Cancelled")], "the entries")
        equal(takes_the_name.submit(False).result(WAIT_S), "done", "the result")
        with raises("PERMANENT", "needs this name"):
            takes_the_name.submit(True).result(WAIT_S)


@on_both
def only_a_handler_that_was_slow_between_steps_asks_for_a_cancellation(app: "hillock.App") -> None:
    child = app.register(lambda: None, name="child")

    @app.register
    def pauses(seconds: float, submits: bool, ctx: Context) -> str:
        ctx.step.run("first", int)
        pauses.task(ctx.task).cancel()
        ctx.step._replay.lease.replied_at -= seconds
        try:
            _ = ctx.step.submit("second", child) if submits else ctx.step.run("second", int)
        except hillock.Cancelled:
            return "cancelled"
        return "started"
    with app, mock.patch("hillock._steps._replay.REPLY_AGE_MAX", DAY):
        for submits in False, True:
            equal([pauses.submit(seconds, submits).result(WAIT_S) for seconds in (0, 2 * DAY)], ["started", "cancelled"], "the outcomes")


@on_both
def a_key_is_never_that_of_an_earlier_round_or_of_a_step_that_was_reset(app: "hillock.App") -> None:
    keys = []

    @app.register
    def plain(ctx: Context) -> None:
        key = ctx.step.key("charge")
        ctx.step.run("charge", lambda: keys.append(key.split("-")[1]))
        if not ctx.step.carried():
            ctx.step.continue_as_new(True)
        ctx.step.run("ship", fail)

    @app.register
    async def awaited(continues: bool, ctx: Context) -> None:
        await ctx.step.run("charge", ctx.step.key("charge").upper)
        await (ctx.step.continue_as_new() if continues else ctx.step.run("ship", fail))

    @app.register
    def without_steps(ctx: Context) -> None:
        ctx.step.key("charge")
        if ctx.attempt == 1:
            raise hillock.Retry(0)
        without_steps.task(ctx.task).cancel()
        wait_until(lambda: ctx.cancelled, "the signal that only a task without steps gets")
        ctx.check()
    with app:
        for task in (first := plain.submit()), (second := awaited.submit(False)):
            wait_until(lambda task=task: task.state == "dead", "the dead letter")
            request(plain, "task retry", tasks=[task], from_step="charge", force=True)
            wait_until(lambda task=task: task.state == "dead", "the dead letter")
        equal(keys, [f"{first.id}", f"{first.id}.1", f"{first.id}.2"], "the keys")
        for task in second, awaited.submit(True):
            with raises("PERMANENT", "call step.carried() first"):
                task.result(WAIT_S)
        with raises("CANCELLED"):
            without_steps.submit().result(WAIT_S)


@on_both
def a_slow_step_is_shown_as_running_also_after_the_entry_of_another(app: "hillock.App") -> None:
    may_end = {"a": threading.Event(), "b": threading.Event()}

    @app.register
    async def slow(ctx: Context) -> None:
        await asyncio.gather(*(ctx.step.run(name, lambda name=name: asyncio.to_thread(may_end[name].wait, WAIT_S)) for name in may_end))
    with app:
        task = slow.submit()
        for running in (["a", "b"], ["b"]):
            wait_until(lambda running=running: request(slow, "task show", tasks=[task])["tasks"][0]["running_steps"].split() == running,
                       f"the running steps {running}")
            may_end[running[0]].set()
        task.result(WAIT_S)


@on_both
def a_parent_is_woken_only_when_all_its_children_have_ended(app: "hillock.App") -> None:
    @app.register(concurrency=4)
    async def child(number: int) -> int:
        return number

    @app.register
    async def parent(ctx: Context) -> int:
        children = await asyncio.gather(*(ctx.step.submit(f"child-{n}", child, n) for n in range(1000)))
        return sum(await ctx.step.wait("all", children))
    with app:
        equal((task := parent.submit()).result(WAIT_S), 499_500, "the result")
        assert task.show().deliveries <= 2, task.show()


@on_broker
def an_attempt_is_no_longer_the_last_once_a_step_is_stored(app: "hillock.App", broker: Broker) -> None:
    def attempts(first_fails: bool, ctx: Context) -> list[bool]:
        if ctx.attempt == 1:
            raise OSError("once") if first_fails else hillock.Retry(0)
        before = ctx.last_attempt
        ctx.step.run("a", int)
        return [before, ctx.last_attempt]
    twice, once = (app.register(attempts, name=f"most{most}", max_attempts=most, backoff=0) for most in (2, 1))
    by_queue = app.register(attempts, name="by_queue")
    broker.run("queue", "create", "s.by_queue", "--max-attempts", 1)
    with app:
        tasks = [twice.submit(True), once.submit(False), by_queue.submit(False)]
        equal([task.result(WAIT_S) for task in tasks], [[True, False], [True, True], [True, True]], "last_attempt around a step")


@contextlib.contextmanager
def older_mock(announces_steps2: bool) -> Iterator["hillock.App"]:
    """It refuses what version 0.4.0 does not know. With the feature in its Welcome it is like a cluster during its upgrade."""
    module = importlib.import_module("hillock._mock._broker")
    send, append, add = module.Session.send, module.Journals.append, module.Broker.add

    def old_send(session: object, *arguments: object, **values: int) -> None:
        if "features" in values and not announces_steps2:
            values["features"] &= ~STEPS2
        send(session, *arguments, **values)

    def old_append(journals: object, stored: object, entry: "hillock._steps._entries.Entry") -> None:
        if entry.kind in ("Race", "Close") or (entry.kind == "Wait" and entry.value):
            raise module.lack("this entry")
        append(journals, stored, entry)

    def old_add(broker: object, raw_head: bytes, head: dict, payload: bytes) -> object:
        assert announces_steps2 or not head["compensation"]  # during an upgrade, a cluster takes it for an ordinary child
        return add(broker, raw_head, head, payload)
    with mock.patch.object(module.Session, "send", old_send), mock.patch.object(module.Journals, "append", old_append):
        with mock.patch.object(module.Broker, "add", old_add), new_app("mock://") as app:
            yield app


def an_older_broker_counts_the_first_end_of_a_child_and_runs_compensation(_: pathlib.Path) -> None:
    for announces_steps2 in (False, True):
        with older_mock(announces_steps2) as app:
            @app.register
            def child(ctx: Context) -> None:
                if ctx.attempt == 1:
                    fail()

            @app.register
            def parent(ctx: Context) -> None:
                undo = ctx.step.compensation()
                refund = undo.submit("refund", child)
                undo.receive("go")
                ctx.step.wait("refunded", [refund])
            with app:
                suspended_in(task := parent.submit(), "go")
                wait_until(lambda: child.task(2).state == "dead", "the dead letter")
                request(child, "task retry", tasks=[2])
                child.task(2).result(WAIT_S)
                task.send("go")
                with raises("DEPENDENCY", "task 2 is a dead letter"):
                    task.result(WAIT_S)


def an_older_broker_is_named_as_the_cause(_: pathlib.Path) -> None:
    with older_mock(False) as app:
        @app.register
        def uses(method: str, arguments: list[object], ctx: Context) -> None:
            getattr(ctx.step, method)(*arguments)
        with raises("UNSUPPORTED", "too old for the option message"):  # it is offered before the Welcome
            uses.options(unique="a", message=("paid", 1)).submit("carried", [])
        with app:
            for method, arguments in {"race": ["a", ["a"]], "close_inbox": ["a"], "continue_as_new": []}.items():
                wait_until((task := uses.submit(method, arguments)).ready, "the dead letter")
                contains(task.show().error, f"step.{method} needs a broker of version 0.5.0")
            with raises("UNSUPPORTED", "too old for from_step"):
                request(uses, "task retry", tasks=[task], from_step="a")


def a_sleep_does_not_end_early_by_a_clock_that_is_cut_to_milliseconds(_: pathlib.Path) -> None:
    """As that of uvloop is."""
    entry = importlib.import_module("hillock._steps._entries").Entry
    index = importlib.import_module("hillock._steps._journal").Journal()
    true_time, loop_time = 100.0009, 100.0
    index.add(entry("Sleep", "nap", "Scheduled", 50), loop_time)
    index.add(entry("Sleep", "over", "Scheduled", 0), loop_time)
    assert index.steps["nap"].deadline >= true_time + 0.05
    assert index.steps["over"].deadline <= loop_time


main([a_submission_with_a_message_reaches_the_one_open_run, a_message_at_the_start_is_refused_where_it_cannot_work,
      an_attempt_is_stopped_at_its_timeout_and_retried, misuse_is_final_but_the_arguments_of_a_finished_step_do_not_matter,
      the_mock_skips_the_timeout_of_a_race_for_one_round, a_round_ends_after_its_running_steps_and_loses_no_message,
      a_key_is_never_that_of_an_earlier_round_or_of_a_step_that_was_reset, a_slow_step_is_shown_as_running_also_after_the_entry_of_another,
      a_refused_round_is_stored_once_under_a_name_that_is_otherwise_free,
      only_a_handler_that_was_slow_between_steps_asks_for_a_cancellation,
      a_parent_is_woken_only_when_all_its_children_have_ended, an_attempt_is_no_longer_the_last_once_a_step_is_stored,
      an_older_broker_counts_the_first_end_of_a_child_and_runs_compensation, an_older_broker_is_named_as_the_cause,
      a_plain_lambda_with_a_timeout_is_refused_but_does_not_run_twice, type_notes_leave_room_for_the_message,
      a_message_for_a_cancelled_run_starts_the_next_one, a_sleep_does_not_end_early_by_a_clock_that_is_cut_to_milliseconds])
