"""scenarios_tools_slow_links.py BUILD_DIR [TEST...]: the command on a slow link, also through a follower and a bridge."""

import urllib.parse

from broker import HILLOCK, Broker, Process, equal, main, wait_until
from cluster import Cluster
from slow_draws import holds, payloads_arrive_whole_and_travel_once
from slow_link import SlowLink
from slow_peers import DEFAULT_TIMEOUT_S, command, command_peer


def the_default_timeout_of_the_command_allows_for_transfers(scratch):
    payloads_arrive_whole_and_travel_once(scratch, command_peer, ["submit", "batch", "echo"], DEFAULT_TIMEOUT_S)


def a_given_timeout_of_the_command_is_a_deadline(scratch):
    broker = Broker(scratch / "data")
    (scratch / "line").write_text("d" * 900_000)
    done = command_peer("deadline", "slow.Late", scratch / "line", 1000, SlowLink(broker.port, 9000).url)
    equal(done.returncode, 4, done.stderr)


def the_last_answer_of_a_service_leaves_before_the_command_ends(scratch):
    broker, line = Broker(scratch / "data", heartbeat="5s"), "a" * 1_500_000
    (scratch / "line").write_text(line)
    link = SlowLink(broker.port, len(line) / (1.5 * DEFAULT_TIMEOUT_S))
    Process([HILLOCK, "--server", link.url, "serve", "slow.Last", "--count", 1, "--exec", f"cat {scratch / 'line'}"]).wait_for("serving")

    holds(command("--server", broker.url, "call", "slow.Last", "--deadline", "2m", "-o", "raw").stdout, line, "the answer")


def a_slow_task_passes_a_relaying_follower(scratch):
    cluster, line = Cluster(scratch, frame_timeout="5s").start(), "f" * 900_000
    cluster.whole()
    (scratch / "line").write_text(line)
    follower = urllib.parse.urlsplit(cluster.url(cluster.followers()[0]))
    link = SlowLink(follower.port, len(line) / (1.2 * DEFAULT_TIMEOUT_S), host=follower.hostname)

    done = command_peer("submit", "slow.Relayed", scratch / "line", 0, link.url)
    equal(done.returncode, 0, done.stderr)
    equal(link.passed["up"] > len(line), True, "it has taken the slow link")
    holds(cluster.run("task", "payload", done.stdout.strip()), line, "the payload")


def a_slow_task_and_its_result_cross_a_bridge(scratch):
    below, above = (Broker(scratch / name, heartbeat="5s", frame_timeout="5s") for name in ("below", "above"))
    line, link = "b" * 200_000, SlowLink(below.port, 200_000 / 7)
    (scratch / "line").write_text(line)
    below.worker("slow.Bridged", "cat")
    wait_until(lambda: "slow.Bridged" in below.run("directory", "ls"), "the worker")
    Process([HILLOCK, "bridge", "--from", link.url, "--to", above.url, "--tasks", "slow.*"]).wait_for("joined")

    done = command("--server", above.url, "submit", "slow.Bridged", "--file", scratch / "line", "--wait", "-o", "raw")
    holds(done.stdout, line, "the result")
    equal(link.dials, 1, "connections")


main([the_default_timeout_of_the_command_allows_for_transfers, a_given_timeout_of_the_command_is_a_deadline,
      the_last_answer_of_a_service_leaves_before_the_command_ends, a_slow_task_passes_a_relaying_follower,
      a_slow_task_and_its_result_cross_a_bridge])
