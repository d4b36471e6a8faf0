"""The plain suite uses the objects that the demo has compiled. Usage: test_demo_build.py, after build/release is configured."""

import json
import os
import pathlib
import subprocess
import tempfile
import unittest

import run
import selection
from builds import configure_command
from tree import ROOT


def compile_commands(build: str) -> dict[str, str]:
    """By the object that each one writes."""
    commands = [entry["command"] for entry in json.loads(pathlib.Path(build, "compile_commands.json").read_text())]
    return {command.partition(" -o ")[2]: command for command in commands}


class DemoBuild(unittest.TestCase):
    def test_the_plain_suite_changes_no_command_of_the_product(self):
        build = self.enterContext(tempfile.TemporaryDirectory())
        of_a_user = {name: value for name, value in os.environ.items() if name not in run.DEFAULTS}
        subprocess.run(["cmake", "--preset", "release", "-B", build], cwd=ROOT, env=of_a_user, check=True)
        of_the_demo = compile_commands(build)

        configure = configure_command("release", selection.parse([]).is_strict()).replace("build/release", build)
        subprocess.run(["sh", "-c", configure], cwd=ROOT, env=of_a_user | run.DEFAULTS, check=True)
        of_the_tests = compile_commands(build)

        self.assertGreater(len(of_the_tests), len(of_the_demo))
        self.assertEqual([name for name, command in of_the_demo.items() if of_the_tests.get(name) != command][:5], [])


if __name__ == "__main__":
    unittest.main()
