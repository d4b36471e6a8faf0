"""Imports wrappers_late.py during a task, and outside the module of the functions, so that the worker cannot foresee it."""

import importlib


def context():
    return importlib.import_module("wrappers_late").context()
