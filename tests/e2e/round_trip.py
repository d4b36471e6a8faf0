"""The round-trip rule of docs/guides/python/values.md, on generated hints and values. long_py_values.py runs it.

Usage: round_trip.py EXAMPLES"""

import collections
import dataclasses
import datetime
import decimal
import enum
import importlib
import ipaddress
import json
import pathlib
import sys
import uuid
import warnings
import zlib
import zoneinfo
from typing import Any, Generic, Literal, NamedTuple, Optional, TypedDict, TypeVar, Union

from package import context_with, hillock, raises

pydantic = importlib.import_module("pydantic")
hypothesis, st = importlib.import_module("hypothesis"), importlib.import_module("hypothesis.strategies")
TWO, T = pydantic.VERSION >= "2", TypeVar("T")
validator = pydantic.field_validator if TWO else pydantic.validator
Colour, Mood = enum.Enum("Colour", {"RED": "red", "BLUE": 1}), enum.Enum("Mood", {"RED": "red"})
Level, Access = enum.IntEnum("Level", "LOW HIGH"), enum.Flag("Access", "READ WRITE")
Pair, Row = NamedTuple("Pair", [("a", int), ("b", decimal.Decimal)]), TypedDict("Row", {"cents": int})


@dataclasses.dataclass(frozen=True)
class Charge:
    cents: int


@dataclasses.dataclass(frozen=True)
class Refund:
    cents: int


class Fee(Charge):
    pass


@dataclasses.dataclass
class Price:
    cents: int
    factor: dataclasses.InitVar[int]
    label: str = dataclasses.field(init=False)

    def __post_init__(self, factor: int) -> None:
        self.cents *= factor
        self.label, self.exact = f"{self.cents} cents", decimal.Decimal(self.cents)


@dataclasses.dataclass
class Box(Generic[T]):
    item: T


class Patch(pydantic.BaseModel):
    name: Optional[str] = None
    mail: str = pydantic.Field("", alias="e-mail")
    count: pydantic.PositiveInt = 1
    address: Optional[ipaddress.IPv4Address] = None
    url: Optional[pydantic.AnyUrl] = None
    secret: Optional[pydantic.SecretStr] = None
    anything: Any = None
    _seen: int = pydantic.PrivateAttr(0)


class Paid(pydantic.BaseModel):
    cents: int

    @validator("cents")
    def in_cents(cls, value: int) -> int:
        return value * 100


class Returned(Paid):
    reason: str = ""


class Order(pydantic.BaseModel, extra="allow"):
    events: list[Paid]


def seen(patch: Patch, count: int) -> Patch:
    patch._seen = count
    return patch


def state(value: Any) -> Any:
    """Equal only for values that a program cannot tell apart."""
    if isinstance(value, pydantic.BaseModel):
        given = value.model_fields_set if TWO else value.__fields_set__
        return type(value), state(dict(sorted(value, key=lambda field: field[0]))), sorted(given), getattr(value, "_seen", None)
    if dataclasses.is_dataclass(value):
        return type(value), state(dict(sorted(vars(value).items())))
    if isinstance(value, dict):
        return type(value), [(state(key), state(item)) for key, item in value.items()]
    if isinstance(value, (set, frozenset)):
        return type(value), sorted(repr(state(item)) for item in value)
    if isinstance(value, (list, tuple, collections.deque)):
        return type(value), list(map(state, value))
    return type(value), repr(value.get_secret_value() if isinstance(value, pydantic.SecretStr) else value)


ZONES = st.sampled_from([None, datetime.timezone.utc, datetime.timezone(datetime.timedelta(hours=-3.5)),
                         zoneinfo.ZoneInfo("Europe/Berlin")])
NUMBERS = st.integers() | st.just(10**40)
TEXTS = st.text("a1$\"\\ \t\0\u00e9\U0001F600", max_size=4) | st.sampled_from(["$bytes", "$$structure", "$args", "red", "2030-01-02"])
MOMENTS = st.datetimes(datetime.datetime(2, 1, 1), datetime.datetime(9998, 1, 1)) | st.just(datetime.datetime(2030, 10, 27, 2, 30))
KEYS = [(int, NUMBERS), (str, TEXTS), (bool, st.booleans()), (type(None), st.none()), (float, st.floats()), (bytes, st.binary(max_size=4)),
        (datetime.datetime, st.builds(lambda one, zone, fold: one.replace(tzinfo=zone, fold=fold), MOMENTS, ZONES, st.integers(0, 1))),
        (datetime.date, st.dates()), (datetime.time, st.builds(lambda one, zone: one.replace(tzinfo=zone), st.times(), ZONES)),
        (datetime.timedelta, st.timedeltas()), (decimal.Decimal, st.sampled_from(["1.50", "-0", "1E+9", "NaN"]).map(decimal.Decimal)),
        (uuid.UUID, st.uuids()), (pathlib.Path, st.just(pathlib.Path("a/b"))), (Literal["red", 1], st.sampled_from(["red", 1])),
        *((kind, st.sampled_from(list(kind))) for kind in (Colour, Mood, Level)), (Access, st.integers(0, 3).map(Access)),
        (Charge, st.builds(Charge, NUMBERS) | st.builds(Fee, NUMBERS)), (Refund, st.builds(Refund, NUMBERS)),
        (Pair, st.builds(Pair, NUMBERS, st.just(decimal.Decimal("0.10"))))]
PAID = st.builds(Paid, cents=NUMBERS) | st.builds(Returned, cents=NUMBERS, reason=TEXTS)
PATCHES = st.fixed_dictionaries({}, optional={
    "name": st.none() | TEXTS, "e-mail": TEXTS, "count": st.just(7), "address": st.just("127.0.0.1"), "url": st.just("http://example.org/"),
    "secret": TEXTS, "anything": st.one_of([values for _, values in KEYS])}).map(lambda fields: Patch(**fields))
LEAVES = [(Price, st.builds(Price, NUMBERS, st.just(100))), (Row, st.fixed_dictionaries({"cents": NUMBERS})), (Paid, PAID),
          (Patch, st.builds(seen, PATCHES, NUMBERS)), (Order, st.builds(Order, events=st.lists(PAID, max_size=2), more=st.dates())),
          (bytearray, st.binary(max_size=4).map(bytearray)), (range, st.just(range(1, 9, 3)))]


def compounds(inner: Any) -> Any:
    def made(one: Any, other: Any, key: Any, second_key: Any) -> Any:
        (a, some), (b, others), keys = one, other, key[1] | second_key[1]
        k, few = Union[key[0], second_key[0]], st.lists(some, max_size=3)
        return st.sampled_from([
            (Union[a, b], some | others), (Union[b, a, None], some | others), (list[a], few), (tuple[a, ...], few.map(tuple)),
            (tuple[a, b], st.tuples(some, others)), (collections.deque[a], few.map(collections.deque)), (Box[a], some.map(Box)),
            (set[k], st.sets(keys, max_size=3)), (frozenset[k], st.frozensets(keys, max_size=3)),
            (dict[k, a], st.dictionaries(keys, some, max_size=3)),
            (collections.OrderedDict[k, a], st.dictionaries(keys, some, max_size=3).map(collections.OrderedDict))])
    return st.tuples(inner, inner, st.sampled_from(KEYS), st.sampled_from(KEYS)).flatmap(lambda parts: made(*parts))


@hypothesis.settings(max_examples=int(sys.argv[1]), derandomize=True, database=None, deadline=None,
                     suppress_health_check=list(hypothesis.HealthCheck), phases=[hypothesis.Phase.generate])
@hypothesis.given(st.recursive(st.sampled_from(KEYS) | st.sampled_from(LEAVES), compounds, max_leaves=6)
                  .flatmap(lambda pair: st.tuples(st.just(pair[0]), pair[1])))
def a_value_arrives_as_it_was_sent(pair: Any) -> None:
    value = pair[1]
    for hint in (pair[0], Any):
        def echo(x: hint) -> hint:
            assert state(x) == state(value), f"{value!r} arrived as {x!r} for {hint}"
            return x
        function = hillock.App("app", "mock://").register(echo)
        try:
            payload = function._payload((value,), {})
        except hillock.InvalidInput as error:
            assert "two keys of a dict are both" in error.text, f"{value!r} for {hint}: {error}"
            return
        payload, options = hillock._values._notes.with_header(payload, function.service, {"headers": {}})
        back = function._value(function._bare_handler()(context_with(payload, options["headers"])))
        if hint is Any or "Returned(" not in repr(value):  # a return hint hides the fields that a subclass adds
            assert state(back) == state(value), f"{value!r} returned as {back!r} for {hint}"
        assert payload == hillock.JSON.encode({"$args": [value]}) and json.loads(payload), payload


def passed(value: Any, hint: Any) -> tuple[Any, bytes]:
    """What a function with this hint gets, and all that was sent."""
    def echo(x: hint) -> None:
        pass
    function = hillock.App("app", "mock://").register(echo)
    payload = hillock._values._notes.with_trailer(hillock.find("app", "echo", url="mock://")._payload((value,), {}))
    function._payload((value,), {})
    return function._arguments(context_with(payload, {}))[0][0], spelled(payload)


def returned(value: Any, hint: Any) -> tuple[Any, bytes]:
    def make() -> hint:
        pass
    function = hillock.App("app", "mock://").register(make)
    return function._value(payload := function._result(value)), spelled(payload)


def spelled(payload: bytes) -> bytes:
    """With its notes as text."""
    if not (bits := payload[len(payload.rstrip()):].translate(bytes.maketrans(b" \t", b"01"))):
        return payload
    notes = int(bits, 2).to_bytes(len(bits) // 8, "big")[1:]
    return payload.rstrip() + (notes if notes[:1] == b"[" else zlib.decompress(notes))


class User(pydantic.BaseModel):
    name: str
    token: str = pydantic.Field("", exclude=True)


class Account(User):
    password: str


class Login(pydantic.BaseModel):
    token: str = pydantic.Field(exclude=True)


class Card(pydantic.BaseModel):
    name: str
    pin: str = ""

    def dict(self, **_: Any) -> Any:
        return {"name": self.name}
    model_dump = dict


Tags: Any = pydantic.conlist(pydantic.constr(max_length=2), **{"max_length" if TWO else "max_items": 1})


class Team(Paid):
    users: list[User] = []
    size: pydantic.PositiveInt = 1
    tags: Tags = []
    paid: Optional[Paid] = None


def models_keep_their_secrets() -> None:
    for send in (passed, returned):
        for value, hint in ((User(name="a", token="hush"), User), (Team(cents=1, users=[User(name="a", token="hush")]), Any)):
            got, sent = send(value, hint)
            assert b"hush" not in sent and type(got) is type(value) and getattr(got, "users", [got])[0].token == "", (got, sent)
        assert b"hush" not in send(Card(name="a", pin="hush"), Card)[1]
    with raises("INVALID_INPUT", "token"):
        passed(Login(token="hush"), Login)
    account = Account(name="a", password="hush")
    assert returned(account, User)[1] == hillock.JSON.encode(account) and passed(account, User)[0] == account
    for value, hint in ((account, Optional[User]), ({"a": (account,)}, dict[str, tuple[User]]), (Box(account), Box[User])):
        assert "User(" in (got := repr(returned(value, hint)[0])) and "hush" not in got, got
    team, sent = returned(Team(cents=5, users=[account]), Team)
    assert (team.cents, type(team.users[0])) == (500, User) and b"hush" not in sent, (team, sent)
    assert returned(account, Union[User, Account])[0] == account


def constraints_are_checked_and_validators_run_once() -> None:
    for name, wrong in (("size", -5), ("cents", "many"), ("tags", ["abc"]), ("tags", ["a", "b"]), ("paid", 3), ("users", [1])):
        setattr(team := Team(cents=5), name, wrong)
        for send, value, hint in ((passed, team, Team), (passed, [team], Any), (returned, team, Team)):
            with raises("INVALID_INPUT", f"{name}: "):
                send(value, hint)
    team = Team(cents=5, tags=["a"], paid=Paid(cents=1))
    assert ((got := passed(team, Team)[0]).cents, got.paid.cents) == (500, 100), got
    (patch := Patch()).count = "2"
    assert passed(patch, Patch)[0].count == 2


warnings.filterwarnings("ignore", "Pydantic serializer warnings")
models_keep_their_secrets()
constraints_are_checked_and_validators_run_once()
a_value_arrives_as_it_was_sent()
print("pydantic", pydantic.VERSION)
