"""The Python worker and client of the ledger tests. peers.py has the contract."""

import asyncio
import ctypes
import itertools
import os
import signal
import sys
import time
from collections.abc import Awaitable, Callable

import hillock

role, service = sys.argv[1:]
journal = os.open(os.environ["LEDGER_JOURNAL"], os.O_WRONLY | os.O_APPEND)


def note(event: str, detail: str) -> None:
    os.write(journal, f"{time.monotonic_ns()} {event} {detail}\n".encode())


def run(context: hillock.Context) -> str:
    payload = bytes(context.payload).decode()
    ms = int(payload.split()[1])
    note("begun", payload)
    if context.attempt <= -ms:
        os.kill(os.getpid(), signal.SIGKILL)
    if ms > 0:
        ctypes.PyDLL(None).usleep(1000 * ms)  # keeps the interpreter lock, as an extension may
    note("ended", payload)
    return payload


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
    await client.serve(service, run, concurrency=2, prefetch=200)
    await terminated.wait()
    await client.close(grace=30)


async def main() -> None:
    await (traffic if role == "traffic" else serve)(hillock.Client())


asyncio.run(main())
