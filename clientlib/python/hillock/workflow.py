"""Chains and groups of tasks. A workflow is submitted as ordinary tasks that come after each other, so only the broker keeps its state."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import secrets
from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from ._functions._inputs import HEADER, Shape, group_prefix, leaves, mapped, results_of, with_inputs
from ._functions._options import of_item
from ._functions._snapshot import snapshot
from ._shared import Shared
from ._units import Seconds, seconds, task_ids
from ._values._awaiting import awaiting
from ._values._notes import STEP_HEADER, with_header
from .client import Client
from .errors import Error, NotFound, before_sending
from .task import Task, first_failure

if TYPE_CHECKING:
    from .remote import Remote

T = TypeVar("T")
H = TypeVar("H", covariant=True)  # what submit returns
R = TypeVar("R", covariant=True)
AFTER_MAX = 1024  # tasks that one task can come after; more need a group at the broker
LANES = 1024  # submissions that are unconfirmed at a time
RETENTION_MIN = 60  # seconds: a step's result must last until the step after it has been submitted


class Workflow(Generic[H]):
    """A signature, a chain or a group. `a | b` is `chain(a, b)`. You can submit a workflow any number of times."""

    def __or__(self, following: Workflow[T]) -> Chain[T]:
        return Chain((self, following))

    def submit(self) -> H:
        """Submits all steps, and returns once they are on disk. From then on the workflow does not need this process.

        Returns the Task of the last step, or a GroupTask if the workflow ends with a group.
        If it raises and `error.outcome_unknown` is true, some steps may exist and will run."""
        plan = Plan(self)
        for step in plan.steps:
            step.payload = step.encode()
        if plan.steps:
            plan.shared.wait(plan.submit)
        handle: H = plan.handle()
        return handle

    async def asubmit(self) -> H:
        """As `submit`, for asyncio."""
        plan = Plan(self)
        for step in plan.steps:
            step.payload = await awaiting(step.encode)
        if plan.steps:
            await plan.shared.do(plan.submit)
        handle: H = plan.handle()
        return handle


class Signature(Workflow["Task[R]"]):
    """A function with arguments, not submitted yet. `f.s(...)` and `f.si(...)` create it.

    function: the registered function, or the result of `find` or `options`.
    args, named: its arguments. They are copied now, and encoded when the workflow is submitted.
    immutable: True if it does not take the result of the step before it."""

    def __init__(self, function: Remote[..., R], args: tuple[Any, ...], named: dict[str, Any], immutable: bool) -> None:
        self.function, self.immutable = function, immutable
        self.args, self.named = tuple(map(snapshot, args)), {name: snapshot(value) for name, value in named.items()}

    def __repr__(self) -> str:
        shown = [*map(repr, self.args), *(f"{name}={value!r}" for name, value in self.named.items())]
        return f"{self.function.service}.{'si' if self.immutable else 's'}({', '.join(shown)})"


class Chain(Workflow[H]):
    """Steps that run one after the other. `chain` and `|` create it.

    parts: the steps."""

    def __init__(self, parts: Iterable[Workflow[Any]]) -> None:
        self.parts: list[Workflow[Any]] = []
        for part in _checked("chain", parts):
            self.parts += part.parts if isinstance(part, Chain) else [part]
        if not self.parts:
            raise ValueError("a chain needs at least one step")


class Group(Workflow["GroupTask"]):
    """Steps that run in parallel. `group` creates it.

    parts: the members."""

    def __init__(self, parts: Iterable[Workflow[Any]]) -> None:
        self.parts = _checked("group", parts)


def _checked(kind: str, parts: Iterable[Any]) -> list[Workflow[Any]]:
    for part in (parts := list(parts)):
        if not isinstance(part, Workflow):
            raise TypeError(f"a {kind} consists of signatures such as f.s(1), chains and groups; got {part!r:.80}")
    return parts


def _unpacked(parts: tuple[Any, ...]) -> Iterable[Any]:
    return parts[0] if len(parts) == 1 and isinstance(parts[0], Iterable) else parts


@overload
def chain(first: Workflow[Any], last: Workflow[T], /) -> Chain[T]:
    ...


@overload
def chain(*steps: Workflow[Any] | Iterable[Workflow[Any]]) -> Chain[Any]:
    ...


def chain(*steps: Any) -> Chain[Any]:
    """Runs the steps in order. Each gets the result of the one before as its first argument. If one fails, the rest are cancelled.

    steps: signatures, groups or chains, or one iterable of them."""
    return Chain(_unpacked(steps))


def group(*members: Workflow[Any] | Iterable[Workflow[Any]]) -> Group:
    """Runs the members in parallel. The result is the list of their results, in order. In a chain, each member gets the result before it.

    members: signatures, chains or groups, or one finite iterable of them."""
    return Group(_unpacked(members))


@dataclasses.dataclass(eq=False)
class Step:
    signature: Signature[Any]
    inputs: Shape  # of Steps; None: it takes no result
    after: list[Step]
    level: int  # steps of one level are submitted together
    options: dict[str, Any]
    payload: bytes = b""
    id: int = 0

    def encode(self) -> bytes:
        function, args, named = self.signature.function, self.signature.args, self.signature.named
        return function._payload(args, named) if self.inputs is None else function._contract.rest(args, named)


class Plan:
    """The tasks of one submission of a workflow."""

    def __init__(self, workflow: Workflow[Any]) -> None:
        self.steps: list[Step] = []
        self.followed: set[Step] = set()
        self.groups: list[tuple[Step, list[Step]]] = []  # callbacks and their members
        self.result, self.last = self.add(workflow, None, [])
        list(leaves(self.result))  # checks the depth
        self.shared: Shared = self.steps[0].signature.function._shared if self.steps else Shared("", {})
        for step in self.steps:
            if (function := step.signature.function)._shared is not self.shared and not _same_broker(function._shared, self.shared):
                raise ValueError(f"{function.service}: all steps of a workflow need the same url and namespace")
            if (step.after or step in self.followed) and (name := _replacing(step)):
                raise TypeError(f"{function.service}: a step of a chain cannot have the option {name!r}, because another task could take "
                                f'its place; use options({name}="")')

    def add(self, part: Workflow[Any], inputs: Shape, after: list[Step]) -> tuple[Shape, list[Step]]:
        """Returns the shape of the part's result, and the steps that whatever follows must wait for."""
        if isinstance(part, Chain):
            for link in part.parts:
                inputs, after = self.add(link, inputs, after)
            return inputs, after
        if isinstance(part, Group):
            ends = [self.add(member, inputs, after) for member in part.parts]
            return [shape for shape, _ in ends], list(dict.fromkeys(step for _, last in ends for step in last)) or after
        assert isinstance(part, Signature)
        function, level = part.function, 1 + max((step.level for step in after), default=-1)
        inputs = None if part.immutable else inputs
        self.steps.append(step := Step(part, inputs, after, level, dict(function._task_options(part.args, part.named, inputs is not None))))
        if step.inputs is not None:
            step.options["headers"] = {**step.options["headers"], HEADER: "1"}
            for source in leaves(inputs):
                source.options["headers"] = {**source.options["headers"], STEP_HEADER: "1"}
                if step.options.get("after_failure"):
                    raise TypeError(f"{function.service}: a step with after_failure cannot take earlier results, because a step that "
                                    "failed has none; use si() instead of s()")
                if (other := source.signature.function)._codec.name != function._codec.name:
                    raise TypeError(f"{function.service} cannot take the result of {other.service}: they have different codecs")
        self.followed.update(after)
        for source in after:
            source.options["retention"] = max(seconds(source.options.get("retention")) or 600, RETENTION_MIN)
        if len(after) + len(task_ids(step.options.get("after", ()))) > AFTER_MAX:
            self.make_callback(step)
        return step, [step]

    def make_callback(self, step: Step) -> None:
        if step.options.get("after_group") or any(source.options.get("group") for source in step.after):
            raise ValueError(f"{step.signature.function.service}: more than {AFTER_MAX} tasks can be followed by one task only, "
                             "and cannot have the option 'group'")
        step.options["after_group"] = name = secrets.token_hex(12)
        for source in step.after:
            source.options["group"] = name
        self.groups.append((step, step.after))
        step.after = []

    async def name_groups(self, client: Client) -> None:
        """Puts the principal's prefix in front of each name. The principal is known only once the client has connected."""
        with before_sending():
            await client._link.ready(client._link.timeout)
        prefix = group_prefix(client._link.welcome.get("principal", ""))
        for callback, members in self.groups:
            callback.options["after_group"] = name = prefix + callback.options["after_group"]
            for member in members:
                member.options["group"] = name

    async def submit(self, client: Client) -> None:
        if self.groups:
            await self.name_groups(client)
        levels: dict[int, list[Step]] = collections.defaultdict(list)
        keys = collections.Counter(step.options.get("key") for step in self.steps)
        for index, step in enumerate(self.steps):
            levels[step.level].append(step)
            if keys[step.options.get("key")] > 1 and "key" not in step.signature.function._derivers:  # they would all be one task
                step.options = of_item(step.options, index, step.payload, step.signature.function._codec)

        async def submit_step(step: Step) -> None:
            if step.after:
                step.options["after"] = (*task_ids(step.options.get("after", ())), *(source.id for source in step.after))
            payload, options = with_header(step.payload, step.signature.function.service, step.options)
            if step.inputs is not None:
                payload = with_inputs(mapped(step.inputs, lambda source: source.id), payload)
            step.id = await client.submit(step.signature.function.service, payload, **options)
        sent_before = client._producer.frames
        try:
            for level in sorted(levels):
                await _for_each(levels[level], submit_step)
        except Error as error:
            if len(self.steps) > 1 and not error.outcome_unknown and client._producer.frames != sent_before:
                error.outcome_unknown = True
                error.text += "; outcome unknown for the other steps of the workflow: their tasks may exist"
            raise

    def handle(self) -> Any:
        ids = [step.id for step in self.steps]
        if isinstance(self.result, list):
            def task(step: Step) -> Task[Any]:
                return LastTask(step.signature.function, step.id)
            covered = self.followed.union(leaves(self.result))
            return GroupTask(self.shared, mapped(self.result, task), ids, [task(step) for step in self.last if step not in covered])
        return LastTask(self.result.signature.function, self.result.id, ids)


def _replacing(step: Step) -> str:
    return next((name for name in ("debounce", "latest") if step.options.get(name)), "")


def _same_broker(one: Shared, other: Shared) -> bool:
    return (one.key()[0], one.options.get("vnet", "")) == (other.key()[0], other.options.get("vnet", ""))


async def _for_each(items: Sequence[T], work: Callable[[T], Awaitable[None]]) -> None:
    """Starts the work in order, LANES at a time, and stops at the first exception."""
    rest = iter(items)

    async def lane() -> None:
        for item in rest:
            await work(item)
    lanes = [asyncio.create_task(lane()) for _ in items[:LANES]]
    try:
        await asyncio.gather(*lanes)
    finally:
        for one in lanes:
            one.cancel()
        await asyncio.gather(*lanes, return_exceptions=True)


async def _cancel(client: Client, tasks: Sequence[int], reason: str) -> None:
    async def cancel(task: int) -> None:
        try:
            await client.cancel(task, reason)
        except Error as error:
            if not isinstance(error, NotFound) and error.name != "WRONG_STATE":  # it has ended
                raise
    await _for_each(tasks[::-1], cancel)


class LastTask(Task[Any]):
    """The last step of a workflow. It raises the error of whichever step failed, and cancelling it cancels all steps."""

    def __init__(self, function: Remote[..., Any], id: int, steps: Sequence[int] = ()) -> None:
        super().__init__(function, id)
        self._steps = steps or [id]

    async def _explained(self, client: Client, error: Error) -> Error:
        return await first_failure(client, error)

    def cancel(self, reason: str = "") -> None:
        self.function._shared.wait(lambda c: _cancel(c, self._steps, reason))

    async def acancel(self, reason: str = "") -> None:
        await self.function._shared.do(lambda c: _cancel(c, self._steps, reason))


class GroupTask:
    """A submitted group. `Group.submit` creates it. `tasks` has the Task of each member; those of nested groups are flattened."""

    def __init__(self, _shared: Shared, _shape: Shape, _steps: Sequence[int], _before_empty: Sequence[Task[Any]]) -> None:
        self._shared, self._shape, self._steps = _shared, _shape, _steps
        self.tasks: list[Task[Any]] = list(leaves(_shape))
        self._awaited = [*_before_empty, *self.tasks]  # an empty group ends when the steps before it do

    async def _fetch(self, client: Client, timeout: Seconds | None) -> dict[int, bytes]:
        try:
            return await results_of(client, [task.id for task in self._awaited], seconds(timeout))
        except Error as error:
            raise await first_failure(client, error) from None

    def _values(self, results: dict[int, bytes]) -> list[Any]:
        return list(mapped(self._shape, lambda task: task.function._value(results[task.id])))

    def result(self, timeout: Seconds | None = None) -> list[Any]:
        """Returns the results of the members, in order. The first failure is raised at once; the other members go on.

        timeout: seconds to wait for all of them (default: no limit)."""
        return self._values(self._shared.wait(lambda c: self._fetch(c, timeout)) if self._awaited else {})

    async def aresult(self, timeout: Seconds | None = None) -> list[Any]:
        """As `result`, for asyncio. `await group_task` does the same.

        timeout: seconds to wait for all members (default: no limit)."""
        return await awaiting(self._values, await self._shared.do(lambda c: self._fetch(c, timeout)) if self._awaited else {})

    def __await__(self) -> Generator[Any, None, list[Any]]:
        return self.aresult().__await__()

    def ready(self) -> bool:
        """True if every member has ended, in whatever state."""
        return all(task.ready() for task in reversed(self._awaited))

    async def aready(self) -> bool:
        """As `ready`, for asyncio."""
        for task in reversed(self._awaited):
            if not await task.aready():
                return False
        return True

    def cancel(self, reason: str = "") -> None:
        """Cancels every step of the workflow that has not ended.

        reason: the text that is stored with the tasks (default: none)."""
        self._shared.wait(lambda c: _cancel(c, self._steps, reason))

    async def acancel(self, reason: str = "") -> None:
        """As `cancel`, for asyncio.

        reason: the text that is stored with the tasks (default: none)."""
        await self._shared.do(lambda c: _cancel(c, self._steps, reason))
