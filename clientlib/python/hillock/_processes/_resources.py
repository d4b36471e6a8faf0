"""How many cores this process may use, and how much memory another one holds."""

from __future__ import annotations

import contextlib
import math
import os
import pathlib
import subprocess
from collections.abc import Iterator


def _quotas(membership: pathlib.Path, mount: pathlib.Path) -> Iterator[float]:
    """The CPU quotas, in cores, of this process's cgroups (version 1 or 2) and of their ancestors."""
    for line in membership.read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers and "cpu" not in controllers.split(","):
            continue
        own = pathlib.PurePosixPath(path.lstrip("/"))
        for group in (own, *own.parents):
            files = ("cpu.cfs_quota_us", "cpu.cfs_period_us") if controllers else ("cpu.max",)
            with contextlib.suppress(OSError, ValueError):  # no such file, or "max"
                quota, period = map(int, " ".join((mount / controllers / group / name).read_text() for name in files).split())
                if quota > 0:
                    yield quota / period


def usable_cores(membership: str = "/proc/self/cgroup", mount: str = "/sys/fs/cgroup") -> int:
    """The cores in the affinity mask, or the cgroup's CPU quota rounded up if that is less."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    with contextlib.suppress(OSError, ValueError):
        return min([cores, *(math.ceil(quota) for quota in _quotas(pathlib.Path(membership), pathlib.Path(mount)))])
    return cores


def resident_bytes(pid: int) -> int:
    """0 if the process has ended."""
    try:
        if os.path.exists("/proc/self/statm"):
            with open(f"/proc/{pid}/statm", "rb") as file:
                return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
        return 1024 * int(subprocess.run(["ps", "-o", "rss=", "-p", str(pid)], capture_output=True, check=False).stdout)
    except (FileNotFoundError, ProcessLookupError, ValueError):
        return 0
