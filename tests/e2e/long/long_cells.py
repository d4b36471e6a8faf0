"""A namespace does not move while its cluster has a node of version 0.3.0.

Usage: run.py long_cells BUILD_DIR [TEST...]"""

import pathlib

from broker import contains, main
from long_upgrade import Mixed, release


def a_move_waits_for_the_end_of_an_upgrade(scratch: pathlib.Path) -> None:
    cluster, pause = Mixed(scratch, release("0.3.0")), ("namespace", "pause", "shop", "--to", "b")
    cluster.old = {"a"}
    cluster.start().whole()
    cluster.lead("a")
    contains(cluster.run(*pause, status=5), "needs version 0.4.0")
    cluster.lead("b")
    contains(cluster.run(*pause, status=5), "all nodes of the cluster run version 0.4.0")
    cluster.end("a")
    cluster.old = set()
    cluster.start("a").whole()
    cluster.run(*pause)


main([a_move_waits_for_the_end_of_an_upgrade])
