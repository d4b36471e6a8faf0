"""A pass is remembered until something changes that the test uses. Usage: test_memory.py, after build/release is configured."""

import contextlib
import dataclasses
import io
import os
import pathlib
import tempfile
import unittest
from unittest import mock

import run
import selection
import tree
from builds import RELEASE, SCRIPT_PROGRAMS, SETTINGS, registered
from jobs import Job
from memory import files_in
from tree import ROOT


class Passes(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))
        self.enterContext(mock.patch.multiple(run, LOGS=self.folder, ROOT=self.folder))
        self.enterContext(mock.patch.object(run.Run, "tree_digest", return_value=""))

        def checkout():
            return [f"corpus/{name}" for name in os.listdir(self.folder / "corpus")]

        self.enterContext(mock.patch.multiple(tree, ROOT=self.folder, files=lambda: [*checkout(), "corpus/old"], list_files=checkout,
                                              describe=str, clean_commit=str))

        (self.folder / "corpus").mkdir()
        self.write("input", "first")
        self.write("program", "first")

    def write(self, name, text):
        (self.folder / name).write_text(text)

    def job(self, script="true", name="job", **environment):
        return Job(name, ["sh", "-c", f"echo {name} >>ran; {script}"], environment, self.folder, programs=[self.folder / "program"],
                   inputs=lambda: [self.folder / "input", self.folder / "corpus"])

    def check(self, jobs, *words):
        """The names of the jobs that have really run."""
        self.write("ran", "")
        self.last = run.Run(selection.parse(list(words)))
        self.last.stage("trial", jobs, 1)
        return (self.folder / "ran").read_text().split()

    def test_only_a_pass_is_remembered_and_its_skips_are_still_reported(self):
        jobs = [self.job("echo skipped half: why", "good"), self.job("false", "bad"), self.job("echo no tool; exit 77", "absent")]
        self.assertEqual(self.check(jobs), ["good", "bad", "absent"])
        self.assertEqual(self.check(jobs), ["bad", "absent"])

        self.last.report(1)
        self.assertIn("skipped trial/good: half: why (in the remembered run)\n", self.output.getvalue())
        self.assertRegex(self.output.getvalue(), r"(?s)with the same inputs: 1;.*\n1 passed, 1 failed, 2 skipped\n")

    def test_each_kind_of_change_repeats_the_test(self):
        programs = self.folder / "bin"
        programs.mkdir()
        os.utime(programs, (0, 0))
        self.enterContext(mock.patch.dict(os.environ, PATH=f"{os.environ['PATH']}:{programs}"))

        changes = {
            "an input": lambda: self.write("input", "other"),
            "a program": lambda: self.write("program", "other"),
            "a new file in a folder": lambda: self.write("corpus/new", ""),
            "a mode": lambda: (self.folder / "input").chmod(0o700),
            "a deleted input": (self.folder / "input").unlink,
            "a variable": lambda: os.environ.update(ROUNDS="1000"),
            "a new program on PATH": (programs / "helm").touch,
        }
        self.check([self.job()])
        for name, change in changes.items():
            self.assertEqual(self.check([self.job()]), [], name)
            change()
            self.assertEqual(self.check([self.job()]), ["job"], name)

    def test_the_same_bytes_and_another_terminal_are_no_change(self):
        self.check([self.job()])
        self.write("program", "first")
        with mock.patch.dict(os.environ, OLDPWD="/elsewhere", TMUX_PANE="%7"):
            self.assertEqual(self.check([self.job()]), [])

    def test_another_command_or_setting_has_its_own_record(self):
        jobs = [self.job(), self.job(":"), self.job(HILLOCKD_IO_BACKEND="epoll")]
        self.assertEqual([self.check([job]) for job in jobs + jobs], [["job"]] * 3 + [[]] * 3)

    def test_a_pass_does_not_count_if_an_input_changes_during_the_test(self):
        for script in "echo edited >input", "echo edited >input; printf first >input":
            self.check([self.job(script)])
            self.write("input", "first")
            self.assertEqual(self.check([self.job(script)]), ["job"], script)
            self.write("input", "first")

    def test_a_pass_does_not_count_if_the_checkout_gets_a_new_file_during_the_run(self):
        job = dataclasses.replace(self.job("touch corpus/new"), inputs=list)
        self.check([job])

        (self.folder / "corpus/new").unlink()
        self.assertEqual(self.check([job]), ["job"])

    def test_the_failure_of_another_case_is_not_called_flaky(self):
        self.check([self.job("false")])
        self.check([self.job("true")])
        self.assertEqual(self.last.flaky, [])

    def test_a_rerun_and_a_release_use_no_pass(self):
        self.check([self.job()])
        self.assertEqual([self.check([self.job()], option) for option in ("--rerun", "--release")], [["job"], ["job"]])

    def test_a_failure_ends_the_memory_and_a_later_pass_is_called_flaky(self):
        job = self.job("test ! -e broken")
        self.check([job])
        self.write("broken", "")
        self.check([job], "--rerun")

        (self.folder / "broken").unlink()
        self.assertEqual(self.check([job]), ["job"])
        self.last.report(1)
        self.assertRegex(self.output.getvalue(), r"(?m)^flaky   trial/job\.failed-\w+\.log: ")


class Inputs(unittest.TestCase):
    """The inputs of this checkout's own tests. A header or a flag reaches a compiled test through its program."""

    def assert_uses(self, test, used, unused):
        [job] = [job for job, _ in registered("release") if job.name == test]
        inputs = set(files_in([*job.programs, *job.inputs()]))

        self.assertEqual([name for name in used if ROOT / name not in inputs], [], test)
        self.assertEqual([name for name in unused if ROOT / name in inputs or not (ROOT / name).exists()], [], test)

    def test_a_compiled_test_uses_its_programs_and_its_data(self):
        self.assert_uses("sim_broker", [RELEASE / "tests/sim_broker"], ["clientlib/python/hillock/client.py", "README.md"])
        self.assert_uses("test_client_live", [RELEASE / "hillockd"], ["tools/main.c"])
        self.assert_uses("test_schema", ["tests/schemas/kitchen.fbs"], [])
        self.assert_uses("test_frame", ["docs/protocol.md"], ["docs/testing.md"])

    def test_a_script_uses_the_build_and_the_helpers(self):
        used = [RELEASE / SCRIPT_PROGRAMS, RELEASE / SETTINGS, "tests/e2e/broker.py", "wire/schema/hillock.fbs",
                "tests/e2e/scenarios_life.py"]
        self.assert_uses("e2e_scenarios_life", used, ["tests/e2e/scenarios_tls.py", "tests/unit/test_frame.c", "clientlib/go/step.go"])

    def test_a_script_uses_the_libraries_pages_and_scripts_that_it_names(self):
        self.assert_uses("go_tests", ["clientlib/go/step.go", "clientlib/python/hillock/_net/_wire.py"], ["README.md"])
        self.assert_uses("e2e_scenarios_functions", ["clientlib/python/hillock/client.py"], ["clientlib/go/step.go"])
        self.assert_uses("e2e_conformance", ["docs/protocol.md"], [])
        self.assert_uses("e2e_scenarios_py_package", ["tests/unit/test_units.c"], [])
        self.assert_uses("e2e_scenarios_peers", ["tests/e2e/scenarios_life.py"], [])

    def test_a_test_of_the_checkout_uses_all_of_it(self):
        for test in "install", "tidy_text_rules", "e2e_scenarios_wheel":
            self.assert_uses(test, ["docs/testing.md", "tests/unit/test_frame.c", "clientlib/go/step.go"], [])


if __name__ == "__main__":
    unittest.main()
