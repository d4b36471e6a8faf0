"""What the tests of durable steps share: an app on a broker or on mock://, in each kind of handler."""

import contextlib
import functools
import logging
import pathlib
from collections.abc import Callable, Iterator

from broker import WAIT_S, Broker, wait_until
from package import hillock
from step_entries import parse_entries

DAY = 86400


@contextlib.contextmanager
def new_app(url: str, **options: object) -> Iterator["hillock.App"]:
    try:
        yield hillock.App("s", url, grace=0, **options)
    finally:
        hillock.close()


def on_broker(test: Callable[..., None]) -> Callable[[pathlib.Path], None]:
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        broker = Broker(scratch / "data", heartbeat="10s")
        with new_app(broker.url) as app:
            test(app, broker)
    return run


def on_both(test: Callable[..., None]) -> Callable[[pathlib.Path], None]:
    """Runs the test against a broker and against mock://."""
    @functools.wraps(test)
    def run(scratch: pathlib.Path) -> None:
        for url in (Broker(scratch / "data", heartbeat="10s").url, "mock://"):
            with new_app(url) as app:
                test(app)
    return run


def journal(task: "hillock.Task") -> list[tuple[str, str]]:
    """The name and the state of each entry on the first page."""
    reply = task.function._shared.wait(lambda client: client._link.request("TaskJournal", {"tasks": [task.id]}, WAIT_S))
    return [(entry.name, entry.state) for page in reply["specs"] for entry in parse_entries(page["bytes"])]


def suspended_in(task: "hillock.Task", step: str) -> None:
    wait_until(lambda: (step, "Scheduled") in journal(task) and task.state == "scheduled", f"task {task.id} is suspended in {step}")


@contextlib.contextmanager
def logged() -> Iterator[list[str]]:
    lines, handler = [], logging.Handler(logging.WARNING)
    handler.emit = lambda record: lines.append(record.getMessage())
    logging.getLogger("hillock").addHandler(handler)
    try:
        yield lines
    finally:
        logging.getLogger("hillock").removeHandler(handler)
