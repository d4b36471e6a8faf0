"""Makes the limits given to `register` hold for tasks whose submitter does not know them: `find`, the command, HTTP, a schedule.

The worker enforces the time limit and `never_again`. The others need a setting of the queue. That belongs to the operator and would
outlive the code, so the worker only warns where it is missing. A value that a task carries always goes first."""

from __future__ import annotations

import contextlib
import datetime
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from .._aliases import USUAL
from .._job import ONCE_BY_WORKER, Handler
from .._net._link import log
from .._net._wire import Table
from .._units import milliseconds
from .._worker._limits import OwnLimit
from .._worker._queues import missing_queue_entries, serve_queue
from ..errors import Error, Permanent

if TYPE_CHECKING:
    from .._worker._work import Entry, Worker
    from ..client import Client
    from ..function import Function

QUEUE_SETTINGS = {"expires": "expires", "close": "expires", "heartbeat": "heartbeat", "retention": "retention"}  # by option
DELIVERED_BEFORE = b"an at-most-once task was delivered before; to redrive it, first run `hillock queue set QUEUE --redelivery never`"


def _shortest(options: Mapping[str, Any], *names: str) -> int:
    given = [name for name in names if options.get(name) and not isinstance(options[name], datetime.datetime)]
    return min((milliseconds(name, options[name]) for name in given), default=0)


async def _warn_of_unreached(client: Client, queue: str, options: Mapping[str, Any], timeout: float | None) -> None:
    """Warns once about the options that only the broker can enforce, unless the queue has a setting of its own for them."""
    if not (unreached := [name for name in QUEUE_SETTINGS if _shortest(options, name)]):
        return
    await client._link.ready(client._time(timeout))
    with contextlib.suppress(Error):  # the queue does not exist yet, or this worker may not see it
        present = (await client.request("queue show", queue))["queues"][0]["settings"]
        unreached = [name for name in unreached if present.get(f"{QUEUE_SETTINGS[name]}_ms", 0) <= 0]
    if unreached:
        flags = {QUEUE_SETTINGS[name]: _shortest(options, name) for name in reversed(unreached)}
        log.warning("%s: tasks from find(), the command, HTTP or a schedule do not get the %s given to register; run "
                    "`hillock queue set %s %s`", queue, " and ".join(USUAL.get(name, name) for name in unreached), queue,
                    " ".join(f"--{name} {ms}ms" for name, ms in flags.items()))


class Limits:
    """The intake of a function's entry: it adds the function's limits to the head of each delivery."""

    def __init__(self, worker: Worker, execution_ms: int, guards_once: bool) -> None:
        self.worker, self.execution_ms, self.guards_once = worker, OwnLimit(execution_ms), guards_once

    def __call__(self, m: Table, head: Table) -> Table | None:
        if self.guards_once and not head["redelivery"] and not m["once"]:  # the queue lacks the setting
            entry = self.worker.registrations.entries[m["entry"]]
            fresh = [(item, part) for item, part in zip(m["items"], m["parts"]) if item[1] == 1]
            for task, attempt, _ in m["items"]:
                if attempt > 1:
                    self.worker.reports.add((task, attempt, m["epoch"]), "Fail", DELIVERED_BEFORE, code=Permanent.code)
                    entry.received, entry.freed = entry.received + 1, entry.freed + 1
            m.update(items=[item for item, _ in fresh], parts=[part for _, part in fresh], yields=(), once=ONCE_BY_WORKER)
        return {**head, "execution_ms": self.execution_ms} if self.execution_ms and not head["execution_ms"] else head


async def serve(client: Client, function: Function[..., Any, Any], handler: Handler, entries: list[tuple[Client, Entry]],
                **how: Any) -> Entry:
    """Serves a function with its limits, and its `queue` if it names one. Adds each entry to `entries`, and returns the function's."""
    options = function._options
    await _warn_of_unreached(client, function.service, options, how["timeout"])
    execution_ms, guards_once = _shortest(options, "execution", "close"), bool(options.get("never_again"))
    client._worker.intakes.pop((function.service, False), None)
    if execution_ms or guards_once:
        client._worker.intakes[function.service, False] = Limits(client._worker, execution_ms, guards_once)
    if how["batch"]:
        setattr(handler, "takes_batch", True)
    if hasattr(handler, "runner") or not function._expects_steps():  # with a runner, child processes run the function
        setattr(handler, "needs_no_tracking", True)

    entries.append((client, entry := await client.serve(function.service, handler, **how)))
    if options.get("queue") not in (None, "", function.service):
        setattr(entry.handler, "needs_no_tracking", True)  # the function's own entry has started it if necessary
        entries.append((client, await serve_queue(client, options["queue"], entry, how)))
    return entry


async def serve_queues_for_all_versions(client: Client, entries: list[tuple[Client, Entry]], hows: Mapping[str, dict[str, Any]],
                                        timeout: float | None) -> None:
    """A submitter can put any function's task into a shared queue, but an entry has one version. `hows`: by task type."""
    for queue, entry in missing_queue_entries([entry for _, entry in entries]):
        how = {**hows[entry.declared["service"]], "loop": entry.loop, "timeout": timeout}
        setattr(entry.handler, "needs_no_tracking", True)  # as in `serve`
        entries.append((client, await serve_queue(client, queue, entry, how)))
