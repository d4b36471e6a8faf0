"""The workers of release 0.4.0, in four languages, take turns with those of this checkout at this broker.

Usage: run.py long_step_versions BUILD_DIR. The first run builds that release."""

import collections
import json
import os
import pathlib
import subprocess
import sys

from broker import BUILD, Broker, Process, Skip, equal, main, wait_until
from rules import Client, code
from step_requests import DEDUP, STEPS2, journal, send

COMPAT = pathlib.Path(__file__).resolve().parents[2] / "compat"
RELEASE = "dae45e1c"
LANGUAGES = ("c", "python", "typescript", "go")


def build_workers(out: pathlib.Path, *library: object) -> list[list[str]]:
    subprocess.run(list(map(str, [sys.executable, COMPAT / "build_workers.py", COMPAT / RELEASE, out, *library])), check=True)
    return list(json.loads((out / "commands.json").read_text()).values())


class Shop:
    """Each method acts on one order of each language. The programs are in tests/compat/dae45e1c/workers."""

    def __init__(self, scratch: pathlib.Path) -> None:
        found = subprocess.run([COMPAT / "release.sh", RELEASE], stdout=subprocess.PIPE, text=True, check=False)
        if found.returncode == 77:
            raise Skip("this clone does not have release 0.4.0")
        found.check_returncode()

        self.commands = {"released": build_workers(scratch / "released", found.stdout.strip(), RELEASE),
                         "current": build_workers(scratch / "current", BUILD)}
        self.broker = Broker(scratch / "data", heartbeat="10m", segment_size="16MiB")
        self.client = Client(self.broker.port, features=STEPS2)
        self.workers: list[Process] = []

    def deploy(self, generation: str) -> None:
        for worker in self.workers[-len(LANGUAGES):]:
            worker.kill_group()
        self.workers += [Process([*command, generation], env=os.environ | {"HILLOCK_URL": self.broker.url})
                         for command in self.commands[generation]]

    def submit(self, order: str, topic: str, message: str) -> list[int]:
        return [self.client.put(f"{language}.fulfil", payload=json.dumps({"order": order, "rest_ms": 0, "retry_ms": 0}).encode(),
                                dedup=DEDUP["Unique"], dedup_key=order, topic=topic, message=json.dumps(message).encode())
                for language in LANGUAGES]

    def send(self, tasks: list[int], topic: str, message: str) -> None:
        for task in tasks:
            equal(code(send(self.client, task, topic, json.dumps(message).encode())), "OK", f"the message to task {task}")

    def waits_in(self, task: int, step: str) -> bool:
        return self.client.state(task) == "Scheduled" and any(entry.name == step for entry in journal(self.client, task))

    def wait_in(self, tasks: list[int], step: str) -> None:
        wait_until(lambda: all(self.waits_in(task, step) for task in tasks), f"the suspension of {tasks} in {step}", pause_s=0.05)

    def wait_for(self, tasks: list[int], state: str) -> None:
        wait_until(lambda: all(self.client.state(task) == state for task in tasks), f"the state {state} of {tasks}", pause_s=0.05)

    def children(self, tasks: list[int]) -> list[int]:
        self.wait_in(tasks, "shipped")
        children = [next(entry.ref for entry in journal(self.client, task) if entry.kind == "Child") for task in tasks]
        self.wait_in(children, "pickup")
        return children

    def check_steps(self, order: str, released: str, current: str) -> None:
        lines = [line.split() for worker in self.workers for line in worker.output().splitlines()]
        got = collections.Counter((generation, step) for generation, owner, step, _ in lines if owner == order)
        want = [*(("released", step) for step in released.split()), *(("current", step) for step in current.split())]
        equal(got, collections.Counter(want * len(LANGUAGES)), f"the steps of the order {order}")


def old_workers_continue_the_journals_that_they_can_read(scratch: pathlib.Path) -> None:
    shop = Shop(scratch)
    shipped, retried = (shop.submit(order, "approval", "slow") for order in ("shipped", "retried"))
    cancelled, refunding = (shop.submit(order, "other", "unread") for order in ("cancelled", "refunding"))

    shop.deploy("current")
    parcels, lost_parcels = shop.children(shipped), shop.children(retried)
    shop.wait_in(cancelled + refunding, "approval")
    shop.client.do("TaskCancel", tasks=refunding)
    shop.wait_in(refunding, "refunded")

    # The old workers find a ChildRetry, which they must count as an arrival and otherwise ignore.
    for language in LANGUAGES:
        shop.client.do("QueuePause", f"{language}.fulfil")
    shop.send(lost_parcels, "pickup", "lost")
    shop.wait_for(lost_parcels, "Dead")
    shop.client.do("TaskRetry", tasks=lost_parcels)
    shop.wait_for(lost_parcels, "Dead")

    shop.deploy("released")
    shop.send(refunding, "refunded", "yes")
    shop.send(parcels, "pickup", "yes")
    shop.client.do("TaskCancel", tasks=cancelled)
    for language in LANGUAGES:
        shop.client.do("QueueResume", f"{language}.fulfil")
    shop.wait_in(retried + cancelled, "refunded")
    shop.send(retried, "refunded", "yes")
    shop.wait_for(retried, "Dead")
    shop.wait_for(shipped, "Done")
    equal({shop.client.state(task) for task in refunding}, {"Ready"}, "the tasks whose refund a new worker has stored")

    shop.deploy("current")
    shop.send(cancelled, "refunded", "yes")
    shop.wait_for(refunding + cancelled, "Cancelled")
    shop.check_steps("shipped", released="notify", current="charge pack label")
    shop.check_steps("retried", released="refund apologize", current="charge pack label")
    shop.check_steps("cancelled", released="refund", current="charge apologize")
    shop.check_steps("refunding", released="", current="charge refund apologize")


main([old_workers_continue_the_journals_that_they_can_read])
