"""Traces of Python tasks, with the real OpenTelemetry SDK, in threads, coroutines and child processes.

Usage: run.py long_py_tracing BUILD_DIR [TEST...]. The SDK comes from conda-forge. Without micromamba, the tests are skipped."""

import contextlib
import importlib
import json
import pathlib

from broker import WAIT_S, equal, main, wait_until
from conda_python import conda_python
from package import continue_with, hillock
from pooled import command, with_broker


def spans(**wanted):
    rows = map(json.loads, pathlib.Path("spans").read_text().split("\n")[:-1])
    return [row for row in rows if wanted.items() <= row.items()]


def of(task):
    with contextlib.suppress(hillock.Permanent):
        task.result(WAIT_S)
    return wait_until(lambda: spans(**{"messaging.message.id": str(task.id)}), "the spans of a task")


def check(module):
    trace = module.trace
    remote = trace.SpanContext(17, 18, True, trace.TraceFlags(1), trace.TraceState([("a", "b")]))
    with trace.use_span(trace.NonRecordingSpan(remote)):
        tasks = [function.submit() for function in module.KINDS]
        parent, delayed = module.parent.submit(), module.leaf.options(delay=0.01).submit()
        alone, batch = module.leaf.options(inherit=False).submit(), [module.batched.submit(item) for item in (1, 0)]
        module.leaf.call()
    for task in tasks:
        attempts = of(task)
        equal([(one["trace"], one["parent"], one["links"], one["state"]) for one in attempts], [(17, 18, [18], "a=b")] * 2, "the context")
        equal([(one["hillock.attempt"], one["status"], one["events"], one.get("error.type")) for one in attempts],
              [(1, "ERROR", ["exception"], "KeyError"), (2, "UNSET", [], None)], task.function.service)
        equal([len(spans(name="inner", parent=one["id"])) for one in attempts], [1, 1], "the function's own spans")
    equal(of(module.leaf.task(parent.result(WAIT_S)))[0]["parent"], of(parent)[0]["id"], "the parent of a child task's span")
    equal([(one["parent"], one["links"]) for one in of(delayed) + of(alone)], [(None, [18]), (None, [])], "delayed, and opted out")
    members = [of(task)[0] for task in batch]
    equal([(one["parent"], one["status"]) for one in members], [(18, "UNSET"), (18, "ERROR")], "the tasks of a batch")
    equal([one["links"] for one in spans(name="batch traced.batched")], [[one["id"] for one in members]], "the batch")
    equal(len(spans(name="process traced.leaf", parent=18, links=[])), 1, "the call")


@with_broker()
def each_attempt_has_a_span_in_threads_and_coroutines(_):
    with (module := importlib.import_module("traced_app")).app:
        check(module)


@with_broker()
def each_attempt_has_a_span_in_child_processes(_):
    module = importlib.import_module("traced_app")
    command("traced_app", "--processes", 2).wait_for("traced serves ")
    check(module)


if __name__ == "__main__":
    continue_with(lambda: conda_python("3.12", "opentelemetry-sdk"))
    main([each_attempt_has_a_span_in_threads_and_coroutines, each_attempt_has_a_span_in_child_processes])
