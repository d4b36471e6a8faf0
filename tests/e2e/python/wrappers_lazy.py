"""Imports wrappers_late.py during a task, from a module that does not name the package, so that the worker cannot foresee it."""

import importlib


def context():
    return importlib.import_module("wrappers_late").context()
