"""scenarios_client_slow_links.py BUILD_DIR [TEST...]: the C library on a slow link, and with it the command, the gateway and bridges."""

import http.client
import json
import pathlib
import signal
import subprocess
import urllib.parse

from broker import HILLOCK, Broker, Process, equal, main, wait_until
from c_programs import compile_program
from cluster import Cluster
from gateway import Gateway
from slow_draws import WAIT_S, holds, payloads_arrive_whole_and_travel_once, program, waits_still_end
from slow_link import SlowLink

HERE = pathlib.Path(__file__).resolve().parent
COMMAND_TIMEOUT_S = 10


def c_peer(scratch):
    return program(compile_program(scratch, "peer", (HERE / "slow_peer.c").read_text()))


def command(*words):
    return subprocess.run([HILLOCK, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_S, check=False)


def command_peer(mode, kind, file, timeout_ms, url):
    if mode == "result":
        return command("--server", url, "work", kind, "--count", "1", "--exec", f"cat {file}")
    deadline = ["--timeout", f"{timeout_ms}ms"] if mode == "deadline" else []
    return command("--server", url, "submit", kind, "--file", file, "-o", "id", *deadline)


def gateway_peer(_, kind, file, timeout_ms, url):
    gateway = Gateway(url, "--timeout", f"{timeout_ms}ms")
    connection = http.client.HTTPConnection("127.0.0.1", gateway.port, timeout=WAIT_S)
    connection.request("POST", f"/v1/submit/{kind}", file.read_bytes())
    answer = connection.getresponse()
    body = answer.read().decode()
    gateway.end(signal.SIGKILL)
    return subprocess.CompletedProcess([], int(answer.status >= 300), str(json.loads(body).get("id")), body)


def slow_transfers_outlast_the_timeout_of_the_client(scratch):
    payloads_arrive_whole_and_travel_once(scratch, c_peer(scratch), ["submit", "batch", "work"])


def a_slow_message_outlasts_it_too(scratch):
    broker, peer, file = Broker(scratch / "data", heartbeat="5s"), c_peer(scratch), scratch / "line"
    equal(broker.run("submit", "slow.Inbox", "-o", "id").strip(), "1", "the task")
    file.write_text("m" * 200_000)
    done = peer("message", "", file, 5000, SlowLink(broker.port, 200_000 / 7).url)
    equal(done.returncode, 0, done.stderr)


def deadlines_and_unanswered_requests_still_time_out(scratch):
    waits_still_end(scratch, c_peer(scratch), "message")


def the_default_timeout_of_the_command_allows_for_transfers(scratch):
    payloads_arrive_whole_and_travel_once(scratch, command_peer, ["submit", "result"], COMMAND_TIMEOUT_S)


def a_given_timeout_of_the_command_is_a_deadline(scratch):
    broker = Broker(scratch / "data")
    (scratch / "line").write_text("d" * 900_000)
    done = command_peer("deadline", "slow.Late", scratch / "line", 1000, SlowLink(broker.port, 9000).url)
    equal(done.returncode, 4, done.stderr)


def the_timeout_of_the_gateway_allows_for_transfers(scratch):
    payloads_arrive_whole_and_travel_once(scratch, gateway_peer, ["submit"], connections=2)  # it uploads a blob in a second one


def a_payload_is_read_back_over_a_slow_link(scratch):
    broker, line = Broker(scratch / "data", heartbeat="5s"), "r" * 900_000
    (scratch / "line").write_text(line)
    task = broker.run("submit", "slow.Stored", "--file", scratch / "line", "-o", "id").strip()
    link = SlowLink(broker.port, len(line) / (1.2 * COMMAND_TIMEOUT_S))
    gateway = Gateway(link.url)
    reader = Process([HILLOCK, "--server", link.url, "task", "payload", task])

    holds(gateway.ask("GET", f"/v1/tasks/{task}/payload").body.decode(), line, "the gateway's answer")
    equal(reader.end(), 0, reader.text)
    holds(reader.output(), line, "the command's output")


def a_slow_task_passes_a_relaying_follower(scratch):
    cluster, line = Cluster(scratch, frame_timeout="5s").start(), "f" * 900_000
    cluster.whole()
    (scratch / "line").write_text(line)
    follower = urllib.parse.urlsplit(cluster.url(cluster.followers()[0]))
    link = SlowLink(follower.port, len(line) / (1.2 * COMMAND_TIMEOUT_S), host=follower.hostname)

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


main([slow_transfers_outlast_the_timeout_of_the_client, a_slow_message_outlasts_it_too, deadlines_and_unanswered_requests_still_time_out,
      the_default_timeout_of_the_command_allows_for_transfers, a_given_timeout_of_the_command_is_a_deadline,
      the_timeout_of_the_gateway_allows_for_transfers, a_payload_is_read_back_over_a_slow_link, a_slow_task_passes_a_relaying_follower,
      a_slow_task_and_its_result_cross_a_bridge])
