"""docs/reference/options.md. tests/e2e/scenarios/scenarios_options.py checks each name and default against its interface."""

import re

from . import tables
from .tables import QueueSetting, read
from .task_options import TASK_OPTIONS, TaskOption

UNITS = {"COUNT": "number", "SIZE": "bytes", "DURATION": "duration", "RATE": "rate", "PERIOD": "duration"}
PAGE = """\
# Task and queue options

<!-- Written by tools/generate.py from tools/generators/task_options.py and wire/base/queue_settings.h. -->

A task option applies to one task, and you set it when you submit the task. A queue setting applies to all tasks in the queue. If both
exist, the task's value is used. An empty cell means that the interface does not have the option. A name in parentheses is an older
name for the same option, and it still works. The guides for [TypeScript](../guides/typescript.md#submit-tasks) and
[Go](../guides/go.md#options) list the names in those libraries.

| interface | task option | queue setting | a duration is |
|---|---|---|---|
| command | `hillock submit mail --delay 30s` | `hillock queue set mail --lease 30s` | a number with a unit: `ms`, `s`, `m`, `h` or `d` |
| HTTP | `POST /v1/submit/mail?delay=30s` | `PATCH /v1/queues/mail?lease=30s` | the same as in the command |
| Python | `client.submit("mail", delay=30)` | `client.request("queue set", "mail", settings={{"lease_ms": 30000}})` | \
seconds or a `timedelta`; milliseconds if the name ends in `_ms` |
| C | a field of `struct hlk_submit_options` | a field of `struct hlk_queue_settings` | milliseconds |

## Task options

For a duration, and for the number of attempts, 0 selects the default in the table. In Python, `retention=0` selects the queue's setting.

| meaning | default | unit | command | HTTP | Python | C |
|---|---|---|---|---|---|---|
{tasks}
## Queue settings

A new queue gets the default in the table. If there is a [broker setting](settings.md) in the last column, it replaces that default.
In Python and C you give a word as its position in the list, starting at 0. The column "apply" has the name in the files of
[`hillock apply`](../operate/definitions.md).

In C, `hlk_queue_configure` and `hlk_queue_get` take every setting by the name in the column "Python". The column "C" lists the settings
that are also fields of `struct hlk_queue_settings`. Start that struct from `HLK_QUEUE_UNCHANGED`, which sets every field to -1.

A rate is a count and a period from one second to one day, such as `100/s`, `10/min`, `5/10s`, `1000/h` or `10000/d`. `0` or `off` removes
the limit, and its burst. In Python, in C and in JSON output, the count and the period are two numbers.

| meaning | default | unit | command | HTTP | Python | C | apply | broker setting |
|---|---|---|---|---|---|---|---|---|
{queues}
The weights for `fair` are set separately: with `--weight PATTERN=N` in the command, `weight` over HTTP, `hlk_queue_weigh` in C, and
`weights` in a file. So are the [exceptions for some flow keys](../guides/flow-control.md#make-exceptions-for-some-keys).
"""


def names(text: str) -> str:
    return " ".join(f"(`{name}`)" if index else f"`{name}`" for index, name in enumerate(text.split()))


def task_row(option: TaskOption) -> list[str]:
    unit = option.unit or ("number" if option.kind == "count" else option.kind)
    command = " ".join(f"--{name}" for name in option.flags)
    return [f"{option.meaning}.", option.default, unit, *map(names, (command, " ".join(option.parameters), option.python, option.c))]


def default_of(setting: QueueSetting) -> str:
    value = int(setting.default)
    if setting.kind in ("DURATION", "PERIOD") and value:
        units = ("d", 86400000), ("h", 3600000), ("m", 60000), ("s", 1000), ("ms", 1)
        return next(f"{value // size}{unit}" for unit, size in units if value % size == 0)
    return setting.words[value] if setting.words else str(value)


def queue_row(setting: QueueSetting) -> list[str]:
    public = re.findall(r"(?s)struct hlk_queue_settings \{(.*?)\};", re.sub(r"(?s)/\*.*?\*/", "", read("clientlib/hillock_admin.h")))[0]
    in_broker = [one.name for one in tables.broker_settings() if one.member == f"tasks.defaults.{setting.name}"]
    zero = f" 0: {setting.values}." if setting.values and not setting.words else ""
    unit = ", ".join(f"`{word}`" for word in setting.words) or UNITS[setting.kind]
    in_c = setting.name if re.search(rf"\b{setting.name}\b", public) else ""
    option, key = ("", "") if setting.kind == "PERIOD" else (setting.option, setting.key)
    return [f"{setting.help}.{zero}", f"`{default_of(setting)}`", unit,
            *map(names, (option and f"--{option}", option, setting.name, in_c, key, "".join(in_broker)))]


def table(rows: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(cells)} |\n" for cells in rows)


def files() -> dict[str, str]:
    tasks, queues = [task_row(one) for one in TASK_OPTIONS], [queue_row(one) for one in tables.queue_settings()]
    return {"docs/reference/options.md": PAGE.format(tasks=table(tasks), queues=table(queues))}
