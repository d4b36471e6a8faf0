"""`hillock export` and `hillock apply` against real brokers.

Usage: run.py scenarios_definitions BUILD_DIR [NAME...]"""

import base64
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess

from broker import WAIT_S, Broker, Skip, contains, equal, main, wait_until
from definitions import PARTIAL, PLAIN, REFUSED, ROOT, USAGE, Caller, admin_rule, fresh, round_trip


def names(definitions, section):
    return [one["name"] for one in definitions[section]]


def what_commands_made_is_exported_sorted_without_defaults_and_secrets(tmp):
    ops = fresh(tmp).principal("ops", "--admin", "--vnets", "*")
    for command in ("queue create zoo", "queue create mail --max-attempts 3 --lease 90s --weight web*=4", "queue pause mail",
                    "queue bind mail mail.*", "subscription add feed order.* --vnet shop", "type register t.A --alias a",
                    "schedule add n --type t.A --every 1h --priority 9 -p hi --vnet lab",
                    "worker block old-*", "worker block brief --for 1h",
                    "principal add web --vnets shop --limit bytes-rate=10M --with-token", "acl add deny web serve,see * --vnet shop"):
        ops.run(*command.split())
    equal(ops.export(), {
        "version": 1, "types": [{"name": "t.A", "aliases": ["a"]}],
        "queues": [{"name": "mail", "max_attempts": 3, "lease": "90s", "weights": {"web*": 4}, "paused": True}, {"name": "zoo"},
                   {"name": "feed", "vnet": "shop"}],
        "bindings": [{"pattern": "mail.*", "queue": "mail"}], "subscriptions": [{"queue": "feed", "vnet": "shop", "pattern": "order.*"}],
        "schedules": [{"name": "n", "vnet": "lab", "every": "1h", "type": "t.A", "priority": 9, "payload": "hi"}],
        "principals": [{"name": "ops", "vnets": ["*"]}, {"name": "web", "vnets": ["shop"], "limits": {"bytes-rate": "10MiB"}}],
        "rules": [admin_rule("ops"), {"effect": "deny", "principal": "web", "verbs": ["serve", "see"], "target": "*", "vnet": "shop"}],
        "blocks": [{"pattern": "old-*"}]}, "the export")
    contains(ops.out, '\n    {"name": "zoo"},\n')


def an_export_gives_the_same_export_on_a_new_broker(tmp):
    round_trip(tmp, range(2))


def the_example_of_the_manual_applies(tmp):
    example = re.search(r"```json\n(.*?)```", (ROOT / "docs/operate/definitions.md").read_text(), re.S).group(1)
    if not pathlib.Path("/usr/share/zoneinfo/Europe/Berlin").exists():
        raise Skip("no time zone database")
    caller = fresh(tmp)
    caller.apply(example.encode())
    equal(caller.run("export"), example, "the export")


def a_second_run_keeps_state(tmp):
    caller = fresh(tmp)
    caller.run("submit", "used", "-p", "x")
    wanted = {"queues": [{"name": "used", "max_attempts": 3}], "subscriptions": [{"queue": "feed", "pattern": "e.*"}],
              "schedules": [{"name": "s", "every": "1h", "type": "tick"}], "types": [{"name": "t", "schema": {"type": "object"}}],
              "principals": [{"name": "ops"}, {"name": "web"}], "rules": [admin_rule("ops")]}
    contains(caller.apply(wanted), "update queue")
    contains(caller.err, 'uses queue "feed", which is not in the file')
    web = Caller(caller.url, caller.ask("token", "add", "web")["secret"])
    web.run("publish", "e.A", "-p", "x")
    caller.run("schedule", "run", "s")

    def state():
        return [caller.ask("schedule", "show", "s"), caller.ask("type", "show", "t"), caller.ask("token", "ls"),
                [(queue["name"], queue["ready"]) for queue in web.ask("queue", "ls")]]
    before = state()
    equal(sorted(before[3]), [("feed", 1), ("tick", 1), ("used", 1)], "tasks")
    equal(caller.apply(wanted, "--prune"), [], "changes")
    equal(state(), before, "state after a second run")
    wanted["schedules"][0]["payload"] = "other"
    wanted["principals"][1]["limits"] = {"sessions": 9}
    equal(caller.apply(wanted), ["update schedule", "update principal"], "changes")
    equal((state()[0]["next_ms"], state()[1:]), (before[0]["next_ms"], before[1:]), "state after an update")


def a_removed_option_returns_to_the_default_of_the_broker(tmp):
    caller = fresh(tmp, queue_lease="2m")
    caller.apply({"queues": [{"name": "q", "lease": "1m", "max_attempts": 2, "weights": {"a": 2}, "paused": True}]})
    equal(caller.export()["queues"][0]["lease"], "1m", "a built-in default that is not this broker's")
    equal(caller.run("apply", "-f", "-", "--dry-run", text=b'{"queues": [{"name": "q", "max_attempts": 3}]}'),
          '~ queue "q"\n    max_attempts: 2 -> 3\n    lease: "1m" -> (default)\n    weights: {"a": 2} -> (default)\n'
          '    paused: true -> (default)\ndry run: 0 to create, 1 to update, 0 to remove\n', "the diff")
    equal(caller.ask("queue", "show", "q")["settings"]["max_attempts"], 2, "after a dry run")
    equal(caller.apply({"queues": [{"name": "q"}]}), ["update queue"], "changes")
    equal(caller.export()["queues"], [{"name": "q", "lease": "2m"}], "queues")
    equal(caller.apply({"queues": [{"name": "q"}]}), [], "changes of a second run")


def a_bad_file_names_the_place_and_changes_nothing(tmp):
    caller = fresh(tmp)
    schedule = {"name": "s", "type": "t", "every": "1h"}
    for status, section, entries, message in (
        (USAGE, "queues", [{"name": "q", "max_atempts": 1}], 'queues[0] "q": unknown field "max_atempts"; did you mean "max_attempts"?'),
        (USAGE, "queus", [], 'did you mean "queues"'),
        (USAGE, "queues", {"q": {}}, "queues: expected a list"),
        (USAGE, "queues", [{"name": "q"}, {"name": "q", "vnet": "default"}], 'queues[1] "q": duplicate of queues[0]'),
        (USAGE, "queues", [{"name": "q", "lease": 30}], "lease: expected a duration with a unit"),
        (USAGE, "queues", [{"name": "q", "max_attempts": 65536}], "over the limit of 65535"),
        (USAGE, "queues", [{"name": "q", "length_max": -1}], "length_max: expected a whole number"),
        (USAGE, "queues", [{"name": "a\0\x1b"}], "is not valid"),
        (USAGE, "queues", [{}], 'the field "name" is missing'),
        (USAGE, "schedules", [{**schedule, "cron": "* * * * *"}], "exactly one of"),
        (USAGE, "schedules", [{"name": "s", "type": "t", "cron": "0 0 31 2 *"}], "never due"),
        (USAGE, "schedules", [{**schedule, "payload": {"base64": "a=b"}}], "valid base64"),
        (USAGE, "types", [{"name": "t", "policy": "verify"}], "needs a schema"),
        (USAGE, "types", [{"name": "t", "schema": "order.json"}], "expected the JSON Schema itself"),
        (USAGE, "rules", [{**admin_rule("a"), "verbs": ["fly"]}], "rules[0]: verbs:"),
        (USAGE, "principals", [{"name": "web", "vnets": []}], "needs at least one namespace"),
        (USAGE, "version", 2, "reads version 1"),
        (REFUSED, "queues", [{"name": "q", "backoff_min": "1h"}], "above backoff_max"),
        (REFUSED, "bindings", [{"pattern": "a.*", "queue": "nope"}], 'binding "a.*": queue: "nope" is not in the file'),
        (REFUSED, "types", [{"name": "a", "parent": "b"}], 'type "b" is not in the file'),
        (REFUSED, "types", [{"name": "a", "parent": "b"}, {"name": "b", "parent": "a"}], "cycle"),
        (REFUSED, "types", [{"name": "a", "aliases": ["b"]}, {"name": "b"}], "already a name"),
        (REFUSED, "schedules", [{**schedule, "payload": "[]"}], "does not match the schema"),
        (REFUSED, "principals", [{"name": "web"}], "no administrator"),
    ):
        good = {"types": [{"name": "t", "policy": "verify", "schema": {"type": "object"}}], "blocks": [{"pattern": "x"}]}
        contains(caller.apply({**good, section: entries}, status=status), message)
    for text, message in ((b"", "empty"), (b"queues:\n- name: q\n", "expected a JSON object"), (b'{"queues": [{"name": "q"}', "truncated"),
                          (b'{"queues": [],\n "queues": []}', "line 2")):
        contains(caller.apply(text, "--prune", status=USAGE), message)
    equal([section for section, value in caller.export().items() if value], ["version"], "sections that are not empty")


def files_from_windows_are_read(tmp):
    caller = fresh(tmp)
    text = '{\r\n"blocks": [{"pattern": "\u00e4\U0001f600"}]\r\n}\r\n'
    equal(caller.apply(text.encode()), ["create block"], "changes")
    for encoding in ("utf-8-sig", "utf-16", "utf-16-be", "utf-16-le"):
        equal(caller.apply(text.encode(encoding), "--prune"), [], encoding)


def prune_keeps_tasks_and_absent_sections(tmp):
    caller = fresh(tmp)
    caller.apply({"queues": [{"name": name} for name in ("keep", "empty", "full")] + [{"name": "far", "vnet": "shop"}],
                  "schedules": [{"name": "s", "every": "1h", "type": "keep"}]})
    caller.run("submit", "full", "-p", "x")
    wanted = {"queues": [{"name": "keep"}]}
    equal(caller.apply(wanted), [], "changes without --prune")
    contains(caller.refuses(wanted, "--prune"), 'queue "full": --prune would remove it, but it holds tasks (1 waiting')
    contains(caller.refuses({}, "--prune"), "--allow-empty")
    contains(caller.refuses({"queues": [], "schedules": []}, "--prune"), "--allow-empty")
    equal(caller.apply({"queues": []}, "--prune", "--allow-empty", "--vnet", "lab"), [], "changes in another vnet")
    equal(caller.apply(wanted, "--prune", "--delete-tasks", "--dry-run"), ["remove queue"] * 3, "planned")
    equal(caller.ask("queue", "show", "full")["ready"], 1, "tasks after a dry run")
    equal(caller.apply(wanted, "--prune", "--delete-tasks"), ["remove queue"] * 3, "changes")
    equal((names(caller.export(), "queues"), names(caller.export(), "schedules")), (["keep"], ["s"]), "what is left")


def a_worker_outlives_its_pruned_queue(tmp):
    broker = Broker(tmp / "data")
    caller = Caller(broker.url)
    broker.worker("job", "cat")
    caller.run("submit", "job", "-p", "x", "--wait")
    equal(caller.apply({"queues": [{"name": "other"}]}, "--prune"), ["remove queue", "create queue"], "changes")
    equal(caller.ask("submit", "job", "-p", "y", "--wait")["result"], "y", "the result of the next task")


def a_schedule_that_was_created_paused_stays_resumed_after_a_restart(tmp):
    broker = Broker(tmp / "data")
    schedule = {"name": "s", "every": "1h", "type": "t"}
    Caller(broker.url).apply({"schedules": [{**schedule, "paused": True}]})
    equal(broker.ask("schedule", "show", "s")["paused"], True, "paused")
    Caller(broker.url).apply({"schedules": [schedule]})
    broker.run("checkpoint")
    broker.end(signal.SIGTERM)
    equal(fresh(tmp).export()["schedules"], [schedule], "schedules")


def the_caller_is_never_locked_out(tmp):
    ops = fresh(tmp).principal("ops", "--admin")
    deny = {"effect": "deny", "principal": "ops", "verbs": ["admin"], "target": "*", "vnet": "*"}
    contains(ops.refuses({"principals": [{"name": "ops", "disabled": True}]}), "lock you out")
    contains(ops.refuses({"rules": [deny]}), "lock you out")
    contains(ops.refuses({"rules": [{**admin_rule("ops"), "effect": "deny"}]}), "lock you out")
    equal(ops.apply({"principals": [{"name": "web"}], "rules": []}, "--prune"), ["create principal"], "changes")
    contains(ops.err, 'principal "ops" is not in the file, but is kept')
    # Each order of these rules but one takes the right away in between.
    narrow = [deny, {**deny, "effect": "allow", "vnet": "default"}]
    for rules in (narrow, [admin_rule("o*")], narrow):
        ops.apply({"rules": rules}, "--prune")
        equal(len(ops.export()["rules"]), len(rules), "rules")
    ops.apply({"principals": [{"name": "ops", "vnets": ["default", "shop"]}], "queues": [{"name": "q", "vnet": "shop"}]})
    equal(ops.ask("queue", "show", "q", "--vnet", "shop")["name"], "q", "a queue in a vnet that the caller has just joined")
    ops.apply({"principals": [{"name": "ops"}], "queues": [{"name": "q", "vnet": "shop"}]})
    contains(ops.err, "cannot apply this file again")


def the_last_administrator_and_the_last_principal_stay(tmp):
    Broker(tmp / "data", flags=("--listen", f"unix://{tmp}/socket"), **PLAIN)
    local = Caller(f"unix://{tmp}/socket")
    wait_until((tmp / "socket").exists, "the socket")
    local.apply({"principals": [{"name": "ops"}, {"name": "web"}], "rules": [admin_rule("ops")]})
    equal(local.ask("token", "ls"), [], "tokens that the local administrator did not need")
    contains(local.refuses({"principals": [{"name": "web"}]}, "--prune"), "last administrator")
    contains(local.refuses({"principals": [], "rules": [admin_rule("ops")]}, "--prune"), "open to everyone")
    equal(local.apply({"principals": [{"name": "new", "uids": [os.getuid() + 1]}], "rules": [admin_rule("new")]}, "--prune"),
          ["create principal", "remove principal", "remove principal", "create rule", "remove rule"], "changes")
    ops = {"principals": [{"name": "ops"}], "rules": [admin_rule("ops")]}
    for changes in (["create principal", "create rule"], []):
        equal(local.apply(ops, "--prune"), changes, "changes while only the old administrator has credentials")
    local.ask("token", "add", "ops")
    equal(local.apply(ops, "--prune"), ["remove principal", "remove rule"], "changes once the new one has a token")


def closing_an_open_broker_leaves_a_token_and_only_the_rules_of_the_file(tmp):
    caller = fresh(tmp)
    rule = {"effect": "allow", "principal": "o*", "verbs": ["admin"], "target": "*", "vnet": "default"}
    wanted = {"principals": [{"name": "app"}, {"name": "ops"}], "rules": [rule], "queues": [{"name": "q"}]}
    caller.apply(wanted, "--dry-run")
    equal(caller.token, "", "the token of a dry run")
    token = re.search(r"token of ops: (\S+)", caller.run("apply", "-f", "-", text=json.dumps(wanted).encode())).group(1)
    contains(caller.run("export", status=REFUSED), "PERMISSION")
    exported = Caller(caller.url, token).export()
    equal({section: exported[section] for section in wanted}, wanted, "definitions")


def an_export_that_could_be_incomplete_fails(tmp):
    ops = fresh(tmp).principal("ops", "--admin")
    web = ops.principal("web", "--vnets", "shop")
    web.apply({"vnet": "shop", "queues": [{"name": "open"}, {"name": "secret"}]})
    equal(web.export("--vnet", "shop"), {"version": 1, "vnet": "shop", "queues": [{"name": "open"}, {"name": "secret"}], "bindings": [],
                                         "subscriptions": [], "schedules": []}, "the export of one vnet")
    contains(web.run("export", status=REFUSED), "--namespace")
    contains(ops.run("export", status=REFUSED), 'cannot log in to namespace "shop"')
    equal(ops.out, "", "output of a refused export")
    ops.run("principal", "set", "ops", "--vnets", "*")
    ops.run("acl", "add", "deny", "*", "see", "secret", "--vnet", "*")
    equal(names(ops.export(), "queues"), ["open", "secret"], "queues for an administrator whose own rule outranks the denial")
    contains(web.run("export", "--vnet", "shop", status=REFUSED), "incomplete")
    contains(web.apply({"queues": [{"name": "new"}]}, "--vnet", "shop", "--prune", status=REFUSED), "incomplete")
    ops.run("acl", "add", "deny", "ops", "see", "secret", "--vnet", "shop")
    contains(ops.run("export", status=REFUSED), "incomplete")


def a_principal_that_sees_only_its_own_queues_applies_them(tmp):
    ops = fresh(tmp, queue_lease="2m").principal("ops", "--admin")
    web = ops.principal("web")
    ops.run("acl", "add", "deny", "web", "*", "*")
    ops.run("acl", "add", "allow", "web", "see,control", "web.*")
    equal(web.apply({"queues": [{"name": "web.mail"}]}), ["create queue"], "changes")
    equal(ops.ask("queue", "show", "web.mail")["settings"]["lease_ms"], 120000, "the broker's default")
    contains(web.apply({"queues": [{"name": "other"}]}, status=REFUSED), "may not see other")
    contains(web.run("export", "--vnet", "default", status=REFUSED), "may not see *")


def types_are_renamed_and_refuse_incompatible_schemas(tmp):
    caller = fresh(tmp)
    schema = {"type": "object", "properties": {"n": {"type": "integer", "maximum": 5}}}
    caller.apply({"types": [{"name": "a.Child", "parent": "z.Base", "schema": schema, "policy": "verify", "aliases": ["kid"]},
                            {"name": "z.Base"}, {"name": "old", "aliases": ["new"]}]})
    narrower = {"type": "object", "properties": {"n": {"type": "string"}}}
    contains(caller.refuses({"types": [{"name": "a.Child", "schema": narrower}]}), "not compatible")
    wanted = [{"name": "a.Child", "policy": "verify", "aliases": ["kid"], "schema": schema}, {"name": "new", "aliases": ["old"]}]
    caller.apply({"types": wanted}, "--prune")
    equal(caller.export()["types"], wanted, "types")


def schemas_keep_their_fingerprints(tmp):
    if not shutil.which("flatc"):
        raise Skip("flatc is not installed")
    subprocess.run(["flatc", "-b", "--schema", "-o", tmp, ROOT / "tests/schemas/job_base.fbs"], check=True,
                   timeout=WAIT_S, capture_output=True)
    (tmp / "plain.json").write_text('{ "type": "number",\n "maximum": 0.1 }')
    (tmp / "spelled.json").write_text('{"type": "number", "maximum": 1e3}')
    source, copy = fresh(tmp, "source"), fresh(tmp, "copy")
    for name in ("job_base.bfbs", "plain.json", "spelled.json"):
        source.run("type", "register", name, "--schema", tmp / name, "--policy", "fingerprint")
    exported = source.export()
    equal(base64.b64decode(exported["types"][0]["schema"]["base64"]), (tmp / "job_base.bfbs").read_bytes(), "the .bfbs")
    equal(exported["types"][1]["schema"], {"type": "number", "maximum": 0.1}, "a JSON Schema")
    equal(source.apply(exported), [], "changes at the source")
    copy.apply(exported)
    equal(*([one["fingerprints"] for one in caller.ask("type", "ls")] for caller in (copy, source)), "fingerprints")


def a_time_that_has_passed_does_not_fire(tmp):
    caller = fresh(tmp)
    equal(caller.apply({"schedules": [{"name": "s", "at": "2020-01-01 12:00", "type": "t"}]}), [], "changes")
    contains(caller.err, "its time has passed")
    caller.apply({"schedules": [{"name": "s", "at": "2099-01-01 12:00", "type": "t"}]})
    equal(caller.export()["schedules"][0]["at"], "2099-01-01T12:00:00Z", "a time without a zone")
    contains(caller.refuses({"schedules": [{"name": "s", "at": "2020-01-01 12:00", "type": "t"}]}), "has passed")


def a_run_that_is_refused_midway_tells_what_was_applied(tmp):
    caller = fresh(tmp, queues_max="2")
    wanted = {"queues": [{"name": name} for name in "abc"], "blocks": [{"pattern": "x"}]}
    contains(caller.apply(wanted, status=PARTIAL), "queues_max")
    result = json.loads(caller.out)
    equal((result["complete"], [change["status"] for change in result["changes"]]),
          (False, ["applied", "applied", "failed", "not applied"]), "the result")
    equal((names(caller.export(), "queues"), caller.export()["blocks"]), (["a", "b"], []), "the broker")


main([what_commands_made_is_exported_sorted_without_defaults_and_secrets, an_export_gives_the_same_export_on_a_new_broker,
      the_example_of_the_manual_applies, a_second_run_keeps_state, a_removed_option_returns_to_the_default_of_the_broker,
      a_bad_file_names_the_place_and_changes_nothing, files_from_windows_are_read, prune_keeps_tasks_and_absent_sections,
      a_worker_outlives_its_pruned_queue, a_schedule_that_was_created_paused_stays_resumed_after_a_restart,
      the_caller_is_never_locked_out, the_last_administrator_and_the_last_principal_stay,
      closing_an_open_broker_leaves_a_token_and_only_the_rules_of_the_file, an_export_that_could_be_incomplete_fails,
      a_principal_that_sees_only_its_own_queues_applies_them,
      types_are_renamed_and_refuse_incompatible_schemas, schemas_keep_their_fingerprints, a_time_that_has_passed_does_not_fire,
      a_run_that_is_refused_midway_tells_what_was_applied])
