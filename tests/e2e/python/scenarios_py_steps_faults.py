"""Durable steps in Python under crashes, in child processes, at their limits and with few permissions.

Usage: run.py scenarios_py_steps_faults BUILD_DIR [TEST...]"""

import asyncio
import itertools
import os
import threading
from unittest import mock

import pooled
from broker import WAIT_S, Broker, Skip, equal, main, wait_until
from package import hillock, raises
from step_support import journal, logged, new_app, on_broker, suspended_in
from steps_workers import held_in_step_b, notes, worker

Context = hillock.Context
KINDS = list(itertools.product((False, True), (hillock.find("s", "plain"), hillock.find("s", "awaited"))))
RESULT = ["a", "child", "b", "yes", True]


@pooled.with_broker()
def only_the_running_step_is_repeated_after_a_worker_is_killed(broker):
    for processes, function in KINDS:
        first = worker(processes)
        with held_in_step_b(function) as task:
            first.kill_group()
        second = worker(processes)
        suspended_in(task, "go")
        task.send("go", "yes")
        equal((task.result(WAIT_S), notes()), (RESULT, ["a", "child", "b", "b"]), f"{function.service}, processes: {processes}")
        second.kill_group()
        wait_until(lambda: not function.workers(), "the end of the worker's session")


@pooled.with_broker(session_grace="20s")
def no_step_is_repeated_after_the_broker_is_killed(broker):
    def leases_are_logged():
        stats = broker.ask("stats")
        return stats["tasks_kept"] >= stats["tasks_leased"]
    for processes, function in KINDS:
        process = worker(processes)
        with held_in_step_b(function) as task:
            wait_until(leases_are_logged, "the lease is in the log")
            broker.kill_group()
        broker = Broker(broker.data, port=broker.port, heartbeat="10s", session_grace="20s")
        task.send("go", "yes")
        equal((task.result(WAIT_S), notes()), (RESULT, ["a", "child", "b"]), f"{function.service}, processes: {processes}")
        equal(process.end(15), 0, process.text)


@pooled.with_broker()
def a_cancellation_compensates_and_an_interrupt_does_not(broker):
    for processes, function in KINDS:
        process = worker(processes)
        for verb, last in (("cancel", ["undo"]), ("interrupt", [])):
            with held_in_step_b(function) as task:
                broker.run("task", verb, task.id)
            with raises("CANCELLED"):
                task.result(WAIT_S)
            equal(notes(), ["a", "child", "b", *last], f"{verb}, {function.service}, processes: {processes}")
        equal((process.end(15), "failed" in process.text), (0, False), process.text)


@on_broker
def a_run_that_has_lost_its_lease_stores_nothing(app, _):
    second_began, outcomes = threading.Event(), []

    @app.register(attempt_timeout=2 * WAIT_S, concurrency=2)
    def slow(ctx: Context):
        def work():
            if ctx.attempt == 1:
                ctx.extend(0.001)  # only this attempt runs out of time
                second_began.wait(WAIT_S)
            second_began.set()
            return ctx.attempt
        try:
            return ctx.step.run("work", work)
        except hillock.Cancelled:
            outcomes.append(ctx.attempt)
            raise
    with app:
        equal((task := slow.submit()).result(WAIT_S), 2, "the attempt that has stored the step")
        wait_until(lambda: 1 in outcomes, "the end of the first run")
        equal(journal(task), [("work", "Done")], "the journal")


@on_broker
def a_full_journal_warns_once_and_then_fails_the_task(app, _):
    @app.register
    def greedy(ctx: Context):
        for number in itertools.count():
            ctx.step.run(f"part-{number}", lambda: "x" * 60_000)
    with app, logged() as lines:
        with raises("PERMANENT", "bytes in its journal"):
            (task := greedy.submit()).result(WAIT_S)
        equal((sum("of at most" in line for line in lines), len(task.show().failures)), (1, 1), "the warnings and the attempts")
        assert task.show().error.startswith('step "part-'), task.show()


@on_broker
def many_waits_and_pages_fit_into_a_suspension_and_a_replay(app, _):
    @app.register
    async def wide(ctx: Context):
        sizes = [len(await ctx.step.run(f"part-{n}", lambda: "x" * 50_000)) for n in range(40)]
        return sum(sizes), await asyncio.gather(*(ctx.step.receive(f"{n}".zfill(200)) for n in range(8)))
    with app:
        task = wide.submit()
        for n in reversed(range(8)):
            wait_until(lambda: task.state == "scheduled", "the suspension")
            task.send(f"{n}".zfill(200), n)
            wait_until(lambda: task.show().deliveries > 8 - n, "the next delivery")
        equal(task.result(WAIT_S), (2_000_000, [*range(8)]), "the result")


def fails_after_many_wake_ups(app, submitter):
    failures = []

    @app.register(max_attempts=3, backoff=0)
    def patient(ctx: Context):
        if ctx.attempt == 6:  # before this delivery has learned that the task has steps
            failures.append(ctx.attempt)
            raise OSError("before the steps")
        for n in range(5):
            ctx.step.receive(f"go-{n}")
        if len(failures) == 1:
            failures.append(ctx.attempt)
            raise OSError("after the steps")
        return ctx.step.run("last", lambda: "done")
    with app:
        task = submitter.submit()  # it does not know the options, so the worker must apply them
        for n in range(5):
            suspended_in(task, f"go-{n}")
            task.send(f"go-{n}")
        equal((task.result(WAIT_S), failures), ("done", [6, 7]), "the result")
    return task


@on_broker
def wake_ups_use_no_attempts_of_a_retry_policy(app, broker):
    fails_after_many_wake_ups(app, hillock.find("s", "patient", url=broker.url))


def wake_ups_are_no_failures_where_the_policy_allows_more_attempts_than_the_queue(_):
    with new_app("mock://") as app:
        @app.register(max_attempts=6, backoff=0)
        def stubborn(ctx: Context):
            if ctx.attempt < 5:  # the queue allows 5
                raise OSError("not yet")
            return ctx.step.run("late", lambda: 1 / (ctx.attempt == 9))
        with app:
            equal(hillock.find("s", url="mock://").stubborn.submit().result(WAIT_S), 1, "the result")


def a_worker_in_a_namespace_needs_only_the_permission_to_serve(scratch):
    broker = Broker(scratch / "data", heartbeat="10s")
    admin = broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"]
    with mock.patch.dict(os.environ, HILLOCK_TOKEN=admin):
        token, sender = (broker.ask("principal", "add", name, "--with-token", "--vnets", "lab")["secret"] for name in ("worker", "sender"))
        for action in ("see", "submit", "control"):
            broker.run("acl", "add", "deny", "worker", action, "*", "--namespace", "lab")
    with new_app(broker.url, token=token, namespace="lab") as app:
        task = fails_after_many_wake_ups(app, hillock.find("s", "patient", url=broker.url, token=sender, namespace="lab"))
        with raises("NOT_FOUND"):
            hillock.find("s", "patient", url=broker.url, token=token, namespace="lab").task(task.id).show()


@on_broker
def an_at_most_once_task_can_wait_if_the_broker_knows_of_the_option(app, broker):
    @app.register(at_most_once=True)
    def once(ctx: Context):
        return ctx.step.receive("go")
    with app:
        suspended_in(task := once.submit(), "go")
        task.send("go", 1)
        equal(task.result(WAIT_S), 1, "the result")
        with raises("PERMANENT", "--redelivery never"):
            hillock.find("s", "once", url=broker.url).submit().result(WAIT_S)


@on_broker
def a_task_group_passes_on_the_suspension_and_a_final_failure(app, _):
    if not hasattr(asyncio, "TaskGroup"):
        raise Skip("TaskGroup needs Python 3.11")

    @app.register(max_attempts=9)
    async def grouped(ctx: Context):
        async def branch():
            await ctx.step.receive("go")
            await ctx.step.run("divide", lambda: 1 / 0, max_attempts=1)
        async with asyncio.TaskGroup() as group:
            group.create_task(branch())
            group.create_task(ctx.step.sleep("rest", 86400))
    with app:
        suspended_in(task := grouped.submit(), "go")
        task.send("go")
        with raises("PERMANENT", 'step "divide" failed: ZeroDivisionError'):
            task.result(WAIT_S)
        equal(len(task.show().failures), 1, "the failed attempts")


def a_handler_on_the_loop_of_its_client_has_steps(scratch):
    async def handler(job):
        first = await job.step.run("a", lambda: job.attempt)
        return f"{first} {await job.step.receive('go')}"

    async def run(url):
        async with hillock.Client(url) as client:
            await client.serve("t", handler)
            task = await client.submit("t", key="k")
            while await client.state(task) != "scheduled":
                await asyncio.sleep(0.01)
            await client.send(("t", "k"), "go", "yes")
            return await client.result(task)
    equal(asyncio.run(asyncio.wait_for(run(Broker(scratch / "data").url), WAIT_S)), b"1 yes", "the result")


main([only_the_running_step_is_repeated_after_a_worker_is_killed, no_step_is_repeated_after_the_broker_is_killed,
      a_cancellation_compensates_and_an_interrupt_does_not, a_run_that_has_lost_its_lease_stores_nothing,
      a_full_journal_warns_once_and_then_fails_the_task, many_waits_and_pages_fit_into_a_suspension_and_a_replay,
      wake_ups_use_no_attempts_of_a_retry_policy, a_worker_in_a_namespace_needs_only_the_permission_to_serve,
      wake_ups_are_no_failures_where_the_policy_allows_more_attempts_than_the_queue,
      a_task_group_passes_on_the_suspension_and_a_final_failure,
      an_at_most_once_task_can_wait_if_the_broker_knows_of_the_option, a_handler_on_the_loop_of_its_client_has_steps])
