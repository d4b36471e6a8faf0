"""The slow checks of elections and leases: the exhaustive search with large bounds, and real nodes behind a firewall that rejects.

Usage: run.py long_raft BUILD_DIR [TEST...]"""

import os
import pathlib
import subprocess
import sys

from broker import BUILD, Skip, equal, main


def no_state_within_the_large_bounds_is_unsafe_or_stuck(_: pathlib.Path) -> None:
    done = subprocess.run([BUILD / "tests/test_raft_search"], env=os.environ | {"RAFT_SEARCH": "large"}, check=False)
    equal(done.returncode, 0, "the search")


def one_node_serves_behind_a_rejecting_firewall(_: pathlib.Path) -> None:
    script = pathlib.Path(__file__).parents[1] / "cluster_faults.py"
    done = subprocess.run([sys.executable, script, BUILD], env=os.environ | {"FIREWALL": "1"}, check=False)
    if done.returncode == 77:
        raise Skip("it needs root, network namespaces and nft")
    equal(done.returncode, 0, "cluster_faults.py")


main([no_state_within_the_large_bounds_is_unsafe_or_stuck, one_node_serves_behind_a_rejecting_firewall])
