"""scenarios_py_slow_links.py BUILD_DIR [TEST...]: the Python library on a slow link."""

import pathlib
import sys
from concurrent.futures import ThreadPoolExecutor

from broker import Broker, at_the_same_time, contains, equal, main
from slow_calls import await_worker, calls_outlast_a_slow_link_of_the_worker, with_patience
from slow_draws import payloads_arrive_whole_and_travel_once, program
from slow_link import SlowLink
from slow_waits import overload_extends_no_timeout, patience_follows_the_timeout, waits_still_end

HERE = pathlib.Path(__file__).resolve().parent


def peer(style=""):
    package = HERE.parents[2] / "clientlib/python"
    return program("env", f"STYLE={style}", f"PYTHONPATH={package}", sys.executable, "-B", HERE / "slow_peer.py")


def slow_transfers_outlast_the_timeout_of_the_client(scratch):
    payloads_arrive_whole_and_travel_once(scratch, peer(), ["submit", "batch", "call", "work", "echo"])


def so_do_tasks_that_wait_behind_others(scratch):
    for style in "threads", "coroutines", "ordered":
        payloads_arrive_whole_and_travel_once(scratch, peer(style), ["batch"])


def so_do_tasks_beyond_the_window_of_the_broker(scratch):
    broker, file = Broker(scratch / "data", heartbeat="5s", producer_window=2), scratch / "lines"
    file.write_text("\n".join(["x" * 20_000] * 40))

    def submits(style):
        done = peer(style)("submit", "slow.window", file, 4000, SlowLink(broker.port, 40_000).url)  # five timeouts in all
        equal(done.returncode, 0, done.stderr[-500:])

    at_the_same_time(lambda: submits(""), lambda: submits("coroutines"))


def so_do_those_of_the_worker_command(scratch):
    payloads_arrive_whole_and_travel_once(scratch, peer("command"), ["work", "echo"], connections=2)  # the child stores its steps


def so_do_calls_whose_worker_has_the_slow_link(scratch):
    calls_outlast_a_slow_link_of_the_worker(scratch, peer(), peer())


def a_hung_handler_times_out_while_other_calls_keep_its_link_moving(scratch):
    def check(folder, scale):
        broker, hang, large, timeout_ms = Broker(folder / "data", heartbeat="5s"), folder / "hang", folder / "large", 3000 * scale
        hang.write_text("hang")
        large.write_text("a" * 300_000)
        peer().start("serve", "slow.hung", large, timeout_ms, SlowLink(broker.port, 400_000 / scale).url)
        await_worker(broker, "slow.hung")

        with ThreadPoolExecutor(1) as pool:
            hung, others = pool.submit(peer(), "call", "slow.hung", hang, timeout_ms, broker.url), 0
            while not hung.done() and others < 8:  # two of them take one timeout
                others += 1
                large.write_text(str(others) * 300_000)
                broker.run("call", "slow.hung", "--file", large)

        contains(hung.result().stderr, "no reply before the deadline")
        equal(others <= 6, True, f"the call has outlasted {others} others")

    with_patience(scratch, check)


def deadlines_and_unanswered_requests_still_time_out(scratch):
    waits_still_end(scratch, peer())


def an_overloaded_broker_extends_no_timeout(scratch):
    overload_extends_no_timeout(scratch, peer(), sizes=[10])  # in the line of large tasks, each confirm restarts the timeout
    overload_extends_no_timeout(scratch, peer("threads"), sizes=[10])


def a_long_timeout_asks_for_fewer_receipts(scratch):
    patience_follows_the_timeout(scratch, peer())


main([slow_transfers_outlast_the_timeout_of_the_client, so_do_tasks_that_wait_behind_others, so_do_those_of_the_worker_command,
      so_do_tasks_beyond_the_window_of_the_broker, deadlines_and_unanswered_requests_still_time_out,
      so_do_calls_whose_worker_has_the_slow_link, a_hung_handler_times_out_while_other_calls_keep_its_link_moving,
      an_overloaded_broker_extends_no_timeout, a_long_timeout_asks_for_fewer_receipts])
