"""What `hillock doctor` finds in queues. long_console_health.py has the slow tests, and the console's. Usage: BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import Broker, contains, equal, main, wait_until


def problems(broker: Broker, *options: object) -> set[tuple[str, str, str]]:
    rows = broker.ask("doctor", "--queues", *options)
    return {(one["problem"], one["vnet"], one["queue"]) for row in rows for one in row.get("findings", [])}


def submit(broker: Broker, queue: str, lines: list[str], *options: object) -> None:
    path = broker.data.parent / "lines"
    path.write_text("".join(f"{line}\n" for line in lines))
    broker.run("submit", queue, "--lines", "-f", path, *options)


def failures_count_by_their_recent_share(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    worker = broker.worker("mail", 'read code; exit "$code"', "--quiet")

    def after(codes: str) -> set[tuple[str, str, str]]:
        submit(broker, "mail", codes.split())
        wait_until(lambda: not any(map(broker.ask("queue", "show", "mail").get, ("ready", "leased"))), "an empty queue")
        return problems(broker)
    equal(after("0 " * 12 + "65 " * 3), set(), "a fifth has failed")
    equal(after("65"), {("failing", "default", "mail")}, "a quarter has failed, without dead letters")
    equal(after("0 " * 4), set(), "it has recovered")
    worker.kill_group()
    broker.run("queue", "create", "retried", "--backoff-min", "1h", "--backoff-max", "1h")
    submit(broker, "retried", ["x"])
    broker.worker("retried", "exit 1", "--quiet")
    submit(broker, "expired", ["x"], "--expires", "1ms")
    wait_until(lambda: problems(broker) == {("failing", "default", "retried"), ("failing", "default", "expired")}, "retries and expiry")


def stuck_tasks_are_found_in_every_vnet(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    worker = broker.worker("train", "cat", "-p", "gpu=1", "--quiet")
    broker.run("submit", "train", "--require", "gpu == 1", "--wait")
    equal({row["state"] for row in broker.ask("doctor", "--queues")}, {"ok"}, "an idle broker")
    broker.run("submit", "train", "--require", "gpu > 1")
    broker.run("submit", "held")
    broker.run("queue", "pause", "held")
    broker.run("submit", "far", "--vnet", "shop")
    equal(problems(broker), {("unfit", "default", "train"), ("paused", "default", "held"), ("no_worker", "shop", "far")}, "findings")
    contains(broker.run("doctor"), "far in namespace shop: no worker serves it")
    worker.kill_group()


def a_principal_is_told_what_was_not_checked(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    broker.run("submit", "secret")
    broker.run("submit", "far", "--vnet", "shop")
    admin, user = scratch / "admin", scratch / "user"
    admin.write_text(broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"])
    user.write_text(broker.ask("principal", "add", "bob", "--with-token", "--token-file", admin)["secret"])
    broker.run("acl", "add", "deny", "bob", "see", "secret", "--token-file", admin)
    equal(problems(broker, "--token-file", user), set(), "what bob may not see")
    skipped = {row["check"] for row in broker.ask("doctor", "--token-file", user) if row["detail"].startswith("not checked: ")}
    equal({"queues", "cluster", "disk"} - skipped, set(), "checks that bob cannot make")
    equal(len(problems(broker, "--token-file", admin)), 2, "the administrator's findings")


def rates(broker: Broker) -> dict[str, tuple[str, str]]:
    return {row["check"]: (row["state"], row["detail"]) for row in broker.ask("doctor") if row["check"].endswith(" rate")}


def a_rate_is_unknown_at_first_unless_it_is_already_too_high(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", keys_max=9, groups_max=9)
    broker.wait_for(r"the limits sustain, per second: .* keys \(kept for 1d\)")
    found, measured = rates(broker), broker.ask("stats")["rate_measured_seconds"]
    equal(list(found), ["key rate", "group rate", "result rate", "producer rate", "history rate"], "rows")
    if measured < 60:
        equal({state for state, _ in found.values()}, {"skip"}, "rates that are not measured yet")
    for name in "abc":
        broker.run("submit", "t", "--key", name, "--group", name)
    found = rates(broker)
    equal([check for check, (state, _) in found.items() if state == "warn"], ["key rate", "group rate"], f"warnings in {found}")
    stats = broker.ask("stats")
    equal(stats["keys_per_second"], stats["rate_keys_seen"], "the rate in the rows capacity and key rate")
    contains(found["group rate"][1], "(each stays 1d); new groups can be refused in about")


def only_a_new_store_gets_the_short_key_window(scratch: pathlib.Path) -> None:
    for store, settings, window in (("old", {}, "1d"), ("old", {"size": "auto"}, "1d"), ("new", {"size": "auto"}, "1h"),
                                    ("old", {"size": "auto", "key_window": "2m"}, "2m")):
        broker = Broker(scratch / store, **settings)
        broker.run("submit", "t")
        contains(rates(broker)["key rate"][1], f"(each stays {window})")
        broker.end(signal.SIGTERM)


def a_full_limit_is_reported_although_nothing_is_added(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", keys_max=2)
    for key in "ab":
        broker.run("submit", "t", "--key", key)
    broker.end(signal.SIGTERM)
    state, detail = rates(Broker(scratch / "data", keys_max=2))["key rate"]
    equal(state, "warn", detail)
    contains(detail, "can be refused now")


def a_reload_says_that_a_window_of_a_day_needs_a_restart(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", size="auto")
    with (scratch / "data.conf").open("a") as file:
        file.write("key_window = 1d\n")
    broker.process.send_signal(signal.SIGHUP)
    broker.wait_for("these need a restart: key_window")


if __name__ == "__main__":
    main([failures_count_by_their_recent_share, stuck_tasks_are_found_in_every_vnet, a_principal_is_told_what_was_not_checked,
          a_rate_is_unknown_at_first_unless_it_is_already_too_high, only_a_new_store_gets_the_short_key_window,
          a_full_limit_is_reported_although_nothing_is_added, a_reload_says_that_a_window_of_a_day_needs_a_restart])
