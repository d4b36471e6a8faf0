"""Connections of the gateway: odd and bad senders, bounds, and its stop.

Usage: run.py scenarios_gateway_http BUILD_DIR [TEST...]"""

import http.client
import os
import resource
import select
import signal
import socket
from pathlib import Path

from broker import WAIT_S, Broker, contains, equal, main, wait_until
from gateway import Answer, Gateway

WHO, SUBMIT, CHUNKED = "GET /v1/login", "POST /v1/submit/t.Work", "Transfer-Encoding: chunked"


def head(line: str, *fields: str) -> str:
    return "\r\n".join([f"{line} HTTP/1.1", "Host: localhost", *fields, "", ""])


def post(line: str, body: str) -> str:
    return head(line, f"Content-Length: {len(body)}") + body


class Line:
    """A connection, byte by byte, from this address of loopback."""

    def __init__(self, gateway: Gateway, text: str = "", address: int = 1) -> None:
        self.socket = socket.create_connection(("127.0.0.1", gateway.port), WAIT_S, (f"127.0.0.{address}", 0) if address > 1 else None)
        self.file = self.socket.makefile("rb")
        self.send(text)

    def send(self, text: str) -> None:
        self.socket.sendall(text.encode())

    def expect(self, *statuses: int, body: bool = True) -> Answer:
        status, headers = int(self.file.readline().split()[1]), http.client.parse_headers(self.file)
        if status == 100 and status not in statuses:
            return self.expect(*statuses, body=body)
        answer = Answer(status, headers, self.file.read(int(headers.get("Content-Length", 0)) if body else 0))
        assert status in statuses, answer
        return answer

    def refused(self, status: int, cause: str) -> None:
        contains(self.expect(status).json["error"]["text"], cause)

    def ends(self) -> None:
        equal(self.file.read(), b"", "behind the last answer")


def tasks(broker: Broker) -> int:
    return len(broker.ask("task", "ls"))


def sockets(gateway: Gateway) -> int:
    """Of callers, and not yet closed by the gateway."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    return sum(row[1] == f"0100007F:{gateway.port:04X}" and row[3] in ("01", "08") for row in rows)


def too_many_query_parameters_are_refused_at_once(scratch: Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url, "--read-timeout", "1h")
    Line(gateway, head("GET /healthz?a" + "&a" * 800)).expect(200)
    for query in "&a" * 3000, "&" * 3000, "&header=a%3Db" * 2000:
        Line(gateway, head(f"GET /healthz?a{query}")).refused(414, "too many parameters")
        Line(gateway, post(f"{SUBMIT}?a{query}", "x" * 100)).refused(414, "too many parameters")

    for count in range(960, 1000):  # around the limit, libmicrohttpd lacks room for the headers, or even for an answer
        line = Line(gateway, head("GET /healthz?a" + "&a" * count))
        assert line.file.readline()[9:12] in (b"200", b"414", b"431", b""), count
    equal(tasks(broker), 0, "tasks")
    gateway.stop()


def bad_input_is_refused_in_words(scratch: Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url, "--body-max", "8k")
    Line(gateway, head("POST /v1/login", "Content-Length: 9999999999")).refused(413, "--body-max")
    Line(gateway, head("POST /v1/login", "Content-Length: 9000", "Expect: 100-continue")).refused(413, "--body-max")
    Line(gateway, post("POST /v1/login", "x" * 8000000)).refused(413, "--body-max")
    Line(gateway, head("POST /v1/login", CHUNKED) + f"1000\r\n{'x' * 4096}\r\n" * 3).refused(413, "--body-max")
    Line(gateway, post("POST /v1/login", '{\n"token":}')).refused(400, "line 2")
    Line(gateway, post("POST /v1/login", "[" * 8000)).refused(400, "not valid JSON")
    Line(gateway, head(SUBMIT, "Content-Encoding: gzip")).refused(415, "gzip")
    Line(gateway, "\x16\x03\x01").refused(400, "https")
    Line(gateway, WHO + " HTTP/1.1\r\n\r\n").expect(400)
    Line(gateway, head(WHO, "Cookie: " + "x" * 70000)).expect(431)
    Line(gateway, head(WHO, "Cookie: a=" + "x" * 16000)).expect(200)
    for fields in (("Content-Length: 5", CHUNKED), ("Content-Length: 5", "Content-Length: 0"), ("Content-Length : 5",),
                   ("Content-Length: -5",), ("Transfer-Encoding: gzip, chunked",), (CHUNKED, CHUNKED),
                   ("Content-Length: 5", "Host: localhost")):
        line = Line(gateway, head(SUBMIT, *fields) + "0\r\n\r\n" + post(SUBMIT, "hidden"))
        line.expect(400)
        assert b" 202 " not in line.file.read(), fields
    for text in head(SUBMIT, "Content-Length: 9") + "half", head(SUBMIT, CHUNKED) + "4\r\nhalf\r\n", head(SUBMIT, CHUNKED) + "zz\r\n":
        line = Line(gateway, text)
        line.socket.shutdown(socket.SHUT_WR)
        assert b" 202 " not in line.file.read(), text
    equal(tasks(broker), 0, "tasks")
    gateway.stop()


def slow_senders_are_shown_out(scratch: Path) -> None:
    gateway = Gateway(Broker(scratch / "data").url, "--patience", "1s")
    half = WHO + " HTTP/1.1\r\nX: "
    silent, first, second, body = (Line(gateway, text) for text in ("", half, head(WHO), head(SUBMIT, "Content-Length: 9000")))
    second.expect(200)
    second.send(half)
    gateway.ask("POST", "/v1/submit/t.Work?wait=1200ms", "who waits is not slow", 202)
    first.refused(408, "head")
    second.refused(408, "head")
    body.refused(408, "body")
    silent.ends()
    drops = Line(gateway, head(SUBMIT, "Content-Length: 9000"))
    while not select.select([drops.socket], [], [], 0.05)[0]:
        drops.send("x")
    drops.refused(408, "--read-timeout")
    gateway.stop()


def odd_senders_get_their_answers(scratch: Path) -> None:
    gateway = Gateway(Broker(scratch / "data").url)
    chunks = "1\r\nb\r\n0\r\n\r\n"
    line = Line(gateway, (post(SUBMIT, "a") + head("HEAD /v1/login") + head("GET /nothing") + head(SUBMIT, CHUNKED) + chunks) * 5)
    for _ in range(5):
        line.expect(202)
        line.expect(200, body=False)
        line.expect(404)
        line.expect(202)
    line.send(head(SUBMIT + "?vnet=expects", "Content-Length: 1", "Expect: 100-continue"))
    line.expect(100)
    line.send("c" + head("HEAD /v1/events?type=t.*", "Connection: close"))
    line.expect(202)
    line.expect(200, body=False)
    line.ends()
    # A new vnet makes a request wait for its session.
    for text, statuses in ((head(WHO + "?vnet=a"), [200]), (WHO + " HTTP/1.0\r\n\r\n", [200]),
                           (post(SUBMIT + "?wait=400ms", "x"), [202]), (post(SUBMIT + "?vnet=c", "x" * 3000000), [202]),
                           (head(SUBMIT + "?vnet=d", CHUNKED) + chunks, [202]), (post(SUBMIT + "?vnet=b", "x") * 2, [202, 202])):
        line = Line(gateway, text)
        line.socket.shutdown(socket.SHUT_WR)
        for status in statuses:
            line.expect(status)
        line.ends()
    for text in post(SUBMIT + "?wait=5m", "x"), head("GET /v1/events?type=t.*"), head(WHO), "GET":
        Line(gateway, text).file.close()
    gateway.ask("GET", "/v1/login")
    wait_until(lambda: sockets(gateway) == 0, "the end of those who have hung up")
    gateway.stop()


def no_address_takes_all(scratch: Path) -> None:
    gateway = Gateway(Broker(scratch / "data").url, "--sockets-max", "64", "--body-max", "32k", "--bodies-max", "1M",
                      "--patience", "5m")
    lines = [Line(gateway, post("POST /v1/login", "x" * 32000)[:-1], 2) for _ in range(24)]
    ready = select.select([line.socket for line in lines], [], [], WAIT_S)[0]
    next(line for line in lines if line.socket in ready).refused(429, "bodies")
    gateway.ask("POST", "/v1/login", {"token": "x", "more": "x" * 30000})
    lines += [Line(gateway, "", 2 + n % 20) for n in range(120)]
    gateway.ask("GET", "/v1/login")
    wait_until(lambda: sockets(gateway) <= 64, "the end of idle ones")
    lines.clear()
    ready.clear()
    wait_until(lambda: sockets(gateway) == 0, "the end of all")
    while not lines or lines[-1].expect(200, 503).status == 200:
        lines.append(Line(gateway, head(f"GET /v1/events?type=t.*&vnet=v{len(lines)}"), 2))
        assert len(lines) <= 32
    assert len(lines) > 12
    Line(gateway, post(SUBMIT, "x"), 3).expect(202)
    gateway.stop()


def it_goes_on_when_descriptors_run_out(scratch: Path) -> None:
    gateway = Gateway(Broker(scratch / "data").url, "--patience", "5m")
    gateway.ask("GET", "/v1/login")
    pid, (_, hard) = gateway.process.pid, resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (len(os.listdir(f"/proc/{pid}/fd")) + 8, hard))
    lines = [Line(gateway) for _ in range(12)]
    gateway.ask("GET", "/v1/login")
    lines[0].ends()
    gateway.stop()


def a_stop_gives_the_answers_that_are_owed(scratch: Path) -> None:
    broker = Broker(scratch / "data")
    gateway = Gateway(broker.url)
    place = gateway.ask("POST", "/v1/submit/t.Work", "x", 202).headers["Location"]
    waits = Line(gateway, head(f"GET {place}/result?wait=5m"))
    sends = Line(gateway, head(SUBMIT, "Content-Length: 1", "Expect: 100-continue"))
    sends.expect(100)
    gateway.process.send_signal(signal.SIGTERM)
    waits.expect(202, 503)
    sends.send("x")
    equal(sends.expect(202).headers["Connection"], "close", "the last answer")
    equal((gateway.end(), tasks(broker)), (0, 2), gateway.text)


if __name__ == "__main__":
    main([bad_input_is_refused_in_words, too_many_query_parameters_are_refused_at_once, slow_senders_are_shown_out,
          odd_senders_get_their_answers, no_address_takes_all, it_goes_on_when_descriptors_run_out, a_stop_gives_the_answers_that_are_owed])
