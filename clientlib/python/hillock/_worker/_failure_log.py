"""Logs the failure of a task or call: one line, then the traceback.

Error trackers such as Sentry need the exception itself, with its frames, and read context variables. So the record is made in the
process that has caught the exception, and with the variables that the handler had at that moment."""

from __future__ import annotations

import contextlib
import contextvars
import logging
from typing import TYPE_CHECKING, NamedTuple, Protocol

from .._failure import RETRIED, TEXT_MAX, Failed, Failure
from .._net._link import log
from .._variables import separate_copy
from ..errors import error_of

if TYPE_CHECKING:
    from ._delivery import Delivery


class Line(NamedTuple):
    """What the worker has to say about a failure."""
    level: int
    task: int
    function: str
    attempt: int
    text: str  # what follows "failed"
    traceback: str  # shortened; for a record without the exception


class RaisedElsewhere(Protocol):
    """An exception that another process keeps until the worker has decided about its job. The worker calls one of these, once."""

    def log(self, line: Line) -> None: ...
    def forget(self) -> None: ...


def shows_exception(failure: Failure) -> bool:
    """False if the application has no frame in it, or if its text would flood the log."""
    return bool(failure.traceback) and len(failure.text) < TEXT_MAX // 2


def log_failure(job: Delivery, failure: Failure, outcome: str = "", error: BaseException | None = None) -> None:
    """`outcome` says what becomes of the task, and follows the word "failed"."""
    is_expected = failure.deliberate and (not job.task or failure.code in RETRIED) and not outcome
    text = failure.text[:1000]
    if failure.deliberate:
        text += f" ({error_of(failure.code, '').name})"
    line = Line(logging.WARNING if is_expected else logging.ERROR, job.task, job.type, job.attempt, f"{outcome}: {text}", failure.traceback)

    if error is not None and job.raised_elsewhere:
        job.raised_elsewhere.log(line)
        job.raised_elsewhere = None
        return

    variables = None
    if type(error) is Failed:
        variables = error.variables
        error = error.original
    write(line, error if shows_exception(failure) else None, variables or job.final_variables or job.entry.variables)


def write(line: Line, error: BaseException | None = None, variables: contextvars.Context | None = None) -> None:
    own = separate_copy(variables or contextvars.Context())  # the record becomes a breadcrumb, which later jobs must not inherit

    # Formatting runs the exception's own methods. If those raise, the shortened traceback takes its place.
    if error is not None:
        with contextlib.suppress(BaseException):
            return own.run(_handle, line, error)
    with contextlib.suppress(BaseException):
        own.run(_handle, line, None)


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in text)


def _handle(line: Line, error: BaseException | None) -> None:
    if not log.isEnabledFor(line.level):
        return

    text = _printable(line.text)
    if error is None:
        text = f"{text}\n{line.traceback}".rstrip()

    # Trackers group the records without an exception by their template, so it names the function and no task.
    function = _printable(line.function).replace("%", "%%")
    template = f"task %d ({function}), attempt %d, failed%s" if line.task else f"a call of {function} failed%s"
    arguments = (line.task, line.attempt, text) if line.task else (text,)
    exc_info = None if error is None else (type(error), error, error.__traceback__)

    record = log.makeRecord(log.name, line.level, __file__, 0, template, arguments, exc_info)
    vars(record).update(hillock_task=line.task, hillock_function=line.function, hillock_attempt=line.attempt)
    logging.Formatter().format(record)  # if it raises, then here and not in a handler; the handlers reuse its text
    log.handle(record)
