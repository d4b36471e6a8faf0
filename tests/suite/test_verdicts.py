"""The runner and the planted bugs never take a skip, a crash or a missing program for a pass. Usage: test_verdicts.py"""

import contextlib
import io
import pathlib
import runpy
import subprocess
import tempfile
import unittest
from unittest import mock

from jobs import Job, run_jobs
from tree import ROOT

planted = runpy.run_path(str(ROOT / "tests/planted/run.py"))


class Verdicts(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.output = self.enterContext(contextlib.redirect_stdout(io.StringIO()))

    def test_only_status_0_passes_and_every_skip_is_reported(self):
        cmocka = "[  SKIPPED ] a\n[  SKIPPED ] 1 test(s), listed below:\n[  SKIPPED ] a\n"
        for script, verdict, skips in (("true", "passed", []), ("false", "failed", []), ("kill -9 $$", "failed", []),
                                       ("exec no-such-program", "failed", []), ("exec sleep 600", "failed", []),
                                       ("echo no browser; exit 77", "skipped", ["no browser"]),
                                       ("exit 77", "skipped", ["it gave no reason"]),
                                       ("echo 'skipped a: no root'; echo 'ok b'", "passed", ["a: no root"]),
                                       (f"printf '{cmocka}'", "passed", ["a"])):
            [(_, outcome)] = run_jobs([Job("job", ["sh", "-c", script], timeout=0.1 if "sleep" in script else 60)], 1, self.folder)
            self.assertEqual((outcome.verdict, outcome.skips), (verdict, skips), script)

    def test_a_job_that_runs_alone_comes_last(self):
        jobs = [Job("alone", ["true"], slots=3), Job("shares", ["true"])]
        self.assertEqual([job.name for job, _ in run_jobs(jobs, 2, self.folder)], ["shares", "alone"])

    def test_a_planted_bug_is_caught_only_by_a_failure_that_it_causes(self):
        (self.folder / "bug.patch").write_text("Caught-by: test_it\n")
        for status, text, passes_without_bug, expected in (
                (1, "[  FAILED  ] a", True, 0), (1, "FAILED  a: wrong", True, 0), (-6, "hillock: invariant broken: x", True, 0),
                (1, "[  FAILED  ] a", False, 1), (0, "ok", True, 1), (127, "not found", True, 1), (1, "ImportError", True, 1),
                (1, "usage: sim_broker", True, 1), (77, "skipped a: no browser", True, 77), (0, "[  SKIPPED ] a", True, 77)):
            copy = mock.Mock(**{"run.return_value": subprocess.CompletedProcess([], status, text),
                                "passes_without_bug.return_value": passes_without_bug})
            with mock.patch("subprocess.run"):
                self.assertEqual(planted["check"](copy, self.folder / "bug.patch"), expected, text)


if __name__ == "__main__":
    unittest.main()
