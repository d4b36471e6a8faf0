"""Blobs, up and down and over cuts; payloads that are too big become blobs here. Section 16."""

from __future__ import annotations

import asyncio
import dataclasses
import io
import os
import struct
from collections.abc import Callable
from typing import IO, Union

from ._blob_checksum import Crc, Digest, DownloadCheck
from ._loop import Inbox
from ._net._link import Link, Part, refusal
from ._net._turns import Turns
from ._net._wire import Table
from ._sink import is_stream, open_stream, replacing
from .errors import Error, Network, Transient, error_of

INLINE, BLOB = 0, 1
NAME = struct.Struct("<32sQ8x")
READ_AHEAD = 4 << 20


@dataclasses.dataclass(frozen=True)
class Blob:
    """Content that is stored in the broker. You can pass it wherever a payload is expected."""
    digest: str  # SHA-256, in hexadecimal
    size: int


Payload = Union[bytes, str, Blob, "os.PathLike[str]"]
File = Union[str, "os.PathLike[str]", IO[bytes]]


class Blobs(Part):
    def __init__(self, link: Link) -> None:
        super().__init__(link)
        self.boxes: dict[int, Inbox] = {}
        self.uploads, self.reads = Turns(link, 4, "earlier uploads"), Turns(link, 16, "earlier downloads")

    def on_blobstate(self, m: Table) -> None:
        if box := self.boxes.get(m.get("upload") or m.get("read") or m["correlation"]):
            self.uploads.note_progress()
            self.reads.note_progress()
            box.put(refusal(m) if m["code"] else m)

    on_blobdata = refused_blobput = refused_blobget = on_blobstate

    def down(self, error: Error) -> None:
        for box in self.boxes.values():
            box.put(error)

    def is_small(self, data: bytes) -> bool:
        size, limits = len(data), self.link.welcome
        return not (size > limits["payload_max"] or size > limits["blob_above"] > 0)

    def fits_task(self, data: bytes) -> bool:
        """Whether the data travels inline as the payload of a task."""
        most: int = self.link.welcome["task_blob_above"]
        return len(data) <= most if most else self.is_small(data)

    async def pack(self, payload: Payload, timeout: float | None, spill: bool = False, *, for_task: bool = False,
                   before_upload: Callable[[], object] = lambda: None) -> tuple[int, bytes]:
        """Its kind and its bytes, for a message."""
        if not self.link.welcome:
            await self.link.ready(timeout)
        if isinstance(payload, os.PathLike):
            with open(payload, "rb") as file:
                before_upload()
                payload = await self.put(file, "", timeout)
        if not isinstance(payload, Blob):
            data = payload.encode() if isinstance(payload, str) else bytes(memoryview(payload))
            if not spill and (self.fits_task(data) if for_task else self.is_small(data)):
                return INLINE, data
            before_upload()
            payload = await self.put(io.BytesIO(data), "", timeout)
        return BLOB, NAME.pack(bytes.fromhex(payload.digest), payload.size)

    async def unpack(self, kind: int, data: bytes, timeout: float | None) -> bytes:
        if kind != BLOB:
            return data
        await self.get(data[:32], out := io.BytesIO(), timeout)
        return out.getvalue()

    async def save(self, kind: int, data: bytes, sink: File, timeout: float | None, accepts_crc: bool = True) -> None:
        if not isinstance(sink, (str, os.PathLike)):
            if kind == BLOB:
                return await self.get(data[:32], sink, timeout, accepts_crc)
            await asyncio.to_thread(sink.write, data)
            return
        if is_stream(sink):  # opening a pipe waits for its reader
            with await asyncio.to_thread(open_stream, sink) as stream:
                await self.save(kind, data, stream, timeout, accepts_crc)
                await asyncio.to_thread(stream.flush)
            return
        with replacing(sink) as file:
            await self.save(kind, data, file, timeout, accepts_crc)

    async def put(self, source: IO[bytes], media_type: str, timeout: float | None) -> Blob:
        upload = Upload(self.link, source)
        async with self.uploads.turn(timeout):
            try:
                while True:
                    await self.link.ready(timeout)
                    box = self.boxes[upload.id] = self.link.inbox("an upload")
                    try:
                        return await upload.go_on(box, media_type, timeout)
                    except Network:
                        continue
            except BaseException:
                self.link.send("BlobEnd", {"upload": upload.id, "abandon": True})
                raise
            finally:
                self.boxes.pop(upload.id, None)

    async def get(self, digest: bytes, sink: IO[bytes], timeout: float | None, accepts_crc: bool = True) -> None:
        """`accepts_crc` is for a digest from a message of the broker. One that the user has given is verified itself."""
        check, offset, m = DownloadCheck(digest, accepts_crc), 0, {"end": False}
        async with self.reads.turn(timeout):
            while not m["end"]:
                await self.link.ready(timeout)
                read = next(self.link.numbers)
                box = self.boxes[read] = self.link.inbox("a download")
                self.link.send("BlobGet", {"read": read, "digest": digest, "offset": offset, "credit": offset + READ_AHEAD}, b"", read)
                try:
                    while not m["end"]:
                        m = piece = await box.get(timeout)
                        await asyncio.to_thread(sink.write, piece["parts"][0])
                        check.add(piece)
                        offset += piece["size"]
                        self.link.send("BlobMore", {"read": read, "credit": offset + READ_AHEAD})
                except Network:
                    continue
                finally:
                    del self.boxes[read]
                    self.link.send("BlobMore", {"read": read, "cancel": True, "damaged": m["end"] and not check.passes()})
        if not check.passes():
            raise error_of("IntegrityMismatch", f"blob {digest.hex()} was downloaded, but its content does not match its digest")


class Upload:
    """Keeps what the broker has not acknowledged, so that a pipe, too, goes on after a cut."""

    def __init__(self, link: Link, source: IO[bytes]) -> None:
        self.link, self.source, self.id, self.number = link, source, next(link.numbers), 0
        self.start = source.tell() if source.seekable() else None
        self.kept, self.kept_from = bytearray(), 0
        self.seen: Crc | Digest = Crc()

    def begin_again(self) -> None:
        if self.start is None:
            raise Transient("the upload was interrupted, and its source cannot be rewound; upload it again")
        self.source.seek(self.start)
        self.kept, self.kept_from, self.seen = bytearray(), 0, type(self.seen)()

    def choose_checksum(self) -> None:
        """A broker before 0.7.0 needs the digest. If the upload has begun with another broker, this one asks for all bytes again."""
        if isinstance(self.seen, Crc) and not self.link.welcome["blob_crc32"]:
            self.seen, self.number = Digest(), 0
            self.seen.add(self.kept)

    async def go_on(self, box: Inbox, media_type: str, timeout: float | None) -> Blob:
        link, connection, sent, ended = self.link, self.link.connection, 0, False
        self.choose_checksum()
        link.send("BlobPut", {"upload": self.id, "size": 2**64 - 1, "media_type": media_type, "number": self.number}, b"", self.id)
        while not (m := await box.get(timeout))["stored"]:
            if m["offset"] < self.kept_from:
                self.begin_again()
            del self.kept[:m["offset"] - self.kept_from]
            self.number, self.kept_from, sent = m["number"], m["offset"], max(sent, m["offset"])
            while not ended:
                at, most = sent - self.kept_from, link.welcome["blob_chunk"]
                if at == len(self.kept):
                    self.kept += await asyncio.to_thread(self.source.read, most)
                    self.seen.add(self.kept[at:])
                chunk, ended = bytes(self.kept[at:at + min(most, max(m["credit"] - sent, 0))]), at == len(self.kept)
                if link.connection is not connection or not (chunk or ended):
                    break
                if ended:
                    link.send("BlobEnd", {"upload": self.id, **self.seen.fields(), "size": sent})
                else:
                    link.send("BlobChunk", {"upload": self.id, "offset": sent, "size": len(chunk)}, chunk)
                sent += len(chunk)
        return Blob(m["digest"].hex(), m["size"])
