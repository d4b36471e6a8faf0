"""The peers of slow_draws.py that use the C library: a program, the command, and the gateway."""

import http.client
import json
import pathlib
import signal
import subprocess
import urllib.parse

from broker import HILLOCK
from c_programs import compile_program
from gateway import Gateway
from slow_draws import WAIT_S, program

HERE = pathlib.Path(__file__).resolve().parent
DEFAULT_TIMEOUT_S = 10  # of the command and of a call


def c_peer(scratch):
    return program(compile_program(scratch, "peer", (HERE / "slow_peer.c").read_text()))


def command(*words):
    return subprocess.run([HILLOCK, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=WAIT_S, check=False)


def command_peer(mode, kind, file, timeout_ms, url):
    if mode == "echo":
        return command("--server", url, "work", kind, "--count", "1", "--exec", "cat")
    if mode == "call":
        return command("--server", url, "call", kind, "--file", file, "-o", "raw")

    if "\n" in file.read_text():
        done = command("--server", url, "submit", kind, "--file", file, "--lines", "-o", "jsonl")
        done.stdout = " ".join(str(json.loads(row)["id"]) for row in done.stdout.splitlines())
        return done

    deadline = ["--timeout", f"{timeout_ms}ms"] if mode == "deadline" else []
    return command("--server", url, "submit", kind, "--file", file, "-o", "id", *deadline)


def post(port, mode, kind, file):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_S)
    connection.request("POST", f"/v1/{mode}/{kind}", file.read_bytes())
    answer = connection.getresponse()
    body = answer.read().decode()
    output = body if mode == "call" else str(json.loads(body).get("id"))
    return subprocess.CompletedProcess([], int(answer.status >= 300), output, body)


def gateway_peer(mode, kind, file, timeout_ms, url):
    """The slow link is between the gateway and the broker."""
    gateway = Gateway(url, "--timeout", f"{timeout_ms}ms")
    done = post(gateway.port, mode, kind, file)
    gateway.end(signal.SIGKILL)
    return done


def http_peer(mode, kind, file, _, url):
    """The slow link is in front of the gateway. A request that was cut in its body has submitted nothing, so it is repeated."""
    port = urllib.parse.urlsplit(url).port
    try:
        return post(port, mode, kind, file)
    except ConnectionError:
        return post(port, mode, kind, file)
