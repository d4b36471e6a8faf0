#!/usr/bin/env python3
"""Who may import whom in the Python package: rooms of one rank do not use each other, lower ones no higher ones, and no modules import
each other in a circle. An import inside a function counts. One under `if TYPE_CHECKING` does not.

Usage: python_ranks.py"""

import ast
import graphlib
from collections.abc import Iterator

import tidy

PACKAGE = tidy.ROOT / "clientlib/python/hillock"

# From the lowest rank up. A room has folders and modules of the package's top folder, where all that can be pickled must stay.
RANKS: list[dict[str, str]] = [
    {"codec": "_net/_schema _net/_wire"},
    {"base": "errors _aliases _annotations _django _generic _queue_defaults _scripts _sink _units _variables"},
    {"loops": "_loops"},
    {"values": "values _values _structures"},
    {"net": "_net _blob_checksum _blobs _live _loop _old_wordings _waits"},
    {"job": "_job _failure _policy _tracing _tracking", "schedules": "_schedules"},
    {"producer": "_producer _tasks"},
    {"worker": "_worker _batching", "steps": "steps _steps"},
    {"mock": "_mock"},
    {"client": "client blocking _notifications _queue_admin _subscription _task_admin _task_records"},
    {"functions": "events function outbox remote reserved task workflow _functions _outbox _arguments _batch_function _methods _pickling "
                  "_shared"},
    {"app": "app _hooks"},
    {"command": "__main__ _processes", "testing": "testing _dry_run", "celery": "celery", "package": "__init__"},
    {"django": "django"},
]
ROOMS = {name: (rank, room) for rank, rooms in enumerate(RANKS) for room, names in rooms.items() for name in names.split()}
FILES = {path.relative_to(PACKAGE).with_suffix("").parts: path for path in sorted(PACKAGE.rglob("*.py"))}
Module = tuple[str, ...]


def statements_that_run(node: ast.AST) -> Iterator[ast.AST]:
    is_for_types = isinstance(node, ast.If) and ast.unparse(node.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING")
    for child in node.orelse if is_for_types else ast.iter_child_nodes(node):
        if not isinstance(child, ast.expr):
            yield child
            yield from statements_that_run(child)


def names_imported(importer: Module, node: ast.AST) -> list[Module]:
    """From the package's folder down. The last part may be a name inside a module."""
    if isinstance(node, ast.Import):
        absolute = [alias.name for alias in node.names]
    elif isinstance(node, ast.ImportFrom):
        folder = ("hillock", *importer)[:-node.level] if node.level else ()
        absolute = [".".join(filter(None, (*folder, node.module, alias.name))) for alias in node.names]
    else:
        return []
    return [tuple(parts[1:]) for name in absolute if (parts := name.split("."))[0] == "hillock"]


def module_of(name: Module) -> Module | None:
    candidates = name, (*name, "__init__"), name[:-1], (*name[:-1], "__init__")
    return next((module for module in candidates if module in FILES), None)


def entry_of(module: Module) -> str:
    """Its name in RANKS: its own, or else that of its folder."""
    return path if (path := "/".join(module)) in ROOMS else module[0]


findings = [f"{name} is in a room, but does not exist" for name in ROOMS.keys() - set(map(entry_of, FILES))]
imports: dict[Module, set[Module]] = {module: set() for module in FILES}

for module, path in FILES.items():
    if entry_of(module) not in ROOMS:
        findings.append(f"{tidy.name(path)}: add {module[0]} to a room in {__file__}")
        continue

    rank, room = ROOMS[entry_of(module)]
    for node in statements_that_run(ast.parse(path.read_text())):
        for target in {module_of(name) for name in names_imported(module, node)} - {module}:
            if not target:
                findings.append(f"{tidy.name(path)}:{node.lineno}: no such module of ours")
                continue

            imports[module].add(target)
            other_rank, other_room = ROOMS.get(entry_of(target), (-1, ""))
            if other_room != room and other_rank >= rank:
                findings.append(f"{tidy.name(path)}:{node.lineno}: {room} may not use {other_room} ({'.'.join(target)})")

try:
    graphlib.TopologicalSorter(imports).prepare()
except graphlib.CycleError as error:
    findings.append("a circle of imports: " + " -> ".join(".".join(module) for module in reversed(error.args[1])))

tidy.report("ranks of the Python package", findings, sum(map(len, imports.values())))
