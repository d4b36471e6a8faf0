"""`hillock export` and `hillock apply` with many seeds, with large files, when interrupted, on a cluster, and against earlier releases.

Usage: run.py long_definitions BUILD_DIR [TEST...]. The first run builds the releases (tests/compat/release.sh)."""

import json
import signal
import subprocess
import time

from broker import HILLOCK, WAIT_S, Broker, Process, Skip, contains, equal, main, wait_until
from cluster import Cluster
from definitions import PARTIAL, PLAIN, REFUSED, Caller, fresh, random_definitions, round_trip
from long_upgrade import for_each_release, release


def many(count):
    return {"queues": [{"name": f"q{i:05}", "lease": "5m"} for i in range(count)],
            "bindings": [{"pattern": f"t{i:05}.*", "queue": f"q{i:05}"} for i in range(count)],
            "schedules": [{"name": f"s{i:05}", "every": "1d", "type": f"t{i:05}.A", "payload": str(i)} for i in range(count)]}


def timed(what, call):
    begun = time.monotonic()
    result = call()
    print(f"        {what}: {time.monotonic() - begun:.2f} s")
    return result


def fifty_seeds_make_the_round_trip(tmp):
    round_trip(tmp, range(2, 52))


def a_huge_input_is_refused_with_its_limit_in_little_memory(tmp):
    def apply(producer, memory_mib):
        script = f'{producer} | (ulimit -v {memory_mib << 10}; exec "$0" apply -f - --server "$1")'
        done = subprocess.run(["sh", "-c", script, HILLOCK, f"unix://{tmp}/no-broker"], capture_output=True, text=True, timeout=WAIT_S)
        equal(done.returncode, 1, f"the exit code with {producer}: {done.stderr}")
        return done.stderr

    if b"__asan_init" in HILLOCK.read_bytes() or b"__tsan_init" in HILLOCK.read_bytes():
        raise Skip("a sanitizer cannot run with a limit of its address space")

    def after(start, rest):
        return f"(printf '{start}'; head -c 20000000 /dev/zero | tr '\\0' {rest})"

    objects = """(printf '{"queues": ['; yes '{},' | head -n 1100000)"""
    for producer, memory_mib, cause in (("cat /dev/zero", 200, "larger than 256 MiB"), ("(echo {; yes)", 200, "larger than 256 MiB"),
                                        (after('{"a": "', "x"), 200, "larger than 16 MiB"), (after('{"a": ', "1"), 200, "than 16 MiB"),
                                        (objects, 600, "more than 2000000 JSON values"), (objects, 100, "not enough memory")):
        contains(apply(producer, memory_mib), cause)


def a_large_file_is_read_across_blocks(tmp):
    caller = fresh(tmp)
    payload = '\\"[{,\u20ac\U0001f600' * 5000
    wanted = {"schedules": [{"name": f"s{number}", "every": "1d", "type": "a.B", "payload": payload} for number in range(6)]}
    for encoding in "utf-8-sig", "utf-16", "utf-16-be":
        caller.run("apply", "-f", "-", text=json.dumps(wanted, ensure_ascii=False).encode(encoding))
        equal(caller.export()["schedules"] == wanted["schedules"], True, f"the export after {encoding}")


def ten_thousand_queues_bindings_and_schedules(tmp):
    for count in (1000, 10000):
        caller, wanted = fresh(tmp, f"data{count}"), many(count)
        equal(len(timed(f"{count}: apply", lambda: caller.apply(wanted))), 3 * count, "changes")
        exported = timed(f"{count}: export", caller.export)
        equal({section: exported[section] for section in wanted} == wanted, True, "the export is the file")
        equal(timed(f"{count}: apply again", lambda: caller.apply(wanted, "--prune")), [], "changes of a second run")
        equal(len(timed(f"{count}: prune", lambda: caller.apply(many(1), "--prune"))), 3 * count - 3, "removals")


def large_payloads_fill_many_batches_and_many_vnets_many_pages(tmp):
    caller = fresh(tmp, segment_size="1MiB", batch_size="256KiB")
    wanted = {"schedules": [{"name": f"s{i:03}", "every": "1d", "type": "t", "payload": "x" * 60000} for i in range(600)],
              "queues": [{"name": "q", "vnet": f"v{i:04}"} for i in range(1100)]}
    caller.apply(wanted)
    exported = caller.export()
    equal({section: exported[section] for section in wanted} == wanted, True, "the export is the file")


def stopped_run(tmp, stop):
    """Calls stop(process, broker) once the first queue exists. Returns the caller, the file and the statuses of its queues."""
    broker = Broker(tmp / "data", **PLAIN)
    caller = Caller(broker.url)
    wanted = {"queues": [{"name": "q", "vnet": f"v{i:04}"} for i in range(1000)]}  # a session and a sync for each
    (tmp / "file").write_text(json.dumps(wanted))
    process = caller.start("apply", "-f", tmp / "file", "-o", "json")
    wait_until(lambda: broker.run("queue", "show", "q", "--vnet", "v0000", status=None).returncode == 0, "the first queue", 4 * WAIT_S)
    stop(process, broker)
    out, err = process.communicate(timeout=WAIT_S)
    equal(process.returncode, PARTIAL, f"exit code: {err}")
    statuses = [change["status"] for change in json.loads(out)["changes"]]
    equal(statuses[-1], "not applied", "the last change")
    return caller, wanted, statuses


def a_signal_stops_a_run_and_the_report_is_exact(tmp):
    caller, wanted, statuses = stopped_run(tmp, lambda process, broker: process.send_signal(signal.SIGTERM))
    equal(len(caller.export()["queues"]), statuses.count("applied"), "queues")
    equal(len(caller.apply(wanted)), statuses.count("not applied"), "changes of the next run")


def what_was_reported_as_applied_survives_a_crash(tmp):
    _, _, statuses = stopped_run(tmp, lambda process, broker: broker.kill_group())
    found = len(fresh(tmp).export()["queues"])
    equal(0 <= found - statuses.count("applied") <= statuses.count("unknown"), True, f"{found} queues after {set(statuses)}")


def a_cluster_is_applied_through_any_node(tmp):
    cluster = Cluster(tmp, **PLAIN).start()
    cluster.whole()
    caller = Caller(cluster.url("a"))
    caller.apply(random_definitions(1), "--timeout", "60s")
    exports = {Caller(cluster.url(name), caller.token).run("export") for name in "abc"}
    equal(len(exports), 1, "different exports")
    equal(caller.apply(exports.pop().encode(), "--prune"), [], "changes")


def a_release_gives_the_same_export(tmp, version):
    prefix = release(version)
    process = Process([f"{prefix}/sbin/hillockd", "--data", tmp / "old", "--listen", "tcp://127.0.0.1:0"])
    old, new = Caller(process.wait_for(r"(tcp://127\.0\.0\.1:\d+)\n").group(1)), fresh(tmp)
    for seed in range(3):
        wanted = random_definitions(seed)
        wanted["principals"].append({"name": "tenant", "vnets": sorted({queue["vnet"] for queue in wanted["queues"]})})
        for caller in (old, new):
            caller.apply(wanted, "--prune")
            equal(caller.apply(wanted, "--prune"), [], "changes of a second run")
        equal(old.run("export"), new.run("export"), f"seed {seed}: the export")
        equal("cannot list its namespaces" in old.err, version == "0.2.0", f"the warning about namespaces in {old.err!r}")
    old.run("acl", "add", "deny", "ops", "see", "q*")
    contains(old.run("export", status=REFUSED), "incomplete")


main([fifty_seeds_make_the_round_trip, ten_thousand_queues_bindings_and_schedules,
      a_huge_input_is_refused_with_its_limit_in_little_memory, a_large_file_is_read_across_blocks,
      large_payloads_fill_many_batches_and_many_vnets_many_pages,
      a_signal_stops_a_run_and_the_report_is_exact, what_was_reported_as_applied_survives_a_crash, a_cluster_is_applied_through_any_node,
      *for_each_release(a_release_gives_the_same_export)])
