"""What a task takes from the place where it is submitted: the current trace, and the parent, flow key and priority of the running task.

An inherited value never causes a refusal. A broker without the feature Flow gets neither parent nor flow key. The parent goes into
`inherited_parent`, which cancellation does not follow, and which the broker leaves out if that task has just ended."""

from __future__ import annotations

import functools
import hmac
import sys
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from .. import _tracing
from .._net._wire import Table
from .._units import task_id
from .._values._notes import HEADERS_MAX
from .._waits import RUNNING
from ._flow import has_flow

if TYPE_CHECKING:
    from .._job import Job
    from .._net._link import Link

INHERITED = frozenset(("trace", "parent", "flow_key"))


def inherited_names(inherit: bool | Collection[str]) -> frozenset[str]:
    if isinstance(inherit, bool):
        return INHERITED if inherit else frozenset()
    if not isinstance(inherit, Collection) or not INHERITED.issuperset(names := [inherit] if isinstance(inherit, str) else inherit):
        raise ValueError(f"inherit must be True, False or some of 'trace', 'parent' and 'flow_key', got {inherit!r}")
    return frozenset(names)


def _running() -> Job | None:
    """Timers and background coroutines keep a copy of the context in which they were started, even after its task has ended."""
    job = RUNNING.get()
    return job if job and not job.handler_ended else None


def with_trace(trace: str, headers: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
    """Without a trace of its own, a task or call continues the current span, or else the trace of the running task."""
    if trace:
        return trace, headers
    trace, state = _tracing.current()
    if not trace and (job := _running()):
        trace, state = job.trace, job.headers.get(_tracing.STATE_HEADER, "")
    if trace and 0 < len(state) <= _tracing.STATE_MAX and len(headers) < HEADERS_MAX:
        return trace, {_tracing.STATE_HEADER: state, **headers}
    return trace, headers


@functools.lru_cache(256)
def _parent_proof(session: bytes, task: int) -> int:
    """Lets any session of the same principal name the task as a parent, as that of a child process."""
    return int.from_bytes(hmac.digest(session, task.to_bytes(8, "little"), "sha256")[:8], "little") | 1


def inherit(link: Link | None, options: Table) -> Table:
    """Returns the options of Client.submit with the inherited values, for `task_head`. If there are none, it returns `options` itself.

    `link` is None for a row of an outbox. That gets no parent, because the relay submits it."""
    if not RUNNING.get() and _tracing.API not in sys.modules and "inherit" not in options:
        return options

    job, names = _running(), inherited_names(options.get("inherit", True))
    if "trace" in names and not options.get("trace"):
        trace, headers = with_trace("", options.get("headers", {}))
        if trace:
            options = {**options, "trace": trace, "headers": headers}
    if not job or not job.task:
        return options
    values: Table = {"priority": job.priority} if options.get("inherit_priority") else {}
    if "flow_key" in names and not options.get("flow_key") and (not link or has_flow(link.welcome)):
        values["flow_key"] = job.flow_key
    if link and has_flow(link.welcome):
        parent = task_id(options.get("parent") or 0)
        if "parent" in names and not parent:
            values["inherited_parent"] = job.task
        if job.task in (parent, values.get("inherited_parent")):
            values["parent_proof"] = _parent_proof(job.session, job.task)
    return {**options, **values}
