"""When a link starts its next attempt to connect, and to which node. Sections 3.7 and 17.1.

1. Each attempt is a task that runs one connection to its end. The first WELCOME closes the other attempts.
2. Only the newest attempt moves the round on, when it fails or has been silent for about a second. A redirect does so from any attempt."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from .._loop import resolve
from ..errors import Error, Network
from ._jitter import unseeded

if TYPE_CHECKING:
    from ._link import Connection, Link

FEATURE_SERIES = 1 << 34
OPEN_MAX = 5
WARNING_ROUND = 3
QUICK_ATTEMPTS = 5  # that a single node may leave unanswered before the waits grow
STAGGER_S, STAGGER_MAX_S = 1, 5  # a wait lasts all of this, or at least half if the cluster knows series
ALONE_S = 60  # longer than any attempt lasts
TRIAL_S = 0.25  # for a leader whose follower could relay instead
KEPT_S = 2  # for which a follower holds the HELLO on a connection that it has kept
HOLD_FACTOR, HOLD_MAX_S = 3, 3
SECURED = 2  # the stage of an attempt that has finished its TLS handshake
PAUSE_MIN_S, SHORT_PAUSE_S, PAUSE_MAX_S = 0.05, 1, 5


class Dialer:
    def __init__(self, link: Link) -> None:
        self.link, self.loop = link, link.loop
        self.open: dict[Connection, asyncio.Task[Error]] = {}  # oldest first
        self.closing: set[asyncio.Task[Error]] = set()
        self.newest: Connection | None = None  # None once it has failed
        self.left = list(link.given)  # of this round
        self.rounds = 0  # since the last session
        self.has_warned = False  # since the last session
        self.silent = 0  # attempts in a row that had no answer when the next one began
        self.trial = False  # the next attempt follows an optional redirect
        self.due = self.loop.time()  # of the next attempt
        self.not_before = self.due  # as the broker has asked
        self.changed: asyncio.Future[None] = self.loop.create_future()

    async def run(self) -> None:
        try:
            while self.has_session() or not self.link.over:
                await self.turn()
        except (Exception, asyncio.CancelledError):  # not GeneratorExit, after which it must not wait
            await self.finish()
            raise
        await self.finish()

    def has_session(self) -> bool:
        """This also holds while a link that is closing waits for the broker to read its GOODBYE."""
        return any(connection.is_welcomed for connection in self.open)

    def next_start(self) -> float:
        return max([self.due, *(connection.holds_until for connection in self.open)])

    async def turn(self) -> None:
        link, timeout = self.link, None
        if not self.has_session():
            if self.loop.time() >= max(self.next_start(), self.not_before):
                self.start()

            is_held = self.loop.time() < self.not_before
            timeout = (self.not_before if is_held else self.next_start()) - self.loop.time()
            link.pause = None if is_held or self.newest else self.loop.create_future()

        self.changed = self.loop.create_future()
        events: list[asyncio.Future[Error] | asyncio.Future[None]] = [self.changed, link.pause or self.changed, *self.open.values()]
        await asyncio.wait(events, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        if link.pause and link.pause.done():
            self.due = self.loop.time()
        link.pause = None

        for connection, task in list(self.open.items()):
            if task.done() and connection in self.open:  # the end of an earlier one may have closed it
                del self.open[connection]
                await self.ended(connection, task.result())

    async def finish(self) -> None:
        self.link.pause = None
        self.close_all()
        if self.closing:
            await asyncio.wait(self.closing)

    def start(self) -> None:
        self.silent += self.newest is not None
        if not self.left:
            self.next_round(self.newest, was_up=False)

        self.link.series += not self.open
        if len(self.open) == OPEN_MAX:
            self.close(self.least_needed())
        self.newest = connection = self.link.new_connection(self.left.pop(0), self.trial)
        self.open[connection] = self.loop.create_task(self.link.converse(connection))

        self.due = self.loop.time() + (TRIAL_S if self.trial else self.stagger(connection.url))
        self.trial = False

    def is_fallback(self, url: str) -> bool:
        return url not in self.link.given and self.link.indirect()

    def least_needed(self) -> Connection:
        """The oldest attempt that is not the oldest of its kind. A slow link needs that one, at the balancer and behind it."""
        first, second, third, *_ = self.open
        return second if self.is_fallback(first.url) == self.is_fallback(second.url) else third

    def stagger(self, url: str) -> float:
        """The seconds from an attempt at this URL to the next one."""
        link = self.link
        is_single = len({*link.given, *link.learned}) == 1

        # A standalone broker has no other node to reach, and one before 0.7.0 would take each attempt for a login of its own.
        knows_series = link.welcome.get("features", 0) & FEATURE_SERIES
        if is_single and not knows_series:
            return ALONE_S
        if self.silent and self.is_fallback(url):
            return 0  # this address may be unreachable, so it costs the balancer no turn
        if not knows_series:
            return STAGGER_S

        # A single node that stays silent may be starting, or busy with the handshakes of a whole fleet.
        doublings = min(max(self.silent - QUICK_ATTEMPTS + 1, 0), 10) if is_single else 0
        return min(STAGGER_S << doublings, STAGGER_MAX_S) * unseeded.uniform(0.5, 1)

    def close(self, connection: Connection) -> None:
        """Sends no GOODBYE, because that would end the session."""
        connection.fail(Network("the attempt is no longer needed"))
        task = self.open.pop(connection)
        task.cancel()
        self.closing.add(task)
        task.add_done_callback(self.closing.discard)

    def close_all(self, but: Connection | None = None) -> None:
        for connection in list(self.open):
            if connection is not but:
                self.close(connection)

    def advanced(self, connection: Connection) -> None:
        """An attempt with TLS has its TCP connection, or has finished its handshake.

        A node answers, so the link may only be slow. Further handshakes would slow it down for all clients that share it."""
        now = self.loop.time()
        connection.stage += 1

        # A TCP connection shows less, because a frozen node accepts that too. Behind a balancer, it must not cost that a turn.
        if connection.stage == SECURED:
            connection.holds_until = now + min(HOLD_FACTOR * (now - connection.begun), HOLD_MAX_S)
        elif self.is_fallback(connection.url):
            return

        if self.trial or connection not in self.open:
            return

        attempts = list(self.open)
        later = attempts[attempts.index(connection) + 1:]
        behind = [one for one in later if one.stage < connection.stage and not (one.is_made or one.trial)]
        for one in behind:
            self.close(one)

        if behind:
            others = [one.url for one in behind if one.url != connection.url]  # they still have their turn
            self.left = list(dict.fromkeys(others + self.left))
            self.newest = self.newest and list(self.open)[-1]

    def welcomed(self, connection: Connection) -> None:
        self.close_all(but=connection)
        self.newest, self.left, self.trial = connection, [], False
        self.rounds, self.silent, self.has_warned = 0, 0, False
        self.not_before = self.loop.time()

    def kept(self, connection: Connection) -> None:
        """The connection is an attempt again."""
        self.link.series += 1
        self.due = self.loop.time() + KEPT_S + self.stagger(connection.url)
        resolve(self.changed)

    def next_round(self, last: Connection | None, was_up: bool) -> None:
        link, lost = self.link, last.url if last and was_up else ""
        if link.indirect() and not (last and last.redirect == "required"):
            fallback = [link.learned[(self.rounds - 1) % len(link.learned)]] if self.rounds else []
            self.left = sorted(link.given, key=lambda url: url == lost) + fallback
        else:
            self.left = sorted(dict.fromkeys(link.given + link.learned), key=lambda url: (url != link.leader, url == lost))
        self.rounds += 1

    def follow_redirect(self, connection: Connection) -> bool:
        """True if the named leader is the next node."""
        link = self.link
        if connection.redirect == "optional" and link.leader not in ("", connection.advertised_url) and not link.stays:
            link.stays, self.trial = True, not link.indirect()
            self.left[:0] = [link.leader, connection.url] if self.trial else []
            return self.trial

        if not connection.redirect or link.leader not in self.left or self.trial:
            return False

        self.left.sort(key=lambda url: url != link.leader)
        return True

    async def ended(self, connection: Connection, why: Error) -> None:
        link, is_newest = self.link, connection is self.newest
        self.newest = None if is_newest else self.newest
        self.silent = self.silent if connection.timed_out else 0
        if connection.refused:  # the others show the same credentials, and each failed login counts against this address
            self.close_all()
            self.newest, is_newest = None, True

        if other := link.local_alternative(connection):
            self.left, self.due = [other], self.loop.time()
            return

        is_lasting = self.rounds == WARNING_ROUND or (self.rounds > WARNING_ROUND and not self.has_warned)  # silent rounds fail later
        self.has_warned = self.has_warned or is_lasting
        await link.ended(connection, why, is_lasting)
        if link.over or self.has_session():
            return

        now = self.loop.time()
        is_redirected = not connection.is_welcomed and self.follow_redirect(connection)
        if not self.left:
            self.not_before = max(self.not_before, now + min(why.retry_after, 60))

        if is_redirected or (is_newest and self.left):
            self.due = now
        elif is_newest:
            # Silent nodes may cost further seconds of the broker's claim_wait.
            longest = min(PAUSE_MIN_S * 2 ** min(self.rounds, 10), SHORT_PAUSE_S if link.learned or self.open else PAUSE_MAX_S)
            self.next_round(connection, connection.is_welcomed)
            self.due = max(now, self.not_before) + unseeded.uniform(0, longest)
