"""Builds and starts the interpreters as workers of a real broker, and reads the effects that they record."""

import collections
import dataclasses
import functools
import os
import pathlib
import shutil
import sys
from collections.abc import Callable

import toolchains
from broker import BUILD, Process

HERE = pathlib.Path(__file__).resolve().parent


@functools.cache
def build_node(scratch: pathlib.Path) -> list[object]:
    project = scratch / "node"
    toolchains.make_node_project(project)
    for source in HERE.glob("*.mjs"):
        shutil.copy(source, project)
    return ["node", project / "node_worker.mjs"]


@functools.cache
def build_go(scratch: pathlib.Path) -> list[object]:
    project = shutil.copytree(HERE / "go", scratch / "go")
    shutil.copytree(toolchains.GO / "internal/interpreter", project / "interpreter")  # another module cannot import an internal package
    toolchains.make_go_project(project)
    toolchains.go("build", "-o", scratch / "go_worker", ".", folder=project)
    return [scratch / "go_worker"]


@dataclasses.dataclass
class Kind:
    command: Callable[[pathlib.Path], list[object]]  # given a scratch folder, in which it builds the worker once
    impossible: frozenset[str] = frozenset()  # words of a program
    style: str = "async"

    def can_run(self, program: str) -> bool:
        return self.impossible.isdisjoint(program.split())

    def start(self, scratch: pathlib.Path, url: str, effects: pathlib.Path) -> Process:
        """Its log goes to its standard output, which is a file. A pipe would fill up."""
        variables = {"HILLOCK_URL": url, "SPEC_EFFECTS": str(effects), "SPEC_STYLE": self.style,
                     "PYTHONPATH": str(toolchains.ROOT / "clientlib/python")}
        return Process(["sh", "-c", 'exec "$@" 2>&1', "sh", *self.command(scratch)], cwd=HERE, env=os.environ | variables)


KINDS = {
    "python": Kind(lambda _: [sys.executable, "python_worker.py"]),
    "python-threads": Kind(lambda _: [sys.executable, "python_worker.py"], frozenset({"hang"}), style="threads"),
    "python-worker": Kind(lambda _: [sys.executable, "-m", "hillock", "worker", "python_worker:app"]),
    "node": Kind(build_node),
    "go": Kind(build_go),
    "c": Kind(lambda _: [BUILD / "tests/steps_c_worker"], frozenset({"all", "pair", "hang"})),
}


def read_effects(path: pathlib.Path) -> dict[int, list[str]]:
    """The effects of each task, in the order in which they were recorded."""
    effects = collections.defaultdict(list)
    for line in path.read_text().splitlines():
        task, effect = line.split(" ", 1)
        effects[int(task)].append(effect)
    return effects
