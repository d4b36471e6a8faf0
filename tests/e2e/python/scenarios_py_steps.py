"""Durable steps in Python, against a broker and against mock://.

Usage: run.py scenarios_py_steps BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import dataclasses
import datetime
import importlib
import itertools
import re
import threading

from broker import WAIT_S, contains, equal, main, wait_until
from package import hillock, raises
from step_support import DAY, journal, logged, new_app, on_both, on_broker, suspended_in

Context = hillock.Context


class Crash(BaseException):
    """It ends the delivery inside a step, which then stores nothing."""


@dataclasses.dataclass
class Receipt:
    cents: int
    day: datetime.date


@on_both
def a_replay_returns_the_stored_values_and_is_no_failure(app):
    ran, seen, failures, receipt = [], [], [], Receipt(5, datetime.date(2030, 1, 2))
    app.on_failure(lambda ctx, error: failures.append(error))

    async def later():
        ran.append("later")
        return 1, 2

    @app.register(max_attempts=1)
    def plain(ctx: Context):
        seen.append([ctx.step.run("a", lambda: ran.append("a") or receipt), ctx.step.run("b", later), ctx.step.key("a")])
        ctx.step.sleep("short", 0.01 if ctx.attempt == 1 else -5)
        return ctx.step.receive("go")

    @app.register(max_attempts=1)
    async def awaited(ctx: Context):
        seen.append([await ctx.step.run("a", lambda: ran.append("a") or receipt), await ctx.step.run("b", later), ctx.step.key("a")])
        await ctx.step.sleep("short", 0.01)
        return await ctx.step.receive("go")
    with app, logged() as lines:
        for function in (plain, awaited):
            del ran[:], seen[:]
            suspended_in(task := function.submit(), "go")
            task.send("go", {"ok": True})
            equal((task.result(WAIT_S), ran, failures, lines), ({"ok": True}, ["a", "later"], [], []), function.service)
            assert len(seen) > 1 and all(one == [receipt, (1, 2), seen[0][2]] for one in seen), seen
            assert re.fullmatch(f"[0-9a-f]{{16}}-{task.id}-a", seen[0][2]), seen


@on_both
def messages_wait_in_order_and_a_reminder_shares_their_topic(app):
    @app.register
    def approve(ctx: Context):
        got = [ctx.step.receive(f"early-{n}", topic="early") for n in range(2)]
        with raises("INVALID_INPUT", 'step "number"'):
            ctx.step.receive("number", topic="early", returns=int)
        got.append(ctx.step.receive("first", topic="approval", timeout=0.01))
        return [*got, ctx.step.receive("second", topic="approval", timeout=DAY), ctx.step.receive("rest", topic="early", timeout=0)]
    task = approve.options(key="order-17").submit()
    for value, key in ((1, "click"), (7, "click"), (2, ""), ("no number", "")):
        task.send("early", value, key=key)
    with app:
        suspended_in(task, "second")
        equal(approve.send_to("order-17", "approval", "yes").id, task.id, "the receiver")
        equal(task.result(WAIT_S), [1, 2, None, "yes", None], "the messages")
    for name, words, send in (("WRONG_STATE", "finished", lambda: task.send("late")), ("INVALID_INPUT", "topic", lambda: task.send("a\n")),
                              ("NOT_FOUND", "idempotency key", lambda: approve.send_to("other", "approval"))):
        with raises(name, words):
            send()


@on_broker
def a_redrive_goes_past_a_message_that_cannot_be_decoded(app, broker):
    @app.register
    def count(ctx: Context):
        return [ctx.step.receive("number", returns=int), ctx.step.receive("go")]
    with app:
        task = count.submit()
        for bad in ("{", '"seven"'):
            broker.run("task", "send", task.id, "number", "--payload", bad)
            wait_until(lambda: task.state == "dead", "the dead letter")
            broker.run("task", "retry", task.id)
            wait_until(lambda: task.state == "scheduled", "the next wait")
        task.send("number", 7)
        suspended_in(task, "go")
        task.send("go", 8)
        equal(task.result(WAIT_S), [7, 8], "the messages")


@on_both
def a_step_has_its_own_attempts_and_one_final_failure(app):
    calls, errors = [], []

    def fail(error, times=99):
        calls.append(type(error).__name__)
        if calls.count(calls[-1]) <= times:
            raise error
        return "at last"

    @app.register(max_attempts=1)
    def retried(ctx: Context):
        ctx.step.run("hint", lambda: fail(hillock.Transient("busy", retry_after=0.001), 1), backoff=DAY)
        ctx.step.run("put back", lambda: fail(hillock.Retry(0.001), 2), max_attempts=1)
        for name, function in (("often", lambda: fail(KeyError("gone"))), ("once", lambda: fail(hillock.Permanent("no"))), ("odd", object)):
            try:
                ctx.step.run(name, function, max_attempts=3, backoff=0.001)
            except hillock.StepFailed as error:
                errors.append((error.step, error.attempts, error.reason.name, error.exception_class, error.text))
        ctx.step.receive("go")
    with app:
        suspended_in(task := retried.submit(), "go")
        task.send("go")
        task.result(WAIT_S)
    equal(calls, ["Transient"] * 2 + ["Retry"] * 3 + ["KeyError"] * 3 + ["Permanent"], "the attempts")
    equal(errors[-3][:4], ("often", 3, "INTERNAL", "KeyError"), "the failure")
    equal(errors[-3][4], "step \"often\" failed after 3 attempts: KeyError: 'gone'", "its text")
    equal(([one[:3] for one in errors[-2:]], len({*errors})), ([("once", 1, "PERMANENT"), ("odd", 1, "INVALID_INPUT")], 3), "the others")


@on_both
def a_branch_that_waits_does_not_hold_up_another(app):
    @app.register
    async def coroutines(ctx: Context):
        async def work():
            return [await ctx.step.run(f"work-{n}", lambda: asyncio.sleep(0.02, n)) for n in range(3)]
        return await asyncio.gather(ctx.step.receive("go"), work())

    @app.register
    def threads(ctx: Context):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            work = pool.submit(lambda: [ctx.step.run(f"work-{n}", lambda: n) for n in range(3)])
            return [ctx.step.receive("go"), work.result()]
    with app:
        for task in [coroutines.submit(), threads.submit()]:
            suspended_in(task, "go")
            assert ("work-2", "Done") in journal(task), journal(task)
            task.send("go", 9)
            equal(task.result(WAIT_S), [9, [0, 1, 2]], "the result")


@on_both
def waits_end_in_the_worker_while_another_branch_runs(app):
    @app.register
    async def both(ctx: Context):
        done = asyncio.Event()

        async def wait():
            await ctx.step.sleep("nap", 0.01)
            await ctx.step.receive("go")
            done.set()
        await asyncio.gather(ctx.step.run("long", done.wait), wait())
        return ctx.attempt
    with app:
        task = both.submit()
        wait_until(lambda: ("go", "Scheduled") in journal(task), "the wait")
        task.send("go")
        equal(task.result(WAIT_S), 1, "the deliveries")


@on_both
def a_parent_waits_for_all_children_or_the_first(app):
    @app.register
    def child(n: int, ctx: Context) -> tuple[int, int]:
        if n < 0:
            raise hillock.Permanent(f"negative: {n}")
        return n, n or ctx.step.receive("go")

    @app.register(max_attempts=9)
    def parent(ctx: Context):
        slow, quick = ctx.step.submit("slow", child, 0), ctx.step.submit("quick", child.options(priority=9), n=1)
        equal(ctx.step.wait_any("first", [slow, quick]).result(), (1, 1), "the first")
        ctx.step.run("release", lambda: slow.task.send("go", 5))
        equal((ctx.step.wait("all", [slow, quick]), ctx.step.wait("none", [])), ([(0, 5), (1, 1)], []), "the results")
        equal(ctx.step.wait_any("again", [slow, quick]), quick, "the first")
        ctx.step.wait("failed", [quick, ctx.step.submit("bad", child, -1), ctx.step.submit("worse", child, -2)])
    with app:
        with raises("DEPENDENCY", "negative: -1"):
            (task := parent.submit()).result(WAIT_S)
        equal(len(task.show().failures), 1, "the failed attempts")
        equal([child.task(task.id + n).show().parent for n in range(1, 5)], [task.id] * 4, "the parents")
        with raises("NOT_FOUND"):
            child.task(task.id + 5).show()


@on_both
def a_cancelled_task_compensates(app):
    events, running, cancelled = [], threading.Event(), threading.Event()
    app.on_failure(lambda ctx, error: events.append(error))
    refund = app.register(lambda: events.append("refund"), name="refund")

    @app.register
    def order(during_run: bool, ctx: Context):
        try:
            ctx.step.run("charge", lambda: during_run and (running.set() or cancelled.wait(WAIT_S)))
            ctx.step.receive("approval")
        except hillock.Cancelled:
            ctx.step.wait("refunded", [ctx.step.submit("refund", refund)])
            ctx.step.sleep("rest", 0.01)
            ctx.step.run("mail", lambda: events.append("mail"))
            raise
    with app:
        for during_run in (False, True):
            task = order.submit(during_run)
            running.wait(WAIT_S) if during_run else suspended_in(task, "approval")
            task.cancel()
            cancelled.set()
            with raises("CANCELLED"):
                task.result(WAIT_S)
            cancelled.clear()
            assert {("charge", "Done"), ("approval", "Cancelled")} <= {*journal(task)}, journal(task)
    equal(events, ["refund", "mail"] * 2, "the compensation")


@on_broker
def a_cancellation_ends_every_wait_that_had_begun(app, _):
    @app.register
    async def waits(ctx: Context):
        ends = await asyncio.gather(ctx.step.sleep("a", DAY), ctx.step.receive("b"), ctx.step.run("c", lambda: 1 / 0, backoff=DAY),
                                    return_exceptions=True)
        return [type(end).__name__ for end in ends], await ctx.step.run("d", lambda: 1)
    with app:
        suspended_in(task := waits.submit(), "c")
        task.cancel()
        equal(task.result(WAIT_S), (["Cancelled"] * 3, 1), "the outcomes")


@on_both
def a_handler_cannot_catch_the_suspension_or_leave_steps_behind(app):
    ran, left = [], []

    @app.register(max_attempts=1)
    def careless(fails: bool, ctx: Context):
        with contextlib.suppress(BaseException):
            return ctx.step.receive("go")
        with contextlib.suppress(hillock.Suspended):
            ctx.step.run("after", lambda: ran.append("after"))
        return 1 / 0 if fails else "wrong"

    @app.register
    async def hasty(ctx: Context):
        left.extend(map(asyncio.ensure_future, [ctx.step.run("long", asyncio.Event().wait), ctx.step.sleep("rest", DAY)]))
        return await ctx.step.run("short", lambda: "done")
    with app:
        for task in [careless.submit(False), careless.submit(True)]:
            suspended_in(task, "go")
            task.send("go", "right")
            equal((task.result(WAIT_S), ran), ("right", []), "the result")
        equal(hasty.submit().result(WAIT_S), "done", "the result")
        wait_until(lambda: all(one.cancelled() for one in left), "the end of the steps")


@on_broker
def a_redrive_repeats_a_failed_step_unless_it_was_compensated(app, broker):
    ran = []

    def ship():
        ran.append("ship")
        if ran.count("ship") == 1:
            raise hillock.Permanent("no stock")

    @app.register
    def order(compensates: bool, ctx: Context):
        ctx.step.run("charge", lambda: ran.append("charge"))
        try:
            ctx.step.run("ship", ship)
        except hillock.StepFailed:
            if compensates:
                ctx.step.run("refund", lambda: ran.append("refund"))
            raise
    with app:
        for compensates, state, last in ((False, "done", "ship"), (True, "dead", "refund")):
            ran.clear()
            with raises("PERMANENT", 'step "ship" failed: no stock'):
                (task := order.submit(compensates)).result(WAIT_S)
            broker.run("task", "retry", task.id, *["--force"] * compensates)
            wait_until(lambda: task.state == state, state)
            equal(ran, ["charge", "ship", last], "the steps")


@on_broker
def a_redrive_repeats_a_failed_step_despite_a_parallel_one(app, broker):
    ran, may_end = [], threading.Event()

    async def ship():
        ran.append("ship")
        if ran.count("ship") == 1:
            raise hillock.Permanent("no stock")

    async def mail():
        await asyncio.to_thread(may_end.wait, WAIT_S)
        ran.append("mail")

    @app.register
    async def order(ctx: Context):
        shipped, _ = await asyncio.gather(ctx.step.run("ship", ship), ctx.step.run("mail", mail), return_exceptions=True)
        if shipped:
            raise shipped
    with app:
        task = order.submit()
        wait_until(lambda: "no stock" in str(broker.ask("task", "show", task.id)), "the failure")
        steps = broker.ask("task", "show", task.id)["steps"]
        equal([(step["name"], step.get("error")) for step in steps], [("mail", None), ("ship", "no stock")], "the steps")
        may_end.set()
        wait_until(lambda: task.state == "dead", "the dead letter")
        broker.run("task", "retry", task.id)
        wait_until(lambda: task.state == "done", "the end")
        equal(ran, ["ship", "mail", "ship"], "the steps")


@on_broker
def a_compensation_that_was_cut_short_or_has_failed_keeps_the_failure(app, broker):
    ran = []

    def step(name, error):
        ran.append(name)
        raise error

    @app.register(max_attempts=1)
    def order(crashes: bool, ctx: Context):
        try:
            ctx.step.run("ship", lambda: step("ship", hillock.Permanent("no stock")))
        except hillock.StepFailed:
            if "refund" not in ran:
                ctx.step.run("refund", lambda: step("refund", hillock.Permanent("down") if not crashes else Crash()))
            raise
    with app:
        for crashes in (False, True):
            ran.clear()
            task = order.submit(crashes)
            for _ in range(2):
                wait_until(lambda: task.state == "dead", "the dead letter")
                broker.run("task", "retry", task.id, "--force")
            wait_until(lambda: task.state == "dead", "the dead letter")
            equal(ran, ["ship", "refund"], "the steps")


@on_broker
def a_redrive_takes_the_result_of_a_repaired_child_unless_the_parent_has_acted(app, broker):
    broken, children = {True}, []

    @app.register
    def child():
        if broken:
            raise hillock.Permanent("broken")
        return 7

    @app.register
    def parent(compensates: bool, ctx: Context):
        children.append(one := ctx.step.submit("child", child))
        try:
            return ctx.step.wait("all", [one])
        except hillock.Error:
            if compensates:
                ctx.step.run("refund", int)
            raise
    with app:
        for compensates, state in ((False, "done"), (True, "dead")):
            broken.add(True)
            task = parent.submit(compensates)
            wait_until(lambda: task.state == "dead", "the dead letter")
            broken.clear()
            if compensates:  # the child would now succeed behind its refund
                broker.run("task", "retry", children[-1].id, status=5)
            broker.run("task", "retry", children[-1].id, *["--force"] * compensates)
            wait_until(lambda: children[-1].task.state == "done", "the repaired child")
            broker.run("task", "retry", task.id, *["--force"] * compensates)
            wait_until(lambda: task.state == state, state)
            if compensates:
                with raises("DEPENDENCY", "broken"):
                    task.result(WAIT_S)
            else:
                equal(task.result(WAIT_S), [7], "the result of the repaired child")


@on_broker
def a_compensation_waits_for_a_parallel_step_and_a_refused_child_allows_none(app, broker):
    ran, running = [], threading.Event()

    async def charge():
        running.set()
        await asyncio.sleep(0.8)
        ran.append("charge")

    @app.register
    async def order(ctx: Context):
        try:
            await asyncio.gather(ctx.step.run("charge", charge), ctx.step.receive("never"))
        except hillock.Cancelled:
            await ctx.step.run("refund", lambda: ran.append("refund"))
            raise

    @app.register
    def parent(ctx: Context):
        try:
            ctx.step.submit("child", order.options(after=[10**9]))
        except hillock.Error:
            ctx.step.run("refund", lambda: ran.append("wrong"))
    with app:
        task = order.submit()
        assert running.wait(WAIT_S)
        task.cancel()
        wait_until(lambda: task.state == "cancelled", "the cancellation")
        with raises("PERMANENT", 'step "child": cannot submit'):
            parent.submit().result(WAIT_S)
        equal(ran, ["charge", "refund"], "the steps")


@on_both
def changed_code_keeps_its_results_and_misuse_is_final(app):
    code = [lambda step: [step.run("old", lambda: 1), step.run("kept", lambda: 2), step.receive("go")]]

    @app.register(max_attempts=9)
    def changing(ctx: Context):
        with contextlib.suppress(hillock.Error):
            return code[0](ctx.step)

    @app.register
    def called(ctx: Context):
        return ctx.step.key("a")

    @app.batch(2)
    def batched(numbers: list[int], ctx: Context):
        return [one.step.key("a") for one in ctx.batch]
    with app:
        for task in (tasks := [changing.submit(), changing.submit()]):
            suspended_in(task, "go")
        code[0] = lambda step: [step.run("kept", lambda: 0), step.run("new", lambda: 3), step.receive("go")]
        tasks[0].send("go", 4)
        equal(tasks[0].result(WAIT_S), [2, 3, 4], "the result")
        code[0] = lambda step: step.sleep("kept", 1)
        tasks[1].send("go")
        with raises("PERMANENT", 'step "kept": the journal has it as a run step'):
            tasks[1].result(WAIT_S)
        for words, code[0] in {
            'step "a": the name is used twice': lambda step: [step.run("a", int) for _ in range(2)],
            'step "b": it is inside the function of step "a"': lambda step: step.run("a", lambda: step.sleep("b", 0)),
            "1 to 200 bytes": lambda step: step.sleep("a" * 201, 0),
            "seconds or a timedelta": lambda step: step.sleep("a", "1d"),
            "expected a function": lambda step: step.run("a", 5),
            "max_attempts must be": lambda step: step.run("a", int, max_attempts=0),
            "cannot have the option unique": lambda step: step.submit("a", called.options(unique="x")),
            "only for what step.submit has returned": lambda step: step.wait("a", [tasks[0]]),
            "at least one child": lambda step: step.wait_any("a", []),
        }.items():
            with raises("PERMANENT", words):
                (task := changing.submit()).result(WAIT_S)
            equal(len(task.show().failures), 1, words)
        for use in (called.call, lambda: batched.submit(1).result(WAIT_S)):
            with raises("PERMANENT", "a call or a batch handler cannot use them"):
                use()


@on_broker
def large_values_become_blobs(app, broker):
    text, runs = "x" * (600 << 10), itertools.count()
    child = app.register(lambda: text, name="child")

    @app.register
    def large(ctx: Context):
        values = [ctx.step.run("run", lambda: text[next(runs):]), *ctx.step.wait("wait", [ctx.step.submit("child", child)])]
        return [*values, ctx.step.receive("go")] == [text] * 3
    with app, hillock.blocking.Client(broker.url) as client:
        suspended_in(task := large.submit(), "go")
        equal(client.send(task, "go", text), task.id, "the receiver")
        equal(task.result(WAIT_S), True, "the values are whole")


def the_mock_skips_sleeps_and_chosen_timeouts(_):
    deliveries, testing = [], importlib.import_module("hillock.testing")
    with new_app("mock://") as app:
        @app.register
        def slow(ctx: Context):
            deliveries.append(ctx.attempt)
            ctx.step.sleep("rest", 30 * DAY)
            ctx.step.run("flaky", lambda: 1 / (ctx.attempt - 2), backoff=DAY)
            return [ctx.step.receive(name, timeout=DAY) for name in ("before", "during")]
        testing.time_out(task := slow.submit(), "before")
        with app:
            suspended_in(task, "during")
            testing.time_out(task, "during")
            equal((task.result(WAIT_S), deliveries), ([None, None], [1, 2, 3, 4, 5]), "the result and the deliveries")


def a_broker_without_steps_is_named_as_the_cause(_):
    async def without_feature(client):
        client._link.welcome["features"] &= ~16384
    with new_app("mock://") as app:
        @app.register
        def stepping(ctx: Context):
            ctx.step.sleep("rest", 1)
        with app:
            app._shared.wait(without_feature)
            with raises("PERMANENT", "need a broker of version 0.4.0"):
                (task := stepping.submit()).result(WAIT_S)
            with raises("UNSUPPORTED", "need a broker of version 0.4.0"):
                task.send("go")
            contains(task.show().failures[0].text, 'step "rest"')


main([a_replay_returns_the_stored_values_and_is_no_failure, messages_wait_in_order_and_a_reminder_shares_their_topic,
      a_redrive_goes_past_a_message_that_cannot_be_decoded,
      a_step_has_its_own_attempts_and_one_final_failure, a_branch_that_waits_does_not_hold_up_another,
      waits_end_in_the_worker_while_another_branch_runs, a_parent_waits_for_all_children_or_the_first, a_cancelled_task_compensates,
      a_cancellation_ends_every_wait_that_had_begun, a_handler_cannot_catch_the_suspension_or_leave_steps_behind,
      a_redrive_repeats_a_failed_step_despite_a_parallel_one, a_compensation_that_was_cut_short_or_has_failed_keeps_the_failure,
      a_redrive_takes_the_result_of_a_repaired_child_unless_the_parent_has_acted,
      a_compensation_waits_for_a_parallel_step_and_a_refused_child_allows_none,
      a_redrive_repeats_a_failed_step_unless_it_was_compensated, changed_code_keeps_its_results_and_misuse_is_final,
      large_values_become_blobs, the_mock_skips_sleeps_and_chosen_timeouts, a_broker_without_steps_is_named_as_the_cause])
