"""The Python worker and client of the ledger tests. peers.py has the contract."""

import asyncio
import itertools
import os
import signal
import sys
from collections.abc import Awaitable, Callable

from peer_job import note, run

import hillock

role, service = sys.argv[1:]


def handle(context: hillock.Context) -> str:
    return run(bytes(context.payload).decode(), context.attempt, os.getpid())


async def repeat(kind: str, request: Callable[[int], Awaitable[object]]) -> None:
    for number in itertools.count():
        try:
            answer = await request(number)
            note(kind, f"{number} {answer if kind == 'submit' else 0}")
        except hillock.Error as error:
            note("failed", f"{kind} {number}: {error!r}")


async def traffic(client: hillock.Client) -> None:
    events = await client.subscribe("ledger.Event")

    async def listen() -> None:
        async for event in events:
            note("event", event.payload.decode())
    await asyncio.gather(listen(),
                         repeat("submit", lambda number: client.submit(service, f"{number} 5", never_again=number % 2 == 1)),
                         repeat("call", lambda _: client.call(service, "call 30")),
                         repeat("publish", lambda number: client.publish("ledger.Event", f"{service} {number}")),
                         repeat("question", lambda _: client.request("queue list")))


async def serve(client: hillock.Client) -> None:
    terminated = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, terminated.set)
    await client.serve(service, handle, concurrency=2, prefetch=200)
    await terminated.wait()
    await client.close(grace=30)


async def main() -> None:
    identity = os.environ.get("LEDGER_IDENTITY")
    await (traffic if role == "traffic" else serve)(hillock.Client(identity=identity, force=True) if identity else hillock.Client())


asyncio.run(main())
