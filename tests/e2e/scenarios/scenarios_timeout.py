"""scenarios_timeout.py BUILD_DIR [TEST...]: --timeout bounds whatever a command waits for."""

import pathlib
import socket
import subprocess

from broker import HILLOCK, WAIT_S, equal, main
from wire import frame


def a_broker_that_falls_silent_behind_its_welcome_holds_no_command(scratch: pathlib.Path) -> None:
    large = scratch / "large"
    large.write_bytes(bytes(2 << 20))
    welcome = frame("WELCOME", {"version": 1, "epoch": 1, "heartbeat_ms": 600000, "payload_max": 1 << 20, "frame_payload_max": 4 << 20,
                                "window_max": 100, "blob_above": 1 << 18, "blob_max": 1 << 30, "blob_chunk": 1 << 16})
    for words in ("queue ls", "submit t --wait", f"submit t -f {large}", "publish t", f"publish t -f {large}", "call t --deadline 1h",
                  f"call t -f {large}", "task wait 1", "task watch 1", "task cancel 1 2", "directory ls", f"blob put {large}"):
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(WAIT_S)
            command = [HILLOCK, "--server", f"tcp://127.0.0.1:{server.getsockname()[1]}", "--timeout", "200ms", *words.split()]
            child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            try:
                with server.accept()[0] as silent:
                    silent.recv(4096)
                    silent.sendall(welcome)
                    equal(child.wait(WAIT_S), 4, words)
            finally:
                child.kill()


main([a_broker_that_falls_silent_behind_its_welcome_holds_no_command])
