"""Every name and queue default in docs/reference/options.md is true of the interface that the page names.

Usage: run.py scenarios_options BUILD_DIR [TEST...]"""

import inspect
import json
import pathlib
import re
import subprocess
from unittest import mock
from urllib.parse import urlencode

from broker import FAST, WAIT_S, Broker, equal, main
from gateway import Gateway
from package import ROOT, hillock


def table(heading: str) -> list[dict[str, str]]:
    section = (ROOT / "docs/reference/options.md").read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    titles, _, *rows = [[cell.strip() for cell in line.strip("|").split("|")] for line in section.splitlines() if line.startswith("|")]
    assert len(rows) >= 13, f"{heading}: only {len(rows)} rows"
    return [dict(zip(titles, row)) for row in rows]


TASKS, QUEUES = table("Task options"), table("Queue settings")


def names(rows: list[dict[str, str]], column: str) -> set[str]:
    return {name for row in rows for name in re.findall(r"`([^`]+)`", row[column])}


def plain_broker(scratch: pathlib.Path) -> Broker:
    with mock.patch.dict(FAST, {key: value for key, value in FAST.items() if not key.startswith("queue_")}, clear=True):
        return Broker(scratch / "data")


def other_value(row: dict[str, str]) -> tuple[str, int]:
    """A value that is not the default: as text, and as a number."""
    words = re.findall(r"`([^`]+)`", row["unit"])
    if words:
        index = next(index for index, word in enumerate(words) if word != row["default"].strip("`"))
        return words[index], index
    if row["unit"] == "rate":
        return "77/s", 77
    return ("77s", 77000) if row["unit"] == "duration" else ("77", 77)


def the_command_has_each_task_option_and_no_other(scratch: pathlib.Path) -> None:
    text = plain_broker(scratch).run("submit", "--help")
    equal(names(TASKS, "command") - set(re.findall(r"--[\w-]+", text)), set(), "names that the help does not have")
    own = re.findall(r"\{ \"([\w-]+)\", OPTION_", (ROOT / "tools/cmd/submit.c").read_text())
    equal({f"--{name}" for name in own} - names(TASKS, "command"),
          {"--payload", "--file", "--lines", "--wait", "--updates", "--chain", "--callback", "--dry-run", "--no-inherit",
           "--inherit-priority"}, "options without a row")


def python_has_each_task_option_and_no_other(_: pathlib.Path) -> None:
    arguments = inspect.signature(hillock.Client.submit).parameters.keys() - {"self", "type", "payload", "timeout"}
    equal(names(TASKS, "Python"), arguments, "the options of Client.submit")


def the_gateway_takes_each_task_option(scratch: pathlib.Path) -> None:
    gateway = Gateway(plain_broker(scratch).url)
    flags = names([row for row in TASKS if row["unit"] == "flag"], "HTTP") - {"on-failure", "cancel-running"}
    first = gateway.ask("POST", "/v1/submit/t", b"", 202).json["id"]
    gateway.ask("POST", "/v1/submit/parent", b"", 202)
    lease = gateway.ask("POST", "/v1/take?type=parent", b"", 200).json["lease"]
    values = {"on-failure": f"run&after={first}", "after": first, "header": "a=b", "require": "a>1", "fingerprint": "0123456789abcdef",
              "after-group": "one&group-size=1", "group-size": "1&after-group=two", "priority": 1, "max-attempts": 1,
              "key-window": "1h&key=w", "topic": "go&unique=a", "message": "1&topic=go&unique=b", "parent": lease,
              "cost": 2, "cancel-running": "true&latest=k", "debounce": "k&delay=1h", "debounce-max": "1h&debounce=k&delay=1m"}
    for name in sorted(names(TASKS, "HTTP")):
        answer = gateway.ask("POST", f"/v1/submit/t?{name}={'true' if name in flags else values.get(name, '1h')}", b"", None)
        outcome = "accepted" if answer.status == 202 else answer.json["error"]["code"]
        equal(outcome, "NOT_DELIVERED" if name == "fail-fast" else "accepted", f"{name}: {answer.body}")
    gateway.ask("POST", "/v1/submit/t?nonsense=1", b"", 400)


def the_c_structs_have_each_field(scratch: pathlib.Path) -> None:
    fields = [("hlk_submit_options", name) for name in names(TASKS, "C")] + [("hlk_queue_settings", name) for name in names(QUEUES, "C")]
    offsets = ", ".join(f"offsetof(struct {struct}, {name})" for struct, name in fields)
    (scratch / "fields.c").write_text(f"#include <stddef.h>\n#include <hillock.h>\nconst size_t offsets[] = {{ {offsets} }};\n")
    subprocess.run(["cc", "-fsyntax-only", "-I", ROOT / "clientlib", scratch / "fields.c"], check=True, timeout=WAIT_S)


def each_queue_setting_has_its_default_and_is_set_by_each_interface(scratch: pathlib.Path) -> None:
    broker = plain_broker(scratch)
    gateway, client = Gateway(broker.url), hillock.blocking.Client(broker.url)
    plain = broker.ask("queue", "create", "plain")["settings"]
    equal(plain.keys(), names(QUEUES, "Python"), "the settings of a queue")
    for row in QUEUES:
        option, query, field, key, default = (row[column].strip("`") for column in ("command", "HTTP", "Python", "apply", "default"))
        if not option:  # the period of a rate, which scenarios_flow_forms.py sets
            continue
        text, number = other_value(row)
        rate = {key.removesuffix("_burst"): 5} if key.endswith("_burst") else {}  # a burst needs its rate
        rate_text = {name.replace("_", "-"): "5/s" for name in rate}
        equal(broker.ask("queue", "create", f"{key}.default", option, default)["settings"], plain, f"the default of {option}")
        broker.run("queue", "create", f"{key}.command", option, text, *(f"--{name}={value}" for name, value in rate_text.items()))
        gateway.ask("POST", f"/v1/queues/{key}.http?{urlencode({query: text} | rate_text)}")
        client.request("queue create", f"{key}.python", settings={field: number} | rate)
        queue = {"name": f"{key}.apply", key: text} | {name: "5/s" for name in rate}
        (scratch / "queue.json").write_text(json.dumps({"version": 1, "queues": [queue]}))
        broker.run("apply", "-f", scratch / "queue.json")
        for way in "command", "http", "python", "apply":
            equal(gateway.ask("GET", f"/v1/queues/{key}.{way}").json["settings"],
                  plain | rate | {field: text if "`" in row["unit"] else number}, f"{key} by {way}")
    client.close()


if __name__ == "__main__":
    main([the_command_has_each_task_option_and_no_other, python_has_each_task_option_and_no_other, the_gateway_takes_each_task_option,
          the_c_structs_have_each_field, each_queue_setting_has_its_default_and_is_set_by_each_interface])
