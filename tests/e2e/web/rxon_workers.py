"""What the tests of RXON share: a broker with its gateway, and workers that send the requests of tests/golden/rxon."""

import json
import pathlib
import re
import socket
import weakref
from typing import Any, Optional

import openapi
from broker import WAIT_S, Broker, equal, wait_until
from gateway import Gateway, WebSocket

GOLDEN = pathlib.Path(__file__).resolve().parents[2] / "golden/rxon"
REQUESTS: Any = weakref.WeakKeyDictionary()  # the method and path that send() sent on each link, to check its response


class Site:
    def __init__(self, scratch: pathlib.Path, *flags: str, closed: bool = False, **settings: str) -> None:
        self.scratch, self.flags = scratch, flags
        self.settings = {"session_grace": "60s", "cancel_grace": "60s", "heartbeat": "10s"} | settings
        self.broker = Broker(scratch / "data", **self.settings)
        self.gateway = Gateway(self.broker.url, *flags)
        self.token = self.broker.ask("principal", "add", "ops", "--admin", "--with-token")["secret"] if closed else "any"
        (scratch / "token").write_text(self.token)

    def ask(self, *args: object) -> Any:
        return json.loads(self.broker.run(*args, "--output=json", "--token-file", self.scratch / "token") or "null")

    def submit(self, *args: object, payload: bytes = b'{"n":1}', kind: str = "echo") -> int:
        (self.scratch / "payload").write_bytes(payload)
        return int(self.ask("submit", kind, "--file", self.scratch / "payload", *args)["id"])

    def until(self, task: int, **want: object) -> Any:
        return wait_until(lambda: want.items() <= (row := self.ask("task", "show", task)).items() and row, f"task {task} with {want}")

    def credit(self, want: int) -> None:
        wait_until(lambda: min(1, sum(row["credit"] for row in self.ask("worker", "ls"))) == want, f"a credit of {want}")

    def new_gateway(self) -> None:
        self.gateway.kill_group()
        self.gateway = Gateway(self.broker.url, *self.flags)

    def new_broker(self) -> None:
        self.broker.kill_group()
        self.broker = Broker(self.scratch / "data", port=self.broker.port, **self.settings)


class Worker:
    """Its requests are the recorded bytes, but for host, token, ids and the fields that a test names."""

    def __init__(self, site: Site, dialect: str = "b14", name: str = "w1", token: str = "") -> None:
        self.site, self.dialect, self.name, self.token = site, dialect, name, token or site.token
        self.recorded = json.loads((GOLDEN / f"{dialect}.json").read_text())
        head = self.recorded["success"].split("\r\n\r\n")[0]  # these two have the head of any other request with a body
        self.recorded["call"] = head.replace("/_worker/tasks/result", "/skills/call") + '\r\n\r\n{"skill_name":"echo","params":{}}'
        self.recorded["refresh"] = head.replace("tasks/result", "auth/token/refresh") + '\r\n\r\n{"refresh_token":"TOKEN"}'
        self.fine = {"status": "ok" if dialect == "b3" else "accepted"}

    def text(self, request: str, task: Any = None) -> str:
        words = {"HOST": f"127.0.0.1:{self.site.gateway.port}", "TOKEN": self.token, "w1": self.name,
                 "TASK": task["task_id"] if task else "", "JOB": task["job_id"] if task else ""}
        return re.sub("|".join(words), lambda found: words[found[0]], self.recorded[request])

    def bytes_of(self, request: str, task: Any = None, query: str = "", raw: Optional[str] = None, **fields: Any) -> bytes:
        head, body = self.text(request, task).split("\r\n\r\n")
        data = (raw if raw is not None else json.dumps(json.loads(body) | fields) if fields else body).encode()
        head = re.sub(r"(\?\S*)? HTTP", f"?{query} HTTP", head, count=1) if query else head
        return re.sub(r"Content-Length: \d+", f"Content-Length: {len(data)}", head).encode() + b"\r\n\r\n" + data

    def send(self, data: bytes) -> socket.socket:
        link = socket.create_connection(("127.0.0.1", self.site.gateway.port), WAIT_S)
        REQUESTS[link] = tuple(data[:2000].decode("latin-1").split(" ")[:2])
        link.sendall(data)
        return link

    def begin(self, request: str, task: Any = None, **more: Any) -> socket.socket:
        return self.send(self.bytes_of(request, task, **more))

    def answer(self, link: socket.socket, want: Optional[int] = 200) -> Any:
        with link, openapi.Response(link, request=REQUESTS.pop(link, ("", ""))) as response:
            response.begin()
            body = response.read()
        equal(response.status, want or response.status, f"the status of {body[:300]!r}")
        if response.status == 200:
            equal((response.headers["Content-Type"], response.headers["X-RXON-Version"]),
                  ("application/json", "1.0" + self.dialect), "head")
        return json.loads(body or "{}")

    def ask(self, request: str, task: Any = None, want: Optional[int] = 200, **more: Any) -> Any:
        return self.answer(self.begin(request, task, **more), want)

    def register(self, **fields: Any) -> "Worker":
        equal(self.ask("register", **fields), {"status": "registered"}, "the registration")
        return self

    def settle(self, task: Any, request: str = "success", **fields: Any) -> None:
        equal(self.ask(request, task, **fields), self.fine, f"the answer to {request}")

    def listen(self) -> WebSocket:
        first, *lines = self.text("socket").strip().split("\r\n")
        return WebSocket(self.site.gateway, first.split()[1], dict(line.split(": ", 1) for line in lines))
