"""A cancellation that waits for a Python handler's threads, and the time limits of its task.

Usage: run.py scenarios_py_steps_limits BUILD_DIR [TEST...]"""

import contextlib
import importlib
import itertools
import threading
import time
from unittest import mock

from broker import WAIT_S, Broker, equal, main
from package import hillock, raises
from step_support import DAY, on_both, on_broker
from step_threads import SLOW, after, endless_patience, in_pool, payments, refund_beside_an_idle_thread

Context = hillock.Context
_time_limits = importlib.import_module("hillock._steps._time_limits")


@on_broker
def the_wait_for_an_idle_thread_stays_within_the_time_limit(app, _):
    paid, ended = [], threading.Event()

    @app.register(attempt_timeout=6, max_attempts=1)
    def payout(ctx: Context):
        threading.Thread(target=ended.wait).start()
        time.sleep(3.2)
        ctx.step.run("cancel", payout.task(ctx.task).cancel)
        in_pool(*payments(ctx, paid, "paid"))
        return "stopped"
    try:
        with app:
            equal((payout.submit().result(WAIT_S), paid), ("stopped", []), "the result and the payments")
    finally:
        ended.set()


def final_states(tasks):
    for task in tasks.values():
        with contextlib.suppress(hillock.Error):
            task.result(2 * WAIT_S)
    return {name: task.state for name, task in tasks.items()}


@on_broker
def the_wait_for_an_idle_thread_leaves_a_refund_its_time(app, broker):
    """The refund fits into each limit, but not together with the wait."""
    def refund():
        time.sleep(8)
        return "refunded"

    @app.register(concurrency=2)
    def order(ctx: Context):
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, refund)

    @app.register(attempt_timeout=12)
    def limited(ctx: Context):
        return refund_beside_an_idle_thread(ctx, limited.task(ctx.task).cancel, refund)

    @app.register(attempt_timeout=12, max_attempts=1)
    def leased(ctx: Context):
        return refund_beside_an_idle_thread(ctx, leased.task(ctx.task).cancel, refund)

    broker.run("queue", "create", leased.service, "--renew", "task", "--lease", "1m")
    with app:
        only_the_worker_knows_the_limit = hillock.find("s", "limited", url=broker.url)
        tasks = {"attempt timeout": order.options(attempt_timeout=12, max_attempts=1).submit(),
                 "total timeout": order.options(total_timeout=14).submit(),
                 "the worker's limit": only_the_worker_knows_the_limit.options(max_attempts=1).submit(),
                 "a limit that cannot move without the lease": leased.submit()}
        equal(final_states(tasks), dict.fromkeys(tasks, "done"), "the states")


@on_both
def the_wait_for_an_idle_thread_keeps_a_task_with_a_heartbeat_alive(app):
    @app.register(max_attempts=1)
    def order(ctx: Context):
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, lambda: "refunded")
    with app:
        equal(order.options(heartbeat=5).submit().result(WAIT_S), "refunded", "the result")


@on_both
def the_wait_for_an_idle_thread_shrinks_with_what_is_left_of_the_total_timeout(app):
    """The share is larger than usual, so that a wait for that part of the whole limit would outlast the task."""
    total, spent = 32, 17

    @app.register(concurrency=4, max_attempts=1)
    def order(ctx: Context, where: str):
        if not ctx.step.carried():
            ctx.step.run("charge", lambda: time.sleep(spent * (where in ("first step", "earlier round"))))
            if where == "earlier round":
                ctx.step.continue_as_new(True)

        time.sleep(spent * (where == "between steps"))
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, lambda: "refunded")

    with app, endless_patience(), mock.patch("hillock._steps._time_limits.SMALL_SHARE", 0.5):
        limited = order.options(total_timeout=total)
        tasks = {where: limited.submit(where) for where in ("first step", "earlier round", "between steps")}
        tasks["delay"] = order.options(total_timeout=total, delay=spent).submit("delay")
        equal(final_states(tasks), dict.fromkeys(tasks, "done"), "the states, by where the time was spent")


@on_both
def the_wait_for_an_idle_thread_fits_into_the_limits_of_a_parent(app):
    @app.register(concurrency=4, max_attempts=1)
    def order(ctx: Context):
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, lambda: "refunded")

    @app.register(max_attempts=1)
    def suspends(ctx: Context):
        ctx.step.wait("ordered", [ctx.step.submit("order", order)])

    @app.register(concurrency=3, max_attempts=1)
    def blocks():
        order.submit().result()

    with app, endless_patience():
        tasks = {limit: blocks.options(**{limit: WAIT_S}).submit() for limit in ("total_timeout", "attempt_timeout", "heartbeat")}
        tasks["suspended"] = suspends.options(total_timeout=WAIT_S).submit()
        equal(final_states(tasks), dict.fromkeys(tasks, "done"), "the states of the parents")


@on_broker
def threads_that_keep_arriving_do_not_put_the_cancellation_off_for_ever(app, _):
    @app.register(max_attempts=1)
    def payout(ctx: Context):
        is_cancelled = threading.Event()

        def pay(name):
            try:
                ctx.step.run(name, int)
            except hillock.Cancelled:
                is_cancelled.set()

        ctx.step.run("cancel", payout.task(ctx.task).cancel)
        threads = []
        while not is_cancelled.wait(SLOW):
            threads.append(threading.Thread(target=pay, args=[f"pay-{len(threads)}"]))
            threads[-1].start()
            time.sleep(SLOW / 10)
        for thread in threads:
            thread.join()
        return "stopped"

    with app:
        with mock.patch("hillock._steps._time_limits.WAIT_MAX", DAY):
            equal(payout.options(total_timeout=WAIT_S * 1.5).submit().result(WAIT_S), "stopped", "the result under a total timeout")
        with mock.patch("hillock._steps._time_limits.WAIT_MAX", 3 * SLOW):
            equal(payout.submit().result(WAIT_S), "stopped", "the result without a limit")


def a_wait_gives_the_attempt_all_its_time_back_although_threads_interrupt_it(_):
    """The clock is virtual. A thread arrives each second, and the last quarter of that second is quiet."""
    now, job = 0.0, mock.Mock(times_out_at=10.0, is_leaving=lambda: False)
    job.move_timeout = lambda limit_ms: setattr(job, "times_out_at", now + limit_ms / 1000)
    limits = _time_limits.TimeLimits(job)

    with mock.patch.object(_time_limits, "monotonic", lambda: now):
        limits.take({"fixed_left_ms": 0, "silence_ms": 0, "extend_moves_lease": False}, has_limits=True)
        while limits.may_wait():
            now += 1
            limits.count_wait(0.25, 8)
        equal((now, job.times_out_at), (_time_limits.WAIT_MAX + 1, 10 + _time_limits.WAIT_MAX), "the end of the wait and of the attempt")


@on_broker
def the_wait_for_an_idle_thread_fits_into_a_lease_that_the_handler_has_extended(app, broker):
    @app.register(max_attempts=1)
    def order(ctx: Context):
        ctx.extend(WAIT_S)
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, lambda: (time.sleep(6), "refunded")[1])

    broker.run("queue", "create", order.service, "--renew", "task", "--lease", "3s")
    with app, endless_patience():
        equal(order.submit().result(WAIT_S), "refunded", "the result")


@on_both
def the_wait_for_an_idle_thread_fits_into_a_heartbeat_that_is_too_short_to_renew(app):
    @app.register(max_attempts=1)
    def order(ctx: Context):
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, lambda: "refunded")
    with app, endless_patience(), mock.patch("hillock._steps._time_limits.SILENCE_MIN", WAIT_S):
        equal(order.options(heartbeat=WAIT_S / 2).submit().result(WAIT_S), "refunded", "the result")


def the_wait_for_an_idle_thread_ends_when_the_worker_stops(scratch):
    broker, cancelled = Broker(scratch / "data", heartbeat="10s"), threading.Event()
    app = hillock.App("s", broker.url, grace=WAIT_S)

    @app.register
    def order(ctx: Context):
        return refund_beside_an_idle_thread(ctx, lambda: (order.task(ctx.task).cancel(), cancelled.set()), lambda: "refunded")

    try:
        with endless_patience(), app:
            task = order.options(at_most_once=True).submit()
            equal(cancelled.wait(WAIT_S), True, "the cancellation")
        equal(task.result(WAIT_S), "refunded", "the result")
    finally:
        hillock.close()


@on_broker
def a_refund_that_hangs_after_the_wait_for_an_idle_thread_ends_at_its_limit_or_its_lease(app, broker):
    began, ended = [], threading.Event()

    def hang(ctx, function):
        return refund_beside_an_idle_thread(ctx, function.task(ctx.task).cancel, lambda: (began.append(ctx.task), ended.wait()))

    @app.register(max_attempts=1)
    def limited(ctx: Context):
        return hang(ctx, limited)

    @app.register(concurrency=2, max_attempts=1)
    def leased(ctx: Context):
        return hang(ctx, leased)

    broker.run("queue", "create", leased.service, "--renew", "task", "--lease", "5s")
    try:
        with app:
            timed = limited.options(attempt_timeout=6).submit()
            silent = [leased.options(attempt_timeout=limit).submit() for limit in (4 * WAIT_S, DAY)]

            with raises("TIMEOUT", "the attempt exceeded"):
                timed.result(WAIT_S)
            for task in silent:
                with raises("TIMEOUT", "the lease expired"):
                    task.result(WAIT_S)
            equal(set(began), {task.id for task in (timed, *silent)}, "the tasks whose refund has begun")
    finally:
        ended.set()


@on_broker
def a_short_time_limit_that_the_handler_has_extended_does_not_shorten_the_wait_for_a_thread(app, _):
    paid = []

    @app.register(attempt_timeout=4, max_attempts=1)
    def payout(ctx: Context):
        ctx.extend(DAY)
        ctx.step.run("cancel", payout.task(ctx.task).cancel)
        quick, slow = payments(ctx, paid, "paid")
        in_pool(quick, after(lambda: time.sleep(4), slow))
    with app:
        payout.submit().result(WAIT_S)
    equal(paid, [], "the payments")


@on_broker
def steps_that_keep_interrupting_the_wait_for_a_thread_do_not_lift_the_time_limit(app, _):
    ended = threading.Event()

    @app.register(attempt_timeout=6, max_attempts=1)
    def order(ctx: Context):
        def keep_lock():
            for turn in itertools.count():
                if ended.wait(SLOW):
                    return
                ctx.step.uncancellable().run(f"lock-{turn}", int)
        threading.Thread(target=keep_lock).start()
        return refund_beside_an_idle_thread(ctx, order.task(ctx.task).cancel, ended.wait)
    try:
        with app, mock.patch("hillock._steps._time_limits.WAIT_MAX", SLOW), raises("TIMEOUT", "the attempt exceeded"):
            order.submit().result(WAIT_S)
    finally:
        ended.set()


main([the_wait_for_an_idle_thread_stays_within_the_time_limit, the_wait_for_an_idle_thread_leaves_a_refund_its_time,
      the_wait_for_an_idle_thread_keeps_a_task_with_a_heartbeat_alive,
      the_wait_for_an_idle_thread_shrinks_with_what_is_left_of_the_total_timeout,
      the_wait_for_an_idle_thread_fits_into_the_limits_of_a_parent, threads_that_keep_arriving_do_not_put_the_cancellation_off_for_ever,
      a_wait_gives_the_attempt_all_its_time_back_although_threads_interrupt_it,
      the_wait_for_an_idle_thread_fits_into_a_lease_that_the_handler_has_extended,
      the_wait_for_an_idle_thread_fits_into_a_heartbeat_that_is_too_short_to_renew, the_wait_for_an_idle_thread_ends_when_the_worker_stops,
      a_refund_that_hangs_after_the_wait_for_an_idle_thread_ends_at_its_limit_or_its_lease,
      a_short_time_limit_that_the_handler_has_extended_does_not_shorten_the_wait_for_a_thread,
      steps_that_keep_interrupting_the_wait_for_a_thread_do_not_lift_the_time_limit])
