"""What is not stored: calls, events, the directory, reservations. Sections 10 to 12."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import itertools
import json
import re
import secrets
from collections.abc import Callable, Mapping
from typing import Any

from ._loop import End, Inbox
from ._net._link import Link, Part, refusal
from ._net._transit import IN_TRANSIT
from ._net._wire import NAMES, Table, decode
from ._waits import OutcomeInbox, note_use
from .errors import Error, Network, because, item_cause, remote_error, with_outcome

# By kind of request, for the text of a timeout: its items, and its acknowledgement.
AWAITED = {"Subscribe": ("an event", "the broker to accept the subscription"), "Publish": ("the broker to accept the event",) * 2,
           "Watch": ("the list of workers",) * 2, "Bind": ("the state of the reservation",) * 2}
EVENT_CREDIT = 256
DIAL_S = 2  # how long events wait for a connection before they go on without a broker
QUOTED = r'"(?:[^"\\]|\\.)*"'


def literal(value: object) -> str:
    """A value as parameters and predicates write it. Control characters become blanks."""
    if isinstance(value, (list, tuple)):
        return f"[{', '.join(map(literal, value))}]"
    return json.dumps(re.sub(r"[\x00-\x1f\x7f]", " ", value) if isinstance(value, str) else value, ensure_ascii=False)


def params_text(params: Mapping[str, object], equals: str = "=", between: str = ", ") -> str:
    if odd := [name for name in params if not re.fullmatch(r"[A-Za-z_][\w.-]*", name)]:
        raise ValueError(f"invalid parameter name {odd[0]!r}")
    return between.join(name + equals + literal(value) for name, value in params.items())


def value_of(text: str) -> Any:
    if text.startswith("["):
        return [value_of(item) for item in re.findall(QUOTED + r"|[^\s,]+", text[1:-1])]
    try:
        return text if text in ("null", "NaN", "Infinity") else json.loads(text)
    except ValueError:
        return text


def params_of(text: str) -> dict[str, Any]:
    return {name: value_of(value) for name, value in re.findall(rf'([\w.-]+)\s*=\s*({QUOTED}|\[(?:{QUOTED}|[^]"])*]|[^\s,]+)', text)}


@dataclasses.dataclass
class Holder:
    """A worker's registration for one service, as `Client.directory` lists it.

    service: the type that the worker serves.
    address: identifies the registration. Pass the Holder to `Remote.at` or `Client.call` to call this worker.
    params: the parameters that the worker has declared.
    client: the name of the worker's client.
    away: True while the worker is disconnected and its session can still resume."""
    service: str
    address: tuple[int, int]
    params: dict[str, Any]
    client: str
    away: bool


@dataclasses.dataclass
class Event:
    """An event with its encoded payload.

    type, payload, key, headers: as the publisher gave them.
    retained: True if it is a retained value from before the subscription.
    dropped: how many events the broker has reported as dropped because this subscription was full."""
    type: str
    payload: bytes
    key: str
    headers: dict[str, str]
    retained: bool
    dropped: int  # events that this subscription has missed by its overflow, as far as the broker has said


@dataclasses.dataclass
class Standing:
    """What is said again in each connection: a subscription, a watch, a reservation, an event without an answer."""
    kind: str
    values: Table
    payload: bytes
    box: Inbox
    taken: Inbox  # of a subscription: events may come before that
    known: Any = None  # of a subscription that the broker has accepted: how many events it has dropped
    copies: int = 0  # how often it was sent and not refused
    unless_header: str = ""  # of a subscription: events with this header are skipped

    def fail(self, error: Error) -> None:
        self.box.put(error)
        self.taken.put(error)


@dataclasses.dataclass
class Patient:
    """A call that waits for a worker. The broker returns it before a move, and it is sent again on the next connection."""
    number: int
    values: Table
    payload: bytes
    until: float
    returned: Inbox | None = None


class Live(Part):
    def __init__(self, link: Link) -> None:
        super().__init__(link)
        self.origin = 1 + secrets.randbits(63)
        self.events, self.call_numbers = itertools.count(1), itertools.count(1)
        self.calls: dict[int, Inbox] = {}
        self.patient: dict[int, Patient] = {}  # the calls with `wait`, by their first number
        self.standing: dict[int, Standing] = {}
        self.left: set[int] = set()  # subscriptions outlive a cut: these have ended, and the broker has not said so
        self.interest: dict[str, tuple[bool, float]] = {}  # whether others want a type, and until when that holds
        self.reserved: set[int] = set()  # the entries of this client that a reservation holds
        self.followers: dict[int, Callable[[bool], None]] = {}  # by entry
        self.failed_dials, self.dial_until = 0, link.loop.time() + DIAL_S

    def begin(self, kind: str, field: str, values: Table, payload: bytes = b"") -> tuple[int, Standing]:
        """With a connection, so that what cannot be said is raised here."""
        number = next(self.link.numbers)
        items, acknowledgement = map(self.link.inbox, AWAITED[kind])
        one = Standing(kind, {field: number, **values}, payload, items, acknowledgement)
        self.link.send(kind, one.values, payload, number)
        self.standing[number], one.copies = one, int(self.link.connection is not None)
        return number, one

    def end(self, number: int) -> None:
        if one := self.standing.pop(number, None):
            one.box.put(End())
            if one.kind == "Subscribe":
                self.left.add(number)
                self.unsubscribe(number)
            elif one.kind != "Publish":
                self.link.send("Un" + one.kind.lower(), {next(iter(one.values)): number})

    def repeat(self, number: int, one: Standing) -> None:
        credit = {"credit": max(EVENT_CREDIT - len(one.box.items), 1)} if one.kind == "Subscribe" else {}
        self.link.send(one.kind, {**one.values, **credit}, one.payload, number)
        one.copies += 1

    def up(self, moved: bool) -> None:
        for number, one in self.standing.items():
            self.repeat(number, one)
        for call in self.patient.values():
            if call.returned:
                call.number = next(self.call_numbers)
                self.calls[call.number], call.returned = call.returned, None
                left = max(round((call.until - self.link.loop.time()) * 1000), 1)
                self.link.send("Call", {**call.values, "first": call.number, "deadline_ms": left}, call.payload, call.number)
        for number in self.left:
            self.unsubscribe(number)

    def unsubscribe(self, number: int) -> None:
        self.link.send("Unsubscribe", {"subscription": number}, correlation=number)

    def refused_unsubscribe(self, m: Table) -> None:
        """The broker has forgotten the subscription, for example in a restart."""
        self.left.discard(m["correlation"])

    def stands(self) -> bool:
        return any(one.kind != "Publish" for one in self.standing.values())

    def has_calls(self) -> bool:
        return bool(self.calls)

    def down(self, error: Error) -> None:
        self.interest.clear()
        self.failed_dials += not self.link.learned  # else a node has answered, and named the others
        for entry in list(self.reserved):
            self.set_reserved(entry, False)
        while self.calls:
            self.calls.popitem()[1].put(with_outcome(error, True))
        for call in self.patient.values() if self.link.over else ():
            if call.returned:
                call.returned.put(with_outcome(error, False))
                call.returned = None
        while self.link.over and self.standing:
            self.standing.popitem()[1].fail(error)

    def refused_watch(self, m: Table) -> None:
        if one := self.standing.pop(m.get("subscription") or m.get("binding") or m["correlation"], None):
            one.copies -= 1
            one.fail(refusal(m))

    refused_subscribe = refused_bind = refused_publish = refused_watch

    # ---- calls

    def call(self, values: Table, payload: bytes, callee: bytes) -> tuple[int, Inbox]:
        """`callee` is an EventHead whose type is the service."""
        number, box = next(self.call_numbers), self.link.inbox("an answer", sent=True, kind=OutcomeInbox)
        assert isinstance(box, OutcomeInbox)
        box.call = callee
        note_use("EventHead", box.call)
        values = {"first": number, "sizes": [len(payload)], **values}
        self.link.send("Call", values, payload, number)
        self.calls[number] = box
        if values.get("wait"):
            self.patient[number] = Patient(number, values, payload, self.link.loop.time() + values["deadline_ms"] / 1000)
        return number, box

    def hang_up(self, number: int) -> None:
        if call := self.patient.pop(number, None):
            number = call.number
            if call.returned:
                call.returned.put(End())
        if box := self.calls.pop(number, None):
            box.put(End())
            self.link.send("CallCancel", {"calls": [number]})

    def keep_returned(self, number: int) -> bool:
        call = self.patient.get(number) or next((call for call in self.patient.values() if call.number == number), None)
        if call:
            call.returned = self.calls.pop(number)
        return call is not None

    def on_answer(self, m: Table) -> None:
        for place, ((number, holder, _, _, app_code, code, more, kind), data) in enumerate(zip(m["items"], m["parts"])):
            if (box := self.calls.get(number)) and more == IN_TRANSIT:
                box.in_transit_at = self.link.loop.time()
            elif box:
                error = because(remote_error(code, data, app_code), *item_cause(m, place)) if code else None
                if error and error.name == "UNAVAILABLE" and not holder and self.keep_returned(number):
                    continue
                if error and (error.name == "TIMEOUT" or (error.name == "NOT_DELIVERED" and holder)):
                    error = with_outcome(error, True)
                box.put((error, more, kind, data))
                if not more:
                    self.calls.pop(number).put(End())

    def refused_call(self, m: Table) -> None:
        if box := self.calls.pop(m["correlation"], None):
            box.put(refusal(m))

    # ---- events

    async def await_dial(self, again: bool = False) -> None:
        """Returns once the client is connected, or each of its URLs has failed. Raises if the broker has refused it.

        again: if the client is pausing between attempts, it dials now: a broker may have started since the last one."""
        link = self.link
        if again and link.pause and not link.pause.done():
            link.pause.set_result(None)
            self.failed_dials, self.dial_until = 0, link.loop.time() + DIAL_S
        while not (link.connection or link.over) and self.failed_dials < len(link.given) and link.loop.time() < self.dial_until:
            await asyncio.sleep(0.002)
        link.revive()
        if link.over:
            raise link.over

    def subscribe(self, pattern: str, retained: bool, box: Inbox, unless_header: str) -> tuple[int, Standing]:
        """Its events go to `box`, which several subscriptions may share. Without a connection it is sent with the next one."""
        number, one = self.begin("Subscribe", "subscription", {"pattern": pattern, "credit": EVENT_CREDIT, "retained": retained})
        one.box, one.unless_header = box, unless_header
        return number, one

    async def set_limits(self, subscription: Standing, limits: Table) -> None:
        """Changes the limits of its queue. The answer brings the count of dropped events up to date."""
        subscription.values |= limits
        subscription.taken = self.link.inbox(AWAITED["Subscribe"][1])
        self.repeat(subscription.values["subscription"], subscription)
        await subscription.taken.get(self.link.timeout)

    async def is_wanted(self, type: str, timeout: float) -> bool:
        """By another session; in doubt it is. The broker need not answer the query, so a PING goes behind it."""
        await self.link.ready(timeout)
        (wanted, until), now = self.interest.get(type, (True, 0)), self.link.loop.time()
        if now < until:
            return wanted
        box, number = self.link.inbox("the broker to report whether the event has subscribers"), next(self.link.numbers)

        def answered(m: Any) -> None:
            if not isinstance(m, Error):
                self.interest[type] = m.get("wanted", True), now + m.get("ttl_ms", 0) / 1000
            box.put(m)
        self.link.send("Interest", {"type": type, "query": True, "number": number}, correlation=number)
        self.link.send("Ping", {}, correlation=number)
        self.link.requests[number] = answered
        with contextlib.suppress(Network):
            return bool((await box.get(timeout)).get("wanted", True))
        return True

    def on_pong(self, m: Table) -> None:
        if answered := self.link.requests.pop(m["correlation"], None):
            answered(m)

    refused_interest = on_pong

    def on_interest(self, m: Table) -> None:
        if m["wanted"] and m["number"]:
            self.interest.pop(m["type"], None)
            self.link.send("Interest", {"type": m["type"], "wanted": True, "number": m["number"]})
        self.on_pong(m)

    def on_published(self, m: Table) -> None:
        for number, receivers, _, code, _ in m["items"]:
            if one := self.standing.pop(number, None):
                one.copies -= bool(code)
                one.box.put(refusal(m, code) if code else receivers)

    def on_subscribed(self, m: Table) -> None:
        if m["code"] or m["ended"]:
            self.left.discard(m["subscription"])
            self.refused_watch(m)
        elif one := self.standing.get(m["subscription"]):
            one.known = max(one.known or 0, m["dropped"])
            if not one.taken.items:
                one.taken.put(None)

    def on_events(self, m: Table) -> None:
        one = self.standing.get(m["correlation"])
        if one and not m["parts"] and one.known is not None:
            one.known = m["dropped"]
        elif one and m["parts"]:
            head = decode("EventHead", m["head"])
            headers = {header["name"]: header["value"] for header in head["headers"]}
            if one.unless_header and one.unless_header in headers:
                return self.link.send("EventCredit", {"items": [(m["correlation"], len(m["parts"]))]})
            for data in m["parts"]:
                one.box.put((head["payload"], Event(head["type"], data, head["key"], headers, m["retained"], one.known or 0)))

    # ---- the directory: its reader gets only the latest state

    def on_changes(self, m: Table) -> None:
        if not (one := self.standing.get(m["watch"])) or not (m["begin"] or one.known):
            return
        holders, whole, revision = ({}, False, 0) if m["begin"] else one.known
        if whole and m["before"] != revision:
            one.known = None
            return self.link.send("Watch", one.values, correlation=m["watch"])
        one.known = holders, whole or m["end"], m["revision"]
        for item in m["items"]:
            entry, address = item["entry"], (item["session"], item["entry"]["id"])
            holders[address] = Holder(entry["service"], address, params_of(entry["params"]), item["client"], item["away"])
            if NAMES["ChangeKind"].get(item["kind"]) == "Left":
                del holders[address]
        if whole or m["end"]:
            one.box.items.clear()
            one.box.put(holders.values())

    # ---- reservations

    def follow_reservations(self, entry: int, follower: Callable[[bool], None]) -> None:
        """Calls `follower` with True when the first reservation takes this entry, and with False when the last one releases it."""
        self.followers[entry] = follower
        if entry in self.reserved:
            follower(True)

    def set_reserved(self, entry: int, reserved: bool) -> None:
        (self.reserved.add if reserved else self.reserved.discard)(entry)
        if follower := self.followers.get(entry):
            follower(reserved)

    def on_binding(self, m: Table) -> None:
        if not m["binding"]:
            for _, entry, _ in m["legs"]:
                self.set_reserved(entry, NAMES["BindingState"].get(m["state"]) == "Active")
        elif m["code"]:
            self.refused_watch(m)
        elif one := self.standing.get(m["binding"]):
            one.box.items.clear()
            one.box.put(NAMES["BindingState"].get(m["state"], "Degraded" if m["legs"] else "Waiting").lower())
