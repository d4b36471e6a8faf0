"""Turns any exception into a Failure: plain data that can be pickled, logged and sent to the broker.

1. `failure_of` never raises, whatever the exception's own methods do.
2. A hillock error keeps its class only if the function raised it itself, or the package raised it about the function's own arguments
   or result. An error that the package raised *to* the function belongs to an inner operation, and is reported as Internal,
   or as DEPENDENCY, which is not retried, if another attempt would get the same error."""

from __future__ import annotations

import builtins
import collections
import contextlib
import contextvars
import itertools
import linecache
import traceback
from collections.abc import Callable
from types import FrameType
from typing import NamedTuple

from ._net._link import ms
from ._net._wire import ENUMS
from ._scripts import MAIN, script_name
from .errors import DETAILS, Error, Internal, RateLimited, Retry

TEXT_MAX = 4096  # bytes that the broker keeps of an error
MESSAGE_MIN = 1024  # bytes of an unexpected exception's message that its traceback never displaces
LINKED_MAX = 6  # causes and members of groups that are shown
FRAMES_MAX = 60  # more cannot fit in TEXT_MAX
PLUMBING = ("hillock", "asyncio", "concurrent", "contextlib", "functools", "threading")
OWN_FRAME = " [hillock]"  # ends the line of a frame of this package, so that the console can fold it
CONVERTERS = ("hillock._arguments", "hillock.values")
RETRIED = {ENUMS["ErrorCode"][name] for name in ("Transient", "Timeout", "ResourceExhausted", "Internal")}
BAD_INPUT = {ENUMS["ErrorCode"][name] for name in ("InvalidInput", "IntegrityMismatch")}
FINAL = {ENUMS["ErrorCode"][name] for name in ("Permanent", "Security", "Dependency")}
LASTING = BAD_INPUT | FINAL
GROUP = getattr(builtins, "BaseExceptionGroup", ())
CAUSES_FOLLOWED = 8


class Failure(NamedTuple):
    code: int  # of the protocol
    text: str
    app_code: int = 0
    delay_ms: int = 0  # before the next attempt; 0: not specified
    classes: tuple[str, ...] = ()  # the exception's class, then its bases and the classes of a group's members
    traceback: str = ""  # shortened so that it fits beside the text
    deliberate: bool = False  # a hillock error that keeps its class
    misfit: bool = False  # the package raised it: the arguments, the codec or the result do not fit the function
    put_back: bool = False  # the function raised Retry
    pause_key: bool = False  # it was RateLimited
    suspension: bytes = b""  # the task waits in a step: the bytes of its report
    compensated: bool = False  # a step has raised the task's cancellation, and the function has passed it on
    cause: tuple[str, str] = ("", "")  # the reason and its subject

    def message(self) -> bytes:
        """The error text for the broker. `errors.remote_error` takes it apart again."""
        details = f"{DETAILS}{self.classes[0]}\n{self.traceback}".encode() if self.traceback else b""
        return _cut(self.text.replace(DETAILS, DETAILS[1:]) if details else self.text, TEXT_MAX - len(details)).encode() + details


class Failed(Exception):
    """Carries a Failure from the thread or process in which its exception was caught."""

    def __init__(self, failure: Failure, original: BaseException | None = None) -> None:
        super().__init__(failure)
        self.failure = failure
        self.original = original
        self.variables = None if original is None else contextvars.copy_context()  # those of the handler, for the log record

    def __reduce__(self) -> tuple[type[Failed], tuple[Failure]]:
        return Failed, (self.failure,)


def class_name(cls: type) -> str:
    """A class of a script has the name by which other processes import it."""
    module = script_name(cls.__module__) or ("__main__" if cls.__module__ in MAIN else cls.__module__)
    return _cut(cls.__qualname__ if module == "builtins" else f"{module}.{cls.__qualname__}", 200).replace("\n", " ")


def _cut(text: str, size: int) -> str:
    """At most `size` bytes of valid UTF-8. NUL is escaped because it ends the text for C programs."""
    return text[:size].replace("\0", "\\x00").encode(errors="backslashreplace")[:size].decode(errors="ignore")


def _text(*sources: Callable[[], object]) -> str:
    """The text of the first source that does not raise."""
    for source in sources:
        with contextlib.suppress(BaseException):
            return _cut(str.__str__(str(source())), TEXT_MAX)
    return "<the exception cannot be printed>"


def _message(error: BaseException) -> str:
    return _text(lambda: error, lambda: repr(error))


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _frames(error: BaseException) -> list[tuple[FrameType, int]]:
    """From the first frame of the application to the innermost one. Empty if only the package was involved."""
    return list(itertools.dropwhile(lambda one: _package(one[0]) in PLUMBING, traceback.walk_tb(error.__traceback__)))


def _linked(error: BaseException) -> list[tuple[str, BaseException]]:
    """The exception, its causes and the members of groups, each with a line that relates it to the one before."""
    found: dict[int, tuple[str, BaseException]] = {}
    waiting = collections.deque([("", error)])
    while waiting and len(found) < 100:
        relation, one = waiting.popleft()
        if id(one) not in found:
            found[id(one)] = relation, one
            if one.__cause__ is not None:
                waiting.append(("The exception above caused the next one:", one.__cause__))
            elif one.__context__ is not None and not one.__suppress_context__:
                waiting.append(("While the exception above was handled, the next one was raised:", one.__context__))
            members = getattr(one, "exceptions")[:100] if isinstance(one, GROUP) else ()
            waiting.extend(("The exception above is a member of the group below:", member) for member in members)
    return list(found.values())


def _section(error: BaseException, size: int) -> str:
    """One exception as Python prints it, in `size` bytes. The outer frames are left out first."""
    notes = _text(lambda: "".join(f"\n{note}" for note in getattr(error, "__notes__", ())[:10]), str)
    last = _cut(f"{class_name(type(error))}: {_message(error)}".removesuffix(": ") + notes, min(size // 3, 600))
    frames, lines = _frames(error), [last]
    left, size = len(frames), size - len(last.encode()) - 80  # for the two lines on top
    runs = itertools.groupby(reversed(frames), lambda one: (one[0].f_code, one[1], _package(one[0])))
    for (code, number, package), run in itertools.islice(runs, FRAMES_MAX):
        count, source = sum(1 for _ in run), _text(lambda: linecache.getline(code.co_filename, number).strip()[:160], str)
        mark = OWN_FRAME if package == "hillock" else ""
        line = _cut(f'  File "{code.co_filename[-160:]}", line {number}, in {code.co_name}{mark}' + f"\n    {source}" * bool(source), 600)
        line += f"\n  [repeated {count - 1} more times]" * (count > 1)
        if (size := size - len(line.encode()) - 1) < 0:
            break
        lines.append(line)
        left -= count
    lines += [f"  [{left} outer frames left out]"] * bool(left) + ["Traceback (most recent call last):"] * bool(frames)
    return "\n".join(reversed(lines))


def _traceback(error: BaseException, size: int) -> str:
    """The sections share `size` bytes, and a short one leaves its share to the others. Of a long chain the root cause is kept."""
    linked = _linked(error)
    most = max(min(LINKED_MAX, size // 450), 1)
    shown = linked if len(linked) <= most else linked[:max(most - 1, 1)] + linked[-1:] * (most > 1)
    gap = f"[{len(linked) - len(shown)} related exceptions left out]\n\n" * (len(shown) < len(linked))
    size -= len(gap) + sum(len(relation) + 4 for relation, _ in shown)
    sections = [_section(one, size) for _, one in shown]
    for done, place in enumerate(sorted(range(len(shown)), key=lambda place: len(sections[place]))):
        sections[place] = _section(shown[place][1], size // (len(shown) - done))
        size -= len(sections[place].encode())
    return gap + "".join(section + f"\n\n{relation}\n\n" * bool(relation) for section, (relation, _) in zip(sections[::-1], shown[::-1]))


def _is_inner(error: Error) -> bool:
    """Frames of the standard library do not count: an executor raises the application's own error again."""
    packages = [package for frame, _ in _frames(error) if (package := _package(frame)) not in PLUMBING[1:]]
    return error._remote is True or packages[-1:] == ["hillock"]


def _is_misfit(error: Error) -> bool:
    """The package raised it, or the application did while the package converted a value, as in a codec or `expand`."""
    outer = itertools.takewhile(lambda one: _package(one[0]) in PLUMBING, traceback.walk_tb(error.__traceback__))
    return not _frames(error) or any(frame.f_globals["__name__"] in CONVERTERS for frame, _ in outer)


def _classify(error: BaseException) -> Failure:
    if isinstance(error, Retry):
        return Failure(Internal.code, _message(error), delay_ms=min(max(ms(error.delay), 1), 0xFFFFFFFF), put_back=True,
                       pause_key=isinstance(error, RateLimited))
    if isinstance(error, Error) and error._final:
        return Failure(ENUMS["ErrorCode"]["Dependency" if error._remote else "Permanent"], error.text, deliberate=True)
    inner = isinstance(error, Error) and _is_inner(error)
    if not isinstance(error, Error) or (inner and error.code not in LASTING):
        return Failure(Internal.code, f"{type(error).__name__}: {_message(error)}")
    app_code = delay_ms = 0
    with contextlib.suppress(TypeError, ValueError, OverflowError):
        app_code = int(error.app_code & 0xFFFFFFFF)
        delay_ms = min(ms(error.retry_after), 0xFFFFFFFF)
    if inner:
        return Failure(ENUMS["ErrorCode"]["Dependency"], f"an inner call or task failed: {_message(error)}", app_code)
    code = error.code if type(error.code) is int and 0 < error.code <= 0xFFFF else Internal.code
    given = error.text if "text" in vars(error) or error.text else None  # None: a subclass has not called __init__
    text = _text(lambda: repr(error) if given is None else given)
    return Failure(code, text, app_code, delay_ms, deliberate=True, misfit=_is_misfit(error))


def _blame(error: BaseException | None) -> tuple[str, str]:
    """The step or child whose error this is, or from whose error it was raised. An error that was only being handled does not count."""
    for _ in range(CAUSES_FOLLOWED):
        if error is None:
            break
        if isinstance(error, Error) and error._blame[0]:
            return error._blame
        error = error.__cause__
    return "", ""


def failure_of(error: BaseException) -> Failure:
    if type(error) is Failed:
        return error.failure
    failure = Failure(Internal.code, "an exception that cannot be inspected")
    with contextlib.suppress(BaseException):  # each step keeps what the steps before it have found
        failure = failure._replace(text=f"{_text(lambda: type(error).__name__)}: {_message(error)}")
        failure = _classify(error)
        failure = failure._replace(cause=_blame(error))
    with contextlib.suppress(BaseException):
        failure = failure._replace(classes=tuple(map(class_name, type(error).__mro__)))
        members = [one for relation, one in _linked(error) if "group" in relation] if isinstance(error, GROUP) else []
        failure = failure._replace(classes=tuple(dict.fromkeys(class_name(cls) for one in (error, *members) for cls in type(one).__mro__)))
        kept = min(len(failure.text.encode()), TEXT_MAX if failure.deliberate else MESSAGE_MIN)
        size = TEXT_MAX - kept - len(f"{DETAILS}{failure.classes[0]}\n".encode())
        if size >= 300 and not failure.put_back and (not failure.deliberate or any(_frames(one) for _, one in _linked(error))):
            failure = failure._replace(traceback=_cut(_traceback(error, size), size))
    return failure
