#!/usr/bin/env python3
"""stalled.py COMMAND...: runs it while each processor is taken away now and then, as on a busy host. Needs root.

That finds tests which count on an order or a speed that nobody has promised. It slows the whole machine until the command ends."""

import os
import random
import subprocess
import sys
import time

CALM_S, STALL_S, STALL_MAX_S = 0.25, 0.03, 0.3  # the first two are means


def stall(processor: int, parent: int) -> None:
    os.sched_setaffinity(0, {processor})
    while os.getppid() == parent:
        time.sleep(random.expovariate(1 / CALM_S))
        end = time.monotonic() + min(random.expovariate(1 / STALL_S), STALL_MAX_S)
        while time.monotonic() < end:
            pass


def main() -> int:
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))  # children inherit it
    except PermissionError:
        sys.exit("stalled.py: real-time priority needs root")
    parent = os.getpid()
    for processor in os.sched_getaffinity(0):
        if os.fork() == 0:
            stall(processor, parent)
            os._exit(0)
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    return subprocess.call(sys.argv[1:])


sys.exit(main())
