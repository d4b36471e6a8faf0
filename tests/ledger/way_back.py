"""For `ledger.py --way-back`: the nodes and the workers go from the newest release to this build, and then back."""

import pathlib
import random
from collections.abc import Callable

from broker import HILLOCKD, equal, wait_until
from deployment import Deployment
from long_upgrade import COMMITS, release

VERSION = list(COMMITS)[-1]


def operations(seed: int) -> list[str]:
    """Two consecutive seeds have both orders in each direction. The release reads a checkpoint of this build, and a log behind it."""
    parts = ["nodes", "fleet"] if seed % 2 else ["fleet", "nodes"]
    return [*(f"{part}_upgrade" for part in parts), "checkpoint", *(f"{part}_downgrade" for part in parts)]


class TwoVersions(Deployment):
    """At first, all nodes run the release."""

    def __init__(self, scratch: pathlib.Path, node_latency_ms: int, **settings: str) -> None:
        self.released_program = release(VERSION) / "sbin/hillockd"
        self.programs = dict.fromkeys("abc", self.released_program)
        super().__init__(scratch, node_latency_ms, **settings)

    def command(self, name: str, **settings: str) -> list[object]:
        return [self.programs[name] if word == HILLOCKD else word for word in super().command(name, **settings)]

    def write_checkpoint(self) -> None:
        """The command replies before the checkpoint is written."""
        before = self.ask("stats")["log_checkpoints_total"]
        self.run("checkpoint")
        wait_until(lambda: self.ask("stats")["log_checkpoints_total"] > before, "the leader's checkpoint")

    def roll(self, draw: random.Random, released: bool, wait_for_work: Callable[[], None]) -> None:
        """The first node with the other version takes the lead, so that each version leads the other."""
        program = self.released_program if released else HILLOCKD
        order = draw.sample(self.names, len(self.names))
        for name in order:
            self.programs[name] = program
            self.restart(name)
            if name == order[0]:
                self.lead(name)
                wait_for_work()

        running = {pathlib.Path(f"/proc/{node.process.pid}/exe").resolve() for node in self.nodes.values()}
        equal(running, {program.resolve()}, "the programs of the nodes")
