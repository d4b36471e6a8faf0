"""Fails if a verb, a kind of frame or a route of the gateway has no row in the permission property test. The build runs it.

    permissions_rows.py BUILD_DIR"""

import pathlib
import re
import sys

from permissions_frames import FRAMES
from permissions_routes import COMMANDS, ROUTES
from permissions_verbs import VERBS
from wire import KINDS, SCHEMA

ROOT = pathlib.Path(__file__).resolve().parents[3]


def routes_in_the_sources() -> set[str]:
    """An entry is `{ "GET", "/path"`, `{ .method = "GET", .path = "/path"` or `{ MACRO(GET, "path below /v1/"`."""
    found, tables = set(COMMANDS), set()
    text = "".join(path.read_text() for path in sorted((ROOT / "tools/gateway").rglob("*.c")))
    for name, body in re.findall(r"^const struct route (\w+)\[\] = \{\n(.*?)^\};", text, re.S | re.M):
        tables.add(name)
        for entry in re.findall(r"^\t(?!\{ 0 \}|/\*)\S.*", body, re.M):
            route = re.search(r'\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)"?, (?:\.path = )?"([^"]*)"', entry)
            assert route, f"{name} has an entry whose method and path cannot be read: {entry}"
            found.add(f"{route[1]} {'' if route[2].startswith('/') else '/v1/'}{route[2]}")
    listed = set(re.findall(r"\w+", re.search(r"route_tables\[\] = \{(.*?)\};", text, re.S)[1])) - {"NULL"}
    assert listed <= tables, f"the route tables {listed - tables} were not found"
    return found


def problems() -> list[str]:
    found = []
    for what, rows, names in (("verb", VERBS, SCHEMA.enums["Verb"][1].keys() - {"None"}), ("frame", FRAMES, set(KINDS)),
                              ("route", ROUTES, routes_in_the_sources())):
        found += [f"the {what} {name} has no row in permissions_{what}s.py" for name in sorted(names - rows.keys())]
        found += [f"permissions_{what}s.py has a row for the unknown {what} {name}" for name in sorted(rows.keys() - names)]
    return found


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)
