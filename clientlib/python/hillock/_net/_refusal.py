"""A login that the broker has refused, and when to try another. Each failed login counts against the client's address."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable

from .._loops._clock import monotonic
from ..errors import Error
from ._jitter import unseeded
from ._tls import FromEnvironment

log = logging.getLogger("hillock")
PAUSES = (10.0, 40.0, 160.0, 320.0)  # seconds; a pause lasts between half of this and all of it
REPLACE_WITHIN = 10.0  # seconds that a worker or subscriber waits for its token file or certificate to be replaced


class Refusal:
    def __init__(self, token: Callable[[], str], tls: object) -> None:
        self.token, self.tls = token, tls if isinstance(tls, FromEnvironment) else None
        self.stands = False
        self.count = 0  # since the last session
        self.until = 0.0
        self.shown: tuple[str, object] = ("", None)  # the token, and the state of the TLS files

    def attempt(self, token: str) -> None:
        """Remembers the credentials of a login that starts now."""
        self.shown = token, self.tls and self.tls.look()

    def changed(self) -> bool:
        """A token file that is missing or empty may be in the middle of being replaced."""
        try:
            return self.shown != (self.token() or self.shown[0], self.tls and self.tls.look())
        except (OSError, ValueError, Error):
            return False

    async def replaced(self, wait: bool) -> bool:
        """True if there are other credentials now. With `wait`, those in files get some time to be replaced."""
        wait = wait and bool(os.environ.get("HILLOCK_TOKEN_FILE") or (self.tls and self.tls.files[1]))
        until = monotonic() + REPLACE_WITHIN * wait
        if wait and not self.changed():
            log.warning("the broker refuses the credentials; waiting %g s for the token or certificate file to be replaced", REPLACE_WITHIN)
        while not (changed := self.changed()) and monotonic() < until:
            await asyncio.sleep(0.2)
        return changed

    def begin(self, why: Error) -> Error:
        self.stands, self.until = True, monotonic() + PAUSES[min(self.count, len(PAUSES) - 1)] * unseeded.uniform(0.5, 1)
        self.count += 1
        return why

    def lift(self) -> bool:
        """True if another login is worth trying."""
        self.stands = monotonic() < self.until and not self.changed()
        return not self.stands
