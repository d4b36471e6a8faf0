"""The versions of the tools that Hillock is developed with. docs/adr/0121 says why the plain suite also accepts those of Debian."""

import os
import pathlib
import re
import subprocess
import sys


def tools(settings: pathlib.Path) -> list[tuple[str, list[str], tuple[int, ...]]]:
    """The name of each, a command that prints its version, and the lowest version. A build keeps the compilers that it began with."""
    kept = dict(re.findall(r"(?m)^CMAKE_(C|CXX)_COMPILER:\w+=(.+)$", settings.read_text() if settings.exists() else ""))
    cc, cxx = kept.get("C", os.environ.get("CC", "cc")), kept.get("CXX", os.environ.get("CXX", "c++"))
    return [("GCC", [cc, "-dumpfullversion"], (16,)), ("G++", [cxx, "-dumpfullversion"], (16,)),
            ("CMake", ["cmake", "--version"], (4, 4)), ("Node.js", ["node", "--version"], (26,))]


def version_of(command: list[str]) -> tuple[int, ...]:
    """Empty if the program is missing or prints no version."""
    try:
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    except FileNotFoundError:
        return ()

    match = re.search(r"\d+(\.\d+)*", output)
    return tuple(map(int, match[0].split("."))) if match else ()


def dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def require(settings: pathlib.Path) -> None:
    """Ends the run if a tool is too old, because an older compiler would pass code that the commit suite refuses."""
    lacking = [f"  {name} {dotted(lowest)} or later, but `{' '.join(command)}` gives {dotted(found) or 'no version'}"
               for name, command, lowest in tools(settings) if (found := version_of(command)) < lowest]
    if lacking:
        sys.exit("\n".join(["the parts outside the plain suite need:", *lacking,
                            "after a change of compiler, delete build/release"]))
