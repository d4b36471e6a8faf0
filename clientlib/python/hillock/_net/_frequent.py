"""Readers and writers of the frequent frames. Written by tools/generate.py from wire/schema/hillock.fbs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import starmap
from struct import Struct, pack

from ._wire import PADDING, STRUCTS, Table, read_bytes, read_child, read_places, read_structs

BOOL = Struct("<?").unpack_from
UINT = Struct("<I").unpack_from
ULONG = Struct("<Q").unpack_from
UINT_BYTES = Struct("<I").pack
CONFIRM_RUN = STRUCTS["ConfirmRun"]
CREDIT_ITEM = STRUCTS["CreditItem"]
DELIVER_ITEM = STRUCTS["DeliverItem"]
REPORT_ITEM = STRUCTS["ReportItem"]
REPORTED_ITEM = STRUCTS["ReportedItem"]
RESULT_ITEM = STRUCTS["ResultItem"]

CONFIRMS_PLACES = Struct("<7H")


def read_confirms(raw: bytes) -> Table:
    table, places = read_places(raw, CONFIRMS_PLACES)
    (producer, runs, text, retry_after_ms, payload_differs, reason, subject) = places
    return {
        "producer": ULONG(raw, table + producer)[0] if producer else 0,
        "runs": read_structs(raw, table + runs, CONFIRM_RUN) if runs else (),
        "text": read_bytes(raw, table + text).decode(errors="replace") if text else "",
        "retry_after_ms": UINT(raw, table + retry_after_ms)[0] if retry_after_ms else 0,
        "payload_differs": BOOL(raw, table + payload_differs)[0] if payload_differs else False,
        "reason": read_bytes(raw, table + reason).decode(errors="replace") if reason else "",
        "subject": read_bytes(raw, table + subject).decode(errors="replace") if subject else "",
    }


DELIVER_PLACES = Struct("<16H")


def read_deliver(raw: bytes) -> Table:
    table, places = read_places(raw, DELIVER_PLACES)
    (entry, epoch, lease_ms, head, queue, items, crc, yields,
     once, principal, start_first, expires_ms, await_start, flow_keys, last_attempt, start_alone) = places
    return {
        "entry": UINT(raw, table + entry)[0] if entry else 0,
        "epoch": UINT(raw, table + epoch)[0] if epoch else 0,
        "lease_ms": UINT(raw, table + lease_ms)[0] if lease_ms else 0,
        "head": read_bytes(raw, table + head) if head else b"",
        "queue": read_bytes(raw, table + queue).decode(errors="replace") if queue else "",
        "items": read_structs(raw, table + items, DELIVER_ITEM) if items else (),
        "crc": UINT(raw, table + crc)[0] if crc else 0,
        "yields": read_child(raw, table + yields, "[uint]") if yields else (),
        "once": BOOL(raw, table + once)[0] if once else False,
        "principal": read_bytes(raw, table + principal).decode(errors="replace") if principal else "",
        "start_first": BOOL(raw, table + start_first)[0] if start_first else False,
        "expires_ms": UINT(raw, table + expires_ms)[0] if expires_ms else 0,
        "await_start": BOOL(raw, table + await_start)[0] if await_start else False,
        "flow_keys": read_bytes(raw, table + flow_keys) if flow_keys else b"",
        "last_attempt": BOOL(raw, table + last_attempt)[0] if last_attempt else False,
        "start_alone": BOOL(raw, table + start_alone)[0] if start_alone else False,
    }


REPORTED_PLACES = Struct("<3H")


def read_reported(raw: bytes) -> Table:
    table, places = read_places(raw, REPORTED_PLACES)
    (items, text, retry_after_ms) = places
    return {
        "items": read_structs(raw, table + items, REPORTED_ITEM) if items else (),
        "text": read_bytes(raw, table + text).decode(errors="replace") if text else "",
        "retry_after_ms": UINT(raw, table + retry_after_ms)[0] if retry_after_ms else 0,
    }


RESULTS_PLACES = Struct("<5H")


def read_results(raw: bytes) -> Table:
    table, places = read_places(raw, RESULTS_PLACES)
    (items, crc, kinds, gone, causes) = places
    return {
        "items": read_structs(raw, table + items, RESULT_ITEM) if items else (),
        "crc": UINT(raw, table + crc)[0] if crc else 0,
        "kinds": read_bytes(raw, table + kinds) if kinds else b"",
        "gone": read_bytes(raw, table + gone) if gone else b"",
        "causes": read_child(raw, table + causes, "[ItemCause]") if causes else (),
    }


SUBMIT_START = bytes.fromhex("2000000000000000000016002c0008001000180000002000240028000000000016000000")
SUBMIT_FIELDS = Struct("<xxxxQQQIII")


def write_submit(
    crc: int,
    producer: int,
    first_seq: int,
    resolved_below: int,
    head: bytes,
    sizes: Sequence[int],
) -> bytes:
    head_vector = UINT_BYTES(len(head)) + head
    head_vector += PADDING[len(head_vector) % 8]
    sizes_vector = UINT_BYTES(len(sizes)) + pack(f"<{len(sizes)}I", *sizes)
    sizes_vector += PADDING[len(sizes_vector) % 8]
    fields = SUBMIT_FIELDS.pack(
        producer,
        first_seq,
        resolved_below,
        12,
        8 + len(head_vector),
        crc,
    )
    return b"".join((SUBMIT_START, fields, head_vector, sizes_vector, PADDING[4]))


SUBMIT_KEYS_START = bytes.fromhex("20000000000000000000160030000800100018000000200028002c002400000016000000")
SUBMIT_KEYS_FIELDS = Struct("<xxxxQQQIIIIxxxx")


def write_submit_keys(
    crc: int,
    producer: int,
    first_seq: int,
    resolved_below: int,
    head: bytes,
    keys: bytes,
    sizes: Sequence[int],
) -> bytes:
    head_vector = UINT_BYTES(len(head)) + head
    head_vector += PADDING[len(head_vector) % 8]
    keys_vector = UINT_BYTES(len(keys)) + keys
    keys_vector += PADDING[len(keys_vector) % 8]
    sizes_vector = UINT_BYTES(len(sizes)) + pack(f"<{len(sizes)}I", *sizes)
    sizes_vector += PADDING[len(sizes_vector) % 8]
    fields = SUBMIT_KEYS_FIELDS.pack(
        producer,
        first_seq,
        resolved_below,
        20,
        16 + len(head_vector),
        12 + len(head_vector) + len(keys_vector),
        crc,
    )
    return b"".join((SUBMIT_KEYS_START, fields, head_vector, keys_vector, sizes_vector, PADDING[4]))


SUBMIT_FLOW_KEYS_START = bytes.fromhex("20000000000000000000160030000800100018000000200028002c000000240016000000")
SUBMIT_FLOW_KEYS_FIELDS = Struct("<xxxxQQQIIIIxxxx")


def write_submit_flow_keys(
    crc: int,
    producer: int,
    first_seq: int,
    resolved_below: int,
    head: bytes,
    flow_keys: bytes,
    sizes: Sequence[int],
) -> bytes:
    head_vector = UINT_BYTES(len(head)) + head
    head_vector += PADDING[len(head_vector) % 8]
    flow_keys_vector = UINT_BYTES(len(flow_keys)) + flow_keys
    flow_keys_vector += PADDING[len(flow_keys_vector) % 8]
    sizes_vector = UINT_BYTES(len(sizes)) + pack(f"<{len(sizes)}I", *sizes)
    sizes_vector += PADDING[len(sizes_vector) % 8]
    fields = SUBMIT_FLOW_KEYS_FIELDS.pack(
        producer,
        first_seq,
        resolved_below,
        20,
        16 + len(head_vector),
        12 + len(head_vector) + len(flow_keys_vector),
        crc,
    )
    return b"".join((SUBMIT_FLOW_KEYS_START, fields, head_vector, flow_keys_vector, sizes_vector, PADDING[4]))


SUBMIT_KEYS_FLOW_KEYS_START = bytes.fromhex("2000000000000000000016003400080010001800000020002c0030002400280016000000")
SUBMIT_KEYS_FLOW_KEYS_FIELDS = Struct("<xxxxQQQIIIII")


def write_submit_keys_flow_keys(
    crc: int,
    producer: int,
    first_seq: int,
    resolved_below: int,
    head: bytes,
    keys: bytes,
    flow_keys: bytes,
    sizes: Sequence[int],
) -> bytes:
    head_vector = UINT_BYTES(len(head)) + head
    head_vector += PADDING[len(head_vector) % 8]
    keys_vector = UINT_BYTES(len(keys)) + keys
    keys_vector += PADDING[len(keys_vector) % 8]
    flow_keys_vector = UINT_BYTES(len(flow_keys)) + flow_keys
    flow_keys_vector += PADDING[len(flow_keys_vector) % 8]
    sizes_vector = UINT_BYTES(len(sizes)) + pack(f"<{len(sizes)}I", *sizes)
    sizes_vector += PADDING[len(sizes_vector) % 8]
    fields = SUBMIT_KEYS_FLOW_KEYS_FIELDS.pack(
        producer,
        first_seq,
        resolved_below,
        20,
        16 + len(head_vector),
        12 + len(head_vector) + len(keys_vector),
        8 + len(head_vector) + len(keys_vector) + len(flow_keys_vector),
        crc,
    )
    return b"".join((SUBMIT_KEYS_FLOW_KEYS_START, fields, head_vector, keys_vector, flow_keys_vector, sizes_vector, PADDING[4]))


AWAIT_START = bytes.fromhex("1000000000000a0008000400000000000a000000")
AWAIT_FIELDS = Struct("<Ixxxx")


def write_await(
    crc: int,
    tasks: Sequence[int],
) -> bytes:
    tasks_vector = UINT_BYTES(len(tasks)) + pack(f"<{len(tasks)}Q", *tasks)
    tasks_vector += PADDING[len(tasks_vector) % 8]
    fields = AWAIT_FIELDS.pack(
        8,
    )
    return b"".join((AWAIT_START, fields, tasks_vector, PADDING[4]))


CREDIT_START = bytes.fromhex("1000000000000000000006000800040006000000")
CREDIT_FIELDS = Struct("<Ixxxx")


def write_credit(
    crc: int,
    items: Sequence[tuple[int, ...]],
) -> bytes:
    items_vector = UINT_BYTES(len(items)) + b"".join(starmap(CREDIT_ITEM.pack, items))
    items_vector += PADDING[len(items_vector) % 8]
    fields = CREDIT_FIELDS.pack(
        8,
    )
    return b"".join((CREDIT_START, fields, items_vector, PADDING[4]))


REPORT_START = bytes.fromhex("1000000000000a000c000400080000000a000000")
REPORT_FIELDS = Struct("<II")


def write_report(
    crc: int,
    items: Sequence[tuple[int, ...]],
) -> bytes:
    items_vector = UINT_BYTES(len(items)) + b"".join(starmap(REPORT_ITEM.pack, items))
    items_vector += PADDING[len(items_vector) % 8]
    fields = REPORT_FIELDS.pack(
        8,
        crc,
    )
    return b"".join((REPORT_START, fields, items_vector, PADDING[4]))


READERS: dict[str, Callable[[bytes], Table]] = {
    "Confirms": read_confirms,
    "Deliver": read_deliver,
    "Reported": read_reported,
    "Results": read_results,
}
WRITERS: dict[tuple[str, ...], Callable[..., bytes]] = {
    ("Submit", "producer", "first_seq", "resolved_below", "head", "sizes"): write_submit,
    ("Submit", "producer", "first_seq", "resolved_below", "head", "keys", "sizes"): write_submit_keys,
    ("Submit", "producer", "first_seq", "resolved_below", "head", "flow_keys", "sizes"): write_submit_flow_keys,
    ("Submit", "producer", "first_seq", "resolved_below", "head", "keys", "flow_keys", "sizes"): write_submit_keys_flow_keys,
    ("Await", "tasks"): write_await,
    ("Credit", "items"): write_credit,
    ("Report", "items"): write_report,
}
