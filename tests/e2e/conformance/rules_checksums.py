"""zlib's CRC-32 in frames and for blobs: (1.3), (16.2) and (16.3) of docs/protocol.md."""

import hashlib
import struct
import zlib

from rules import code, pick, rule, same
from wire import SCHEMA, crc32c, encode, frame

FEATURE_CRC32, FLAG_CRC32 = 1 << 30, 2
CONTENT = bytes(range(256)) * 8
DIGEST, CRC = hashlib.sha256(CONTENT).digest(), zlib.crc32(CONTENT)


def submit_flagged(client, sequence, payload, crc):
    values = {"producer": client.producer, "first_seq": sequence, "resolved_below": sequence, "sizes": [len(payload)], "crc": crc,
              "head": encode(SCHEMA, "TaskHead", {"type": "t"})}
    data = bytearray(frame("SUBMIT", values, payload))
    struct.pack_into("<H", data, 6, FLAG_CRC32)
    client.socket.sendall(data)


@rule("1.3")
def each_client_gets_the_checksum_that_it_has_asked_for(w, c):
    modern = w.client(features=FEATURE_CRC32)
    same([client.welcome["features"] & FEATURE_CRC32 for client in (c, modern)], [0, FEATURE_CRC32])

    padded_crc = zlib.crc32(b"odd" + bytes(5))
    submit_flagged(modern, 1, b"odd", crc32c(b"odd"))
    same(code(modern.expect("ERROR")), "INTEGRITY_MISMATCH")

    for sequence, (worker, crc) in enumerate([(c, crc32c(b"odd")), (modern, padded_crc)], 1):
        submit_flagged(modern, sequence, b"odd", padded_crc)
        same(code(modern.confirms(1)[0]), "OK")
        worker.send("SERVE", entries=[{"id": 1, "service": "t", "credit": 1}])
        same(worker.expect("DELIVER")["crc"], crc)


def upload(client, end, **put):
    client.send("BLOB_PUT", upload=1, size=len(CONTENT), **put)
    while not client.expect("BLOB_STATE")["credit"]:
        pass

    client.send("BLOB_CHUNK", CONTENT, upload=1, offset=0, size=len(CONTENT))
    client.send("BLOB_END", upload=1, size=len(CONTENT), has_crc32=True, **end)
    while not (state := client.expect("BLOB_STATE"))["stored"] and not state["code"]:
        pass
    return state


@rule("16.2 16.3")
def a_crc_stands_for_the_digest_of_a_blob(w, c):
    same(c.welcome["blob_crc32"], True)
    wrong = [upload(c, {"crc32": CRC ^ 1}), upload(c, {"crc32": CRC, "digest": bytes(32)}), upload(c, {"crc32": CRC}, digest=bytes(32))]
    same([code(state) for state in wrong], ["INTEGRITY_MISMATCH"] * 3)
    same(pick(upload(c, {"crc32": CRC}), "stored digest"), (True, DIGEST))

    c.send("BLOB_GET", read=1, digest=DIGEST, credit=len(CONTENT))
    same(pick(c.expect("BLOB_DATA"), "has_crc32 crc32"), (True, CRC))
