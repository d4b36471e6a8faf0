"""The gateway while its broker is silent or gone. long_gateway_outage.py has the slow tests. Usage: BUILD_DIR [TEST...]"""

import pathlib
import signal
import socket

from broker import Broker, contains, equal, main, wait_until
from gateway import Gateway, WebSocket

BROWSER = {"Accept": "text/event-stream", "User-Agent": "Mozilla/5.0"}


def a_new_gateway_gets_past_silent_addresses(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data")
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        urls = "".join(f"tcp://127.0.0.1:{silent.getsockname()[1]}," for silent in (one, two)) + broker.url
        gateway = Gateway(urls, "--timeout", "300ms")
        wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A", status=None).status == 202, "a client that outlasts its requests")
    gateway.stop()


def requests_end_and_metrics_stay_while_the_broker_is_frozen(scratch: pathlib.Path) -> None:
    broker = Broker(scratch / "data", heartbeat="60s")
    gateway = Gateway(broker.url, "--timeout", "300ms")
    wait_until(lambda: gateway.ask("POST", "/v1/submit/t.A", status=None).status == 202, "a client")
    wait_until(lambda: b"broker_up 1\n" in gateway.ask("GET", "/metrics").body, "the broker is up")
    live = WebSocket(gateway, "/v1/live")
    live.send({"heartbeat": 100})
    equal([live.receive(), live.receive()], [{"heartbeat": 100, "broker": True}] * 2, "heartbeats")
    broker.process.send_signal(signal.SIGSTOP)
    doubts = {("GET", "/v1/tasks/1/result?wait=1h"): False, ("POST", "/api/v1/t.A"): True, ("GET", f"/v1/blobs/{'0' * 64}/get"): False}
    for caller, doubt in [(gateway.begin(*request), doubt) for request, doubt in doubts.items()]:
        response = caller.getresponse()
        equal((response.status in (503, 504), response.headers["Retry-After"]), (True, "1"), "a temporary refusal")
        equal(b"in_doubt" in response.read(), doubt, "the outcome is unknown")
    contains(gateway.ask("GET", "/metrics").body.decode(), "broker_up 0\n")
    broker.end(signal.SIGKILL)
    gateway.ask("GET", "/v1/events", status=503, headers={"Accept": "text/event-stream"})
    contains(gateway.ask("GET", "/v1/events", headers=BROWSER).body.decode(), 'retry: 1000\nevent: failure\ndata: {"error":{"code":"UNAV')
    contains(gateway.ask("GET", "/metrics").body.decode(), '{route="GET /v1/events",code="503"} 1\n')
    gateway.stop()


main([a_new_gateway_gets_past_silent_addresses, requests_end_and_metrics_stay_while_the_broker_is_frozen])
