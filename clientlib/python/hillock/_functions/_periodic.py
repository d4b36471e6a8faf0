"""The periodic tasks that an app declares, and how the broker's schedules are made to match them when a worker starts.

A schedule is named APP.NAME. Its tasks have the header `hillock-periodic: APP`, which an operator's schedules lack."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, overload

from .._net import _wire
from .._net._link import log
from .._net._wire import Table
from .._schedules._zones import with_zone
from .._units import Seconds, milliseconds
from .._values._notes import with_header
from ..client import Client, task_head
from ..errors import Error, InvalidInput, NotFound
from ..workflow import Signature

if TYPE_CHECKING:
    from ..remote import Remote

Declared = TypeVar("Declared", bound="Remote[..., Any] | Signature[Any]")
HEADER = "hillock-periodic"
OVERLAP = {"allow": 0, "skip": 1, "replace": 2}
MISSED = {"skip": 0, "once": 1, "all": 2}
NAMED_TIMES = {"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
               "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *"}
NOT_IN_SCHEDULES = ("key", "key_window", "parent", "group", "after", "after_group", "message")
LIST_TIMEOUT = 5  # seconds, for an app that only looks for schedules to remove


class Declaration(Protocol):
    """App.periodic as a decorator. It registers a plain function."""

    @overload
    def __call__(self, task: Declared, /) -> Declared:
        ...

    @overload
    def __call__(self, task: Callable[..., Any], /) -> Any:
        ...


def timing(cron: str, every: Seconds | None, zone: str | datetime.tzinfo, overlap: str, missed: str) -> Table:
    """Checks the options of App.periodic, and returns them as fields of a ScheduleInfo."""
    if bool(cron) == (every is not None):
        raise TypeError("a periodic task needs either cron=... or every=...")
    if not isinstance(cron, str):
        raise TypeError(f"cron must be a string such as '0 3 * * *', got {cron!r}")
    if zone and not cron:
        raise TypeError("zone applies to cron only: an interval does not depend on the time zone")
    if every is not None and milliseconds("every", every) < 1000:
        raise ValueError(f"every must be at least 1 second, got {every!r}")
    for option, value, known in (("overlap", overlap, OVERLAP), ("missed", missed, MISSED)):
        if value not in known:
            raise ValueError(f"{option} must be one of {', '.join(known)}; got {value!r}")
    times = with_zone({"cron": NAMED_TIMES.get(cron, cron), "zone": zone or []}) if cron else {"every_ms": milliseconds("every", every)}
    return {**times, "overlap": OVERLAP[overlap], "misfire": MISSED[missed]}


class Periodic:
    def __init__(self, app: str) -> None:
        self.app = app
        self.declared: dict[str, tuple[str, Table]] = {}  # by the schedule's name: the function, and the ScheduleInfo

    def declare(self, task: Signature[Any], name: str, times: Table) -> None:
        function, options = task.function, task.function._task_options(task.args, task.named)
        name = f"{self.app}.{name or function.service.removeprefix(self.app + '.')}"
        for option in NOT_IN_SCHEDULES:
            if options.get(option):
                raise TypeError(f"{function.service}: a periodic task cannot have the option {option!r}")
        payload, options = with_header(function._payload(task.args, task.named), function.service,
                                       {**options, "headers": {**options["headers"], HEADER: self.app}})
        head, _ = task_head(function.service, 0, {**(Client.submit.__kwdefaults__ or {}), **options})
        spec = {**times, "head": head, "payload": payload}
        if name in self.declared and self.declared[name][1] != spec:
            raise ValueError(f"the periodic task {name} is declared twice; give one of them another name=...")
        self.declared[name] = function.service, spec

    def forget(self, service: str) -> None:
        """The function is being registered again, as in a notebook, and its schedules are about to be declared again."""
        self.declared = {name: entry for name, entry in self.declared.items() if entry[0] != service}

    def is_ours(self, schedule: Table) -> bool:
        headers = _wire.decode("TaskHead", schedule["head"])["headers"]
        return schedule["name"].startswith(self.app + ".") and any((one["name"], one["value"]) == (HEADER, self.app) for one in headers)

    async def store(self, client: Client, name: str, spec: Table, exists: bool) -> None:
        """The broker leaves an equal schedule as it is, and keeps the pause of a changed one. Other workers may do the same meanwhile."""
        try:
            await client.request("schedule set" if exists else "schedule add", name, spec=spec)
        except Error as error:
            if error.name != ("NOT_FOUND" if exists else "EXISTS"):
                raise
            if not exists and not self.is_ours((await client.request("schedule show", name))["specs"][0]):
                log.error("periodic task %s is not scheduled: another schedule has its name; see hillock schedule show %s", name, name)
            else:
                await client.request("schedule add" if exists else "schedule set", name, spec=spec)

    async def reconcile(self, client: Client) -> None:
        """Raises InvalidInput for a declaration that the broker rejects, such as a bad cron line. Other failures are logged."""
        try:
            listed = await client.request("schedule list", timeout=None if self.declared else LIST_TIMEOUT)
            ours = {schedule["name"] for schedule in listed["specs"] if self.is_ours(schedule)}
        except Error as error:
            (log.warning if self.declared else log.debug)("%s cannot list its schedules, so it removes none: %s", self.app, error)
            ours = set()
        for name, (_, spec) in self.declared.items():
            try:
                await self.store(client, name, spec, name in ours)
            except InvalidInput as error:
                raise InvalidInput(f"periodic task {name}: {error.text}") from None
            except Error as error:
                log.error("periodic task %s could not be %s: %s", name, "updated" if name in ours else "scheduled", error)
        for name in sorted(ours - self.declared.keys()):
            try:
                await client.request("schedule remove", name)
                log.warning("removed the schedule %s, which %s no longer declares", name, self.app)
            except Error as error:
                if not isinstance(error, NotFound):
                    log.error("the schedule %s is no longer declared, but could not be removed: %s", name, error)
