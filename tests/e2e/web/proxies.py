"""nginx and HAProxy in front of gateways, with the configurations that docs/operate/gateway.md prints."""

import http.client
import json
import pathlib
import re
import shutil
import socket
import ssl
from collections.abc import Callable
from typing import Any, Optional

from broker import BUILD, WAIT_S, Process, Skip, equal, wait_until
from gateway import Answer, WebSocket
from ports import free_port

MANUAL = pathlib.Path(__file__).resolve().parents[3] / "docs/operate/gateway.md"
CERTS, PREFIX = BUILD / "tests/certs", "/hillock"


def program(name: str) -> str:
    path = shutil.which(name) or shutil.which(name, path="/usr/sbin")
    if not path or not (CERTS / "done").exists():
        raise Skip(f"needs {name} (tools/setup.sh full) and a build with TLS")
    return path


class Proxy(Process):
    """Only the addresses and the certificate's path differ from the manual, unless `change` edits the text."""

    def __init__(self, kind: str, scratch: pathlib.Path, ports: list[int], change: Callable[[str], str] = str) -> None:
        self.port, path = free_port(), program(kind)
        self.origin = f"https://127.0.0.1:{self.port}"
        home = scratch / f"{kind}{self.port}"
        home.mkdir()
        (home / "proxy.pem").write_text((CERTS / "server.pem").read_text() + (CERTS / "server.key").read_text())
        text = change(re.findall(f"```{kind}\n(.*?)```", MANUAL.read_text(), re.S)[0]).replace("/etc/hillock", str(home))
        text = re.sub(r":(4336|4346)\b", lambda port: f":{ports[0] if port[1] == '4336' else ports[-1]}", text)
        text = re.sub(r"(listen|bind) :?443\b", rf"\1 127.0.0.1:{self.port}", text)
        if kind == "nginx":
            folders = "".join(f"{use}_temp_path {home}/{use};" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
            text = f"daemon off; master_process off; pid {home}/pid; events {{}} http {{ access_log off; {folders}\n{text} }}"
        (home / "conf").write_text(text)
        super().__init__([path, *(["-e", home / "log", "-p", home, "-c"] if kind == "nginx" else ["-db", "-f"]), home / "conf"])
        wait_until(self.listens, f"the port of {kind}")

    def listens(self) -> bool:
        assert self.process.poll() is None, (self.end(), self.text)
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def dial(self) -> http.client.HTTPSConnection:
        context = ssl.create_default_context(cafile=CERTS / "ca.pem")
        return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=WAIT_S, context=context)

    def ask(self, method: str, path: str, body: Any = None, status: Optional[int] = 200,
            headers: Optional[dict[str, str]] = None) -> Answer:
        connection = self.dial()
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers or {})
        response = connection.getresponse()
        answer = Answer(response.status, response.headers, response.read())
        connection.close()
        equal(answer.status, status or answer.status, f"{method} {path}: {answer.body[:300]!r}")
        return answer

    def live(self, headers: dict[str, str]) -> WebSocket:
        connection = self.dial()
        connection.connect()
        return WebSocket(self, f"{PREFIX}/v1/live", headers, connection.sock)  # type: ignore[arg-type]
