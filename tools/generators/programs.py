"""The files that are made from the output of hillockd and hillock."""

import pathlib
import re
import subprocess

from . import tables
from .tables import BrokerSetting, read, with_part

UNITS = {"INT": "number", "SIZE": "size", "MS": "duration", "US": "duration", "TEXT": "text", "LIST": "list", "BOOL": "true or false",
         "INT_OR_AUTO": "auto or number"}
HEAD = """\
# Broker settings

<!-- Written by tools/generate.py from broker/settings/settings.def. -->

You can give each setting in three ways. An option overrides a variable, and a variable overrides the file.
[Configure](../operate/configure.md) explains the file and how to check it.

| where | example |
|---|---|
| the settings file | `queue_lease = 2m` |
| an environment variable | `HILLOCKD_QUEUE_LEASE=2m` |
| an option of `hillockd` | `--queue-lease 2m` |

Write a duration with its unit, such as `500ms`, `30s`, `5m`, `1.5h` or `7d`. Write a size in bytes or with a unit, such as `64KiB` or `1G`.
Units of size are powers of 1024. You can abbreviate a number: `20k` is 20,000.

If the column "reload" has a yes, a running broker applies a new value on SIGHUP or `hillock node reload`. The others need a restart.

The broker lowers some defaults to fit a container's memory limit, `memory_cap` or a small data volume: see [Sizing](../operate/sizing.md).
`hillockd --print-config` prints the values that apply on your machine. The settings of a single queue are in
[Task and queue options](options.md).
"""


def output(*command: str | pathlib.Path) -> str:
    """Runs without the caller's environment, whose HILLOCKD_ variables would change the settings."""
    return subprocess.run(command, env={"LC_ALL": "C"}, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def settings_file(build: pathlib.Path) -> str:
    """With the general defaults instead of those that were fitted to this machine."""
    return re.sub(r"# Instead of the default (\S+), derived from .*\n(\w+) = .*", r"\2 = \1", output(build / "hillockd", "--print-config"))


def roff(text: str) -> str:
    text = text.replace("\\", "\\e").replace("-", "\\-")
    return "\n".join("\\&" + line if line[:1] in (".", "'") else line for line in text.split("\n"))


def manual_page(conf: str) -> str:
    lines = []
    for block in conf.split("\n\n")[1:]:
        *comments, setting = block.strip().split("\n")
        key, default = setting.split(" = ", 1)
        lines += [".TP", f"\\fB{key}\\fR = {roff(default)}", roff("\n".join(line.removeprefix("# ") for line in comments))]
    return with_part(read("docs/man/hillockd.8"), "settings", lines)


def markdown(doc: str) -> str:
    """Sets commands, URLs and the names of settings as code."""
    code = r"(?<!\w)'([^']+)'|((?:NAME=)?\w+://(?:\S*[^\s,.])?|\b[a-zA-Z][a-zA-Z0-9]*_\w*)"
    return re.sub(code, lambda match: f"`{match[1] or match[2]}`", doc.replace("\n", " "))


def row(setting: BrokerSetting, conf: str) -> str:
    low, high, default = re.findall(rf"(?m)(?:^# From (\S+) to (\S+)\.\n)?^{setting.name} = (.*)$", conf)[0]
    default = default.strip('{}"')
    values = UNITS.get(setting.type, "word")
    values += f", {low} to {high}" if values in ("number", "auto or number", "size", "duration") else ""
    cells = f"`{setting.name}`", f"`{default}`" if default else "empty", values, "yes" * setting.reloads, markdown(setting.doc)
    return f"| {' | '.join(cells)} |\n"


def reference(conf: str) -> str:
    text, section = HEAD, ""
    for setting in tables.broker_settings():
        if setting.section != section:
            section = setting.section
            text += f"\n## {section}\n\n| setting | default | value | reload | meaning |\n|---|---|---|---|---|\n"
        text += row(setting, conf)
    return text


def files(build: pathlib.Path) -> dict[str, str]:
    conf = settings_file(build)
    return {"tools/hillockd.conf": conf, "docs/man/hillockd.8": manual_page(conf), "docs/reference/settings.md": reference(conf),
            "docs/reference/command.md": output(build / "hillock", "manual", "markdown")}
