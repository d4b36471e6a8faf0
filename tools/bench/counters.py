"""What the kernel counts for a benchmark."""

import os
import pathlib
import time


def segments_sent() -> int:
    """TCP segments of the whole network namespace."""
    names, values = (line.split() for line in pathlib.Path("/proc/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))
    return int(values[names.index("OutSegs")])


def own_cpu_seconds(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # as clock_getcpuclockid


def children_cpu_seconds(pid: int) -> float:
    """Of running and ended child processes. Hillock writes its large checkpoints in those, and Redis its snapshots."""
    process = pathlib.Path(f"/proc/{pid}")
    while True:
        ticks = (process / "stat").read_text().rpartition(") ")[2].split()[13:15]
        children = (process / f"task/{pid}/children").read_text().split()
        try:
            return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") + sum(own_cpu_seconds(int(child)) for child in children)
        except OSError:  # a child has just ended
            continue


def cpu_seconds(pid: int) -> float:
    return own_cpu_seconds(pid) + children_cpu_seconds(pid)


def wait_until_idle(pid: int) -> None:
    """Waits up to 20 s for a server to finish the work that a run has left, which would slow the next run down."""
    for _ in range(400):
        before = cpu_seconds(pid)
        time.sleep(0.05)
        if cpu_seconds(pid) - before < 0.005:
            return
