"""Moves of a namespace that need more than brokers of this version: a node of version 0.3.0, or PostgreSQL.

Usage: run.py long_cells BUILD_DIR [TEST...]"""

import pathlib

from broker import contains, equal, main
from cells import SETTINGS, Cell, ask, make_copy, run
from long_upgrade import Mixed, release
from outbox import Outbox, Relay, require_outbox
from proxy import Proxy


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


def an_outbox_relay_follows_the_namespace_and_sends_each_row_once(scratch: pathlib.Path) -> None:
    require_outbox()
    box, b = Outbox(scratch, **SETTINGS), Cell(scratch / "b")
    name = Proxy(box.broker.port)
    Relay(name.url, box.url).active()
    box.fill("t.Row", 20000)
    run(box.broker.url, "namespace", "pause", "default", "--to", "b")
    box.fill("t.Row", 21000, first=20001)
    make_copy(scratch / "data", b.data, "default")
    run(box.broker.url, *b.start().move_arguments("default"))
    name.to = ("127.0.0.1", b.port)
    box.broker = b.broker
    box.reaches(waiting=0, held=0)
    equal(ask(b.url, "default", "queue", "show", "t.Row")["submitted_total"], 21000, "the tasks")
    name.close()


main([a_move_waits_for_the_end_of_an_upgrade, an_outbox_relay_follows_the_namespace_and_sends_each_row_once])
