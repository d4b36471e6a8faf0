"""The stores of all releases, opened with a wall clock that is 900 days ahead, and the first release's command against a cluster.

Usage: long_compat.py BUILD_DIR [TEST...]"""

import os
import pathlib
import signal
import subprocess

from broker import BUILD, Process, Skip, contains, equal, main
from cluster import Cluster

STORE = pathlib.Path(__file__).resolve().parents[2] / "compat/store.sh"


def the_stores_compare_equal_years_later(_: pathlib.Path) -> None:
    equal(subprocess.run([STORE, BUILD], env=os.environ | {"LATER": "900d"}, check=False).returncode, 0, "store.sh")


def programs_of_the_first_release_work_unchanged(scratch: pathlib.Path) -> None:
    found = subprocess.run([STORE.with_name("release.sh"), "446c58b"], capture_output=True, text=True, check=False)
    if found.returncode == 77:
        raise Skip(found.stderr)
    cluster = Cluster(scratch).start()
    old = [f"{found.stdout.strip()}/bin/hillock", "--server", cluster.urls("cba")]
    Process([*old, "work", "t.Upper", "--exec", "tr a-z A-Z"])
    for number in (signal.SIGKILL, signal.SIGTERM):
        leader = cluster.whole()
        cluster.end(leader, number)
        producer = Process([*old, "submit", "t.Upper", "--payload", "hello", "--wait"])
        equal(producer.end(), 0, "the producer")
        contains(producer.output(), "HELLO")
        cluster.start(leader)


main([the_stores_compare_equal_years_later, programs_of_the_first_release_work_unchanged])
