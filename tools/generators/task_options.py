"""The options of a task, one row for each. docs/recipes.md shows how to add one.

task_option_lists.py makes the lists of the command, the gateway, the console, the outbox and the C library from these rows, and
options.py makes the reference. tests/e2e/scenarios/scenarios_options.py checks each name and default against its interface.

Where a column has two names, the first is the one to use, and the second is a released alias."""

from typing import NamedTuple, Optional


class Flag(NamedTuple):
    """The option of `hillock submit`. tools/cmd/args.h explains the columns, and args.c has the aliases."""

    names: str
    value: str
    help: str
    letter: str = ""
    kind: str = ""  # only if that of the row is "own"
    standard: Optional[str] = None  # None: 0 for a number, else nothing
    min: str = "0"
    max: str = "0"


class Shown(NamedTuple):
    """The field of `task show` and `schedule show`, if the option is set."""

    title: str
    description: str  # in the OpenAPI document
    label: Optional[str] = None  # in the console. None: the title. "": the console shows it in another way
    key: str = ""  # in JSON, if that is not the name in C


class Form(NamedTuple):
    """The field of the console's form that submits a task."""

    label: str
    placeholder: str = ""
    hint: str = ""


class TaskOption(NamedTuple):
    c: str  # the member of struct hlk_submit_options. A field of TaskHead with this name gets its value
    kind: str  # text, count, duration or flag. With "own", each interface converts the value by hand
    meaning: str
    default: str = "none"
    unit: str = ""  # in the reference, if the kind does not give it
    python: str = ""
    http: Optional[str] = None  # None: as in the command
    apply: str = ""  # its key in a schedule of `hillock apply`
    outbox: bool = False  # the outbox takes it, under its name in C
    limit: str = "LIMIT_KEY_BYTES"  # of a text
    command: Optional[Flag] = None
    schedule: str = ""  # its help, if `hillock schedule` has it too
    shown: Optional[Shown] = None
    form: Optional[Form] = None

    @property
    def flags(self) -> list[str]:
        return self.command.names.split() if self.command else []

    @property
    def parameters(self) -> list[str]:
        """Its names over HTTP."""
        return self.flags if self.http is None else self.http.split()


QUEUES = "the queue's"
TASK_OPTIONS = [
    TaskOption(
        "queue", "text", "The queue that the task waits in",
        default="named like the type", unit="name", python="queue", apply="queue", outbox=True, limit="LIMIT_NAME_BYTES",
        command=Flag(
            "queue", "QUEUE", "Queue to submit to. Default: the queue that the type is bound to, else the queue named after the type",
            letter="q",
        ),
        schedule="Queue to submit to. Default: the queue that the type is bound to, else the queue named after the type",
        form=Form("Queue", placeholder="that of the type"),
    ),
    TaskOption(
        "priority", "own", "Priority, from 0 to 31. Higher is delivered first. In C it is 1 to 32, and 0 selects the default",
        default="4", unit="number", python="priority", outbox=True,
        command=Flag(
            "priority", "N", "Priority from 0 to 31. Higher priorities are delivered first", kind="count", standard="4",
            max="LIMIT_PRIORITY",
        ),
        schedule="Priority from 0 to 31. Higher priorities are delivered first. Default: 4",
        form=Form("Priority, 0 to 31", placeholder="4"),
    ),
    TaskOption(
        "key", "text", "Idempotency key. A repeat with the same type and key returns the first task",
        python="key", outbox=True,
        command=Flag("key", "KEY", "Idempotency key. Submitting the same key again returns the existing task", letter="k"),
        form=Form("Idempotency key"),
    ),
    TaskOption(
        "key_window_ms", "duration", "How long the idempotency key is remembered, at most 365 days",
        default="the queue's or the broker's", python="key_window", outbox=True,
        command=Flag(
            "key-window", "D", "How long to remember the idempotency key, at most 365d. 0 uses the queue's or the broker's setting",
        ),
        shown=Shown("key window", "The task's own window for its idempotency key, in milliseconds."),
        form=Form("Key window", placeholder="as in 1h"),
    ),
    TaskOption(
        "order_key", "text", "Tasks of one queue with the same key run one at a time, in order",
        python="order_key", apply="order_key", outbox=True,
        command=Flag("order-key", "KEY", "Run tasks with the same key in order, one at a time"),
        shown=Shown("ordering key", "The ordering key."),
    ),
    TaskOption(
        "flow_key", "text", "A key, such as a customer id, to which the queue's [per-key limits](../guides/flow-control.md) apply",
        python="flow_key", apply="flow_key", outbox=True,
        command=Flag("flow-key", "KEY", "Key, such as a customer ID, to which the queue's per-key limits and fair shares apply"),
        schedule="Flow key of each task. An empty key removes it",
        shown=Shown("flow key", "The flow key.", label=""),
        form=Form("Flow key", placeholder="such as a customer id"),
    ),
    TaskOption(
        "cost", "count", "The units that each delivery takes from the queue's rate limits",
        default="1", python="cost", apply="cost", outbox=True,
        command=Flag(
            "cost", "N", "Units that each delivery takes from the queue's rate limits. Default: 1", standard="", min="1", max="INT32_MAX",
        ),
        schedule="Units that each delivery takes from the queue's rate limits. Default: 1",
        shown=Shown("cost", "Units that each delivery takes from the rate limits."),
        form=Form("Cost, for rate limits", placeholder="1"),
    ),
    TaskOption(
        "unique", "text", "While a task with this key has not finished, the submission returns that task",
        python="unique", apply="unique", outbox=True,
        command=Flag("unique", "KEY", "While a task with this key has not finished, return that task instead of a new one"),
        schedule="Submit no task while one with this key has not finished. An empty key removes the option",
        form=Form("Unique key", hint="Not submitted while a task with this key is unfinished."),
    ),
    TaskOption(
        "topic", "own", "With `unique`, send a [message](../guides/steps.md) with this topic to the task that has the key, which may be "
                        "the new one",
        unit="text",
        command=Flag(
            "topic", "TOPIC", "With --unique, send a message with this topic to the task that has the key, which may be the new one",
            kind="text",
        ),
    ),
    TaskOption(
        "message", "own", "The payload of that message. It shares 16 KiB with the other options and the headers",
        default="empty", unit="bytes; in Python a topic and a value", python="message",
        command=Flag("message", "TEXT", "With --topic, the payload of the message. It shares 16 KiB with the other options", kind="any"),
    ),
    TaskOption(
        "debounce", "text", "Replace the waiting task with this key, and start after the delay has passed without another submission",
        python="debounce", apply="debounce", outbox=True,
        command=Flag(
            "debounce", "KEY", "Replace the waiting task with this key, and start after --delay has passed without another submission",
        ),
        schedule="Replace the waiting task with this key, and start after --delay has passed without another run. An empty key "
                 "removes the option",
        form=Form("Debounce key", hint="Replaces a task with this key that has not started, and starts the delay again."),
    ),
    TaskOption(
        "debounce_max_ms", "duration", "The longest time that repeated submissions can postpone a debounced task",
        default="10 times the delay, at least `1m`", python="debounce_max", apply="debounce_max", outbox=True,
        command=Flag(
            "debounce-max", "D",
            "With --debounce, the longest time that repeated submissions can postpone the start. 0 means 10 times --delay, at least 1m",
        ),
        schedule="With --debounce, the longest time that further runs can postpone the start. Default: 10 times --delay, at least 1m",
        shown=Shown("debounce limit", "The longest time that a debounce postpones the start, in milliseconds.", label="Longest debounce"),
        form=Form("Longest debounce", placeholder="as in 5m"),
    ),
    TaskOption(
        "latest", "text", "Replace the waiting task with this key, and start after the running one has finished",
        python="latest", apply="latest", outbox=True,
        command=Flag("latest", "KEY", "Replace the waiting task with this key, and start after the running one has finished"),
        schedule="Replace the waiting task with this key. An empty key removes the option",
        form=Form("Latest-wins key", hint="Replaces a waiting task with this key, and runs after a running one."),
    ),
    TaskOption(
        "cancel_running", "flag", "With `latest`, also cancel the running task with this key",
        default="off", python="cancel_running", apply="cancel_running", outbox=True,
        command=Flag("cancel-running", "", "With --latest, also cancel the running task with this key"),
        schedule="With --latest, also cancel the running task with this key",
        form=Form("Latest wins: cancel the running task"),
    ),
    TaskOption(
        "delay_ms", "duration", "The task does not start before this time has passed",
        default="0", python="delay", apply="delay", outbox=True,
        command=Flag("delay", "D", "Deliver the task no earlier than this long from now"),
        schedule="With --debounce, the quiet time after which the task starts",
        shown=Shown("delay", "The delay in milliseconds."),
        form=Form("Delay", placeholder="as in 30s"),
    ),
    TaskOption(
        "expires_ms", "duration", "The task expires if it has not started within this time",
        default=QUEUES, python="expires", apply="expires", outbox=True,
        command=Flag("expires", "D", "Expire the task if it has not started this long from now. 0 uses the queue's setting"),
        schedule="Expire a task that has not started within this time. 0 uses the queue's setting",
        shown=Shown("expires after", "How long the task may wait for its start, in milliseconds.", key="expires_after_ms"),
    ),
    TaskOption(
        "execution_ms", "duration", "Time limit of one attempt",
        python="attempt_timeout execution", apply="execution", outbox=True,
        command=Flag("attempt-timeout execution", "D", "Time limit for one attempt. 0 means no limit"),
        shown=Shown("attempt timeout", "The time limit of one attempt, in milliseconds.", label="Timeout per attempt"),
    ),
    TaskOption(
        "close_ms", "duration", "Total time limit, including waiting and retries",
        python="total_timeout close", apply="close", outbox=True,
        command=Flag("total-timeout close", "D", "Time limit for the whole task, including waiting and retries. 0 means no limit"),
        shown=Shown("total timeout", "The time limit of the whole task, in milliseconds."),
    ),
    TaskOption(
        "heartbeat_ms", "duration", "The running task must report within this time, or the attempt fails",
        default=QUEUES, python="heartbeat", apply="heartbeat", outbox=True,
        command=Flag("heartbeat", "D", "The worker must send a heartbeat for the task at least this often. 0 uses the queue's setting"),
        shown=Shown("heartbeat", "How often its worker must report, in milliseconds."),
    ),
    TaskOption(
        "max_attempts", "count", "Failed attempts after which the task becomes a dead letter",
        default=QUEUES, python="max_attempts", apply="max_attempts", outbox=True,
        command=Flag("max-attempts", "N", "Maximum number of failed attempts. 0 uses the queue's setting", max="65535"),
        schedule="Maximum number of failed attempts. 0 uses the queue's setting",
    ),
    TaskOption(
        "retention_ms", "duration", "How long the result is stored",
        default="the queue's; in Python 600 seconds", python="retention", apply="retention", outbox=True,
        command=Flag("retention", "D", "How long to keep the result. 0 uses the queue's setting, which by default keeps no results"),
        schedule="How long to keep each result. 0 uses the queue's setting",
        shown=Shown("retention", "How long its result is stored, in milliseconds."),
    ),
    TaskOption(
        "never_again", "flag", "Deliver the task at most once. If its worker is lost, the task ends as `lost`",
        default=QUEUES, python="at_most_once never_again", outbox=True,
        command=Flag("at-most-once never-again", "", "Deliver the task at most once. If its worker is lost, the task ends as lost"),
    ),
    TaskOption(
        "again", "flag", "Deliver the task again if its worker is lost, even if the queue has `redelivery` `never`",
        default=QUEUES, outbox=True,
        command=Flag("at-least-once again", "", "Deliver the task again if its worker is lost, even if the queue has --redelivery never"),
    ),
    TaskOption(
        "requirements", "text", "A predicate that the worker's parameters must match, such as `vram_gb >= 40`",
        default="any worker", python="require", apply="require", outbox=True, limit="LIMIT_PREDICATE_BYTES",
        command=Flag("require", "PREDICATE", "Deliver only to workers whose parameters match, such as 'vram_gb >= 40'"),
        shown=Shown("requirements", "What a worker must offer.", label="Workers must meet"),
        form=Form("Workers must meet", placeholder="a predicate"),
    ),
    TaskOption(
        "worker", "text", "Only the worker with this identity gets the task",
        default="any worker", unit="name", limit="LIMIT_NAME_BYTES",
        command=Flag("worker", "IDENTITY", "Deliver only to the worker with this identity"),
    ),
    TaskOption(
        "hot", "text", "Prefer workers that have this name cached. The queue needs `selection` `hot`",
        python="hot", apply="hot", outbox=True, limit="LIMIT_NAME_BYTES",
        command=Flag("hot", "NAME", "Prefer workers that have this item cached (cache affinity). Needs queue set --selection hot"),
        shown=Shown("hot", "What a worker should have in its cache.", label="Cache affinity"),
    ),
    TaskOption(
        "sticky", "text", "Prefer the same worker for equal keys. The queue needs `selection` `sticky`",
        python="sticky", apply="sticky", outbox=True,
        command=Flag("sticky", "KEY", "Prefer the same worker for tasks with the same key. Needs queue set --selection sticky"),
        shown=Shown("sticky key", "The key for sticky selection."),
    ),
    TaskOption(
        "fail_fast", "flag", "Refuse the task with NOT_DELIVERED if no connected worker matches it",
        default="off", python="fail_fast", apply="fail_fast",
        command=Flag("fail-fast", "", "Refuse the task immediately if no connected worker, busy or idle, could take it"),
        shown=Shown("fail fast", "True if it is refused when no worker matches."),
    ),
    TaskOption(
        "after", "own", "Start only after these tasks have finished",
        unit="task ids", python="after",
        command=Flag("after", "ID[,ID...]", "Start only after these tasks have finished. See --on-failure", kind="text"),
    ),
    TaskOption(
        "run_on_failure", "own", "Run the task even if a task that it waits for has failed. The command and HTTP take `run` or `cancel`",
        default="it is cancelled", unit="flag", python="after_failure",
        command=Flag(
            "on-failure", "cancel|run", "What happens to the task, or to the callback, if a task that it waits for does not succeed",
            kind="choice", standard="cancel",
        ),
    ),
    TaskOption(
        "group", "text", "The group that the task joins",
        unit="name", python="group", limit="LIMIT_NAME_BYTES",
        command=Flag("group", "NAME", "Add the task to this group. The first member creates the group"),
    ),
    TaskOption(
        "after_group", "text", "Start only after all members of this group have finished",
        unit="name", python="after_group", limit="LIMIT_NAME_BYTES",
        command=Flag("after-group", "NAME", "Start only after all members of this group have finished"),
    ),
    TaskOption(
        "group_size", "count", "The number of members that the group will have",
        default="those submitted so far", python="group_size",
        command=Flag("group-size", "N", "With --after-group, the number of members to wait for. 0 means the current members"),
        shown=Shown("group size", "The number of members of the group that it waits for."),
    ),
    TaskOption(
        "parent", "count", "A task that this client is running. The new task becomes its child. Over HTTP, give its lease",
        unit="task id", python="parent", http="parent",
        command=Flag("parent", "ID", "Make it a subtask of this task, which this client or program runs. 0 means none"),
    ),
    TaskOption(
        "", "own", "What the task inherits from the running task that submits it",
        default="trace, parent and flow key", unit="names", python="inherit",
    ),
    TaskOption(
        "", "own", "The task inherits the priority of the running task that submits it",
        default="off", unit="flag", python="inherit_priority",
    ),
    TaskOption(
        "headers", "own", "Headers that the worker receives",
        unit="names and values", python="headers", outbox=True,
        command=Flag("header", "NAME=VALUE", "Header to send to the worker. Repeatable", letter="H", kind="list"),
        form=Form("Header", placeholder="order=17"),
    ),
    TaskOption(
        "trace", "text", "A W3C trace context that the worker receives. Over HTTP, send the header `traceparent`",
        python="trace", apply="trace", outbox=True, limit="LIMIT_NAME_BYTES",
        shown=Shown("trace", "The trace context."),
    ),
    TaskOption(
        "correlation", "text", "A correlation id that the worker receives",
        http="correlation", apply="correlation", outbox=True, limit="LIMIT_NAME_BYTES",
        shown=Shown("correlation", "The correlation id.", label="Correlation id"),
    ),
    TaskOption(
        "fingerprint", "own", "The fingerprint of the payload's schema, which is checked if the type has a policy",
        unit="64 bits", python="fingerprint", outbox=True,
        command=Flag("fingerprint", "HEX", "Fingerprint of the payload's schema, as hillock type show prints it", kind="text"),
    ),
]
