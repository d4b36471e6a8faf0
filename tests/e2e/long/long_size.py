"""size = auto under load, on a broker whose clock runs fast. It needs helm and PyYAML.

Usage: run.py long_size BUILD_DIR [TEST...]. SIZE_HOURS sets how long the chart's defaults are run; the default is 3, and 48 is two days."""

import os
import pathlib
import re
import select
import signal
import subprocess

from broker import BUILD, FAST, Broker, contains, equal, main, offline, wait_until
from chart import render
from cluster import Cluster
from long_upgrade import Mixed, release

SECONDS = int(float(os.environ.get("SIZE_HOURS", "3")) * 3600)
TASKS_PER_SECOND = 525  # 500, and the callbacks of half of 50 groups


def printed(*options: str) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+) = (.*)$", offline("--config=-/nonexistent", "--print-config", *options).stdout))


def bytes_of(size: str) -> int:
    number, unit = re.findall(r"(\d+)([MG])i", size)[0]
    return int(number) << (20 if unit == "M" else 30)


def start(scratch: pathlib.Path, **settings: str) -> Broker:
    """A broker with the product's defaults in place of the tests' small ones, and a clock that steady_load moves."""
    clock, defaults = scratch / "clock", printed("--size=auto", f"--memory-cap={settings['memory_cap']}")
    if not clock.exists():
        clock.write_bytes(bytes(8))
    before = ["env", f"LD_PRELOAD={BUILD}/tests/libstepped_clock.so", f"STEPPED_CLOCK={clock}"]
    return Broker(scratch / "data", before, **({key: defaults[key] for key in FAST} | settings))


def load(broker: Broker, seconds: int, every: int, callback_percent: int = 100) -> None:
    """Reads the broker's log meanwhile, so that its pipe never fills."""
    command = [BUILD / "tests/steady_load", broker.url, broker.data.parent / "clock", str(seconds), str(every), str(callback_percent)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as client:
        while client.poll() is None and broker.process.poll() is None:
            if select.select([broker.process.stderr], [], [], 0.2)[0]:
                broker.text += os.read(broker.process.stderr.fileno(), 65536).decode(errors="replace")
        client.kill()
        said = client.communicate()[1]
    equal((client.returncode, said), (0, ""), f"the load; the broker said {broker.text[-2000:]}")


def rate_rows(broker: Broker) -> dict[str, dict[str, str]]:
    return {row["check"]: row for row in broker.ask("doctor") if row["check"].endswith(" rate")}


def the_defaults_of_the_chart_sustain_500_tasks_a_second(scratch: pathlib.Path) -> None:
    spec = render()["StatefulSet", "hillock"]["spec"]
    container = spec["template"]["spec"]["containers"][0]
    limit = bytes_of(container["resources"]["limits"]["memory"])
    volume = bytes_of(spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"])
    settings = {one["name"].removeprefix("HILLOCKD_").lower(): one["value"] for one in container["env"]
                if re.match("HILLOCKD_(?!NODE|DATA|LISTEN|TLS_|ADMIN_TOKEN|CLUSTER)", one["name"])}
    # This broker has neither the pod's cgroup nor its volume. test_container checks that these two settings have the same effect.
    defaults = printed()
    assert volume // 4 <= bytes_of(defaults["history_max"])
    broker = start(scratch, **({"memory_cap": f"{limit >> 21}MiB", "history_max": defaults["history_max"]} | settings))
    load(broker, SECONDS, 10, 50)
    stats, rows = broker.ask("stats"), rate_rows(broker)
    peak = int(re.findall(r"VmHWM:\s+(\d+) kB", pathlib.Path(f"/proc/{broker.process.pid}/status").read_text())[0]) << 10
    disk = sum(file.stat().st_size for file in broker.data.rglob("*"))
    print(f"{stats['tasks_done_total']} tasks; peak memory {peak >> 20} MiB of {limit >> 20}; disk {disk >> 20} MiB of {volume >> 20}")
    print(*(f"{check}: {row['state']}: {row['detail']}" for check, row in rows.items()), sep="\n")
    equal(stats["tasks_done_total"], SECONDS * TASKS_PER_SECOND, "finished tasks")
    equal((stats["memory_refused_total"], stats["memory_paused_total"], stats["history_dropped_total"]), (0, 0, 0), "signs of overload")
    assert 2 * peak < limit, "a checkpoint's process may copy every page"
    assert disk + bytes_of(defaults["cluster_keep"]) < volume
    for figure, per_second, stays in (("tasks_keys", TASKS_PER_SECOND, [3600]), ("tasks_retained", TASKS_PER_SECOND, [600]),
                                      ("tasks_groups", 25, [600, 3600])):
        assert 0.9 < stats[figure] / sum(per_second * min(stay, SECONDS) for stay in stays) < 1.05, f"{figure} is {stats[figure]}"
    contains(rows["group rate"]["detail"], "(each stays 35m)")
    equal({rows[f"{name} rate"]["state"] for name in ("key", "group", "result", "producer")}, {"ok"}, "doctor")


def a_callback_that_comes_too_late_is_refused(scratch: pathlib.Path) -> None:
    broker = start(scratch, size="auto", memory_cap="1GiB")
    broker.run("submit", "t.Part", "--group", "g")
    broker.run("work", "t.Part", "--exec", "true", "--count", 1)
    contains(rate_rows(broker)["group rate"]["detail"], "can sustain 64.7/s (each stays 1h)")
    with (scratch / "clock").open("r+b") as clock:
        clock.write((3700 * 10**9).to_bytes(8, "little"))
    wait_until(lambda: broker.ask("stats")["tasks_groups"] == 0, "an idle broker forgets the group")
    for ending in signal.SIGKILL, signal.SIGTERM, signal.SIGTERM:
        refused = broker.run("submit", "t.Sum", "--after-group", "g", "--group-size", 1, status=None)
        contains(refused.stderr, 'group "g" was forgotten')
        broker.end(ending)
        broker = start(scratch, size="auto", memory_cap="1GiB")


def doctor_warns_an_hour_before_keys_are_refused(scratch: pathlib.Path) -> None:
    broker = start(scratch, size="auto", memory_cap="1GiB", key_window="1d", keys_max="2700000")
    load(broker, 400, 10)  # one tenant's 2,400,000 keys last for 4,360 seconds
    row = rate_rows(broker)["key rate"]
    equal(row["state"], "warn", row["detail"])
    contains(row["detail"], "can sustain 27.8/s (each stays 1d); for the tenant that has the most, "
                            "new idempotency keys can be refused in about 1.")


def a_large_size_outlives_a_restart_on_a_small_one(scratch: pathlib.Path) -> None:
    def counts() -> list[int]:
        stats = broker.ask("stats")
        return [stats[name] for name in ("tasks_keys", "tasks_retained", "tasks_groups")]

    broker = start(scratch, size="auto", memory_cap="64GiB")
    load(broker, 160, 1)
    stored = [160_000, 160_000, 80_000]
    wait_until(lambda: counts() == stored, "all results")
    broker.end(signal.SIGKILL)
    for cap in "64GiB", "64GiB", "300MiB":  # from the log, from a checkpoint, and with less room than there are groups
        broker = start(scratch, size="auto", memory_cap=cap)
        broker.run("submit", "other.Work", "--group", f"new-{broker.port}")
        stored[2] += 1
        equal(counts(), stored, f"keys, results and groups with {cap}")
        broker.end(signal.SIGTERM)
    contains(broker.text, "allows groups_max = 76800, but the store keeps 8000000")


def a_new_cluster_shortens_the_time_of_groups_once_every_node_is_upgraded(scratch: pathlib.Path) -> None:
    def stay_seconds(group: str) -> float:
        cluster.run("submit", "t.Work", "--group", group)
        return float(cluster.ask("stats", at="b")["rate_groups_stay_seconds"])

    cluster = Mixed(scratch, release("0.3.0"))
    for name in "ab":
        cluster.old.remove(name)
        cluster.start(name, size="auto")
    cluster.start("c").whole()
    cluster.lead("b")
    equal(stay_seconds("mixed"), 86400, "the time of a group beside a node of 0.3.0")
    cluster.end("c", signal.SIGTERM)
    cluster.old.remove("c")
    cluster.start("c", size="auto").whole()
    cluster.lead("a")
    cluster.lead("b")
    equal(stay_seconds("upgraded"), 3600, "the time of a group after the upgrade")


def a_failover_keeps_the_window_and_applies_the_logged_groups(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch, size="auto")
    for name, settings in ("a", {"groups_max": "2", "key_window": "2h"}), ("b", {"groups_max": "3"}), ("c", {"groups_max": "1"}):
        cluster.start(name, **settings)
    cluster.whole()
    cluster.lead("a")
    for group in "xy":
        cluster.run("submit", "t.Work", "--group", group)
    contains(cluster.call(["submit", "t.Work", "--group", "z"]).stderr, "groups_max")
    cluster.lead("c")
    stats = cluster.ask("stats", at="c")
    equal((stats["tasks_groups"], stats["rate_keys_stay_seconds"]), (2, 7200), "groups and window on the node with the smallest limit")
    cluster.lead("b")
    cluster.run("submit", "t.Work", "--group", "z")


def more_groups_wait_until_every_node_is_upgraded(scratch: pathlib.Path) -> None:
    def upgrade(name: str) -> None:
        cluster.end(name, signal.SIGTERM)
        cluster.old.remove(name)
        cluster.start(name, size="auto", memory_cap="2GiB").whole()

    cluster = Mixed(scratch, release("0.3.0"))
    cluster.settings["cluster_election"] = "3s"  # a must keep the lead under this load, also on a busy machine
    cluster.start().whole()
    upgrade("a")
    cluster.lead("a")
    (scratch / "clock").write_bytes(bytes(8))  # no node reads it
    refused = subprocess.run([BUILD / "tests/steady_load", cluster.url("a"), scratch / "clock", "140", "1", "100"], capture_output=True,
                             text=True, check=False)
    contains(refused.stderr, f"after {2 * 65536} tasks: ")
    cluster.lead("b")
    equal(cluster.ask("stats", at="b")["tasks_groups"], 65536, "groups on a node of 0.3.0")
    upgrade("b")
    upgrade("c")
    wait_until(lambda: cluster.call(["submit", "other.Work", "--group", "more"]).returncode == 0, "one more group")
    cluster.lead("c")
    stats = cluster.ask("stats", at="c")
    equal((stats["tasks_groups"], stats["rate_keys_stay_seconds"]), (65537, 86400), "groups and the key window")


if __name__ == "__main__":
    main([the_defaults_of_the_chart_sustain_500_tasks_a_second, doctor_warns_an_hour_before_keys_are_refused,
          a_large_size_outlives_a_restart_on_a_small_one, a_failover_keeps_the_window_and_applies_the_logged_groups,
          more_groups_wait_until_every_node_is_upgraded, a_callback_that_comes_too_late_is_refused,
          a_new_cluster_shortens_the_time_of_groups_once_every_node_is_upgraded])
