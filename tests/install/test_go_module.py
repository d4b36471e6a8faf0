#!/usr/bin/env python3
"""Follows the Go library's README in a module outside the checkout: installs it by a local path and runs the example.

Usage: test_go_module.py BUILD_DIR. tests/e2e/long/long_go_module.py has the installation from git, and the builds for other systems."""

import os
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "e2e"))
import toolchains  # noqa: E402
from broker import Broker, equal, main  # noqa: E402


def readme_block(language: str, containing: str = "") -> str:
    blocks = re.findall(rf"(?ms)^```{language}\n(.*?)^```$", (toolchains.GO / "README.md").read_text())
    return str(next(block for block in blocks if containing in block))


def install_and_run(folder: pathlib.Path, commands: str, env: dict[str, str]) -> pathlib.Path:
    """Returns the folder of the new module."""
    module, env = folder / "app", toolchains.go_environment() | env
    module.mkdir()
    (module / "main.go").write_text(readme_block("go"))
    toolchains.run(["sh", "-ec", "go mod init app\n" + commands], module, env)
    command, output = readme_block("console").removeprefix("$ ").split("\n", 1)
    env["HILLOCK_URL"] = Broker(folder / "data", heartbeat="20s").url
    equal(toolchains.run(command.split(), module, env), output, "the output of the README's example")
    equal(len(toolchains.run(["go", "list", "-m", "all"], module, env).splitlines()), 2, "modules: the program and the library")
    return module


def by_a_local_path(folder: pathlib.Path) -> pathlib.Path:
    commands = readme_block("sh", "/path/to/").replace("/path/to/hillock", '"$CLONE"')
    return install_and_run(folder, commands, {"CLONE": os.fspath(toolchains.ROOT)})


if __name__ == "__main__":
    main([by_a_local_path])
