"""scenarios_py_slow_links.py BUILD_DIR [TEST...]: the Python library on a slow link."""

import pathlib
import sys

from broker import main
from slow_draws import payloads_arrive_whole_and_travel_once, program, waits_still_end

HERE = pathlib.Path(__file__).resolve().parent


def peer(scratch, style=""):
    package = HERE.parents[2] / "clientlib/python"
    return program("env", f"STYLE={style}", f"PYTHONPATH={package}", sys.executable, "-B", HERE / "slow_peer.py")


def slow_transfers_outlast_the_timeout_of_the_client(scratch):
    payloads_arrive_whole_and_travel_once(scratch, peer(scratch), ["submit", "batch", "call", "work"])


def so_do_tasks_that_wait_behind_others(scratch):
    for style in "threads", "coroutines", "ordered":
        (scratch / style).mkdir()
        payloads_arrive_whole_and_travel_once(scratch / style, peer(scratch / style, style), ["batch"])


def deadlines_and_unanswered_requests_still_time_out(scratch):
    waits_still_end(scratch, peer(scratch))


main([slow_transfers_outlast_the_timeout_of_the_client, so_do_tasks_that_wait_behind_others,
      deadlines_and_unanswered_requests_still_time_out])
