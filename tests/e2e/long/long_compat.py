"""The stores of all releases, grown to clusters and opened 900 days later, and the first release's command against a cluster.

Usage: run.py long_compat BUILD_DIR [TEST...]"""

import os
import pathlib
import signal
import subprocess

from broker import BUILD, Process, contains, equal, main
from cluster import Cluster
from long_upgrade import release

STORE = pathlib.Path(__file__).resolve().parents[2] / "compat/store.sh"


def the_stores_grow_to_a_cluster(_: pathlib.Path) -> None:
    """Years later, most keys and retentions have ended, so that run cannot show that a new node copies them."""
    for archive in sorted(STORE.parent.glob("*/data.tar.xz")):
        grown = subprocess.run([STORE, BUILD, archive.parent], env=os.environ | {"HOW": "grown"}, check=False)
        equal(grown.returncode, 0, f"store.sh for {archive.parent.name}")


def the_stores_compare_equal_years_later(_: pathlib.Path) -> None:
    equal(subprocess.run([STORE, BUILD], env=os.environ | {"LATER": "900d"}, check=False).returncode, 0, "store.sh")


def programs_of_the_first_release_work_unchanged(scratch: pathlib.Path) -> None:
    prefix = release("0.1.0")
    cluster = Cluster(scratch).start()
    old = [prefix / "bin/hillock", "--server", cluster.urls("cba")]
    Process([*old, "work", "t.Upper", "--exec", "tr a-z A-Z"])
    for number in (signal.SIGKILL, signal.SIGTERM):
        leader = cluster.whole()
        cluster.end(leader, number)
        producer = Process([*old, "submit", "t.Upper", "--payload", "hello", "--wait"])
        equal(producer.end(), 0, "the producer")
        contains(producer.output(), "HELLO")
        cluster.start(leader)


main([the_stores_grow_to_a_cluster, the_stores_compare_equal_years_later, programs_of_the_first_release_work_unchanged])
