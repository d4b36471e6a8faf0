#!/usr/bin/env python3
"""Tests the rule that marks a figure, and the choice of cells. It starts no broker."""

import sys
import unittest

sys.dont_write_bytecode = True
import cells  # noqa: E402
import figures  # noqa: E402


def rounds_of(name: str, *pairs: tuple[float, float]) -> list[figures.Round]:
    return [figures.Round(*({"unfinished tasks": 0, name: value} for value in pair)) for pair in pairs]


def decide(name: str, *pairs: tuple[float, float]) -> tuple[list[str], int]:
    """What is marked, and after how many of these rounds."""
    rounds = rounds_of(name, *pairs)
    count = next(count for count in range(len(rounds) + 1) if figures.is_decided(rounds[:count]))
    return figures.marked(rounds[:count]), count


class Marking(unittest.TestCase):
    def test_equal_or_better_figures_need_one_round(self) -> None:
        for name in figures.FIGURES:
            self.assertEqual(decide(name, (0, 0)), ([], 1), name)
            self.assertEqual(decide(name, (1e9, 1)), ([], 1), name)

    def test_a_doubling_of_cpu_time_memory_or_bytes_is_marked_after_four_rounds(self) -> None:
        for name, usual in ("broker CPU", 0.1), ("worker CPU", 3), ("producer CPU", 0.03), ("worker memory", 3e6), ("bytes sent", 50e3):
            self.assertEqual(decide(name, *[(usual, 2 * usual)] * 4), ([name], 4))

    def test_a_single_bad_outcome_is_marked(self) -> None:
        for name in "unfinished tasks", "failed requests", "repeats", "reconnects":
            self.assertEqual(decide(name, *[(0, 1)] * 4), ([name], 4))

    def test_one_crash_in_any_round_is_marked_unless_the_release_crashes_too(self) -> None:
        self.assertEqual(decide("crashes", (0, 1)), (["crashes"], 1))
        self.assertEqual(figures.marked(rounds_of("crashes", (0, 0), (0, 1), (0, 0))), ["crashes"])
        self.assertEqual(figures.marked(rounds_of("crashes", (1, 0), (0, 1), (0, 0))), [])

    def test_finishing_more_by_chance_excuses_no_cost(self) -> None:
        one = figures.Round({"unfinished tasks": 9, "broker memory": 1e8}, {"unfinished tasks": 0, "broker memory": 2e8})
        self.assertFalse(figures.is_worse("broker memory", one))
        self.assertTrue(figures.is_worse("broker memory", one._replace(chance={"unfinished tasks": 60})))

    def test_each_margin_alone_hides_noise(self) -> None:
        self.assertEqual(decide("broker CPU", (10, 12)), ([], 1))
        self.assertEqual(decide("broker CPU", (0.01, 0.04)), ([], 1))

    def test_a_condition_can_widen_a_margin(self) -> None:
        one, = rounds_of("reconnects", (0, 3))
        self.assertFalse(figures.is_worse("reconnects", one._replace(chance={"reconnects": 3})))
        self.assertTrue(figures.is_worse("reconnects", one._replace(chance={"reconnects": 2, "repeats": 9})))

    def test_two_good_rounds_clear_a_suspicion(self) -> None:
        self.assertEqual(decide("repeats", (0, 9), (0, 0), (0, 0)), ([], 3))
        self.assertEqual(decide("repeats", (0, 9), (0, 9), (0, 0), (0, 9), (0, 9), (9, 0)), ([], 6))

    def test_one_disturbed_round_does_not_hide_a_regression(self) -> None:
        self.assertEqual(decide("longest pause", (1, 6), (7, 6), *[(1, 6)] * 4), (["longest pause"], 6))

    def test_ranges_that_overlap_need_six_rounds(self) -> None:
        self.assertEqual(decide("broker CPU", (2, 4), *[(1, 2)] * 3, (1, 1), (2, 2)), ([], 6))
        self.assertEqual(decide("broker CPU", (2, 4), *[(1, 2)] * 5), (["broker CPU"], 6))

    def test_a_build_that_finishes_more_may_cost_more_but_not_crash(self) -> None:
        one = figures.Round({"unfinished tasks": 1, "bytes sent": 1e5, "crashes": 0},
                            {"unfinished tasks": 0, "bytes sent": 1e6, "crashes": 1})
        self.assertEqual(figures.marked([one] * 4), ["crashes"])


class Choice(unittest.TestCase):
    def test_the_fixed_choice_has_every_workload_condition_and_client(self) -> None:
        for names, table in zip(zip(*cells.FIXED_CHOICE), (cells.WORKLOADS, cells.CONDITIONS, cells.CLIENTS)):
            self.assertEqual(set(names), set(table))

    def test_the_cells_of_the_fixed_choice_apply_and_differ(self) -> None:
        self.assertEqual([cell for cell in cells.FIXED_CHOICE if cell.obstacle()], [])
        self.assertEqual(len(set(cells.FIXED_CHOICE)), len(cells.FIXED_CHOICE))

    def test_a_pattern_chooses_a_whole_row_or_column(self) -> None:
        self.assertEqual(cells.choose([]), cells.FIXED_CHOICE)
        self.assertEqual(len(cells.choose(["c"])), len(cells.WORKLOADS) * len(cells.CONDITIONS))
        self.assertEqual(len(cells.choose(["calm"])), len(cells.WORKLOADS) * len(cells.CLIENTS))
        self.assertEqual(len(cells.choose(["go/steps", "steps/*/go"])), len(cells.CONDITIONS))
        self.assertEqual(cells.choose(["small/calm/c"]), [cells.Cell("small", "calm", "c")])

    def test_a_pattern_without_cells_is_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "no cell matches rust"):
            cells.choose(["calm", "rust"])


if __name__ == "__main__":
    unittest.main()
