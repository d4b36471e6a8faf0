"""What the tests of steps in threads share: branches that reach their step at once, or late."""

import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from package import hillock
from step_support import DAY

SLOW = 1.0  # seconds; much longer than the patience for a branch that nothing shows


def in_pool(*works, join=lambda futures: None):
    with ThreadPoolExecutor(len(works)) as pool:
        join([pool.submit(work) for work in works])


def after(prepare, step):
    return lambda: (prepare(), step())


def nap():
    time.sleep(SLOW)


def payments(ctx, paid, label):
    def pay(name):
        with contextlib.suppress(hillock.Cancelled):
            ctx.step.run(name, lambda: paid.append(label))
    return lambda: pay("quick"), lambda: pay("slow")


@contextlib.contextmanager
def endless_patience():
    """Then only a time limit ends a cancellation's wait for an idle thread."""
    with mock.patch("hillock._steps._waiting.PATIENCE_MAX", DAY), mock.patch("hillock._steps._time_limits.WAIT_MAX", DAY):
        yield


def refund_beside_an_idle_thread(ctx, cancel, refund):
    ended = threading.Event()
    threading.Thread(target=ended.wait).start()
    try:
        in_pool(lambda: ctx.step.run("cancel", cancel))
        return ctx.step.run("ship", lambda: "shipped")
    except hillock.Cancelled:
        return ctx.step.run("refund", refund)
    finally:
        ended.set()
