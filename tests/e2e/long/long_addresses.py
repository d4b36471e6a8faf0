"""The procedure in docs/operate/cluster.md that gives the nodes new addresses.

Usage: run.py long_addresses BUILD_DIR [TEST...]"""

import pathlib
import signal

from broker import equal, main
from cluster import HOST, Cluster


def all_addresses_change_one_node_at_a_time(scratch: pathlib.Path) -> None:
    cluster = Cluster(scratch).start()
    cluster.whole()
    addresses = {name: cluster.address(name) for name in "abc"}
    for number, name in enumerate("abccba"):  # in the second round, no address is the one in the log
        addresses[name] = f"tcp://{HOST}:{cluster.port + 13 + number}"
        cluster.end(name, signal.SIGTERM)
        cluster.start(name, cluster="{" + ", ".join(f'"{other}={url}"' for other, url in addresses.items()) + "}").whole()
        cluster.fill("t.Kept", 1)
    for name in "abc":
        cluster.lead(name)
        cluster.fill("t.Kept", 1, 200_000)
        cluster.whole()
    equal(cluster.ready("t.Kept"), 9, "tasks")


main([all_addresses_change_one_node_at_a_time])
