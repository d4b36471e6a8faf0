"""The Python peer of flip_stages.py."""

import asyncio
import pathlib
import sys

import hillock

mode, kind, file = sys.argv[1:4]


async def handle(job: hillock.Context) -> bytes:
    with open(f"{file}.seen", "ab") as seen:
        seen.write(job.payload + b"\n")
    return b"RESULT" + job.payload.upper()


async def main() -> None:
    async with hillock.Client() as client:
        await client.serve(kind, handle)
        if mode == "work":
            await asyncio.Event().wait()
        task = await client.submit(kind, pathlib.Path(file).read_bytes())
        sys.stdout.buffer.write(await client.result(task))


asyncio.run(main())
