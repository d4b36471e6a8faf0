"""Which tests run: each has a subject and a suite, and the commit suite has one for each guarantee.

Usage: test_selection.py, after build/release is configured."""

import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

import planted_bugs
import selection
import subjects
import tree
from builds import registered, tests
from guarantees import GUARANTEES
from parts import COMMIT, EVERYTHING, FULL, PLAIN
from subjects import SUBJECTS
from tree import ROOT

TEST_NAMES = [job.name for job, _ in registered("release")]


class Guarantees(unittest.TestCase):
    def test_each_guarantee_has_a_test(self):
        numbers = re.findall(r"(?m)^## (\d+[a-z]?)\. ", (ROOT / "docs/concepts/guarantees.md").read_text())
        self.assertEqual([number for number, entries in GUARANTEES.items() if entries], numbers)

    def test_the_plain_suite_runs_these_tests(self):
        jobs = [job for part in PLAIN.values() for job in part.jobs() if job.name in TEST_NAMES]
        whole = {job.name: job.command for job in tests("release", *(job.name for job in jobs))}
        running = set()
        for job in jobs:
            cases = job.command[len(whole[job.name]):]
            running |= {f"{job.name}: {case}" for case in cases} or {job.name}
        self.assertEqual({entry for entries in GUARANTEES.values() for entry in entries} - running, set())


class Subjects(unittest.TestCase):
    files = tree.file_names("ls-files", "-z")  # without a contributor's own notes

    def test_every_test_has_a_subject_and_every_subject_has_files(self):
        jobs = [job for name, part in EVERYTHING.items() if name not in ("asan", "asan-unit", "tsan") for job in part.jobs()]
        self.assertEqual({subjects.subject_of_test(job.test) for job in jobs}, set(SUBJECTS))
        self.assertEqual({subjects.subject_of_file(file) for file in self.files}, set(SUBJECTS))

    def test_a_test_without_a_subject_is_an_error(self):
        with self.assertRaisesRegex(SystemExit, "test_brokerage has no subject"):
            subjects.subject_of_test("test_brokerage")

    def test_the_source_of_a_test_names_that_test(self):
        self.assertEqual(set(map(subjects.test_in, self.files)) - set(TEST_NAMES), {None, "long_races"})

    def test_a_changed_test_runs_with_its_subject_even_if_it_is_slow(self):
        for changed, runs in ([], False), (["tests/unit/test_log_faults.c"], True):
            with mock.patch.object(tree, "changed_files", return_value=changed):
                self.assertEqual("test_log_faults" in [job.name for job in selection.parse(["storage"]).quick_jobs()], runs)

    def test_the_full_suite_of_a_subject_includes_its_quick_tests(self):
        jobs = [job for name, part in FULL.items() if name not in ("asan", "asan-unit", "tsan") for job in part.jobs()]
        for name in SUBJECTS:
            running = {job.test for job in selection.parse(["--full", name]).narrow(jobs)}
            self.assertEqual({test for test, _ in subjects.quick_tests(name, TEST_NAMES)} - running, set(), name)

    def test_each_entry_of_the_table_names_something(self):
        names = [*TEST_NAMES, "long_races", "without_tls", "reduced_broker", "minimal_library", "grown_structs", "lint",
                 "planted_bug", "compare_release"]  # not in the release build
        for name, subject in SUBJECTS.items():
            own = [test for test in names if subjects.subject_of_test(test) == name]
            self.assertEqual([one for one in subject.tests if not any(subjects.names_test(one, test) for test in own)], [], name)
            self.assertEqual([one for one in subject.sources if not any(subjects.names_file(one, file) for file in self.files)], [], name)
            self.assertEqual(set(subject.slow) - set(own), set(), name)
            self.assertTrue(subjects.quick_tests(name, TEST_NAMES), name)

    def test_a_name_has_one_meaning(self):
        names = [*EVERYTHING, *SUBJECTS, *TEST_NAMES]
        self.assertEqual(len(names), len(set(names)))

    def test_the_map_has_a_command_for_each_subject(self):
        commands = re.findall(r"(?m)^\| `\./tools/check\.sh (\w+)` \|", (ROOT / "tests/README.md").read_text())
        self.assertCountEqual(commands, SUBJECTS)

    def test_a_changed_file_is_linted_by_the_linters_of_its_language(self):
        known = {job.name: job for job, _ in registered("release")}
        for file, linters in (("broker/work/deliver.c", ["lint"]), ("clientlib/go/step.go", ["lint", "go_format", "go_vet"]),
                              ("clientlib/node/src/producer.ts", ["lint", "node_lint"]), ("deleted.py", [])):
            self.assertEqual([job.name for job in selection.linters_for([file], known)], linters)


class Suites(unittest.TestCase):
    def test_a_release_runs_every_test(self):
        """The parts with sanitizers have builds of their own, and add no test."""
        running = {job.name for name, part in EVERYTHING.items() if name not in ("asan", "asan-unit", "tsan") for job in part.jobs()}
        self.assertEqual(set(TEST_NAMES) - running, set())

    def test_only_the_plain_forms_use_remembered_passes(self):
        for words, parts, remembers in (([], PLAIN, True), (["--full"], FULL, True), (["--full", "--rerun"], FULL, False),
                                        (["--release"], EVERYTHING, False), (["steps"], [], True)):
            chosen = selection.parse(words)
            self.assertEqual((chosen.parts, chosen.remembers()), (list(parts), remembers), words)

    def test_a_part_of_a_release_runs_as_in_the_whole_release(self):
        chosen = selection.parse(["--release", "crashes", "unit"])
        self.assertEqual(chosen.parts, ["crashes", "unit"])
        self.assertEqual((chosen.is_release, chosen.is_strict(), chosen.remembers()), (True, True, False))

    def test_ci_runs_the_whole_commit_suite_strictly_and_remembers_nothing(self):
        calls = [selection.parse(words.split()) for words in re.findall(r"check\.sh([^|\n]*)", (ROOT / ".ci/run").read_text())]
        self.assertEqual([part for chosen in calls for part in chosen.parts], list(COMMIT))
        self.assertEqual({(chosen.is_strict(), chosen.remembers()) for chosen in calls}, {(True, False)})

    def test_each_form_installs_only_its_own_packages(self):
        for words, packages in ([], "test"), (["unit"], "test"), (["steps"], "ci"), (["style"], "ci"), (["--full", "steps"], "full"):
            self.assertEqual(selection.parse(words).packages(), packages, words)

    def test_the_sample_of_the_worker_table_has_a_planted_bug_to_catch_in_each_library(self):
        of_the_sample = [job for job in planted_bugs.jobs() if "Caught-by: table.py --part sample " in job.inputs()[0].read_text()]
        self.assertEqual({subject for job in of_the_sample for subject in job.subjects}, {"c", "python", "typescript", "go"})

    def test_subjects_and_tests_narrow_a_part(self):
        chosen = selection.parse(["io-threads", "tls", "e2e_store:a_case"])
        jobs = {job.name: job for job in chosen.narrow(FULL["io-threads"].jobs())}
        of_tls = ["e2e_scenarios_tls", "e2e_scenarios_tls_epoll", "e2e_workers_tls", "e2e_workers_tls_epoll"]
        self.assertCountEqual(jobs, [*of_tls, "e2e_store"])
        self.assertEqual(jobs["e2e_store"].command[-1], "a_case")

    def test_a_wrong_test_or_case_is_refused(self):
        for name, cause in ("scenarios_cluster", "did you mean e2e_scenarios_cluster"), ("manual:README.md", "cannot run single cases"):
            chosen = selection.parse([name])
            with self.assertRaisesRegex(SystemExit, cause):
                chosen.check_names()
                chosen.quick_jobs()

    def test_a_named_case_replaces_those_of_the_part(self):
        [job] = selection.parse(["epoll", "worker_table:cancel/go"]).narrow(FULL["epoll"].jobs())
        self.assertEqual(job.command[-3:], ["--part", "usual", "cancel/go"])

    def test_the_back_ends_run_the_scenarios_that_catch_their_planted_bugs(self):
        patches = "".join(path.read_text() for path in ROOT.glob("tests/planted/*.patch"))
        for part, variable in ("epoll", "HILLOCKD_IO_BACKEND=epoll"), ("io-threads", "HILLOCKD_IO_THREADS=2"):
            programs = {f"e2e_{name}" for name in re.findall(rf"(?m)^Caught-by: {variable} (\w+)\.py", patches)}
            self.assertTrue(programs, part)
            self.assertLessEqual(programs, {job.name for job in selection.parse([part, "io"]).narrow(FULL[part].jobs())})

    def test_a_planted_bug_changes_with_its_patch_its_file_and_its_test(self):
        for file in "tests/planted/io-clock-stops-in-a-suspend.patch", "storage/io/io_os.c", "tests/unit/storage/test_io_suspend.c":
            self.assertEqual([job.name for job in planted_bugs.touched_by([file])], ["io-clock-stops-in-a-suspend"])

        self.assertEqual(len(planted_bugs.touched_by(["tests/e2e/permissions/permissions_routes.py"])),
                         len(tree.files("tests/planted/permit-*")))


class Changed(unittest.TestCase):
    """Runs the command in a small repository that has the runner."""

    def setUp(self):
        self.top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "tests/suite", self.top / "tests/suite")
        self.write("broker/cluster/old.c", "a file that git can recognize after a move\n")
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

    def chosen_since(self, commit):
        return self.check("--changed", commit).stdout.strip()

    def test_without_a_change_nothing_runs(self):
        self.assertEqual(self.chosen_since("HEAD"), "nothing has changed")

    def test_new_changed_and_committed_files_count(self):
        self.write("tests/compat/größe 1.sh", "")
        self.assertEqual(self.chosen_since("HEAD"), "subjects: compat")

        self.commit()
        self.write("broker/cluster/old.c", "changed")
        self.assertEqual(self.chosen_since("HEAD"), "subjects: cluster")
        self.assertEqual(self.chosen_since("HEAD~"), "subjects: cluster compat")

    def test_a_moved_file_counts_at_both_places(self):
        self.git("mv", "broker/cluster/old.c", "LICENSE")
        self.commit()
        self.assertEqual(self.chosen_since("HEAD~"), "subjects: cluster packaging")

    def test_wrong_arguments_are_refused(self):
        for arguments, cause in ((["--changed", "nothing"], "not a commit"), (["--changed", ""], "not a commit"),
                                 (["--changed", "tests"], "not a commit"), (["--changed", "HEAD", "--full"], "not allowed with"),
                                 (["--full", "asan"], "in one way"), (["--release", "e2e_store:a_case"], "whole tests"),
                                 (["--werror", "steps"], "needs a suite or a part")):
            done = self.check(*arguments)
            self.assertNotEqual(done.returncode, 0, arguments)
            self.assertIn(cause, done.stderr)


if __name__ == "__main__":
    unittest.main()
