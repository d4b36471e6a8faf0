"""What the tests of HTTP workers share: a broker with two gateways, and the requests of a worker."""

import pathlib
from typing import Any

from broker import wait_until
from gateway import Gateway
from rxon_workers import Site


class TwoGateways(Site):
    """Tasks are taken at one gateway, and reported at the other."""

    def __init__(self, scratch: pathlib.Path, closed: bool = False, **settings: str) -> None:
        super().__init__(scratch, closed=closed, **settings)
        self.other = Gateway(self.broker.url)
        self.bearer = self.token if closed else ""

    def take(self, query: str = "type=echo", token: str = "") -> Any:
        """A poll can end early without a task, so this asks until it has one."""
        def poll() -> Any:
            answer = self.gateway.ask("POST", f"/v1/take?wait=1s&{query}", status=None, token=token or self.bearer)
            assert answer.status in (200, 204, 503), answer
            return answer.status == 200 and answer.json
        return wait_until(poll, f"a task for {query}")

    def nothing(self, query: str = "type=echo") -> None:
        self.gateway.ask("POST", f"/v1/take?wait=0&{query}", status=204, token=self.bearer)

    def report(self, task: Any, route: str, body: bytes = b"", status: int = 200, token: str = "") -> Any:
        """Repeats the request while the gateway has no broker, as a worker does."""
        def send() -> Any:
            answer = self.other.ask("POST", f"/v1/leases/{task['lease']}/{route}", body, None, token=token or self.bearer)
            return answer.status != 503 and answer
        answer = wait_until(send, f"an answer to {route}")
        assert answer.status == status, (route, answer)
        return answer.json

    def stop(self) -> None:
        self.gateway.stop()
        self.other.stop()
