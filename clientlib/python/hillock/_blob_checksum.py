"""The checksum that guards the transfer of a blob: its SHA-256 digest, or a CRC if the broker stands in for the digest."""

from __future__ import annotations

import hashlib
import zlib

from ._net._wire import Table


class Digest:
    def __init__(self) -> None:
        self._hash = hashlib.sha256()

    def add(self, data: bytes | bytearray) -> None:
        self._hash.update(data)

    def fields(self) -> Table:
        """As they stand in BLOB_END."""
        return {"digest": self._hash.digest()}


class Crc:
    def __init__(self) -> None:
        self._value = 0

    def add(self, data: bytes | bytearray) -> None:
        self._value = zlib.crc32(data, self._value)

    def fields(self) -> Table:
        """As they stand in BLOB_END."""
        return {"crc32": self._value, "has_crc32": True}


class DownloadCheck:
    """Compares a download with its digest. With `accepts_crc`, a CRC that the broker sends with the first bytes takes its place."""

    def __init__(self, digest: bytes, accepts_crc: bool) -> None:
        self._accepts_crc = accepts_crc
        self._expected: Table = {"digest": digest}
        self._sum: Digest | Crc = Digest()

    def add(self, piece: Table) -> None:
        data = piece["parts"][0]
        if self._accepts_crc and piece["has_crc32"]:
            self._expected = {"crc32": piece["crc32"], "has_crc32": True}
            self._sum = Crc()

        if data:
            self._accepts_crc = False
            self._sum.add(data)

    def passes(self) -> bool:
        return self._sum.fields() == self._expected
