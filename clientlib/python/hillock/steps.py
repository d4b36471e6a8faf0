"""Durable steps as a handler sees them. This part runs the application's code; _steps has the journal and the waiting."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import dataclasses
import functools
import inspect
import itertools
import sys
import time
from collections.abc import Callable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any, cast

from ._failure import GROUP, LASTING, RETRIED, Failed, Failure, failure_of
from ._generic import Generic, R
from ._job import Job
from ._loop import T, background, block, hop, running_loop, tell
from ._loops._own_loop import COROUTINES
from ._net._link import log
from ._policy import Classes, RetryPolicy
from ._producer._flow import DEDUP
from ._producer._step_requests import check_topic, is_name
from ._steps._branches import running_branch
from ._steps._cancellation import FAILURE, Call
from ._steps._entries import NO_DEADLINE, Entry
from ._steps._lease import Over
from ._steps._replay import Replay
from ._steps._stored import OWN, RECEIVED, advice, convert, value_of
from ._steps._timeouts import CANNOT_STOP, may_be_stoppable, within
from ._steps._unreached import MARKER, Verdict
from ._tracking._tasks import INSIDE
from ._units import Seconds, When, milliseconds, seconds
from ._values._decode import ClassChanged
from ._values._notes import with_header, with_trailer
from .errors import Cancelled, Error, Internal, InvalidInput, Permanent, StepFailed, blamed, error_of, final, remote_error
from .values import JSON, Codec, encoded

if TYPE_CHECKING:
    from .client import Client
    from .remote import Remote
    from .task import Task

NAME_MAX = 200  # bytes
HANDLED_MAX = 100  # exceptions that are followed from the one that is being handled


class Suspended(BaseException):
    """Ends the handler when its task has to wait. Let it pass: once it is raised, every step raises it, and the result is ignored."""


class Child(Generic[R]):
    """A task that `Steps.submit` has submitted.

    id: its id.
    task: its Task, for example to cancel it or to send it a message inside a step."""

    def __init__(self, replay: Replay, task: Task[R]) -> None:
        self.id, self.task, self._replay = task.id, task, replay
        self._outcome: tuple[Any, Error | None] | None = None

    def __repr__(self) -> str:
        return f"Child(id={self.id})"

    def result(self) -> R:
        """Returns the child's result, or raises its error. It never waits: call it after `wait`, or on a winner of `wait_any` or `race`."""
        if not self._outcome:
            raise final(Permanent(f"task {self.id}: the result of a child is known only after step.wait, step.wait_any or step.race"))
        if error := self._outcome[1]:
            self._replay.cancellation.note_failure(error)
            raise error
        return cast(R, self._outcome[0])


@dataclasses.dataclass(frozen=True)
class Winner:
    """What has won `Steps.race`.

    topic: the topic of the message, or None if a child has won.
    value: the message, or None if a child has won.
    child: the Child, even if it has failed, or None if a message has won. Read it with `result()`."""
    topic: str | None = None
    value: Any = None
    child: Child[Any] | None = None


def _time_left(option: str, given: When) -> int:
    """In milliseconds. A handler that subtracts the present time from a deadline can get a negative one."""
    left = seconds(cast(Seconds, given))
    return 0 if isinstance(left, (int, float)) and left < 0 else milliseconds(option, given)


def _timeout_ms(timeout: Seconds | None) -> int:
    return NO_DEADLINE if timeout is None else _time_left("timeout", timeout)


def _handled() -> list[BaseException]:
    """The exception that the caller is handling, the members of such a group, and the exceptions that have led to those."""
    found = _leaves(sys.exc_info()[1])
    for error in found:
        if len(found) < HANDLED_MAX:
            found += _leaves(error.__cause__ or error.__context__)
    return found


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
    error.subject, error._blame = outcome.name, ("step_failed", outcome.name)
    return error


class Steps:
    """The durable steps of a task, as `ctx.step`. In a coroutine, await every method but `compensation`, `uncancellable`, `strict`,
    `hold` and `key`.

    After a failure or a wait the handler runs again from the top, and each step that has ended returns its stored outcome.
    A name has 1 to 200 bytes, and must be unique within the task. If the task is cancelled, its steps raise Cancelled."""

    def __init__(self, job: Job, client: Client) -> None:
        self._job = job
        self._replay = Replay(job, client)
        self._attempts: set[asyncio.Task[Any]] = set()  # the coroutines that are inside the function of a step
        self._suspended: set[object] = set()  # the branches that have got Suspended
        self._compensation: Steps | None = None
        self._is_uncancellable = False
        self._on_end: Callable[[BaseException | None], None] | None = None  # of a dry run, which judges the end by itself

    def compensation(self) -> Steps:
        """Returns an object with the same methods, whose steps are compensation. Call it at the top of the function.

        From this call on, a cancellation ends every other step that has not started, and never one of these. Both objects share their
        names and their children. Once such a `run` or `submit` has started, a replay that does not reach it makes the task a dead
        letter."""
        if not self._compensation:
            marked = copy.copy(self)
            self._compensation = marked._compensation = marked
            self._replay.cancellation.marked = True
        return self._compensation

    def uncancellable(self) -> Steps:
        """Returns an object with the same methods, for steps that must finish and are no refund, such as the release of a lock.

        A cancellation does not end these steps. In every other way they are ordinary, and this call does not count as one of
        `compensation`. The steps of `compensation` stay a compensation. It needs a broker of version 0.7.0."""
        if self._compensation is self:
            return self

        steps = copy.copy(self)
        steps._is_uncancellable = True
        return steps

    def version(self) -> Any:
        """Returns the `version` of the function that has started this round of the task, or 0 if that had none. It is no step.

        Workers with a lower version do not get the task. So raise the version when you change the steps, and keep the old steps for the
        runs of earlier versions."""
        return self._step("", "version", lambda call: self._on_link(self._replay.version(call.name)))

    def strict(self) -> Steps:
        """Turns strict mode on, and returns this object. Call it at the top of the function.

        If a replay is about to start a new step while it has not reached a finished one, as after a renaming, the task becomes a dead
        letter. Without strict mode, the worker only warns."""
        self._replay.unreached.strict = True
        return self

    def patched(self, name: str) -> Any:
        """Returns False if this run has passed this point with older code, and otherwise True. Keep the old steps for False.
        The answer is stored, and is the same wherever the function asks for it again.

        name: the name of the change."""
        return self._step("Marker", name, lambda call: self._on_link(self._replay.patched(call)))

    def hold(self) -> contextlib.AbstractContextManager[None]:
        """Use it as `with step.hold():` around slow work that a thread does outside of steps. The task does not suspend meanwhile, so that
        the thread can reach its next step. Take no step that waits inside the block."""
        return self._replay.waiting.branches.hold()

    def key(self, name: str) -> str:
        """Returns an idempotency key for another service. It is the same in every attempt, and differs for each task, round and name.
        In a coroutine that continues or may be reset, call it only after `carried` or a step.

        name: usually the name of the step that uses the key. A reset then gives a finished step a new key."""
        self._check_name(name)
        lease = self._replay.lease
        if not lease.link.welcome:  # a child process connects at its first step
            block(lease.link.loop, lease.link.ready(lease.link.timeout))

        if not lease.loaded and running_loop():
            lease.guesses_keys = True
        elif not lease.loaded and self._job.attempt > 1 and lease.has_steps2():  # a first delivery has no round or reset before it
            block(lease.link.loop, lease.read_if_begun(name))
        return lease.key(name)

    def run(self, name: str, function: Callable[[], Any], *, max_attempts: int = 5, backoff: Seconds = 1,
            backoff_max: Seconds | None = None, retry_on: Classes = BaseException, no_retry_on: Classes = (),
            timeout: Seconds | None = None, returns: Any = Any, codec: Codec = JSON) -> Any:
        """Calls a function until it succeeds, stores its result, and returns that as it is decoded. Raises StepFailed if it gives up.

        name: the name of the step.
        function: takes no arguments, and may be a coroutine function. It runs again if the worker dies before the result is stored.
        max_attempts: attempts in all, from 1 to 65535 (default 5). `Permanent` and `InvalidInput` are never retried.
        backoff: seconds before the first retry; the pause doubles each time (default 1).
        backoff_max: the longest pause in seconds (default 300, or `backoff` if that is longer).
        retry_on: the exception class or classes that are retried (default: all).
        no_retry_on: those that are never retried (default: none).
        timeout: seconds after which an attempt is cancelled and fails with TIMEOUT. The function must be a coroutine function, or a
            lambda that returns a coroutine. With 0 or less, each attempt fails at once (default: no limit).
        returns: the type to convert the result to (default: the type that was stored).
        codec: how the result is encoded (default JSON)."""
        def rules() -> tuple[RetryPolicy, int | None]:
            if not callable(function):
                raise TypeError(f"expected a function without arguments, got {function!r:.80}")
            if not isinstance(max_attempts, int) or not 1 <= max_attempts <= 0xFFFF:
                raise ValueError(f"max_attempts must be from 1 to 65535, got {max_attempts!r}")
            if timeout is not None and not may_be_stoppable(function):
                raise TypeError(CANNOT_STOP)

            longest = max(300, milliseconds("backoff", backoff) / 1000) if backoff_max is None else seconds(backoff_max)
            policy = RetryPolicy(max_attempts=max_attempts, retry_on=retry_on, no_retry_on=no_retry_on, backoff=backoff,
                                 backoff_max=longest, jitter=False)
            return policy, None if timeout is None else _time_left("timeout", timeout)

        async def run(call: Call) -> Any:
            try:
                return await self._run(call, function, rules, returns, codec)
            except BaseException:
                tell(self._replay.loop, self._replay.attempts.end, name)
                raise
        return self._step("Run", name, run)

    def sleep(self, name: str, seconds: When) -> Any:
        """Waits without holding a worker, and returns None. The time counts from the first call.

        name: the name of the step.
        seconds: how long, also as a timedelta, or until when as a datetime with a time zone. A negative time counts as 0."""
        async def sleep(call: Call) -> None:
            delay_ms = await self._time(name, lambda: _time_left("delay", seconds))
            await self._outcome_of(call, self._replay.sleep(call, delay_ms))
        return self._step("Sleep", name, sleep)

    def receive(self, name: str, *, topic: str | None = None, timeout: Seconds | None = None, returns: Any = Any,
                codec: Codec = JSON) -> Any:
        """Waits without holding a worker for the oldest unread message of a topic, and returns it. It returns None after the timeout.
        A message that cannot be decoded counts as read, and raises InvalidInput. If that ends the task, a redrive takes the next message.

        name: the name of the step.
        topic: the topic that the sender gives (default: the name).
        timeout: seconds to wait, counted from the first call. With 0 or less, it takes only a message that is there
            (default: no limit).
        returns: the type to convert the message to (default: the type that was sent).
        codec: the sender's codec (default JSON)."""
        if topic is not None:
            self._valid(name, functools.partial(check_topic, topic))

        async def receive(first: Call) -> Any:
            timeout_ms = await self._time(name, lambda: _timeout_ms(timeout))
            for number in itertools.count(1):
                call = dataclasses.replace(first, name=f"{name}#{number}") if number > 1 else first
                if (message := await self._outcome_of(call, self._replay.receive(call, topic or name, timeout_ms))).state == "Expired":
                    return None
                try:
                    return await convert(value_of, RECEIVED, codec, message.value, returns, f'the message of step "{name}"')
                except (Error, ClassChanged) as error:
                    if not self._replay.journal.steps[call.name].redriven:
                        raise await self._bad_message(call, error) from None
        return self._step("Receive", name, receive)

    def race(self, name: str, topics: Iterable[str] = (), children: Iterable[Child[Any]] = (), timeout: Seconds | None = None, *,
             returns: Any = Any, codec: Codec = JSON) -> Any:
        """Waits without holding a worker for the earliest of several messages and children, and returns a Winner. It returns None after
        the timeout. The other messages stay unread, and the other children go on. Give at least one topic or child.

        name: the name of the step.
        topics: a list of the topics to wait for (default: none).
        children: what `submit` has returned (default: none).
        timeout: as for `receive` (default: no limit).
        returns: the type to convert a message to (default: the type that was sent).
        codec: the sender's codec (default JSON)."""
        if isinstance(topics, str):
            raise self._misuse(name, f"topics must be a list, such as [{topics!r:.80}]")
        wanted = self._valid(name, lambda: dict.fromkeys(topics))
        for topic in wanted:
            self._valid(name, functools.partial(check_topic, topic))
        by_id = {child.id: child for child in self._children(name, children)}
        if not wanted and not by_id:
            raise self._misuse(name, "race needs at least one topic or child")

        async def race(call: Call) -> Winner | None:
            timeout_ms = await self._time(name, lambda: _timeout_ms(timeout))
            if (won := await self._outcome_of(call, self._replay.race(call, wanted, by_id, timeout_ms))).state == "Expired":
                return None
            if won.kind == "Race":
                child = self._replay.journal.children.by_number[won.ref].entry.ref
                return Winner(child=await self._winning_child(call, won, by_id.get(child)))
            try:
                return Winner(won.name, await convert(value_of, RECEIVED, codec, won.value, returns, f'the message of step "{name}"'))
            except (Error, ClassChanged) as error:
                raise await self._bad_message(call, error) from None
        return self._step("Race", name, race)

    def submit(self, name: str, function: Remote[..., Any], /, *args: Any, **named: Any) -> Any:
        """Submits a child task once, and returns its Child. The child goes to the broker and namespace of this worker.

        name: the name of the step.
        function: a registered function, or one from `find`. Give options as in `f.options(priority=9)`, except `key`, `parent`,
            `unique`, `message`, `debounce` and `latest`.
        args, named: its arguments."""
        if not isinstance(getattr(function, "_of_tasks", None), dict):  # Remote is built on the client, which ranks above steps
            raise self._misuse(name, f"expected a registered function or one from hillock.find, got {function!r:.80}")
        if conflicts := [option for option in ("key", "parent", *DEDUP, "message") if function._of_tasks.get(option)]:
            raise self._misuse(name, f"a child cannot have the option {conflicts[0]}, because the step gives it its key and its parent")

        async def submit(call: Call) -> Child[Any]:
            payload, options = b"", function._of_tasks
            if not await self._is_finished(name):
                data = await convert(function._payload, args, named)
                payload, options = with_header(data, function.service, function._task_options(args, named))
            outcome = await self._outcome_of(call, self._replay.submit(call, function.service, payload, options))
            return Child(self._replay, function.task(outcome.ref))
        return self._step("Child", name, submit)

    def wait(self, name: str, children: Iterable[Child[Any]]) -> Any:
        """Waits without holding a worker until all children have ended, and returns the list of their results.
        If some have failed, it raises the error of the first of those in the list.

        name: the name of the step.
        children: what `submit` has returned."""
        listed = self._children(name, children)

        async def wait(call: Call) -> list[Any]:
            outcome = await self._outcome_of(call, self._replay.children(call, {child.id for child in listed}, False))
            if errors := await self._read_ends(outcome, listed):
                raise await self._passed(call, errors[0])
            return [child.result() for child in listed]
        return self._step("Wait", name, wait)

    def wait_any(self, name: str, children: Iterable[Child[Any]]) -> Any:
        """Waits without holding a worker, and returns the Child that has ended first, even if it has failed. The others go on.

        name: the name of the step.
        children: what `submit` has returned; at least one."""
        if not (by_id := {child.id: child for child in self._children(name, children)}):
            raise self._misuse(name, "wait_any needs at least one child")

        async def wait_any(call: Call) -> Child[Any]:
            outcome = await self._outcome_of(call, self._replay.children(call, set(by_id), True))
            return await self._winning_child(call, outcome, by_id.get(outcome.ref))
        return self._step("Wait", name, wait_any)

    def close_inbox(self, name: str) -> Any:
        """Returns True if no message was unread. The task then refuses further messages, so it can end without losing one.
        If it returns False, receive the messages and try again under another name. It never waits, and a cancellation does not end it.

        name: the name of the step."""
        async def close_inbox(call: Call) -> bool:
            return (await self._outcome_of(call, self._replay.close_inbox(call))).state == "Done"
        return self._step("Close", name, close_inbox)

    def carried(self, default: Any = None, *, returns: Any = Any, codec: Codec = JSON) -> Any:
        """Returns the value that the previous round has given to `continue_as_new`. It is no step, and stores nothing.

        default: what it returns in the first round (default None).
        returns: the type to convert the value to (default: the type that was stored).
        codec: the codec that was given to `continue_as_new` (default JSON)."""
        async def carried(call: Call) -> Any:
            entry = await self._on_link(self._replay.carried(call.name))
            return await self._own_value(entry, "the carried value", returns, codec) if entry else default
        return self._step("", "continue", carried)

    def continue_as_new(self, value: Any = None, *, codec: Codec = JSON) -> Any:
        """Ends this round, and runs the function again with an empty journal. The task keeps its id, its arguments and its unread messages.
        It never returns: it raises Suspended, or Cancelled if the task was cancelled. Running steps of other branches finish first.

        value: what `carried` returns in the next round (default None).
        codec: how the value is encoded (default JSON)."""
        async def continue_as_new(call: Call) -> None:
            try:
                data = with_trailer(await convert(encoded, codec, value, "the carried value"))
            except InvalidInput as error:
                raise self._misuse(call.name, error.text) from None
            await self._outcome_of(call, self._replay.continue_as_new(call, data))
        return self._step("Continue", "continue", continue_as_new)

    # ---- arguments

    def _misuse(self, name: str, why: str) -> Error:
        return self._replay.lease.fail(name, why)

    def _check_name(self, name: str) -> None:
        if not is_name(name, NAME_MAX):
            raise self._misuse(f"{name!a:.80}".strip("'"), f"a name must be a text of 1 to {NAME_MAX} bytes without control characters")

    def _valid(self, name: str, check: Callable[[], T]) -> T:
        try:
            return check()
        except (TypeError, ValueError) as error:
            raise self._misuse(name, str(error)) from None

    async def _is_finished(self, name: str) -> bool:
        """The arguments of a finished step do not matter."""
        if not self._replay.lease.loaded:
            await self._on_link(self._replay.lease.read(name))
        return bool(self._replay.journal.outcome(name))

    async def _time(self, name: str, in_milliseconds: Callable[[], int]) -> int:
        try:
            return in_milliseconds()
        except (TypeError, ValueError) as error:
            why = str(error)
        if await self._is_finished(name):
            return 0
        raise self._misuse(name, why)

    def _children(self, name: str, children: Iterable[Child[Any]]) -> list[Child[Any]]:
        listed = self._valid(name, lambda: list(children))
        for child in listed:
            if not isinstance(child, Child) or child._replay is not self._replay:
                raise self._misuse(name, f"it can wait only for what step.submit has returned, got {child!r:.80}")
        return listed

    # ---- Each step is written once, as a coroutine. In a thread its awaits block, so it runs to its end without a loop.

    def _step(self, kind: str, name: str, work: Callable[[Call], Coroutine[Any, Any, Any]]) -> Any:
        """Without a kind it is no step, but is awaited like one."""
        replay, loop = self._replay, running_loop()
        self._check_name(name)
        if kind and (outer := INSIDE.get()) and outer[0] is replay:
            raise self._misuse(name, f'it is inside the function of step "{outer[1]}", which a replay does not run; move it out')
        if kind == "Marker":
            name = MARKER + name

        cancellation = replay.cancellation
        handled = _handled()
        compensates = self._compensation is self
        call = Call(kind, name, compensates=compensates, follows_failure=cancellation.failed,
                    handles_failure=cancellation.has_failure_among(handled), is_uncancellable=self._is_uncancellable and not compensates,
                    caller=running_branch() if loop else None, is_early=not cancellation.has_ended_attempt)
        was_suspended = bool(replay.waiting.suspension)
        if was_suspended:
            self._note_if_late(call, handled)

        async def step() -> Any:
            # A coroutine can be awaited long after the call, as in `finally`. It cannot react to what happens once it runs.
            may_be_reaction = bool(loop and self._suspended)
            with replay.waiting.taking_step(call):
                if not (was_suspended or may_be_reaction) and replay.waiting.may_suspend_without_caller():
                    self._note_if_late(call, handled)
                return await work(call)
        if loop:
            return step()
        try:
            step().send(None)
        except StopIteration as end:
            return end.value

    def _note_if_late(self, call: Call, handled: list[BaseException]) -> None:
        """For a step that may come after the suspension. A branch that was at rest, or that has been told, only reacts to it."""
        has_been_told = running_branch() in self._suspended or any(isinstance(error, Suspended) for error in handled)
        if call.kind and not has_been_told and not self._replay.waiting.branches.has_judged_caller():
            tell(self._replay.loop, self._replay.waiting.note_late, call.name)

    async def _on_link(self, work: Coroutine[Any, Any, T]) -> T:
        awaited = running_loop()
        try:
            return await hop(self._replay.loop, work) if awaited else block(self._replay.loop, work)
        except Over:
            if awaited and not self._replay.waiting.suspension:  # the handler has left this coroutine behind
                raise asyncio.CancelledError from None
            self._suspended.add(running_branch())
            raise Suspended from None

    async def _passed(self, call: Call, error: Error, is_cancellation: bool = False) -> Error:
        """Returns the step's error when the handler may get it."""
        await self._on_link(self._replay.waiting.pass_error(call, error, is_cancellation))
        return error

    async def _outcome_of(self, call: Call, work: Coroutine[Any, Any, Entry]) -> Entry:
        if (outcome := await self._on_link(work)).state == "Cancelled":
            call.name = outcome.name  # a refused Continue is stored under another name
            raise await self._passed(call, final(Cancelled(f'the task was cancelled at step "{outcome.name}"')), True)
        if outcome.state == "Failed":
            raise await self._passed(call, _step_failed(outcome))
        return outcome

    # ---- stored values

    def _unreadable(self, name: str, error: Exception) -> Error:
        """The handler cannot catch this for good. If it compensated, a retry could not help once the class is fixed."""
        return self._misuse(name, advice(error, self._job.task))

    async def _own_value(self, entry: Entry, path: str, returns: Any, codec: Codec) -> Any:
        try:
            return await convert(value_of, OWN, codec, entry.value, returns, path)
        except (InvalidInput, ClassChanged) as error:
            raise self._unreadable(entry.name, error) from None

    async def _bad_message(self, call: Call, error: Exception) -> Error:
        raised = await self._passed(call, error) if isinstance(error, Error) else self._unreadable(call.name, error)
        return blamed(raised, "message_undecodable", call.name)

    async def _read_ends(self, outcome: Entry, children: list[Child[Any]]) -> list[Error]:
        """Gives each child its outcome, and returns the errors among those."""
        ends, errors = await self._on_link(self._replay.child_ends(outcome, [child.id for child in children])), []
        for child, end in zip(children, ends):
            try:
                child._outcome = await self._child_result(outcome.name, child, end), None
            except Error as error:
                if error is self._replay.lease.error:
                    raise
                errors.append(final(error))
                child._outcome = None, error
        return errors

    async def _child_result(self, name: str, child: Child[Any], end: Entry) -> Any:
        if end.state != "Done":
            raise blamed(remote_error(end.code, end.value, 0, child.id, end.state.lower()), "child_failed", str(child.id))
        if end.code:
            error = error_of(end.code, f'step "{name}": the result of task {child.id} does not fit into the journal of its parent')
            raise blamed(error, "child_failed", str(child.id))

        contract = child.task.function._contract
        try:
            return await convert(contract.value, end.value, True)
        except (InvalidInput, ClassChanged) as error:
            if isinstance(error, InvalidInput) and contract._reader.foreign:  # the hint is the caller's wish, and may never have fitted
                raise
            raise self._unreadable(name, error) from None

    async def _winning_child(self, call: Call, outcome: Entry, child: Child[Any] | None) -> Child[Any]:
        if not child:
            raise self._replay.other_children(call.name)
        if await self._read_ends(outcome, [child]):  # `result` will raise it, and cannot wait for the other branches
            await self._on_link(self._replay.waiting.hold(call, FAILURE))
        return child

    # ---- attempts

    async def _call(self, name: str, function: Callable[[], Any], timeout_ms: int | None) -> tuple[Any, bool]:
        """Returns the result, and whether the function has ignored a timeout."""
        task, inside = asyncio.current_task() if running_loop() else None, INSIDE.set((self._replay, name))
        if task:
            self._attempts.add(task)
        try:
            if not inspect.isawaitable(out := function()):
                return out, timeout_ms is not None
            return await within(out, timeout_ms) if task else block(background(COROUTINES), within(out, timeout_ms)), False
        finally:
            self._attempts -= {task}
            INSIDE.reset(inside)

    async def _run(self, call: Call, function: Callable[[], Any], rules: Callable[[], tuple[RetryPolicy, int | None]], returns: Any,
                   codec: Codec) -> Any:
        name, path, attempt, ignores_timeout = call.name, f'the result of step "{call.name}"', None, False
        while (entry := await self._outcome_of(call, self._replay.run(call, attempt))).state == "Scheduled":
            (policy, timeout_ms), began, has_returned = self._valid(name, rules), time.monotonic(), False
            try:
                (out, ignores_timeout), has_returned = await self._call(name, function, timeout_ms), True
                data = with_trailer(await convert(encoded, codec, out, path))
                value = await convert(value_of, OWN, codec, data, returns, path)
                attempt = Entry("Run", name, value=data, attempt=entry.attempt + 1)
            except Exception as error:
                if self._job.cancelled or self._replay.lease.error:
                    raise
                attempt = self._failed_attempt(entry, failure_of(error), None if has_returned else policy)
            attempt = attempt._replace(duration_ms=min(int((time.monotonic() - began) * 1000), 0xFFFFFFFF))

        if ignores_timeout:  # only now, because the function has had its effect, which a retry of the task must not repeat
            raise self._misuse(name, CANNOT_STOP)
        return value if attempt else await self._own_value(entry, path, returns, codec)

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

    # ---- for the worker

    def _pause(self, error: BaseException | None) -> str:
        """"suspended" or "cancelled" if that is what the end of the handler means. Neither is a failure."""
        if self._replay.waiting.suspension and not self._replay.lease.error:
            return "suspended"
        return "cancelled" if self._is_cancellation(error) and not self._replay.cancellation.in_doubt else ""

    def _is_cancellation(self, error: BaseException | None) -> bool:
        return self._replay.journal.had_cancel and any(isinstance(one, Cancelled) for one in _leaves(error))

    def _verdict(self, error: BaseException | None) -> Verdict | None:
        """Why the task must become a dead letter instead of ending as the handler has."""
        if error is None:
            return self._replay.unreached.verdict_at_return()

        cancellation = self._replay.cancellation
        if cancellation.in_doubt and (self._is_cancellation(error) or cancellation.has_failure_among(_leaves(error))):
            return Verdict("cancelled_after_failure", cancellation.in_doubt, cancellation.doubt())
        return None

    def _end(self, error: BaseException | None) -> BaseException | None:
        """The handler has ended. Stops the steps that it has left behind, and returns the error to report instead of its own."""
        self._replay.close()
        for task in () if self._job.cancelled else self._attempts.copy():  # a cancelled handler may be cleaning up
            tell(task.get_loop(), task.cancel)
        if self._on_end:
            self._on_end(error)
            return Failed(Failure(Cancelled.code, "", put_back=True))  # it logs nothing

        pause = self._pause(error)
        self._replay.lease.report_end(fails=error is not None and not pause)
        if pause:
            suspension = self._replay.waiting.take_suspension(any(isinstance(one, Suspended) for one in _leaves(error)))
            return Failed(Failure(Cancelled.code, "", put_back=True, suspension=suspension, compensated=pause == "cancelled"))
        if verdict := self._verdict(error):
            self._replay.lease.stop(verdict)
        if self._replay.lease.error:
            return self._replay.lease.error
        return next((one for one in _leaves(error) if isinstance(one, Error) and one._final), error)
