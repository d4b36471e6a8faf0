#!/usr/bin/env python3
"""medians.py FILE [OTHER_FILE]: prints the numbers in a file as `median (lowest–highest)`, with three significant digits.

With two files, it prints three cells of a table: both figures, and the ratio of their medians. The benchmarks in Python import this
module, and medians.mjs has the same format for those in JavaScript."""

import decimal
import pathlib
import statistics
import sys
from collections.abc import Iterable


def rounded(value: float) -> str:
    return f"{decimal.Decimal(f'{value:.2e}'):,f}" if value else "0"


def spread(rounds: Iterable[float]) -> str:
    values = list(rounds)
    return f"{rounded(statistics.median(values))} ({rounded(min(values))}–{rounded(max(values))})"


def ratio(ours: Iterable[float], theirs: Iterable[float]) -> str:
    divisor = statistics.median(theirs)
    return f"**{rounded(statistics.median(ours) / divisor)}**" if divisor else "-"


def read_rounds(name: str) -> list[float]:
    try:
        return [float(word) for word in pathlib.Path(name).read_text().split()] or sys.exit(f"{name}: no round was measured")
    except (OSError, ValueError) as error:
        sys.exit(f"{name}: {error}")


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        sys.exit(__doc__)

    series = [read_rounds(name) for name in sys.argv[1:]]
    cells = [spread(rounds) for rounds in series]
    if len(series) == 2:
        cells.append(ratio(*series))
    print(" | ".join(cells))
