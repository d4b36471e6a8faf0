"""scenarios_go_slow_links.py BUILD_DIR [TEST...]: the Go library on a slow link."""

import pathlib
import shutil

import toolchains
from broker import main
from slow_calls import calls_outlast_a_slow_link_of_the_worker
from slow_draws import payloads_arrive_whole_and_travel_once, program
from slow_waits import overload_extends_no_timeout, patience_follows_the_timeout, waits_still_end

HERE = pathlib.Path(__file__).resolve().parent


def peer(scratch, style=""):
    if not (scratch / "peer").exists():
        shutil.copy(HERE / "slow_peer.go", scratch)
        toolchains.make_go_project(scratch)
        toolchains.go("build", "-o", "peer", "slow_peer.go", folder=scratch)
    return program("env", f"STYLE={style}", scratch / "peer")


def slow_transfers_outlast_the_timeout_of_the_client(scratch):
    payloads_arrive_whole_and_travel_once(scratch, peer(scratch), ["submit", "batch", "call", "work", "echo"])


def so_do_tasks_that_wait_behind_others(scratch):
    payloads_arrive_whole_and_travel_once(scratch, peer(scratch, "single"), ["batch"])


def so_do_calls_whose_worker_has_the_slow_link(scratch):
    calls_outlast_a_slow_link_of_the_worker(scratch, peer(scratch), peer(scratch))


def deadlines_and_unanswered_requests_still_time_out(scratch):
    waits_still_end(scratch, peer(scratch))


def an_overloaded_broker_extends_no_timeout(scratch):
    for style in "", "single":
        overload_extends_no_timeout(scratch, peer(scratch, style))


def a_long_timeout_asks_for_fewer_receipts(scratch):
    patience_follows_the_timeout(scratch, peer(scratch))


main([slow_transfers_outlast_the_timeout_of_the_client, so_do_tasks_that_wait_behind_others, so_do_calls_whose_worker_has_the_slow_link,
      deadlines_and_unanswered_requests_still_time_out, an_overloaded_broker_extends_no_timeout, a_long_timeout_asks_for_fewer_receipts])
