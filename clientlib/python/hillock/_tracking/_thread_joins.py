"""What a thread is waiting for while it joins other threads, or the futures of a pool."""

from __future__ import annotations

import concurrent.futures
import itertools
import math
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from .._loops._frames import hidden_frame
from ._threads import branch_of, owning_job, running_thread, work_of
from ._wrapping import Function, wrap_functions, wrap_method

_joins: dict[object, _Joining] = {}  # by a thread, or by its work: the call that it is in


class _Joining:
    def __init__(self, joined: Collection[Any], args: tuple[Any, ...], named: dict[str, Any]) -> None:
        """`joined`: threads or futures. `args`, `named`: the call's other arguments, which begin with the timeout."""
        self.joined = joined
        timeout = args[0] if args else named.get("timeout")
        self.has_timeout = timeout is not None
        self.deadline = time.monotonic() + timeout if isinstance(timeout, (int, float)) else math.inf
        self.caller = running_thread()
        self.outer = _joins.get(self.caller)  # a signal handler may join in the middle of a join

    def __enter__(self) -> None:
        _joins[self.caller] = self

    def __exit__(self, *_: object) -> None:
        if self.outer is None:
            _joins.pop(self.caller, None)
        else:
            _joins[self.caller] = self.outer


def joined_by(branch: object) -> list[object]:
    """What this thread or work still waits for: threads, work, and the futures that belong to no thread pool."""
    join = _joins.get(branch)
    joined = list(join.joined) if join else []
    threads = [branch_of(one) for one in joined if isinstance(one, threading.Thread) and one.is_alive()]
    futures = [work_of(one) or one for one in joined if isinstance(one, concurrent.futures.Future) and not one.done()]
    return [*threads, *futures]


def joins_with_timeout(branch: object) -> bool:
    join = _joins.get(branch)
    return join is not None and join.has_timeout


def join_time_left(branch: object) -> float:
    """Seconds until the timeout of the join that this thread or work is in."""
    join = _joins.get(branch)
    return join.deadline - time.monotonic() if join else math.inf


def _noting_method(join: Function) -> Function:
    def wrapper(joined: object, /, *args: Any, **named: Any) -> Any:
        try:
            with hidden_frame:
                if not owning_job():
                    return join(joined, *args, **named)

                with _Joining([joined], args, named):
                    return join(joined, *args, **named)
        finally:
            del joined  # a future has its exception, whose traceback may refer to this frame
    return wrapper


def _noting_wait(wait: Function) -> Function:
    def wrapper(fs: Any, *args: Any, **named: Any) -> Any:
        with hidden_frame:
            if not owning_job():
                return wait(fs, *args, **named)

            with _Joining(fs := list(fs), args, named):
                return wait(fs, *args, **named)
    return wrapper


def _noting_as_completed(as_completed: Function) -> Function:
    def wrapper(fs: Iterable[Any], *args: Any, **named: Any) -> Iterator[Any]:
        """Like the original, it keeps no future that it has yielded."""
        with hidden_frame:
            pending = set(fs)
            del fs

            completed = as_completed(pending.copy(), *args, **named)
            while True:
                with _Joining(pending, args, named):
                    first = list(itertools.islice(completed, 1))
                if not first:
                    return
                pending.difference_update(first)
                yield first.pop()
    return wrapper


def track_thread_joins() -> None:
    wrap_method(threading.Thread, "join", _noting_method)
    wrap_method(concurrent.futures.Future, "result", _noting_method)
    wrap_method(concurrent.futures.Future, "exception", _noting_method)
    wrap_functions(concurrent.futures, {"wait": _noting_wait, "as_completed": _noting_as_completed})
