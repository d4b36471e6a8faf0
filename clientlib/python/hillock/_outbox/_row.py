"""The arguments of the SQL function `hillock.submit`. They are derived from the TaskHead that an ordinary submission would send."""

from __future__ import annotations

import json
from typing import NamedTuple

from .._net._wire import DEFAULTS, ENUMS, Table, decode
from .._producer._flow import DEDUP
from .._producer._inherit import inherit
from .._values._notes import with_header
from .._waits import note_use
from ..client import Client, task_head

NEED_THE_BROKER = ("parent", "after", "after_failure", "group", "after_group", "group_size", "fail_fast", "message")
REDELIVERY = {ENUMS["Redelivery"]["Never"]: "never_again", ENUMS["Redelivery"]["Safe"]: "again"}


class Row(NamedTuple):
    type: str
    payload: bytes
    options: Table  # those of Client.submit, with the inherited ones
    head: bytes

    def arguments(self) -> tuple[str, bytes, str]:
        """Most fields of the head are options of the same name."""
        fields = {name: value for name, value in decode("TaskHead", self.head).items()
                  if name != "type" and value != DEFAULTS["TaskHead"][name]}
        if mode := fields.pop("dedup", 0):
            fields[next((name for name in DEDUP if DEDUP[name] == mode), "latest")] = fields.pop("dedup_key")
            if mode == ENUMS["Dedup"]["LatestCancel"]:
                fields["cancel_running"] = True
        if redelivery := fields.pop("redelivery", 0):
            fields[REDELIVERY[redelivery]] = True
        if "headers" in fields:
            fields["headers"] = {header["name"]: header["value"] for header in fields["headers"]}
        if "fingerprint" in fields:
            fields["fingerprint"] = str(fields["fingerprint"])
        return self.type, self.payload, json.dumps(fields)


def row_of(service: str, payload: bytes, options: Table) -> Row:
    """`options` are those of Client.submit."""
    for name in NEED_THE_BROKER:
        if options.get(name):
            raise TypeError(f"{service}: a task in an outbox cannot have the option {name!r}, because it depends on the broker's state; "
                            "submit a task that does this submission")
    payload, options = with_header(payload, service, options)
    options = inherit(None, {**(Client.submit.__kwdefaults__ or {}), **options})
    head, _ = task_head(service, 0, options)
    note_use("TaskHead", head)
    return Row(service, bytes(payload), options, head)
