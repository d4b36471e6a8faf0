"""scenarios_client_slow_links.py BUILD_DIR [TEST...]: the C library on a slow link."""

import socket

from broker import HILLOCK, Broker, Process, at_the_same_time, equal, main, wait_until
from slow_calls import await_worker, calls_outlast_a_slow_link_of_the_worker, with_patience
from slow_draws import payloads_arrive_whole_and_travel_once
from slow_link import SlowLink
from slow_peers import DEFAULT_TIMEOUT_S, c_peer, command_peer, gateway_peer
from slow_waits import overload_extends_no_timeout, waits_still_end
from wire import CODES, Connection


def slow_transfers_outlast_the_timeout_of_the_client(scratch):
    payloads_arrive_whole_and_travel_once(scratch, c_peer(scratch), ["submit", "batch", "work", "echo"])


def a_slow_message_outlasts_it_too(scratch):
    broker, peer, file = Broker(scratch / "data", heartbeat="5s"), c_peer(scratch), scratch / "line"
    equal(broker.run("submit", "slow.Inbox", "-o", "id").strip(), "1", "the task")
    file.write_text("m" * 200_000)
    done = peer("message", "", file, 5000, SlowLink(broker.port, 200_000 / 7).url)
    equal(done.returncode, 0, done.stderr)


def a_program_that_closes_before_its_confirm_still_delivers_its_task(scratch):
    """The kernel sends the rest, unless input resets the connection."""
    broker, peer, file = Broker(scratch / "data", heartbeat="1m"), c_peer(scratch), scratch / "line"
    link = SlowLink(broker.port, 40_000 / 3)
    link.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)  # so most of the task stays in the program's socket
    file.write_text("t" * 40_000)
    done = peer("leave", "slow.Left", file, 120_000, link.url)
    equal(done.returncode, 0, done.stderr)
    wait_until(lambda: broker.ask("queue", "ls"), "the queue of the task")


def the_default_deadline_of_a_call_allows_for_transfers(scratch):
    def calls(peer, connections):
        return lambda: payloads_arrive_whole_and_travel_once(scratch, peer, ["call"], DEFAULT_TIMEOUT_S, connections)

    at_the_same_time(calls(c_peer(scratch), 1), calls(command_peer, 1), calls(gateway_peer, 2))


def so_it_does_for_those_of_the_worker(scratch):
    peer = c_peer(scratch)

    def calls(caller):
        return lambda: calls_outlast_a_slow_link_of_the_worker(scratch, caller, peer, DEFAULT_TIMEOUT_S)

    at_the_same_time(calls(peer), calls(command_peer), calls(gateway_peer))


def a_default_deadline_stays_one_across_a_bridge(scratch):
    def last_answer(caller, number, size, **values):
        caller.call(number, bytes(size), service="slow.Far", **values)
        while (answer := caller.answers()[0])[0]["more"]:
            pass
        return answer[0]["code"], len(answer[1]) == size

    def check(folder, scale, slow):
        near, far, size = Broker(folder / "near", heartbeat="5s"), Broker(folder / "far", heartbeat="5s"), 200_000
        urls = {"worker": far.url, "from": far.url, "to": near.url}
        urls[slow] = SlowLink((near if slow == "to" else far).port, size / (5 * scale)).url
        Process([HILLOCK, "--server", urls["worker"], "serve", "slow.Far", "--exec", "cat"])
        Process([HILLOCK, "bridge", "--from", urls["from"], "--to", urls["to"]])
        await_worker(near, "slow.Far")

        caller = Connection(near.port)
        equal(last_answer(caller, 1, size, deadline_ms=2000 * scale, default_deadline=True), (CODES["OK"], True), f"{slow} is slow")
        equal(last_answer(caller, 2, size, deadline_ms=2000 * scale), (CODES["TIMEOUT"], False), f"a deadline, and {slow} is slow")

    at_the_same_time(*(lambda slow=slow: with_patience(scratch, lambda folder, scale: check(folder, scale, slow))
                       for slow in ("worker", "from", "to")))


def deadlines_and_unanswered_requests_still_time_out(scratch):
    waits_still_end(scratch, c_peer(scratch), "message")


def an_overloaded_broker_extends_no_timeout(scratch):
    overload_extends_no_timeout(scratch, c_peer(scratch), "behind")


main([slow_transfers_outlast_the_timeout_of_the_client, a_slow_message_outlasts_it_too, the_default_deadline_of_a_call_allows_for_transfers,
      a_program_that_closes_before_its_confirm_still_delivers_its_task,
      so_it_does_for_those_of_the_worker, a_default_deadline_stays_one_across_a_bridge,
      deadlines_and_unanswered_requests_still_time_out, an_overloaded_broker_extends_no_timeout])
