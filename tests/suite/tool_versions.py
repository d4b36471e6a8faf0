"""The versions of the tools that Hillock is developed with. docs/adr/0121 says why the plain suite also accepts those of Debian."""

import re
import subprocess
import sys

# The name, a command that prints the version, and the lowest version.
TOOLS = [
    ("GCC", ["cc", "-dumpversion"], (16,)),
    ("G++", ["c++", "-dumpversion"], (16,)),
    ("CMake", ["cmake", "--version"], (4, 4)),
    ("Node.js", ["node", "--version"], (26,)),
]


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


def require() -> None:
    """Ends the run if a tool is too old, because an older compiler would pass code that the commit suite refuses."""
    lacking = [f"  {name} {dotted(lowest)} or later, but `{' '.join(command)}` gives {dotted(found) or 'no version'}"
               for name, command, lowest in TOOLS if (found := version_of(command)) < lowest]
    if lacking:
        sys.exit("\n".join(["the parts outside the plain suite need these on the PATH:", *lacking]))
