"""The application of long_py_tracing.py. Each process appends its finished spans to the file `spans`."""

import functools
import json

import hillock
from opentelemetry import trace
from opentelemetry.sdk.trace import SpanProcessor, TracerProvider


class ToFile(SpanProcessor):
    def on_end(self, span):
        row = {"name": span.name, "trace": span.context.trace_id, "id": span.context.span_id, "parent": span.parent and span.parent.span_id,
               "links": [link.context.span_id for link in span.links], "status": span.status.status_code.name,
               "events": [event.name for event in span.events], "state": span.context.trace_state.to_header(), **span.attributes}
        with open("spans", "a") as file:
            file.write(json.dumps(row) + "\n")


trace.set_tracer_provider(provider := TracerProvider())
provider.add_span_processor(ToFile())
app = hillock.App("traced")


def body():
    with trace.get_tracer("test").start_as_current_span("inner"):
        if hillock.current_task().attempt == 1:
            raise KeyError("first")


async def coroutine():
    body()


def generator():
    yield 1
    body()


async def async_generator():
    yield 1
    body()


KINDS = [app.register(function, name=name) for name, function in {
    "plain": body, "coroutine": coroutine, "generator": generator, "async_generator": async_generator,
    "hidden": functools.wraps(coroutine)(lambda: coroutine())}.items()]


@app.register
def leaf():
    pass


@app.register
def parent():
    return leaf.submit().id


@app.batch(2, wait=3600)
def batched(items):
    return [item or hillock.Permanent("empty") for item in items]
