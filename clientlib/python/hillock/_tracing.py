"""OpenTelemetry: the context that a submission carries, and a span for each attempt and each call.

The package never imports OpenTelemetry on its own. A program that traces has imported it, and all others pay nothing."""

from __future__ import annotations

import contextlib
import importlib
import inspect
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Any

from ._failure import Failed, failure_of
from ._job import Context, Handler, Job, job_of
from .errors import Retry

API, W3C = "opentelemetry.trace", "opentelemetry.trace.propagation.tracecontext"
STATE_HEADER, STATE_MAX = "tracestate", 512  # W3C Trace Context lets a system drop a longer state


def current() -> tuple[str, str]:
    """The traceparent and tracestate of the current span. Both are empty if there is none."""
    if not (get_span := getattr(sys.modules.get(API), "get_current_span", None)) or not (span := get_span().get_span_context()).is_valid:
        return "", ""
    return f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}", span.trace_state.to_header() if span.trace_state else ""


class Attempt:
    """The span of one task or call. A batch has a span that is current while the handler runs, and one for each of its tasks."""

    def __init__(self, job: Job) -> None:
        self.api, self.job, self.members = sys.modules[API], job, [Attempt(member) for member in job.batch]
        nothing = importlib.import_module("opentelemetry.context").Context()
        carrier = {"traceparent": job.trace, STATE_HEADER: job.headers.get(STATE_HEADER, "")}
        sender = importlib.import_module(W3C).TraceContextTextMapPropagator().extract(carrier, nothing)
        attributes: dict[str, object] = {"messaging.system": "hillock", "messaging.operation.type": "process",
                                         "messaging.destination.name": job.queue or job.type}
        if job.flow_key:
            attributes["hillock.flow_key"] = job.flow_key
        if job.batch:
            attributes["messaging.batch.message_count"] = len(job.batch)
        elif job.task:
            attributes.update({"messaging.message.id": str(job.task), "hillock.attempt": job.attempt})
        linked = [member.span for member in self.members] or [self.api.get_current_span(sender)] * bool(job.task)
        self.span: Any = self.api.get_tracer("hillock").start_span(
            f"{'batch' if job.batch else 'process'} {job.type}", context=nothing if job.is_delayed else sender,
            kind=self.api.SpanKind.CONSUMER if job.task else self.api.SpanKind.SERVER, attributes=attributes,
            links=[self.api.Link(context) for span in linked if (context := span.get_span_context()).is_valid])

    @contextlib.contextmanager
    def running(self, ends: bool = True) -> Iterator[None]:
        try:
            with self.api.use_span(self.span, record_exception=False, set_status_on_exception=False):
                yield
        except BaseException as error:
            self.end(error)
            raise
        if ends:
            self.end(None)

    def end(self, error: BaseException | None) -> None:
        for member in self.members:
            outcome = member.job.outcome
            member.end(outcome.original if isinstance(outcome, Failed) else error)
        if self.job.is_overdue:
            self.fail("hillock.errors.TimeLimitExceeded", "the attempt has exceeded its time limit")
        elif self.job.steps and (pause := self.job.steps._pause(error)):
            self.span.set_attribute("hillock.outcome", pause)
        elif isinstance(error, Retry) or (error is not None and self.job.cancelled):
            self.span.set_attribute("hillock.outcome", "postponed" if isinstance(error, Retry) else "cancelled")
        elif error is not None:
            failure = failure_of(error)
            self.fail(failure.classes[0] if failure.classes else type(error).__name__, failure.text)
            with contextlib.suppress(Exception):  # it runs the exception's own methods
                self.span.record_exception(error)
        self.span.end()

    def fail(self, kind: str, text: str) -> None:
        self.span.set_attribute("error.type", kind)
        self.span.set_status(self.api.Status(self.api.StatusCode.ERROR, text))


def traced(handler: Handler) -> Handler:
    """A handler of the same kind that runs inside a span, if the program has imported OpenTelemetry."""
    if API not in sys.modules or hasattr(handler, "runner"):  # with a runner, child processes run the function
        return handler

    async def awaited(job: Context, attempt: Attempt | None = None, out: Any = None) -> Any:
        with (attempt or Attempt(job_of(job))).running():
            return await (out or handler(job))

    async def async_items(job: Context, attempt: Attempt | None = None, out: Any = None) -> AsyncIterator[Any]:
        with (attempt or Attempt(job_of(job))).running():
            out = out or handler(job)
            try:
                async for item in out:
                    yield item
            finally:
                await out.aclose()

    def items(attempt: Attempt, out: Any) -> Iterator[Any]:
        with attempt.running():
            yield from out

    def plain(job: Context) -> Any:
        with (attempt := Attempt(job_of(job))).running(ends=False):
            out = handler(job)
        if inspect.iscoroutine(out):
            return awaited(job, attempt, out)
        if inspect.isasyncgen(out):
            return async_items(job, attempt, out)
        if inspect.isgenerator(out):
            return items(attempt, out)
        attempt.end(None)
        return out
    if inspect.iscoroutinefunction(handler):
        return awaited
    if inspect.isasyncgenfunction(handler):
        return async_items
    return plain
