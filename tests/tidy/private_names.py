#!/usr/bin/env python3
"""The Python package uses no private name of Python or of another package, because any release of those may change it.

It finds an attribute with a leading underscore that the package never defines, one that is taken from a foreign module, the import of
a private module, and a method that overrides a private one of the standard library. It misses a foreign attribute whose name the package
also defines."""

import ast
import importlib
import sys
from collections.abc import Iterable, Iterator

import tidy

PACKAGE = tidy.ROOT / "clientlib/python/hillock"
# Python's manual describes these, despite the underscore.
DOCUMENTED = {"_exit", "_thread", "_xoptions", "_getframe", "_fields", "_field_defaults", "_make", "_replace", "_asdict"}
ADAPTERS = ("celery/", "_outbox/_drivers.py")  # they extend libraries that have no public interface for it, and are tested against them


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.startswith("__") and name != "_" and name not in DOCUMENTED


def named_in_call(node: ast.AST, *functions: str) -> str:
    """The constant name in a call such as getattr(thing, "name")."""
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in functions and len(node.args) > 1:
        return str(node.args[1].value) if isinstance(node.args[1], ast.Constant) else ""
    return ""


def definitions(nodes: Iterable[ast.AST]) -> Iterator[str]:
    for node in nodes:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            yield node.name
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            yield node.attr
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        else:
            yield named_in_call(node, "setattr")


def overridden(node: ast.ClassDef) -> Iterator[str]:
    for base in node.bases:
        module, _, name = ast.unparse(base).rpartition(".")
        if module.split(".")[0] in sys.stdlib_module_names and name.isidentifier():
            yield from set(definitions(ast.walk(node))) & set(dir(getattr(importlib.import_module(module), name)))


def foreign_names(nodes: list[ast.AST], own: set[str]) -> Iterator[tuple[int, str]]:
    modules = {alias.asname or alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}

    for node in nodes:
        if isinstance(node, ast.Attribute):
            if is_private(node.attr) and (node.attr not in own or ast.unparse(node.value) in modules):
                yield node.lineno, node.attr
        elif isinstance(node, ast.Call) and (name := named_in_call(node, "getattr", "hasattr")):
            if name not in own or ast.unparse(node.args[0]) in modules:
                yield node.lineno, name
        elif isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
            paths = [getattr(node, "module", ""), *(alias.name for alias in node.names)]
            yield from ((node.lineno, part) for path in paths for part in path.split("."))
        elif isinstance(node, ast.ClassDef):
            yield from ((node.lineno, name) for name in overridden(node))


files = {str(path.relative_to(PACKAGE)): list(ast.walk(ast.parse(path.read_text()))) for path in sorted(PACKAGE.rglob("*.py"))}
own = {name for nodes in files.values() for name in definitions(nodes)}
findings = []
for file, nodes in files.items():
    for line, name in foreign_names(nodes, own):
        if is_private(name) and not file.startswith(ADAPTERS):
            findings.append(f"{tidy.name(PACKAGE / file)}:{line}: {name} is a private name of Python or of another package")
tidy.report("private names", findings, len(files))
