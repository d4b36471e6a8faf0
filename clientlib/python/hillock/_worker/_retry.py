"""What the worker does about a failure: it logs it, applies the function's retry policy, and tells the broker.

1. `Delivery.attempt` counts deliveries, including those that were given back. Only the broker knows how many attempts have failed, so
   a policy asks it. Nothing is asked for a task that succeeds on its first delivery.
2. The broker makes a task a dead letter at its queue's `max_attempts`. If the policy allows more, the further failures are reported as
   Release, and are counted as the deliveries since the last failure that the broker has recorded.
3. A task with steps is delivered at each wake-up, so its deliveries are never counted. Its queue's `max_attempts` is its upper limit."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from .._failure import BAD_INPUT, FINAL, LASTING, RETRIED, Failed, Failure, failure_of
from .._job import ONCE_BY_WORKER
from .._net._link import PASSING, log
from .._net._wire import ENUMS
from .._producer._flow import has_flow
from ..errors import DETAILS, Cancelled, Error, Internal, Transient, error_of
from ._failure_log import log_failure

if TYPE_CHECKING:
    from .._policy import RetryPolicy
    from ._delivery import Delivery
    from ._work import Worker

STOPPED = {"asyncio.exceptions.CancelledError", "hillock.errors.Cancelled", "GeneratorExit"}
PUT_BACK_MAX = 10_000  # tasks whose put-backs a worker remembers


class History(NamedTuple):
    """The earlier attempts of a task."""
    failures: int = 0
    last_allowed: bool = False  # the broker would make the task a dead letter at the next Fail
    last: Failure | None = None  # the latest one that the broker has recorded


def is_final(failure: Failure, policy: RetryPolicy | None) -> bool:
    """True if the failure ends its task, however many attempts are left."""
    return failure.code in LASTING or bool(policy and not policy._retries(failure))


class Failures:
    def __init__(self, worker: Worker) -> None:
        self.worker = worker
        self.put_back: dict[int, int] = {}  # by task: a bit for each delivery that raised Retry in this worker
        self.warned = self.warned_of_pause = False

    # ---- counting attempts

    def deliveries_since(self, job: Delivery, attempt: int) -> int:
        """Those between that one and the present one, except where the function is known to have put the task back."""
        if job.has_steps:
            return 0
        return max(job.attempt - attempt - 1 - bin(self.put_back.get(job.task, 0) >> attempt + 1).count("1"), 0)

    async def probe_steps(self, job: Delivery) -> bool:
        """True if the task has begun its steps, in any delivery.

        A broker of version 0.4.0 takes the question for an empty write, and refuses that as invalid if there is a journal."""
        link = self.worker.link
        (task, attempt, epoch) = job.ref
        while not job.has_steps and job.attempt > 1 and link.welcome["features"] & ENUMS["Feature"]["Steps"]:
            try:
                reply = await link.request("TaskRecord", {"tasks": [task], "attempt": attempt, "epoch": epoch, "asks_for_steps": True}, 30)
                return bool(reply["count"])
            except Error as error:
                if error.name not in (*PASSING, "NETWORK", "TIMEOUT") or link.over:
                    return error.name == "INVALID_INPUT"
            await asyncio.sleep(0.2)
        return job.has_steps

    async def history(self, job: Delivery) -> History:
        """Waits as long as the broker is away: the job is cancelled when its lease ends."""
        while True:
            try:
                info = (await self.worker.link.request("TaskShow", {"tasks": [job.task]}, 30))["tasks"][0]
                at_limit = 0 < info["max_attempts"] <= info["failed"] + 1
                if at_limit and self.limit(job) > info["max_attempts"] and await self.probe_steps(job):
                    at_limit = False
                break
            except Error as error:
                if error.name == "PERMISSION" or (error.name not in (*PASSING, "NETWORK", "TIMEOUT")) or self.worker.link.over:
                    if await self.probe_steps(job):
                        return History(0)
                    if not self.warned:
                        log.warning("%s: the retry policy cannot read the attempts of task %d (%s), so it counts deliveries instead; "
                                    "give this worker the permission \"see\"", job.type, job.task, error)
                    self.warned = True
                    return History(self.deliveries_since(job, 0))
            await asyncio.sleep(0.2)
        note = (info["attempts"] or [{"attempt": 0, "code": 0, "text": ""}])[-1]
        text = note["text"].partition(DETAILS[:3])[0]
        last = Failure(note["code"] if note["code"] in RETRIED else Internal.code, text) if info["failed"] else None
        beyond = self.deliveries_since(job, note["attempt"]) if at_limit and self.limit(job) > info["max_attempts"] else 0
        return History(info["failed"] + beyond, at_limit, last)

    @staticmethod
    def limit(job: Delivery) -> int:
        """The attempts that this worker has to enforce. 0: the broker does."""
        return job.entry.retry.max_attempts if job.entry.retry and not job.max_attempts else 0

    def must_admit(self, job: Delivery) -> bool:
        """True if this attempt may be the last, or one too many."""
        if job.history is not None or job.attempt <= 1 or not (limit := self.limit(job)):
            return False
        return limit <= job.attempt or job.is_last_for_broker

    def mark_last(self, job: Delivery, for_broker: bool) -> None:
        """At the delivery. If the policy has a limit, `admit` decides about later attempts."""
        job.is_last_for_broker = for_broker
        limit = self.limit(job)
        has_one_attempt = job.max_attempts == 1 and not job.sender_retries
        job.last_attempt = bool(job.at_most_once) or (limit == 1 if limit else for_broker or has_one_attempt)
        job.has_one_attempt = job.last_attempt and bool(job.at_most_once or limit == 1 or has_one_attempt or job.attempt == 1)

    async def admit(self, job: Delivery) -> bytes:
        """A crash or a time limit fails an attempt without the policy, so the broker may deliver a task that has none left."""
        job.history = history = await self.history(job)
        if history.last and history.failures >= self.limit(job):
            text = f"no attempts are left (max_attempts={self.limit(job)}); the last failure: {history.last.text}"
            raise Failed(history.last._replace(text=text))

        ended_by_broker = job.is_last_for_broker and not history.last_allowed  # otherwise `decide` keeps the task alive
        job.last_attempt |= ended_by_broker or history.failures + 1 >= self.limit(job)
        return job.payload

    def must_count(self, job: Delivery, error: BaseException) -> bool:
        """True if the policy needs the job's history to decide about this error."""
        if not (policy := job.entry.retry) or not job.task or job.cancelled or job.history is not None:
            return False
        if self.limit(job) <= 1 and (job.attempt == 1 or policy.backoff is None):
            return False
        return not (failure := failure_of(error)).put_back and failure.code not in LASTING

    async def count(self, job: Delivery) -> None:
        job.history = History(self.deliveries_since(job, 0))  # in case this is cancelled
        job.history = await self.history(job)

    # ---- reporting

    def settle(self, job: Delivery, error: BaseException) -> None:
        """Logs and reports the exception that a task or call has ended with."""
        worker = self.worker
        failure = failure_of(error)
        if job.cancelled and failure.classes and not failure.put_back and STOPPED.isdisjoint(failure.classes):
            log_failure(job, failure, " while it was being stopped", error)
        if job.is_lost:
            return
        if failure.code == Cancelled.code and failure.misfit and not job.cancelled:
            failure = Failure(Internal.code, "CancelledError: the worker's event loop has cancelled the function")
        if not job.task:
            if not failure.put_back and not job.cancelled:
                log_failure(job, failure, "", error)
            plain = failure._replace(traceback="") if failure.deliberate else failure  # its text is the function's answer
            worker.reports.answer(job.ref[0], plain.message(), Transient.code if failure.put_back else failure.code, failure.app_code)
        elif job.cancelled:  # a task that is being cancelled ends so by either verb
            worker.reports.add(job.ref, "Release" if job.entry.leaving else "Cancelled")
        elif failure.compensated:
            worker.reports.add(job.ref, "Cancelled")
        elif failure.suspension:
            worker.reports.add(job.ref, "Release", failure.suspension, flags=ENUMS["ReportFlag"]["Suspend"])
        elif failure.put_back:
            self.note_put_back(job)
            if failure.pause_key:
                self.pause_key(job, failure.delay_ms)
            else:
                worker.reports.add(job.ref, "Release", delay_ms=failure.delay_ms)
        else:
            reported = failure
            if failure.code not in RETRIED | LASTING:
                reported = failure._replace(code=Internal.code, text=str(error_of(failure.code, failure.text)))
            verb, delay_ms = self.decide(job, reported)
            dead = verb == "Reject" or reported.code in FINAL
            outcome = " and is now a dead letter" if dead else " and will not be retried" if reported.code in BAD_INPUT else ""
            log_failure(job, failure, outcome, error)
            text = b"" if verb == "Release" else reported.message()
            if reported.cause[0] and verb != "Release":
                worker.reports.causes[job.ref] = reported.cause
            worker.reports.add(job.ref, verb, text, reported.app_code, reported.code, delay_ms=delay_ms)

    def note_put_back(self, job: Delivery) -> None:
        if self.limit(job):
            self.put_back[job.task] = self.put_back.pop(job.task, 0) | 1 << job.attempt
            if len(self.put_back) > PUT_BACK_MAX:
                del self.put_back[next(iter(self.put_back))]

    def pause_key(self, job: Delivery, delay_ms: int) -> None:
        """The tasks of the same key that wait in this worker go back too, because they would start during the pause."""
        worker = self.worker
        if not (pauses := has_flow(worker.link.welcome)) and not self.warned_of_pause:
            self.warned_of_pause = True
            log.warning("%s: this broker is too old to pause a flow key, so RateLimited delays only the task that raises it", job.type)
        worker.reports.add(job.ref, "Release", delay_ms=delay_ms, pause_key=pauses)
        for entry in list(worker.registrations.entries.values()) if pauses else ():
            for other in entry.unstarted():
                covered = other.queue == job.queue and job.flow_key in ("", other.flow_key)  # without a key, the whole queue pauses
                if covered and other.at_most_once != ONCE_BY_WORKER and worker.dequeue(other):
                    self.note_put_back(other)
                    worker.release(other)

    def decide(self, job: Delivery, failure: Failure) -> tuple[str, int]:
        """The verb of the report, and the milliseconds until the next attempt (0: the queue's backoff)."""
        policy = job.entry.retry
        history = job.history or History()
        if failure.code in BAD_INPUT and failure.misfit:  # a newer worker may be able to run it
            return "Reject", 0
        if job.at_most_once == ONCE_BY_WORKER and failure.code in RETRIED:
            return "Reject", 0
        if not policy or failure.code not in RETRIED:
            return "Fail", failure.delay_ms
        if not policy._retries(failure) or 0 < self.limit(job) <= history.failures + 1:
            return "Reject", 0
        if history.last_allowed and self.limit(job) and not job.at_most_once:
            return "Release", failure.delay_ms or policy._pause_ms(history.failures + 1)
        return "Fail", failure.delay_ms or (0 if policy.backoff is None else policy._pause_ms(history.failures + 1))
