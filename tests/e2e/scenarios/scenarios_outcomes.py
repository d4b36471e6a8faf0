"""An error says "not submitted" or "outcome unknown", and nothing is sent after it: the Python package, the command and the gateway.

Usage: run.py scenarios_outcomes BUILD_DIR [TEST...]"""

import asyncio
import concurrent.futures
import contextlib
import json
import pathlib
import subprocess
import threading
from collections.abc import Callable
from typing import Any

from broker import HILLOCK, WAIT_S, Broker, contains, equal, main, wait_until
from gateway import Gateway
from package import hillock
from proxy import Proxy


def cut(proxy: Proxy) -> None:
    """Ends all connections, and refuses new ones until `restore`. Returns when a client has noticed it."""
    proxy.down, before = True, proxy.refused
    proxy.cut()
    wait_until(lambda: proxy.refused > before, "the client dials again")


def tasks(broker: Broker) -> list[str]:
    return sorted(task["type"] for task in broker.ask("task", "ls"))


def fails(unknown: bool, work: Callable[[], Any]) -> None:
    try:
        work()
    except hillock.Error as error:
        equal(error.outcome_unknown, unknown, str(error))
        contains(error.text, "outcome unknown" if unknown else "not submitted")
    else:
        raise AssertionError("no error was raised")


def python_tells_the_outcome_and_sends_nothing_later(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    proxy = Proxy(broker.port, mute=b"t.Muted")
    with hillock.blocking.Client(proxy.url) as c:
        def requests(kind: str) -> list[Callable[[], Any]]:
            return [lambda: c.submit(kind, key="k", timeout=0.1), lambda: c.publish(kind, b"x", timeout=0.1),
                    lambda: c.request("queue pause", "t.None", timeout=0.1)]
        c.submit("t.First")
        for request in requests("t.Muted"):
            fails(True, request)
        wait_until(lambda: "t.Muted" in tasks(broker), "it has arrived")
        cut(proxy)
        for request in [*requests("t.Never"), lambda: c.call("t.Never", timeout=0.1)]:
            fails(False, request)
        proxy.restore()
        c.submit("t.Muted", key="k")
    equal(tasks(broker), ["t.First", "t.Muted"], "tasks")


def python_does_not_trust_a_refusal_after_a_cut(scratch: pathlib.Path) -> None:
    broker, empty = Broker(scratch / "data", heartbeat="60s"), Broker(scratch / "empty")
    proxy = Proxy(broker.port, mute=b"t.Muted")
    with hillock.blocking.Client(proxy.url) as c, concurrent.futures.ThreadPoolExecutor(1) as pool:
        sent = pool.submit(c.submit, "t.Muted", after=[c.submit("t.First")])
        wait_until(lambda: "t.Muted" in tasks(broker), "it has arrived")
        cut(proxy)
        proxy.to = "127.0.0.1", empty.port  # which refuses it: there is no task to come after
        proxy.restore()
        fails(True, sent.result)
        fails(False, lambda: c.submit("t.Never", after=[1]))


def python_functions_withdraw_on_timeout_and_cancellation(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    proxy = Proxy(broker.port, mute=b"t.Muted")

    def function(name: str, timeout: float) -> Any:
        return hillock.find(*name.split("."), url=proxy.url).options(timeout=timeout)
    function("t.First", WAIT_S).submit()
    stall = threading.Event()
    hillock._loop.background().call_soon_threadsafe(stall.wait, WAIT_S)
    fails(True, function("t.Never", 0.1).submit)  # a loop that is blocked cannot tell, and must not send it when it goes on
    stall.set()
    fails(True, function("t.Muted", 0.1).submit)
    fails(True, lambda: function("t.Map", 0.1).map([1, 2]))
    wait_until(lambda: len(tasks(broker)) == 4, "they have arrived")
    cut(proxy)
    fails(False, function("t.Never", 0.1).submit)
    fails(False, lambda: function("t.Never", 0.1).map([1, 2]))
    with contextlib.suppress(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(function("t.Never", WAIT_S).asubmit(), 0.1))
    proxy.restore()
    function("t.Last", WAIT_S).submit()
    equal(tasks(broker), ["t.First", "t.Last", "t.Map", "t.Map", "t.Muted"], "tasks")
    hillock.close()


def the_command_tells_the_outcome(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    proxy = Proxy(broker.port, mute=b"t.Muted")

    def run(*args: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run([HILLOCK, "--server", proxy.url, *args, "--timeout", "3s", "-o", "json"], input="a\nb\n", text=True,
                              capture_output=True, timeout=WAIT_S, check=False)
    commands = [["submit", "t.Muted", "--key", "k"], ["publish", "t.Muted"], ["publish", "t.Muted", "--lines", "-"]]
    with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
        runs = list(pool.map(lambda args: run(*args), commands))
    for done, in_doubt in zip(runs, (True, 1, 2)):
        equal((done.returncode, json.loads(done.stdout)["in_doubt"]), (4, in_doubt), done.stderr)
        contains(done.stderr, "outcome unknown")
    equal([row["in_doubt"] for row in json.loads(run("call", "t.Muted", "--deadline", "100ms").stdout)], [True], "a call")
    broker.run("submit", "t.Muted", "--key", "k")
    equal(tasks(broker), ["t.Muted"], "tasks")
    refused = broker.run("submit", "t.Never", "--after", "999", status=2)
    contains(refused.stderr, "not submitted")
    equal(refused.stdout, "", "the output of a submission that was not made")

    lines = subprocess.Popen([HILLOCK, "--server", proxy.url, "submit", "t.Muted", "--lines", "-", "--timeout", "3s", "-o", "jsonl"],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    assert lines.stdin
    print("sent", file=lines.stdin, flush=True)
    wait_until(lambda: len(tasks(broker)) == 2, "the first line has arrived")
    cut(proxy)
    rows = [json.loads(row) for row in lines.communicate("not sent\n", timeout=WAIT_S)[0].splitlines()]
    equal((lines.returncode, [row["line"] for row in rows if row.get("in_doubt")]), (4, [1]), f"{rows}")


def the_gateway_sends_nothing_after_its_error(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    proxy = Proxy(broker.port, mute=b"t.Muted")
    gateway = Gateway(proxy.url, "--timeout", "3s")
    wait_until(lambda: gateway.ask("POST", "/v1/submit/t.First?key=k", status=None).status == 202, "a client")

    def error_of(caller: Any, unknown: bool) -> None:
        response = caller.getresponse()
        error = json.load(response)["error"]
        equal((response.status in (503, 504), error.get("in_doubt", False)), (True, unknown), f"{error}")
        contains(error["text"], "outcome unknown" if unknown else "not submitted")

    def reading(path: str) -> Any:
        """A request that has its client, and waits for its body."""
        caller = gateway.begin("POST", path, headers={"Content-Length": "1", "Expect": "100-continue"})
        contains(caller.sock.recv(100).decode(), "100 Continue")
        return caller
    late = [reading("/v1/submit/t.Never"), reading("/v1/publish/t.Never"), reading("/v1/submit/t.Left")]
    sent = gateway.begin("POST", "/v1/submit/t.Muted")
    wait_until(lambda: "t.Muted" in tasks(broker), "it has arrived")
    cut(proxy)
    for caller in late:
        caller.sock.sendall(b"x")
    late.pop().close()
    error_of(sent, True)
    for caller in late:
        error_of(caller, False)
    proxy.restore()
    wait_until(lambda: gateway.ask("POST", "/v1/submit/t.Last?key=k", status=None).status == 202, "a client")
    equal(tasks(broker), ["t.First", "t.Last", "t.Muted"], "tasks")
    gateway.stop()


if __name__ == "__main__":
    main([python_tells_the_outcome_and_sends_nothing_later, python_does_not_trust_a_refusal_after_a_cut,
          python_functions_withdraw_on_timeout_and_cancellation, the_command_tells_the_outcome, the_gateway_sends_nothing_after_its_error])
