"""Waits for replaced tasks, debounce in schedules, and what doctor says about shared limits. Usage: BUILD_DIR [TEST...]"""

import json
import pathlib
import signal

from broker import Broker, contains, equal, main, wait_until


def a_wait_for_a_replaced_task_gets_the_result_of_its_replacement(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    first = broker.ask("submit", "render", "--payload", "old", "--latest", "page", "--retention", "1h")["id"]
    second = broker.ask("submit", "render", "--payload", "newer", "--latest", "page")["id"]
    broker.ask("submit", "render", "--payload", "newest", "--latest", "page")
    contains(broker.run("task", "why", first), f"replaced by task {second}")
    broker.end(signal.SIGKILL)
    broker = Broker(scratch / "data")
    equal(broker.ask("queue", "show", "render")["ready"], 1, "tasks that wait")
    worker = broker.worker("render", "cat", "--quiet")
    for task in first, second:
        contains(broker.run("task", "wait", task), "newest")
    worker.end(signal.SIGTERM)


def doctor_warns_before_a_shared_limit_refuses(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", keys_max=5, queues_max=5)

    def limits() -> tuple[str, str]:
        return next((row["state"], row["detail"]) for row in broker.ask("doctor", "--queues") if row["check"] == "capacity")
    equal(limits()[0], "ok", "an empty broker")
    broker.run("submit", "q0", "--key", "k")
    contains(limits()[1], "at the current rate")
    for i in 1, 2, 3:
        broker.run("submit", f"q{i}", "--key", "k")
    state, detail = limits()
    equal(state, "warn", "four of five")
    contains(detail, "keys 4 of 5")
    contains(detail, "queues 4 of 5")


def the_limits_of_flow_control_and_of_the_history_are_reported(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", history_max="64MiB")
    limits = {f"k{i}{'*' * (i < 60)}": {"weight": 2} for i in range(70)}
    (scratch / "q.json").write_text(json.dumps({"queues": [{"name": "q", "key_concurrency": 1, "key_limits": limits}]}))
    broker.run("apply", "-f", scratch / "q.json")
    broker.run("submit", "q", "--flow-key", "acme")
    stats = broker.ask("stats")
    for name, used in ("flow_keys", 1), ("flow_exceptions", 70), ("queue_exceptions", 70), ("queue_prefixes", 60):
        equal(stats[f"limit_{name}_used"], used, name)
    equal((stats["limit_history_max"], stats["limit_history_backlog_max"]), (64 << 20, 16 << 20), "the limits of the history")
    contains(broker.run("doctor", "--queues"), "nearly used up: queue_prefixes 60 of 64")


def a_schedule_takes_debounce(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    add = "schedule", "add", "s", "--every", "1d", "--type", "t"
    for options, cause in (("--debounce k", "requires a delay"), ("--delay 1h", "needs --debounce"),
                           ("--debounce k --delay 1h --debounce-max 1m", "shorter than the delay")):
        contains(broker.run(*add, *options.split(), status=1).stderr, cause)
    shown = broker.ask(*add, "--debounce", "k", "--delay", "1h", "--debounce-max", "2h", "--retention", "10m")
    equal((shown["dedup"], shown["delay_ms"], shown["debounce_max_ms"]), ("debounce", 3600000, 7200000), "the options")
    for _ in range(2):
        broker.run("schedule", "run", "s")
    wait_until(lambda: broker.ask("queue", "show", "t")["cancelled_total"] == 1, "the second run to replace the first")
    equal(broker.ask("task", "show", 2)["retention_ms"], 600000, "the retention")
    shown = broker.ask("schedule", "set", "s", "--debounce", "")
    equal((shown.get("dedup"), shown.get("delay_ms")), (None, None), "the options without debounce")


if __name__ == "__main__":
    main([a_wait_for_a_replaced_task_gets_the_result_of_its_replacement, doctor_warns_before_a_shared_limit_refuses,
          the_limits_of_flow_control_and_of_the_history_are_reported, a_schedule_takes_debounce])
