"""A program written for the client level of the Python package of release 0.2.0: client.py PREFIX, with HILLOCK_URL. Prints how many
things it has checked."""

import asyncio
import hashlib
import io
import json
import sys
from collections.abc import Callable, Iterator

import hillock
from hillock.blocking import Client

p = sys.argv[1]
checks = 0


def same(got: object, want: object) -> None:
    global checks
    assert got == want, f"got {got!r}, want {want!r}"
    checks += 1


def error_of(call: Callable[[], object]) -> object:
    try:
        return call()
    except hillock.Error as error:
        return type(error), error.name


def letters(job: hillock.Context) -> Iterator[bytes]:
    yield from (bytes([one]) for one in job.payload)


async def with_asyncio() -> None:
    async def length(job: hillock.Context) -> bytes:
        return json.dumps(len(job.payload)).encode()

    async with hillock.Client(name="program") as client:
        await client.serve(f"{p}.Length", length, concurrency=8, prefetch=8)
        tasks = await asyncio.gather(*(client.submit(f"{p}.Length", bytes(n)) for n in range(50)))
        same(len(set(tasks)), 50)
        same([int(await client.result(task, 60)) for task in tasks], list(range(50)))


with Client(timeout=60) as client:
    entry = client.serve(f"{p}.Upper", lambda job: job.payload.upper(), params={"size": 3})
    client.serve(f"{p}.Letters", letters)
    first = client.submit(f"{p}.Upper", b"hello", key=p, priority=9, headers={"a": "b"}, require={"size": 3}, retention=3600)
    same(client.result(first, 60), b"HELLO")
    same(client.submit(f"{p}.Upper", b"hello", key=p), first)
    same(client.result(client.submit(f"{p}.Upper", b"next", after=[first], group=p), 60), b"NEXT")
    same(client.request("queue show", f"{p}.Upper")["queues"][0]["done_total"], 2)
    updates = client.updates(client.submit(f"{p}.Letters", b"ab"), ["yield", "result"], 60)
    same([update.kind for update in updates], ["yield", "yield", "result"])
    later = client.submit(f"{p}.Upper", delay=3600)
    client.cancel(later, "not needed")
    same(error_of(lambda: client.result(later, 60)), (hillock.Cancelled, "CANCELLED"))
    same(error_of(lambda: client.result(99999999999, 60)), (hillock.NotFound, "NOT_FOUND"))
    same(error_of(lambda: client.call(f"{p}.Absent")), (hillock.NotDelivered, "NOT_DELIVERED"))
    same(client.call(f"{p}.Upper", b"now", require="size > 2"), b"NOW")
    same(list(client.stream(f"{p}.Letters", b"xy")), [b"x", b"y"])
    same([holder.service for holder in client.directory(f"{p}.Upper")], [f"{p}.Upper"])
    with client.subscribe(f"{p}.room.*") as events:
        same(client.publish(f"{p}.room.Heat", b"21.5", key="kitchen", retain=True), 1)
        event = next(events)
        same((event.type, event.key, event.payload), (f"{p}.room.Heat", "kitchen", b"21.5"))
    content, copy = p.encode() * 50000, io.BytesIO()
    blob = client.put_blob(content, "text/plain")
    client.get_blob(blob, copy)
    same((blob.digest, blob.size, copy.getvalue() == content), (hashlib.sha256(content).hexdigest(), len(content), True))
    client.withdraw(entry)
asyncio.run(with_asyncio())
print(checks)
