"""A release run goes on where it stopped, on this machine or another, and forgets no failure. Usage: test_release_record.py"""

import contextlib
import io
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest
from unittest import mock

import release_record
import run
import selection
import tree
from jobs import Job


class Clone:
    """A small repository, in which the runner runs one stage of a release."""

    def __init__(self, top: pathlib.Path) -> None:
        self.top, self.logs = top, top / "build/check"
        self.logs.mkdir(parents=True)

    def git(self, *arguments):
        settings = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"]
        subprocess.run(["git", *settings, *arguments], cwd=self.top, check=True, capture_output=True)

    def commit(self, text):
        (self.top / ".gitignore").write_text("build\n")
        (self.top / "source").write_text(text)
        self.git("add", "--all")
        self.git("commit", "--no-verify", "-m", "change")

    def record(self):
        [path] = self.logs.glob("release-*.jsonl")
        return path

    def release(self, *options, **scripts):
        """Runs a job for each script, and returns the names of those that have really run."""
        ran = self.top / "build/ran"
        ran.write_text("")
        jobs = [Job(name, ["sh", "-c", f"echo {name} >>{ran}; {script}"], folder=self.top, inputs=list) for name, script in scripts.items()]

        with (mock.patch.multiple(run, LOGS=self.logs, ROOT=self.top), mock.patch.multiple(tree, ROOT=self.top, files=tree.list_files),
              contextlib.redirect_stdout(io.StringIO()) as output):
            runner = run.Run(selection.parse(["--release", *options]))
            runner.stage("trial", jobs, 1)
            runner.report(1)
        self.printed = output.getvalue()
        self.last_line = self.printed.splitlines()[-1]
        return ran.read_text().split()


class Resuming(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.here = Clone(self.folder / "here")
        self.here.git("init")
        self.here.commit("first")

    def test_only_the_jobs_that_have_not_ended_run_and_all_are_counted(self):
        self.here.release(first="echo skipped half: why")
        self.assertEqual(self.here.release(first="echo skipped half: why", second="true"), ["second"])
        self.assertEqual(self.here.last_line, "2 passed, 0 failed, 1 skipped")

    def test_a_failure_stays_a_failure(self):
        script = "test -e build/mended"
        self.here.release(flaky=script)
        (self.here.top / "build/mended").touch()

        for options, expected in ((), []), (("--rerun",), ["flaky"]), ((), []):
            self.assertEqual(self.here.release(*options, flaky=script), expected)
            self.assertEqual(self.here.last_line, "0 passed, 1 failed, 0 skipped")
            self.assertIn("failed  trial/flaky: exit status 1, in the run of ", self.here.printed)

    def test_a_later_failure_ends_a_pass(self):
        script = "test ! -e build/broken"
        self.here.release(flaky=script)
        (self.here.top / "build/broken").touch()
        self.here.release("--rerun", flaky=script)

        self.assertEqual(self.here.release(flaky=script), [])
        self.assertEqual(self.here.last_line, "0 passed, 1 failed, 0 skipped")

    def test_the_record_moves_to_another_machine_which_tries_what_was_skipped(self):
        scripts = {"good": "true", "bad": "false", "absent": "test -e build/cluster || exit 77"}
        self.here.release(**scripts)

        self.here.git("clone", self.here.top, self.folder / "there")
        there = Clone(self.folder / "there")
        shutil.copy(self.here.record(), there.logs)
        (there.top / "build/cluster").touch()
        with mock.patch("platform.node", return_value="second-machine"):
            self.assertEqual(there.release(**scripts), ["absent"])

        self.assertEqual(there.last_line, "2 passed, 1 failed, 0 skipped")
        self.assertEqual(there.printed.count("\nrun of "), 2)

    def test_a_recorded_command_does_not_name_its_clone(self):
        job = Job("cli", ["cli.py", tree.ROOT / "build/hillock", tree.ROOT])
        self.assertEqual(release_record.portable_command(job), ["cli.py", "build/hillock", "."])

    def test_a_shortened_job_does_not_stand_for_the_whole_one(self):
        self.here.release(simulation=": --seeds 1..3")
        self.assertEqual(self.here.release(simulation=": --seeds 1..300"), ["simulation"])

    def test_a_variable_that_a_test_reads_makes_another_job_and_others_do_not(self):
        (self.here.top / "tests").mkdir()
        (self.here.top / "tests/long.sh").write_text('seq "${TRIAL_ROUNDS:-1000}"')
        self.here.commit("second")

        for variables, expected in (({"TRIAL_ROUNDS": "1"}, ["job"]), ({}, ["job"]), ({"UNRELATED": "1", "KUBECONFIG": "k"}, []),
                                    ({"HILLOCKD_IO_BACKEND": "a secret"}, ["job"])):
            with mock.patch.dict(os.environ, variables):
                self.assertEqual(self.here.release(job="true"), expected, variables)
        self.assertNotIn("a secret", self.here.record().read_text())

    def test_another_commit_starts_anew_and_refuses_this_record(self):
        self.here.release(job="true")
        earlier = self.here.record().rename(self.folder / "earlier")
        self.here.commit("second")
        self.assertEqual(self.here.release(job="true"), ["job"])

        earlier.replace(self.here.record())
        with self.assertRaisesRegex(SystemExit, "line 1 is from commit"):
            self.here.release(job="true")

    def test_with_uncommitted_changes_nothing_is_read_or_recorded(self):
        self.here.release(job="true")
        before = self.here.record().read_text()

        for name in "untracked", "source":
            (self.here.top / name).write_text("edited")
            self.assertEqual(self.here.release(job="true"), ["job"])
            self.assertIn("cannot be resumed", self.here.printed)
            (self.here.top / "untracked").unlink(missing_ok=True)
        self.assertEqual(self.here.record().read_text(), before)

    def test_a_change_during_the_run_stops_it_even_if_it_is_undone(self):
        scripts = {"before": "true", "during": "sleep 0.1; echo edited >source; printf first >source"}
        for expected in ["before", "during"], ["during"]:
            with self.assertRaisesRegex(SystemExit, "has changed"):
                self.here.release(**scripts)
            self.assertEqual((self.here.top / "build/ran").read_text().split(), expected)

    def test_a_damaged_record_is_refused(self):
        self.here.release(bad="false")
        self.here.record().write_text(self.here.record().read_text()[:-20])
        with self.assertRaisesRegex(SystemExit, "line 1 is damaged"):
            self.here.release(bad="true")


if __name__ == "__main__":
    unittest.main()
