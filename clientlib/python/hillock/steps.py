"""Durable steps as a handler sees them. This part runs the application's code; _steps has the journal and the waiting."""

from __future__ import annotations

import asyncio
import functools
import inspect
import itertools
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, cast

from ._failure import GROUP, LASTING, Failed, Failure, failure_of
from ._functions._generic import Generic, R
from ._job import Context
from ._loop import T, background, block, hop, tell
from ._loops._own_loop import COROUTINES
from ._net._link import log
from ._policy import Classes, RetryPolicy
from ._producer._flow import DEDUP
from ._steps._branches import INSIDE
from ._steps._entries import NO_DEADLINE, Entry, is_name
from ._steps._lease import Over
from ._steps._replay import Replay
from ._steps._requests import TOPIC_MAX
from ._units import Seconds, When, milliseconds, seconds
from ._values._awaiting import awaiting
from ._values._notes import with_header, with_trailer
from ._worker._retry import RETRIED
from .errors import Cancelled, Error, Internal, Permanent, StepFailed, error_of, final, remote_error
from .remote import Remote
from .task import Task
from .values import JSON, Codec, checked, decoded, encoded

NAME_MAX = 200  # bytes


class Suspended(BaseException):
    """Ends the handler when its task has to wait. Let it pass: once it is raised, every step raises it, and the result is ignored."""


class Child(Generic[R]):
    """A task that `Steps.submit` has submitted.

    id: its id.
    task: its Task, for example to cancel it or to send it a message inside a step."""

    def __init__(self, steps: Steps, task: Task[R]) -> None:
        self.id, self.task, self._steps = task.id, task, steps
        self._outcome: tuple[Any, Error | None] | None = None

    def __repr__(self) -> str:
        return f"Child(id={self.id})"

    def result(self) -> R:
        """Returns the child's result, or raises its error. It never waits: call it after `wait`, or on what `wait_any` has returned."""
        if not self._outcome:
            raise final(Permanent(f"task {self.id}: the result of a child is known only after step.wait or step.wait_any"))
        if error := self._outcome[1]:
            raise error
        return cast(R, self._outcome[0])


async def _convert(function: Callable[..., T], *args: Any) -> T:
    return await awaiting(function, *args) if asyncio._get_running_loop() else function(*args)


async def _settled(out: Awaitable[T]) -> T:
    return await out


def _time_left(option: str, given: When) -> int:
    """In milliseconds. A handler that subtracts the present time from a deadline gets a negative one in a replay."""
    left = seconds(cast(Seconds, given))
    return 0 if isinstance(left, (int, float)) and left < 0 else milliseconds(option, given)


def _value(codec: Codec, data: bytes, returns: Any, path: str) -> Any:
    try:
        return checked(decoded(codec, data, returns, path), returns, path)
    except Error as error:
        raise final(error) from None


def _leaves(error: BaseException | None) -> list[BaseException]:
    if isinstance(error, Failed):
        return _leaves(error.original)
    if isinstance(error, GROUP):
        return [leaf for member in getattr(error, "exceptions") for leaf in _leaves(member)]
    return [] if error is None else [error]


def _step_failed(outcome: Entry) -> StepFailed:
    reason, attempts = remote_error(outcome.code, outcome.value, 0), outcome.attempt
    error = StepFailed(f'step "{outcome.name}" failed' + f" after {attempts} attempts" * (attempts > 1) + f": {reason.text}")
    error.step, error.attempts, error.reason, error.__cause__ = outcome.name, attempts, reason, reason.__cause__
    error.exception_class, error.traceback = reason.exception_class, reason.traceback
    return error


class Steps:
    """The durable steps of a task, as `ctx.step`. In a coroutine, await every method but `key`.

    After a failure or a wait the handler runs again from the top, and each step that has ended returns its stored outcome.
    A name has 1 to 200 bytes, and must be unique within the task. If the task is cancelled, the next step raises Cancelled."""

    def __init__(self, job: Context) -> None:
        if not job.task or job._in_batch or getattr(job, "_place", None) is not None:
            raise final(Permanent(f"{job.type}: steps need a task of their own, so a call or a batch handler cannot use them"))
        self._job, self._replay = job, Replay(job, job._client())
        self._attempts: set[asyncio.Task[Any]] = set()  # the coroutines that are inside the function of a step

    def key(self, name: str) -> str:
        """Returns an idempotency key for another service. It is the same in every attempt, and differs for each task and name.

        name: usually the name of the step that uses the key."""
        self._check_name(name)
        if not (link := self._replay.lease.link).welcome:  # a child process connects at its first step
            block(link.loop, link.ready(link.timeout))
        return self._replay.lease.key(name)

    def run(self, name: str, function: Callable[[], Any], *, max_attempts: int = 5, backoff: Seconds = 1,
            backoff_max: Seconds | None = None, retry_on: Classes = BaseException, no_retry_on: Classes = (), returns: Any = Any,
            codec: Codec = JSON) -> Any:
        """Calls a function until it succeeds, stores its result, and returns that as it is decoded. Raises StepFailed if it gives up.

        name: the name of the step.
        function: takes no arguments, and may be a coroutine function. It runs again if the worker dies before the result is stored.
        max_attempts: attempts in all, from 1 to 65535 (default 5). `Permanent` and `InvalidInput` are never retried.
        backoff: seconds before the first retry; the pause doubles each time (default 1).
        backoff_max: the longest pause in seconds (default 300, or `backoff` if that is longer).
        retry_on: the exception class or classes that are retried (default: all).
        no_retry_on: those that are never retried (default: none).
        returns: the type to convert the result to (default: the type that was stored).
        codec: how the result is encoded (default JSON)."""
        def policy() -> RetryPolicy:
            if not callable(function):
                raise TypeError(f"expected a function without arguments, got {function!r:.80}")
            if not isinstance(max_attempts, int) or not 1 <= max_attempts <= 0xFFFF:
                raise ValueError(f"max_attempts must be from 1 to 65535, got {max_attempts!r}")
            longest = max(300, milliseconds("backoff", backoff) / 1000) if backoff_max is None else seconds(backoff_max)
            return RetryPolicy(max_attempts=max_attempts, retry_on=retry_on, no_retry_on=no_retry_on, backoff=backoff, backoff_max=longest,
                               jitter=False)
        retries = self._valid(name, policy)

        async def run() -> Any:
            try:
                return await self._run(name, function, retries, returns, codec)
            except BaseException:
                tell(self._replay.loop, functools.partial(self._replay.attempt_ended, name))
                raise
        return self._step(name, run)

    def sleep(self, name: str, seconds: When) -> Any:
        """Waits without holding a worker, and returns None. The time counts from the first call.

        name: the name of the step.
        seconds: how long, also as a timedelta, or until when as a datetime with a time zone. A negative time counts as 0."""
        delay_ms = self._valid(name, lambda: _time_left("delay", seconds))

        async def sleep() -> None:
            await self._outcome_of(self._replay.sleep(name, delay_ms))
        return self._step(name, sleep)

    def receive(self, name: str, *, topic: str | None = None, timeout: Seconds | None = None, returns: Any = Any,
                codec: Codec = JSON) -> Any:
        """Waits without holding a worker for the oldest unread message of a topic, and returns it. It returns None after the timeout.
        A message that cannot be decoded counts as read, and raises InvalidInput. If that ends the task, a redrive takes the next message.

        name: the name of the step.
        topic: the topic that the sender gives (default: the name).
        timeout: seconds to wait, counted from the first call (default: no limit).
        returns: the type to convert the message to (default: the type that was sent).
        codec: the sender's codec (default JSON)."""
        timeout_ms = NO_DEADLINE if timeout is None else self._valid(name, functools.partial(_time_left, "timeout", timeout))
        if topic is not None and not is_name(topic, TOPIC_MAX):
            raise self._misuse(name, f"a topic must have 1 to {TOPIC_MAX} bytes and no control character, got {topic!r:.80}")

        async def receive() -> Any:
            for number in itertools.count(1):
                step = f"{name}#{number}" if number > 1 else name
                if (message := await self._outcome_of(self._replay.receive(step, topic or name, timeout_ms))).state == "Expired":
                    return None
                try:
                    return await _convert(_value, codec, message.value, returns, f'the message of step "{name}"')
                except Error:
                    if not self._replay.journal.steps[step].redriven:
                        raise
        return self._step(name, receive)

    def submit(self, name: str, function: Remote[..., Any], /, *args: Any, **named: Any) -> Any:
        """Submits a child task once, and returns its Child. The child goes to the broker and namespace of this worker.

        name: the name of the step.
        function: a registered function, or one from `find`. Give options as in `f.options(priority=9)`, except `key`, `parent`,
            `unique`, `debounce` and `latest`.
        args, named: its arguments."""
        if not isinstance(function, Remote):
            raise self._misuse(name, f"expected a registered function or one from hillock.find, got {function!r:.80}")
        if conflicts := [option for option in ("key", "parent", *DEDUP) if function._of_tasks.get(option)]:
            raise self._misuse(name, f"a child cannot have the option {conflicts[0]}, because the step gives it its key and its parent")

        async def submit() -> Child[Any]:
            data = await _convert(function._payload, args, named)
            payload, options = with_header(data, function.service, function._task_options(args, named))
            return Child(self, function.task((await self._outcome_of(self._replay.submit(name, function.service, payload, options))).ref))
        return self._step(name, submit)

    def wait(self, name: str, children: Iterable[Child[Any]]) -> Any:
        """Waits without holding a worker until all children have ended, and returns the list of their results.
        If some have failed, it raises the error of the first of those in the list.

        name: the name of the step.
        children: what `submit` has returned."""
        listed = self._children(name, children)

        async def wait() -> list[Any]:
            await self._outcome_of(self._replay.children(name, {child.id for child in listed}, False))
            await self._read_ends(name, listed)
            return [child.result() for child in listed]
        return self._step(name, wait)

    def wait_any(self, name: str, children: Iterable[Child[Any]]) -> Any:
        """Waits without holding a worker, and returns the Child that has ended first, even if it has failed. The others go on.

        name: the name of the step.
        children: what `submit` has returned; at least one."""
        if not (by_id := {child.id: child for child in self._children(name, children)}):
            raise self._misuse(name, "wait_any needs at least one child")

        async def wait_any() -> Child[Any]:
            first = by_id[(await self._outcome_of(self._replay.children(name, set(by_id), True))).ref]
            await self._read_ends(name, [first])
            return first
        return self._step(name, wait_any)

    # ---- arguments

    def _misuse(self, name: str, why: str) -> Error:
        return self._replay.lease.fail(name, why)

    def _check_name(self, name: str) -> None:
        if not is_name(name, NAME_MAX):
            raise self._misuse(f"{name!a:.80}".strip("'"), f"a name must be a text of 1 to {NAME_MAX} bytes without control characters")

    def _valid(self, name: str, convert: Callable[[], T]) -> T:
        try:
            return convert()
        except (TypeError, ValueError) as error:
            raise self._misuse(name, str(error)) from None

    def _children(self, name: str, children: Iterable[Child[Any]]) -> list[Child[Any]]:
        listed = self._valid(name, lambda: list(children))
        for child in listed:
            if not isinstance(child, Child) or child._steps is not self:
                raise self._misuse(name, f"it can wait only for what step.submit has returned, got {child!r:.80}")
        return listed

    # ---- Each step is written once, as a coroutine. In a thread its awaits block, so it runs to its end without a loop.

    def _step(self, name: str, work: Callable[[], Coroutine[Any, Any, Any]]) -> Any:
        async def step() -> Any:
            with self._replay.taking_step():
                return await work()
        self._check_name(name)
        if (outer := INSIDE.get()) and outer[0] is self:
            raise self._misuse(name, f'it is inside the function of step "{outer[1]}", which a replay does not run; move it out')
        if asyncio._get_running_loop():
            return step()
        try:
            step().send(None)
        except StopIteration as end:
            return end.value

    async def _on_link(self, work: Coroutine[Any, Any, T]) -> T:
        awaited = asyncio._get_running_loop()
        try:
            return await hop(self._replay.loop, work) if awaited else block(self._replay.loop, work)
        except Over:
            if awaited and not self._replay.suspension:  # the handler has left this coroutine behind
                raise asyncio.CancelledError from None
            raise Suspended from None

    async def _outcome_of(self, work: Coroutine[Any, Any, Entry]) -> Entry:
        if (outcome := await self._on_link(work)).state == "Cancelled":
            raise final(Cancelled(f'the task was cancelled at step "{outcome.name}"'))
        if outcome.state == "Failed":
            raise _step_failed(outcome)
        return outcome

    async def _call(self, name: str, function: Callable[[], Any]) -> Any:
        task, inside = asyncio.current_task() if asyncio._get_running_loop() else None, INSIDE.set((self, name))
        if task:
            self._attempts.add(task)
        try:
            if not inspect.isawaitable(out := function()):
                return out
            return await out if task else block(background(COROUTINES), _settled(out))
        finally:
            self._attempts -= {task}
            INSIDE.reset(inside)

    async def _run(self, name: str, function: Callable[[], Any], policy: RetryPolicy, returns: Any, codec: Codec) -> Any:
        path, attempt = f'the result of step "{name}"', None
        while (entry := await self._outcome_of(self._replay.run(name, attempt))).state == "Scheduled":
            began, has_returned = time.monotonic(), False
            try:
                out, has_returned = await self._call(name, function), True
                data = with_trailer(await _convert(encoded, codec, out, path))
                value = await _convert(_value, codec, data, returns, path)
                attempt = Entry("Run", name, value=data, attempt=entry.attempt + 1)
            except Exception as error:
                if self._job.cancelled or self._replay.lease.error:
                    raise
                attempt = self._failed_attempt(entry, failure_of(error), None if has_returned else policy)
            attempt = attempt._replace(duration_ms=min(int((time.monotonic() - began) * 1000), 0xFFFFFFFF))
        return value if attempt else await _convert(_value, codec, entry.value, returns, path)

    def _failed_attempt(self, due: Entry, failure: Failure, policy: RetryPolicy | None) -> Entry:
        """Without a policy, the failure is final."""
        code = failure.code if failure.code in RETRIED | LASTING else Internal.code
        attempt = due._replace(value=failure.message(), code=code, attempt=min(due.attempt + 1, 0xFFFF))
        if policy and failure.put_back:
            return attempt._replace(attempt=due.attempt, ref=failure.delay_ms)
        if policy and code in RETRIED and policy._retries(failure) and attempt.attempt < policy.max_attempts:
            attempt = attempt._replace(ref=failure.delay_ms or policy._pause_ms(attempt.attempt))
        else:
            attempt = attempt._replace(state="Failed")
        log.warning('task %d (%s), step "%s", attempt %d, failed and %s: %s', self._job.task, self._job.type, due.name, attempt.attempt,
                    f"is retried in {attempt.ref / 1000:g} s" if attempt.ref else "is not retried", repr(failure.text[:1000])[1:-1])
        return attempt

    async def _read_ends(self, name: str, children: list[Child[Any]]) -> None:
        for child, end in zip(children, await self._on_link(self._replay.child_ends(name, [child.id for child in children]))):
            try:
                if end.state != "Done":
                    raise remote_error(end.code, end.value, 0, child.id, end.state.lower())
                if end.code:
                    raise error_of(end.code, f'step "{name}": the result of task {child.id} does not fit into the journal of its parent')
                child._outcome = await _convert(child.task.function._value, end.value), None
            except Error as error:
                child._outcome = None, final(error)

    # ---- for the worker

    def _pause(self, error: BaseException | None) -> str:
        """"suspended" or "cancelled" if that is what the end of the handler means. Neither is a failure."""
        if self._replay.suspension and not self._replay.lease.error:
            return "suspended"
        return "cancelled" if self._replay.journal.had_cancel and any(isinstance(one, Cancelled) for one in _leaves(error)) else ""

    def _end(self, error: BaseException | None) -> BaseException | None:
        """The handler has ended. Stops the steps that it has left behind, and returns the error to report instead of its own."""
        self._replay.close()
        for task in () if self._job.cancelled else self._attempts.copy():  # a cancelled handler may be cleaning up
            tell(task.get_loop(), task.cancel)
        if pause := self._pause(error):
            return Failed(Failure(Cancelled.code, "", put_back=True, suspension=self._replay.suspension, compensated=pause == "cancelled"))
        if self._replay.lease.error:
            return self._replay.lease.error
        return next((one for one in _leaves(error) if isinstance(one, Error) and one._final), error)
