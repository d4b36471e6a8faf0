"""The journal and the handler of the Python peers. peers.py has the contract."""

import ctypes
import os
import signal
import time

journal = os.open(os.environ["LEDGER_JOURNAL"], os.O_WRONLY | os.O_APPEND)


def note(event: str, detail: str) -> None:
    os.write(journal, f"{time.monotonic_ns()} {event} {detail}\n".encode())


def run(payload: str, attempt: int, worker: int) -> str:
    """worker: the id of the worker's main process."""
    ms = int(payload.split()[1])
    note("begun", payload)
    if attempt <= -ms:
        os.kill(worker, signal.SIGKILL)
        os._exit(1)
    if ms > 0:
        ctypes.PyDLL(None).usleep(1000 * ms)  # keeps the interpreter lock, as an extension may
    note("ended", payload)
    return payload
