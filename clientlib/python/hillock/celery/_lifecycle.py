"""What outlasts the sessions of a `celery worker`: its drain, its shutdown and its health probes.

Celery replaces its connection whenever it restarts its consumer, so a session alone cannot remember these."""

# mypy: disable-error-code="import", allow-subclassing-any

from __future__ import annotations

import math
import os
import time
from typing import TYPE_CHECKING, Any

from celery import bootsteps, current_task
from celery.exceptions import ImproperlyConfigured

from .._loop import background, tell
from .._net._link import log
from .._worker._health import Health, watch
from .._worker._probes import NOT_CONNECTED, PULSE_MISSING
from . import _outage
from ._prefork import keep_written_jobs
from ._pulse import Pulse, why_no_standby

if TYPE_CHECKING:
    from ._session import Session

DEFAULT_STRATEGY = "celery.worker.strategy:default"
STALL_TIMEOUT_S = 3600  # as Celery's visibility_timeout on Redis
_workers: list[Lifecycle] = []


def _stall_timeout(app: Any) -> float:
    value = (app.conf.broker_transport_options or {}).get("stall_timeout", STALL_TIMEOUT_S)
    is_number = isinstance(value, (int, float)) and not isinstance(value, bool)
    if not (is_number and value >= 0):
        raise ImproperlyConfigured(f"the transport option stall_timeout must be a number of seconds, 0 or more, but is {value!r}")
    return float(value)


class Lifecycle(bootsteps.StartStopStep):
    """A bootstep, because Celery only logs the errors of a signal's receivers, and a probe that cannot listen must stop the worker."""

    def __init__(self, worker: Any, **options: Any) -> None:
        super().__init__(worker, **options)
        self.worker, self.pid = worker, os.getpid()
        self.session: Session | None = None  # the one that receives tasks
        self.drained = self.stopping = False
        self.unanswered_since = math.inf  # when a probe asked the client's loop for a sign of life

        self.enabled = worker.app.connection_for_read().transport.driver_type == "hillock"
        if self.enabled:
            self.stall_timeout = _stall_timeout(worker.app)
            self.loop, self.end_probes = background(), watch(self.health)
            _workers.append(self)
            _outage.at_shutdown.append(self.stop_taking)

    def attach(self, session: Session) -> None:
        if not self.session:
            keep_written_jobs(self.worker.pool)
        if session is not self.session:
            self.stop_standby()
            self.start_standby(session)
            self.session, session.leases.after_drain = session, self.after_drain
            session.leases.registering = True
            session.tell(self.after_drain)  # the signal may have come before the first consumer
            if self.stopping:
                self.stop_taking()

    def start_standby(self, session: Session) -> None:
        from celery.concurrency import prefork

        has_own_processes = isinstance(self.worker.pool, prefork.TaskPool)
        if has_own_processes or not self.stall_timeout:
            return

        try:
            if not (reason := why_no_standby(session.address)):
                session.pulse = Pulse(session.address, session.leases, self.stall_timeout)
                return
        except OSError as error:
            reason = f"the standby process cannot start: {error}"
        log.warning("a task that keeps the GIL for long can lose its lease, because %s", reason)

    def stop_standby(self) -> None:
        if self.session and self.session.pulse:
            self.session.pulse.stop()

    def slots(self) -> int:
        """With worker_disable_prefetch, the most tasks that the worker may hold. Otherwise 0."""
        if not self.worker.app.conf.get("worker_disable_prefetch"):
            return 0
        if autoscaler := getattr(self.worker, "autoscaler", None):  # it adds processes only for tasks that the worker has
            return int(autoscaler.max_concurrency)

        pool = self.worker.pool
        return int(pool.limit if pool.is_green else pool.num_processes)  # a green pool's num_processes counts only the busy ones

    def reports_start(self, message: Any) -> bool:
        """True if the message becomes a request of _requests.py. Another strategy, as in celery-batches, starts its tasks unseen."""
        name = (message.headers or {}).get("task")
        return isinstance(name, str) and getattr(self.worker.app.tasks.get(name), "Strategy", None) == DEFAULT_STRATEGY

    def after_drain(self) -> None:
        """Runs on the client's loop."""
        from celery.worker import state

        if not (session := self.session) or not session.leases.drained:
            return
        if session.leases.stopped and not self.stopping:
            log.warning("an operator has stopped this worker: warm shutdown")
            _outage.on_worker_shutting_down()
            state.should_stop = 0  # the exit status
            session.wake()
        elif not self.drained:
            log.warning("an operator has drained this worker; it takes no more tasks until it is restarted")
        self.drained = True

    def stop_taking(self) -> None:
        """Celery would keep its prefetched tasks until the last running one has ended, and some pools would even start them."""
        self.stopping = True
        if (session := self.session) and not session.inherited():
            session.leases.closed = True
            session.tell(session.leases.stop_taking)

    def close(self, worker: Any) -> None:
        """Celery calls this at every shutdown, also at one that no signal has caused."""
        self.stop_taking()

    def health(self) -> Health:
        """Runs in the thread of a probe."""
        self.unanswered_since = min(self.unanswered_since, time.monotonic())
        is_silent = time.monotonic() - self.unanswered_since > PULSE_MISSING
        tell(self.loop, setattr, self, "unanswered_since", math.inf)
        return Health(f"no heartbeat was sent for {PULSE_MISSING:g} s" if is_silent else "", self.why_unready())

    def why_unready(self) -> str:
        if self.stopping:
            return "stopping"
        if self.drained:
            return "draining"

        leases = self.session and self.session.leases
        if leases and leases.link.connection and (leases.registered or not leases.registrations):
            return ""
        return NOT_CONNECTED


def on_worker_init(sender: Any, **_: object) -> None:
    if sender:
        sender.app.steps["worker"].add(Lifecycle)


def on_worker_shutdown(sender: Any, **_: object) -> None:
    for one in [one for one in _workers if one.worker is sender]:
        _workers.remove(one)
        _outage.at_shutdown.remove(one.stop_taking)
        one.end_probes()
        one.stop_standby()


def worker_of(callback: object) -> Lifecycle | None:
    """The worker whose task consumer has this callback."""
    consumer = getattr(callback, "__self__", None)
    return next((one for one in _workers if consumer and consumer is getattr(one.worker.consumer, "task_consumer", None)), None)


def _own_workers() -> list[Lifecycle]:
    return [one for one in _workers if one.pid == os.getpid()]


def node_name() -> str:
    """Celery's name for the worker of this process. Empty unless there is exactly one."""
    own = _own_workers()
    return str(own[0].worker.hostname) if len(own) == 1 else ""


def is_drained() -> bool:
    """True if a new session is a drained worker's own. A running task can still need deliveries, such as results of rpc://."""
    own = _own_workers()
    return bool(own) and all(one.drained for one in own) and not current_task
