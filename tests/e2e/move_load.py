"""A producer and a worker of one namespace, and their ledger, for long_kubernetes_cells.py. They are never restarted.

Usage: move_load.py NAMESPACE BACKLOG, with the HILLOCK_ variables of a client. BACKLOG tasks of t.Backlog, numbered from 0, must wait.
Each line of standard input is answered with a line of JSON:
    pauses    after the next confirm and the next task: the longest gaps between confirms, and between tasks, since the last time, in s
    end N     stops the producer, and works until all tasks and N of t.Beat have run: the counts"""

import asyncio
import collections
import itertools
import json
import sys
import time
from typing import Any

import hillock

PATIENCE_S = 600


class Gaps:
    def __init__(self) -> None:
        self.last, self.longest, self.seen = time.monotonic(), 0.0, asyncio.Event()

    def note(self) -> None:
        now = time.monotonic()
        self.last, self.longest = now, max(self.longest, now - self.last)
        self.seen.set()

    async def take(self) -> float:
        self.seen.clear()
        await self.seen.wait()
        longest, self.longest = self.longest, 0
        return round(longest, 2)


async def main(namespace: str, backlog: int) -> None:
    producer, worker = (hillock.Client(namespace=namespace, timeout=PATIENCE_S) for _ in range(2))
    runs: dict[str, collections.Counter[int]] = {name: collections.Counter() for name in ("t.Backlog", "t.Live", "t.Beat")}
    confirms, tasks, confirmed, ending = Gaps(), Gaps(), list[int](), asyncio.Event()

    async def work(ctx: Any) -> None:
        serial = ctx.task if ctx.type == "t.Beat" else int(ctx.payload)
        if serial in runs[ctx.type]:
            print(f"{time.strftime('%X')} {namespace}: task {ctx.task} of {ctx.type} runs again, attempt {ctx.attempt}", file=sys.stderr)
        runs[ctx.type][serial] += 1
        if ctx.type == "t.Live":
            tasks.note()
        elif not ending.is_set():
            await asyncio.sleep(1)  # so that the pause always meets running tasks

    async def produce() -> None:
        for serial in itertools.takewhile(lambda _: not ending.is_set(), itertools.count()):
            confirmed.append(await producer.submit("t.Live", str(serial), key=str(serial)))
            confirms.note()
            await asyncio.sleep(0.02)

    for name in runs:
        await worker.serve(name, work, concurrency=8)
    producing = asyncio.create_task(produce())
    while (words := (await asyncio.to_thread(sys.stdin.readline)).split()) == ["pauses"]:
        asked = asyncio.gather(confirms.take(), tasks.take())
        await asyncio.wait([asked, producing], return_when=asyncio.FIRST_COMPLETED)
        print(json.dumps(producing.result() if producing.done() else await asked), flush=True)
    ending.set()
    await producing
    await worker.serve("t.Backlog", work, concurrency=256, prefetch=512, by_queue=True)
    wanted = {"t.Backlog": backlog, "t.Live": len(confirmed), "t.Beat": int(words[1])}
    deadline = time.monotonic() + PATIENCE_S / 3
    while any(len(runs[name]) < count for name, count in wanted.items()) and time.monotonic() < deadline:
        await asyncio.sleep(0.1)
    key_is_known = await producer.submit("t.Live", "0", key="0") == confirmed[0]
    await asyncio.gather(producer.close(), worker.close())
    print(json.dumps({"confirmed": len(confirmed), "key_is_known": key_is_known,
                      "missing": {name: count - len(runs[name]) for name, count in wanted.items()},
                      "repeated": {name: sum(counts.values()) - len(counts) for name, counts in runs.items()}}), flush=True)


asyncio.run(main(sys.argv[1], int(sys.argv[2])))
