"""The fields of a cron line, and the spelling of them that brokers of every release read alike."""

from __future__ import annotations

import re

from .._net._wire import Table

FIELDS = (("minute", 0, 59, ""), ("hour", 0, 23, ""), ("day of the month", 1, 31, ""),
          ("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"), ("day of the week", 0, 7, "sun mon tue wed thu fri sat"))


def _part(text: str, low: int, high: int, names: str) -> str:
    """One item of a list. What is malformed stays as it is, for the broker to refuse."""
    if not (found := re.fullmatch(r"(\w+)-(\w+)(?:/(\d+))?", text, re.ASCII)):
        return text
    numbers = {name: number for number, name in enumerate(names.split(), low)}
    first, last = (int(end) if end.isdigit() else numbers.get(end.lower(), -1) for end in found.group(1, 2))
    end = found[2]
    if end.lower() == "sun" and last == 0 < first:
        end, last = "7", 7
    idle_step = found[3] and first == last and 1 <= int(found[3]) <= high
    return f"{found[1]}-{end}" + (f"/{found[3]}" if found[3] and not idle_step else "")


def with_plain_cron(spec: Table) -> Table:
    """Rewrites fri-sun as fri-7, and 9-9/2 as 9-9, which a broker would read as every second hour from 9 on."""
    line = spec.get("cron")
    if not isinstance(line, str) or len(texts := line.split()) != len(FIELDS):
        return spec
    plain = [",".join(_part(part, *field[1:]) for part in text.split(",")) for text, field in zip(texts, FIELDS)]
    return spec if plain == texts else {**spec, "cron": " ".join(plain)}
