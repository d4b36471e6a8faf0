"""The forms in which the command, HTTP and apply take flow control. long_flow.py tests the limits with real workers.

Usage: run.py scenarios_flow_forms BUILD_DIR [TEST...]"""

import json
import re
from http.client import HTTPConnection

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from gateway import Gateway

LIMITS = {"concurrency": 50, "key_concurrency": 5, "rate": 100, "rate_period_ms": 1000, "key_rate": 10, "key_rate_period_ms": 60000,
          "fair": "key"}


def settings(broker, *names):
    present = broker.ask("queue", "show", "q")["settings"]
    return tuple(present[name] for name in names)


def shown(broker, title):
    return re.search(rf"(?m)^{title}  +(\S.*)$", broker.run("queue", "show", "q"))[1]


def scrape(broker):
    link = HTTPConnection("127.0.0.1", int(broker.wait_for(r"listening on http://127\.0\.0\.1:(\d+)\n")[1]), timeout=WAIT_S)
    link.request("GET", "/metrics")
    with link.getresponse() as answer:
        samples = [line.rsplit(" ", 1) for line in answer.read().decode().splitlines() if not line.startswith("#")]
    return {series: float(value) for series, value in samples}


def apply(broker, scratch, definitions, *options, status=0):
    (scratch / "file.json").write_text(json.dumps({"version": 1} | definitions))
    return broker.run("apply", "-f", scratch / "file.json", *options, status=status)


def a_rate_is_one_option_and_two_numbers(scratch):
    broker = Broker(scratch / "data")
    broker.run("queue", "create", "q")
    broker.run(*"queue set q --concurrency 50 --key-concurrency 5 --rate 100/s --key-rate 10/min --fair key".split())
    equal(settings(broker, *LIMITS), tuple(LIMITS.values()), "the settings in JSON")
    equal((shown(broker, "rate"), shown(broker, "key rate")), ("100/s", "10/min"), "the rates in the table")
    for text, printed in ("5/10s", "5/10s"), ("1k/60m", "1000/h"), ("10000/day", "10000/d"), ("3/2m", "3/2min"), ("7/1.5s", "7/1500ms"):
        broker.run("queue", "set", "q", "--rate", text, "--rate-burst", 2)
        equal(shown(broker, "rate"), printed, text)
    for text, cause in (("100", "a count and a period"), ("5/", "a count and a period"), ("/s", "a count and a period"),
                        ("5/100ms", "from 1s to 1d"), ("5/2d", "from 1s to 1d"), ("0/s", "use off"), ("3G/s", "at most")):
        contains(broker.run("queue", "set", "q", "--rate", text, status=1).stderr, cause)
    Gateway(broker.url).ask("PATCH", "/v1/queues/q?rate=off&key-rate=2/h")
    equal(settings(broker, "rate", "rate_period_ms", "rate_burst", "key_rate", "key_rate_period_ms"), (0, 1000, 0, 2, 3600000), "by HTTP")
    contains(broker.run("queue", "set", "q", "--rate-burst", 2, status=None).stderr, "rate_burst needs a rate limit")


def export_gives_back_what_was_applied(scratch):
    broker = Broker(scratch / "data")
    queue = {"name": "q", "fair": "key", "concurrency": 50, "rate": "100/s", "key_rate": "10/min", "key_rate_burst": 2,
             "key_limits": {"acme": {"concurrency": 0, "weight": 3}, "trial-*": {"rate": "100/d", "burst": 5}}}
    schedules = [{"name": "a", "every": "1d", "type": "q", "flow_key": "acme", "cost": 3, "latest": "k", "cancel_running": True},
                 {"name": "b", "every": "1d", "type": "q", "delay": "1s", "debounce": "k", "debounce_max": "1m"}]
    apply(broker, scratch, {"queues": [queue], "schedules": schedules})
    broker.run("schedule", "add", "c", "--every", "1d", "--type", "q", "--flow-key", "x", "--latest", "k")
    broker.run("schedule", "set", "c", "--flow-key", "", "--unique", "u")
    exported = json.loads(broker.run("export"))
    equal(exported["queues"][0] | queue, exported["queues"][0], "the queue")
    equal(exported["schedules"], [*schedules, {"name": "c", "every": "1d", "type": "q", "unique": "u"}], "the schedules")
    equal(json.loads(apply(broker, scratch, exported, "--dry-run", "--output=json"))["changes"], [], "the changes of a second run")
    contains(apply(broker, scratch, {"queues": [{"name": "q", "rate": 100}]}, status=1).stderr, "a count and a period")
    contains(apply(broker, scratch, {"schedules": [schedules[0] | {"unique": "u"}]}, status=1).stderr, "only one of")
    contains(apply(broker, scratch, {"schedules": [schedules[1] | {"delay": "0s"}]}, "--dry-run", status=1).stderr, "debounce needs")
    contains(apply(broker, scratch, {"queues": [{"name": "q", "key_limits": {"a": {"burst": 1}}}]}, status=1).stderr, "burst needs")
    contains(apply(broker, scratch, {"queues": [{"name": "q"}]}, "--dry-run"), "key_limits: ")
    equal(shown(broker, "key exceptions"), "acme --concurrency 0 --weight 3, trial-* --rate 100/d --burst 5", "after a dry run")
    apply(broker, scratch, {"queues": [{"name": "q"}]}, "--prune")
    equal(broker.ask("queue", "show", "q")["key_limits"], [], "omitted exceptions")
    equal(settings(broker, "concurrency", "key_rate", "key_rate_period_ms", "key_rate_burst"), (0, 0, 1000, 0), "omitted limits")


def the_demand_is_what_could_start_and_never_a_guess(scratch):
    broker = Broker(scratch / "data", flags=("--listen", "http://127.0.0.1:0"))
    gateway = Gateway(broker.url)
    h100 = 'hillock_queue_requirement_demand{vnet="default",queue="q",require="gpu == \\"H100\\""}'

    def demand(query=""):
        return gateway.ask("GET", f"/v1/queues/q/demand{query}").json["demand"]

    equal(demand(), 0, "of a queue that does not exist")
    broker.run("queue", "create", "q", "--key-concurrency", 2)
    for query, count in ("flow-key=a&require=gpu==H100", 5), ("require=vram_gb>=40", 3), ("", 1), ("delay=1h", 9):
        gateway.ask("POST", f"/v1/submit/q?{query}", b"1\n" * count, 202, headers={"Content-Type": "application/x-ndjson"})
    queries = "", "?require=gpu==%22H100%22", "?worker-params=gpu=A100,vram_gb=80", "?worker-params=", "?require=gpu==B200"
    equal([demand(query) for query in queries], [6, 2, 4, 1, 0], "in all and by filter")
    equal(scrape(broker)[h100], 2, "the series of a requirement")
    broker.run("queue", "set", "q", "--concurrency", 3)
    equal((demand(), scrape(broker)['hillock_queue_demand{vnet="default",queue="q"}']), (3, 3), "under a limit of the queue")
    broker.run("queue", "set", "q", "--rate", "1/min")
    broker.worker("q", "sleep 60")
    wait_until(lambda: broker.ask("queue", "show", "q")["leased"] == 1, "the task without a requirement runs")
    equal((demand(), demand(queries[1]), scrape(broker)[h100]), (1, 1, 1), "while other workers have used up the rate")
    broker.run("queue", "purge", "q", "--yes")
    equal(scrape(broker)[h100], 0, "the series of a requirement whose tasks are gone")
    gateway.ask("GET", "/v1/queues/q/demand?require=gpu==", status=400)


def contradicting_task_options_are_refused(scratch):
    broker = Broker(scratch / "data")
    for options, cause in (("--unique a --latest b", "only one of"), ("--cancel-running", "requires latest"),
                           ("--debounce-max 1s", "requires debounce"), ("--cost 0", "at least 1"), ("--flow-key " + "k" * 256, "255")):
        contains(broker.run("submit", "q", "-p", "x", *options.split(), status=1).stderr, cause)


if __name__ == "__main__":
    main([a_rate_is_one_option_and_two_numbers, export_gives_back_what_was_applied, the_demand_is_what_could_start_and_never_a_guess,
          contradicting_task_options_are_refused])
