#!/usr/bin/env python3
"""Runs the load of the operator's ledger on three nodes with TLS and no faults, and checks that each node's use of resources levels off.

All retentions are a thirtieth of the run, but at least a minute, so a run of under 15 minutes may not level off. The first third of the
run is the warm-up. The median of the last third must not exceed that of the second by more than a small margin."""

import argparse
import contextlib
import os
import pathlib
import re
import statistics
import subprocess
import sys
import time

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build", type=pathlib.Path, help="the build directory; it must be the first argument")
parser.add_argument("--minutes", type=float, default=60, help="default: %(default)s")
arguments = parser.parse_args()

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e", "workers")]
import audit  # noqa: E402
from broker import BUILD, Skip, equal, main  # noqa: E402
from cluster import HOST  # noqa: E402
from machines import Cell  # noqa: E402
from outbox import require_outbox  # noqa: E402
from postgres import Postgres  # noqa: E402
from tenant import Tenant  # noqa: E402

RUN_S = 60 * arguments.minutes
RETENTION_S = max(60, int(RUN_S / 30))
ROUND_S = RETENTION_S / 6  # an audit must see each task before its retention ends
# In twenty minutes the load has about 18,000 tasks and 1,000 connections. The disk grows in files of 1 MiB.
MARGINS = {"memory KiB": 512, "descriptors": 2, "disk KiB": 2048}
Sample = dict[tuple[str, str], int]  # by node and resource


def tls_settings(scratch: pathlib.Path) -> dict[str, str]:
    """Makes a certificate for all nodes, which is its own CA."""
    if not (BUILD / "tests/certs/done").exists():
        raise Skip("a build without TLS")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=node",
                    "-addext", f"subjectAltName=IP:{HOST}", "-keyout", "node.key", "-out", "node.pem"],
                   cwd=scratch, capture_output=True, check=True)
    os.environ["HILLOCK_TLS_CA"] = f"{scratch}/node.pem"
    return {"tls_cert": f"{scratch}/node.pem", "tls_key": f"{scratch}/node.key", "tls_ca": f"{scratch}/node.pem"}


def disk_use(folder: pathlib.Path) -> int:
    """In KiB. The broker may delete files meanwhile."""
    blocks = 0
    for parent, folders, files in os.walk(folder):
        for name in folders + files:
            with contextlib.suppress(FileNotFoundError):
                blocks += os.lstat(os.path.join(parent, name)).st_blocks
    return blocks // 2


def take_sample(cell: Cell) -> Sample:
    sample = {}
    for name, node in cell.nodes.items():
        process = pathlib.Path(f"/proc/{node.process.pid}")

        # The pages of the program's files come and go with the machine's page cache.
        sample[name, "memory KiB"] = int(re.search(r"RssAnon:\s+(\d+) kB", (process / "status").read_text())[1])
        sample[name, "descriptors"] = len(os.listdir(process / "fd"))
        sample[name, "disk KiB"] = disk_use(cell.scratch / name)
    return sample


def check_levels(samples: list[Sample]) -> None:
    third, growing = len(samples) // 3, []
    for name, resource in samples[0]:
        values = [sample[name, resource] for sample in samples]
        first, second, last = (statistics.median(part) for part in (values[:third], values[third:-third], values[-third:]))
        print(f"{name} {resource}: the medians of the thirds are {first:.0f}, {second:.0f} and {last:.0f}; the peak is {max(values)}")
        if last > second + MARGINS[resource]:
            growing.append(f"{resource} of {name}")
    equal(growing, [], "the resources that keep growing")


def memory_descriptors_and_disk_use_level_off(scratch: pathlib.Path) -> None:
    require_outbox()
    retentions = dict.fromkeys(("history", "failure_history", "key_window", "producer_idle"), f"{RETENTION_S}s")

    # The history is deleted in whole files of a sixteenth of history_max. Without core_dumps, only root could list the descriptors.
    cell = Cell(scratch, "soak", "abc", "tls", history_max="16MiB", cluster_election="3s", core_dumps="true", **retentions,
                **tls_settings(scratch))
    cell.start().whole()

    with contextlib.ExitStack() as stack:
        database = stack.enter_context(Postgres())
        tenants = [stack.enter_context(tenant.running())
                   for tenant in (Tenant("shop", cell, RETENTION_S, database), Tenant("lab", cell, RETENTION_S))]
        samples, audited, began = list[Sample](), 0, time.monotonic()
        print(f"for each of the nodes {', '.join(cell.names)}: {', '.join(MARGINS)}")

        for number in range(1, max(3, round(RUN_S / ROUND_S)) + 1):
            time.sleep(max(0, began + number * ROUND_S - time.monotonic()))
            cell.check_alive()
            samples.append(take_sample(cell))
            for tenant in tenants:
                audit.await_progress(tenant)
                for record in audit.finish(tenant):
                    del tenant.records[record.name]
                    audited += 1
            print(f"{time.monotonic() - began:5.0f} s {audited:6} tasks, leader {cell.leader()}",
                  *(f"{value:6}" for value in samples[-1].values()), flush=True)

    for name in cell.names:
        equal(cell.ask("stats", at=name)["history_trimmed_files_total"], 0, f"the files that {name} has deleted for history_max")
    check_levels(samples)


del sys.argv[2:]  # main takes them for names of tests
main([memory_descriptors_and_disk_use_level_off])
