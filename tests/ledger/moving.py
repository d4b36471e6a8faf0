#!/usr/bin/env python3
"""Moves the default namespace to a new cell under the workers and producers of every library. A proxy stands in for the DNS name.

Usage: moving.py BUILD_DIR. With HILLOCK_RELEASED=VERSION, the peers are those of that release, as for ledger.py --released."""

import os
import pathlib
import sys

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ("e2e", "e2e/long", "workers")]
import peers  # noqa: E402
from broker import BUILD, equal, main, wait_until  # noqa: E402
from cells import Cell, ask  # noqa: E402
from proxy import Proxy  # noqa: E402

LIBRARIES = "c", "python", "go", "typescript"


def clients_of_every_library_follow_a_move(scratch: pathlib.Path) -> None:
    released = os.environ.get("HILLOCK_RELEASED")
    commands = peers.build_released(scratch, released) if released else peers.build(scratch, BUILD)
    a, b = Cell(scratch / "a").start(), Cell(scratch / "b")
    name = Proxy(a.port)
    workers = {library: peers.Peer(commands[library], library, name.url, scratch) for library in LIBRARIES}
    producers = {library: peers.Peer(commands[f"traffic_{library}"], library, name.url, scratch) for library in LIBRARIES}

    def all_make_progress() -> None:
        for peer, event in [*((peer, "submit") for peer in producers.values()), *((peer, "ended") for peer in workers.values())]:
            count = len(peer.notes(event)) + 20
            wait_until(lambda: peer.check_alive() or len(peer.notes(event)) > count, f"{event} in {peer.service}", pause_s=0.1)

    all_make_progress()
    b.take(a, "default")
    name.to = ("127.0.0.1", b.port)
    all_make_progress()
    for producer in producers.values():
        producer.kill_group()
    for library, producer in producers.items():
        equal([text for text in producer.notes("failed") if text.startswith("submit")], [], f"the failed submissions of {library}")
        wait_until(lambda: not sum(map(ask(b.url, "default", "queue", "show", library).get, ("ready", "leased", "scheduled"))),
                   f"the queue of {library} is empty", wait_s=120, pause_s=0.2)
        runs = peers.runs_of([workers[library]])
        counts = {number: len(runs[f"{number} 5"]) for number in (int(note.split()[0]) for note in producer.notes("submit"))}
        equal({number: count for number, count in counts.items() if count != 1}, {}, f"the tasks of {library} that did not run once")
    name.close()


main([clients_of_every_library_follow_a_move])
