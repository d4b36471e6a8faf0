"""The figures that a trial reports, and the rule that marks those which got worse. For each figure, less is better."""

from typing import NamedTuple

KB, MB = 1000, 1000_000
ROUNDS_TO_MARK, ROUNDS_MAX = 4, 6
Figures = dict[str, float]


class Figure(NamedTuple):
    """The build is worse if it exceeds the release by both margins together."""
    unit: str
    relative: float
    absolute: float
    is_cost: bool = True  # it grows with the work that gets done


FIGURES = {
    "unfinished tasks": Figure("", 0, 0, is_cost=False),
    "failed requests": Figure("", 0.25, 0, is_cost=False),
    "unsettled tasks": Figure("", 0, 0, is_cost=False),
    "missing rows": Figure("", 0, 0, is_cost=False),
    "crashes": Figure("", 0, 0, is_cost=False),
    "implausible metrics": Figure("", 0, 0, is_cost=False),
    "repeats": Figure("", 0.5, 0),
    "reconnects": Figure("", 0.5, 0),
    "broker refusals": Figure("", 0.5, 0),
    "closed by broker": Figure("", 0.5, 0),
    "bytes sent": Figure("B", 0.25, 30 * KB),
    "bytes received": Figure("B", 0.25, 30 * KB),
    "bytes between nodes": Figure("B", 0.25, 300 * KB),
    "bytes stored": Figure("B", 0.25, 100 * KB),
    "bytes read from disk": Figure("B", 0.3, 2 * MB),
    **{f"{role} memory": Figure("B", 0.3, 1.5 * MB) for role in ("broker", "gateway", "producer", "worker")},
    **{f"{role} CPU": Figure("s", 0.3, 0.03) for role in ("broker", "gateway", "worker")},
    "producer CPU": Figure("s", 0.3, 0.015),
    "longest pause": Figure("s", 0.4, 1),
    "task time": Figure("s", 0.4, 0.3),
    "duration": Figure("s", 0.4, 2),
    "bystander refusals": Figure("", 0.5, 0, is_cost=False),
    "bystander missed tasks": Figure("", 0.5, 1, is_cost=False),
    "bystander confirm": Figure("s", 1, 0.02),
    "bystander wait": Figure("s", 1, 0.1),
    "bystander longest wait": Figure("s", 0.5, 1.5),
}


class Round(NamedTuple):
    release: Figures
    build: Figures
    chance: Figures = {}  # what the condition adds to the absolute margins


def has_finished_more(one: Round) -> bool:
    """By more than chance."""
    return one.build["unfinished tasks"] + one.chance.get("unfinished tasks", 0) < one.release["unfinished tasks"]


def is_worse(name: str, one: Round) -> bool:
    """A release that gives up early is cheap, so costs are not compared if the build has finished more."""
    figure = FIGURES[name]
    if figure.is_cost and has_finished_more(one):
        return False
    return one.build[name] > one.release[name] * (1 + figure.relative) + figure.absolute + one.chance.get(name, 0)


def is_suspected(name: str, rounds: list[Round]) -> bool:
    """It was worse in the first round, and in all others but one."""
    worse = [is_worse(name, one) for one in rounds]
    return worse[0] and worse.count(False) <= 1


def is_marked(name: str, rounds: list[Round]) -> bool:
    only_the_build_crashes = name == "crashes" and not any(one.release[name] for one in rounds)
    if only_the_build_crashes:  # no noise explains even one
        return any(one.build[name] for one in rounds)

    if len(rounds) < ROUNDS_TO_MARK or not is_suspected(name, rounds):
        return False

    always_worse = all(is_worse(name, one) for one in rounds)
    apart = min(one.build[name] for one in rounds) > max(one.release[name] for one in rounds)
    return (always_worse and apart) or len(rounds) >= ROUNDS_MAX


def marked(rounds: list[Round]) -> list[str]:
    return [name for name in rounds[0].release if is_marked(name, rounds)]


def suspected(rounds: list[Round]) -> list[str]:
    return [name for name in rounds[0].release if is_suspected(name, rounds)]


def is_decided(rounds: list[Round]) -> bool:
    return bool(rounds) and (bool(marked(rounds)) or not suspected(rounds))


def show(name: str, value: float) -> str:
    unit = FIGURES[name].unit
    if unit == "B":
        return f"{value / MB:.1f} MB" if value >= MB else f"{value / KB:.0f} kB"
    if unit == "s":
        return f"{value:.1f} s" if value >= 1 else f"{value * 1000:.0f} ms"
    return f"{value:.0f}"
