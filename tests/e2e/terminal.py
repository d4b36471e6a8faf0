"""Runs the hillock command in a pseudo-terminal."""

import fcntl
import os
import pty
import struct
import subprocess
import termios
import unicodedata
from typing import Any

from broker import HILLOCK, Broker


def run_on_terminal(broker: Broker, *args: Any, columns: int, **env: str) -> tuple[int, list[str], bytes]:
    """Returns the exit code, the lines that a terminal of this width shows, and standard error."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 50, columns, 0, 0))
    inherited = {name: value for name, value in os.environ.items() if name != "COLUMNS"}
    with subprocess.Popen([str(HILLOCK), "--server", broker.url, *map(str, args)], stdin=subprocess.DEVNULL, stdout=theirs,
                          stderr=subprocess.PIPE, env={**inherited, "NO_COLOR": "1", **env}) as process:
        os.close(theirs)
        shown = b""
        while True:
            try:
                shown += os.read(ours, 65536)
            except OSError:  # the other end is closed
                break
        os.close(ours)
        errors = process.communicate()[1]
    return process.returncode, shown.decode().replace("\r\n", "\n").splitlines(), errors


def screen_width(line: str) -> int:
    return sum(0 if unicodedata.combining(c) else 2 if unicodedata.east_asian_width(c) in "WF" else 1 for c in line)
