"""One session over any number of connections: the handshake, signs of life, the leader of a cluster, requests. Sections 3, 9, 15 and 17."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import math
import os
import re
import socket
import ssl
import urllib.parse
from collections.abc import Awaitable, Callable
from typing import Any, cast

from .._loop import Inbox, resolve, runs_on
from .._loops._background import INHERITED, is_abandoned, is_own
from .._loops._green import log_errors_in_main_thread
from .._units import Seconds, milliseconds
from ..errors import Closed, Error, InvalidInput, Network, Timeout, because, before_sending, error_of, with_outcome
from . import _beacon, _forks, _frames, _local, _tls, _wire
from ._dialer import Dialer
from ._probe import Probe
from ._refusal import Refusal
from ._tokens import Tokens
from ._transit import FEATURE_PATIENT, FEATURE_RECEIPTS, MARKER, PATIENT_TIMEOUT_S, RECEIPT, ClientTimeout, Transit
from ._wire import Table

log = logging.getLogger("hillock")
log.addFilter(log_errors_in_main_thread)
# 64: a repeated Welcome names the new members of a cluster; 128: reservation notices; 256: tracebacks; 512: flow control
FEATURES = 15 | 64 | 128 | 256 | 512 | sum(_wire.ENUMS["Feature"][name]
                                           for name in ("StartFirst", "Moves", "Records", "Steps", "Steps2", "Keys", "Reasons", "Renew",
                                                        "Facts", "Scratch", "Repairs", "Steps3", "Steps4", "Isolation")) | FEATURE_RECEIPTS
FEATURE_CRC32 = _wire.ENUMS["Feature"]["Crc32"] if _wire.WANTS_CRC32 else 0
MOVE_CALLS, MOVE_EVERYTHING = _wire.ENUMS["MoveStage"]["Calls"], _wire.ENUMS["MoveStage"]["Everything"]
OLD_TOKEN_MAX = 3072  # bytes that a broker up to version 0.4.0 accepts
READ_MIN, READ_MAX = 16 << 10, 256 << 10  # bytes of one read: at first, and once a read has filled that
CONNECT_S = 5  # for TCP and TLS
HELLO_TICK_S, HELLO_TICKS = 0.5, 16  # the wait for the answer to a HELLO
HELD_MAX = 32768  # leases that one frame can list
PASSING = ("AGAIN", "QUEUE_FULL", "DISK_FULL", "RESOURCE_EXHAUSTED", "UNAVAILABLE", "INTEGRITY_MISMATCH")
# The frames that go straight to a part, with the names of their handlers. The link itself looks at the others.
FOR_PARTS = {kind: f"on_{kind.lower()}" for kind in _wire.KINDS if kind not in ("Welcome", "Error", "Goodbye", "Move", "Ping", "Pong")}


def ms(seconds: Seconds) -> int:
    """Never 0 for more than nothing: that means "no limit" in most places."""
    return milliseconds("a time", seconds)


def refusal(m: Table, code: int = 0) -> Error:
    """`code`: that of an item, if the message has several."""
    error = error_of(code or m["code"], m["text"], m.get("retry_after_ms", 0))
    return because(error, m.get("reason", ""), m.get("subject", ""))


def address_of(url: str) -> tuple[str, str, int]:
    with contextlib.suppress(ValueError):
        parts = urllib.parse.urlsplit(url)
        if parts.scheme in ("tcp", "tls") and parts.hostname and parts.path in ("", "/"):
            return parts.scheme, parts.hostname, parts.port or (4333 if parts.scheme == "tcp" else 4334)
    if url.startswith(("unix:///", "mock://")) or _beacon.URL.fullmatch(url):
        return url[:4], url[7:], 0
    shown = "...@" + url.rpartition("@")[2] if "@" in url else url  # a password can stand before the @
    raise InvalidInput(f"invalid URL {shown!r}: expected tcp://HOST[:PORT], tls://HOST[:PORT], unix:///PATH, find://[NAME] or mock://")


def as_advertised(url: str) -> str:
    """A TCP or TLS URL in the form in which a node names itself; otherwise empty."""
    if not url.startswith(("tcp://", "tls://")):
        return ""
    scheme, host, port = address_of(url)
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"


class Part:
    """A conversation of the session. Its on_KIND gets the frames of that kind, its refused_KIND the errors about them."""

    def __init__(self, link: Link) -> None:
        self.link = link
        link.parts.append(self)
        link.handlers.update({name: getattr(self, name) for name in dir(self) if name.startswith(("on_", "refused_"))})

    def up(self, moved: bool) -> None:
        """Behind each WELCOME; `moved`: of another store."""

    def down(self, error: Error) -> None:
        """The connection has ended; for good, where the link is over."""

    def stands(self) -> bool:
        """True if it serves or subscribes to something, which a final refusal would end."""
        return False

    def has_calls(self) -> bool:
        """True if it waits for the answer to a call, which a reconnect would end."""
        return False

    def held(self) -> list[tuple[int, int, int]]:
        """Its leases, those with an unanswered report included."""
        return []

    def released(self) -> set[tuple[int, int, int]]:
        """Those of them that it has given back. A GOODBYE leaves them out, because the broker may never read that report."""
        return set()

    def flush(self) -> None:
        """Sends what this turn of the loop has collected."""


class Connection(asyncio.BufferedProtocol):
    """For a plain Protocol, asyncio allocates 256 KiB in each read. With glibc that can cost three system calls and a page fault."""

    def __init__(self, link: Link, url: str, trial: bool) -> None:
        self.link, self.buffer = link, bytearray()
        self.url, self.advertised_url = url, as_advertised(url)
        self.trial = trial  # it follows an optional redirect
        self.redirect = ""  # its own: "optional" from a node that relays, "required" from another
        self.tokens = ("", "")  # the given and the current token at its HELLO
        self.shown = link.refused.shown
        self.begun: float = link.loop.time()  # these three are for `Dialer.advanced`
        self.holds_until: float = self.begun
        self.stage: int = 0
        self.is_made: bool = False
        self.is_welcomed: bool = False
        self.is_kept = False  # by a follower, through a change of leader
        self.timed_out: bool = False
        self.chunk = memoryview(bytearray(READ_MIN))
        self.ended: asyncio.Future[None] = link.loop.create_future()
        self.why: Error | None = None
        self.refused: bool = False  # the broker has refused the credentials
        self.silent = 0  # looks, not seconds: a loop that stood still has not listened

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.socket: _forks.OpenSocket | None = _forks.OpenSocket(transport)
        self.is_made = True

    def get_buffer(self, sizehint: int) -> memoryview:
        self.link.end_if_inherited()  # the read then fails, and the parent gets its bytes
        return self.chunk

    def buffer_updated(self, nbytes: int) -> None:
        self.link.transit.read(continues_frame=bool(self.buffer))
        self.buffer += self.chunk[:nbytes]
        self.silent = 0
        self.link.probe.heard()
        if nbytes == READ_MIN == len(self.chunk):
            self.chunk = memoryview(bytearray(READ_MAX))

        try:
            for kind, m in _wire.frames(self.buffer, _frames.decode):
                if not self.transport.is_closing():
                    self.link.take(self, kind, m)
        except ValueError as error:
            self.fail(error_of("Malformed", str(error)))

    def fail(self, why: Error) -> None:
        self.why = self.why or why
        if self.is_made:
            self.transport.abort()

    def connection_lost(self, error: Exception | None) -> None:
        self.socket = None
        if not self.why and self.link.evicted and isinstance(error, ssl.SSLError) and "ALERT" in str(error):  # a revoked certificate
            self.why, self.refused = error_of("Permission", str(error)), True
        self.why = self.why or Network(str(error or "the broker has closed the connection"))
        resolve(self.ended)


class Link:
    def __init__(self, urls: str, hello: Table, tokens: Tokens, tls: ssl.SSLContext | None, timeout: float,
                 dial_mock: Callable[[str], Awaitable[socket.socket]]) -> None:
        _forks.release_inherited()
        self.dial_mock = dial_mock  # the mock broker uses this folder, so it ranks above it
        self.pid = os.getpid()
        self.loop, self.tokens = asyncio.get_running_loop(), tokens
        self.transit = Transit(self)
        self.timeout: float = ClientTimeout(timeout, self.transit) if isinstance(timeout, (int, float)) else timeout
        self.on_own_loop = is_own(self.loop)
        self.searches, urls = not urls, urls or _local.DEFAULT_URL  # until its first session, it may turn to `hillock up`
        self.given = [url.strip() for url in urls.split(",")]
        self.tls = tls or (_tls.FromEnvironment() if "tls" in [address_of(url)[0] for url in self.given] else None)
        self.finders = {url: _beacon.Finder(match[1]) for url in self.given if (match := _beacon.URL.fullmatch(url))}
        self.session = os.urandom(16)
        self.series = int.from_bytes(os.urandom(4), "little")  # of the open attempts to connect
        self.took_nothing = False  # the broker's GOODBYE has said that it accepted no task of that connection
        has_short_timeout = isinstance(self.timeout, ClientTimeout) and self.timeout < PATIENT_TIMEOUT_S
        features = FEATURES | FEATURE_CRC32 | (0 if has_short_timeout else FEATURE_PATIENT)
        self.hello: Table = {**hello, "versions": [1], "features": features, "session": self.session}
        self.parts: list[Part] = []
        self.handlers: dict[str, Callable[..., None]] = {"on_reply": self.on_reply, "refused_request": self.on_reply}
        self.requests: dict[int, Callable[[Any], None]] = {}
        self.numbers = itertools.count(1)
        self.welcome: Table = {}
        self.payload_flags = 0  # of the frames of this connection that have a payload
        self.connection: Connection | None = None  # from WELCOME on
        self.over: Error | None = None
        self.refused = Refusal(tokens.read, self.tls)  # where that is why it is over, a later call can start it again
        self.evicted = False  # the broker has ended the last session because of its credentials
        self.forgetful = False  # it has been over, so it may have dropped leases that the broker still knows
        self.move = 0  # the stage of the broker's last MOVE, until the next WELCOME
        self.waiting: dict[Inbox, None] = {}  # in the order in which they came
        self.learned: list[str] = []
        self.learned_store = 0  # the store that learned URLs must lead to; 0: unknown
        self.stays = False  # until the next WELCOME it asks to be relayed
        self.refusal = ("", "")  # a node's URL and its UNAVAILABLE, which says more than a failure to reach another node does
        self.out: list[bytes] = []
        self.url, self.leader, self.trouble, self.flushing = "", "", f"{urls} has not answered", False
        self.tls_given, self.warned_of_tcp = tls is not None, False
        for url in self.given if tls else ():
            self.refuse_clear_token(url)
        self.pause: asyncio.Future[None] | None = None  # between two rounds of dialling; resolving it starts the next one
        self.probe = Probe(self)
        self.dialer = Dialer(self)
        self.task = self.loop.create_task(self.dialer.run())

    def refuse_clear_token(self, url: str) -> None:
        if self.tls_given and self.tokens.current and address_of(url)[0] == "tcp":
            raise InvalidInput(f"the option tls is set, but {url} would send the token in clear text; use a tls:// URL")

    def warn_of_unused_tls(self, url: str) -> None:
        setting = "the option tls" if self.tls_given else next(filter(os.environ.get, _tls.VARIABLES), "")
        if setting and not self.warned_of_tcp:
            self.warned_of_tcp = True
            log.warning("%s is set, but %s is not encrypted%s; use a tls:// URL", setting, url,
                        " and sends the token in clear text" if self.tokens.current else "")

    def end_if_inherited(self) -> None:
        """The session belongs to the process that has opened it. A child of fork gets here if it runs its parent's loop again.

        That can only be a loop of the application, so the package's own loops save the system call."""
        if not self.on_own_loop and self.pid != os.getpid():
            _forks.release_inherited()
            self.over = self.over or Closed(INHERITED)
            self.refused.stands = False
            self.connection = None

    def revive(self) -> None:
        """Dials again after a refused login, if the credentials have changed or the pause is over."""
        if self.refused.stands and runs_on(self.loop) and self.refused.lift():
            self.over, self.dialer = None, Dialer(self)
            self.task = self.loop.create_task(self.dialer.run())

    def late(self, what: str) -> Error:
        return Timeout(f"timed out waiting for {what}" + ("" if self.connection else f": {self.trouble}"))

    def inbox(self, what: str, sent: bool = False, kind: type[Inbox] = Inbox) -> Inbox:
        """`sent`: it is for the answer to a request that has left, so a timeout has an unknown outcome."""
        self.end_if_inherited()
        self.revive()
        if self.over:
            raise self.over
        return kind(lambda: with_outcome(self.late(what), True) if sent else self.late(what))

    async def ready(self, timeout: float | None, held_from: int = MOVE_EVERYTHING) -> None:
        """`held_from`: the stage of a move from which the operation waits for the next connection, because it could fail with this one."""
        self.end_if_inherited()
        while not self.connection or self.over or self.move >= held_from or not self.probe.passed():
            box = self.inbox("a connection")
            self.waiting[box] = None
            try:
                await box.get(timeout)
            finally:
                del self.waiting[box]

    def wake_waiting(self) -> None:
        for box in self.waiting:
            box.put(None)

    def reconnect_loses_nothing(self) -> bool:
        """Tasks, events, blobs and waits for results are sent again."""
        return not self.requests and not any(part.stands() or part.has_calls() or part.held() for part in self.parts)

    def send(self, kind: str, values: Table, payload: bytes = b"", correlation: int = 0) -> None:
        """Without a connection it is dropped: each part says again what counts."""
        if self.connection:
            self.out.append(_frames.frame(kind, values, payload, correlation, self.payload_flags if payload else 0))
            self.touch()

    def touch(self) -> None:
        if not self.flushing:
            self.flushing = True
            self.loop.call_soon(self.flush)

    def flush_after(self, work: Callable[[], None]) -> None:
        """Runs `work` and writes what it has sent, without the extra turn of the loop that `touch` takes."""
        if self.flushing:
            return work()
        self.flushing = True
        try:
            work()
        finally:
            self.flush()

    def flush(self) -> None:
        self.flushing = True  # what the parts send now needs no further flush
        self.end_if_inherited()
        if self.connection:
            for part in self.parts:
                part.flush()
            if self.out and not self.connection.transport.is_closing():
                self.connection.transport.write(b"".join(self.out))
        self.out.clear()
        self.flushing = False

    async def request(self, verb: str, fields: Table, timeout: float | None) -> Table:
        with before_sending():
            await self.ready(timeout)
        box, number = self.inbox("the reply to " + re.sub(r"\B(?=[A-Z])", " ", verb).lower(), sent=True), next(self.numbers)
        self.send("Request", {"verb": _wire.ENUMS["Verb"][verb], **fields}, correlation=number)
        self.requests[number] = lambda m: box.put(m if self.connection else with_outcome(m, True))
        return cast(Table, await box.get(timeout))

    def on_reply(self, m: Table) -> None:
        if answered := self.requests.pop(m["correlation"], None):
            answered(refusal(m) if m["code"] else m)

    def take(self, connection: Connection, kind: str, m: Table) -> None:
        if kind not in FOR_PARTS:
            self.take_own(connection, kind, m)
        elif handler := self.handlers.get(FOR_PARTS[kind]):
            handler(m)

    def take_own(self, connection: Connection, kind: str, m: Table) -> None:
        url = connection.url
        if not self.connection and url not in self.given and kind == "Welcome" and self.learned_store not in (0, m["store"]):
            connection.fail(Network("the cluster advertises this address, but another broker answers there"))
            return
        if connection.trial and kind == "Error":  # it may come from another broker, so it ends only this attempt
            connection.fail(Network(m["text"]))
            return
        if m.get("nodes") and url not in self.finders:  # credentials go no weaker way
            self.learned = [one for one in m["nodes"].split(",")[:32] if one.startswith(("tls://", "tcp://")[:1 + (url[:3] != "tls")])]
            self.leader = "".join(self.learned[:kind != "Welcome"])
            if kind == "Error":
                connection.redirect = "optional" if m["store"] else "required"
            if not self.connection and url in self.given:
                self.learned_store = m.get("store", 0)
        if kind == "Welcome" and not self.connection and self.ignores_choice(url, m):
            self.refuse_welcome(connection, m)
        elif kind == "Welcome" and not self.connection:
            self.welcomed(connection, m)
        elif kind == "Goodbye" and m["stay"] and self.connection:
            log.info("%s", m["text"])
            self.stays, self.trouble = True, f"{self.url}: {m['text']}"
            self.down(Network(self.trouble))
            with contextlib.suppress(Error):  # without a usable token in the file, the session's token is the newest
                self.tokens.use(self.tokens.replacement() or self.tokens.given)
            connection.is_welcomed, connection.is_kept = False, True
            self.dialer.kept(connection)
            connection.transport.write(self.greeting(connection))
        elif kind == "Move":
            self.move = m["stage"]
            self.send("Move", {"stage": self.move})
        elif kind == "Goodbye" or (kind == "Error" and (m["fatal"] or not self.connection)):
            if kind == "Error" and not self.connection:
                if refusal(m).name == "RESOURCE_EXHAUSTED" and m["item"] == 1:  # the address is penalized, and the token is invalid
                    m = {**m, "code": _wire.ENUMS["ErrorCode"]["Permission"], "text": f"the token is not accepted; {m['text']}"}
                if refusal(m).name == "TOO_BIG" and len(self.tokens.current) > OLD_TOKEN_MAX:
                    m = {**m, "text": f"{m['text']}; a token of over {OLD_TOKEN_MAX} bytes needs a broker of version 0.5.0 or later"}
                connection.refused = refusal(m).name in ("PERMISSION", "VERSION", "TOO_BIG")
            self.took_nothing = m.get("refused", False)
            connection.fail(refusal(m))
        elif kind == "Ping":
            if m["correlation"] == RECEIPT:
                self.transit.moved()
            self.send("Pong", {"echo": m["echo"]}, correlation=m["correlation"])
        elif kind == "Pong" and m["correlation"] == MARKER:
            self.transit.marker_returned()
        elif kind == "Pong" and m["echo"] == self.probe.last_echo:
            self.probe.pong()
        else:
            name = "refused_" + _wire.NAMES["FrameKind"].get(m["kind"], "") if kind == "Error" else "on_" + kind
            if handler := self.handlers.get(name.lower()):
                handler(m)
            elif kind == "Error":
                log.warning("%s", refusal(m))

    def ignores_choice(self, url: str, welcome: Table) -> bool:
        """A broker up to version 0.4.0 does not read the principal of a HELLO. The mock has no logins, so it accepts any."""
        return self.hello["principal"] not in ("", welcome["principal"]) and not url.startswith("mock://")

    def refuse_welcome(self, connection: Connection, welcome: Table) -> None:
        cause = f"the broker has chosen {welcome['principal']}; a choice needs a broker of version 0.5.0 or later"
        if welcome["open"]:
            cause = "the broker has no principals"

        connection.transport.write(_wire.frame("Goodbye", {}))  # otherwise the session would keep its identity for the grace period
        connection.refused = True
        connection.fail(error_of("Permission", f"cannot log in as {self.hello['principal']}: {cause}"))

    def welcomed(self, connection: Connection, m: Table) -> None:
        moved = self.welcome.get("store", m["store"]) != m["store"]
        self.welcome, self.connection, self.url, self.stays, self.refusal = m, connection, connection.url, False, ("", "")
        self.tokens.given, self.tokens.current = connection.tokens  # a later attempt may have read a newer one
        connection.is_welcomed, connection.trial = True, False
        self.dialer.welcomed(connection)
        self.refused.count = self.move = 0
        self.payload_flags = _wire.FLAG_CRC32 if m["features"] & FEATURE_CRC32 else 0
        self.took_nothing = False
        self.out.clear()
        self.transit.connection_changed()
        self.probe.begin(math.inf if self.url.startswith("mock://") else m["heartbeat_ms"] / 1000)
        log.info("connected to %s", self.url)
        for part in self.parts:
            part.up(moved)
        self.wake_waiting()
        self.touch()

    def new_connection(self, url: str, trial: bool) -> Connection:
        self.url = url
        return Connection(self, url, trial)

    async def dial(self, connection: Connection) -> None:
        scheme, host, port = address_of(connection.url)
        if finder := self.finders.get(connection.url):
            scheme, host, port = await finder.address(bool(self.tokens.current or self.tls), bool(self.welcome))
        if scheme == "mock":
            await self.loop.create_connection(lambda: connection, sock=await self.dial_mock(host))
        elif scheme == "unix":
            await self.loop.create_unix_connection(lambda: connection, host)
        elif scheme == "tls":
            name = finder.verify if finder else os.environ.get("HILLOCK_TLS_SERVER_NAME") or host
            tls = self.tls or _tls.FromEnvironment()
            context = tls.context() if isinstance(tls, _tls.FromEnvironment) else tls

            def protocol() -> Connection:
                """asyncio asks for it once it has the TCP connection."""
                self.dialer.advanced(connection)
                return connection
            await self.loop.create_connection(protocol, host, port, ssl=context, server_hostname=name)
            self.dialer.advanced(connection)
        else:
            self.refuse_clear_token(connection.url)  # the token or the URL may be newer than the client
            self.warn_of_unused_tls(connection.url)
            await self.loop.create_connection(lambda: connection, host, port)

    def greeting(self, connection: Connection) -> bytes:
        url = "" if self.stays else connection.advertised_url
        connection.tokens = self.tokens.given, self.tokens.current
        return _wire.frame("Hello", {**self.hello, "token": self.tokens.current, "resume": bool(self.welcome), "url": url,
                                     "host": socket.gethostname().encode("ascii", "replace").decode(), "pid": os.getpid(),
                                     "series": self.series % 2 ** 32})

    async def converse(self, connection: Connection) -> Error:
        """One connection, to its end."""
        try:
            self.refused.attempt(self.tokens.refresh())
            connection.shown, hello = self.refused.shown, self.greeting(connection)
            await asyncio.wait_for(self.dial(connection), CONNECT_S)
        except (OSError, ValueError, NotImplementedError, Error, asyncio.TimeoutError) as error:
            connection.timed_out = isinstance(error, asyncio.TimeoutError)
            if isinstance(error, Error) and self.given == [connection.url] and self.finders:
                self.over = self.over or (None if self.welcome or isinstance(error, Network) else error)
                return error
            return error_of("Permission" if isinstance(error, ssl.SSLCertVerificationError) else "Network", str(error) or "no answer")
        try:
            self.end_if_inherited()
            if connection.why:
                return connection.why
            if not self.over:
                connection.transport.write(hello)
            while not connection.ended.done() and not self.over:
                await self.wait_for_tick(connection)
                self.tick(connection)
            return connection.why or Network()
        finally:
            connection.transport.abort()

    async def wait_for_tick(self, connection: Connection) -> None:
        waited = 0.0
        if not connection.is_welcomed:
            await asyncio.wait([connection.ended], timeout=HELLO_TICK_S)
            waited = HELLO_TICK_S

        # If the WELCOME has just arrived, the first heartbeat may not be due yet.
        if connection.is_welcomed and (rest := self.welcome["heartbeat_ms"] / 2000 - waited) > 0:
            await asyncio.wait([connection.ended], timeout=rest)

    def tick(self, connection: Connection) -> None:
        connection.silent += 1
        if connection.is_welcomed:
            self.send("Ping", {"echo": int(self.loop.time() * 1000)})
            if connection.silent > 6:
                connection.fail(Network("the broker was silent for three heartbeat intervals"))
        elif connection.silent >= HELLO_TICKS:
            connection.timed_out = True
            connection.fail(Network("no answer"))
        elif not connection.is_kept and not connection.transport.is_closing():
            # On a slow link the broker has the session long before its WELCOME arrives, and must not give it to the next attempt.
            self.end_if_inherited()
            if not self.over:
                connection.transport.write(_wire.frame("Ping", {}))

    def indirect(self) -> bool:
        """True if the cluster names none of the given URLs. They may be a load balancer, and the cluster's own of no use from here."""
        return bool(self.learned) and not any(as_advertised(url) in self.learned or url in self.learned for url in self.given)

    def describe(self, url: str, why: Error) -> str:
        trouble = f"{url}: {why.text}"
        if isinstance(why, Network) and self.refusal[0] not in ("", url):
            return f"{self.refusal[1]}; {trouble}"
        self.refusal = (url, trouble) if why.name == "UNAVAILABLE" and not self.connection else ("", "")
        return trouble

    def local_alternative(self, failed: Connection) -> str:
        """The URL of `hillock up`, if a client without a URL should turn to it now."""
        self.end_if_inherited()
        if not self.searches or self.welcome or self.over:
            return ""

        other = _local.instead_of(failed.url, failed.refused, bool(self.tokens.current))
        self.given = [other or _local.DEFAULT_URL]
        return other

    async def ended(self, connection: Connection, why: Error, is_lasting: bool) -> None:
        """`is_lasting`: several rounds have failed, which is worth a warning."""
        trouble, was_up = self.describe(connection.url, why), self.connection is not None
        if not self.over and (was_up or (is_lasting and trouble != self.trouble)):
            log.warning("%s; reconnecting", trouble)
        self.trouble = trouble
        self.evicted = why.name == "PERMISSION" if was_up else self.evicted

        if connection.refused:
            self.refused.shown = connection.shown
            if not await self.refused.replaced(any(part.stands() for part in self.parts)) and not self.over:
                self.over = self.refused.begin(why)
        elif why.name in ("DISPLACED", "VERSION") or (why.name == "PERMISSION" and not self.welcome):
            self.over = self.over or why
        self.down(self.over or Network(trouble))

    def down(self, error: Error) -> None:
        self.connection, self.forgetful = None, self.forgetful or bool(self.over)
        self.transit.connection_changed()
        self.probe.begin(math.inf)
        while self.requests:
            self.requests.popitem()[1](error)
        for part in self.parts:
            part.down(error)
        for box in self.waiting if self.over else ():
            box.put(error)

    async def close(self, why: Error) -> None:
        self.flush()
        if self.pid != os.getpid() or is_abandoned(self.loop):  # nothing would run its tasks
            return

        held = [ref for part in self.parts for ref in set(part.held()) - part.released()]
        goodbye = {} if self.forgetful or len(held) > HELD_MAX else {"held": held}
        connection, self.over, self.refused.stands = self.connection, self.over or why, False
        self.down(self.over)
        if connection and not connection.transport.is_closing():
            connection.transport.write(_wire.frame("Goodbye", goodbye))
            await asyncio.wait([connection.ended], timeout=1)
        self.task.cancel()
        await asyncio.wait([self.task])
