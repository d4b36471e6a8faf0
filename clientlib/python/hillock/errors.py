"""Errors with the codes of the protocol (docs/protocol.md, section 6). Codes without a class of their own are an `Error`."""

from __future__ import annotations

import contextlib
import datetime
import re
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ._net._wire import ENUMS, NAMES, Table
from ._scripts import local_class_name

ENDINGS = {"dead": "is a dead letter", "cancelled": "was cancelled", "expired": "expired", "lost": "was lost"}  # by final state
DETAILS = "\n\nException class: "  # in the text of a failure, this separates the message from the class and the traceback


class Error(Exception):
    """The base of all errors.

    text: the message, without a traceback. Default: empty.
    retry_after: seconds until another attempt makes sense. Default 0: not specified.
    app_code: a 32-bit number of your own that reaches the caller. Default 0.

    If a function in a worker failed, `exception_class` names its exception ("KeyError", "shop.Declined") and `traceback` is the
    worker's traceback. If a task has ended with this error, `task` is its id and `state` its final state. Otherwise they are empty.

    `reason` says which case of its code the error is, such as "limit", and `subject` what it is about, such as "queue_length_max".
    Both are empty if the code says all that is known. Later versions add reasons."""

    text = exception_class = traceback = state = ""  # defaults also for subclasses that do not call __init__
    reason: str
    subject: str
    retry_after: float = 0
    app_code = task = 0
    _remote = False  # it is the outcome of a task or call
    _final = False  # a step has raised it, and every replay would
    _blame = ("", "")  # the reason and the subject that a task reports if its handler passes this error on
    _bare_text: str | None = None  # the text without the outcome that `with_outcome` has added
    code = ENUMS["ErrorCode"]["Internal"]
    outcome_unknown = False  # True: the request was sent and may have taken effect. Either way the client does not send it again.

    def __init_subclass__(cls) -> None:
        if cls.__module__ == __name__ and Error in cls.__bases__:
            cls.code = ENUMS["ErrorCode"][cls.__name__]
            _CLASSES[cls.code] = cls

    def __init__(self, text: str = "", *, retry_after: float = 0, app_code: int = 0) -> None:
        super().__init__(text)
        self.text, self.retry_after, self.app_code = text, retry_after, app_code

    if not TYPE_CHECKING:  # a type checker would otherwise accept every attribute

        def __getattr__(self, name: str) -> object:
            # Subclasses in released programs are dataclasses with fields of these names, which would inherit a default of the class.
            if name in ("reason", "subject"):
                return ""
            return super().__getattribute__(name)

    @property
    def name(self) -> str:
        """The name of the error code, as the command prints it, such as NOT_FOUND."""
        return re.sub(r"\B(?=[A-Z])", "_", NAMES["ErrorCode"].get(self.code, str(self.code))).upper()

    def __str__(self) -> str:
        return f"{self.text} ({self.name})" if self.text else self.name


_CLASSES: dict[int, type[Error]] = {}


def error_of(code: int | str, text: str, retry_after_ms: int = 0, app_code: int = 0) -> Error:
    number = ENUMS["ErrorCode"][code] if isinstance(code, str) else code
    error = _CLASSES.get(number, Error)(text, retry_after=retry_after_ms / 1000, app_code=app_code)
    error.code = number
    return error


def because(error: Error, reason: str, subject: str) -> Error:
    error.reason, error.subject = reason, subject
    return error


def blamed(error: Error, reason: str, subject: str) -> Error:
    """For the error of a step or a child of the running task. The errors of other tasks have reasons too, but those are not its own."""
    error._blame = reason, subject
    return because(error, reason, subject)


def item_cause(message: Table, item: int) -> tuple[str, str]:
    """The reason and the subject of one item of RESULTS, ANSWER or REPORT."""
    return next(((one["reason"], one["subject"]) for one in message["causes"] if one["item"] == item), ("", ""))


class RemoteTraceback(Exception):
    """The `__cause__` of an error from a worker, so that Python prints the worker's traceback above the caller's."""


def remote_error(code: int, data: bytes, app_code: int, task: int = 0, state: str = "") -> Error:
    """The error that a call or a task has ended with. The class name is only text: nothing is imported."""
    text, _, details = data.decode(errors="replace").partition(DETAILS)
    text = f"task {task} {ENDINGS.get(state, 'failed')}: {text}".rstrip(": ") if task else text
    error = TimeLimitExceeded(text, app_code=app_code) if task and code == Timeout.code else error_of(code, text, 0, app_code)
    error.task, error.state, error._remote = task, state, True
    if details:
        name, _, error.traceback = details.partition("\n")
        error.exception_class = local_class_name(name)
        error.__cause__ = RemoteTraceback(f"in the worker:\n{error.traceback}")
    return error


def with_outcome(error: Error, unknown: bool, what: str = "it may have been carried out") -> Error:
    """A copy that also says whether the request can have had an effect. Several requests may share the original."""
    text = error.text if error._bare_text is None else error._bare_text
    copy = error_of(error.code, f"{text}; " + (f"outcome unknown: {what}" if unknown else "not submitted"), 0, error.app_code)
    copy.retry_after, copy.outcome_unknown = error.retry_after, unknown
    copy._bare_text = text
    return because(copy, error.reason, error.subject)


def final(error: Error) -> Error:
    """Marks the error so that a task which fails with it is not retried."""
    error._final = True
    return error


@contextlib.contextmanager
def before_sending() -> Iterator[None]:
    """Marks the errors of the steps that come before a request is sent."""
    try:
        yield
    except Error as error:
        raise with_outcome(error, False) from None


class InvalidInput(Error):
    """A value is missing, unknown or out of range. If a handler raises it, the task fails and is not retried."""


class Transient(Error):
    """Raise it in a handler to have the task retried, after `retry_after` seconds if you give that."""


class Permanent(Error):
    """Raise it in a handler to make the task a dead letter at once."""


class StepFailed(Permanent):
    """A step has failed for good. If the handler does not catch it, the task becomes a dead letter, and a redrive tries the step again.

    `step` is its name and `attempts` their number. `reason` is the error of the last one, with its code and its text.
    `exception_class` and `traceback` describe the exception that the step's function raised."""

    step, attempts, _final = "", 0, True
    reason: Error  # type: ignore[assignment]  # it had this meaning before other errors had a reason


class Internal(Error):
    """A handler has raised an ordinary exception. Its task is retried while it has attempts left."""


class Cancelled(Error):
    """The task or call was cancelled."""


class Timeout(Error):
    """A wait has timed out. `outcome_unknown` is true if the request may have been carried out."""


class TimeLimitExceeded(Timeout):
    """The task has ended because it ran out of time. A plain Timeout from `result` means that the task may still finish."""


class Network(Error):
    """The connection has failed. `outcome_unknown` is true if the request may have been carried out."""


class NotDelivered(Error):
    """No matching worker is connected, or the worker disconnected before it answered."""


class NotFound(Error):
    """The task, queue or other object does not exist, or is no longer stored."""


class Permission(Error):
    """The credentials are not accepted, or an access rule forbids the operation."""


class QueueFull(Error):
    """The queue stayed full until the timeout."""


class Closed(Error):
    """The client is closed."""


class Retry(Exception):
    """Raise it in a function to put its task back in the queue without using an attempt. A call fails with Transient instead.

    delay: seconds or a timedelta until the task runs again, at most 49 days. Default 1 second."""

    delay: float = 1

    def __init__(self, delay: float | datetime.timedelta = 1) -> None:
        self.delay = delay.total_seconds() if isinstance(delay, datetime.timedelta) else delay
        if not isinstance(self.delay, (int, float)) or not 0 <= self.delay <= 49 * 86400:
            raise ValueError(f"the delay of {type(self).__name__} must be between 0 seconds and 49 days, got {delay!r}")
        super().__init__(self.delay)

    def __str__(self) -> str:
        return f"try again in {self.delay:g} s"


class RateLimited(Retry):
    """Raise it in a function that an API has throttled, as with HTTP status 429. The task goes back without using an attempt, and
    no worker gets a task of its queue and flow key during the pause. A call fails with Transient instead.

    retry_after: the length of the pause, in seconds or as a timedelta. It may also be the text of a Retry-After header, which
        is a number of seconds or an HTTP date. None and other text mean the default, 1 second. A pause lasts at most one day."""

    def __init__(self, retry_after: float | datetime.timedelta | str | bytes | None = 1) -> None:
        super().__init__(_header_seconds(retry_after) if retry_after is None or isinstance(retry_after, (str, bytes)) else retry_after)


def _header_seconds(header: str | bytes | None) -> float:
    """The text comes from another server, so none of it may raise an error that fails the task."""
    import email.utils  # it is slow to import, and seldom needed
    text = (header.decode("latin-1") if isinstance(header, bytes) else header or "").strip()
    try:
        if re.fullmatch(r"-?[0-9]+(\.[0-9]*)?", text):
            seconds = float(text)
        else:
            date = email.utils.parsedate_to_datetime(text)
            seconds = date.replace(tzinfo=date.tzinfo or datetime.timezone.utc).timestamp() - time.time()
    except (ValueError, TypeError, OverflowError):
        return 1
    return min(max(seconds, 0), 86400)
