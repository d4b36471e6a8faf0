"""Which tests run: the parts that a change selects, and a test of each guarantee in the commit suite.

Usage: test_selection.py, after build/release is configured."""

import contextlib
import io
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

import changed
from guarantees import GUARANTEES
from jobs import ROOT
from parts import COMMIT, FULL, tests


class Guarantees(unittest.TestCase):
    def test_each_guarantee_has_a_test(self):
        numbers = re.findall(r"(?m)^## (\d+[a-z]?)\. ", (ROOT / "docs/concepts/guarantees.md").read_text())
        self.assertEqual([number for number, entries in GUARANTEES.items() if entries], numbers)

    def test_the_commit_suite_runs_these_tests(self):
        """The parts `crashes` and `asan-unit` run kill9 and every unit test. The ASan build may not exist yet."""
        jobs = COMMIT["main"].jobs() + tests("release", "unit", "kill9")
        whole = {job.name: job.command for job in tests("release", *(job.name for job in jobs))}
        running = set()
        for job in jobs:
            cases = job.command[len(whole[job.name]):]
            running |= {f"{job.name}: {case}" for case in cases} or {job.name}
        self.assertEqual({entry for entries in GUARANTEES.values() for entry in entries} - running, set())


class Table(unittest.TestCase):
    files = subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()  # without a contributor's own notes

    def test_every_file_has_a_row(self):
        table = changed.read_table()
        self.assertEqual([file for file in self.files if not any(row.covers(file) for row in table)], [])

    def test_every_path_of_a_row_exists(self):
        paths = [path for row in changed.read_table() for path in row.paths]
        self.assertEqual([path for path in paths if not any(changed.matches(path, file) for file in self.files)], [])

    def test_some_change_selects_each_part(self):
        self.assertEqual(changed.parts_for(self.files), list(FULL))

    def test_a_scenario_that_catches_a_planted_bug_selects_that_part(self):
        patches = "".join(path.read_text() for path in ROOT.glob("tests/planted/*.patch"))
        programs = set(re.findall(r"(?m)^Caught-by: (\w+\.py)", patches))
        files = [file for file in self.files if pathlib.Path(file).name in programs]
        self.assertEqual(len(files), len(programs))
        self.assertEqual([file for file in files if "planted" not in changed.parts_for([file])], [])

    def test_a_file_without_a_row_selects_all_parts(self):
        with contextlib.redirect_stderr(io.StringIO()) as said:
            self.assertEqual(changed.parts_for(["brokerage/new.c"]), list(FULL))
        self.assertIn("brokerage/new.c", said.getvalue())


class Changed(unittest.TestCase):
    """Runs the command in a small repository that has the runner and the page."""

    def setUp(self):
        self.top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "tests/suite", self.top / "tests/suite")
        self.write(changed.PAGE, (ROOT / changed.PAGE).read_text())
        self.write("tests/planted/old.patch", "a file that git can recognize after a move\n")
        self.git("init")
        self.commit()

    def write(self, name, text):
        (self.top / name).parent.mkdir(parents=True, exist_ok=True)
        (self.top / name).write_text(text)

    def git(self, *arguments):
        settings = ["-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"]
        subprocess.run(["git", *settings, *arguments], cwd=self.top, check=True, capture_output=True)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--no-verify", "-m", "change")

    def check(self, *arguments):
        command = [sys.executable, "-B", "tests/suite/run.py", "--list", *arguments]
        return subprocess.run(command, cwd=self.top, capture_output=True, text=True)

    def added_parts(self, commit):
        parts = self.check("--changed", commit).stdout.split()[1:]
        self.assertEqual(parts[:len(COMMIT)], list(COMMIT))
        return parts[len(COMMIT):]

    def test_without_a_change_only_the_commit_suite_runs(self):
        self.assertEqual(self.added_parts("HEAD"), [])

    def test_new_changed_and_committed_files_count(self):
        self.write("tests/compat/größe 1.sh", "")
        self.assertEqual(self.added_parts("HEAD"), ["releases", "long"])

        self.commit()
        self.write("tests/planted/old.patch", "changed")
        self.assertEqual(self.added_parts("HEAD"), ["planted"])
        self.assertEqual(self.added_parts("HEAD~"), ["planted", "releases", "long"])

    def test_a_moved_file_counts_at_both_places(self):
        self.git("mv", "tests/planted/old.patch", "LICENSE")
        self.commit()
        self.assertEqual(self.added_parts("HEAD~"), ["planted", "long"])

    def test_wrong_arguments_are_refused(self):
        for arguments, cause in ((["--changed", "nothing"], "not a commit"), (["--changed", ""], "not a commit"),
                                 (["--changed", "docs"], "not a commit"), (["--changed", "HEAD", "--full"], "in one way"),
                                 (["--full", "asan"], "in one way")):
            done = self.check(*arguments)
            self.assertNotEqual(done.returncode, 0, arguments)
            self.assertIn(cause, done.stderr)


if __name__ == "__main__":
    unittest.main()
