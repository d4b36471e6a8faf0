"""Reservations for mock://, and as much of the registry of types as descriptions of functions need."""

from __future__ import annotations

import dataclasses
import json
from typing import TYPE_CHECKING

from .._net._wire import ENUMS, Table, decode, encode
from ..errors import error_of

if TYPE_CHECKING:
    from ._broker import Broker, Session

STATES = ENUMS["BindingState"]
Address = tuple[int, int]  # session, entry


@dataclasses.dataclass
class Binding:
    asked: Table
    legs: list[Address] = dataclasses.field(default_factory=list)
    state: str = ""
    waiting: list[tuple[int, Table]] = dataclasses.field(default_factory=list)  # calls, while there are too few legs


class Bindings:
    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.all: dict[tuple[Session, int], Binding] = {}
        self.reserved: set[Address] = set()

    def bind(self, owner: Session, m: Table) -> None:
        self.all[owner, m["binding"]] = Binding(m)
        self.heal()

    def unbind(self, owner: Session, number: int) -> None:
        if binding := self.all.pop((owner, number), None):
            owner.send("Binding", binding=number, state=STATES["Ended"])
            for call, _ in binding.waiting:
                self.broker.end_call(call, "NotDelivered")
            self.heal()

    def heal(self) -> None:
        """After any change of sessions, entries or bindings."""
        sessions = {session.number: session for session in self.broker.sessions}
        self.all = {key: binding for key, binding in self.all.items() if key[0].number in sessions}
        for (owner, number), binding in self.all.items():
            asked = binding.asked
            fitting = [(session.number, entry["id"]) for session, entry in self.broker.holders(asked["service"], asked["where"])]
            legs = sorted(fitting, key=lambda leg: leg not in binding.legs)[:asked["desired"]]
            state = "Waiting" if len(legs) < max(asked["min"], 1) else "Degraded" if len(legs) < asked["desired"] else "Active"
            if (set(legs), state) != (set(binding.legs), binding.state):
                owner.send("Binding", binding=number, state=STATES[state], legs=[(*leg, 0) for leg in legs])
            binding.legs, binding.state = legs, state
        before, self.reserved = self.reserved, {leg for binding in self.all.values() for leg in binding.legs}
        for leg in before ^ self.reserved:
            if worker := sessions.get(leg[0]):
                worker.send("Binding", state=STATES["Active" if leg in self.reserved else "Ended"], legs=[(*leg, 0)])
        for binding in self.all.values():
            self.dispatch(binding)

    def call(self, caller: Session, call: int, m: Table) -> None:
        if not (binding := self.all.get((caller, m["binding"]))):
            raise error_of("NotDelivered", "the reservation has ended")
        self.broker.calls[call] = caller, m["first"], caller  # it has no worker yet
        binding.waiting.append((call, m))
        self.dispatch(binding)

    def dispatch(self, binding: Binding) -> None:
        while binding.waiting and binding.state != "Waiting":
            call, m = binding.waiting.pop(0)
            if ends := self.broker.calls.get(call):
                number, entry = binding.legs[call % len(binding.legs)]
                worker = next(session for session in self.broker.sessions if session.number == number)
                self.broker.calls[call] = ends[0], ends[1], worker
                worker.send("Invoke", m["parts"][0], entry=entry, stream=m["stream"], head=m["head"], items=[(call, m["sizes"][0], 0)])


def type_request(types: dict[str, bytes], verb: str, m: Table) -> list[Table]:
    """The specs of the reply to TypeRegister, TypeShow or TypeList."""
    if verb == "TypeList":
        return [{"bytes": encode("TypeInfo", {"name": name, "policy": 0})} for name in sorted(types)]
    if verb == "TypeShow":
        if m["name"] not in types:
            raise error_of("NotFound", f'type "{m["name"]}" not found')
        return [{"bytes": encode("TypeInfo", {"name": m["name"], "policy": 0, "schema": types[m["name"]]})}]
    spec = decode("TypeInfo", m["spec"]) if m["spec"] else {}
    try:
        only_comments = json.loads(spec["schema"]).keys() <= {"title", "description", "$comment"}
    except (ValueError, KeyError, AttributeError):
        only_comments = False
    if not only_comments or spec["policy"] not in (0, 255) or spec["aliases"] or spec["parent"] or spec["answers"]:
        raise error_of("Unsupported", "mock:// does not support schemas; test that against hillockd")
    types[m["name"]] = spec["schema"]
    return []
