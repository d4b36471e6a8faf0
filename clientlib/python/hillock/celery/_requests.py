"""Connects a worker's requests with their leases. Celery tells a transport neither when it starts a task nor how the task has ended.

1. A request starts only while its lease is known to be valid. If that is unknown, as during an outage, it waits.
2. The prefork and solo pools get a request when they can start it. The threads and gevent pools queue it, so they check it again.
3. The start is reported after the last check. Until then, a drain or a shutdown can requeue the task."""

# mypy: disable-error-code="import", allow-subclassing-any

from __future__ import annotations

import functools
import time
from typing import Any

from celery import exceptions, signals
from celery.utils.log import get_logger
from celery.utils.saferepr import saferepr
from celery.worker import state

from .._failure import Failure, class_name
from ._leases import Lease
from ._outage import POLL_S
from ._session import Session

logger = get_logger(__name__)
TRACEBACK_MAX = 700  # characters, so that 4 bytes for each leave room for the message
NOT_FAILURES = (exceptions.Retry, exceptions.Ignore, exceptions.Reject, exceptions.Terminated)


def on_task_received(sender: Any, request: Any, **_: object) -> None:
    """Extends the class of the request, which the application may have chosen."""
    if held := getattr(request.message, "hillock_lease", None):
        request.__class__ = _with_lease(request.__class__, sender)
        request.hillock_session, request.hillock_lease = held
        request.delivery_info["last_attempt"] = request.hillock_lease.last_attempt or not request.task.acks_late
        # Celery leaves the acknowledgement to its main loop, which may be busy or may never run again. Any thread can send it here.
        request._on_ack = request.message.ack_log_error


def _exception(info: Any) -> Any:
    error = info.exception
    return error.exc if type(error).__name__ == "ExceptionWithTraceback" else error  # older versions of billiard do not have this wrapper


def _describe(info: Any) -> bytes:
    """The error text for Celery's ExceptionInfo. It is empty if the exception only controls the task."""
    error = _exception(info)
    if isinstance(error, NOT_FAILURES):
        return b""
    traceback = info.traceback[-TRACEBACK_MAX:].encode(errors="replace").decode().replace("\0", "")
    return Failure(0, saferepr(error), classes=(class_name(type(error)),), traceback=traceback).message()


@functools.lru_cache(4096)
def _with_lease(base: Any, consumer: Any) -> type:
    pool_queues = consumer.pool.is_green or hasattr(consumer.pool, "executor")

    class Request(base):
        hillock_session: Session
        hillock_lease: Lease

        def info(self, safe: bool = False) -> dict[str, Any]:
            """For `inspect`, whose callers expect the same keys as on other brokers."""
            info: dict[str, Any] = super().info(safe)
            info["delivery_info"] = {key: value for key, value in info["delivery_info"].items() if key != "last_attempt"}
            return info

        def execute_using_pool(self, pool: Any, **options: Any) -> Any:
            obstacle = self.hillock_session.leases.obstacle(self.hillock_lease)
            if not obstacle and not pool_queues:
                if not self.hillock_session.leases.confirmed():
                    consumer.timer.call_after(POLL_S, consumer.controller._process_task, (self,))
                    return None
                obstacle = self._begin()

            if not obstacle:
                job = super().execute_using_pool(pool, **options)
                if self.hillock_lease.once:
                    self.hillock_lease.pool_job = job
                return job
            if semaphore := consumer.controller.semaphore:
                consumer.call_soon(semaphore.release)  # releasing it now would recurse once for each prefetched task
            self._give_up(*obstacle)
            return None

        def on_accepted(self, pid: int, time_accepted: float) -> None:
            if pool_queues and not self._may_start():
                if consumer.pool.is_green:
                    from greenlet import GreenletExit
                    raise GreenletExit  # gevent prints any other exception
                raise exceptions.TaskRevokedError(self.id)
            self.hillock_lease.running = not self.task.acks_late
            super().on_accepted(pid, time_accepted)

        def on_success(self, failed__retval__runtime: Any, **options: Any) -> Any:
            if not isinstance(failed__retval__runtime, tuple):  # a pool without processes reports a BaseException in this way
                self._end(_describe(failed__retval__runtime))
            elif not failed__retval__runtime[0]:  # otherwise Celery calls on_failure
                self._end(b"")
            return super().on_success(failed__retval__runtime, **options)

        def on_failure(self, exc_info: Any, *args: Any, **options: Any) -> Any:
            self._end(_describe(exc_info))
            result = super().on_failure(exc_info, *args, **options)

            # Celery announces no failure for a task that it requeues, but the transport does not requeue an at-most-once task.
            error = _exception(exc_info)
            celery_requeues = isinstance(error, exceptions.WorkerLostError) and self.task.acks_late and self.task.reject_on_worker_lost
            if celery_requeues and self.hillock_lease.once:
                self._announce_failure(error, exc_info)
            return result

        def on_timeout(self, soft: bool, timeout: float) -> Any:
            if not soft:
                self._end(f"TimeLimitExceeded({timeout})".encode())
            return super().on_timeout(soft, timeout)

        def _may_start(self) -> bool:
            """Runs in the pool's thread or greenlet, which can wait."""
            leases = self.hillock_session.leases
            while not (obstacle := leases.obstacle(self.hillock_lease)) and not leases.confirmed():
                if leases.closed:
                    obstacle = "Release", "the worker is shutting down"
                    break
                time.sleep(POLL_S)
            if obstacle := obstacle or self._begin():
                self._give_up(*obstacle)
            return not (obstacle or self.revoked())

        def _begin(self) -> tuple[str, str] | None:
            time_limit = self.time_limits[0] or self.task.time_limit or consumer.controller.time_limit
            if time_limit and isinstance(time_limit, (int, float)):
                self.hillock_lease.time_limit_at = self.hillock_session.loop.time() + time_limit
            return None if self.hillock_session.begin(self.hillock_lease) else ("Release", "it has gone back to its queue")

        def _give_up(self, verb: str, reason: str) -> None:
            logger.info("Task %s[%s] is not started: %s", self.name, self.id, reason)
            state.task_ready(self)
            self.hillock_session.tell(self.hillock_session.leases.settle, self.hillock_lease, verb, reason.encode())
            self.hillock_session.tell(self.hillock_session.wake)

        def _announce_failure(self, error: Exception, info: Any) -> None:
            self.task.backend.mark_as_failure(self.id, error, request=self._context, store_result=self.store_errors)
            signals.task_failure.send(self.task, task_id=self.id, exception=error, args=self.args, kwargs=self.kwargs,
                                      traceback=info.traceback, einfo=info)
            self.send_event("task-failed", exception=saferepr(error), traceback=info.traceback)

        def _end(self, failure: bytes) -> None:
            lease = self.hillock_lease
            keeps_slot = lease.running and lease.prefetch.slots  # the next task must not wait for the timer of the marks
            lease.failure = lease.failure or failure
            lease.running = False
            self.hillock_session.end(lease)
            if lease.marked or keeps_slot:
                self.hillock_session.tell(self.hillock_session.leases.conclude, lease)
    return Request
