"""RXON scenarios that wait for one of the gateway's time limits.

Usage: run.py long_rxon BUILD_DIR [TEST...]"""

import contextlib
import pathlib
import struct

from broker import equal, main
from gateway import Gateway
from proxy import Proxy
from rxon_workers import Site, Worker


def a_repeat_is_not_called_ignored_while_the_broker_is_silent(scratch: pathlib.Path) -> None:
    """The gateway asks how the task has ended, and gets no reply. Takes the 20 s that the gateway waits for one."""
    site = Site(scratch, session_grace="100ms")
    w = Worker(site).register()
    site.submit()
    number, done, _ = site.submit(), w.ask("poll"), w.ask("poll")
    w.settle(done)
    site.gateway.kill_group()
    site.until(number, state="ready")
    proxy = Proxy(site.broker.port)
    proxy.mute = struct.pack("<HH", 48, 0)  # the kind and flags of a REQUEST frame
    site.gateway = Gateway(proxy.url)
    with w.begin("success", done) as link, contextlib.suppress(ConnectionResetError):
        link.settimeout(60)
        equal(link.recv(1000), b"", "no answer")
    proxy.restore()
    site.new_gateway()
    w.settle(done)
    site.gateway.stop()


main([a_repeat_is_not_called_ignored_while_the_broker_is_silent])
