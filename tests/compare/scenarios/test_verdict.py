"""Only a listed case may fail, and no entry hides a crash or outlives its cause. Usage: test_verdict.py"""

import pathlib
import tempfile
import unittest

import readers
from readers import Output
from release import ROOT, Refusal, configure_with_targets, drivers_of
from verdict import judge, read_differences
from workspace import mixed_files

SOURCE = "from broker import main\nmain([a, b])\n"
A_PASSES, A_FAILS, B_PASSES = "ok      a 0.01s\n", "FAILED  a: AssertionError got 1\n", "ok      b 0.01s\n"
B_FAILS = "FAILED  b: KeyError 'x'\n"


def listing(*cases, reason="a text for people"):
    return read_differences("[1.0.0]\n" + "".join(f"p:{case} | {reason} | why\n" for case in cases))["1.0.0"]


def scenarios(status, stdout, stderr="", source=SOURCE):
    return readers.read_scenarios(Output(status, stdout, stderr), source)


def totals(passed, failed, skipped=0):
    return f"{passed} passed, {failed} failed, {skipped} skipped\n"


def results(report):
    return {case.name: case.result for case in report.cases}


class Verdicts(unittest.TestCase):
    def check(self, report, differences, *starts, chosen=""):
        """Each line of the verdict that is no pass and no detail begins as given. Only FAILED and STALE count as failures."""
        verdict = judge("p", report, differences, chosen)
        lines = [line for line in verdict.lines if not line.startswith(("ok ", " "))]
        self.assertEqual(len(lines), len(starts), lines)
        self.assertEqual([line[:len(start)] for line, start in zip(lines, starts)], list(starts))
        self.assertEqual(verdict.counts["failed"], sum(start.startswith(("FAILED", "STALE")) for start in starts))
        return verdict

    def test_only_the_listed_case_may_fail(self):
        self.check(scenarios(0, A_PASSES + B_PASSES + totals(2, 0)), [])
        self.check(scenarios(1, A_FAILS + B_PASSES + totals(1, 1)), listing("a"), "differs p:a: a text for people: why")
        verdict = self.check(scenarios(1, A_FAILS + B_FAILS + totals(0, 2)), listing("a"), "differs p:a", "FAILED  p:b")
        self.assertEqual(verdict.to_repeat, ["p:b"])

    def test_an_entry_counts_only_for_its_program_and_release(self):
        differences = read_differences("[1.0.0]\nother:a | a private name | why\n[1.1.0]\np:a | a private name | why\n")
        self.check(scenarios(1, A_FAILS + totals(0, 1)), differences["1.0.0"], "FAILED  p:a")

    def test_an_entry_is_stale_if_its_case_passes_or_does_not_exist(self):
        report = scenarios(0, A_PASSES + totals(1, 0))
        self.check(report, listing("a", "gone"), "STALE   p:a: it passes", "STALE   p:gone: it does not exist")
        self.check(report, listing("a", "b"), "STALE   p:a", chosen="a")

    def test_an_entry_does_not_excuse_a_program_that_ends_early(self):
        for status in 0, 1, 139:
            self.check(scenarios(status, A_FAILS), listing("a", "b"), "differs p:a", "FAILED  p: it ended before",
                       *["FAILED  p: its exit status"] * (status != 1))
        self.check(scenarios(0, ""), [], "FAILED  p: it ended before")

    def test_the_totals_and_the_status_must_agree_with_the_cases(self):
        self.check(scenarios(1, A_FAILS + totals(0, 2)), listing("a"), "differs p:a", "FAILED  p: it counts")
        self.check(scenarios(1, A_PASSES + totals(1, 0)), [], "FAILED  p: its exit status is 1")
        self.check(scenarios(0, totals(0, 0)), [], "FAILED  p: it has run no case")
        self.check(scenarios(0, A_PASSES + totals(1, 0)), [], "FAILED  p:c: there is no such case", chosen="c")

    def test_each_case_that_cannot_be_loaded_needs_its_own_private_name(self):
        error = "Traceback\nModuleNotFoundError: No module named 'hillock._x'\n"
        report = scenarios(1, "", error)
        self.check(report, listing("a", "b", reason="a private name"), "differs p:a", "differs p:b")
        self.check(report, listing("a", reason="a private name"), "differs p:a", "FAILED  p:b: it cannot be loaded")
        self.check(report, listing("a", "b"), "FAILED  p:a", "FAILED  p:b")
        self.check(scenarios(1, "", error, "main([a, *MORE])"), listing("a", reason="a private name"),
                   "FAILED  p: it ended before", "FAILED  p: its exit status")

    def test_a_skip_shows_its_reason_and_makes_no_entry_stale(self):
        self.check(scenarios(0, "skipped a: no root\n" + B_PASSES + totals(1, 0, 1)), listing("a"), "skipped p:a: no root")
        self.check(scenarios(77, "skipped: no namespaces\n"), listing("a"), "skipped p: no namespaces")

    def test_a_mistake_in_the_list_is_refused(self):
        for text, words in (("[1.0.0]\np:a | it is flaky | why", "is no reason"), ("[1.0.0]\np:a | a private name | ", "expected"),
                            ("[1.0.0]\np | a private name | why", "expected"), ("p:a | a private name | why", "must follow"),
                            ("[1.0.0]\n" + 2 * "p:a | a private name | why\n", "twice")):
            self.assertRaisesRegex(Refusal, words, read_differences, text)

        read_differences((ROOT / "tests/compare/differences.txt").read_text())
        self.assertEqual(listing("a | b: c")[0].case, "a | b: c")


class Readers(unittest.TestCase):
    def test_the_command_tests_must_end_with_a_living_broker(self):
        failure = "ok     a (0.1 s)\nFAILED b: wrong\n"
        report = readers.read_command_tests(Output(1, failure))
        self.assertEqual((results(report), report.problems), ({"a": "passed", "b": "failed"}, []))
        self.assertTrue(readers.read_command_tests(Output(1, failure + "FAILED the broker did not survive:\n")).problems)
        self.assertTrue(readers.read_command_tests(Output(1, failure, "Traceback (most recent call last):\n")).problems)

    def test_each_page_of_the_manual_is_a_case(self):
        text = "ok      a.md 2 commands 0.10s\nFAILED  b.md 1 commands 0.20s\n    line 3\n1 passed, 1 failed\n"
        report = readers.read_manual(Output(1, text))
        self.assertEqual((results(report), report.problems), ({"a.md": "passed", "b.md": "failed"}, []))

    def test_each_cell_of_the_worker_table_is_a_case(self):
        rows = {"": ["c", "go"], "cancel": ["FAILED", "n/a"], "a_situation_with_a_long_name": ["ok", "-"]}
        table = "".join(f"{name:19}" + "".join(f"{word:11}" for word in words).rstrip() + "\n" for name, words in rows.items())
        report = readers.read_worker_table(Output(1, f"FAILED cancel/c: late\n{table}n/a: cancel for go: no\n1 passed, 1 failed in 3 s\n"))
        self.assertEqual((results(report), report.problems), ({"cancel/c": "failed", "a_situation_with_a_long_name/c": "passed"}, []))

    def test_a_dead_worker_of_the_step_cases_is_a_problem(self):
        names = ["it wins", "it wins: twice"]
        report = readers.read_step_cases(Output(1, "FAILED  go: it wins: twice\n    ran\n\ngo: 1 passed, 1 failed, 0 impossible\n"), names)
        self.assertEqual((results(report), report.problems, report.count("passed")), ({"it wins: twice": "failed"}, [], 1))

        text = "FAILED  go: the worker has exited by itself\ngo: 0 passed, 2 failed, 0 impossible\n"
        self.assertIn("the worker has exited by itself", readers.read_step_cases(Output(1, text), names).problems)

    def test_go_has_a_case_for_each_subtest_and_must_run_every_test(self):
        text = "=== RUN   TestA\n=== RUN   TestA/x\n    a_test.go:3: wrong\n--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/x (0.00s)\n"
        report = readers.read_go(Output(1, text + "FAIL\n"), ["TestA"])
        self.assertEqual((report.cases, report.problems), ([readers.Case("TestA/x", "failed", "a_test.go:3: wrong")], []))
        self.assertTrue(readers.read_go(Output(1, text + "FAIL\n"), ["TestA", "TestB"]).problems)
        self.assertTrue(readers.read_go(Output(2, text + "panic: x\n"), ["TestA"]).problems)

    def test_node_has_a_case_for_each_subtest_and_must_reach_its_end(self):
        text = ("# Subtest: a\n    # Subtest: x\n    not ok 1 - x\n      ---\n      error: 'wrong'\n      ...\n    1..1\n"
                "not ok 1 - a\n  ---\n  failureType: 'subtestsFailed'\n  ...\n# Subtest: b\nok 2 - b # SKIP no root\n")
        report = readers.read_node(Output(1, text + "1..2\n# tests 3\n# fail 2\n"))
        self.assertEqual((results(report), report.problems), ({"a > x": "failed", "b": "skipped"}, []))
        self.assertTrue(readers.read_node(Output(1, text)).problems)

    def test_a_program_without_cases_cannot_be_excused(self):
        self.assertEqual(judge("p", readers.read_whole(Output(1, "")), listing("whole")).counts["failed"], 1)


class Sides(unittest.TestCase):
    def test_tests_come_only_from_the_release_and_the_product_only_from_the_checkout(self):
        tests = ["tests/e2e/broker.py", "docs/start/a.md", "clientlib/examples/submit.c", "clientlib/go/a_test.go",
                 "clientlib/go/internal/tableworker/main.go", "clientlib/node/test/a.test.ts", "wire/schema/hillock.fbs"]
        product = ["clientlib/python/hillock/a.py", "clientlib/node/src/a.ts", "clientlib/go/a.go", "clientlib/go/hillocktest/broker.go",
                   "clientlib/hillock.h", "tools/outbox/schema.sql", "wire/schema/schema.c", "CMakeLists.txt"]
        released = {name: pathlib.Path("old", name) for name in [*tests, *product, "clientlib/python/hillock/removed.py"]}
        new = {name: pathlib.Path("new", name) for name in [*tests, *product, "tests/e2e/added.py", "clientlib/go/added_test.go"]}

        self.assertCountEqual(mixed_files(released, new).values(), [*map(released.get, tests), *map(new.get, product)])

    def test_a_program_of_the_machine_is_never_taken_for_one_to_compile(self):
        with tempfile.TemporaryDirectory() as name:
            source, build = pathlib.Path(name), pathlib.Path(name, "build")
            (source / "tests").mkdir()
            (source / "tests/driver.c").touch()
            (source / "CMakeLists.txt").write_text(f"""
                cmake_minimum_required(VERSION 3.25)
                project(release LANGUAGES C)
                add_executable(driver tests/driver.c)
                add_executable(interpreter IMPORTED)
                set_target_properties(interpreter PROPERTIES IMPORTED_LOCATION {source}/interpreter)""")

            configure_with_targets(source, build)
            self.assertEqual([driver.path for driver in drivers_of(build)], ["driver"])


if __name__ == "__main__":
    unittest.main()
