"""Types with a JSON Schema, and the comments of schemas.

Usage: run.py scenarios_types_json BUILD_DIR [NAME...]"""

import json
import pathlib
import signal
import subprocess

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from cluster import Cluster

USAGE, REFUSED = 1, 5
GOOD, BAD = '{"count": 1}', '{"count": 1, "parts": [{"count": 0}]}'
WHY = "$.parts[0].count: minimum 1: got 0"


def order(tmp: pathlib.Path, **more: object) -> pathlib.Path:
    """As an editor on Windows saves it."""
    properties = {"count": {"type": "integer", "minimum": 1, "description": "Stück\nno \x1b[2J"},
                  "parts": {"items": {"$ref": "#/$defs/Order"}}, "mail": {"format": "email"}, **more}
    schema = {"$defs": {"Order": {"title": "An order", "properties": properties, "required": ["count"]}}}
    path = tmp / "order.json"
    path.write_text(json.dumps(schema, indent=2, ensure_ascii=False), encoding="utf-8-sig", newline="\r\n")
    return path


def payloads_are_checked_across_versions_and_restarts(tmp: pathlib.Path) -> None:
    broker = Broker(tmp / "data")
    register = ("type", "register", "shop.Order", "--policy", "verify", "--schema")
    contains(broker.run(*register, order(tmp), status=USAGE).stderr, "need a root")
    first = broker.ask(*register, order(tmp), "--root", "Order")
    contains(broker.run(*register, order(tmp, x={"pattern": "("}), status=USAGE).stderr, "properties/x: pattern")
    for command in (register, ("type", "diff", "shop.Order")):
        contains(broker.run(*command, order(tmp, count={"type": "string"}), status=REFUSED).stderr, "count: type changes")
    second = broker.ask(*register, order(tmp, note={"type": "string"}))
    equal(second["fingerprints"][1:], [first["fingerprint"]], "the old fingerprint stays known")
    for ending in (signal.SIGKILL, signal.SIGTERM):  # from the log, then from a checkpoint
        broker.end(ending)
        broker = Broker(tmp / "data")
        equal(broker.ask("type", "show", "shop.Order"), second, "the type")
        broker.run("submit", "shop.Order", "-p", GOOD, "--fingerprint", first["fingerprint"])
        contains(broker.run("submit", "shop.Order", "-p", BAD, status=REFUSED).stderr, WHY)
        broker.run("checkpoint")
    equal(broker.ask("queue", "show", "shop.Order")["ready"], 2, "tasks that were taken")


def comments_of_both_languages_are_shown(tmp: pathlib.Path) -> None:
    broker = Broker(tmp / "data")
    shown = broker.ask("type", "register", "shop.Order", "--schema", order(tmp), "--root", "#/$defs/Order")
    equal(shown["comments"], [{"of": "#/$defs/Order", "title": "An order", "text": ""},
                              {"of": "#/$defs/Order/properties/count", "title": "", "text": "Stück\nno \x1b[2J"}], "comments")
    equal(json.loads(shown["schema"]), json.loads(order(tmp).read_bytes()), "the schema")
    table = broker.run("type", "show", "shop.Order")
    for part in ("An order", "Stück\n", "no \\x1b[2J", 'count: type "integer", minimum 1', 'format "email" (not checked)'):
        contains(table, part)
    (tmp / "t.fbs").write_text("/// e\nenum E:byte {\n/// v\nV }\n/// s\nstruct S {\n/// m\nm:int; }\n"
                               "/// Two\n/// lines\ntable T {\n/// f\nf:E; s:S; }\nroot_type T;\n")
    for flags in ([], ["--bfbs-comments"]):
        subprocess.run(["flatc", "-b", "--schema", *flags, "t.fbs"], cwd=tmp, check=True, timeout=WAIT_S)
        shown = broker.ask("type", "register", "t.Flat", "--schema", tmp / "t.bfbs")
    equal({c["of"]: c["text"] for c in shown["comments"]},
          {"T": "Two\nlines", "T.f": "f", "E": "e", "E.V": "v", "S": "s", "S.m": "m"}, "comments")
    equal(shown["known"], 1, "fingerprints")
    contains(broker.run("type", "show", "t.Flat"), "Two\n")
    for file, status, why in (("t.bfbs", REFUSED, "the other for JSON"), ("t.fbs", USAGE, "a JSON Schema must start with")):
        contains(broker.run("type", "register", "shop.Order", "--schema", tmp / file, status=status).stderr, why)


def the_next_leader_checks_as_well(tmp: pathlib.Path) -> None:
    cluster = Cluster(tmp).start()
    cluster.run("type", "register", "shop.Order", "--schema", order(tmp), "--root", "Order", "--policy", "verify")
    cluster.end(cluster.whole(), signal.SIGTERM)
    wait_until(lambda: cluster.call(["submit", "shop.Order", "-p", GOOD]).returncode == 0, "a new leader")
    contains(cluster.call(["submit", "shop.Order", "-p", BAD]).stderr, WHY)


def boolean_bounds_are_stored_as_numbers(tmp: pathlib.Path) -> None:
    broker = Broker(tmp / "data")
    schema = {"minimum": 0, "exclusiveMinimum": True}
    (tmp / "s.json").write_text(json.dumps(schema))
    broker.run("type", "register", "t", "--policy", "verify", "--schema", tmp / "s.json")
    broker.run("type", "diff", "t", tmp / "s.json")
    equal(json.loads(broker.ask("type", "show", "t")["schema"]), {"exclusiveMinimum": 0}, "what brokers of every release compile")


main([payloads_are_checked_across_versions_and_restarts, comments_of_both_languages_are_shown, the_next_leader_checks_as_well,
      boolean_bounds_are_stored_as_numbers])
