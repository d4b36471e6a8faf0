"""The tables and the picture of peers.py. A figure belongs to a pass, a case, a metric and a broker's name."""

from statistics import median

from tools.bench import medians
from tools.bench.peer_cases import RATE, Case, Table

OURS, CEILING, WITH_BENCH, NOT_DURABLE = "Hillock", "Ceiling", "Hillock, with hillock bench", "not durable"
Rounds = list[float]
Column = dict[str, Rounds]  # by the broker's name
Figures = dict[tuple[str, Case, str], Column]


def cell(rounds: Rounds | None) -> str:
    return medians.spread(rounds) if rounds else "-"


def ratio(ours: Rounds | None, others: list[Rounds | None], metric: str) -> str:
    """Our median divided by the best median of the others."""
    ranked = sorted((rounds for rounds in others if rounds), key=median, reverse=metric == RATE)
    return medians.ratio(ours, ranked[0]) if ranked and ours else "-"


def is_durable_peer(name: str) -> bool:
    return not name.startswith((OURS, CEILING)) and NOT_DURABLE not in name


def comparisons(names: list[str]) -> list[tuple[str, str, list[str]]]:
    """The rows of ratios: a broker, and the title and the members of the group that it is compared with."""
    rows = [(OURS, name, [name]) for name in names if name not in (OURS, WITH_BENCH) and NOT_DURABLE not in name]
    durable = list(filter(is_durable_peer, names))
    if len(durable) > 1:
        rows.append((OURS, "the best durable peer", durable))
    if durable and WITH_BENCH in names:
        rows.append((WITH_BENCH, "the best durable peer", durable))
    return rows


def markdown(table: Table, names: list[str], load: str, figures: Figures) -> str:
    columns = [(case, metric, figures[load, case, metric]) for case in table.cases for metric in case.metrics]
    names = [name for name in names if any(name in column for _, _, column in columns)]

    head = [f"Broker ({load})", *(f"{case.title}: {metric}" for case, metric, _ in columns)]
    rows = [[name, *(cell(column.get(name)) for _, _, column in columns)] for name in names]
    if table.has_ratio and len(table.cases) == 2:
        first, second = (figures[load, case, RATE] for case in table.cases)
        head.append("Ratio of the rates")
        for name, row in zip(names, rows):
            row.append(ratio(second.get(name), [first.get(name)], RATE))

    sizes_differ = table.cases[0].beyond_threshold
    for name, title, group in [] if sizes_differ else comparisons(names):
        ratios = [ratio(column.get(name), [column.get(other) for other in group], metric) for _, metric, column in columns]
        rows.append([f"{name} / {title}", *ratios])
    return "".join(f"| {' | '.join(row)} |\n" for row in [head, ["---"] + ["---:"] * (len(head) - 1), *rows])


def picture(cases: list[Case], names: list[str], passes: list[str], figures: Figures) -> str:
    parts, y = [], 6
    for case in (case for case in cases if case.drawn):
        columns = {210 + 340 * i: figures[load, case, RATE] for i, load in enumerate(passes)}
        most = max((median(rates) for column in columns.values() for rates in column.values()), default=1)
        y += 24
        parts += [f'<text x="{x}" y="{y}" font-weight="bold">{case.title}, {load}</text>' for x, load in zip(columns, passes)]
        for name in (name for name in names if name != WITH_BENCH and all(name in column for column in columns.values())):
            y += 19
            colour = "#1a7f4b" if name.startswith(OURS) else "#57606a" if is_durable_peer(name) else "#c4c9cf"
            parts.append(f'<text x="200" y="{y}" text-anchor="end">{name}</text>')
            for x, column in columns.items():
                rate = median(column[name])
                width = max(1, round(250 * rate / most))
                parts.append(f'<rect x="{x}" y="{y - 11}" width="{width}" height="14" fill="{colour}"/>'
                             f'<text x="{x + width + 5}" y="{y}">{medians.rounded(rate)}/s</text>')
        y += 14
    width = 220 + 340 * len(passes)
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{y}" font-family="sans-serif" font-size="12">',
                      '<title>Tasks a second</title><rect width="100%" height="100%" fill="white"/>', *parts, "</svg>\n"])
