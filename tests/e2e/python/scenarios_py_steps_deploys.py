"""Durable steps in Python across a deploy: the old worker stops, and the new code has other classes.

Usage: run.py scenarios_py_steps_deploys BUILD_DIR [TEST...]"""

import importlib
import importlib.util
import itertools
import json
import pathlib
import re
import sys
import types
from unittest import mock

import pooled
from broker import WAIT_S, Broker, contains, equal, main, wait_until
from package import ROOT, hillock, raises
from step_support import journal, new_app, on_broker, suspended_in
from steps_workers import held_in_step_b, notes, worker

Context = hillock.Context
SHAPES = {  # by the package that they need: classes with a place for one more field
    "dataclasses": "@dataclasses.dataclass\nclass Receipt:\n id: str\n %s",
    "dataclasses, with a hook": "@dataclasses.dataclass\nclass Receipt:\n id: str\n %s\n def __post_init__(self): pass",
    "typing": "class Receipt(typing.NamedTuple):\n id: str\n %s",
    "attrs": "@attrs.frozen\nclass Receipt:\n id: str\n %s",
    "pydantic": "class Receipt(pydantic.BaseModel):\n id: str\n %s",
}
OUTER = "\n@dataclasses.dataclass\nclass Order:\n receipts: list[Receipt]\n anything: object"


def deploy(package: str, source: str) -> types.ModuleType:
    """Replaces the module `shop`, as a new process would: it has not sent any of its classes yet."""
    sys.modules["shop"] = module = types.ModuleType("shop")
    exec(f"import dataclasses, {package}\n{source}", vars(module))
    importlib.import_module("hillock._values._records").sent_here.clear()
    return module


def a_stored_object_keeps_its_class_when_that_gains_a_field_with_a_default(_: pathlib.Path) -> None:
    def make() -> list[object]:
        shop = sys.modules["shop"]
        return [shop.Receipt(id="a"), shop.Order([shop.Receipt(id="b")], {"c": (shop.Receipt(id="c"),)})]

    with new_app("mock://") as app:
        seen, child = [], app.register(lambda: make(), name="child")

        @app.register
        def order(ctx: Context) -> None:
            step = ctx.step
            carried = step.carried() or step.continue_as_new(make())
            values = [carried, step.run("run", make), step.receive("message"), step.race("race", ["message"]).value,
                      *step.wait("wait", [step.submit("child", child)])]
            step.receive("go")
            seen.append(values)
        with app:
            for shape, source in SHAPES.items():
                if not importlib.util.find_spec(package := shape.partition(",")[0]):
                    continue
                deploy(package, source % "" + OUTER)
                task = order.submit()
                task.send("message", make())
                task.send("message", make())
                suspended_in(task, "go")

                deploy(package, source % 'currency: str = "EUR"' + OUTER)
                task.send("go")
                task.result(WAIT_S)
                equal(repr(seen.pop()), repr([make()] * 5), shape)


@on_broker
def a_class_that_no_longer_fits_stops_the_task_without_compensation_until_it_is_fixed(app: "hillock.App", broker: Broker) -> None:
    refunds = []

    def make() -> object:
        return sys.modules["shop"].Receipt(id="a")
    child = app.register(lambda: make(), name="child")
    sources = {"run": lambda step: step.run("value", make), "message": lambda step: step.receive("value"),
               "child": lambda step: step.wait("value", [step.submit("child", child)])[0],
               "carried": lambda step: step.carried() or step.continue_as_new(make())}

    @app.register
    def order(source: str, ctx: Context) -> str:
        try:
            value = sources[source](ctx.step)
            ctx.step.receive("go")
            return repr(value)
        except hillock.Error:
            ctx.step.run("refund", lambda: refunds.append(source))
            raise
    changes = [(source, package, SHAPES[package] % "currency: str") for source in sources for package in ("dataclasses", "typing")]
    if importlib.util.find_spec("pydantic"):  # it would ignore the old name of a field, and give the new one its default
        changes.append(("run", "pydantic", SHAPES["pydantic"].replace("id: str", 'number: str = ""') % ""))
    with app:
        for source, package, broken in [*changes, ("run", "dataclasses", "")]:
            deploy(package, SHAPES[package] % "")
            (task := order.submit(source)).send("value", make())
            suspended_in(task, "go")

            deploy(package, broken)
            task.send("go")
            with raises("PERMANENT", f"give each new field a default, and then run `hillock task retry {task.id}`"):
                task.result(WAIT_S)
            contains(task.show().error, "class Receipt")

            deploy(package, SHAPES[package] % 'currency: str = "EUR"')
            broker.run("task", "retry", task.id)
            equal((task.result(WAIT_S), refunds), ("Receipt(id='a', currency='EUR')", []), f"{source}, {package}")


def a_replay_imports_the_class_of_a_result_but_not_that_of_a_message(scratch: pathlib.Path) -> None:
    def make(module: str) -> object:
        return importlib.import_module(module).Receipt(id="a")
    modules = "for_result", "for_message", "removed"
    for module in modules:
        (scratch / f"{module}.py").write_text("import dataclasses\n" + SHAPES["dataclasses"] % "")

    with new_app("mock://") as app, mock.patch.object(sys, "path", [*sys.path, str(scratch)]):
        @app.register
        def order(ctx: Context) -> str:
            values = [ctx.step.run(module, lambda module=module: make(module)) for module in ("for_result", "removed")]
            values.append(ctx.step.receive("message"))
            ctx.step.receive("go")
            return repr(values)
        with app:
            (task := order.submit()).send("message", make("for_message"))
            suspended_in(task, "go")

            (scratch / "removed.py").unlink()
            for module in modules:
                del sys.modules[module]
            importlib.invalidate_caches()
            importlib.import_module("hillock._values._records").sent_here.clear()
            task.send("go")
            equal(task.result(WAIT_S), "[Receipt(id='a'), {'id': 'a'}, {'id': 'a'}]", "the values in the replay")


def attrs_changes_no_encoding_of_an_earlier_version(_: pathlib.Path) -> None:
    if not importlib.util.find_spec("attrs"):
        return
    shop = deploy("attrs", "@attrs.define(slots=False)\nclass Base:\n pass\n@dataclasses.dataclass\nclass Receipt(Base):\n id: str\n"
                           "@attrs.define(slots=False, init=False)\nclass Name(str):\n pass")
    equal(json.loads(hillock.JSON.encode([shop.Receipt("a"), shop.Name("b")])), [{"id": "a"}, "b"], "the JSON form")


def a_hint_adds_the_default_to_the_result_of_a_child(_: pathlib.Path) -> None:
    """Such a result is plain JSON, without type notes."""
    for package, stored in (("dataclasses", b'{"id":"a"}'), ("typing", b'["a"]'), ("attrs", b'{"id":"a"}')):
        if importlib.util.find_spec(package):
            shop = deploy(package, SHAPES[package] % 'currency: str = "EUR"')
            equal(hillock.find("s", "child", returns=shop.Receipt)._contract.value(stored, True), shop.Receipt("a", "EUR"), package)


@pooled.with_broker()
def a_stopping_worker_hands_the_task_over_between_steps(_: Broker) -> None:
    for processes, name in itertools.product((False, True), ("export", "export_awaited")):
        function, old = hillock.find("s", name), worker(processes)
        with held_in_step_b(function) as task:
            old.process.terminate()
            wait_until(lambda function=function: not function.workers(), "the withdrawal")
        equal(old.process.wait(WAIT_S), 0, old.text)
        equal((journal(task), task.state), ([("b", "Done")], "ready"), f"{name}, processes: {processes}")

        new = worker(False)
        equal((task.result(WAIT_S), notes(), task.show().failures), (2, ["b", "c"], []), f"{name}, processes: {processes}")
        equal(new.end(15), 0, new.text)


@pooled.with_broker()
def a_child_process_suspends_behind_a_semaphore(_: Broker) -> None:
    process = worker(True)
    suspended_in(task := hillock.find("s", "approve").submit(), "ann")
    for who in ("ann", "bob"):
        task.send(who, who)
    equal(task.result(WAIT_S), ["ann", "bob"], "the answers")
    equal(process.end(15), 0, process.text)


@pooled.with_broker()
def a_generator_that_has_yielded_cannot_continue(_: Broker) -> None:
    for processes in (False, True):
        process = worker(processes)
        for name in ("feed", "feed_awaited"):
            with raises("PERMANENT", "cannot follow a yield"):
                hillock.find("s", name).submit().result(WAIT_S)
        equal(process.end(15), 0, process.text)


def a_child_process_has_every_field_of_the_job_that_steps_read(_: pathlib.Path) -> None:
    package = ROOT / "clientlib/python/hillock"
    sources = [path.read_text() for path in [package / "steps.py", *package.glob("_steps/*.py")]]
    used = {name for source in sources for name in re.findall(r"job\.(\w+)", source)}
    executor, pipes = (importlib.import_module(f"hillock._processes.{name}") for name in ("_executor", "_pipes"))
    assert "execution_ms" in used, used
    equal(used - {*pipes.OWN_FIELDS, *pipes.COMMON_FIELDS, *dir(executor.ChildJob)}, set(), "the fields that a child process lacks")


main([a_stored_object_keeps_its_class_when_that_gains_a_field_with_a_default,
      a_class_that_no_longer_fits_stops_the_task_without_compensation_until_it_is_fixed, a_hint_adds_the_default_to_the_result_of_a_child,
      a_stopping_worker_hands_the_task_over_between_steps, a_child_process_suspends_behind_a_semaphore,
      a_child_process_has_every_field_of_the_job_that_steps_read, a_generator_that_has_yielded_cannot_continue,
      a_replay_imports_the_class_of_a_result_but_not_that_of_a_message, attrs_changes_no_encoding_of_an_earlier_version])
