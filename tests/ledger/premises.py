"""Where the operator works: machines with small disks, the cells on them, the tenants, and the network between them."""

import contextlib
import ctypes
import functools
import pathlib
import shutil
import string
import subprocess
from collections.abc import Iterator

from broker import Skip
from machines import Cell
from tenant import Tenant

DISK_MIB = 64
SETTINGS = {"history": "1h", "history_max": "32MiB", "memory_cap": "32MiB"}
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000


def system(*words: object) -> None:
    subprocess.run(list(map(str, words)), check=True)


@functools.cache
def isolate() -> None:
    """Gives this program its own mounts and its own loopback device, which end with it. Call it before any thread starts."""
    if not (shutil.which("ip") and shutil.which("tc")):
        raise Skip("iproute2 is not installed")
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise Skip("mount and network namespaces cannot be made here")
    system("mount", "--make-rprivate", "/")
    system("ip", "link", "set", "lo", "up")


@contextlib.contextmanager
def slow_network() -> Iterator[None]:
    """A copy of the history then takes seconds, as a large one does on a fast network."""
    system("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "60mbit", "burst", "256kb", "latency", "100ms")
    try:
        yield
    finally:
        system("tc", "qdisc", "del", "dev", "lo", "root")


class Premises:
    def __init__(self, scratch: pathlib.Path) -> None:
        self.scratch = scratch
        self.cells: list[Cell] = []
        self.tenants: list[Tenant] = []
        self.unused, self.cell_count = list(string.ascii_lowercase), 0
        self.mounted: set[str] = set()

    def close(self) -> None:
        for machine in self.mounted:
            system("umount", "--lazy", self.scratch / machine)

    def new_disk(self, machine: str) -> None:
        folder = self.scratch / machine
        folder.mkdir(exist_ok=True)
        if machine in self.mounted:
            system("umount", "--lazy", folder)
            self.mounted.remove(machine)

        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m,mode=700", "none", folder], check=False).returncode != 0:
            raise Skip("mounting a tmpfs is not allowed here")
        self.mounted.add(machine)

    def new_machine(self) -> str:
        return self.unused.pop(0)

    def new_cell(self, machines: str = "") -> Cell:
        """Three machines with empty disks, beginning with these. Nothing runs yet."""
        machines += "".join(self.new_machine() for _ in range(3 - len(machines)))
        for machine in machines:
            self.new_disk(machine)

        self.cell_count += 1
        return Cell(self.scratch, f"cell{self.cell_count}", machines, **SETTINGS)

    def tenants_of(self, cell: Cell) -> list[Tenant]:
        return [tenant for tenant in self.tenants if tenant.cell is cell]
