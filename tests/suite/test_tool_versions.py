"""The larger suites refuse old tools, and name each of them. Usage: test_tool_versions.py"""

import os
import pathlib
import tempfile
import unittest
from unittest import mock

import selection
import tool_versions

CURRENT = {"cc": "16", "c++": "16.2.0", "cmake": "cmake version 4.4.0", "node": "v26.0.0"}


def require_with(outputs, settings=""):
    with tempfile.TemporaryDirectory() as folder, mock.patch.dict(os.environ, PATH=folder, CC="cc", CXX="c++"):
        pathlib.Path(folder, "settings").write_text(settings)
        for name, output in outputs.items():
            program = pathlib.Path(folder, name)
            program.write_text(f"#!/bin/sh\necho '{output}'\n")
            program.chmod(0o755)

        try:
            tool_versions.require(pathlib.Path(folder, "settings"))
        except SystemExit as refusal:
            return str(refusal).splitlines()[1:-1]
    return []


class ToolVersions(unittest.TestCase):
    def test_current_and_later_versions_are_accepted(self):
        self.assertEqual(require_with(CURRENT), [])
        self.assertEqual(require_with(CURRENT | {"cmake": "cmake version 4.10.1", "node": "v100.1.0"}), [])

    def test_each_old_or_missing_tool_is_named(self):
        self.assertEqual(require_with({"cc": "12", "c++": "16", "cmake": "cmake version 4.3.9"}), [
            "  GCC 16 or later, but `cc -dumpfullversion` gives 12",
            "  CMake 4.4 or later, but `cmake --version` gives 4.3.9",
            "  Node.js 26 or later, but `node --version` gives no version"])

    def test_the_compiler_of_an_existing_build_counts(self):
        self.assertEqual(require_with(CURRENT | {"old": "12.2.0"}, "CMAKE_C_COMPILER:FILEPATH=old\n"),
                         ["  GCC 16 or later, but `old -dumpfullversion` gives 12.2.0"])

    def test_the_plain_suite_and_single_tests_accept_older_tools(self):
        for arguments, is_demanding in ([], False), (["unit"], False), (["test_frame"], False), (["style"], True), (["--full"], True):
            self.assertEqual(selection.parse(arguments).goes_beyond_the_plain_suite(), is_demanding, arguments)


if __name__ == "__main__":
    unittest.main()
