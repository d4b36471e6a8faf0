"""docs/reference/options.md. tests/e2e/scenarios/scenarios_options.py checks each name and default against its interface."""

import re
from typing import NamedTuple

from . import tables
from .tables import QueueSetting, read


class TaskOption(NamedTuple):
    """The names are separated by spaces if there are several. The first is the one to use, and the second is a released alias."""

    meaning: str
    default: str
    unit: str
    command: str
    http: str
    python: str
    c: str


QUEUES = "the queue's"
TASK_OPTIONS = [TaskOption(*row) for row in (
    ("The queue that the task waits in", "named like the type", "name", "--queue", "queue", "queue", "queue"),
    ("Priority, from 0 to 31. Higher is delivered first. In C it is 1 to 32, and 0 selects the default", "4", "number",
     "--priority", "priority", "priority", "priority"),
    ("Idempotency key. A repeat with the same type and key returns the first task", "none", "text", "--key", "key", "key", "key"),
    ("How long the idempotency key is remembered, at most 365 days", "the queue's or the broker's", "duration",
     "--key-window", "key-window", "key_window", "key_window_ms"),
    ("Tasks of one queue with the same key run one at a time, in order", "none", "text",
     "--order-key", "order-key", "order_key", "order_key"),
    ("A key, such as a customer id, to which the queue's [per-key limits](../guides/flow-control.md) apply", "none", "text",
     "--flow-key", "flow-key", "flow_key", "flow_key"),
    ("The units that each delivery takes from the queue's rate limits", "1", "number", "--cost", "cost", "cost", "cost"),
    ("While a task with this key has not finished, the submission returns that task", "none", "text",
     "--unique", "unique", "unique", "unique"),
    ("Replace the waiting task with this key, and start after the delay has passed without another submission", "none", "text",
     "--debounce", "debounce", "debounce", "debounce"),
    ("The longest time that repeated submissions can postpone a debounced task", "10 times the delay, at least `1m`", "duration",
     "--debounce-max", "debounce-max", "debounce_max", "debounce_max_ms"),
    ("Replace the waiting task with this key, and start after the running one has finished", "none", "text",
     "--latest", "latest", "latest", "latest"),
    ("With `latest`, also cancel the running task with this key", "off", "flag",
     "--cancel-running", "cancel-running", "cancel_running", "cancel_running"),
    ("The task does not start before this time has passed", "0", "duration", "--delay", "delay", "delay", "delay_ms"),
    ("The task expires if it has not started within this time", QUEUES, "duration", "--expires", "expires", "expires", "expires_ms"),
    ("Time limit of one attempt", "none", "duration",
     "--attempt-timeout --execution", "attempt-timeout execution", "attempt_timeout execution", "execution_ms"),
    ("Total time limit, including waiting and retries", "none", "duration",
     "--total-timeout --close", "total-timeout close", "total_timeout close", "close_ms"),
    ("The running task must report within this time, or the attempt fails", QUEUES, "duration",
     "--heartbeat", "heartbeat", "heartbeat", "heartbeat_ms"),
    ("Failed attempts after which the task becomes a dead letter", QUEUES, "number",
     "--max-attempts", "max-attempts", "max_attempts", "max_attempts"),
    ("How long the result is stored", f"{QUEUES}; in Python 600 seconds", "duration",
     "--retention", "retention", "retention", "retention_ms"),
    ("Deliver the task at most once. If its worker is lost, the task ends as `lost`", QUEUES, "flag",
     "--at-most-once --never-again", "at-most-once never-again", "at_most_once never_again", "never_again"),
    ("Deliver the task again if its worker is lost, even if the queue has `redelivery` `never`", QUEUES, "flag",
     "--at-least-once --again", "at-least-once again", "", "again"),
    ("A predicate that the worker's parameters must match, such as `vram_gb >= 40`", "any worker", "text",
     "--require", "require", "require", "requirements"),
    ("Only the worker with this identity gets the task", "any worker", "name", "--worker", "worker", "", "worker"),
    ("Prefer workers that have this name cached. The queue needs `selection` `hot`", "none", "text", "--hot", "hot", "hot", "hot"),
    ("Prefer the same worker for equal keys. The queue needs `selection` `sticky`", "none", "text",
     "--sticky", "sticky", "sticky", "sticky"),
    ("Refuse the task with NOT_DELIVERED if no connected worker matches it", "off", "flag",
     "--fail-fast", "fail-fast", "fail_fast", "fail_fast"),
    ("Start only after these tasks have finished", "none", "task ids", "--after", "after", "after", "after"),
    ("Run the task even if a task that it waits for has failed. The command and HTTP take `run` or `cancel`", "it is cancelled", "flag",
     "--on-failure", "on-failure", "after_failure", "run_on_failure"),
    ("The group that the task joins", "none", "name", "--group", "group", "group", "group"),
    ("Start only after all members of this group have finished", "none", "name",
     "--after-group", "after-group", "after_group", "after_group"),
    ("The number of members that the group will have", "those submitted so far", "number",
     "--group-size", "group-size", "group_size", "group_size"),
    ("A task that this client is running. The new task becomes its child", "none", "task id", "--parent", "", "parent", "parent"),
    ("What the task inherits from the running task that submits it", "trace, parent and flow key", "names", "", "", "inherit", ""),
    ("The task inherits the priority of the running task that submits it", "off", "flag", "", "", "inherit_priority", ""),
    ("Headers that the worker receives", "none", "names and values", "--header", "header", "headers", "headers"),
    ("A W3C trace context that the worker receives. Over HTTP, send the header `traceparent`", "none", "text", "", "", "trace", "trace"),
    ("A correlation id that the worker receives", "none", "text", "", "correlation", "", "correlation"),
    ("The fingerprint of the payload's schema, which is checked if the type has a policy", "none", "64 bits",
     "--fingerprint", "fingerprint", "fingerprint", "fingerprint"),
)]
UNITS = {"COUNT": "number", "SIZE": "bytes", "DURATION": "duration", "RATE": "rate", "PERIOD": "duration"}
PAGE = """\
# Task and queue options

<!-- Written by tools/generate.py from tools/generators/options.py and wire/base/queue_settings.h. -->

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
    return [f"{option.meaning}.", option.default, option.unit, *map(names, option[3:])]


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
